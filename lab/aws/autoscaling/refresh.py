"""Instance refreshes with the strategy Rolling, as the API reference of Auto Scaling describes them.

A refresh replaces the instances that the group had at its start, in batches, oldest first. The next batch begins when
the old instances of the last one have left the group, and all others are in service, healthy and warmed up.
This module chooses; `lifecycle` launches and terminates, so the lifecycle hooks run as usual.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from math import ceil
from typing import Any

from moto.autoscaling.exceptions import AutoscalingClientError, ValidationError

from lab.aws.autoscaling.group import Group, Member, Refresh
from lab.spec import Pace

ACTIVE = frozenset({"Pending", "InProgress", "Cancelling"})
CHOICES = {
    "ScaleInProtectedInstances": ("Wait", "Ignore", "Refresh"),
    "StandbyInstances": ("Wait", "Ignore", "Terminate"),
}
"""What a refresh may do with such instances. The first is the default."""
NOT_EMULATED = ("CheckpointPercentages", "AutoRollback", "AlarmSpecification", "BakeTime")
CANCELLED = "Cancelled due to user request."
LEAST = "MinHealthyPercentage"
MOST = "MaxHealthyPercentage"


@dataclass(frozen=True)
class Room:
    """How far a refresh may take a group below and above its desired capacity, in instances."""

    below: int
    above: int


def room(wanted: int, least: int | None, most: int | None) -> Room:
    """Return the room that the healthy percentages leave. Without any, a given maximum means: launch first."""
    below = wanted - ceil(wanted * (90 if least is None else least) / 100)
    above = wanted * (100 if most is None else most) // 100 - wanted
    if below or above:
        return Room(below, above)
    return Room(1, 0) if most is None else Room(0, 1)


def active(group: Group) -> Refresh | None:
    """Return the group's refresh that has not ended."""
    return next((refresh for refresh in group.refreshes if refresh.status in ACTIVE), None)


def leaving(group: Group) -> list[Member]:
    """Return the instances whose replacements are launched now. Those go to the same zones."""
    refresh = active(group)
    return refresh.batch if refresh else []


# ---- the API --------------------------------------------------------------------------------------------------------


def start(group: Group, sent: Mapping[str, Any], now: float) -> Refresh:
    """Handle StartInstanceRefresh. Unlike on AWS, the group lists a desired configuration from the start."""
    if active(group):
        message = "An Instance Refresh is already in progress and blocks the execution of this Instance Refresh."
        raise AutoscalingClientError("InstanceRefreshInProgress", message)

    _refuse_what_is_not_emulated(sent)
    preferences = _preferences(group, sent.get("Preferences") or {})
    desired = sent.get("DesiredConfiguration")
    former = None
    if desired:
        former = group.use_template(desired["LaunchTemplate"])

    old = [member for member in group.members if not member.terminating]
    if preferences["SkipMatching"]:
        old = [member for member in old if member.launched_from != group.template]

    refresh = Refresh(group.name, preferences, desired, former, old, now, now, instances_to_update=len(old))
    group.refreshes.insert(0, refresh)
    return refresh


def _refuse_what_is_not_emulated(sent: Mapping[str, Any]) -> None:
    if sent.get("Strategy", "Rolling") != "Rolling":
        raise NotImplementedError("a refresh with another strategy than Rolling; `lab replace-root` replaces a root")
    asked = [name for name in NOT_EMULATED if (sent.get("Preferences") or {}).get(name)]
    asked += [name for name in sent.get("DesiredConfiguration") or {} if name != "LaunchTemplate"]
    if asked:
        raise NotImplementedError(f"a refresh with {', '.join(asked)}")


