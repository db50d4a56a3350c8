"""Kubernetes clusters from TOSCA templates, through the REST API of Infrastructure Manager."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import requests
import yaml
from base import TIMEOUT_SECONDS, Cloud, Json, Refused, Settings, listed, tags_of
from tosca import nodes_of, server_count, surplus_of

OPTIONS = ("url",)
CHANGE_SECONDS = 540
PREFIX = "kraken_"


class StatusError(Exception):
    """An error response."""

    def __init__(self, response: requests.Response) -> None:
        super().__init__(f"{response.status_code} {response.text:.500}")
        self.code = response.status_code


def template_of(machine: Json) -> bytes:
    """Return a machine's template, with its tag and params in the metadata."""
    try:
        template = yaml.safe_load(machine["tosca"])
        template["topology_template"]["outputs"]["kubeconfig"]
    except (KeyError, TypeError) as error:
        why = "the template needs topology_template.outputs.kubeconfig"
        raise Refused(why) from error
    tags = {PREFIX + key: value for key, value in tags_of(machine).items()}
    template["metadata"] = {**(template.get("metadata") or {}), **tags}
    return str(yaml.safe_dump(template, sort_keys=False)).encode()


def addresses_of(system: Json) -> list[str]:
    """Return the addresses and host names of a server."""
    keys = (it for it in system if it.startswith("net_interface."))
    return [str(system[it]) for it in keys if it.endswith((".ip", ".ipv6", ".dns_name"))]


class Provider(Cloud):
    """One cloud behind one Infrastructure Manager. The secret is its authorization file."""

    def __init__(self, options: Settings, secret: str) -> None:
        self.url = options["url"].rstrip("/") + "/infrastructures"
        lines = [
            line.strip()
            for line in secret.splitlines()
            if line.strip() and not line.startswith("#")
        ]
        self.headers = {
            "Authorization": "\\n".join(lines),
            "Accept": "application/json",
            "Content-Type": "text/yaml",
        }

    def request(self, method: str, path: str, body: bytes | None = None) -> Json:
        """Send a request, and return its result if that is a JSON object."""
        timeout = TIMEOUT_SECONDS if method == "GET" else CHANGE_SECONDS
        response = requests.request(
            method, self.url + path, data=body, headers=self.headers, timeout=timeout
        )
        if not response.ok:
            raise StatusError(response)
        return dict(response.json()) if method == "GET" or response.text.startswith("{") else {}

    def template(self, resource: str) -> Json:
        """Read the template of one infrastructure. One that was created from RADL has none."""
        try:
            return dict(yaml.safe_load(self.request("GET", f"/{resource}/tosca")["tosca"]))
        except StatusError as error:
            if "not valid in this infrastructure" not in str(error):
                raise
            return {}

    def kubeconfig(self, resource: str) -> str | None:
        """Read the output kubeconfig of one infrastructure."""
        output = self.request("GET", f"/{resource}/outputs")["outputs"].get("kubeconfig")
        return output if output and isinstance(output, str) else None

    def describe(self, resource: str) -> Json:
        """Read the tags, state and kubeconfig of one infrastructure."""
        template = self.template(resource)
        tags = {
            key.removeprefix(PREFIX): str(value)
            for key, value in (template.get("metadata") or {}).items()
            if key.startswith(PREFIX)
        }
        if not tags:
            return {"id": resource}
        found = self.request("GET", f"/{resource}/state")["state"]
        if found["state"] != "configured":
            state = f"{found['state']}, not configured; see {self.url}/{resource}/contmsg"
            return listed(resource, tags, [], state)
        kubeconfig = self.kubeconfig(resource)
        if not kubeconfig:
            return listed(resource, tags, [], "configured, but its output kubeconfig is empty")
        # IM calls it configured even if all but one of its servers are stopped.
        states, wanted = found["vm_states"], server_count(template)
        faults = [f"server {key} is {it}" for key, it in states.items() if it != "configured"]
        if len(states) < wanted:
            faults.append(f"it has {len(states)} of {wanted} servers")
        state = f"degraded: {', '.join(faults):.400}" if faults else "running"
        return {**listed(resource, tags, [], state), "kubeconfig": kubeconfig}

    def servers(self, resource: str) -> dict[str, Json]:
        """Read the RADL system of each server, the newest first."""
        ids = self.request("GET", f"/{resource}/state")["state"]["vm_states"]
        found = {it: self.request("GET", f"/{resource}/vms/{it}")["radl"] for it in ids}
        return {
            key: next(it for it in found[key] if it["class"] == "system")
            for key in sorted(found, key=int, reverse=True)
        }

    def validate(self, machine: Json) -> None:
        """Refuse a template that IM cannot parse, by sending it for an id that does not exist."""
        try:
            self.request("POST", "/kraken-validation", template_of(machine))
        except StatusError as error:
            if "Invalid infrastructure ID" not in str(error):
                why = f"IM does not accept the template: {error}"
                raise Refused(why) from error

    def surplus(self, machine: Json) -> Json:
        resource, new = machine["id"], nodes_of(yaml.safe_load(template_of(machine)))
        servers, pools = self.servers(resource), []
        for name, old in nodes_of(self.template(resource)).items():
            own = [key for key, it in servers.items() if it["id"] == name]
            pools.append(surplus_of(name, old, new.get(name), own))
        if any(pools):
            self.validate(machine)
        return {
            "pools": [it for it in pools if it],
            "servers": {key: addresses_of(it) for key, it in servers.items()},
            "kubeconfig": self.kubeconfig(resource) if any(pools) else None,
        }

    def resources(self) -> Iterator[Json]:
        resources = [it["uri"].rsplit("/", 1)[-1] for it in self.request("GET", "")["uri-list"]]
        with ThreadPoolExecutor(8) as pool:
            yield from pool.map(self.describe, resources)

    def get(self, resource: str) -> Json | None:
        try:
            return self.describe(resource)
        except StatusError as error:
            if "Deleted infrastructure" in str(error):
                return None
            raise

    def create(self, machine: Json) -> str:
        created = self.request("POST", "?async=true", template_of(machine))
        return str(created.get("uri", "")).rsplit("/", 1)[-1]

    def update(self, machine: Json) -> None:
        for server in machine.get("remove", []):
            self.request("DELETE", f"/{machine['id']}/vms/{server}")
        # IM itself would destroy the oldest servers, whatever runs on them.
        if self.surplus(machine)["pools"]:
            why = "the cluster has more servers than were drained"
            raise Refused(why)
        # The server keeps a template also if it cannot apply it, so success is recorded afterwards.
        pending = {**machine, "params": dict.fromkeys(machine["params"], "not applied yet")}
        self.request("POST", f"/{machine['id']}", template_of(pending))
        self.request("POST", f"/{machine['id']}?context=false", template_of(machine))

    def destroy(self, resource: str) -> None:
        self.request("DELETE", f"/{resource}")
