#!/usr/bin/env python3
"""Gives each node with the label guest a seat, and tries what it may not do."""

from kraken_module import Failed, Module, Object

module = Module()
seated: set[str] = set()


def seat(guests: list[Object]) -> None:
    names = {guest.name for guest in guests}
    come = [{"kind": "seat", "name": it, "cfg": {"/holder": it}} for it in names - seated]
    module.write(*come, *({"kind": "seat", "name": it, "delete": True} for it in seated - names))
    seated.intersection_update(names)
    seated.update(names)
    for guest in guests:
        module.propose(guest, "/seat", guest.name, "it was free")
    module.metric("seats", len(names))


def start() -> None:
    print("the key has", len(module.secret("desk.key")), "letters")
    try:
        module.write({"kind": "node", "name": "mine"})
    except Failed as refusal:
        print(refusal)
    module.watch("node", seat, "guest")


module.run(start=start)
