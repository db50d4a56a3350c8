"""Kraken and its peers, each keeping the same files in FOLDER/NODE/ on this machine."""

from __future__ import annotations

import getpass
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

Files = dict[str, str]


def run(*command: object) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    if done.returncode:
        raise RuntimeError(f"{words}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def wait_for(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 300
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError("a daemon did not start")
        time.sleep(0.2)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def stop(child: subprocess.Popen[bytes]) -> None:
    os.killpg(child.pid, signal.SIGTERM)
    try:
        child.wait(30)
    except subprocess.TimeoutExpired:
        os.killpg(child.pid, signal.SIGKILL)
        child.wait()


class System:
    """Its daemons end when `stack` is closed."""

    def __init__(self, stack: ExitStack, folder: Path, nodes: int, program: str) -> None:
        self.stack, self.folder, self.program = stack, folder, program
        self.nodes = [f"n{number + 1}" for number in range(nodes)]
        for node in self.nodes:
            (folder / node).mkdir()
        self.start()

    def start(self) -> None:
        """Starts the daemons, if it has any."""

    def agents(self) -> list[int]:
        """The ids of the processes that run on its nodes."""
        return []

    def declare(self, files: Files) -> None:
        """Writes the tool's input. This is not timed."""
        raise NotImplementedError

    def converge(self) -> None:
        raise NotImplementedError

    def measure(self, files: Files) -> float:
        self.declare(files)
        os.sync()
        start = time.monotonic()
        self.converge()
        seconds = time.monotonic() - start
        for node in self.nodes:
            actual = {name: (self.folder / node / name).read_text() for name in files}
            if actual != files:
                raise RuntimeError(f"{self.program} left other files on {node}")
        return seconds

    def write(self, name: str, content: object) -> Path:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    def spawn(self, *command: object) -> int:
        with (self.folder / "log").open("a") as log:
            words = [str(word) for word in command]
            child = subprocess.Popen(words, stdout=log, stderr=log, start_new_session=True)
        self.stack.callback(stop, child)
        return child.pid


class Kraken(System):
    def start(self) -> None:
        self.set, log = f"n[1-{len(self.nodes)}]", self.folder / "log"
        state = self.write("up.json", {"kind": "node", "name": self.set, "labels": {"role": "a"}})
        options = ["--leaves", len(self.nodes), "--data", self.folder / "data", "--state", state]
        self.pid = self.spawn(self.program, "up", "--http", "127.0.0.1:0", *options)
        wait_for(lambda: "now in a browser" in log.read_text())
        self.url = re.findall(r"http://127.0.0.1:\d+", log.read_text())[0]

    def cli(self, *words: object) -> str:
        return run(self.program, "--server", self.url, *words)

    def processes(self, role: str) -> list[Path]:
        pids = run("pgrep", "--parent", self.pid, "--full", f" {role} ").split()
        return [Path("/proc", pid) for pid in pids]

    def agents(self) -> list[int]:
        return [int(it.name) for it in self.processes("agent")]

    def declare(self, files: Files) -> None:
        resources = {
            name: {"path": f"{self.folder}/${{node.name}}/{name}", "content": text, "mode": "0644"}
            for name, text in files.items()
        }
        cfg = {"selector": "role=a", "node": {"files": resources}}
        self.write("site.json", {"kind": "profile", "name": "site", "cfg": cfg})

    def converge(self) -> None:
        self.cli("apply", "-f", self.folder / "site.json")
        self.cli("wait", self.set, "--timeout", "10m")


class QuietKraken(Kraken):
    """Its nodes have jobs, and are set to be quiet meanwhile."""

    def start(self) -> None:
        super().start()
        command = ["sh", "-c", "echo active; echo busy"]
        scheduler = {"driver": "command", "command": command, "quiet": True}
        cfg = {"selector": "role=a", "node": {"scheduler": scheduler}}
        profile = {"kind": "profile", "name": "quiet", "cfg": cfg}
        self.cli("apply", "-f", self.write("quiet.json", profile))
        self.cli("label", self.set, "heartbeat=bulk")
        self.cli("wait", self.set)
        # The label takes effect in the next session. `up` starts the agents again.
        before = self.agents()
        for pid in before:
            os.kill(pid, signal.SIGTERM)
        wait_for(lambda: (self.folder / "log").read_text().count("runs again") == len(before))


class Cfengine(System):
    def start(self) -> None:
        os.environ["CFENGINE_TEST_OVERRIDE_WORKDIR"] = str(self.folder)
        (self.folder / "bin").mkdir()
        (self.folder / "bin/cf-promises").symlink_to(str(shutil.which("cf-promises")))

    def declare(self, files: Files) -> None:
        promises = "".join(
            f'"{self.folder}/n1/{name}" create => "true", content => "{text}", perms => usual;\n'
            for name, text in files.items()
        )
        body = 'body perms usual { mode => "644"; rxdirs => "false"; }'
        self.write("site.cf", f"bundle agent main {{ files:\n{promises} }}\n{body}\n")

    def converge(self) -> None:
        run(self.program, "--no-lock", "--file", self.folder / "site.cf")


class Salt(System):
    def start(self) -> None:
        port, common = free_port(), {"user": getpass.getuser(), "publish_port": free_port()}
        master = {"interface": "127.0.0.1", "ret_port": port, "auto_accept": True}
        master["file_roots"] = {"base": [str(self.folder / "states")]}
        master["gather_job_timeout"] = 300
        minion = {"master": "127.0.0.1", "master_port": port, "enable_fqdns_grains": False}
        self.pids = []
        for name in ["master", *self.nodes]:
            role, own = ("master", master) if name == "master" else ("minion", minion)
            config = {**common, **own, "id": name, "root_dir": str(self.folder / "run" / name)}
            folder = self.write(f"etc/{name}/{role}", config).parent
            self.pids.append(self.spawn(f"salt-{role}", "-c", folder))
        wait_for(self.all_answer)

    def agents(self) -> list[int]:
        return self.pids[1:]

    def salt(self, timeout: int, *words: str) -> str:
        return run(self.program, "-c", self.folder / "etc/master", "-t", timeout, "*", *words)

    def all_answer(self) -> bool:
        try:
            answers = run("timeout", 30, "salt", "-c", self.folder / "etc/master", "*", "test.ping")
        except RuntimeError:
            return False
        return answers.count("True") == len(self.nodes)

    def declare(self, files: Files) -> None:
        states = {
            f"{self.folder}/{{{{ grains.id }}}}/{name}": {
                "file.managed": [{"contents": text}, {"mode": "0644"}]
            }
            for name, text in files.items()
        }
        self.write("states/site.sls", states)

    def converge(self) -> None:
        self.salt(600, "state.apply", "site")


class Ansible(System):
    def declare(self, files: Files) -> None:
        home = f"{self.folder}/{{{{ inventory_hostname }}}}"
        tasks = [
            {"copy": {"dest": f"{home}/{name}", "content": text, "mode": "0644"}}
            for name, text in files.items()
        ]
        settings = {"ansible_python_interpreter": sys.executable, "ansible_pipelining": True}
        play = {"hosts": "all", "gather_facts": False, "vars": settings, "tasks": tasks}
        self.write("site.yaml", [play])

    def converge(self) -> None:
        hosts = ",".join(self.nodes) + ","
        run(self.program, "-c", "local", "-i", hosts, "-f", 20, self.folder / "site.yaml")
