"""Tells whether a completed launch could make the group terminate an instance whose data is needed.

The agent cannot choose which instance the group terminates after the launch. The group *may take more* than the hung
instances in an instance refresh, for example, or because an instance with needed data is unhealthy too.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from agent.decide.lifecycle.hung_instances.launching_hook import (
    awaits_replacement,
)
from agent.decide.situation import Situation
from agent.model.aws.fleet import Fleet, Instance
from agent.model.aws.hazards import AwsSettings, Hazard, found
from agent.model.hold import in_force
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason

FAIL_WITHOUT_A_QUORUM = (Hazard.BALANCER_CHECK, Hazard.APPLICATION_CHECK)
"""Health checks that fail without a quorum. "Unhealthy" is then no sign of a hang, and the group would go on to
terminate every surviving member."""


@dataclass(frozen=True, slots=True)
class TakesNoMore:
    """The group can terminate none of the needed instances."""


@dataclass(frozen=True, slots=True)
class MayTakeMore:
    """The group could terminate a needed instance, for a reason that lasts until an operator acts."""

    why: str


def what_group_may_take(s: Situation, fleet: Fleet, needed: Sequence[str]) -> TakesNoMore | MayTakeMore | Unknown:
    """Return whether a completed launch could make the group terminate one of the `needed` instances.

    `needed` has the instances whose data must stay. An Unknown is a failed read, which the next round may repeat
    with success.
    """
    settings = _aws_settings(s)
    dangers = [*_dangers_in_listing(fleet, needed, s.me.instance), *_dangers_in_settings(settings, fleet, needed)]

    # A known danger goes before a failed read. A read that IAM denies keeps failing, so it needs an alert too.
    for danger in dangers:
        if isinstance(danger, str):
            return MayTakeMore(danger)
        if danger.why is UnknownReason.DENIED:
            return MayTakeMore(f"the group's health checks, hooks and refreshes are {danger}")
    return next((danger for danger in dangers if isinstance(danger, Unknown)), TakesNoMore())


def may_have_a_hook(s: Situation, instance: Instance) -> bool:
    """Return whether a terminating hook may wait for its agent, now or when its turn comes.

    The state `Terminating:Wait` does not show that, because the instance may wait for other software's hook only.
    Hooks that could not be read count here. `_dangers_in_settings` yields that failure, so the launch still waits.
    """
    settings = _aws_settings(s)
    if isinstance(settings, Unknown):
        return True
    return any(group.name == instance.group and group.has_terminating_hook is not False for group in settings.groups)


def _aws_settings(s: Situation) -> AwsSettings | Unknown:
    """Return the groups' settings of this round, or else as last read."""
    return s.memory.hung.aws_settings if s.observed.aws_settings == NOT_ASKED else s.observed.aws_settings


def _dangers_in_listing(fleet: Fleet, needed: Sequence[str], me: InstanceId) -> Iterator[str]:
    """Yield the dangers that EC2's listing shows."""
    # The group may terminate any of its instances that is not healthy. An instance without a group is safe from that.
    for name in needed:
        instance = fleet.find(name)
        if instance is None or (instance.group is not None and instance.healthy is not True):
            yield f"{name} has data, and its group does not list it as healthy"

    # A hold tag usually pauses only that instance's agent. Here any counts, because the group may take that instance.
    for instance in fleet.live:
        if in_force(instance.hold, has_generation=True):
            yield f"{instance.id} has a hold tag"

    # A group with more instances than it wants terminates one of its own choice. If its desired capacity is no number
    # of instances (`uncounted`), that cannot be ruled out, so the group counts as wanting none.
    own_group = next(instance.group for instance in fleet.instances if instance.id == me)
    in_own_group = (instance for instance in fleet.live if instance.group == own_group)
    staying = [instance for instance in in_own_group if not instance.terminating_or_in_warm_pool]
    wanted = sum(group.desired_capacity for group in fleet.groups if group.name == own_group and not group.uncounted)
    if sum(not awaits_replacement(instance) for instance in staying) > wanted:
        yield "the group may have more healthy instances than it wants, and then terminates one"


def _dangers_in_settings(
    settings: AwsSettings | Unknown, fleet: Fleet, needed: Sequence[str]
) -> Iterator[str | Unknown]:
    """Yield the dangers in the groups' health checks and refreshes, and an Unknown for each read that has failed."""
    if isinstance(settings, Unknown):
        yield settings
        return

    yield from (finding.fact for finding in found(settings) if finding.check in FAIL_WITHOUT_A_QUORUM)
    for group in settings.groups:
        survivors = [
            instance.id for instance in fleet.instances if instance.group == group.name and instance.id in needed
        ]
        # `found` says nothing about health checks that could not be read, so that failure is yielded here.
        if isinstance(group.checks, Unknown):
            yield group.checks
        if isinstance(group.has_terminating_hook, Unknown):
            yield group.has_terminating_hook
        # A refresh replaces healthy instances too. It is a danger only in a group that has a needed instance.
        if survivors and isinstance(group.refreshes, Unknown):
            yield group.refreshes
        elif survivors and group.refreshes:
            yield f"an instance refresh of group {group.name} could take {survivors[0]}"
