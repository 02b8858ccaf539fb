"""The EC2 and Auto Scaling client: lists the fleet's instances and finds those that are terminated for good.

- A listing is used with all of its pages or not at all.
- EC2 is eventually consistent, so a listing that lacks this instance is rejected. So is a listing of groups that lacks
  this instance's group. On an operator's machine neither check is possible; the operator reviews the result.
- While nothing changes, reading the fleet takes one DescribeInstances call.
- An instance is reported as unknown to EC2 only after a query for its ID. Nothing is reported about names that are not
  instance IDs, such as that of a manually added member.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import Any

from agent.aws.ec2_instances import Filters, Instances, tags_of, weight_of
from agent.aws.errors import ApiCall
from agent.aws.pages import items
from agent.aws.session import Aws
from agent.aws.waiting_hooks import TERMINATION_ACTIVITY, WaitingHooks
from agent.model.aws.alarm import ALARM_ON, ALARM_TAG
from agent.model.aws.fleet import GROUP_TAG, Fleet, FleetDescription, Group, Instance, Transition, why_uncounted
from agent.model.aws.partial_listing import NoListing
from agent.model.faults import Refused, Unavailable
from agent.model.hold import HOLD_TAG, from_tag
from agent.model.ids import InstanceId
from agent.model.known import Unknown, UnknownReason

INSTANCE_ID = re.compile(r"i-[0-9a-f]{8,17}")
IS_HEALTHY = {"healthy": True, "unhealthy": False}
MAX_TAG_FILTERS = 10
"""The most tag filters in one request. With more, EC2 returns nothing, so further tags are compared locally."""
IMPAIRED_ZONE_FAILURES = (UnknownReason.FAILED, UnknownReason.TIMEOUT)
"""The ways in which a listing may fail while a zone is impaired. AWS does not document the error."""
MAX_ACTIVITIES = 1000
"""The most scaling activities to read per group. AWS lists them newest first and keeps them for six weeks."""


@dataclass(frozen=True, slots=True)
class Groups:
    """The groups as last read, with their data on each instance. `read_for` is the live instances at that time."""

    groups: tuple[Group, ...]
    lifecycle: Mapping[InstanceId, str]
    read_for: frozenset[InstanceId]
    protected: Mapping[InstanceId, bool]
    zones: Mapping[InstanceId, str | None]
    healthy: Mapping[InstanceId, bool | None]

    def annotate(self, found: Mapping[InstanceId, Instance]) -> tuple[Instance, ...]:
        """Return the instances sorted by ID, with lifecycle state, protection and health from their groups."""
        return tuple(
            replace(
                each,
                lifecycle=self.lifecycle.get(each.id),
                protected=self.protected.get(each.id),
                healthy=self.healthy.get(each.id),
            )
            for _, each in sorted(found.items())
        )

    def undescribed(self, found: Collection[InstanceId]) -> tuple[tuple[InstanceId, str], ...]:
        """Return the groups' instances that are not in `found`, with their lifecycle states."""
        return tuple((name, state) for name, state in sorted(self.lifecycle.items()) if name not in found)


