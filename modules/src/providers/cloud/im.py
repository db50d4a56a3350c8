"""Kubernetes clusters from TOSCA templates, through the REST API of Infrastructure Manager."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import requests
import yaml
from base import TIMEOUT_SECONDS, Cloud, Json, Refused, Settings, listed, tags_of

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

    def describe(self, resource: str) -> Json:
        """Read the tags, state and kubeconfig of one infrastructure."""
        try:
            metadata = (
                yaml.safe_load(self.request("GET", f"/{resource}/tosca")["tosca"]).get("metadata")
                or {}
            )
        except StatusError as error:
            # One that was created from RADL has no template.
            if "not valid in this infrastructure" not in str(error):
                raise
            metadata = {}
        tags = {
            key.removeprefix(PREFIX): str(value)
            for key, value in metadata.items()
            if key.startswith(PREFIX)
        }
        if not tags:
            return {"id": resource}
        state = self.request("GET", f"/{resource}/state")["state"]["state"]
        if state != "configured":
            return listed(
                resource, tags, [], f"{state}, not configured; see {self.url}/{resource}/contmsg"
            )
        kubeconfig = self.request("GET", f"/{resource}/outputs")["outputs"].get("kubeconfig")
        if not kubeconfig or not isinstance(kubeconfig, str):
            return listed(resource, tags, [], "configured, but its output kubeconfig is empty")
        return {**listed(resource, tags, [], "running"), "kubeconfig": kubeconfig}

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
        # The server keeps a template also if it cannot apply it, so success is recorded afterwards.
        pending = {**machine, "params": dict.fromkeys(machine["params"], "not applied yet")}
        self.request("POST", f"/{machine['id']}", template_of(pending))
        self.request("POST", f"/{machine['id']}?context=false", template_of(machine))

    def destroy(self, resource: str) -> None:
        self.request("DELETE", f"/{resource}")
