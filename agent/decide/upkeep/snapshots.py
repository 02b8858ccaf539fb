"""Decides when this voter takes a snapshot. `backup_turns.py` says in which order the voters do so.

No snapshot is taken while raft's applied index has not moved.

If a majority is behind the newest snapshot, a voter takes one out of turn: see `agent.model.bucket.rollback`. So does
the agent that ships a new series of the log archive, or finds that its chunks have left the bucket.

If the newest snapshot is of a member whose data differs from the majority's, the other voters replace it.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import timedelta

from agent.decide.shared.failover import STAND_IN_AFTER
from agent.decide.situation import Situation, do
from agent.decide.upkeep.backup_turns import (
    backup_turn,
    interval_in_force,
    is_turn,
    is_turn_for_first,
    may_make_backups,
    turn_length,
)
from agent.model.bucket.catalogue import newest_first, newest_snapshot
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ShippingState
from agent.model.bucket.rollback import above_revision, is_ahead, is_current, undone_by
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, Origin
from agent.model.decision.actions import BeginTask, Decision
from agent.model.decision.tasks import TakeSnapshot
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.comparison import at_a_glance
from agent.model.etcd.versions import is_newer_minor
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.units import duration

TRIES_OUT_OF_TURN = 3
"""Marking undone snapshots uploads the database. After this many failures in a row, a voter waits for its turn."""

AWAIT_LEARNER = timedelta(seconds=30)
"""How long a snapshot waits for a new learner's first start."""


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
    if record is None or isinstance(listed, Unknown) or not may_make_backups(s, record) or not s.task_is_due:
        return None

    turn = backup_turn(s.observed, s.memory)
    if turn is None or not is_snapshot_due(s, record, listed, turn):
        return None

    age = last_snapshot_age(record, listed)
    if age is not None and _awaits_a_learner(s) and not archive_needs_snapshot(s.observed, s.observed.manifest):
        return None

    why = (
        f"generation {record.generation} has no snapshot yet"
        if age is None
        else f"the last snapshot is {duration(age)} old"
    )
    if age is not None and interval_in_force(s.observed, s.memory, s.policy, timedelta(0)) < s.policy.snapshot_interval:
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


def last_snapshot_age(record: GenerationRecord, listed: tuple[ListedSnapshot, ...]) -> timedelta | None:
    """Return the age of this generation's last stored valid snapshot by the bucket's clock, or None if there is none.

    The last one stored need not be the newest, because a lagging voter may have taken it. If the age of the newest
    counted, another snapshot would be due right away.
    """
    return min(
        (timedelta(seconds=snapshot.age_seconds) for snapshot in newest_first(listed, record.generation)), default=None
    )


def is_snapshot_due(s: Situation, record: GenerationRecord, listed: tuple[ListedSnapshot, ...], turn: int) -> bool:
    newest = newest_snapshot(record, listed)
    age = last_snapshot_age(record, listed)
    if newest is None or age is None:
        return is_turn_for_first(s, turn)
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


def is_up_to_date(local: MemberStatus | Unknown, manifest: Manifest | Unknown | None, newest: ListedSnapshot) -> bool:
    """Return whether no key, lease or member has changed since the newest snapshot. If in doubt, return False.

    An archived snapshot is never up to date, because a recovery from it would wait for hours.
    """
    if newest.archived:
        return False
    if isinstance(local, Unknown) or not isinstance(manifest, Manifest) or manifest.name != newest.name:
        return False
    return is_current(manifest, local)
