"""Schedules snapshots, their expiry and restore tests in a healthy cluster.

The member list alone gives the order: voters by member ID, the leader last. The first takes a snapshot when the last
one is an interval old, and each further voter waits one turn longer. So if a voter fails to take one (dead, cut
off, disk full), the next does, without knowing why.

No snapshot is taken while raft's applied index has not moved. After such an idle period the same delays count from the
first new write. Otherwise all voters would stream the same database at once.

A long interval relies on the log archive. While that fails to protect the writes, the default interval applies.

A generation without a snapshot has no backup of its writes. So the leader, the one voter that is sure to run, takes the
first at once, and the others wait only about as long as that takes.

If a majority is behind the newest snapshot, a voter takes one out of turn: see `agent.model.bucket.rollback`. So does
the agent that ships a new series of the log archive, or finds that its chunks have left the bucket.

A member whose data differs from the majority's has no turn. If the newest snapshot is its own, the others replace it.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime, timedelta

from agent.decide.recovery import archived_snapshot
from agent.decide.shared.failover import STAND_IN_AFTER
from agent.decide.situation import Situation, do
from agent.model.bucket.catalogue import best_snapshot, newest_first, newest_snapshot
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ShippingState
from agent.model.bucket.retention import expired
from agent.model.bucket.rollback import above_revision, is_ahead, is_current, undone_by
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, Origin
from agent.model.decision.actions import BeginTask, Decision, ExpireSnapshots
from agent.model.decision.tasks import RestoreTest, TakeSnapshot, TaskRunning
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.comparison import at_a_glance
from agent.model.etcd.versions import is_newer_minor
from agent.model.ids import MemberId
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.observation import Observation, is_settled
from agent.model.policy import DEFAULT_SNAPSHOT_INTERVAL, Policy
from agent.model.units import counted, duration

MAX_EXPIRED_PER_ROUND = 5
"""Snapshots deleted per round. Each takes four requests and blocks the round; the rest follow the next listing."""

TRIES_OUT_OF_TURN = 3
"""Marking undone snapshots uploads the database. After this many failures in a row, a voter waits for its turn."""

FIRST_TURN = timedelta(seconds=10)
"""How long each voter has for a generation's first snapshot before the next one takes one, too."""
LATER_TURN = timedelta(seconds=150)
"""The same for a later one, unless half an interval is shorter. An upgrade may be waiting for it."""
TURN_PER_GB = timedelta(minutes=1)
"""A large database makes both longer. Otherwise several voters would stream it at once."""

AWAIT_LEARNER = timedelta(seconds=30)
"""How long a snapshot waits for a new learner's first start."""

RESTORE_TEST_RETRY = timedelta(hours=6)
"""The delay after a restore test that could not run. Each attempt downloads the whole database to etcd's disk."""


def take_first_snapshot(s: Situation) -> Decision | None:
    """Take a snapshot if this generation has none: on the leader at once, and on the other voters in turn."""
    record = s.record
    listed = s.observed.snapshots
    if record is None or isinstance(listed, Unknown) or newest_snapshot(record, listed) is not None:
        return None
    return take_snapshot(s)


