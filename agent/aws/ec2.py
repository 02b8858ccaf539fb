"""The door to EC2 and Auto Scaling: who is in the fleet, and who can never come back.

House rules. An answer is every page of it, or none. A listing without this very instance is no answer: EC2 lists what
it knows by now, and we exist; nor is a listing of groups without the one that this instance belongs to. (Elsewhere,
on an operator's machine, there is nothing to check an answer with: a person reads what comes of it.) While nothing
changes, one look is one DescribeInstances. "EC2 does not know it" is only ever said of an ID that was asked for by ID;
of other names (a member that somebody added by hand) nothing is said.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import Any

from agent.aws.ec2_instances import GROUP_TAG, Filters, Instances, tags_of, weight_of
from agent.aws.errors import Asked
from agent.aws.pages import items
from agent.aws.session import Aws
from agent.model.faults import Refused, Unavailable
from agent.model.fleet import Described, Fleet, Group, Instance, Transition, why_uncounted
from agent.model.hold import TAG, from_tag
from agent.model.ids import InstanceId
from agent.model.known import Unknown, UnknownReason
from agent.model.unlisted import NoListing

INSTANCE_ID = re.compile(r"i-[0-9a-f]{8,17}")
ENDED = re.compile(r"Terminating EC2 instance: (i-[0-9a-f]+)\b")
TAG_FILTERS = 10
"""EC2 answers that there is nothing where more filters by tags are sent. The other tags are compared here."""
WHILE_IMPAIRED = (UnknownReason.FAILED, UnknownReason.TIMEOUT)
"""How EC2 may refuse a listing while a zone is impaired; its documents do not say."""
ACTIVITIES = 1000
"""Activities come newest first, for six weeks; what is further back has been forgotten by EC2 anyway."""


@dataclass(frozen=True, slots=True)
class Groups:
    """The groups as last read, for which live instances, and what they say of each instance."""

    groups: tuple[Group, ...]
    lifecycle: Mapping[InstanceId, str]
    read_for: frozenset[InstanceId]
    protected: Mapping[InstanceId, bool]
    zones: Mapping[InstanceId, str | None]

    def placed(self, found: Mapping[InstanceId, Instance]) -> tuple[Instance, ...]:
        """These instances in the order of their IDs, with what their groups say of them."""
        return tuple(
            replace(each, lifecycle=self.lifecycle.get(each.id), protected=self.protected.get(each.id))
            for _, each in sorted(found.items())
        )

    def undescribed(self, found: Collection[InstanceId]) -> tuple[tuple[InstanceId, str], ...]:
        """The groups' other instances, with their lifecycle states."""
        return tuple((name, state) for name, state in sorted(self.lifecycle.items()) if name not in found)


