"""Reads the settings of AWS that `agent.model.hazards` judges. Nothing is changed."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import Any, TypeVar

from agent.aws.ec2_instances import weight_of
from agent.aws.errors import Asked, NotSupported
from agent.aws.pages import items, listed
from agent.aws.session import Aws
from agent.model.faults import ROLE_CANNOT_HELP, Refused, Unavailable
from agent.model.fleet import Group, why_uncounted
from agent.model.hazards import GroupSettings, Range, Refresh, Seen, StatusCheck, own_tag
from agent.model.known import Unknown, UnknownReason

T = TypeVar("T")

NOT_PERMITTED = Unknown(
    UnknownReason.DENIED, "the instance role needs the statement SeeHazards (`etcd-asg-agent iam-policy` prints it)"
)
UNDER_WAY = frozenset({"Pending", "InProgress", "RollbackInProgress"})
AT_ONCE = 100
"""Instances that one call asks for."""


def look(aws: Aws, groups: Collection[Group], agent_port: int, *, agent_tls: bool) -> Seen:
    """The settings of these groups. Raises Unavailable or Refused where even the groups cannot be read."""
    known = {each.name: each for each in groups}
    asked = Asked("autoscaling", "DescribeAutoScalingGroups")
    raw = _items(aws, asked, "AutoScalingGroups", AutoScalingGroupNames=sorted(known)) if known else ()
    described = {str(each["AutoScalingGroupName"]): each for each in raw}
    if set(known) - set(described):
        missing = ", ".join(sorted(set(known) - set(described)))
        raise Unavailable(UnknownReason.MALFORMED, f"Auto Scaling does not list group {missing}")
    checks = _permitted(lambda: _status_checks(aws))
    return Seen(
        tuple(_group(aws, known[name], each, checks) for name, each in sorted(described.items())),
        launches_first=_permitted(lambda: _launches_first(aws)),
        agent_port=agent_port,
        agent_tls=agent_tls,
    )


def _group(
    aws: Aws, group: Group, raw: Mapping[str, Any], checks: Mapping[StatusCheck, Tagged] | Unknown
) -> GroupSettings:
    name, policy = str(raw["AutoScalingGroupName"]), raw.get("InstanceMaintenancePolicy") or {}
    least, most = policy.get("MinHealthyPercentage"), policy.get("MaxHealthyPercentage")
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
        policy=None if least is None or most is None or -1 in (least, most) else Range(int(least), int(most)),
        rebalances=bool(raw.get("CapacityRebalance")),
        max_lifetime_s=int(raw.get("MaxInstanceLifetime") or 0),
        replaces_in_a_shifted_zone=bool(zones.get("ZonalShiftEnabled")) and replaces,
        deletion_protection=str(raw.get("DeletionProtection") or "none"),
        holds_leavers=_known(lambda: _has_terminating_hook(aws, name)),
        refreshes=_permitted(lambda: _refreshes(aws, name)),
        checks=checks if isinstance(checks, Unknown) else _permitted(lambda: _checks_of(aws, raw, checks)),
    )


def _unweighted(raw: Mapping[str, Any]) -> str:
    policy, types = raw.get("MixedInstancesPolicy") or {}, _types(raw)
    if not any(map(_has_weight, types)):
        return ""
    kept = [{name: value for name, value in each.items() if name != "WeightedCapacity"} for each in types]
    return json.dumps(
        _as_sent({**policy, "LaunchTemplate": {**policy["LaunchTemplate"], "Overrides": kept}}), separators=(",", ":")
    )


def _weighted(raw: Mapping[str, Any]) -> tuple[str, ...]:
    """An instance keeps its weight when its type is taken out of the policy."""
    if raw.get("DesiredCapacityType") not in (None, "", "units") or _unweighted(raw):
        return ()
    return tuple(str(each["InstanceId"]) for each in raw.get("Instances", ()) if _has_weight(each))


def _types(raw: Mapping[str, Any]) -> Sequence[Mapping[str, Any]]:
    """The instance types that the group may launch."""
    return ((raw.get("MixedInstancesPolicy") or {}).get("LaunchTemplate") or {}).get("Overrides") or ()


def _has_weight(each: Mapping[str, Any]) -> bool:
    return weight_of(each) not in ("", "1")


def _as_sent(value: Any) -> Any:
    """Auto Scaling tells the ID and the name of a launch template, and takes one of them."""
    if isinstance(value, list):
        return [_as_sent(each) for each in value]
    if not isinstance(value, dict):
        return value
    both = {"LaunchTemplateId", "LaunchTemplateName"} <= set(value)
    return {name: _as_sent(each) for name, each in value.items() if not (both and name == "LaunchTemplateName")}


def _has_terminating_hook(aws: Aws, group: str) -> bool:
    asked = Asked("autoscaling", "DescribeLifecycleHooks", f"group {group}")
    found = listed(aws.call(asked, AutoScalingGroupName=group), asked, "LifecycleHooks")
    return any(each.get("LifecycleTransition") == "autoscaling:EC2_INSTANCE_TERMINATING" for each in found)


def _refreshes(aws: Aws, group: str) -> tuple[Refresh, ...]:
    """Those under way. They come newest first, and a group has one at a time: the first few are enough."""
    asked = Asked("autoscaling", "DescribeInstanceRefreshes", f"group {group}")
    newest = islice(_items(aws, asked, "InstanceRefreshes", AutoScalingGroupName=group), 10)
    return tuple(
        Refresh(
            str(each["InstanceRefreshId"]),
            (each.get("Preferences") or {}).get("MinHealthyPercentage"),
            (each.get("Preferences") or {}).get("MaxHealthyPercentage"),
        )
        for each in newest
        if each.get("Status") in UNDER_WAY
    )


def _launches_first(aws: Aws) -> bool:
    asked = Asked("autoscaling", "DescribeAccountSettings")
    with_name = {str(each.get("Name")): each.get("Value") for each in _items(aws, asked, "Settings")}
    return with_name.get("launchBeforeTerminate") == "enabled"


# ---- application status checks --------------------------------------------------------------------------------------

Tagged = frozenset[tuple[str, str]]
"""Tags, as key and value; an instance's ID has the key of `BY_ID`."""

