"""Amazon EC2, on boto3. Libcloud's driver reads only the first page of a listing."""

from __future__ import annotations

import os
from collections.abc import Container, Iterator

import boto3
from base import (
    REFUSALS,
    TIMEOUT_SECONDS,
    Cloud,
    Json,
    Refused,
    Settings,
    listed,
    tags_of,
    variables,
)
from botocore.config import Config
from botocore.exceptions import ClientError, ParamValidationError

OPTIONS = ("region", "endpoint", "keyName", "subnets", "securityGroups", "instanceProfile", "spot")
LIVE = ["pending", "running", "stopping", "stopped"]


def pairs(tags: dict[str, str]) -> list[Json]:
    """Convert tags to the form of the API."""
    return [{"Key": key, "Value": value} for key, value in tags.items()]


def describe(instance: Json, impaired: Container[str] = ()) -> Json:
    """Describe an instance to Kraken. `impaired` has the ids of those that fail a status check."""
    tags = {tag["Key"]: tag["Value"] for tag in instance.get("Tags", [])}
    addresses = [instance.get("PublicIpAddress", ""), instance.get("PrivateIpAddress", "")]
    state = instance["State"]["Name"]
    if state == "running" and instance["InstanceId"] in impaired:
        state = "failing a status check"
    return listed(instance["InstanceId"], tags, addresses, state)


class Provider(Cloud):
    """One region of an account."""

    def __init__(self, options: Settings, secret: str) -> None:
        self.options = options
        keys = {}
        if secret or "endpoint" in options:
            os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
        if secret:
            given = variables(secret)
            keys = {
                key: given[key.upper()] for key in ("aws_access_key_id", "aws_secret_access_key")
            }
            keys["aws_session_token"] = given.get("AWS_SESSION_TOKEN")
        config = Config(
            retries={"mode": "standard", "max_attempts": 5},
            connect_timeout=10,
            read_timeout=TIMEOUT_SECONDS,
        )
        self.client = boto3.client(
            "ec2", options["region"], endpoint_url=options.get("endpoint"), config=config, **keys
        )

    def impaired(self) -> set[str]:
        """List the instances that fail a status check, if the account may ask for that."""
        pages = self.client.get_paginator("describe_instance_status").paginate(
            PaginationConfig={"PageSize": 1000}
        )
        try:
            return {
                it["InstanceId"]
                for it in pages.search("InstanceStatuses[]")
                if "impaired" in (it["InstanceStatus"]["Status"], it["SystemStatus"]["Status"])
            }
        except ClientError as error:
            if error.response["Error"]["Code"] == "UnauthorizedOperation":
                return set()
            raise

    def market(self) -> Json | None:
        """Return the options that make an instance a spot instance, if it is to be one."""
        spot = self.options.get("spot", "false")
        if spot not in ("true", "false"):
            why = f'options/spot is "true" or "false", not "{spot}"'
            raise Refused(why)
        return {"MarketType": "spot"} if spot == "true" else None

    def resources(self) -> Iterator[Json]:
        impaired = self.impaired()
        pages = self.client.get_paginator("describe_instances").paginate(
            Filters=[{"Name": "instance-state-name", "Values": LIVE}],
            PaginationConfig={"PageSize": 1000},
        )
        for instance in pages.search("Reservations[].Instances[]"):
            yield describe(instance, impaired)

    def get(self, resource: str) -> Json | None:
        try:
            reservations = self.client.describe_instances(InstanceIds=[resource])["Reservations"]
        except ClientError as error:
            if error.response["Error"]["Code"] == "InvalidInstanceID.NotFound":
                return None
            raise
        found = (instance for it in reservations for instance in it["Instances"])
        return next((describe(it) for it in found if it["State"]["Name"] in LIVE), None)

    def subnet(self, zone: str | None) -> str | None:
        """Choose the subnet that lies in a zone."""
        subnets = self.options.words("subnets")
        if not zone or not subnets:
            return next(iter(subnets), None)
        described = self.client.describe_subnets(SubnetIds=subnets)["Subnets"]
        by_zone = {f"a subnet of {it['AvailabilityZone']}": it["SubnetId"] for it in described}
        return str(Settings("options/subnets", by_zone)[f"a subnet of {zone}"])

    def boot_disk(self, machine: Json) -> Json:
        """Return the mapping that gives the root device of a machine's image its size."""
        images = self.client.describe_images(ImageIds=[machine["image"]])["Images"]
        if not images:
            why = f"there is no image {machine['image']}"
            raise Refused(why)
        volume = {"VolumeSize": machine["diskGiB"], "DeleteOnTermination": True}
        return {"DeviceName": images[0]["RootDeviceName"], "Ebs": volume}

    def create(self, machine: Json) -> str:
        zone, profile = machine.get("zone"), self.options.get("instanceProfile")
        optional = {
            "UserData": machine.get("userData"),
            "KeyName": self.options.get("keyName"),
            "SubnetId": self.subnet(zone),
            "SecurityGroupIds": self.options.words("securityGroups"),
            "Placement": zone and {"AvailabilityZone": zone},
            "IamInstanceProfile": profile and {"Name": profile},
            "InstanceMarketOptions": self.market(),
            "BlockDeviceMappings": "diskGiB" in machine and [self.boot_disk(machine)],
        }
        created = self.client.run_instances(
            ImageId=machine["image"],
            InstanceType=machine["size"],
            MinCount=1,
            MaxCount=1,
            ClientToken=machine["uid"],
            TagSpecifications=[
                {
                    "ResourceType": "instance",
                    "Tags": pairs({"Name": machine["name"], **tags_of(machine)}),
                }
            ],
            **{key: value for key, value in optional.items() if value},
        )
        return str(created["Instances"][0]["InstanceId"])

    def update(self, machine: Json) -> None:
        self.client.create_tags(Resources=[machine["id"]], Tags=pairs(tags_of(machine)))

    def destroy(self, resource: str) -> None:
        self.client.terminate_instances(InstanceIds=[resource])

    def is_refusal(self, error: Exception) -> bool:
        if not isinstance(error, ClientError):
            return isinstance(error, ParamValidationError)
        metadata = error.response["ResponseMetadata"]
        # In these cases an earlier try may have created the instance.
        if (
            metadata.get("RetryAttempts")
            or error.response["Error"]["Code"] == "IdempotentParameterMismatch"
        ):
            return False
        return metadata["HTTPStatusCode"] in REFUSALS