class Ec2Cloud:
    """`agent.interfaces.Cloud` on AWS. Without tags, the fleet is this instance's own Auto Scaling group.

    `me` None: asked from elsewhere than an instance of the fleet. `hooks`: which of its group's are the agent's to
    answer, others wait for somebody else; without any, all are.
    """

    def __init__(
        self, aws: Aws, me: InstanceId | None, tags: Sequence[tuple[str, str]] = (), hooks: Collection[str] = ()
    ) -> None:
        assert me is not None or tags, "there must be something to find the fleet by"
        self._aws = aws
        self._me = me
        self._tags = tuple(tags)
        self._own_hooks = frozenset(hooks)
        self._own_group: str | None = None
        self._groups: Groups | None = None
        self._instances = Instances(aws)
        self._beating = dict[Transition, list[dict[str, str]]]()  # the hooks that took the last heartbeat
        self._known_ended = frozenset[InstanceId]()
        self._seen = dict[InstanceId, Instance]()  # by the last whole listing, and later by ID
        self._listed_last = frozenset[InstanceId]()  # whose groups count: others were asked for by ID

    def fleet(self, also: frozenset[InstanceId], desired_capacity_too: bool) -> Fleet:
        """Every instance; or `NoListing`, with those that EC2 describes by ID while a zone is impaired."""
        try:
            listed = self._listed()
        except Unavailable as trouble:
            if trouble.unknown.why not in WHILE_IMPAIRED:
                raise
            described = self._described_by_id(also)
            if described is None:
                raise
            raise _no_listing(trouble.unknown, described) from trouble
        if self._me is not None and self._me not in listed:
            self._own_group = None  # it may have changed: look it up again
            raise Unavailable(UnknownReason.MALFORMED, f"EC2's listing does not contain this instance ({self._me})")
        groups = self._current_groups(listed, desired_capacity_too)
        missing = frozenset(groups.lifecycle).union(each for each in also if INSTANCE_ID.fullmatch(each)) - set(listed)
        found = {**listed, **self._instances.known(missing, partial(self._belongs, groups))}
        unheard_of = (also & missing) - set(found) - set(groups.lifecycle)
        self._seen, self._listed_last = found, frozenset(listed)
        return Fleet(
            instances=groups.placed(found),
            groups=groups.groups,
            unheard_of=unheard_of,
            ended_by_group=self._ended(unheard_of, groups.groups),
            undescribed=groups.undescribed(found),
        )

    def _described_by_id(self, also: frozenset[InstanceId]) -> Described | None:
        """What is known without a listing; None: nothing.

        EC2 is asked for the instances that were seen before, for those that Auto Scaling lists, and for `also`.
        """
        if self._me is None:
            return None
        if self._me not in self._seen:
            self._seen |= self._instances.outside_impaired_zones({self._me: None})
        mine = self._listed_last | {self._me}
        listed = {name: each for name, each in self._seen.items() if name in mine}
        try:
            if self._me not in listed and self._own_group_without_ec2() is None:
                return None
            groups = self._current_groups(listed, read_again=True)
        except Unavailable:
            return None
        named = dict.fromkeys(each for each in also if INSTANCE_ID.fullmatch(each))
        zones = {**named, **groups.zones, **{each.id: each.zone for each in self._seen.values()}}
        found = self._instances.outside_impaired_zones(zones)
        self._seen |= found
        undescribed = groups.undescribed(found)
        return Described(groups.placed(found), groups.groups, undescribed=undescribed) if found or undescribed else None

    def _own_group_without_ec2(self) -> str | None:
        """The group that lists this instance, for an agent that has started in an impaired zone. Read once."""
        if self._own_group is None:
            for name, group in self._described_groups({}).items():
                if any(each["InstanceId"] == self._me for each in group.get("Instances", ())):
                    self._own_group = name
        return self._own_group

    # ---- lifecycle hooks -------------------------------------------------------------------------------------------

    def complete_hook(self, transition: Transition) -> None:
        self._beating.pop(transition, None)
        for where in self._hooks(transition):
            with _unless_over():
                self._aws.call(
                    Asked("autoscaling", "CompleteLifecycleAction"), **where, LifecycleActionResult="CONTINUE"
                )

    def heartbeat_hook(self, transition: Transition) -> None:
        """Refused: nothing keeps this instance for its agent."""
        hooks = self._beating.pop(transition, None) or self._hooks(transition)
        if not hooks:
            raise Refused(
                f"the group has no {transition.name.lower()} hook that waits for the agent", UnknownReason.OURS
            )
        taken = []
        for where in hooks:
            with _unless_over():
                self._aws.call(Asked("autoscaling", "RecordLifecycleActionHeartbeat"), **where)
                taken.append(where)
        if taken == hooks:  # hundreds of instances may wait in a hook: one call a heartbeat, not three
            self._beating[transition] = hooks

    def protect(self, protected: bool) -> None:
        group = self._group_now()
        if group is None:
            raise Refused(f"this instance ({self._me}) belongs to no Auto Scaling group", UnknownReason.OURS)
        self._groups = None  # what was read of them is about to be another thing
        self._aws.call(
            Asked("autoscaling", "SetInstanceProtection", f"group {group}"),
            AutoScalingGroupName=group,
            InstanceIds=[self._me],
            ProtectedFromScaleIn=protected,
        )

    def call_unhealthy(self) -> None:
        assert self._me is not None, "whoever has no instance has no health"
        self._aws.call(
            Asked("autoscaling", "SetInstanceHealth"),
            InstanceId=self._me,
            HealthStatus="Unhealthy",
            ShouldRespectGracePeriod=True,
        )

    def _hooks(self, transition: Transition) -> list[dict[str, str]]:
        """Those of our group that hold up this transition for us, as the calls on them name them."""
        group = self._group_now()
        if group is None:
            return []
        asked = Asked("autoscaling", "DescribeLifecycleHooks", f"group {group}")
        found = self._aws.call(asked, AutoScalingGroupName=group).get("LifecycleHooks")
        if not isinstance(found, list):
            raise Unavailable(UnknownReason.MALFORMED, f"the answer to {asked} has no LifecycleHooks: is this AWS?")
        where = {"AutoScalingGroupName": group, "InstanceId": str(self._me)}
        waiting = {each["LifecycleHookName"] for each in found if each.get("LifecycleTransition") == transition}
        ours = waiting & self._own_hooks if self._own_hooks else waiting
        strange = self._own_hooks - {each["LifecycleHookName"] for each in found}
        if waiting and not ours and strange:  # misspelt: the hook would time out, and nobody would know why
            said = f"group {group} waits for {', '.join(sorted(waiting))}, and has no {', '.join(sorted(strange))}"
            raise Refused(f"{said}: correct autoscaling.hooks", UnknownReason.OURS)
        return [{**where, "LifecycleHookName": each} for each in sorted(ours)]

    def _group_now(self) -> str | None:
        """This instance's group; as last known while its zone is impaired, because its hook waits all the same."""
        assert self._me is not None, "whoever has no instance has no hooks, and no place in a group"
        try:
            myself = self._instances.one(self._me)
        except Unavailable:
            if self._me not in self._seen and self._own_group is None:
                raise
            return self._group_by(self._seen)
        if myself is None:
            raise Unavailable(UnknownReason.MALFORMED, f"EC2 does not know this instance ({self._me})")
        return myself.group

    def _group_by(self, described: Mapping[InstanceId, Instance]) -> str | None:
        """This instance's group, by its description where there is one."""
        myself = None if self._me is None else described.get(self._me)
        return self._own_group if myself is None else myself.group

    # ---- instances -------------------------------------------------------------------------------------------------

    def _listed(self) -> dict[InstanceId, Instance]:
        if self._tags:
            return self._instances.listed(self._tag_filters(), self._has_other_tags)
        if self._own_group is None:
            self._own_group = self._learned_own_group()
        return self._instances.listed([{"Name": f"tag:{GROUP_TAG}", "Values": [self._own_group]}])

    def _tag_filters(self) -> Filters:
        return [{"Name": f"tag:{key}", "Values": [value]} for key, value in self._tags[:TAG_FILTERS]]

    def _has_other_tags(self, described: Mapping[str, Any]) -> bool:
        """Those that AWS was not asked to filter by."""
        return dict(self._tags[TAG_FILTERS:]).items() <= tags_of(described).items()

    def _belongs(self, groups: Groups, described: Mapping[str, Any]) -> bool:
        """Whether an instance that the listing lacks is one of the fleet all the same."""
        wanted = dict(self._tags) or {GROUP_TAG: str(self._own_group)}
        return described.get("InstanceId") in groups.lifecycle or wanted.items() <= tags_of(described).items()

    def _learned_own_group(self) -> str:
        assert self._me is not None, "whoever has no tags to go by is an instance"
        myself = self._instances.one(self._me)
        if myself is None:
            raise Unavailable(UnknownReason.MALFORMED, f"EC2 does not know this instance ({self._me}) yet")
        if myself.group is None:
            said = f"this instance ({self._me}) belongs to no Auto Scaling group: set discovery.tags"
            raise Refused(said, UnknownReason.OURS)
        return myself.group

    # ---- groups ----------------------------------------------------------------------------------------------------

    def _current_groups(self, listed: Mapping[InstanceId, Instance], read_again: bool) -> Groups:
        live = frozenset(each.id for each in listed.values() if each.live)
        if self._groups is None or read_again or self._groups.read_for != live:
            self._groups = self._read_groups(listed, live)
        return self._groups

    def _read_groups(self, listed: Mapping[InstanceId, Instance], live: frozenset[InstanceId]) -> Groups:
        """Groups with the tags, and those that an instance names as its own: also one that has just ended."""
        raw = dict[str, Mapping[str, Any]]()
        if self._tags:
            tagged = self._described_groups({"Filters": self._tag_filters()})
            raw.update((name, group) for name, group in tagged.items() if self._has_other_tags(group))
        own = self._group_by(listed)
        named = {name for name in (own, *(each.group for each in listed.values())) if name} - set(raw)
        if named:
            raw.update(self._described_groups({"AutoScalingGroupNames": sorted(named)}))
        if own is not None and own not in raw:  # read as "none", it would say that nobody is wanted
            raise Unavailable(UnknownReason.MALFORMED, f"Auto Scaling's listing does not contain our own group ({own})")
        members = [each for group in raw.values() for each in group.get("Instances", ())]
        for name, group in raw.items():
            if group.get("WarmPoolConfiguration"):  # its instances are in no other list
                members += self._warm_pool(name)
        groups = tuple(_group(name, group) for name, group in sorted(raw.items()))
        by_id = {InstanceId(each["InstanceId"]): each for each in members}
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
        )

    def _described_groups(self, which: Mapping[str, object]) -> dict[str, Mapping[str, Any]]:
        asked = Asked("autoscaling", "DescribeAutoScalingGroups")
        found = items(self._aws, asked, "AutoScalingGroups", **which, MaxRecords=100)
        return {each["AutoScalingGroupName"]: each for each in found}

    def _warm_pool(self, group: str) -> list[Mapping[str, Any]]:
        asked = Asked("autoscaling", "DescribeWarmPool", f"group {group}")
        return list(items(self._aws, asked, "Instances", AutoScalingGroupName=group))

    def _ended(self, unheard_of: frozenset[InstanceId], groups: Sequence[Group]) -> frozenset[InstanceId]:
        """Whom their group terminated with success. Activities that cannot be read just now prove nothing."""
        ended = unheard_of & self._known_ended  # it stays true, and reading it takes up to ten calls
        for group in groups:
            if ended == unheard_of:
                break
            try:
                ended |= unheard_of & frozenset(self._terminated_by(group.name))
            except Unavailable:
                continue
        self._known_ended = ended
        return ended

    def _terminated_by(self, group: str) -> Iterator[InstanceId]:
        asked = Asked("autoscaling", "DescribeScalingActivities", f"group {group}")
        found = items(self._aws, asked, "Activities", AutoScalingGroupName=group, MaxRecords=100)
        for activity in islice(found, ACTIVITIES):
            match = ENDED.match(activity.get("Description") or "")
            if match is not None and activity.get("StatusCode") == "Successful":
                yield InstanceId(match[1])


def _no_listing(why: Unknown, described: Described) -> NoListing:
    """In words for an operator: which instances are known all the same."""
    names = ", ".join(each.id for each in described.instances) or "none"
    said = f"{why.detail}; EC2 lists no instances, as while a zone is impaired: by ID it describes {names}"
    return NoListing(why.why, said, described)


@contextmanager
def _unless_over() -> Iterator[None]:
    """A hook that was completed, by us or by its own time, needs nothing any more."""
    try:
        yield
    except Refused as refused:
        if "No active Lifecycle Action" not in str(refused):
            raise


def _group(name: str, raw: Mapping[str, Any]) -> Group:
    pool = (raw.get("WarmPoolConfiguration") or {}).get("InstanceReusePolicy") or {}
    held = from_tag(tags_of(raw).get(TAG), f"group {name}")
    return Group(
        name,
        int(raw["DesiredCapacity"]),
        held,
        takes_back=bool(pool.get("ReuseOnScaleIn")),
        uncounted=why_uncounted(raw.get("DesiredCapacityType") or "", map(weight_of, raw.get("Instances", ()))),
    )
