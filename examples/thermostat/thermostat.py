#!/usr/bin/env python3
from pathlib import Path

from kraken_module import Module, Object, Seen, Task

module = Module()

def heater(on: bool) -> None:
    Path(module.config["heater"]).write_text("1" if on else "0")

@module.discover
def look(node: Object) -> Seen:
    celsius = float(Path(module.config["sensor"]).read_text())
    slack = 2 if node.dsc.get("/thermostat") == "WARM" else 0  # no flapping
    return {"/thermostat": "WARM" if celsius >= module.config["warm"] - slack else "COLD"}

@module.mutate("Heat", "Cool")
def bring(node: Object, task: Task) -> None:
    heater(task.mutation == "Heat")
    try:
        while look(node)["/thermostat"] != task.to["/thermostat"]:
            task.sleep(1)  # raises when cancelled or late
    finally:
        heater(False)

module.run(start=lambda: heater(False))  # a crash may have left it on
