"""Keeps the requests of a large fleet within the account's quotas.

At most eight instances have a member. All others wait for the same thing, and one of them is enough to form or recover
a cluster. So they queue by instance ID, and the n-th reads the fleet n times as seldom as the first. Each still files
its reports, and joins when there is room. Where the first agents are down, the next ones act a little later.
"""

from __future__ import annotations

from datetime import timedelta

from agent.model.disk import Data, Disk, Stage
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy

SMALL = 10
"""Instances of a fleet in which no agent is slowed down."""

FRONT = 3
"""So many of a queue keep the pace of their rounds, and read the reports in each."""

SKIPPED = Unknown(UnknownReason.NOT_ASKED, "in a large fleet other agents read them")
"""In place of the reports. Unlike `NOT_ASKED` it lets this agent file its own."""


def place_in_the_queue(o: Observation, memory: Memory) -> int | None:
    """From 0, which is also the place of an instance that has or starts a member. None: the fleet is small.

    Each group has its own queue, because another may run no agent. So has each lifecycle state: launching hooks are
    completed one at a time, in the same order.
    """
    fleet = memory.all_told
    if fleet is None or len(fleet.instances) <= SMALL or len(up := fleet.own_up) <= SMALL:
        return None
    here = fleet.find(o.me.instance)
    if here is None or not isinstance(o.disk, Disk) or o.disk.data is Data.PRESENT:
        return 0
    if o.disk.identity is not None and o.disk.identity.stage is not Stage.ADDING:
        return 0
    members = {each.name for each in memory.membership.members} if memory.membership is not None else set()
    alike = (each.id for each in up if (each.group, each.lifecycle) == (here.group, here.lifecycle))
    return sum(each < here.id and each not in members for each in alike)


def least_fleet_interval(o: Observation, memory: Memory, policy: Policy) -> timedelta:
    """The shortest time between two reads of the fleet, whatever is under way."""
    place = place_in_the_queue(o, memory)
    if place is None:
        return timedelta(0)
    return max(policy.trouble_interval, min(place * policy.patient_interval, policy.head_interval))


def is_far_back(o: Observation, memory: Memory) -> bool:
    """Whether this agent plays slow rounds, and reads what concerns every instance only along with the fleet."""
    return (place_in_the_queue(o, memory) or 0) >= FRONT
