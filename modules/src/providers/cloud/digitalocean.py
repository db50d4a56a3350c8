"""DigitalOcean, on Apache Libcloud."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterator
from typing import Any

from base import (
    TIMEOUT_SECONDS,
    Cloud,
    Json,
    Refused,
    Settings,
    host_name,
    listed,
    patiently,
    tags_of,
)
from libcloud.compute.providers import get_driver

OPTIONS = ("sshKeys", "vpc")
STATES = {"active": "running", "new": "pending", "off": "stopped"}
TAG = re.compile(r"kraken:([a-z0-9_-]+):([a-z0-9_-]*)")


def encode(key: str, value: str) -> str:
    """Make a tag of a pair. Tags allow few characters, and ignore case."""
    escaped = (
        re.sub(rb"[^a-z0-9-]", lambda it: b"_%02x" % it[0][0], text.encode())
        for text in (key, value)
    )
    return b":".join([b"kraken", *escaped]).decode()


def decode(tags: list[str]) -> dict[str, str]:
    """Return the pairs among the tags of a droplet."""

    def unescaped(text: str) -> str:
        return re.sub(rb"_([0-9a-f]{2})", lambda it: bytes([int(it[1], 16)]), text.encode()).decode(
            errors="replace"
        )

    return {unescaped(match[1]): unescaped(match[2]) for match in map(TAG.fullmatch, tags) if match}


def describe(droplet: Json) -> Json:
    """Describe a droplet to Kraken."""
    cards = sorted(droplet.get("networks", {}).get("v4", []), key=lambda it: it["type"] != "public")
    state = STATES.get(droplet["status"], str(droplet["status"]))
    tags = decode(droplet.get("tags", []))
    return listed(str(droplet["id"]), tags, [it["ip_address"] for it in cards], state)


class Provider(Cloud):
    """One team. The secret is an API token."""

    def __init__(self, options: Settings, secret: str) -> None:
        if len(secret.split()) != 1:
            why = "the provider needs a secret that holds only an API token"
            raise Refused(why)
        self.options = options
        self.driver: Any = get_driver("digitalocean")(secret.strip())
        self.driver.connection.timeout = TIMEOUT_SECONDS

    def request(self, method: str, path: str, body: Json | None = None, **params: object) -> Json:
        """Send a request through the driver's authenticated connection."""
        response = patiently(
            lambda: self.driver.connection.request(
                f"/v2/{path}", method=method, data=body and json.dumps(body), params=dict(params)
            )
        )
        return dict(response.object or {})

    def resources(self) -> Iterator[Json]:
        # Droplets with GPUs are listed only on request, and then no others are.
        for kind in ({}, {"type": "gpus"}):
            for number in itertools.count(1):
                page = self.request("GET", "droplets", None, page=number, **kind)
                yield from map(describe, page["droplets"])
                if "next" not in page.get("links", {}).get("pages", {}):
                    break

    def get(self, resource: str) -> Json | None:
        return describe(self.request("GET", f"droplets/{resource}")["droplet"])

    def create(self, machine: Json) -> str:
        keys = self.options.words("sshKeys")
        known = (
            {key.name: key.fingerprint for key in patiently(self.driver.list_key_pairs)}
            if keys
            else {}
        )
        droplet = {
            "name": host_name(machine),
            "size": machine["size"],
            "image": machine["image"],
            "region": machine.get("zone"),
            "user_data": machine.get("userData"),
            "tags": [encode(*pair) for pair in tags_of(machine).items()],
            "ssh_keys": [known.get(key, key) for key in keys],
            "vpc_uuid": self.options.get("vpc"),
        }
        body = {key: value for key, value in droplet.items() if value}
        return str(self.request("POST", "droplets", body)["droplet"]["id"])

    def update(self, machine: Json) -> None:
        held = self.request("GET", f"droplets/{machine['id']}")["droplet"].get("tags", [])
        droplet = {"resources": [{"resource_id": machine["id"], "resource_type": "droplet"}]}
        for key, value in tags_of(machine).items():
            tag = encode(key, value)
            if tag not in held:
                self.request("POST", "tags", {"name": tag})
                self.request("POST", f"tags/{tag}/resources", droplet)
            for old in held:
                if old != tag and key in decode([old]):
                    self.request("DELETE", f"tags/{old}/resources", droplet)

    def destroy(self, resource: str) -> None:
        self.request("DELETE", f"droplets/{resource}")
