"""How much a daemon delays a job that shares its core."""

from __future__ import annotations

import os
import resource
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

# The additions of one round, which takes about 0.1 ms.
WORK = 10_000


class Noise(NamedTuple):
    percent: float
    per_second: float
    longest_ms: float


def family(pid: int) -> list[int]:
    """The threads of a process and of its descendants."""
    threads = []
    for task in Path(f"/proc/{pid}/task").glob("*"):
        with suppress(OSError):
            threads.append(int(task.name))
            for child in (task / "children").read_text().split():
                threads += family(int(child))
    return threads


def pin(threads: list[int], cores: set[int]) -> None:
    for thread in threads:
        with suppress(ProcessLookupError):
            os.sched_setaffinity(thread, cores)


def measure(daemons: list[int], seconds: float) -> Noise:
    """Repeats a fixed amount of work on the daemons' core, and notes how long it waits for it."""
    cores = os.sched_getaffinity(0)
    shared = {max(cores)}
    # Servers run on other machines.
    pin(family(os.getpid()), cores - shared or cores)
    pin([os.getpid(), *(it for pid in daemons for it in family(pid))], shared)
    with open("/proc/thread-self/schedstat", "rb", buffering=0) as stat:

        def waited_ns() -> int:
            return int(os.pread(stat.fileno(), 100, 0).split()[1])

        switches = resource.getrusage(resource.RUSAGE_THREAD).ru_nivcsw
        first = last = waited_ns()
        longest, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            sum(range(WORK))
            now = waited_ns()
            longest, last = max(longest, now - last), now
        switches = resource.getrusage(resource.RUSAGE_THREAD).ru_nivcsw - switches
    pin([os.getpid()], cores)
    return Noise((last - first) / seconds / 1e7, switches / seconds, longest / 1e6)