BY_ID = ""


def _status_checks(aws: Aws) -> Mapping[StatusCheck, Tagged]:
    """Those that count for an instance's health, with what they are associated with."""
    asked = Asked("ec2", "DescribeApplicationStatusChecks")
    counting = [
        StatusCheck(
            str(each["ApplicationStatusCheckId"]),
            str(each.get("Protocol") or "http"),
            int(each.get("Port") or 0),
            str(each.get("Path") or "/"),
        )
        for each in _items(aws, asked, "ApplicationStatusChecks")
        if each.get("Aggregation") != "excluded"
    ]
    if not counting:
        return {}
    asked = Asked("ec2", "DescribeApplicationStatusCheckAssociations")
    associated = list(_items(aws, asked, "Associations"))
    return {
        check: frozenset(
            (str(each.get("Key") or BY_ID), str(each.get("Value")))
            for each in associated
            if each.get("ApplicationStatusCheckId") == check.id
        )
        for check in counting
    }


def _checks_of(aws: Aws, group: Mapping[str, Any], checks: Mapping[StatusCheck, Tagged]) -> tuple[StatusCheck, ...]:
    """Those that count for current or future instances of this group, each with these instances and tags."""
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
            instances=tuple(each for each in names if each not in suppressed),
            tags=tuple(sorted(checks[check] & future)),
        )
        for check, names in concerned.items()
    )
    return tuple(check for check in counting if check.instances or check.tags)


def _future_tags(group: Mapping[str, Any], current: Collection[Tagged]) -> Tagged:
    """The tags to expect on a new instance. The launch template is not read: its tags show on current instances."""
    passed_on = {(tag["Key"], tag.get("Value", "")) for tag in group.get("Tags", ()) if tag.get("PropagateAtLaunch")}
    carried = {(key, value) for own in current for key, value in own if key != BY_ID}
    return frozenset({own_tag(str(group["AutoScalingGroupName"]))} | passed_on | carried)


def _tags(aws: Aws, instances: Sequence[str]) -> Mapping[str, Tagged]:
    asked, found = Asked("ec2", "DescribeInstances"), {}
    for some in _batches(instances):
        which = [{"Name": "instance-id", "Values": some}]
        for reservation in _items(aws, asked, "Reservations", Filters=which):
            for each in reservation.get("Instances", ()):
                name = str(each["InstanceId"])
                own = {(tag["Key"], tag.get("Value", "")) for tag in each.get("Tags", ())}
                found[name] = frozenset({(BY_ID, name)} | own)
    return found


def _suppressed(aws: Aws, instances: Sequence[str]) -> frozenset[str]:
    """Whose status no check counts for at present, because somebody asked for that."""
    asked = Asked("ec2", "DescribeApplicationStatus")
    return frozenset(
        str(each["InstanceId"])
        for some in _batches(instances)
        for each in _items(aws, asked, "ApplicationStatuses.Instances", InstanceIds=some)
        if each.get("ApplicationStatus", {}).get("Status") == "suppressed"
    )


def _batches(instances: Sequence[str]) -> Iterator[list[str]]:
    return (list(instances[start : start + AT_ONCE]) for start in range(0, len(instances), AT_ONCE))


# ---- answers --------------------------------------------------------------------------------------------------------


def _known(read: Callable[[], T]) -> T | Unknown:
    try:
        return read()
    except (Unavailable, Refused) as trouble:
        return trouble.unknown


def _permitted(read: Callable[[], T]) -> T | Unknown:
    """What only the statement SeeHazards allows. A role without it is told so once, not for each call."""
    found = _known(read)
    lacking = isinstance(found, Unknown) and found.why is UnknownReason.DENIED and ROLE_CANNOT_HELP not in found.detail
    return NOT_PERMITTED if lacking else found


def _items(aws: Aws, asked: Asked, answer: str, **parameters: object) -> Iterator[Mapping[str, Any]]:
    """A region that does not know the call has none of what it lists."""
    try:
        yield from items(aws, asked, answer, **parameters)
    except Refused as refused:
        if not isinstance(refused, NotSupported) and "InvalidAction" not in str(refused):
            raise
