"""The providers on Libcloud, against the responses in Libcloud's own test suite."""

import contextlib
import io
import json
import os
import re
import runpy
import subprocess
import sys
from pathlib import Path

import libcloud
import responses

PROGRAM = sys.argv[1]
FIXTURES = Path(libcloud.__file__).parent / "test/compute/fixtures"
TAG = "17/My_team/web.a/0a-1b"
MACHINE = {"uid": "0a-1b", "name": "1_Web", "tag": TAG, "image": "i", "size": "s", "zone": "z"}
MACHINE.update(params={"team": "web"}, userData="#!/bin/sh", options={})


def fixture(name: str) -> dict:
    return json.loads((FIXTURES / f"{name}.json").read_text())


def answer(method: str, pattern: str, body: object, **more: object) -> None:
    responses.add(method, re.compile(f".*{pattern}(\\?.*)?$"), json=body, **more)


def call(cloud: str, verb: str, status: int = 0, **request: str) -> list:
    sys.argv[1:], sys.stdin = [cloud, verb], io.StringIO(json.dumps({**MACHINE, **request}))
    with contextlib.redirect_stdout(io.StringIO()) as output:
        try:
            runpy.run_path(PROGRAM, run_name="__main__")
        except SystemExit as end:
            assert end.code == status, (cloud, verb, end.code)
    return json.loads(output.getvalue() or "[]")


def sent(method: str = "POST") -> dict:
    last = [it.request for it in responses.calls if it.request.method == method][-1]
    return json.loads(last.body)


def listed_id(cloud: str) -> str:
    """The id of our machine, which is on the second page."""
    *others, ours = call(cloud, "list")
    assert others and ours["tag"] == TAG and ours["params"]["team"] == "web", ours
    assert ours["address"], ours
    return ours["id"]


def is_gone_at_404(cloud: str, path: str, resource: str) -> None:
    """Only the cloud's own answer says that a resource does not exist."""
    for status in (500, 404):
        answer("GET", path, {"error": {"message": "no", "code": status}}, status=status)
    call(cloud, "get", 75, id=resource)
    assert call(cloud, "get", id=resource) is None


@responses.activate
def digitalocean() -> None:
    os.environ["KRAKEN_SECRET"] = "token"
    answer("POST", "/droplets", fixture("digitalocean_v2/error_invalid_image"), status=422)
    answer("POST", "/droplets", {"message": "gateway"}, status=504)
    answer("POST", "/droplets", {"message": "slow down"}, status=429)
    answer("POST", "/droplets", fixture("digitalocean_v2/list_node"), status=202)
    for status in (1, 75):
        call("digitalocean", "create", status)
    assert call("digitalocean", "create")["id"].isdigit()
    tags = sent()["tags"]
    assert all(re.fullmatch("[a-z0-9:_-]+", tag) for tag in tags) and sent()["user_data"]
    droplet = {**fixture("digitalocean_v2/list_nodes")["droplets"][0], "tags": tags}
    answer("GET", "/droplets", fixture("digitalocean_v2/list_nodes_page_1"))
    answer("GET", "/droplets", {"droplets": []})
    answer("GET", "/droplets", {"droplets": [droplet]})
    resource = listed_id("digitalocean")
    assert "type=gpus" in responses.calls[-1].request.url
    answer("GET", f"/droplets/{resource}", {"droplet": droplet})
    assert call("digitalocean", "get", id=resource)["tag"] == TAG
    is_gone_at_404("digitalocean", "/droplets/7", "7")
    answer("POST", "/tags.*", {}, status=201)
    answer("DELETE", "/tags/kraken:team:web/resources", None, status=204)
    call("digitalocean", "update", id=resource, params={"team": "db"})
    assert sent("DELETE")["resources"][0]["resource_id"] == resource
    answer("DELETE", f"/droplets/{resource}", None, status=204)
    call("digitalocean", "destroy", id=resource)