class Ec2Cloud:
    """`agent.interfaces.Cloud` on AWS. Without tags, the fleet is this instance's Auto Scaling group.

    `me` is None if the caller does not run on an instance of the fleet. `hooks` names the lifecycle hooks that the
    agent handles; if it is empty, the agent handles all hooks of its group.
    """

    def __init__(
        self, aws: Aws, me: InstanceId | None, tags: Sequence[tuple[str, str]] = (), hooks: Collection[str] = ()
    ) -> None:
        assert me is not None or tags, "discovery needs an instance or tags"
        self._aws = aws
        self._me = me
        self._tags = tuple(tags)
        self._own_hooks = frozenset(hooks)
        self._instances = Instances(aws)
        self._waiting_hooks = WaitingHooks(aws, self._own_hooks)

        # Results of earlier calls. They save requests, and stand in for the listing while it fails.
        self._own_group: str | None = None  # the name of this instance's Auto Scaling group
        self._groups: Groups | None = None  # read again on request, or when the live instances change
        self._heartbeat_hooks = dict[Transition, list[dict[str, str]]]()  # the hooks that accepted the last heartbeat
        self._known_terminated = frozenset[InstanceId]()  # unknown to EC2, and terminated according to their group
        self._seen = dict[InstanceId, Instance]()  # from the last complete listing and later queries by ID
        self._listed_last = frozenset[InstanceId]()  # only the groups of these instances are read

    def fleet(self, also: frozenset[InstanceId], desired_capacity_too: bool) -> Fleet:
        """Return every instance. While a zone is impaired, raise `NoListing` with those that EC2 describes by ID."""
        try:
            listed = self._listed()
        except Unavailable as error:
            if error.unknown.why not in IMPAIRED_ZONE_FAILURES:
                raise
            described = self._described_by_id(also)
            if described is None:
                raise
            raise _no_listing(error.unknown, described) from error
        if self._me is not None and self._me not in listed:
            self._own_group = None  # it may have changed: look it up again
            raise Unavailable(UnknownReason.MALFORMED, f"EC2's listing does not contain this instance ({self._me})")

        groups = self._current_groups(listed, desired_capacity_too)
        missing = frozenset(groups.lifecycle).union(
            instance_id for instance_id in also if INSTANCE_ID.fullmatch(instance_id)
        ) - set(listed)
        found = {**listed, **self._instances.known(missing, partial(self._belongs, groups))}
        unheard_of = (also & missing) - set(found) - set(groups.lifecycle)
        self._seen, self._listed_last = found, frozenset(listed)
        return Fleet(
            instances=self._waiting_hooks.added_to(groups.annotate(found)),
            groups=groups.groups,
            unheard_of=unheard_of,
            ended_by_group=self._proven_terminated(unheard_of, groups.groups),
            undescribed=groups.undescribed(found),
        )

    def _described_by_id(self, also: frozenset[InstanceId]) -> FleetDescription | None:
        """Return what can be read without a listing, or None if nothing can.

        Queries EC2 by ID for the instances seen earlier, those that Auto Scaling lists, and those in `also`.
        """
        if self._me is None:
            return None
        if self._me not in self._seen:
            self._seen |= self._instances.outside_impaired_zones({self._me: None})

        relevant = self._listed_last | {self._me}
        listed = {name: each for name, each in self._seen.items() if name in relevant}
        try:
            if self._me not in listed and self._own_group_without_ec2() is None:
                return None
            groups = self._current_groups(listed, read_again=True)
        except Unavailable:
            return None

        named = dict.fromkeys(instance_id for instance_id in also if INSTANCE_ID.fullmatch(instance_id))
        zones = {**named, **groups.zones, **{instance.id: instance.zone for instance in self._seen.values()}}
        found = self._instances.outside_impaired_zones(zones)
        self._seen |= found
        undescribed = groups.undescribed(found)
        return (
            FleetDescription(groups.annotate(found), groups.groups, undescribed=undescribed)
            if found or undescribed
            else None
        )

    def _own_group_without_ec2(self) -> str | None:
        """Return and cache the group that lists this instance. An agent that starts in an impaired zone needs this."""
        if self._own_group is None:
            for name, group in self._described_groups({}).items():
                if any(each["InstanceId"] == self._me for each in group.get("Instances", ())):
                    self._own_group = name
        return self._own_group

    # ---- lifecycle hooks ---------------------------------------------------------------------------------------------

    def has_hook(self, transition: Transition) -> bool:
        return bool(self._hooks(transition))

    def complete_hook(self, transition: Transition) -> None:
        self.complete_waiting_hooks(transition)

    def complete_waiting_hooks(self, transition: Transition) -> bool:
        """Complete the agent's hooks, and return whether any still waited."""
        self._heartbeat_hooks.pop(transition, None)
        return self._end_hooks(self._hooks(transition), "CONTINUE")

    def complete_hook_of(self, instance: InstanceId, group: str) -> None:
        self._end_hooks(self._hooks_of(instance, group, Transition.TERMINATING), "CONTINUE")

    def abandon_launch(self) -> None:
        hooks = self._hooks(Transition.LAUNCHING)
        if not hooks:
            raise Refused("the group has no launching hook that waits for the agent", UnknownReason.OURS)
        self._end_hooks(hooks, "ABANDON")

    def _end_hooks(self, hooks: Sequence[Mapping[str, str]], result: str) -> bool:
        has_ended_one = False
        for params in hooks:
            with _ignoring_finished_action():
                self._aws.call(
                    ApiCall("autoscaling", "CompleteLifecycleAction"), **params, LifecycleActionResult=result
                )
                has_ended_one = True
        return has_ended_one

    def heartbeat_hook(self, transition: Transition) -> None:
        """Send a heartbeat to each of the agent's hooks. Raise `Refused` if there is none for this transition."""
        hooks = self._heartbeat_hooks.pop(transition, None) or self._hooks(transition)
        if not hooks:
            raise Refused(
                f"the group has no {transition.name.lower()} hook that waits for the agent", UnknownReason.OURS
            )
        accepted = []
        for params in hooks:
            with _ignoring_finished_action():
                self._aws.call(ApiCall("autoscaling", "RecordLifecycleActionHeartbeat"), **params)
                accepted.append(params)
        if accepted == hooks:  # hundreds of instances may wait in a hook, so make one call per heartbeat, not three
            self._heartbeat_hooks[transition] = hooks

    def protect(self, protected: bool) -> None:
        group = self._current_group()
        if group is None:
            raise Refused(f"this instance ({self._me}) belongs to no Auto Scaling group", UnknownReason.OURS)
        self._groups = None  # this call makes the cached groups stale
        self._aws.call(
            ApiCall("autoscaling", "SetInstanceProtection", f"group {group}"),
            AutoScalingGroupName=group,
            InstanceIds=[self._me],
            ProtectedFromScaleIn=protected,
        )

    def set_unhealthy(self, instance: InstanceId) -> None:
        self._aws.call(
            ApiCall("autoscaling", "SetInstanceHealth"),
            InstanceId=instance,
            HealthStatus="Unhealthy",
            ShouldRespectGracePeriod=True,
        )

    def _hooks(self, transition: Transition) -> list[dict[str, str]]:
        group = self._current_group()
        return [] if group is None else self._hooks_of(str(self._me), group, transition)

    def _hooks_of(self, instance: str, group: str, transition: Transition) -> list[dict[str, str]]:
        """Return the request parameters that identify each of the agent's hooks for this transition."""
        request = ApiCall("autoscaling", "DescribeLifecycleHooks", f"group {group}")
        found = self._aws.call(request, AutoScalingGroupName=group).get("LifecycleHooks")
        if not isinstance(found, list):
            raise Unavailable(UnknownReason.MALFORMED, f"the answer to {request} has no LifecycleHooks: is this AWS?")

        params = {"AutoScalingGroupName": group, "InstanceId": instance}
        waiting = {each["LifecycleHookName"] for each in found if each.get("LifecycleTransition") == transition}
        handled = waiting & self._own_hooks if self._own_hooks else waiting
        absent = self._own_hooks - {each["LifecycleHookName"] for each in found}
        if waiting and not handled and absent:  # a misspelt name would let the hook time out without explanation
            message = f"group {group} waits for {', '.join(sorted(waiting))}, and has no {', '.join(sorted(absent))}"
            raise Refused(f"{message}: correct autoscaling.hooks", UnknownReason.OURS)

        return [{**params, "LifecycleHookName": each} for each in sorted(handled)]

    def _current_group(self) -> str | None:
        """Return this instance's group. If EC2 fails, return the last known one, because its hook still waits."""
        assert self._me is not None, "hooks and protection need an instance"
        try:
            instance = self._instances.one(self._me)
        except Unavailable:
            if self._me not in self._seen and self._own_group is None:
                raise
            return self._group_from(self._seen)
        if instance is None:
            raise Unavailable(UnknownReason.MALFORMED, f"EC2 does not know this instance ({self._me})")
        return instance.group

    def _group_from(self, described: Mapping[InstanceId, Instance]) -> str | None:
        instance = None if self._me is None else described.get(self._me)
        return self._own_group if instance is None else instance.group

    # ---- instances ---------------------------------------------------------------------------------------------------

    def _listed(self) -> dict[InstanceId, Instance]:
        if self._tags:
            return self._instances.listed(self._tag_filters(), self._has_other_tags)
        if self._own_group is None:
            self._own_group = self._look_up_own_group()
        return self._instances.listed([{"Name": f"tag:{GROUP_TAG}", "Values": [self._own_group]}])

    def _tag_filters(self) -> Filters:
        return [{"Name": f"tag:{key}", "Values": [value]} for key, value in self._tags[:MAX_TAG_FILTERS]]

    def _has_other_tags(self, described: Mapping[str, Any]) -> bool:
        return dict(self._tags[MAX_TAG_FILTERS:]).items() <= tags_of(described).items()

    def _belongs(self, groups: Groups, described: Mapping[str, Any]) -> bool:
        """Return whether an instance that is missing from the listing still belongs to the fleet."""
        wanted = dict(self._tags) or {GROUP_TAG: str(self._own_group)}
        return described.get("InstanceId") in groups.lifecycle or wanted.items() <= tags_of(described).items()

    def _look_up_own_group(self) -> str:
        assert self._me is not None, "discovery without tags needs an instance"
        instance = self._instances.one(self._me)
        if instance is None:
            raise Unavailable(UnknownReason.MALFORMED, f"EC2 does not know this instance ({self._me}) yet")
        if instance.group is None:
            message = f"this instance ({self._me}) belongs to no Auto Scaling group: set discovery.tags"
            raise Refused(message, UnknownReason.OURS)
        return instance.group

    # ---- groups ------------------------------------------------------------------------------------------------------

    def _current_groups(self, listed: Mapping[InstanceId, Instance], read_again: bool) -> Groups:
        live = frozenset(instance.id for instance in listed.values() if instance.live)
        if self._groups is None or read_again or self._groups.read_for != live:
            self._groups = self._read_groups(listed, live)
        return self._groups

    def _read_groups(self, listed: Mapping[InstanceId, Instance], live: frozenset[InstanceId]) -> Groups:
        """Read the groups that have the tags, and the group of each listed instance, even of a terminated one."""
        raw = dict[str, Mapping[str, Any]]()
        if self._tags:
            tagged = self._described_groups({"Filters": self._tag_filters()})
            raw.update((name, group) for name, group in tagged.items() if self._has_other_tags(group))

        own = self._group_from(listed)
        by_tag = dict(self._tags).get(GROUP_TAG)  # only its instances have this tag, and it may have none
        named = {name for name in (own, by_tag, *(instance.group for instance in listed.values())) if name} - set(raw)
        if named:
            raw.update(self._described_groups({"AutoScalingGroupNames": sorted(named)}))
        if own is not None and own not in raw:  # a missing group would look like a desired capacity of 0
            raise Unavailable(UnknownReason.MALFORMED, f"Auto Scaling's listing lacks this instance's group ({own})")

        members = [each for group in raw.values() for each in group.get("Instances", ())]
        for name, group in raw.items():
            if group.get("WarmPoolConfiguration"):  # the group does not list its warm pool's instances
                members += self._warm_pool(name)

        groups = tuple(group_in(name, group) for name, group in sorted(raw.items()))
        by_id = {InstanceId(member["InstanceId"]): member for member in members}
        return Groups(
            groups,
            lifecycle={name: str(each["LifecycleState"]) for name, each in by_id.items()},
            read_for=live,
            protected={
                name: bool(each["ProtectedFromScaleIn"])
                for name, each in by_id.items()
                if "ProtectedFromScaleIn" in each
            },
            zones={name: each.get("AvailabilityZone") for name, each in by_id.items()},
            healthy={name: IS_HEALTHY.get(str(each.get("HealthStatus")).lower()) for name, each in by_id.items()},
        )

    def _described_groups(self, which: Mapping[str, object]) -> dict[str, Mapping[str, Any]]:
        request = ApiCall("autoscaling", "DescribeAutoScalingGroups")
        found = items(self._aws, request, "AutoScalingGroups", **which, MaxRecords=100)
        return {each["AutoScalingGroupName"]: each for each in found}

    def _warm_pool(self, group: str) -> list[Mapping[str, Any]]:
        request = ApiCall("autoscaling", "DescribeWarmPool", f"group {group}")
        return list(items(self._aws, request, "Instances", AutoScalingGroupName=group))

    def _proven_terminated(self, unheard_of: frozenset[InstanceId], groups: Sequence[Group]) -> frozenset[InstanceId]:
        """Return the instances that their group terminated successfully. Unreadable activities prove nothing."""
        terminated = unheard_of & self._known_terminated  # termination is final, and a read takes up to ten calls
        for group in groups:
            if terminated == unheard_of:
                break
            try:
                terminated |= unheard_of & frozenset(self._terminated_by(group.name))
            except Unavailable:
                continue
        self._known_terminated = terminated
        return terminated

    def _terminated_by(self, group: str) -> Iterator[InstanceId]:
        request = ApiCall("autoscaling", "DescribeScalingActivities", f"group {group}")
        found = items(self._aws, request, "Activities", AutoScalingGroupName=group, MaxRecords=100)
        for activity in islice(found, MAX_ACTIVITIES):
            match = TERMINATION_ACTIVITY.match(activity.get("Description") or "")
            if match is not None and activity.get("StatusCode") == "Successful":
                yield InstanceId(match[1])


