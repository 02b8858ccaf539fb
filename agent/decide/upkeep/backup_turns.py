"""Decides whose turn it is to take a snapshot, so that the voters need no lock and do not all stream at once.

The member list alone gives the order: voters by member ID, the leader last. The first takes a snapshot when the last
one is an interval old, and each further voter waits one turn longer. So if a voter fails to take one (dead, cut
off, disk full), the next does, without knowing why.

After an idle period, the last snapshot is old for every voter. So the same delays also count from the first new write.
Otherwise all voters would stream the same database at once.

A long interval is safe only because the log archive has the writes in between. While the archive fails to store them,
the interval is at most the default. It is shorter still until a new cluster's accounts are in a snapshot.

A generation without a snapshot has no backup of its writes. So the leader, the one voter that is sure to run, takes the
first at once, and the others wait only about as long as that takes.

A member whose data differs from the majority's has no turn.

A variable `turn` is a voter's position in the order, counted from 0. `turn_length` is the wait for each position.
"""

from collections.abc import Collection
from datetime import timedelta

from agent.decide.situation import Situation
from agent.model.bucket.generation import GenerationRecord, is_new_cluster
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.ids import MemberId
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation, is_settled
from agent.model.policy import DEFAULT_SNAPSHOT_INTERVAL, Policy

FIRST_SNAPSHOT_TURN = timedelta(seconds=10)
"""How long each voter has for a generation's first snapshot before the next voter takes one, too."""

LATER_SNAPSHOT_TURN = timedelta(seconds=150)
"""The same for any later snapshot, unless half an interval is shorter. It does not grow with a long interval, because
an upgrade may be waiting for a fresh snapshot."""

NEW_CLUSTER_INTERVAL = timedelta(seconds=10)
"""The interval while only the log archive could have a new cluster's accounts, and does not protect them."""

TURN_PER_GB = timedelta(minutes=1)
"""A large database makes both turns longer. Otherwise several voters would stream it at once."""


# Which voters make backups, and in which order


def may_make_backups(s: Situation, record: GenerationRecord) -> bool:
    """Return whether the local etcd is a working voter of this generation, and the generation has formed."""
    identity = s.identity
    formed = s.memory.bucket.formed
    return (
        identity is not None
        and identity.generation == record.generation
        and formed is not None
        and is_settled(s.observed)
    )


def backup_turn(observed: Observation, memory: Memory) -> int | None:
    """Return this member's position among the voters that make backups, or None if it makes none.

    Snapshots, restore tests and the log archive all use this order. It leaves out the members that differ.
    """
    return snapshot_turn(observed.membership, observed.local, without=memory.cluster.differing)


def snapshot_turn(
    membership: Membership | Unknown, local: MemberStatus | Unknown, without: Collection[MemberId] = ()
) -> int | None:
    """Return this member's position in the order of the fleet's voters, counted from 0, or None if it has none.

    The voters in `without` are skipped. The order is by member ID, with the leader last. The rules for DNS use it too,
    only as an order on which the agents agree.
    """
    if isinstance(membership, Unknown) or isinstance(local, Unknown) or local.is_learner:
        return None

    def leads(member: MemberId) -> bool:
        return member == local.leader

    voters = (voter.id for voter in membership.managed_voters if voter.id not in without)
    order = sorted(voters, key=lambda member: (leads(member), member))
    return order.index(local.member_id) if local.member_id in order else None


# When a voter's turn has come


def is_turn_for_first(s: Situation, turn: int) -> bool:
    """Return whether the voter at position `turn` should take the generation's first snapshot now."""
    assert isinstance(s.observed.local, MemberStatus), "only a member with a turn asks"
    if s.observed.local.leads:
        return True

    # The generation has no snapshot whose age could be used. So a follower counts from when it began to serve.
    size_bytes = s.observed.local.db_size_bytes
    one_turn = min(FIRST_SNAPSHOT_TURN + TURN_PER_GB * (size_bytes / 1e9), turn_length(size_bytes, s.policy))
    serving_for = s.observed.now - (s.memory.etcd.serving_since or s.observed.now)
    return serving_for >= one_turn * (turn + 1)  # the extra turn is the leader's


def is_turn(observed: Observation, memory: Memory, policy: Policy, age: timedelta, turn: int) -> bool:
    """Return whether the voter at position `turn` should take a later snapshot now. `age` is that of the last one.

    With the defaults, the first voter takes one at an age of 5 minutes, the second at 7.5, and the third at 10.
    """
    size_bytes = 0 if isinstance(observed.local, Unknown) else observed.local.db_size_bytes
    delay = turn_length(size_bytes, policy) * turn

    # After an idle period, the snapshot is old for all voters at once. So the delay must also have passed since the
    # first write that the snapshot lacks (`behind_since`).
    behind_since = memory.snapshots.behind_since
    waited = timedelta(0) if behind_since is None else observed.now - behind_since
    return age >= interval_in_force(observed, memory, policy, delay) + delay and waited >= delay


def turn_length(size_bytes: int, policy: Policy) -> timedelta:
    """Return how long a voter waits for each voter before it."""
    return max(min(policy.snapshot_interval / 2, LATER_SNAPSHOT_TURN), TURN_PER_GB * (size_bytes / 1e9))


def interval_in_force(observed: Observation, memory: Memory, policy: Policy, delay: timedelta) -> timedelta:
    """Return the snapshot interval that applies now. It is at most the default while the log archive is overdue.

    `delay` is this voter's wait for its turn. The voter changes to the shorter interval that much later. Otherwise all
    voters would stream at once when the archive fails late in a long interval.
    """
    # This is when the archive last had every write. None: the archive is off, or this member does not serve.
    protected_at = memory.snapshots.archive_protected_at
    is_protected = protected_at is not None and observed.now - protected_at <= NEW_CLUSTER_INTERVAL + delay
    if _may_lack_authentication(memory, policy) and not is_protected:
        return min(policy.snapshot_interval, NEW_CLUSTER_INTERVAL)

    if protected_at is None or observed.now - protected_at <= policy.archive_overdue_after + delay:
        return policy.snapshot_interval
    return min(policy.snapshot_interval, DEFAULT_SNAPSHOT_INTERVAL)


def _may_lack_authentication(memory: Memory, policy: Policy) -> bool:
    """Return whether the newest snapshot may be from before the agents switched authentication on.

    They do that for declared clients, which need their CA, and only before the first write. A recovery from such a
    snapshot alone would let every client read and write all keys. Any snapshot with a key is later.
    """
    head, manifest = memory.bucket.head, memory.snapshots.manifest
    if head is None or manifest is None or policy.tls_mode != "ca":
        return False
    return is_new_cluster(head, manifest.name.revision)
