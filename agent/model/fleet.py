"""What EC2 and Auto Scaling say about the instances that carry, carried or may carry a member."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import StrEnum

from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.model.lifecycle import IN_THE_POOL, ON_THE_WAY_OUT, course_of


class InstanceState(StrEnum):
    """EC2's `instance-state-name`."""

    PENDING = "pending"
    RUNNING = "running"
    SHUTTING_DOWN = "shutting-down"
    TERMINATED = "terminated"
    STOPPING = "stopping"
    STOPPED = "stopped"


class Transition(StrEnum):
    """What a lifecycle hook of an Auto Scaling group holds up."""

    LAUNCHING = "autoscaling:EC2_INSTANCE_LAUNCHING"
    TERMINATING = "autoscaling:EC2_INSTANCE_TERMINATING"


LIVE = frozenset({InstanceState.PENDING, InstanceState.RUNNING, InstanceState.STOPPING, InstanceState.STOPPED})
"""States from which an instance can come back with its disk."""

UP = frozenset({InstanceState.PENDING, InstanceState.RUNNING})
"""States in which an instance's agent can be expected to speak."""

UNKNOWN_FOR = timedelta(minutes=5)
"""For so long EC2 must not have known an ID, in every look, before that says anything. What it answers agrees with what
is so only after a while: AWS advises to go on asking for "up to about five minutes"."""

OLD_ENOUGH = timedelta(hours=1)
"""Terminated instances stay in DescribeInstances for about an hour, and a new one may not be there yet."""

GOING = frozenset({InstanceState.SHUTTING_DOWN, InstanceState.TERMINATED})
"""States without a way back: EC2 never returns a terminating instance to life."""


@dataclass(frozen=True, slots=True)
class Instance:
    """One instance as EC2 lists it, with what Auto Scaling says of it where it belongs to a group."""

    id: InstanceId
    state: InstanceState
    launched_at: datetime
    private_ip: str | None  # a terminated instance has none
    zone: str
    group: str | None = None  # the Auto Scaling group's name
    lifecycle: str | None = None  # Auto Scaling's LifecycleState, e.g. `InService`, `Pending:Wait`
    hold: Hold | None = None  # by a tag of its own: this instance's agent alone pauses
    protected: bool | None = None  # from scale-in; None: in no group, or not told
    ipv6: str | None = None  # as EC2 names it; None: it has none, or EC2's answer does not say
    outsider: bool = False  # found by its ID, and has neither the fleet's tags nor a place in one of its groups

    @property
    def live(self) -> bool:
        return self.state in LIVE

    @property
    def warmed(self) -> bool:
        """In, or on its way to, a warm pool: it joins nothing and counts for nothing."""
        return course_of(self.lifecycle) in IN_THE_POOL

    @property
    def leaving(self) -> bool:
        """On its way out of its group, or back into a warm pool: what runs there serves on for a while, and it founds
        nothing."""
        return course_of(self.lifecycle) in ON_THE_WAY_OUT


def why_uncounted(unit: str, weights: Iterable[str]) -> str | None:
    """Why a group's desired capacity is not a number of instances; None: it is one.

    `unit` is its DesiredCapacityType, `weights` every WeightedCapacity; "": Auto Scaling names none.
    """
    if unit not in ("", "units"):
        return f"its desired capacity counts {unit}, not instances (DesiredCapacityType)"
    others = sorted(set(weights) - {"", "1"})
    if others:
        return f"its desired capacity counts weights, not instances (WeightedCapacity {', '.join(others)})"
    return None


@dataclass(frozen=True, slots=True)
class Group:
    """An Auto Scaling group."""

    name: str
    desired_capacity: int  # in instances, unless `uncounted`
    hold: Hold | None = None  # by a tag of the group
    takes_back: bool = False  # its warm pool takes instances back on scale-in, with what is on their disks
    uncounted: str | None = None  # why the number of instances that it wants is not known: `why_uncounted`
    agentless: bool = False  # it has the tags and runs no agent: see `agent.decide.agentless`


