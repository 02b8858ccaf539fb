"""Finds the trials of an account by their tag, without any state."""

import os
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from deploy.account import LIVING
from deploy.programs import Aws, Failed, output

TAG = "etcd-asg-agent:trial"
"""With the trial's name, on all that Terraform and Packer create."""
NAME = re.compile(r"trial-[0-9a-f]{8}")
TAG_VALUES = f"Tags[] | [?Key=='{TAG}'].Value"


def trials_in(aws: Aws) -> set[str]:
    """Return the trials' names. The VPC is the marker, but Terraform deletes it early."""
    tagged = ("--filters", f"Name=tag-key,Values={TAG}")
    names = {
        *aws("ec2", "describe-vpcs", *tagged, query=f"Vpcs[].{TAG_VALUES}"),
        *aws("ec2", "describe-images", "--owners", "self", *tagged, query=f"Images[].{TAG_VALUES}"),
        *aws("ec2", "describe-snapshots", "--owner-ids", "self", *tagged, query=f"Snapshots[].{TAG_VALUES}"),
        *aws("ec2", "describe-instances", *tagged, LIVING, query=f"Reservations[].Instances[].{TAG_VALUES}"),
        *aws("autoscaling", "describe-auto-scaling-groups", query=f"AutoScalingGroups[].{TAG_VALUES}"),
    }
    return set(filter(NAME.fullmatch, names))


def vpcs_of(aws: Aws, name: str) -> list[str]:
    """Return the VPCs with the trial's tag, or else those with its name: a removal ends by deleting the tag."""
    by_tag, by_name = (f"Vpcs[?Tags[?Key=='{key}' && Value=='{name}']].VpcId" for key in (TAG, "Name"))
    return list(aws("ec2", "describe-vpcs", query=f"{by_tag} || {by_name}"))


def instances_in(aws: Aws, vpcs: list[str], *filters: str, field: str = "InstanceId") -> list[str]:
    """Return this field of each instance in these VPCs that is not terminated."""
    if not vpcs:
        return []
    inside = ("--filters", f"Name=vpc-id,Values={','.join(vpcs)}", LIVING, *filters)
    return list(aws("ec2", "describe-instances", *inside, query=f"Reservations[].Instances[].{field}"))


def has_trials_tag(group: Any, name: str) -> bool:
    return any(tag["Key"] == TAG and tag["Value"] == name for tag in group["Tags"])


def doubt_about_group(aws: Aws, name: str) -> str | None:
    """Return advice if a group has the trial's name but not its tag, and nothing shows that it is another cluster's."""
    named = f"AutoScalingGroups[?AutoScalingGroupName=='{name}'] | [0]"
    group = aws("autoscaling", "describe-auto-scaling-groups", "--auto-scaling-group-names", name, query=named)
    if not group or has_trials_tag(group, name):
        return None

    # A trial has its own network, so a group outside it is another cluster's.
    subnets = ("--filters", f"Name=subnet-id,Values={group['VPCZoneIdentifier']}")
    groups_vpc = aws("ec2", "describe-subnets", *subnets, query="Subnets[0].VpcId")
    trials_vpcs = vpcs_of(aws, name)
    if groups_vpc and trials_vpcs and groups_vpc not in trials_vpcs:
        return None

    tag = f"ResourceId={name},ResourceType=auto-scaling-group,Key={TAG},Value={name},PropagateAtLaunch=false"
    return (
        f"Whether the group {name} in {aws.region} is a trial's is unknown: it has a trial's name, but lacks its tag. "
        f"Only if it is, add the tag: aws autoscaling create-or-update-tags --region {aws.region} --tags {tag}"
    )


def summary(aws: Aws, name: str) -> str:
    """Return what tells a user's own trial from a colleague's."""
    launches = instances_in(aws, vpcs_of(aws, name), field="LaunchTime")
    if not launches:
        return f"{name} in {aws.region} has no instance"
    since = min(launches)[:16].replace("T", " ")
    return f"{name} in {aws.region} has {len(launches)} instance{'s' * (len(launches) > 1)}, since {since} UTC"


def findings(aws: Aws) -> Iterator[str]:
    """Yield each trial of a region with the command that removes it, and each group that may be a trial's."""
    like_a_trial = ("--filters", "Name=value,Values=trial-*")  # one request suffices for most regions
    candidates = set(filter(NAME.fullmatch, aws("ec2", "describe-tags", *like_a_trial, query="Tags[].Value")))
    if not candidates:
        return
    trials = trials_in(aws)
    for name in sorted(trials | candidates):
        if doubt := doubt_about_group(aws, name):
            yield doubt
        elif name in trials:
            yield f"{summary(aws, name)}. To remove it: deploy/trial down {aws.region} {name}"


def search(regions: list[str]) -> list[str]:
    """Return the findings of these regions, and a line for each region that could not be read."""

    def lines_of(region: str) -> list[str]:
        try:
            return list(findings(Aws(region)))
        except Failed as error:
            return [f"{region} could not be read, so its trials are unknown: {str(error).splitlines()[0]}"]

    with ThreadPoolExecutor(4) as pool:
        return [line for lines in pool.map(lines_of, regions) for line in lines]


def home_region() -> str:
    """Return the region that the AWS CLI would use, which also decides the partition."""
    region = os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION")
    with suppress(Failed):
        region = region or output("aws", "configure", "get", "region")
    return region or "us-east-1"


def enabled_regions(aws: Aws) -> list[str]:
    try:
        return sorted(aws("ec2", "describe-regions", query="Regions[?OptInStatus!='not-opted-in'].RegionName"))
    except Failed as error:
        raise Failed(f"The account's regions are unknown. Name one: deploy/trial down REGION ({error})") from None