def take_snapshot(s: Situation) -> Decision | None:
    """Take a snapshot when the last one is old, or this generation has none, and it is this member's turn."""
    record = s.record
    listed = s.observed.snapshots
    if record is None or isinstance(listed, Unknown) or not _is_eligible(s, record) or not s.task_is_due:
        return None

    turn = backup_turn(s.observed, s.memory)
    if turn is None or not _is_due(s, record, listed, turn):
        return None

    age = last_snapshot_age(record, listed)
    if age is not None and _awaits_a_learner(s) and not archive_needs_snapshot(s.observed, s.observed.manifest):
        return None

    why = (
        f"generation {record.generation} has no snapshot yet"
        if age is None
        else f"the last snapshot is {duration(age)} old"
    )
    if (
        age is not None
        and _interval_in_force(s.observed, s.memory, s.policy, timedelta(0)) < s.policy.snapshot_interval
    ):
        why += ", and the log archive does not protect the writes"
    if age is not None and archive_needs_snapshot(s.observed, s.observed.manifest):
        why = "the log archive has started from scratch, and continues no snapshot yet"
    if s.observed.shipping.lacks_chunks_after(s.observed.manifest):
        why = "chunks of the log archive that follow the newest snapshot are missing from the bucket"
    if looks_rolled_back(s.observed, s.memory, s.observed.manifest, record, listed):
        why = "etcd is behind the newest snapshot: the disks may have been rolled back to an older state"
    if _replaces_a_differing_snapshot(s, record, listed, turn):
        why = "the newest snapshot is of a member whose data differs from the majority's"

    return do(BeginTask(TakeSnapshot(record.generation, Origin.SCHEDULE)), why)


def _is_eligible(s: Situation, record: GenerationRecord) -> bool:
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


def last_snapshot_age(record: GenerationRecord, listed: tuple[ListedSnapshot, ...]) -> timedelta | None:
    """Return the age of this generation's last stored valid snapshot by the bucket's clock, or None if there is none.

    The last one stored need not be the newest, because a lagging voter may have taken it. If the age of the newest
    counted, another snapshot would be due right away.
    """
    return min(
        (timedelta(seconds=snapshot.age_seconds) for snapshot in newest_first(listed, record.generation)), default=None
    )


def _is_due(s: Situation, record: GenerationRecord, listed: tuple[ListedSnapshot, ...], turn: int) -> bool:
    newest = newest_snapshot(record, listed)
    age = last_snapshot_age(record, listed)
    if newest is None or age is None:
        return _is_turn_for_first(s, turn)
    if is_too_new(s.observed.manifest, s.observed.answers.of.values()) and s.observed.local_is_leader:
        return True  # a downgrade has ended, and no member could restore the newest
    if looks_rolled_back(s.observed, s.memory, s.observed.manifest, record, listed):
        return True
    if archive_needs_snapshot(s.observed, s.observed.manifest) or _replaces_a_differing_snapshot(
        s, record, listed, turn
    ):
        return True
    return is_turn(s.observed, s.memory, s.policy, age, turn) and not is_up_to_date(
        s.observed.local, s.observed.manifest, newest
    )


def _replaces_a_differing_snapshot(
    s: Situation, record: GenerationRecord, listed: tuple[ListedSnapshot, ...], turn: int
) -> bool:
    """Return whether the newest snapshot is of a member that differs, none has followed, and this voter is next."""
    newest = newest_snapshot(record, listed)
    manifest = s.observed.manifest
    source = manifest.member_id if isinstance(manifest, Manifest) else None
    if newest is None or source is None or source not in s.memory.cluster.differing:
        return False
    assert isinstance(s.observed.local, MemberStatus), "only a member with a turn asks"
    age = timedelta(seconds=newest.age_seconds)
    waited = min(age, s.observed.now - s.memory.cluster.differing[source].since)
    return (
        age == last_snapshot_age(record, listed)
        and waited >= turn_length(s.observed.local.db_size_bytes, s.policy) * turn
    )


def _is_turn_for_first(s: Situation, turn: int) -> bool:
    """Return whether this voter leads, or the leader and the earlier voters have had their time for the first one."""
    assert isinstance(s.observed.local, MemberStatus), "only a member with a turn asks"
    size_bytes = s.observed.local.db_size_bytes
    each = min(FIRST_TURN + TURN_PER_GB * (size_bytes / 1e9), turn_length(size_bytes, s.policy))
    return s.observed.local.leads or s.observed.now - (s.memory.etcd.serving_since or s.observed.now) >= each * (
        turn + 1
    )


