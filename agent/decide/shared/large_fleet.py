"""Keeps the AWS requests of a large fleet within the account's quotas.

At most eight instances have a member: seven voters and one learner. The others all wait for the same event, and one of
them is enough to form or recover a cluster. So they queue by instance ID, and the n-th reads the fleet n times less
often than the first. Each still files reports and joins when there is room. If the first agents are down, the next
ones act a little later.
"""

from datetime import timedelta

from agent.model.host.disk import Data, Disk, Stage
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy

SMALL_FLEET = 10
"""The largest fleet, in instances, in which no agent is slowed down."""

QUEUE_FRONT = 3
"""The number of agents at the front of a queue that run rounds at the normal rate and read the reports in each."""

REPORTS_SKIPPED = Unknown(UnknownReason.NOT_ASKED, "in a large fleet other agents read them")
"""Stands for the other agents' reports if this agent has skipped them. Unlike `NOT_ASKED`, it shows that reports were
due in this round, so `file_report` still files this agent's own."""


def queue_position(observed: Observation, memory: Memory) -> int | None:
    """Return this instance's position in its queue, counted from 0, or None if the fleet is small.

    Position 0 is not the same as None: in a large fleet, `min_fleet_interval` also limits the front of the queue.
    An instance that has or is starting a member gets 0.

    Each group has its own queue, because another group may run no agent, and its instances would then fill the front.
    So does each lifecycle state, because launching hooks are completed one at a time, also in the order of instance ID.
    """
    # The fleet's size is that of `up`, the instances that should run an agent. The first test is only a shortcut.
    fleet = memory.ec2.known_fleet
    if fleet is None or len(fleet.instances) <= SMALL_FLEET:
        return None
    up = fleet.up_with_agent
    if len(up) <= SMALL_FLEET:
        return None

    # An agent is not slowed down if its instance has or is starting a member, or if that cannot be ruled out.
    # The stage ADDING does not count as a start, because the instance may still be waiting for the learner slot.
    own_instance = fleet.find(observed.me.instance)
    if own_instance is None or not isinstance(observed.disk, Disk) or observed.disk.data is Data.PRESENT:
        return 0
    if observed.disk.identity is not None and observed.disk.identity.stage is not Stage.ADDING:
        return 0

    # Count the instances of the same queue that have a lower ID and no member.
    membership = memory.cluster.membership
    member_names = set() if membership is None else {member.name for member in membership.members}
    own_queue = (own_instance.group, own_instance.lifecycle)
    queued = (instance.id for instance in up if (instance.group, instance.lifecycle) == own_queue)
    return sum(instance_id < own_instance.id and instance_id not in member_names for instance_id in queued)


def min_fleet_interval(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Return the minimum time between two reads of the fleet, whatever is in progress.

    A small fleet has no minimum. In a large one it is `trouble_interval` (2 s by default) at the front of the queue.
    Further back it is `patient_interval` (5 s) times the position, up to `head_interval` (5 minutes).
    """
    place = queue_position(observed, memory)
    if place is None:
        return timedelta(0)
    return max(policy.trouble_interval, min(place * policy.patient_interval, policy.head_interval))


def is_far_back_in_queue(observed: Observation, memory: Memory) -> bool:
    """Return whether this agent runs slow rounds, and makes per-instance requests only when it reads the fleet."""
    return (queue_position(observed, memory) or 0) >= QUEUE_FRONT
