"""Reads the AWS settings that `agent.model.aws.hazards` evaluates. Changes nothing."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any, TypeVar

from agent.aws.ec2_instances import weight_of
from agent.aws.errors import ApiCall, NotSupported
from agent.aws.pages import items, listed
from agent.aws.session import Aws
from agent.model.aws.fleet import Group, Transition, why_uncounted
from agent.model.aws.hazards import AwsSettings, GroupSettings, HealthyRange, Refresh, StatusCheck, own_tag
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.known import Unknown, UnknownReason

T = TypeVar("T")

NOT_PERMITTED = Unknown(
    UnknownReason.DENIED, "the instance role needs the statement SeeHazards (`etcd-asg-agent iam-policy` prints it)"
)
IN_PROGRESS = frozenset({"Pending", "InProgress", "RollbackInProgress"})
IDS_PER_CALL = 100
"""The most instance IDs in one call."""


@dataclass(frozen=True, slots=True)
class AwsHazards:
    """`agent.interfaces.Hazards` on AWS."""

    aws: Aws
    agent_port: int
    agent_tls: bool

    def look(self, groups: Collection[Group]) -> AwsSettings:
        return look(self.aws, groups, self.agent_port, agent_tls=self.agent_tls)


def look(aws: Aws, groups: Collection[Group], agent_port: int, *, agent_tls: bool) -> AwsSettings:
    """Return the settings of the groups. Raise `Unavailable` or `Refused` if the groups themselves cannot be read."""
    known = {group.name: group for group in groups}
    described = described_groups(aws, known)
    checks = if_permitted(lambda: _status_checks(aws))
    return AwsSettings(
        tuple(_group(aws, known[name], each, checks) for name, each in sorted(described.items())),
        launches_first=if_permitted(lambda: _launches_first(aws)),
        agent_port=agent_port,
        agent_tls=agent_tls,
    )


def described_groups(aws: Aws, names: Collection[str]) -> dict[str, Mapping[str, Any]]:
    """Return each group's description by its name. Raise `Unavailable` if one is missing."""
    request = ApiCall("autoscaling", "DescribeAutoScalingGroups")
    raw = _items(aws, request, "AutoScalingGroups", AutoScalingGroupNames=sorted(names)) if names else ()
    described = {str(each["AutoScalingGroupName"]): each for each in raw}
    if set(names) - set(described):
        missing = ", ".join(sorted(set(names) - set(described)))
        raise Unavailable(UnknownReason.MALFORMED, f"Auto Scaling does not list group {missing}")
    return described


def _group(
    aws: Aws, group: Group, raw: Mapping[str, Any], checks: Mapping[StatusCheck, Tagged] | Unknown
) -> GroupSettings:
    """Return one group's settings: those in its description, and the hooks, refreshes and checks read separately."""
    name = str(raw["AutoScalingGroupName"])
    zones = raw.get("AvailabilityZoneImpairmentPolicy") or {}
    weights = map(weight_of, (*raw.get("Instances", ()), *_types(raw)))
    replaces = zones.get("ImpairedZoneHealthCheckBehavior") == "ReplaceUnhealthy"
    return GroupSettings(
        name=name,
        agentless=group.agentless,
        desired=int(raw["DesiredCapacity"]) if group.uncounted is None else len(raw.get("Instances", ())),
        uncounted=why_uncounted(raw.get("DesiredCapacityType") or "", weights),
        unweighted=_unweighted(raw),
        weighted=_weighted(raw),
        health_checks=frozenset(each.strip() for each in str(raw.get("HealthCheckType") or "EC2").split(",")),
        policy=_healthy_range(raw),
        rebalances=bool(raw.get("CapacityRebalance")),
        max_lifetime_s=int(raw.get("MaxInstanceLifetime") or 0),
        replaces_in_a_shifted_zone=bool(zones.get("ZonalShiftEnabled")) and replaces,
        deletion_protection=str(raw.get("DeletionProtection") or "none"),
        has_terminating_hook=try_read(lambda: _has_terminating_hook(aws, name)),
        refreshes=if_permitted(lambda: refreshes_of(aws, name)),
        checks=checks if isinstance(checks, Unknown) else if_permitted(lambda: _checks_of(aws, raw, checks)),
    )