def _awaits_a_learner(s: Situation) -> bool:
    """Return whether a learner was just added, and has no name yet.

    A manifest would list it without one. If all disks were then lost, no proof could tell which instance it was.
    """
    assert isinstance(s.observed.membership, Membership), "only a member with a turn asks"
    added = (
        s.memory.cluster.seen_since.get(learner.id) for learner in s.observed.membership.learners if not learner.started
    )
    return any(since is not None and s.observed.now - since < AWAIT_LEARNER for since in added)


def is_behind_a_snapshot(observed: Observation, memory: Memory) -> bool:
    """Return whether a listed snapshot has a higher revision than the local etcd. Only the others can tell why."""
    head = memory.bucket.head
    listed = memory.snapshots.listed
    if head is None or listed is None or not isinstance(observed.local, MemberStatus):
        return False
    return bool(above_revision(listed, head.generation, observed.local.revision))


def looks_rolled_back(
    observed: Observation,
    memory: Memory,
    manifest: Manifest | Unknown | None,
    record: GenerationRecord,
    listed: tuple[ListedSnapshot, ...],
) -> bool:
    """Return whether the cluster is behind a valid snapshot. That is no proof: the answers may predate the listing.

    A rollback restarts every member. The leader's agent then acts first, and the followers' agents follow in turn.
    """
    if (
        isinstance(observed.local, Unknown)
        or isinstance(observed.membership, Unknown)
        or not isinstance(manifest, Manifest)
    ):
        return False

    comparison = at_a_glance(observed.membership.members, observed.statuses)
    undone = undone_by(comparison, observed.local, listed, record.generation)
    lacks_revisions = memory.tasks.failures < TRIES_OUT_OF_TURN and bool(undone)
    if observed.local.leads:
        can_be_replaced = (
            bool(undone) or manifest.name.revision <= observed.local.revision
        )  # or one would follow another
        lacks_entries = is_ahead(manifest, observed.local) and can_be_replaced
        return manifest.name.generation == record.generation and (lacks_revisions or lacks_entries)

    served = observed.now - (memory.etcd.serving_since or observed.now)
    turn = backup_turn(observed, memory)
    return lacks_revisions and turn is not None and served >= STAND_IN_AFTER * (turn + 1)


def archive_needs_snapshot(observed: Observation, newest: Manifest | Unknown | None) -> bool:
    """Return whether this agent ships a series that cannot be replayed on the newest snapshot, or misses chunks.

    While this instance's clock is behind the time of the last rollback, a snapshot from here would not count.
    """
    if observed.shipping.lacks_chunks_after(newest):
        return True
    header = observed.shipping.newest
    if header is None or observed.shipping.state is not ShippingState.SHIPPING or not isinstance(newest, Manifest):
        return False
    return not header.series.continues(newest) and observed.wall >= (header.series.rolled_back_at or observed.wall)


def is_too_new(manifest: Manifest | Unknown | None, members: Collection[MemberStatus | Unknown]) -> bool:
    """Return whether all these members answer, and run an older minor version than the one that took this snapshot."""
    if not isinstance(manifest, Manifest) or not members:
        return False
    return all(
        isinstance(status, MemberStatus) and is_newer_minor(manifest.etcd_version, status.version) for status in members
    )


def turn_length(size_bytes: int, policy: Policy) -> timedelta:
    """Return how long a voter waits for each voter before it."""
    return max(min(policy.snapshot_interval / 2, LATER_TURN), TURN_PER_GB * (size_bytes / 1e9))


def is_turn(observed: Observation, memory: Memory, policy: Policy, age: timedelta, turn: int) -> bool:
    """Return whether the earlier voters have had their time, both since the snapshot got old and since new writes."""
    delay = turn_length(0 if isinstance(observed.local, Unknown) else observed.local.db_size_bytes, policy) * turn
    since = memory.snapshots.behind_since
    waited = timedelta(0) if since is None else observed.now - since
    return age >= _interval_in_force(observed, memory, policy, delay) + delay and waited >= delay


