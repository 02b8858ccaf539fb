"""Checks that Packer can launch its instance in a subnet and reach it, and that the instance can download."""

from contextlib import suppress
from typing import Any

from deploy.account import Room
from deploy.programs import Aws, Failed, say

INTERNET_GATEWAY = "igw-"
NO_WAY_OUT = ("local", INTERNET_GATEWAY)
"""The targets of routes that take an instance without a public address to no mirror."""
OR_PRIVATE = "or a private one with --private, on a machine that has a route to it"


def require_public(aws: Aws, subnet_id: str, room: Room) -> None:
    """Raise Failed unless the subnet, or else the default VPC, can be reached from the internet."""
    subnet = _described(aws, subnet_id, room)
    if subnet_id and not any(target.startswith(INTERNET_GATEWAY) for target in _route_targets(aws, subnet)):
        raise Failed(
            f"{subnet_id} has no route to an internet gateway, which SSH needs: "
            f"pass a public one as --subnet, {OR_PRIVATE}"
        )
    with suppress(Failed):  # an older CLI lacks the call
        query = "VpcBlockPublicAccessOptions.InternetGatewayBlockMode"
        if aws("ec2", "describe-vpc-block-public-access-options", query=query) not in ("off", None):
            say("VPC Block Public Access is on. SSH will time out unless the subnet is excluded: then use --private.")


def require_private(aws: Aws, subnet_id: str, room: Room) -> None:
    """Raise Failed unless an instance without a public address has a way out of the subnet."""
    if all(target.startswith(NO_WAY_OUT) for target in _route_targets(aws, _described(aws, subnet_id, room))):
        raise Failed(
            f"{subnet_id} has no route through a NAT or transit gateway, so the build could not download from "
            "Debian and GitHub: pass another --subnet, or --no-private for a public one"
        )


def blocks_of_its_vpc(aws: Aws, subnet_id: str) -> list[str]:
    vpc_id = _described(aws, subnet_id)["VpcId"]
    associated = "Vpcs[0].CidrBlockAssociationSet[?CidrBlockState.State=='associated'].CidrBlock"
    return list(aws("ec2", "describe-vpcs", "--vpc-ids", vpc_id, query=associated))


def _described(aws: Aws, subnet_id: str, room: Room | None = None) -> Any:
    wanted = f"Name=subnet-id,Values={subnet_id}" if subnet_id else "Name=default-for-az,Values=true"
    subnet = aws("ec2", "describe-subnets", "--filters", wanted, query="Subnets[0]")
    if not subnet:
        raise Failed(
            f"{aws.region} has no {subnet_id or 'default VPC'}: pass a public subnet as --subnet, {OR_PRIVATE}"
        )
    if subnet_id and room and room.zones and subnet["AvailabilityZone"] not in room.zones:
        raise Failed(f"EC2 does not offer {room.instance_type} in the zone of {subnet_id}: pass another --subnet")
    return subnet


def _route_targets(aws: Aws, subnet: Any) -> list[str]:
    """Return the gateway of each working route. That of a NAT or transit gateway has another field, and is empty."""
    own, main = (f"RouteTables[?Associations[?{each}]]" for each in (f"SubnetId=='{subnet['SubnetId']}'", "Main"))
    in_vpc = ("--filters", f"Name=vpc-id,Values={subnet['VpcId']}")
    routes = aws("ec2", "describe-route-tables", *in_vpc, query=f"({own} || {main})[].Routes[]")
    working = [route for route in routes if route.get("State") != "blackhole"]
    return [route.get("GatewayId", "") for route in working if not _is_to_aws(route)]


def _is_to_aws(route: Any) -> bool:
    """Return whether it leads only to S3 or DynamoDB. A firewall's endpoint has the same prefix, but leads out."""
    return "DestinationPrefixListId" in route and route.get("GatewayId", "").startswith("vpce-")
