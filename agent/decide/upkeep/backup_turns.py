"""Decides whose turn it is to take a snapshot, so that the voters need no lock and do not all stream at once.

The member list alone gives the order: voters by member ID, the leader last. The first takes a snapshot when the last
one is an interval old, and each further voter waits one turn longer. So if a voter fails to take one (dead, cut
off, disk full), the next does, without knowing why.

After an idle period the same delays count from the first new write. Otherwise all voters would stream the same
database at once.

A long interval relies on the log archive. While that fails to protect the writes, the default interval applies.

A generation without a snapshot has no backup of its writes. So the leader, the one voter that is sure to run, takes the
first at once, and the others wait only about as long as that takes.

A member whose data differs from the majority's has no turn.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import timedelta

from agent.decide.situation import Situation
from agent.model.bucket.generation import GenerationRecord
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.ids import MemberId
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation, is_settled
from agent.model.policy import DEFAULT_SNAPSHOT_INTERVAL, Policy

FIRST_TURN = timedelta(seconds=10)
"""How long each voter has for a generation's first snapshot before the next one takes one, too."""

LATER_TURN = timedelta(seconds=150)
"""The same for a later one, unless half an interval is shorter. An upgrade may be waiting for it."""

TURN_PER_GB = timedelta(minutes=1)
"""A large database makes both longer. Otherwise several voters would stream it at once."""


def may_make_backups(s: Situation, record: GenerationRecord) -> bool:
    """Return whether this is a settled voter of the newest known generation."""
    identity = s.identity
    formed = s.memory.bucket.formed
    return (
        identity is not None
        and identity.generation == record.generation
        and formed is not None
        and is_settled(s.observed)
    )


def backup_turn(observed: Observation, memory: Memory) -> int | None:
    """Return this member's position among the voters that make backups, or None if it makes none."""
    return snapshot_turn(observed.membership, observed.local, without=memory.cluster.differing)


def snapshot_turn(
    membership: Membership | Unknown, local: MemberStatus | Unknown, without: Collection[MemberId] = ()
) -> int | None:
    """Return this member's position in the snapshot order, counted from 0, or None if it has none."""
    if isinstance(membership, Unknown) or isinstance(local, Unknown) or local.is_learner:
        return None

    def leads(member: MemberId) -> bool:
        return member == local.leader

    voters = (voter.id for voter in membership.managed_voters if voter.id not in without)
    order = sorted(voters, key=lambda member: (leads(member), member))
    return order.index(local.member_id) if local.member_id in order else None


def turn_length(size_bytes: int, policy: Policy) -> timedelta:
    """Return how long a voter waits for each voter before it."""
    return max(min(policy.snapshot_interval / 2, LATER_TURN), TURN_PER_GB * (size_bytes / 1e9))


def is_turn(observed: Observation, memory: Memory, policy: Policy, age: timedelta, turn: int) -> bool:
    """Return whether the earlier voters have had their time, both since the snapshot got old and since new writes."""
    delay = turn_length(0 if isinstance(observed.local, Unknown) else observed.local.db_size_bytes, policy) * turn
    since = memory.snapshots.behind_since
    waited = timedelta(0) if since is None else observed.now - since
    return age >= interval_in_force(observed, memory, policy, delay) + delay and waited >= delay


def is_turn_for_first(s: Situation, turn: int) -> bool:
    """Return whether this voter leads, or the leader and the earlier voters have had their time for the first one."""
    assert isinstance(s.observed.local, MemberStatus), "only a member with a turn asks"
    size_bytes = s.observed.local.db_size_bytes
    each = min(FIRST_TURN + TURN_PER_GB * (size_bytes / 1e9), turn_length(size_bytes, s.policy))
    return s.observed.local.leads or s.observed.now - (s.memory.etcd.serving_since or s.observed.now) >= each * (
        turn + 1
    )


def interval_in_force(observed: Observation, memory: Memory, policy: Policy, delay: timedelta) -> timedelta:
    """Return the configured interval, or at most the default once the log archive has been overdue for `delay`.

    Without that delay, an archive that fails late in a long interval would make all voters stream at once.
    """
    protected_at = memory.snapshots.archive_protected_at
    if protected_at is None or observed.now - protected_at <= policy.archive_overdue_after + delay:
        return policy.snapshot_interval
    return min(policy.snapshot_interval, DEFAULT_SNAPSHOT_INTERVAL)
