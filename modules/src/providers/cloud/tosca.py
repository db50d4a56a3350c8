"""Reads the pools of servers in a TOSCA template, as Infrastructure Manager (IM) does."""

from __future__ import annotations

from base import Json, Refused

# The first of these that a pool has is its size.
SIZES = ("count", "default_instances", "min_instances")
# The capabilities that IM applies only when it creates a server.
FIXED = ("host", "os")


def resolve(value: object, inputs: Json) -> object:
    """Replace each get_input with the default of that input."""
    if isinstance(value, list):
        return [resolve(it, inputs) for it in value]
    if not isinstance(value, dict):
        return value
    if isinstance(value.get("get_input"), str):
        return (inputs.get(value["get_input"]) or {}).get("default")
    return {key: resolve(it, inputs) for key, it in value.items()}


def nodes_of(template: Json) -> Json:
    """Return the node templates, with their inputs filled in."""
    topology = template.get("topology_template") or {}
    inputs, nodes = topology.get("inputs") or {}, topology.get("node_templates") or {}
    return {name: resolve(it, inputs) for name, it in nodes.items()}


def properties(node: Json, capability: str) -> Json:
    """Return the properties of one capability of a node template."""
    found = ((node.get("capabilities") or {}).get(capability) or {}).get("properties") or {}
    return {key: value for key, value in found.items() if value is not None}


def is_pool(node: Json) -> bool:
    """Tell whether a node template stands for servers."""
    return str(node.get("type")).endswith(".Compute")


def size_of(scalable: Json) -> int | None:
    """Return the number of servers, or None if a function computes it."""
    size = next((scalable[key] for key in SIZES if key in scalable), 1)
    return int(size) if str(size).isdigit() else None


def server_count(template: Json) -> int:
    """Return how many servers a template has at least."""
    pools = filter(is_pool, nodes_of(template).values())
    return sum(size_of(properties(it, "scalable")) or 0 for it in pools)


def surplus_of(name: str, old: Json, new: Json | None, servers: list[str]) -> Json | None:
    """Return how many servers a pool loses, and which may go. Refuse what IM would not do."""
    if new is None:
        if servers:
            why = f"IM keeps the servers of {name}; scale it to 0 before you remove it"
            raise Refused(why)
        if not is_pool(old):
            why = f"IM cannot remove {name} from a cluster; keep it in the template"
            raise Refused(why)
        return None
    before, after = properties(old, "scalable"), properties(new, "scalable")
    size = size_of(after)
    # IM merges a template into the previous one.
    if size != size_of({**before, **after}):
        why = f"IM would keep the size of {name}; set {next(it for it in SIZES if it in before)}"
        raise Refused(why)
    if size is None and before != after:
        why = f"write the size of {name} as a number or with get_input"
        raise Refused(why)
    for capability in FIXED if servers and size != 0 else ():
        if properties(old, capability) != properties(new, capability):
            why = f"IM cannot change the {capability} of the servers of {name}; add a new pool"
            raise Refused(why)
    if size is None or size >= len(servers):
        return None
    count, named = len(servers) - size, [str(it) for it in after.get("removal_list") or []]
    candidates = [it for it in named if it in servers] if named else servers
    if len(candidates) < count:
        why = f"{name} loses {count} servers, but its removal_list names {len(candidates)} of them"
        raise Refused(why)
    return {"count": count, "candidates": candidates}
