#!/usr/bin/env python3
"""Checks the results in cases.txt with a playbook that real Ansible runs.

Usage: ansible.py [--write]

It needs ansible-playbook of ansible-core 2.19 in PATH. With --write, it stores the results.
"""

import json
import os
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

TABLE = Path(__file__).with_name("cases.txt")
ARROW = " → "
REFUSED = "refused "
SYMBOLS = str.maketrans("⏎␍⇥", "\n\r\t")
# Replaces the action `copy`, which `template` also calls, so that no case starts a process.
SAVE = """
import json
from ansible.plugins.action import ActionBase

class ActionModule(ActionBase):
    def run(self, tmp=None, task_vars=None):
        given = self._task.args
        result = given.get("value", "omitted")
        if "src" in given:
            result = open(given["src"], "rb").read().decode()
        text = json.dumps(result, ensure_ascii=False)
        with open(given["dest"], "w") as file:
            file.write(text)
        return {}
"""


@dataclass
class Table:
    """The contents of cases.txt. Each case has its section and its source, by its line."""

    variables: dict[str, object] = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)
    cases: dict[int, tuple[str, str]] = field(default_factory=dict)


def parse(lines: list[str]) -> Table:
    table, section = Table(), ""
    for index, line in enumerate(lines):
        left, _, right = line.translate(SYMBOLS).partition(ARROW)
        if line.startswith("== "):
            section = line[3:]
        elif not line or line.startswith("# "):
            continue
        elif section == "variables":
            table.variables[left] = json.loads(right)
        elif section == "files":
            table.files[left] = right
        else:
            table.cases[index] = (section, left)
    return table


def make_tasks(table: Table, work: Path) -> list[dict[str, object]]:
    tasks: list[dict[str, object]] = []
    templates = []
    for index, (section, source) in table.cases.items():
        dest = f"{work}/{index}.json"
        if section == "render":
            (work / f"{index}.j2").write_bytes(source.encode())
            templates.append(index)
        elif section == "condition":
            tasks.append({"copy": {"dest": dest, "value": True}, "when": source, "register": "r"})
            tasks.append({"copy": {"dest": dest, "value": False}, "when": "r is skipped"})
        else:
            tasks.append({"copy": {"dest": dest, "value": source}})
    paths = {"src": f"{work}/{{{{ case }}}}.j2", "dest": f"{work}/{{{{ case }}}}.json"}
    return [*tasks, {"template": paths, "loop": templates, "loop_control": {"loop_var": "case"}}]


def run_playbook(table: Table, work: Path) -> None:
    for name, text in table.files.items():
        (work / name).write_bytes(text.encode())
    (work / "action_plugins").mkdir()
    (work / "action_plugins/copy.py").write_text(SAVE)
    play = {"hosts": "all", "gather_facts": False, "ignore_errors": True, "vars": table.variables}
    (work / "play.json").write_text(json.dumps([{**play, "tasks": make_tasks(table, work)}]))
    subprocess.run(
        ["ansible-playbook", "-i", "n1,", "-c", "local", work / "play.json"],
        env={**os.environ, "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        check=True,
    )


def main() -> int:
    lines = TABLE.read_text(encoding="utf-8").split("\n")
    table, differences = parse(lines), 0
    with tempfile.TemporaryDirectory() as work:
        run_playbook(table, Path(work))
        for index in table.cases:
            file = Path(work, f"{index}.json")
            result = file.read_text(encoding="utf-8") if file.exists() else "error"
            source, _, expected = lines[index].partition(ARROW)
            mark = REFUSED if expected.startswith(REFUSED.strip()) and file.exists() else ""
            if expected and expected != mark + result:
                print(f"line {index + 1}: {lines[index]}, but Ansible gives {result}")
                differences += 1
            lines[index] = source + ARROW + mark + result
    if sys.argv[1:] == ["--write"]:
        TABLE.write_text("\n".join(lines), encoding="utf-8")
        return 0
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
