"""OpenStack Compute, on Apache Libcloud."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Any
from urllib.parse import quote

import libcloud.security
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
    variables,
)
from libcloud.compute.providers import get_driver

OPTIONS = ("region", "keyName", "networks", "securityGroups")
# Older ones crash on application credentials, and drop the path of Keystone's URL.
LIBCLOUD = (3, 9)
# In all of the first four, the guest runs.
STATES = dict.fromkeys(("ACTIVE", "MIGRATING", "PASSWORD", "VERIFY_RESIZE"), "running")
STATES.update(BUILD="pending", SHUTOFF="stopped", SHELVED="stopped", SHELVED_OFFLOADED="stopped")


def domain(given: Settings, of: str) -> Json:
    """Return the domain of the USER or the PROJECT."""
    if f"OS_{of}_DOMAIN_ID" in given:
        return {"id": given[f"OS_{of}_DOMAIN_ID"]}
    name = given.get(f"OS_{of}_DOMAIN_NAME")
    return {"name": name} if name else {"id": "default"}


def password_login(given: Settings) -> Json:
    """Return the request for a token."""
    user = {"name": given["OS_USERNAME"], "password": given["OS_PASSWORD"]}
    project: Json = (
        {"id": given["OS_PROJECT_ID"]}
        if "OS_PROJECT_ID" in given
        else {"name": given["OS_PROJECT_NAME"], "domain": domain(given, "PROJECT")}
    )
    password = {"user": {**user, "domain": domain(given, "USER")}}
    identity = {"methods": ["password"], "password": password}
    return {"auth": {"identity": identity, "scope": {"project": project}}}


def describe(server: Json) -> Json | None:
    """Describe a server to Kraken, unless it is deleted."""
    status = server["status"]
    if status in ("DELETED", "SOFT_DELETED"):
        return None
    state = STATES.get(status, status.lower())
    if status == "ERROR":
        state = f"in error: {server.get('fault', {}).get('message', 'no cause is given'):.100}"
    addresses = [it["addr"] for network in server.get("addresses", {}).values() for it in network]
    addresses.sort(key=lambda it: (not ip_address(it).is_global, ":" in it))
    return listed(server["id"], server["metadata"], addresses, state)


class Provider(Cloud):
    """One project. The secret is an openrc file."""

    def __init__(self, options: Settings, secret: str) -> None:
        self.options = options
        given = variables(secret)
        if tuple(map(int, libcloud.__version__.split(".")[:2])) < LIBCLOUD:
            remedy = "install it in a virtual environment, and set modules.machines.python"
            why = f"OpenStack needs apache-libcloud 3.9, not {libcloud.__version__}; {remedy}"
            raise Refused(why)
        if "OS_CACERT" in given:
            libcloud.security.CA_CERTS_PATH = given["OS_CACERT"]
        if "OS_APPLICATION_CREDENTIAL_ID" in given:
            login = given["OS_APPLICATION_CREDENTIAL_ID"], given["OS_APPLICATION_CREDENTIAL_SECRET"]
            scope = {"ex_force_auth_version": "3.x_appcred"}
        else:
            login = given["OS_USERNAME"], given["OS_PASSWORD"]
            scope = {"ex_force_auth_version": "3.x_password", "ex_tenant_name": "in the request"}
        self.driver: Any = get_driver("openstack")(
            *login,
            api_version="2.0",
            ex_force_auth_url=given["OS_AUTH_URL"].rstrip("/").removesuffix("/v3"),
            ex_force_service_region=options.get("region", given.get("OS_REGION_NAME")),
            timeout=TIMEOUT_SECONDS,
            **scope,
        )
        if "ex_tenant_name" in scope:
            # Libcloud can name a project's domain only by id, and a project only by name.
            request = password_login(given)
            self.driver.connection.get_auth_class()._get_auth_data = lambda: request
        # Libcloud would insist on the names of a development installation.
        self.driver.connection.service_name = self.driver.connection.service_region = None

    def request(self, method: str, path: str, body: Json | None = None, **params: str) -> Json:
        """Send a request through the driver's authenticated connection."""
        connection = self.driver.connection
        response = patiently(
            lambda: connection.request(path, method=method, data=body, params=dict(params))
        )
        return dict(response.object or {})

    def resources(self) -> Iterator[Json]:
        page = self.request("GET", "/servers/detail")
        while True:
            yield from filter(None, map(describe, page["servers"]))
            if not any(it["rel"] == "next" for it in page.get("servers_links", [])):
                return
            page = self.request("GET", "/servers/detail", marker=page["servers"][-1]["id"])

    def get(self, resource: str) -> Json | None:
        return describe(self.request("GET", f"/servers/{quote(resource)}")["server"])

    def create(self, machine: Json) -> str:
        flavors = {flavor.name: flavor.id for flavor in patiently(self.driver.list_sizes)}
        server = {
            "name": host_name(machine),
            "imageRef": machine["image"],
            "flavorRef": flavors.get(machine["size"], machine["size"]),
            "metadata": tags_of(machine),
            "availability_zone": machine.get("zone"),
            "user_data": base64.b64encode(machine.get("userData", "").encode()).decode(),
            "key_name": self.options.get("keyName"),
            "networks": [{"uuid": network} for network in self.options.words("networks")],
            "security_groups": [{"name": group} for group in self.options.words("securityGroups")],
        }
        if "diskGiB" in machine:
            volume = {"source_type": "image", "destination_type": "volume", "boot_index": 0}
            volume.update(uuid=server.pop("imageRef"), volume_size=machine["diskGiB"])
            server["block_device_mapping_v2"] = [{**volume, "delete_on_termination": True}]
        # create_node reads the server back, and an error of that would look like a refusal.
        body = {"server": {key: value for key, value in server.items() if value}}
        return str(self.request("POST", "/servers", body)["server"]["id"])

    def update(self, machine: Json) -> None:
        self.request(
            "POST", f"/servers/{quote(machine['id'])}/metadata", {"metadata": tags_of(machine)}
        )

    def destroy(self, resource: str) -> None:
        self.request("DELETE", f"/servers/{quote(resource)}")