def _no_listing(why: Unknown, described: FleetDescription) -> NoListing:
    names = ", ".join(instance.id for instance in described.instances) or "none"
    message = f"{why.detail}; EC2 cannot list instances (a zone may be impaired); by ID it describes {names}"
    return NoListing(why.why, message, described)


@contextmanager
def _ignoring_finished_action() -> Iterator[None]:
    """Ignore the error for a lifecycle action that has already been completed or has timed out."""
    try:
        yield
    except Refused as refused:
        if "No active Lifecycle Action" not in str(refused):
            raise


def group_in(name: str, raw: Mapping[str, Any]) -> Group:
    pool = (raw.get("WarmPoolConfiguration") or {}).get("InstanceReusePolicy") or {}
    held = from_tag(tags_of(raw).get(HOLD_TAG), f"group {name}")
    triggers = (raw.get("InstanceLifecyclePolicy") or {}).get("RetentionTriggers") or {}
    suspended = {each.get("ProcessName") for each in raw.get("SuspendedProcesses", ())}
    return Group(
        name,
        int(raw["DesiredCapacity"]),
        held,
        takes_back=bool(pool.get("ReuseOnScaleIn")),
        uncounted=why_uncounted(raw.get("DesiredCapacityType") or "", map(weight_of, raw.get("Instances", ()))),
        launches="Launch" not in suspended,
        replaces=suspended.isdisjoint(("HealthCheck", "ReplaceUnhealthy", "Terminate")),
        retains=triggers.get("TerminateHookAbandon") == "retain",
        has_alarm=tags_of(raw).get(ALARM_TAG) == ALARM_ON,
    )
