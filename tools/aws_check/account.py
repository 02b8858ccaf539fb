"""Whether the account can launch the check's instances: their type, the vCPU quota and the account's plan."""

import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from tools.aws_check.place import NotHere, Place

QUOTA = "L-1216C47A"
STANDARD = re.compile(r"([acdhimrtz]|im|is)\d")
"""The instance types that count against that quota, as in the module's account.tf."""
OTHER_TYPE = "set TF_VAR_instance_type to another"


@dataclass(frozen=True, slots=True)
class InstanceType:
    """What EC2 says of one type."""

    name: str
    vcpus: int
    architectures: Collection[str]
    zones: Collection[str]
    is_in_free_plan: bool


@dataclass(frozen=True, slots=True)
class Account:
    """The account in one region. None: AWS did not tell."""

    vcpu_quota: int | None
    vcpus_in_use: int
    has_free_plan: bool | None


def obstacles(place: Place, wanted: InstanceType, count: int, account: Account) -> Iterator[str]:
    """Yield each reason why EC2 would refuse so many instances, with what to do."""
    if place.architecture and place.architecture not in wanted.architectures:
        yield f"{wanted.name} cannot boot the {place.architecture} image {place.image_id}: {OTHER_TYPE}"
    if lacking := sorted(set(place.subnets) - set(wanted.zones)):
        yield f"EC2 does not offer {wanted.name} in {', '.join(lacking)}: name other subnets, or {OTHER_TYPE}"
    if account.has_free_plan and not wanted.is_in_free_plan:
        yield f"an account on the Free plan cannot launch {wanted.name}: {OTHER_TYPE}, such as m7i-flex.large"
    needed = account.vcpus_in_use + count * wanted.vcpus
    if STANDARD.match(wanted.name) and account.vcpu_quota is not None and needed > account.vcpu_quota:
        yield (
            f"the account may run {account.vcpu_quota} vCPUs in this region and runs {account.vcpus_in_use}, so "
            f"{count} more instances of type {wanted.name} do not fit: aws service-quotas "
            f"request-service-quota-increase --service-code ec2 --quota-code {QUOTA} --desired-value {needed}"
        )


def require_room(client: Callable[[str], Any], place: Place, name: str, count: int, say: Callable[[str], None]) -> None:
    """Raise NotHere if EC2 would refuse so many instances of this type. Say what could not be checked."""

    def asked(what: str, service: str, ask: Callable[[Any], Any]) -> Any:
        try:
            return ask(client(service))
        except (ClientError, BotoCoreError) as error:
            say(f"not checked: {what} ({error})")
            return None

    ec2 = client("ec2")
    account = Account(
        asked("the vCPU quota", "service-quotas", _vcpu_quota),
        vcpus_in_use(ec2),
        asked("whether the account is on the Free plan", "freetier", _has_free_plan),
    )
    if found := list(obstacles(place, _instance_type(ec2, name), count, account)):
        raise NotHere("\n".join(found))


def vcpus_in_use(ec2: Any) -> int:
    """Count the vCPUs of the On-Demand instances of standard types. Spot has its own quota."""
    running = [{"Name": "instance-state-name", "Values": ["pending", "running"]}]
    instances = ec2.get_paginator("describe_instances").paginate(Filters=running).search("Reservations[].Instances[]")
    names = [each["InstanceType"] for each in instances if not each.get("InstanceLifecycle")]
    return sum(_instance_type(ec2, name).vcpus * names.count(name) for name in set(names) if STANDARD.match(name))


def _instance_type(ec2: Any, name: str) -> InstanceType:
    (found,) = ec2.describe_instance_types(InstanceTypes=[name])["InstanceTypes"]
    offerings = ec2.get_paginator("describe_instance_type_offerings").paginate(
        LocationType="availability-zone", Filters=[{"Name": "instance-type", "Values": [name]}]
    )
    return InstanceType(
        name,
        found["VCpuInfo"]["DefaultVCpus"],
        found["ProcessorInfo"]["SupportedArchitectures"],
        list(offerings.search("InstanceTypeOfferings[].Location")),
        found["FreeTierEligible"],
    )


def _vcpu_quota(quotas: Any) -> int:
    return int(quotas.get_service_quota(ServiceCode="ec2", QuotaCode=QUOTA)["Quota"]["Value"])


def _has_free_plan(free_tier: Any) -> bool:
    return bool(free_tier.get_account_plan_state()["accountPlanType"] == "FREE")
