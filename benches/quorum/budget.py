#!/usr/bin/env python3
"""Says where the processor time of a put goes, while a benchmark writes to three members.

Usage, as root: budget.py PID PID PID [FOLDED]. FOLDED gets the stacks for a flame graph.
"""

import json
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

SECONDS = "2"
# A sample belongs to the first part that its thread and stack match.
PARTS = {
    "wake-ups": r"sys_futex|sys_epoll_wait|eventfd_write|sched_yield",
    "snapshot": r"^snapshot",
    "history": r"^history|history::History",
    "sync": r"^log-.*fdatasync",
    "log write": r"^log-",
    "node state, watches": r"^main|watch_buffer::",
    "apply": r"^raft.*machine::Shared::apply",
    "encode, decode": r"^raft.*(serde|Data::decode)|propose::prepare",
    "replication, TLS": r"^raft.*(transport::|rustls|__x64_sys_)",
    "consensus": r"^raft",
    "client sockets": r"__x64_sys_|writev",
    "admission, answer": r"Handlers::write",
    "HTTP": r"",
}
ALLOCATOR = re.compile(r";_?mi_")
EVENTS = "task-clock,context-switches,raw_syscalls:sys_enter,syscalls:sys_enter_fdatasync"


def run(*command: str) -> str:
    """What a command prints."""
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def status(pid: str) -> tuple[bool, int]:
    """Whether a member leads, and its revision."""
    files = (path.resolve() for path in Path(f"/proc/{pid}/fd").iterdir())
    sockets = (folder / "kraken.sock" for file in files for folder in file.parents)
    socket = next(str(socket) for socket in sockets if socket.is_socket())
    said = json.loads(run("curl", "-fsS", "--unix-socket", socket, "http://localhost/v1/cluster"))
    return said["role"] == "LEADER", said["revision"]


def counts(pids: list[str]) -> dict[str, float]:
    """Events for one put. Counted before sampling, which costs time of its own."""
    options = ["--log-fd", "1", "-x,", "-e", EVENTS, "-p", ",".join(pids)]
    lines = run("perf", "stat", *options, sys.executable, __file__, pids[0]).splitlines()
    rows = [line.split(",") for line in lines[1:]]
    return {row[2]: float(row[0]) / int(lines[0]) for row in rows}


def stacks(pids: list[str]) -> Iterator[tuple[str, str]]:
    """Samples: the process, and its thread with the functions from the outside in."""
    with tempfile.TemporaryDirectory() as folder:
        data = f"{folder}/perf.data"
        options = ["-q", "-F1500", "-m64M", "--call-graph=dwarf,32768", "-p", ",".join(pids)]
        run("perf", "record", *options, "-o", data, "sleep", SECONDS)
        text = run("perf", "script", "--no-inline", "-Fcomm,pid,tid,ip,sym", "-i", data)
    for sample in text.strip().split("\n\n"):
        head, *frames = sample.strip().splitlines()
        pid, thread = head.split()[-1].split("/")
        functions = [frame.split(maxsplit=1)[-1] for frame in reversed(frames)]
        yield pid, ";".join(["main" if pid == thread else head.split()[0], *functions])


def report(pids: list[str], folded: list[str]) -> None:
    """Prints the budget."""
    leader = next(pid for pid in pids if status(pid)[0])
    events, samples = counts(pids), list(stacks(pids))
    each = events.pop("task-clock") * 1000 / len(samples)
    spent: Counter[tuple[str, bool]] = Counter()
    for pid, stack in samples:
        part = next(part for part, pattern in PARTS.items() if re.search(pattern, stack))
        rows = [part, "all", *(["of that, allocator"] if ALLOCATOR.search(stack) else [])]
        spent.update((row, pid == leader) for row in rows)
    print(f"{'microseconds a put':30}  leader  a follower  all three")
    for part in [*reversed(PARTS), "all", "of that, allocator"]:
        one, others = spent[part, True] * each, spent[part, False] * each
        print(f"{part:30}{one:8.1f}{others / 2:12.1f}{one + others:11.1f}")
    for event, count in events.items():
        print(f"{event:50}{count:11.2f}")
    for file in folded:
        counted = Counter(stack for _, stack in samples)
        Path(file).write_text("".join(f"{stack} {count}\n" for stack, count in counted.items()))


arguments = sys.argv[1:]
if len(arguments) == 1 and arguments[0].isdigit():
    # Under perf stat: how many puts there are meanwhile.
    before = status(arguments[0])[1]
    run("sleep", "4")
    print(status(arguments[0])[1] - before)
elif len(arguments) >= 3:
    report(arguments[:3], arguments[3:])
else:
    sys.exit(__doc__)