@responses.activate
def gce() -> None:
    key = subprocess.check_output(["openssl", "genrsa", "2048"], text=True)
    account = {"client_email": "a@p.example", "private_key": key, "project_id": "p"}
    os.environ["KRAKEN_SECRET"] = json.dumps(account)
    answer("POST", "/token", {"access_token": "t", "token_type": "Bearer", "expires_in": 3600})
    answer(
        "GET",
        "/operations/.*",
        fixture("gce/operations_operation_zones_us-central1-a_instances_post"),
    )
    pending = fixture("gce/zones_us-central1-a_instances_post")
    throttled = {"error": {"errors": [{"reason": "rateLimitExceeded", "message": "slow down"}]}}
    answer("POST", "/projects/p/zones/z/instances", throttled, status=403)
    answer("POST", "/projects/p/zones/z/instances", pending)
    options = {"networkTags": "a, b", "serviceAccount": "a@p.example"}
    assert call("gce", "create", diskGiB=40, options=options)["id"] == "z/" + sent()["name"]
    assert sent()["disks"][0]["initializeParams"]["diskSizeGb"] == 40
    assert sent()["tags"]["items"] == ["a", "b"] and sent()["serviceAccounts"][0]["scopes"]
    assert re.fullmatch("[a-z][a-z0-9-]{1,62}", sent()["name"])
    instance = fixture("gce/zones_us-central1-a_instances_node-name")
    instance["metadata"].update(sent()["metadata"])
    answer(
        "GET",
        "/aggregated/instances",
        {**fixture("gce/aggregated_instances"), "nextPageToken": "2"},
    )
    answer("GET", "/aggregated/instances", {"items": {"zones/z": {"instances": [instance]}}})
    answer("GET", "/aggregated/instances", {"unreachables": ["zones/z"]})
    resource = listed_id("gce")
    call("gce", "list", 1)
    answer("GET", "/zones/z/instances/node-name", instance)
    assert call("gce", "get", id=resource)["tag"] == TAG
    is_gone_at_404("gce", "/instances/gone", "z/gone")
    answer("POST", "/node-name/setMetadata", pending)
    call("gce", "update", id=resource, params={"team": "db"})
    assert {it["value"] for it in sent()["items"]} == {"db", TAG, "#!/bin/sh"} and sent()[
        "fingerprint"
    ]
    answer("DELETE", "/zones/z/instances/node-name", pending)
    call("gce", "destroy", id=resource)


@responses.activate
def openstack() -> None:
    """Libcloud's package has the response of Keystone, but none of Nova."""
    url = "export OS_AUTH_URL=https://keystone.example:5000/v3\n"
    answer(
        "POST",
        "5000/v3/auth/tokens",
        fixture("openstack/_v3__auth"),
        status=201,
        headers={"X-Subject-Token": "t"},
    )
    answer(
        "GET",
        "/flavors/detail",
        {"flavors": [{"id": "7", "name": "s", "ram": 1, "disk": 1, "vcpus": 1, "swap": ""}]},
    )
    answer("POST", "/servers", {"server": {"id": "b"}}, status=202)
    for project, scope in (
        ("OS_PROJECT_ID=7", {"id": "7"}),
        ("OS_PROJECT_NAME=x\nOS_PROJECT_DOMAIN_NAME=d", {"name": "x", "domain": {"name": "d"}}),
    ):
        os.environ["KRAKEN_SECRET"] = f"{url}OS_USERNAME=u\nOS_PASSWORD=p\n{project}"
        call("openstack", "create")
        login = [it.request for it in responses.calls if "tokens" in it.request.url][-1]
        assert json.loads(login.body)["auth"]["scope"] == {"project": scope}
    for login in (
        "OS_USERNAME=u\nOS_PASSWORD='p w'\nOS_PROJECT_NAME=x",
        "OS_APPLICATION_CREDENTIAL_ID=i\nOS_APPLICATION_CREDENTIAL_SECRET=s",
    ):
        os.environ["KRAKEN_SECRET"] = url + login
        assert call("openstack", "create") == {"id": "b"}
    created = sent()["server"]
    assert created["flavorRef"] == "7" and created["user_data"] == "IyEvYmluL3No"
    call("openstack", "create", diskGiB=40)
    volume = sent()["server"]["block_device_mapping_v2"][0]
    assert (volume["uuid"], volume["volume_size"]) == ("i", 40)
    assert "imageRef" not in sent()["server"]
    server = {
        "name": "n",
        "status": "ACTIVE",
        "hostId": "",
        "tenant_id": "x",
        "flavor": {"id": "7"},
        "metadata": {},
    }
    server.update(addresses={"net": [{"addr": "192.0.2.1"}]}, links=[{"rel": "self", "href": ""}])
    server["created"] = server["updated"] = "2024-01-01T00:00:00Z"
    more = [{"rel": "next", "href": "https://nova.example/servers/detail?marker=a"}]
    answer("GET", "/servers/detail", {"servers": [{**server, "id": "a"}], "servers_links": more})
    answer("GET", "/servers/detail", {"servers": [{**server, **created, "id": "b"}]})
    answer("POST", "/servers/b/metadata", {})
    call("openstack", "update", id=listed_id("openstack"), params={"team": "db"})
    assert sent()["metadata"] == {"team": "db", "kraken": TAG}
    for status, why in (("MIGRATING", None), ("ERROR", "it is in error: No valid host")):
        found = {**server, "id": status, "status": status, "fault": {"message": "No valid host"}}
        answer("GET", f"/servers/{status}", {"server": found})
        assert call("openstack", "get", id=status)["unwell"] == why
    is_gone_at_404("openstack", "/servers/gone", "gone")
    answer("DELETE", "/servers/b", None, status=204)
    call("openstack", "destroy", id="b")


digitalocean()
gce()
openstack()
