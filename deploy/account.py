"""What an AWS account may launch in one region."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from deploy.programs import Aws, Failed, say

QUOTA = ("--service-code", "ec2", "--quota-code", "L-1216C47A")
STANDARD = re.compile(r"([acdhimrtz]|im|is)\d")
"""The instance types that count against that quota, as in the module's account.tf."""
RUNNING = "Name=instance-state-name,Values=pending,running"
LIVING = f"{RUNNING},stopping,stopped,shutting-down"


@dataclass(frozen=True)
class Room:
    """The account's room for instances of one type. `quota` is None if it is unknown, or does not apply to the type."""

    region: str
    instance_type: str
    zones: Sequence[str]
    quota: int | None
    vcpus_in_use: int
    vcpus_each: int = 1
    further_vcpus: int = 0
    """What a request for more should cover beside the cluster."""
    architecture: str = "amd64"
    needs_paid_plan: bool = False
    lacks: Sequence[str] = ()
    """What a member needs and the type does not have. An image's build needs none of it."""

    def fits(self, instances: int) -> bool:
        return self.quota is None or self.vcpus_in_use + instances * self.vcpus_each <= self.quota

    def shortage(self) -> str:
        """Return the state of the quota, and the request for three members and a replacement of each."""
        return (
            f"The account may run {self.quota} vCPUs in {self.region}, and runs {self.vcpus_in_use}. To ask for more, "
            f"which can take days: aws service-quotas request-service-quota-increase --region {self.region} "
            f"{' '.join(QUOTA)} --desired-value {self.vcpus_in_use + 6 * self.vcpus_each + self.further_vcpus}"
        )

    def obstacles(self) -> Iterator[str]:
        """Yield each reason why EC2 would refuse even one instance."""
        if not self.zones:
            yield f"EC2 does not offer {self.instance_type} in {self.region}: pass another --instance-type"
        if self.needs_paid_plan:
            yield f"the account's Free plan does not allow {self.instance_type}: pass another --instance-type"
        if not self.fits(1):
            yield f"the quota has no room for a {self.instance_type}. {self.shortage()}"

    def require_fit_for_members(self) -> None:
        if self.lacks:
            raise Failed(f"{self.instance_type} lacks {' and '.join(self.lacks)}: pass another --instance-type")


def lacks_for_members(instance_type: Any) -> Iterator[str]:
    """Yield what is missing from one of DescribeInstanceTypes' entries. A bare-metal type names no hypervisor."""
    if instance_type.get("EbsInfo", {}).get("EbsOptimizedSupport") == "unsupported":
        yield "EBS optimization, which the launch template asks for"
    if instance_type.get("Hypervisor") == "xen":
        yield "Nitro, without which the image does not format the data volume"


def account_id(aws: Aws) -> str:
    try:
        return str(aws("sts", "get-caller-identity", query="Account"))
    except Failed as error:
        raise Failed(
            f"no working AWS credentials for {aws.region}: run `aws login --region {aws.region}` or set AWS_PROFILE, "
            f"and check that this region is enabled in the account ({error})"
        ) from None


def read_room(aws: Aws, name: str) -> Room:
    offered = aws(
        *("ec2", "describe-instance-type-offerings", "--location-type", "availability-zone"),
        *("--filters", f"Name=instance-type,Values={name}"),
        query="InstanceTypeOfferings[].Location",
    )
    zones = sorted(each for each in offered if each[:-1] == aws.region)  # not Local Zones
    on_demand = "Reservations[].Instances[] | [?!InstanceLifecycle].InstanceType"  # Spot has its own quota
    running = list(filter(STANDARD.match, aws("ec2", "describe-instances", "--filters", RUNNING, query=on_demand)))
    names = {*running, *([name] if zones else [])}
    found = aws("ec2", "describe-instance-types", "--instance-types", *names)["InstanceTypes"] if names else []
    types = {each["InstanceType"]: each for each in found}
    in_use = sum(types[each]["VCpuInfo"]["DefaultVCpus"] for each in running)
    answer = STANDARD.match(name) and _if_readable("the vCPU quota", aws, "service-quotas", "get-service-quota", *QUOTA)
    quota = int(answer["Quota"]["Value"]) if answer else None
    if not zones:
        return Room(aws.region, name, zones, quota, in_use)
    return Room(
        *(aws.region, name, zones, quota, in_use),
        vcpus_each=types[name]["VCpuInfo"]["DefaultVCpus"],
        architecture="arm64" if "arm64" in types[name]["ProcessorInfo"]["SupportedArchitectures"] else "amd64",
        needs_paid_plan=not types[name]["FreeTierEligible"] and _has_free_plan(aws),
        lacks=tuple(lacks_for_members(types[name])),
    )


def _has_free_plan(aws: Aws) -> bool:
    plan = _if_readable("the account's plan, which older accounts lack", aws, "freetier", "get-account-plan-state")
    return bool(plan and plan["accountPlanType"] == "FREE")


def _if_readable(what: str, aws: Aws, *call: str) -> Any:
    try:
        return aws(*call)
    except Failed as error:
        say(f"Not checked: {what} ({str(error).splitlines()[0]})")
        return None