def _preferences(group: Group, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the preferences with the defaults of the group and of AWS. Raise ValidationError as AWS does."""
    if MOST in given and LEAST not in given:
        raise ValidationError(f"{LEAST} must be specified when {MOST} is specified.")

    warmup = group.default_instance_warmup
    warmup = group.health_check_grace_period if warmup is None else warmup
    found: dict[str, Any] = {"InstanceWarmup": warmup or 0, "SkipMatching": False}
    found |= {name: choices[0] for name, choices in CHOICES.items()} | dict(given)
    percentages = _percentages(group, found)
    least = percentages.get(LEAST, 90)
    most = percentages.get(MOST, 100)
    if not (0 <= least <= 100 <= most <= least + 100):
        raise ValidationError(f"{LEAST} must be 0 to 100, and {MOST} 100 to 200 and at most 100 above it.")

    for name, choices in CHOICES.items():
        if found[name] not in choices:
            raise ValidationError(f"{name} must be one of {', '.join(choices)}.")

    return found


def _percentages(group: Group, preferences: Mapping[str, Any]) -> dict[str, int]:
    given = {name: preferences[name] for name in (LEAST, MOST) if name in preferences}
    return (group.instance_maintenance_policy or {}) | given


def cancel(group: Group, *, waits: bool) -> Refresh:
    """Handle CancelInstanceRefresh. `waits`: it ends only after the launches and terminations that have begun."""
    refresh = active(group)
    if refresh is None:
        message = f"No in progress or pending Instance Refresh found for Auto Scaling group {group.name}"
        raise AutoscalingClientError("ActiveInstanceRefreshNotFound", message)
    refresh.status = "Cancelling"
    if not waits:
        _end(group, refresh, "Cancelled", CANCELLED)
    return refresh


# ---- replacing ------------------------------------------------------------------------------------------------------


def settle(group: Group, now: float, pace: Pace, terminate: Callable[[Member], object]) -> int:
    """Advance the group's refresh. Return how many instances the group is to have beyond its desired capacity."""
    refresh = active(group)
    if refresh is None or refresh.status == "Cancelling":
        return _wind_up(group, group.refreshes[0]) if group.refreshes else 0

    refresh.status, refresh.warmup_s = "InProgress", refresh.preferences["InstanceWarmup"] * pace.warmup_second_s
    percentages = _percentages(group, refresh.preferences)
    allowed = room(group.wanted, percentages.get(LEAST), percentages.get(MOST))
    if any(map(group.suspended, ("InstanceRefresh", "Launch", "Terminate"))):
        refresh.status_reason, refresh.progress_at = "Paused, because a process of the group is suspended.", now
        return _surplus(group)

    _terminate_what_can_go(group, refresh, allowed, now, terminate)
    refresh.status_reason = _unfinished(group, refresh, now) or _next_batch(group, refresh, allowed, now)
    if refresh.status_reason is None:
        _end(group, refresh, "Successful", None)
    elif now - refresh.progress_at > pace.refresh_stuck_s + refresh.warmup_s:
        _end(group, refresh, "Failed", refresh.status_reason)
        return _surplus(group)

    waiting = [member for member in refresh.batch if member in group.staying]
    return min(len(waiting), allowed.above)


def _surplus(group: Group) -> int:
    """Return how many instances the group already has beyond its desired capacity."""
    return max(0, len(group.staying) - group.wanted)


def _wind_up(group: Group, refresh: Refresh) -> int:
    """Let the launches and terminations of an interrupted batch end. Only then does the group scale in."""
    if refresh.batch and any(
        member.terminating or member.lifecycle_state.startswith("Pending") for member in group.members
    ):
        return _surplus(group)
    refresh.batch = []
    if refresh.status == "Cancelling":
        _end(group, refresh, "Cancelled", CANCELLED)
    return 0


def _is_ready(refresh: Refresh, member: Member, now: float) -> bool:
    if member.lifecycle_state != "InService" or member.health_status != "Healthy":
        return False
    is_warm = now - member.in_service_since >= refresh.warmup_s
    return is_warm or member.in_service_since < refresh.started_at


def _terminate_what_can_go(
    group: Group, refresh: Refresh, allowed: Room, now: float, terminate: Callable[[Member], object]
) -> None:
    """Terminate the instances of the batch without which the group keeps its minimum of ready instances."""
    refresh.batch = [each for each in refresh.batch if each.terminating or not _spared_by(refresh, each)]
    for member in refresh.batch:
        others = sum(_is_ready(refresh, each, now) for each in group.staying if each is not member)
        if member in group.members and not member.terminating and others >= group.wanted - allowed.below:
            terminate(member)


def _unfinished(group: Group, refresh: Refresh, now: float) -> str | None:
    """Return what the next batch waits for, or None."""
    for member in group.staying:
        if not _is_ready(refresh, member, now):
            serves = (member.lifecycle_state, member.health_status) == ("InService", "Healthy")
            what = "warm up" if serves else "be in service and healthy"
            return f"Waiting for instances to {what} before continuing. For example: {member.instance.id}."
    for member in refresh.batch:
        if member in group.members:
            return f"Waiting for an instance to be replaced before continuing. For example: {member.instance.id}."
    return "Waiting for instances to launch before continuing." if len(group.staying) < group.wanted else None


def _next_batch(group: Group, refresh: Refresh, allowed: Room, now: float) -> str | None:
    """Choose the next instances, those of the warm pool last. Return what the refresh does, or None if it is done."""
    left = [member for member in refresh.old if member in group.members and _spared_by(refresh, member) != "Ignore"]
    free = [member for member in left if not _spared_by(refresh, member)]
    refresh.batch = [member for member in free if not member.in_warm_pool][: allowed.below + allowed.above] or free
    refresh.instances_to_update = len(left)
    refresh.percentage_complete = 100 - 100 * len(left) // max(1, len(refresh.old))
    if refresh.batch:
        refresh.progress_at = now
        return f"Replacing {', '.join(member.instance.id for member in refresh.batch)}."
    if left:
        return f"Waiting for instances in Standby or protected from scale in. For example: {left[0].instance.id}."

    return None


def _spared_by(refresh: Refresh, member: Member) -> str:
    """Return the preference, Wait or Ignore, that keeps the refresh from an instance. Empty: it may replace it."""
    applies = {
        "ScaleInProtectedInstances": member.protected_from_scale_in,
        "StandbyInstances": member.lifecycle_state == "Standby",
    }
    chosen = {refresh.preferences[name] for name in CHOICES if applies[name]}
    return next((each for each in ("Ignore", "Wait") if each in chosen), "")


def _end(group: Group, refresh: Refresh, status: str, reason: str | None) -> None:
    refresh.status, refresh.status_reason, refresh.end_time = status, reason, datetime.now(UTC)
    if status != "Successful" and refresh.former_template:
        group.use_template(refresh.former_template)
