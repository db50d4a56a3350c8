"""The built-in providers: CLOUD VERB, with a request as JSON on standard input."""

from __future__ import annotations

import importlib
import json
import os
import sys

from base import Cloud, Json, Refused, Settings, status_of

# The exit status that tells Kraken that a request may have taken effect.
OUTCOME_UNKNOWN = 75
PACKAGES = {"botocore": "boto3"}


def connect(name: str, options: dict[str, str]) -> Cloud:
    """Create the client of one cloud."""
    try:
        module = importlib.import_module(name)
    except ModuleNotFoundError as error:
        package = PACKAGES.get(str(error.name), error.name)
        remedy = f"install python3-{package}, or set modules.machines.python"
        why = f"{sys.executable} lacks {package}; {remedy}"
        raise Refused(why) from error
    for option in options.keys() - set(module.OPTIONS):
        why = f"{name} has no option {option}; it has {', '.join(module.OPTIONS)}"
        raise Refused(why)
    cloud: Cloud = module.Provider(
        Settings("options", options), os.environ.get("KRAKEN_SECRET", "")
    )
    return cloud


def look_up(cloud: Cloud, resource: str) -> Json | None:
    """Return a resource, or None if the cloud says that it does not exist."""
    try:
        return cloud.get(resource)
    except Exception as error:
        if status_of(error) == 404:
            return None
        raise


def serve(cloud: Cloud, verb: str, request: Json) -> None:
    """Carry out one request."""
    if verb == "list":
        sys.stdout.write(json.dumps(list(cloud.resources())))
    elif verb == "get":
        sys.stdout.write(json.dumps(look_up(cloud, request["id"])))
    elif verb == "create":
        sys.stdout.write(json.dumps({"id": cloud.create(request)}))
    elif verb == "surplus":
        sys.stdout.write(json.dumps(cloud.surplus(request)))
    elif verb == "destroy":
        cloud.destroy(request["id"])
    else:
        cloud.update(request)


def main() -> int:
    """Return the exit status."""
    name, verb = sys.argv[1:]
    request = Settings("the machine", json.load(sys.stdin))
    cloud = None
    try:
        cloud = connect(name, request["options"])
        serve(cloud, verb, request)
    except Exception as error:
        # Libcloud cannot print an error whose message is not a string.
        why = getattr(error, "message", None) or str(error) or type(error).__name__
        sys.stderr.write(f"{why!s:.1000}\n")
        is_final = cloud is None or isinstance(error, Refused) or cloud.is_refusal(error)
        return 1 if is_final else OUTCOME_UNKNOWN
    return 0


sys.exit(main())