@dataclass(frozen=True, slots=True)
class Described:
    """What EC2 and Auto Scaling say about these instances, in the order of their IDs. There may be others."""

    instances: tuple[Instance, ...]
    groups: tuple[Group, ...]
    undescribed: tuple[tuple[InstanceId, str], ...] = field(default=(), kw_only=True)
    """Instances that only Auto Scaling lists, with their lifecycle states: their zone is impaired, or EC2 lags."""

    def __post_init__(self) -> None:
        ids = [instance.id for instance in self.instances]
        assert ids == sorted(set(ids)), "instances are unique and in order"

    def find(self, instance: str) -> Instance | None:
        return next((each for each in self.instances if each.id == instance), None)

    def lifecycle_of(self, instance: str) -> str | None:
        """Its state in its group, whether or not EC2 describes it. None: Auto Scaling does not tell."""
        found = self.find(instance)
        return dict(self.undescribed).get(InstanceId(instance)) if found is None else found.lifecycle

    def tells_of(self, instance: str) -> bool:
        """Whether EC2 or Auto Scaling does."""
        return self.find(instance) is not None or self.lifecycle_of(instance) is not None

    @property
    def own_groups(self) -> tuple[Group, ...]:
        """The groups whose capacity is the cluster's."""
        return tuple(each for each in self.groups if not each.agentless)

    @property
    def agentless(self) -> list[str]:
        """The names of the other groups."""
        return [each.name for each in self.groups if each.agentless]

    @property
    def desired_capacity(self) -> int:
        """In instances, unless `uncounted`. 0 is always none."""
        return sum(group.desired_capacity for group in self.own_groups)

    @property
    def uncounted(self) -> str | None:
        """Which group's desired capacity is not a number of instances, and why; None: each is one."""
        return next((f"group {each.name}: {each.uncounted}" for each in self.own_groups if each.uncounted), None)

    @property
    def up(self) -> tuple[Instance, ...]:
        """Whose agents can be expected to speak, warm pools apart."""
        return tuple(each for each in self.instances if each.state in UP and not each.warmed)

    @property
    def own_up(self) -> tuple[Instance, ...]:
        """The same without the instances of agentless groups: for counting, never for a proof."""
        others = self.agentless
        return tuple(each for each in self.up if each.group not in others)


@dataclass(frozen=True, slots=True)
class Fleet(Described):
    """One complete answer: every instance found by tag or by group.

    A door that could not read every page answers Unavailable, never a shorter Fleet; see `agent.model.unlisted`.
    """

    unheard_of: frozenset[InstanceId] = frozenset()
    """Asked for by ID; EC2 answered, and knows no such instance (any more, or yet)."""
    ended_by_group: frozenset[InstanceId] = frozenset()
    """Named in a *successful* terminate activity of their Auto Scaling group."""

    def may_hold_data(self, instance: Instance) -> bool:
        """Whether it may have been a member, and be one again: not what waits in a warm pool for its first time."""
        returned = any(each.takes_back for each in self.groups if each.name == instance.group)
        return instance.state is not InstanceState.TERMINATED and (returned or not instance.warmed)

    @property
    def undescribed_with_data(self) -> tuple[InstanceId, ...]:
        """The instances that only Auto Scaling lists, and that may have been members."""
        returned = any(each.takes_back for each in self.groups)
        return tuple(name for name, state in self.undescribed if returned or course_of(state) not in IN_THE_POOL)

    @property
    def live(self) -> tuple[Instance, ...]:
        """Who can come back with a disk, warm pools apart."""
        return tuple(each for each in self.instances if each.live and not each.warmed)

    def updated(self, news: Described) -> Fleet:
        """This listing, with what was said later about some of its instances and groups, and about new ones."""
        known = (replace(each, lifecycle=news.lifecycle_of(each.id) or each.lifecycle) for each in self.instances)
        instances = {each.id: each for each in (*known, *news.instances)}
        groups = {each.name: each for each in (*self.groups, *news.groups)}
        return replace(
            self,
            instances=tuple(instances[each] for each in sorted(instances)),
            groups=tuple(groups[each] for each in sorted(groups)),
        )
