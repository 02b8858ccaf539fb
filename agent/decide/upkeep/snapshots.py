"""Decides when this voter takes a snapshot. `backup_turns.py` says in which order the voters do so.

A scheduled snapshot is due when the last one is an interval old, unless the member has applied nothing since.
A snapshot is also taken out of turn in these cases:

    the newest snapshot                              who takes another
    is of a newer etcd than all members run          the leader
    is ahead of the cluster, as after a rollback     the leader, and then the other voters in turn
    is not continued by the log archive              the agent that ships the archive
    is of a member that differs                      the other voters in turn

The *newest* snapshot is the one with the highest revision. The *last* one is the one that was stored last.
`observed.manifest` is the manifest of the newest. It may be of an older generation, while this one has no snapshot.
`turn` is this voter's position in the order, counted from 0. A learner and a member that differs have none.

`agent.decide.polling` asks the same questions of the remembered listing, to list the snapshots when one may be due.
That is why some functions here take the manifest as an argument, and no `Situation`.
"""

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
"""After a rollback, the snapshot task uploads the database, and only then marks the undone snapshots. If it keeps
failing, each try costs an upload. So after this many failures in a row, a voter waits for its turn."""

AWAIT_LEARNER = timedelta(seconds=30)
"""How long a snapshot waits for a new learner's first start."""


# The rules


def take_first_snapshot(s: Situation) -> Decision | None:
    """Take a snapshot if this generation has none: on the leader at once, and on the other voters in turn.

    This comes earlier in the rule table than `take_snapshot`, so that a lifecycle hook that cannot be completed does
    not leave a new generation without any backup.
    """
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

    # Let a new learner start first, so that the manifest has its name. That wait is skipped if the writes have no
    # backup until this snapshot is stored.
    has_a_snapshot = last_snapshot_age(record, listed) is not None
    if has_a_snapshot and _awaits_a_learner(s) and not archive_needs_snapshot(s.observed, s.observed.manifest):
        return None

    return do(BeginTask(TakeSnapshot(record.generation, Origin.SCHEDULE)), _why_it_is_due(s, record, listed, turn))


def _awaits_a_learner(s: Situation) -> bool:
    """Return whether a learner was just added, and has no name yet.

    The snapshot's manifest would list the learner without a name. If all disks were then lost, the proof of loss could
    not tell which instance had that member.
    """
    assert isinstance(s.observed.membership, Membership), "only a member with a turn asks"
    unnamed = (learner for learner in s.observed.membership.learners if not learner.started)
    added_at = (s.memory.cluster.seen_since.get(learner.id) for learner in unnamed)
    return any(since is not None and s.observed.now - since < AWAIT_LEARNER for since in added_at)


def _why_it_is_due(s: Situation, record: GenerationRecord, listed: tuple[ListedSnapshot, ...], turn: int) -> str:
    """Return the reason for a snapshot that is due. If there are several, the first one here is shown."""
    observed = s.observed
    if _replaces_a_differing_snapshot(s, record, listed, turn):
        return "the newest snapshot is of a member whose data differs from the majority's"
    if looks_rolled_back(observed, s.memory, observed.manifest, record, listed):
        return "etcd is behind the newest snapshot: the disks may have been rolled back to an older state"
    if observed.shipping.lacks_chunks_after(observed.manifest):
        return "chunks of the log archive that follow the newest snapshot are missing from the bucket"

    age = last_snapshot_age(record, listed)
    if age is None:
        return f"generation {record.generation} has no snapshot yet"
    if archive_needs_snapshot(observed, observed.manifest):
        return "the log archive has started from scratch, and needs a snapshot to be replayed on"

    # The interval in force is shorter than the configured one only while the log archive does not protect the writes.
    # `timedelta(0)` asks for the interval of the first voter, which does not wait for its turn.
    is_old = f"the last snapshot is {duration(age)} old"
    if interval_in_force(observed, s.memory, s.policy, timedelta(0)) < s.policy.snapshot_interval:
        return f"{is_old}, and the log archive does not protect the writes"
    return is_old


# The schedule


def is_snapshot_due(s: Situation, record: GenerationRecord, listed: tuple[ListedSnapshot, ...], turn: int) -> bool:
    """Return whether the voter at position `turn` should take a snapshot now."""
    observed = s.observed
    newest = newest_snapshot(record, listed)
    age = last_snapshot_age(record, listed)
    if newest is None or age is None:
        return is_turn_for_first(s, turn)

    # Out of turn: the four rows of the module's table, in the same order.
    if is_too_new(observed.manifest, observed.answers.of.values()) and observed.local_is_leader:
        return True
    if looks_rolled_back(observed, s.memory, observed.manifest, record, listed):
        return True
    if archive_needs_snapshot(observed, observed.manifest):
        return True
    if _replaces_a_differing_snapshot(s, record, listed, turn):
        return True

    # In turn. An idle cluster does not upload the same database again.
    has_turn = is_turn(observed, s.memory, s.policy, age, turn)
    return has_turn and not is_up_to_date(observed.local, observed.manifest, newest)


def last_snapshot_age(record: GenerationRecord, listed: tuple[ListedSnapshot, ...]) -> timedelta | None:
    """Return the age of this generation's last stored valid snapshot by the bucket's clock, or None if there is none.

    The last one stored need not be the newest, because a lagging voter may have taken it. If the age of the newest
    counted, another snapshot would be due right away.
    """
    ages = (timedelta(seconds=snapshot.age_seconds) for snapshot in newest_first(listed, record.generation))
    return min(ages, default=None)