def _interval_in_force(observed: Observation, memory: Memory, policy: Policy, delay: timedelta) -> timedelta:
    """Return the configured interval, or at most the default once the log archive has been overdue for `delay`.

    Without that delay, an archive that fails late in a long interval would make all voters stream at once.
    """
    protected_at = memory.snapshots.archive_protected_at
    if protected_at is None or observed.now - protected_at <= policy.archive_overdue_after + delay:
        return policy.snapshot_interval
    return min(policy.snapshot_interval, DEFAULT_SNAPSHOT_INTERVAL)


def is_up_to_date(local: MemberStatus | Unknown, manifest: Manifest | Unknown | None, newest: ListedSnapshot) -> bool:
    """Return whether no key, lease or member has changed since the newest snapshot. If in doubt, return False.

    An archived snapshot is never up to date, because a recovery from it would wait for hours.
    """
    if newest.archived:
        return False
    if isinstance(local, Unknown) or not isinstance(manifest, Manifest) or manifest.name != newest.name:
        return False
    return is_current(manifest, local)


def expire_snapshots(s: Situation) -> Decision | None:
    """On the first voter in the snapshot order, delete the snapshots that newer ones have made obsolete.

    The generation record must come from this round, because a newer generation may start from one of these snapshots.
    Nothing is deleted while a snapshot is due: if uploads fail, the existing ones may be the last.
    """
    record = s.observed.head
    listed = s.observed.snapshots
    if not isinstance(record, GenerationRecord) or isinstance(listed, Unknown) or not _is_eligible(s, record):
        return None
    if backup_turn(s.observed, s.memory) != 0 or isinstance(s.observed.work, TaskRunning):
        return None
    if _is_due(s, record, listed, turn=0):
        return None
    if isinstance(s.observed.local, MemberStatus) and s.observed.local.refuses_puts_for_recovery:
        return None  # the next record may be in the hold already, and name one of them

    names = expired(listed, record, s.policy)
    because = f"{counted(len(names), 'snapshot is', 'snapshots are')} superseded by newer ones"
    return do(ExpireSnapshots(names[:MAX_EXPIRED_PER_ROUND]), because) if names else None


def run_restore_test(s: Situation) -> Decision | None:
    """Run a restore test when one is due: check that the newest snapshot restores and has a member's keys.

    The cached listing is used. The test is not urgent, and this saves a request.
    """
    record = s.record
    listed = s.memory.snapshots.listed
    every = s.policy.drill_interval
    if record is None or listed is None or not every or not _may_test_restore(s, record):
        return None

    last = s.memory.snapshots.restore_test_at  # from the record read in this round, or a later permanent failure here
    if last is not None and s.observed.now - last < every:
        return None

    name = best_snapshot(record, listed)
    if name is None or archived_snapshot.find(name, listed) is not None:
        return None

    why = (
        "no restore test has run yet"
        if last is None
        else f"the last restore test ran {duration(s.observed.now - last)} ago"
    )
    return do(BeginTask(RestoreTest(name, tuple(sorted(s.memory.cluster.differing)))), why)


def restore_test_pauses(memory: Memory, now: datetime, policy: Policy) -> bool:
    """Return whether a restore test could not run a short while ago. The pause is never longer than their interval."""
    failed_at = memory.snapshots.restore_test_failed_at
    return failed_at is not None and now - failed_at < min(RESTORE_TEST_RETRY, policy.drill_interval)


def _may_test_restore(s: Situation, record: GenerationRecord) -> bool:
    """Return whether this member is first in turn, is free for a task, and knows when the last restore test ran."""
    if not _is_eligible(s, record) or not s.task_is_due or isinstance(s.observed.work, TaskRunning):
        return False
    if restore_test_pauses(s.memory, s.observed.now, s.policy):
        return False
    # An invalid record counts as none: only the next restore test replaces it.
    unread = isinstance(s.observed.last_drill, Unknown) and s.observed.last_drill.why is not UnknownReason.MALFORMED
    return backup_turn(s.observed, s.memory) == 0 and not unread
