"""What the providers share."""

from __future__ import annotations

import re
import shlex
import time
import zlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

Json = dict[str, Any]
T = TypeVar("T")

# The tag or metadata key that marks a resource as one machine's.
TAG_KEY = "kraken"
TIMEOUT_SECONDS = 30
THROTTLING_PAUSES = (1, 2, 4, 8, 16)
REFUSALS = (400, 401, 402, 403, 404, 413, 422, 429)


class Refused(Exception):
    """The request has had no effect."""


class Settings(dict[str, Any]):
    """A mapping that says where a missing key belongs."""

    def __init__(self, place: str, values: Json) -> None:
        super().__init__({key: value for key, value in values.items() if value is not None})
        self.place = place

    def __missing__(self, key: str) -> None:
        why = f"set {key} in {self.place}"
        raise Refused(why)

    def words(self, key: str) -> list[str]:
        """Split a comma-separated value."""
        return [word.strip() for word in self.get(key, "").split(",") if word.strip()]


class Cloud(ABC):
    """One account of a cloud."""

    @abstractmethod
    def resources(self) -> Iterator[Json]:
        """List all resources, or fail."""

    @abstractmethod
    def get(self, resource: str) -> Json | None:
        """Read one resource. None, or an error with the status 404, says that it is gone."""

    @abstractmethod
    def create(self, machine: Json) -> str:
        """Create and tag a resource in one request, and return its id."""

    @abstractmethod
    def update(self, machine: Json) -> None:
        """Set the tag and the params of a resource."""

    @abstractmethod
    def destroy(self, resource: str) -> None:
        """Delete a resource."""

    def surplus(self, machine: Json) -> Json:
        """Say which servers of a cluster its new template destroys."""
        why = f"{machine['name']} is not a cluster"
        raise Refused(why)

    def is_refusal(self, error: Exception) -> bool:
        """Tell whether an error proves that the request has had no effect."""
        return status_of(error) in REFUSALS


def status_of(error: Exception) -> object:
    """Return the HTTP status in an error of Libcloud."""
    return getattr(error, "http_code", None) or getattr(error, "code", None)


def patiently(request: Callable[[], T]) -> T:
    """Repeat a request while the cloud throttles it. No other error is safe to repeat."""
    for pause in THROTTLING_PAUSES:
        try:
            return request()
        except Exception as error:
            if status_of(error) != 429 and getattr(error, "code", None) != "rateLimitExceeded":
                raise
            time.sleep(max(pause, getattr(error, "retry_after", 0)))
    return request()


def variables(secret: str) -> Settings:
    """Read NAME=VALUE lines, as in an openrc file or an AWS credentials file."""
    found: Json = {}
    for name, text in re.findall(
        r"^[\ufeff \t]*(?:export +)?(\w+) *= *(.*?)\s*$", secret, re.MULTILINE
    ):
        value = shlex.split(text)[0] if text.startswith(("'", '"')) else text
        if found.setdefault(name.upper(), value) != value:
            why = f"the secret sets {name} twice; keep only one account in it"
            raise Refused(why)
    return Settings("the provider's secret", found)


def tags_of(machine: Json) -> dict[str, str]:
    """Return the tags or metadata that a machine's resource must have."""
    return {**machine["params"], TAG_KEY: machine["tag"]}


def host_name(machine: Json) -> str:
    """Return a name that every cloud accepts, and that differs for each creation."""
    stem = re.sub("[^a-z0-9]+", "-", machine["name"].lower()).lstrip("0123456789-")
    return f"{stem[:50] or 'machine'}-{zlib.crc32(machine['uid'].encode()):08x}"


def listed(resource: str, tags: dict[str, str], addresses: list[str], state: str) -> Json:
    """Describe a resource to Kraken."""
    return {
        "id": resource,
        "tag": tags.get(TAG_KEY),
        "params": tags,
        "address": next(filter(None, addresses), None),
        "unwell": None if state == "running" else f"it is {state}",
    }
