"""Finds the fleet: its instances in EC2, and their Auto Scaling groups.

The rules remove members and replace generations on the strength of this answer, so an omission must never look like
a termination:

- A listing is used with all of its pages or not at all.
- EC2 is eventually consistent, so a listing that lacks this instance is rejected. So is a listing of groups that lacks
  this instance's group. On an operator's machine neither check is possible; the operator reviews the result.
- An instance is reported as unknown to EC2 only after a query for its ID. Nothing is reported about names that are not
  instance IDs, such as that of a manually added member.

While a zone is impaired, EC2 lists nothing, but still describes instances of other zones by ID. The result is then a
partial answer, which is raised as `NoListing` so that no caller can take it for a complete one.

The groups are cached. So while nothing changes, reading the fleet takes one DescribeInstances call.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Any

from agent.aws.ec2_instances import Filters, Instances, tags_of
from agent.aws.groups import DescribedGroups, Groups, describe_groups, terminated_by, with_their_instances
from agent.aws.session import Aws
from agent.aws.waiting_hooks import WaitingHooks
from agent.model.aws.fleet import GROUP_TAG, Fleet, FleetDescription, Group, Instance
from agent.model.aws.partial_listing import NoListing
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId
from agent.model.known import Unknown, UnknownReason

INSTANCE_ID = re.compile(r"i-[0-9a-f]{8,17}")
MAX_TAG_FILTERS = 10
"""The most tag filters in one request. With more, EC2 returns nothing, so further tags are compared locally."""
IMPAIRED_ZONE_FAILURES = (UnknownReason.FAILED, UnknownReason.TIMEOUT)
"""The ways in which a listing may fail while a zone is impaired. AWS does not document the error."""


class Discovery:
    """Reads the instances that have all `tags`. Without tags, the fleet is the Auto Scaling group of `me`.

    `me` is None if the caller does not run on an instance of the fleet. `hooks` is the setting `autoscaling.hooks`.
    """

    def __init__(
        self, aws: Aws, me: InstanceId | None, tags: Sequence[tuple[str, str]], hooks: Collection[str]
    ) -> None:
        assert me is not None or tags, "discovery needs an instance or tags"
        self._aws = aws
        self._me = me
        self._tags = tuple(tags)
        self._instances = Instances(aws)
        self._waiting_hooks = WaitingHooks(aws, frozenset(hooks))

        # Earlier answers that save requests.
        self._own_group: str | None = None  # the name of this instance's Auto Scaling group
        self._groups: Groups | None = None
        self._groups_read_for = frozenset[InstanceId]()  # the instances that were live when `_groups` was read
        self._known_terminated = frozenset[InstanceId]()  # unknown to EC2, and terminated according to their group

        # Earlier answers that stand in for the listing while it fails.
        self._seen = dict[InstanceId, Instance]()  # the last descriptions, with their zones; also those of outsiders
        self._listed_last = frozenset[InstanceId]()  # the instances of the last listing, so without the outsiders

    def fleet(self, also: frozenset[InstanceId], *, read_groups_again: bool) -> Fleet:
        """Return every instance of the fleet, and what AWS knows about those in `also`, such as the members' instances.

        While a zone is impaired, raise `NoListing` with the instances that EC2 describes by ID.
        """
        # 1. List the instances. If the failure could be that of an impaired zone, try for a partial answer.
        try:
            listed = self._list_instances()
        except Unavailable as error:
            if error.unknown.why not in IMPAIRED_ZONE_FAILURES:
                raise
            description = self._described_by_id(also)
            if description is None:
                raise
            raise _no_listing(error.unknown, description) from error

        # 2. This instance certainly exists, so a listing without it may lack other instances too.
        if self._me is not None and self._me not in listed:
            self._own_group = None  # the instance may have moved to another group, so look that up again
            raise Unavailable(UnknownReason.MALFORMED, f"EC2's listing does not contain this instance ({self._me})")

        # 3. Ask by ID for each instance that a group or the caller names, but that the listing omits. One that does not
        #    belong to the fleet is marked as an outsider.
        groups = self._current_groups(listed, read_groups_again)
        omitted = frozenset(groups.lifecycle).union(_instance_ids(also)) - set(listed)
        described = {**listed, **self._instances.known(omitted, partial(self._belongs, groups))}
        self._seen = described
        self._listed_last = frozenset(listed)

        # 4. An instance in `also` is unheard of only if neither EC2 nor a group knows it. It may be very new, or long
        #    terminated: `ended_by_group` has those that are proven terminated. An instance that only a group knows is
        #    `undescribed` instead.
        unheard_of = (also & omitted) - set(described) - set(groups.lifecycle)
        return Fleet(
            instances=self._waiting_hooks.added_to(groups.annotate(described)),
            groups=groups.groups,
            unheard_of=unheard_of,
            ended_by_group=self._proven_terminated(unheard_of, groups.groups),
            undescribed=groups.undescribed(described),
        )

    def current_group(self) -> str | None:
        """Ask EC2 for the name of this instance's group. Return None if the instance belongs to no group."""
        assert self._me is not None, "hooks and protection need an instance"
        try:
            instance = self._instances.one(self._me)
        except Unavailable:
            # The caller needs the group to answer a hook, and Auto Scaling may work while EC2 is down. So return the
            # last known group, if there is one.
            if self._me not in self._seen and self._own_group is None:
                raise
            return self._own_group_in(self._seen)

        if instance is None:
            raise Unavailable(UnknownReason.MALFORMED, f"EC2 does not know this instance ({self._me})")
        return instance.group

    def forget_groups(self) -> None:
        """Make the next call of `fleet` read the groups again."""
        self._groups = None

    # ---- the listing -------------------------------------------------------------------------------------------------

    def _list_instances(self) -> dict[InstanceId, Instance]:
        """Return the instances that have all the tags or, without tags, those of this instance's group."""
        if self._tags:
            return self._instances.listed(self._tag_filters(), self._has_further_tags)
        if self._own_group is None:
            self._own_group = self._look_up_own_group()
        return self._instances.listed([{"Name": f"tag:{GROUP_TAG}", "Values": [self._own_group]}])

    def _tag_filters(self) -> Filters:
        return [{"Name": f"tag:{key}", "Values": [value]} for key, value in self._tags[:MAX_TAG_FILTERS]]

    def _has_further_tags(self, description: Mapping[str, Any]) -> bool:
        """Return whether an instance or a group also has the tags that did not fit into the filters."""
        return dict(self._tags[MAX_TAG_FILTERS:]).items() <= tags_of(description).items()

    def _belongs(self, groups: Groups, description: Mapping[str, Any]) -> bool:
        """Return whether an instance that is missing from the listing still belongs to the fleet."""
        wanted_tags = dict(self._tags) or {GROUP_TAG: str(self._own_group)}
        is_in_a_group = description.get("InstanceId") in groups.lifecycle
        return is_in_a_group or wanted_tags.items() <= tags_of(description).items()

    def _look_up_own_group(self) -> str:
        assert self._me is not None, "discovery without tags needs an instance"
        instance = self._instances.one(self._me)
        if instance is None:
            raise Unavailable(UnknownReason.MALFORMED, f"EC2 does not know this instance ({self._me}) yet")
        if instance.group is None:
            message = f"this instance ({self._me}) belongs to no Auto Scaling group: set discovery.tags"
            raise Refused(message, UnknownReason.OURS)
        return instance.group

    # ---- while a zone is impaired, and there is no listing -----------------------------------------------------------

    def _described_by_id(self, also: frozenset[InstanceId]) -> FleetDescription | None:
        """Return the partial answer: the groups, and the instances that EC2 describes by ID. None: there is none."""
        if self._me is None:
            return None

        # This instance's description names its group, so get that first. None: its zone is not known.
        if self._me not in self._seen:
            self._seen |= self._instances.outside_impaired_zones({self._me: None})

        # Read the groups. Auto Scaling still answers, and names the instances launched since the last listing.
        # The instances of that listing say which groups to read. Outsiders are left out, because their groups are not
        # the fleet's.
        in_fleet = self._listed_last | {self._me}
        listed_earlier = {name: instance for name, instance in self._seen.items() if name in in_fleet}
        try:
            # If EC2 has never described this instance, only Auto Scaling can name its group.
            if self._me not in listed_earlier and self._own_group_without_ec2() is None:
                return None
            groups = self._current_groups(listed_earlier, read_again=True)
        except Unavailable:
            return None

        # One ID in the impaired zone fails a whole query. So EC2 is asked zone by zone, as far as the zones are known.
        # The instances in `also` begin without a zone, and get one from their group or from an earlier description.
        zones: dict[InstanceId, str | None] = dict.fromkeys(_instance_ids(also))
        zones |= groups.zones
        zones |= {instance.id: instance.zone for instance in self._seen.values()}
        described = self._instances.outside_impaired_zones(zones)
        self._seen |= described

        undescribed = groups.undescribed(described)
        if not described and not undescribed:
            return None
        return FleetDescription(groups.annotate(described), groups.groups, undescribed=undescribed)

    def _own_group_without_ec2(self) -> str | None:
        """Return and cache the group that lists this instance. An agent that starts in an impaired zone needs this."""
        if self._own_group is None:
            for name, group in describe_groups(self._aws).items():
                if any(instance["InstanceId"] == self._me for instance in group.get("Instances", ())):
                    self._own_group = name
        return self._own_group

    # ---- the groups --------------------------------------------------------------------------------------------------

    def _current_groups(self, listed: Mapping[InstanceId, Instance], read_again: bool) -> Groups:
        """Return the cached groups. Read them again on request, or if the set of live instances has changed."""
        live = frozenset(instance.id for instance in listed.values() if instance.live)
        if self._groups is None or read_again or self._groups_read_for != live:
            self._groups = with_their_instances(self._aws, self._describe_groups(listed))
            self._groups_read_for = live
        return self._groups

    def _describe_groups(self, listed: Mapping[InstanceId, Instance]) -> DescribedGroups:
        """Return the groups that have the tags, and the group of each listed instance, even of a terminated one."""
        groups: DescribedGroups = {}
        if self._tags:
            tagged = describe_groups(self._aws, Filters=self._tag_filters())
            groups = {name: group for name, group in tagged.items() if self._has_further_tags(group)}

        # `discovery.tags` may have `aws:autoscaling:groupName`. Only instances have that tag, so the filter above finds
        # no group. If that group is empty, no listed instance names it either. So ask for it by the tag's value.
        named_by_tag = dict(self._tags).get(GROUP_TAG)
        own = self._own_group_in(listed)
        names = (own, named_by_tag, *(instance.group for instance in listed.values()))
        unread = {name for name in names if name} - set(groups)
        if unread:
            groups |= describe_groups(self._aws, AutoScalingGroupNames=sorted(unread))

        # A missing group would look like a desired capacity of 0.
        if own is not None and own not in groups:
            raise Unavailable(UnknownReason.MALFORMED, f"Auto Scaling's listing lacks this instance's group ({own})")
        return groups

    def _own_group_in(self, instances: Mapping[InstanceId, Instance]) -> str | None:
        """Return this instance's group as these descriptions show it. If they lack it, return the cached name."""
        instance = None if self._me is None else instances.get(self._me)
        return self._own_group if instance is None else instance.group

    def _proven_terminated(self, unheard_of: frozenset[InstanceId], groups: Sequence[Group]) -> frozenset[InstanceId]:
        """Return those of the instances that their group has terminated successfully."""
        # A termination is final, and reading a group's activities takes up to ten calls. So a proof is kept for as long
        # as the caller asks for that instance.
        terminated = unheard_of & self._known_terminated
        for group in groups:
            if terminated == unheard_of:
                break
            try:
                terminated |= unheard_of & frozenset(terminated_by(self._aws, group.name))
            except Unavailable:
                continue  # the instances stay unproven, which is safe; a denial is not caught, so that it is noticed

        self._known_terminated = terminated
        return terminated


def _instance_ids(names: Collection[InstanceId]) -> list[InstanceId]:
    """Return the names that EC2 could know. A member that was added by hand may have any name."""
    return [name for name in names if INSTANCE_ID.fullmatch(name)]


def _no_listing(why: Unknown, described: FleetDescription) -> NoListing:
    names = ", ".join(instance.id for instance in described.instances) or "none"
    message = f"{why.detail}; EC2 cannot list instances (a zone may be impaired); by ID it describes {names}"
    return NoListing(why.why, message, described)