def _healthy_range(raw: Mapping[str, Any]) -> HealthyRange | None:
    """Return the instance maintenance policy, or None if there is none. The value -1 clears a policy."""
    policy = raw.get("InstanceMaintenancePolicy") or {}
    least = policy.get("MinHealthyPercentage")
    most = policy.get("MaxHealthyPercentage")
    if least is None or most is None or -1 in (least, most):
        return None
    return HealthyRange(int(least), int(most))


def _unweighted(raw: Mapping[str, Any]) -> str:
    policy = raw.get("MixedInstancesPolicy") or {}
    types = _types(raw)
    if not any(map(_has_weight, types)):
        return ""
    kept = [{name: value for name, value in each.items() if name != "WeightedCapacity"} for each in types]
    return json.dumps(
        _as_request({**policy, "LaunchTemplate": {**policy["LaunchTemplate"], "Overrides": kept}}),
        separators=(",", ":"),
    )


def _weighted(raw: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the instances that still have a weight after the policy's weighted types were removed."""
    if raw.get("DesiredCapacityType") not in (None, "", "units") or _unweighted(raw):
        return ()
    return tuple(str(each["InstanceId"]) for each in raw.get("Instances", ()) if _has_weight(each))


def _types(raw: Mapping[str, Any]) -> Sequence[Mapping[str, Any]]:
    return ((raw.get("MixedInstancesPolicy") or {}).get("LaunchTemplate") or {}).get("Overrides") or ()


def _has_weight(each: Mapping[str, Any]) -> bool:
    return weight_of(each) not in ("", "1")


def _as_request(value: Any) -> Any:
    """Drop a launch template's name where its ID is given: Auto Scaling returns both but accepts only one."""
    if isinstance(value, list):
        return [_as_request(each) for each in value]
    if not isinstance(value, dict):
        return value
    both = {"LaunchTemplateId", "LaunchTemplateName"} <= set(value)
    return {name: _as_request(each) for name, each in value.items() if not (both and name == "LaunchTemplateName")}


def hooks_of(aws: Aws, group: str) -> list[Mapping[str, Any]]:
    request = ApiCall("autoscaling", "DescribeLifecycleHooks", f"group {group}")
    return listed(aws.call(request, AutoScalingGroupName=group), request, "LifecycleHooks")


def _has_terminating_hook(aws: Aws, group: str) -> bool:
    return any(each.get("LifecycleTransition") == Transition.TERMINATING for each in hooks_of(aws, group))


def refreshes_in_progress(aws: Aws, group: str) -> list[Mapping[str, Any]]:
    """A group runs one refresh at a time, so the newest ten are enough to read."""
    request = ApiCall("autoscaling", "DescribeInstanceRefreshes", f"group {group}")
    newest = islice(_items(aws, request, "InstanceRefreshes", AutoScalingGroupName=group), 10)
    return [each for each in newest if each.get("Status") in IN_PROGRESS]


def refreshes_of(aws: Aws, group: str) -> tuple[Refresh, ...]:
    """Return the instance refreshes in progress."""
    return tuple(
        Refresh(
            str(each["InstanceRefreshId"]),
            (each.get("Preferences") or {}).get("MinHealthyPercentage"),
            (each.get("Preferences") or {}).get("MaxHealthyPercentage"),
        )
        for each in refreshes_in_progress(aws, group)
    )


def _launches_first(aws: Aws) -> bool:
    request = ApiCall("autoscaling", "DescribeAccountSettings")
    with_name = {str(each.get("Name")): each.get("Value") for each in _items(aws, request, "Settings")}
    return with_name.get("launchBeforeTerminate") == "enabled"


# ---- application status checks --------------------------------------------------------------------------------------

Tagged = frozenset[tuple[str, str]]
"""Tags as (key, value) pairs. An instance ID is included under the key `BY_ID`."""

BY_ID = ""


def _status_checks(aws: Aws) -> Mapping[StatusCheck, Tagged]:
    """Return the status checks that affect instance health, each with its associated tags and instances."""
    request = ApiCall("ec2", "DescribeApplicationStatusChecks")
    counting = [
        StatusCheck(
            str(each["ApplicationStatusCheckId"]),
            str(each.get("Protocol") or "http"),
            int(each.get("Port") or 0),
            str(each.get("Path") or "/"),
        )
        for each in _items(aws, request, "ApplicationStatusChecks")
        if each.get("Aggregation") != "excluded"
    ]
    if not counting:
        return {}
    request = ApiCall("ec2", "DescribeApplicationStatusCheckAssociations")
    associated = list(_items(aws, request, "Associations"))
    return {
        check: frozenset(
            (str(each.get("Key") or BY_ID), str(each.get("Value")))
            for each in associated
            if each.get("ApplicationStatusCheckId") == check.id
        )
        for check in counting
    }


def _checks_of(aws: Aws, group: Mapping[str, Any], checks: Mapping[StatusCheck, Tagged]) -> tuple[StatusCheck, ...]:
    """Return the checks that apply to the group's current or future instances, each with its instances and tags."""
    if not any(checks.values()):
        return ()
    tagged = _tags(aws, sorted(str(each["InstanceId"]) for each in group.get("Instances", ())))
    concerned = {
        check: [name for name, own in tagged.items() if associated & own] for check, associated in checks.items()
    }
    suppressed = _suppressed(aws, sorted(set().union(*concerned.values())))
    future = _future_tags(group, tagged.values())
    counting = (
        replace(
            check,
            instances=tuple(name for name in names if name not in suppressed),
            tags=tuple(sorted(checks[check] & future)),
        )
        for check, names in concerned.items()
    )
    return tuple(check for check in counting if check.instances or check.tags)


def _future_tags(group: Mapping[str, Any], current: Collection[Tagged]) -> Tagged:
    """Return the tags to expect on a new instance. The launch template's tags are taken from current instances."""
    propagated = {(tag["Key"], tag.get("Value", "")) for tag in group.get("Tags", ()) if tag.get("PropagateAtLaunch")}
    carried = {(key, value) for own in current for key, value in own if key != BY_ID}
    return frozenset({own_tag(str(group["AutoScalingGroupName"]))} | propagated | carried)


def _tags(aws: Aws, instances: Sequence[str]) -> Mapping[str, Tagged]:
    request = ApiCall("ec2", "DescribeInstances")
    found = {}
    for batch in _batches(instances):
        which = [{"Name": "instance-id", "Values": batch}]
        for reservation in _items(aws, request, "Reservations", Filters=which):
            for each in reservation.get("Instances", ()):
                name = str(each["InstanceId"])
                own = {(tag["Key"], tag.get("Value", "")) for tag in each.get("Tags", ())}
                found[name] = frozenset({(BY_ID, name)} | own)
    return found


def _suppressed(aws: Aws, instances: Sequence[str]) -> frozenset[str]:
    """Return the instances whose application status checks are currently suppressed."""
    request = ApiCall("ec2", "DescribeApplicationStatus")
    return frozenset(
        str(each["InstanceId"])
        for batch in _batches(instances)
        for each in _items(aws, request, "ApplicationStatuses.Instances", InstanceIds=batch)
        if each.get("ApplicationStatus", {}).get("Status") == "suppressed"
    )


def _batches(instances: Sequence[str]) -> Iterator[list[str]]:
    return (list(instances[start : start + IDS_PER_CALL]) for start in range(0, len(instances), IDS_PER_CALL))


# ---- failed reads ----------------------------------------------------------------------------------------------------


def if_permitted(read: Callable[[], T], denied: Unknown = NOT_PERMITTED) -> T | Unknown:
    """Run a read that needs an optional statement. All denials of the role are equal, so one is reported."""
    found = try_read(read)
    lacking = isinstance(found, Unknown) and found.denial and found.denial.role_can_help
    return denied if lacking else found


def _items(aws: Aws, request: ApiCall, answer: str, **parameters: object) -> Iterator[Mapping[str, Any]]:
    """Yield the listed items, or none if the region does not support the call."""
    try:
        yield from items(aws, request, answer, **parameters)
    except Refused as refused:
        if not isinstance(refused, NotSupported) and "InvalidAction" not in str(refused):
            raise
