#!/usr/bin/env python3
"""Measures configuration management beside the peers that are on PATH; see docs/benchmarks.md."""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TypeVar

import noise
from systems import Ansible, Cfengine, Files, Kraken, QuietKraken, Salt, System

S = TypeVar("S", bound=System)


@contextmanager
def started(kind: type[S], nodes: int, program: str) -> Iterator[S]:
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="kraken-site-"))
        yield kind(stack, Path(folder), nodes, program)


def sample(count: int) -> Files:
    return {f"f{number}": f"setting = {number}\n" for number in range(count)}


def cpu_seconds(process: Path) -> float:
    fields = (process / "stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Bench(argparse.Namespace):
    kraken: str
    runs: int
    quick: bool
    json: bool
    rows: list[str]

    def size(self, count: int) -> int:
        return max(count // 100, 2) if self.quick else count

    def has(self, peer: str) -> bool:
        found = not self.quick and shutil.which(peer) is not None
        if not found:
            print(f"{peer} is not measured", file=sys.stderr)
        return found

    def report(self, name: str, unit: str, values: list[float], **peers: list[float]) -> None:
        value = statistics.median(values)
        row = {"name": f"site.{name}", "value": value, "unit": unit, "n": len(values)}
        text = f"site.{name}: {value:.3g} {unit} ({min(values):.3g} to {max(values):.3g})"
        for peer, theirs in peers.items():
            if theirs:
                median = statistics.median(theirs)
                row.update(peer=peer, peer_value=median, ratio=value / median)
                text += f", {peer} {median:.3g} {unit}, ratio {value / median:.3g}"
        print(json.dumps(row) if self.json else text, flush=True)

    def files(self) -> None:
        for count in self.size(1_000), self.size(10_000):
            ours, theirs, has_peer = [], [], self.has("cf-agent")
            for _ in range(self.runs):
                with started(Kraken, 1, self.kraken) as kraken:
                    ours.append(kraken.measure(sample(count)))
                if has_peer:
                    with started(Cfengine, 1, "cf-agent") as peer:
                        theirs.append(peer.measure(sample(count)))
            self.report(f"files.{count}", "s", ours, cfengine=theirs)

    def idle(self) -> None:
        with started(Kraken, 1, self.kraken) as kraken:
            kraken.measure(sample(self.size(10_000)))
            (agent,), seconds = kraken.processes("agent"), self.size(30)
            time.sleep(seconds / 3)
            before = cpu_seconds(agent)
            time.sleep(seconds)
            self.report("idle", "%", [(cpu_seconds(agent) - before) / seconds * 100])

    def changes(self, kind: type[System], program: str, files: Files) -> list[float]:
        with started(kind, self.size(20), program) as system:
            system.measure(files)
            return [system.measure({**files, "f0": f"run {run}\n"}) for run in range(self.runs)]

    def change(self) -> None:
        files = sample(self.size(300))
        ours = self.changes(Kraken, self.kraken, files)
        salt = self.changes(Salt, "salt", files) if self.has("salt") else []
        self.report("change", "s", ours, salt=salt)
        if self.has("ansible-playbook"):
            # It gets only the changed file, as with --tags: each further task takes as long again.
            ansible = self.changes(Ansible, "ansible-playbook", sample(1))
            self.report("change", "s", ours, ansible=ansible)

    def noise(self) -> None:
        files, seconds, runs = sample(self.size(300)), self.size(60), range(self.runs)
        results = {"none": [noise.measure([], seconds) for _ in runs]}
        kinds: list[tuple[str, type[System], str]] = [
            ("agent", Kraken, self.kraken),
            ("quiet", QuietKraken, self.kraken),
        ]
        for name, kind, program in kinds + ([("salt", Salt, "salt")] if self.has("salt") else []):
            with started(kind, 1, program) as system:
                system.measure(files)
                # An agent polls more often for half a minute after a change.
                time.sleep(seconds * 2 / 3)
                results[name] = [noise.measure(system.agents(), seconds) for _ in runs]
        for name, all_runs in results.items():
            self.report(f"noise.{name}.lost", "%", [it.percent for it in all_runs])
            self.report(f"noise.{name}.rate", "1/s", [it.per_second for it in all_runs])
            self.report(f"noise.{name}.longest", "ms", [it.longest_ms for it in all_runs])

    def profile(self) -> None:
        with started(Kraken, 1, self.kraken) as kraken:
            nodes = {"kind": "node", "name": f"c[1-{self.size(10_000)}]", "labels": {"role": "a"}}
            kraken.cli("apply", "-f", kraken.write("nodes.json", nodes))

            def size(suffix: str) -> int:
                # Segments are preallocated with zeros.
                paths = kraken.folder.glob(f"data/m1/data/raft/**/*.{suffix}")
                return sum(len(path.read_bytes().rstrip(b"\0")) for path in paths)

            log, history = size("log"), size("past")
            seconds = kraken.measure({**sample(300), "large": os.urandom(150_000).hex()})
            time.sleep(self.size(10))
            status = "".join((it / "status").read_text() for it in kraken.processes("server"))
            peak = max(int(it) for it in re.findall(r"VmHWM:\s+(\d+)", status))
            self.report("profile.write", "s", [seconds])
            self.report("profile.log", "MB", [(size("log") - log) / 1e6])
            self.report("profile.history", "MB", [(size("past") - history) / 1e6])
            self.report("profile.memory", "MB", [peak * 1024 / 1e6])


def main() -> None:
    methods = Bench.files, Bench.idle, Bench.change, Bench.noise, Bench.profile
    rows = {it.__name__: it for it in methods}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kraken", default="kraken", help="the program to measure")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--quick", action="store_true", help="small sizes, and no peers")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("rows", nargs="*", help=f"some of {', '.join(rows)}; all by default")
    bench = parser.parse_args(namespace=Bench())
    if not set(bench.rows) <= set(rows):
        parser.error(f"the rows are {', '.join(rows)}")
    for row in bench.rows or rows:
        rows[row](bench)


if __name__ == "__main__":
    main()
