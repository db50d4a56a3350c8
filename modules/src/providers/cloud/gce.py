"""Google Compute Engine, on Apache Libcloud's connection.

The driver's list_nodes silently omits an instance whose disk it cannot find.
"""

from __future__ import annotations

import json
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
from libcloud.compute.drivers.gce import GCENodeDriver

OPTIONS = ("project", "network", "subnetwork", "publicAddress", "networkTags", "serviceAccount")
# With this scope, only the roles of a service account limit it.
SCOPE = "https://www.googleapis.com/auth/cloud-platform"


def metadata_of(instance: Json) -> dict[str, str]:
    """Return the metadata of an instance as a mapping."""
    return {
        item["key"]: item.get("value", "") for item in instance.get("metadata", {}).get("items", [])
    }


def items(metadata: dict[str, str]) -> list[Json]:
    """Convert metadata to the form of the API."""
    return [{"key": key, "value": value} for key, value in metadata.items()]


def path_of(resource: str) -> str:
    """Convert ZONE/NAME to the path of an instance."""
    return "/zones/" + resource.replace("/", "/instances/")


def describe(resource: str, instance: Json) -> Json:
    """Describe an instance to Kraken."""
    card = instance["networkInterfaces"][0]
    addresses = [it.get("natIP") for it in card.get("accessConfigs", [])] + [card.get("networkIP")]
    tags = {key: value for key, value in metadata_of(instance).items() if key != "user-data"}
    state = instance["status"].lower().replace("terminated", "stopped")
    return listed(resource, tags, addresses, state)


class Provider(Cloud):
    """One project. The secret is the JSON key of a service account."""

    def __init__(self, options: Settings, secret: str) -> None:
        self.options = options
        if not secret.lstrip().startswith("{"):
            raise Refused("the secret must be the JSON key of a service account")
        if options.get("publicAddress", "true") not in ("true", "false"):
            raise Refused("options/publicAddress must be true or false")
        key = Settings("the provider's secret", json.loads(secret))
        connection: Any = GCENodeDriver.connectionCls
        self.connection = connection(
            key["client_email"],
            key["private_key"],
            secure=True,
            auth_type="SA",
            project=options.get("project") or key["project_id"],
            # Libcloud would cache the access token in the home directory.
            credential_file="/dev/null",
            timeout=TIMEOUT_SECONDS,
        )
        self.connection.driver = GCENodeDriver
        # This also limits the wait for an operation.
        self.connection.timeout = 300

    def read(self, path: str, **params: str) -> Json:
        """Read a resource, or one page of a list."""
        return dict(patiently(lambda: self.connection.request(path, params=params)).object)

    def resources(self) -> Iterator[Json]:
        page = self.read("/aggregated/instances")
        while True:
            if page.get("unreachables"):
                why = f"cannot list {', '.join(page['unreachables'])}"
                raise Refused(why)
            for zone, scope in page.get("items", {}).items():
                for instance in scope.get("instances", []):
                    yield describe(f"{zone.removeprefix('zones/')}/{instance['name']}", instance)
            if "nextPageToken" not in page:
                return
            page = self.read("/aggregated/instances", pageToken=page["nextPageToken"])

    def get(self, resource: str) -> Json | None:
        return describe(resource, self.read(path_of(resource)))

    def write(self, method: str, path: str, body: Json | None = None) -> None:
        """Start an operation, and wait for its end. It may be repeated if it was throttled."""
        patiently(lambda: self.connection.async_request(path, method=method, data=body))

    def create(self, machine: Json) -> str:
        zone = machine["zone"]
        card = {key: self.options[key] for key in ("network", "subnetwork") if key in self.options}
        card["accessConfigs"] = (
            [] if self.options.get("publicAddress") == "false" else [{"type": "ONE_TO_ONE_NAT"}]
        )
        disk = {"sourceImage": machine["image"]}
        if "diskGiB" in machine:
            disk["diskSizeGb"] = machine["diskGiB"]
        account = self.options.get("serviceAccount")
        # Names are unique in a zone, so a repeated request creates nothing.
        instance = {
            "name": host_name(machine),
            "machineType": f"zones/{zone}/machineTypes/{machine['size']}",
            "disks": [{"boot": True, "autoDelete": True, "initializeParams": disk}],
            "networkInterfaces": [card],
            "tags": {"items": self.options.words("networkTags")},
            "serviceAccounts": [{"email": account, "scopes": [SCOPE]}] if account else [],
            "metadata": {
                "items": items({**tags_of(machine), "user-data": machine.get("userData", "")})
            },
        }
        self.write("POST", f"/zones/{zone}/instances", instance)
        return f"{zone}/{instance['name']}"

    def update(self, machine: Json) -> None:
        path = path_of(machine["id"])
        instance = self.read(path)
        metadata = {
            **instance["metadata"],
            "items": items({**metadata_of(instance), **tags_of(machine)}),
        }
        self.write("POST", f"{path}/setMetadata", metadata)

    def destroy(self, resource: str) -> None:
        self.write("DELETE", path_of(resource))

    def is_refusal(self, error: Exception) -> bool:
        # Any status can also be that of a poll for an operation that goes on.
        return False
