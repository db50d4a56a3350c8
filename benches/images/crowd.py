"""Many slow machines fetch a chunk each: crowd.py PORT PATH CLIENTS SMALL_PATH.

Each reads 25 kB a second for 40 seconds, which is 1 Gbit/s for 5,000, and then the rest at once.
Meanwhile another client makes a small request twice a second.
"""

import asyncio
import socket
import statistics
import sys
import time

CHUNK_BYTES = 4 << 20
SLOW_SECONDS = 40
BYTES_A_SECOND = 25_000


async def fetch(port: int, path: str, slow_seconds: int, size: int) -> bool:
    """Return whether the server has answered with status 200 and with at least so many bytes."""
    loop = asyncio.get_running_loop()
    with socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 10)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
        client.setblocking(False)
        await loop.sock_connect(client, ("127.0.0.1", port))
        await loop.sock_sendall(client, f"GET /{path} HTTP/1.1\r\nhost: m1\r\n\r\n".encode())
        head, _, body = (await loop.sock_recv(client, 4096)).partition(b"\r\n\r\n")
        left, fast_from = size - len(body), time.monotonic() + slow_seconds
        while left > 0 and head.startswith(b"HTTP/1.1 200"):
            is_slow = time.monotonic() < fast_from
            await asyncio.sleep(1 if is_slow else 0)
            piece = await loop.sock_recv(client, BYTES_A_SECOND if is_slow else 1 << 20)
            if not piece:
                return False
            left -= len(piece)
        return head.startswith(b"HTTP/1.1 200")


async def main(port: int, path: str, clients: int, small_path: str) -> None:
    """Print how many downloads have finished, and how long the small requests took."""
    downloads = []
    for number in range(clients):
        download = fetch(port, f"{path}/{number % 64}", SLOW_SECONDS, CHUNK_BYTES)
        downloads.append(asyncio.create_task(download))
        await asyncio.sleep(0.001)
    times, end = [], time.monotonic() + SLOW_SECONDS / 2
    while time.monotonic() < end:
        begun = time.monotonic()
        if not await fetch(port, small_path, 0, 0):
            sys.exit("a small request has failed")
        times.append(1000 * (time.monotonic() - begun))
        await asyncio.sleep(0.5)
    finished = (await asyncio.gather(*downloads, return_exceptions=True)).count(True)
    small = f"{statistics.median(times):.0f} ms at the median, {max(times):.0f} ms at most"
    sys.stdout.write(f"{finished} of {clients} slow downloads finished; small requests: {small}\n")


asyncio.run(main(int(sys.argv[1]), sys.argv[2], int(sys.argv[3]), sys.argv[4]))