def is_up_to_date(local: MemberStatus | Unknown, manifest: Manifest | Unknown | None, newest: ListedSnapshot) -> bool:
    """Return whether no key, lease or member has changed since the newest snapshot. If in doubt, return False.

    An archived snapshot is never up to date, because a recovery from it would wait for hours.
    """
    if newest.archived:
        return False
    if isinstance(local, Unknown) or not isinstance(manifest, Manifest) or manifest.name != newest.name:
        return False
    return is_current(manifest, local)


# The reasons for a snapshot out of turn


def is_too_new(manifest: Manifest | Unknown | None, members: Collection[MemberStatus | Unknown]) -> bool:
    """Return whether all these members answer, and run an older minor version than the one that took this snapshot.

    A downgrade has then ended, and no member could restore that snapshot.
    """
    if not isinstance(manifest, Manifest) or not members:
        return False
    return all(
        isinstance(status, MemberStatus) and is_newer_minor(manifest.etcd_version, status.version) for status in members
    )


def looks_rolled_back(
    observed: Observation,
    memory: Memory,
    manifest: Manifest | Unknown | None,
    record: GenerationRecord,
    listed: tuple[ListedSnapshot, ...],
) -> bool:
    """Return whether the cluster is behind a valid snapshot, and this voter should take another now.

    That is no proof of a rollback, because the members' answers may predate the listing. The snapshot task makes the
    proof, and marks the snapshots of the abandoned history as undone (`agent.model.bucket.rollback`).
    """
    local = observed.local
    if isinstance(local, Unknown) or isinstance(observed.membership, Unknown) or not isinstance(manifest, Manifest):
        return False

    # The first sign: a snapshot has a higher revision than a majority of the voters. `undone` has such snapshots, which
    # are not marked yet. The sign is ignored while tasks keep failing, because each try costs an upload.
    comparison = at_a_glance(observed.membership.members, observed.statuses)
    undone = undone_by(comparison, local, listed, record.generation)
    lacks_revisions = memory.tasks.failures < TRIES_OUT_OF_TURN and bool(undone)

    # The second sign is for the leader only: the newest snapshot has a later raft entry than the leader has. It counts
    # only if a new snapshot would become the newest, because the old one gets marked or has no higher revision.
    # Otherwise the leader would take snapshots without end. An older generation's manifest has another raft log, so
    # the leader does not act on it.
    if local.leads:
        can_be_replaced = bool(undone) or manifest.name.revision <= local.revision
        lacks_entries = is_ahead(manifest, local) and can_be_replaced
        return manifest.name.generation == record.generation and (lacks_revisions or lacks_entries)

    # A rollback restarts every member. So the followers count their turns from when they began to serve. The extra
    # turn is the leader's.
    serving_for = observed.now - (memory.etcd.serving_since or observed.now)
    turn = backup_turn(observed, memory)
    return lacks_revisions and turn is not None and serving_for >= STAND_IN_AFTER * (turn + 1)


def is_behind_a_snapshot(observed: Observation, memory: Memory) -> bool:
    """Return whether a listed snapshot has a higher revision than the local etcd.

    If so, the agent polls the other members in every round. Only their answers can tell whether this member lags, or
    the cluster was rolled back.
    """
    head = memory.bucket.head
    listed = memory.snapshots.listed
    if head is None or listed is None or not isinstance(observed.local, MemberStatus):
        return False
    return bool(above_revision(listed, head.generation, observed.local.revision))


def archive_needs_snapshot(observed: Observation, newest: Manifest | Unknown | None) -> bool:
    """Return whether this agent ships a log archive that cannot be replayed on the newest snapshot.

    Either chunks have left the bucket, or a new series has begun after that snapshot. `newest` is its manifest.
    """
    if observed.shipping.lacks_chunks_after(newest):
        return True

    # The header of the shipper's newest chunk names the series that is being written.
    header = observed.shipping.newest
    if header is None or observed.shipping.state is not ShippingState.SHIPPING or not isinstance(newest, Manifest):
        return False

    # A series that began after a rollback continues only snapshots that are dated after that rollback. While this
    # instance's clock is behind that time, a new snapshot would get too early a date, and would not help.
    rolled_back_at = header.series.rolled_back_at
    clock_is_behind = rolled_back_at is not None and observed.wall < rolled_back_at
    return not header.series.continues(newest) and not clock_is_behind


def _replaces_a_differing_snapshot(
    s: Situation, record: GenerationRecord, listed: tuple[ListedSnapshot, ...], turn: int
) -> bool:
    """Return whether the newest snapshot is of a member that differs, and this voter should take another now."""
    newest = newest_snapshot(record, listed)
    manifest = s.observed.manifest
    source = manifest.member_id if isinstance(manifest, Manifest) else None
    if newest is None or source is None or source not in s.memory.cluster.differing:
        return False
    assert isinstance(s.observed.local, MemberStatus), "only a member with a turn asks"

    # One replacement is enough. The differing snapshot may stay the newest, if its revision is too high. So it is
    # replaced only while it is also the last one that was stored.
    age = timedelta(seconds=newest.age_seconds)
    none_has_followed = age == last_snapshot_age(record, listed)

    # The turns count from when the snapshot was stored, or from when its member was found to differ, if that was later.
    waited = min(age, s.observed.now - s.memory.cluster.differing[source].since)
    return none_has_followed and waited >= turn_length(s.observed.local.db_size_bytes, s.policy) * turn
