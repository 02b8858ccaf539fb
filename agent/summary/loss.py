"""Works out how many seconds of writes would be lost with all disks, and the state of the cluster's log archive.

No single agent knows it. A standby knows only what it found missing, and an agent whose member is cut off may still
call itself the shipper. One whose member is frozen or stalled finds nothing to ship. So only the working voters that
reach the quorum count, and of them those that know the highest chunk.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from math import ceil

from agent.model.bucket.log_archive import ShippingState as State
from agent.model.etcd.cluster import MemberStatus
from agent.summary.evidence import Evidence
from agent.summary.problems.replaced_members import is_replaced
from agent.summary.values import LogArchive, Snapshots
from agent.summary.views import AgentView, Shipper

PRECEDENCE = (State.SHIPPING, State.DENIED, State.UNSUPPORTED, State.FAILING, State.STANDBY, State.WAITING, State.OFF)
"""The cluster has the first of these states that an agent has."""

UNUSED = (State.OFF, State.UNSUPPORTED, State.DENIED)
"""The states in which the archive is not expected to work. They are no problem."""

RESTORABLE_FOR = timedelta(seconds=30)
"""Agents without a quorum read the bucket every few seconds. An older read may be of an earlier outage."""

NO_SNAPSHOT = "it continues no snapshot yet"
LACKS_CHUNKS = "chunks are missing from the bucket, so it needs a new snapshot"


@dataclass(frozen=True, slots=True)
class Loss:
    seconds: int | None  # None: unknown
    archive: LogArchive | None  # None: no voter's agent reports on it
    is_protected: bool | None = None  # see `Backups.protected`
    saved_until: datetime | None = None  # only without a quorum


def loss(
    evidence: Evidence,
    voters: Collection[str],
    statuses: Sequence[MemberStatus],
    snapshots: Snapshots | None,
    before: LogArchive | None,
) -> Loss:
    """Return what would be lost now. `statuses` is empty without a quorum: a silent member may have more."""
    views = [view for view in _on_own_clock(evidence) if view.instance in voters and view.quorum]
    known = _best_informed(views, evidence)
    archive = _archive(known, evidence)
    serves_unrecorded_data = bool(statuses) and (is_replaced(evidence) or evidence.roster.is_unrecorded)
    if serves_unrecorded_data:
        return Loss(None, archive, is_protected=False)
    if snapshots is None:
        return Loss(None, archive)
    if not statuses:
        age = _without_quorum(evidence, snapshots)
        return Loss(_seconds(age), archive, saved_until=None if age is None else evidence.now - age)

    since_snapshot = _since_snapshot(evidence, statuses, snapshots)
    if snapshots.newest is None:
        return Loss(_seconds(since_snapshot), archive and _waiting(archive, NO_SNAPSHOT), is_protected=False)
    if archive is None:
        return Loss(_seconds(since_snapshot), None)
    if archive.state in UNUSED:
        return Loss(_seconds(since_snapshot), archive, is_protected=True)

    assert since_snapshot is not None, "there is a snapshot"
    _, shipper = known[0]
    if gap := _why_not_replayable(views, shipper):
        return _with_backlog(since_snapshot, _waiting(archive, gap), evidence, before)

    has_every_entry = shipper.last_index == max(status.applied_index for status in statuses)
    if has_every_entry:
        return Loss(_seconds(_all_saved(statuses)), archive, is_protected=True)

    archive = replace(archive, unsaved_since=_unsaved_since(known, evidence.now, before))
    return _with_backlog(min(since_snapshot, _since_chunk(known, archive, evidence)), archive, evidence, before)


def _why_not_replayable(views: Sequence[AgentView], newest: Shipper) -> str:
    """Return why the newest series of chunks cannot be replayed on a snapshot, or "" if it can."""
    shippers = [view.shipper for view in views if view.shipper and view.shipper.series == newest.series]
    if any(shipper.lacks_chunks for shipper in shippers):
        return LACKS_CHUNKS
    return "" if any(shipper.continues_snapshot for shipper in shippers) else NO_SNAPSHOT


def _waiting(archive: LogArchive, why: str) -> LogArchive:
    """Return an archive that cannot be replayed. It does not count as shipping."""
    return replace(archive, state=State.WAITING, why=why) if archive.state is State.SHIPPING else archive


def _with_backlog(lost: timedelta, archive: LogArchive, evidence: Evidence, before: LogArchive | None) -> Loss:
    """Return the loss beside an archive that lacks entries. It protects only while it ships, and is not overdue."""
    is_shipping = archive.state is State.SHIPPING
    is_behind = lost > (evidence.policy.archive_overdue_after if is_shipping else timedelta(0))
    if is_behind:
        archive = replace(archive, behind_since=(before and before.behind_since) or evidence.now)
    return Loss(_seconds(lost), archive, is_protected=is_shipping and not is_behind)


def _on_own_clock(evidence: Evidence) -> Iterator[AgentView]:
    """Yield the views that have a shipper, with its times and the round's by this instance's clock."""
    for view in evidence.views:
        if (shipper := view.shipper) is not None:
            ahead = evidence.agents[view.instance].clock_ahead
            since, saved_at = (each and each - ahead for each in (shipper.unsaved_since, shipper.saved_at))
            yield replace(view, at=view.at - ahead, shipper=replace(shipper, unsaved_since=since, saved_at=saved_at))


def _best_informed(views: Sequence[AgentView], evidence: Evidence) -> list[tuple[AgentView, Shipper]]:
    """Return the agents that know the highest chunk of the newest generation."""
    generation = evidence.facts.generation.number if evidence.facts.generation else 0
    found = [(view, view.shipper) for view in views if view.shipper and view.shipper.generation in (0, generation)]
    highest = max((shipper.chunk for _, shipper in found), default=0)
    return [(view, shipper) for view, shipper in found if shipper.chunk == highest]


def _archive(known: Sequence[tuple[AgentView, Shipper]], evidence: Evidence) -> LogArchive | None:
    """If all agents stand by, the cluster is idle, and one of them ships the next write.

    A denial turns the archive off only if it has no chunk. Otherwise the role has lost a statement, which is a failure.
    """
    ranked = ((state, view, shipper) for state in PRECEDENCE for view, shipper in known if shipper.state == state)
    for state, view, shipper in ranked:
        shown = State.SHIPPING if state is State.STANDBY else state
        if state is State.DENIED and shipper.chunk > 0:  # it has worked before
            shown = State.FAILING
        return LogArchive(
            state=shown,
            instance=view.instance if state in (State.SHIPPING, State.FAILING) else None,
            why=shipper.trouble,
            missing_statements=evidence.archive_statements
            if shown is State.DENIED and shipper.lacks_statements
            else (),
            chunk=shipper.chunk,
        )
    return None


def _without_quorum(evidence: Evidence, snapshots: Snapshots) -> timedelta | None:
    """Return the age of the last write in the bucket. It is never 0, because a silent member may have later ones."""
    found = evidence.facts.restorable
    if found is None or found.generation != snapshots.generation or evidence.now - found.read_at > RESTORABLE_FOR:
        return None if _may_be_a_rescue(evidence, snapshots) else _age_of_snapshot(evidence, snapshots)
    shippers = [
        view.shipper for view in _on_own_clock(evidence) if view.shipper and view.shipper.generation == found.generation
    ]
    until = found.snapshot_until
    if found.archive_until is not None and not any(shipper.lacks_chunks for shipper in shippers):
        backlog = (
            shipper.unsaved_since for shipper in shippers if shipper.chunk >= found.chunk and shipper.unsaved_since
        )
        shipped_until = min([found.archive_until, *backlog])
        until = max(until or shipped_until, shipped_until)
    return None if until is None else _at_least_a_second(evidence.now - until)


def _may_be_a_rescue(evidence: Evidence, snapshots: Snapshots) -> bool:
    """A rescue or a replay is made without a quorum, and its writes are older than its name."""
    newest = snapshots.newest
    quorum_at = evidence.roster.confirmed_at
    return newest is not None and (quorum_at is None or quorum_at < (newest.taken_at or newest.stored_at))


def _since_snapshot(evidence: Evidence, statuses: Sequence[MemberStatus], snapshots: Snapshots) -> timedelta | None:
    """Return the age of the newest snapshot, unless it has everything. It has more only after a rollback.

    Changes to leases and users raise no revision. They show in the raft index, once an agent has read the manifest.
    """
    newest = snapshots.newest
    if newest is None or newest.revision != max(status.revision for status in statuses):
        return _age_of_snapshot(evidence, snapshots)
    indexes = [
        view.snapshot.raft_index for view in evidence.views if view.snapshot and view.snapshot.name == newest.name
    ]
    written = any(status.applied_index > at for status in statuses for at in indexes)
    return _age_of_snapshot(evidence, snapshots) if written else _all_saved(statuses)


def _age_of_snapshot(evidence: Evidence, snapshots: Snapshots) -> timedelta | None:
    """Return the age of the newest snapshot. Without one, that of the generation, unless older writes are at risk."""
    if (newest := snapshots.newest) is not None:
        return _at_least_a_second(evidence.now - min(newest.stored_at, newest.taken_at or newest.stored_at))
    created_at = evidence.facts.generation.created_at if evidence.facts.generation else None
    return None if created_at is None or snapshots.lacks_start else _at_least_a_second(evidence.now - created_at)


def _all_saved(statuses: Sequence[MemberStatus]) -> timedelta:
    """Return the loss if a backup has all that these members have. Only the leader knows of the very last write."""
    return timedelta(seconds=0 if any(status.leads for status in statuses) else 1)


def _unsaved_since(known: Sequence[tuple[AgentView, Shipper]], now: datetime, before: LogArchive | None) -> datetime:
    """Return the earliest time that an agent names. The previous summary counts too: a shipper may hang.

    A standby names none until it misses an entry. The last time at which the archive was seen complete then counts.
    """
    times = [shipper.unsaved_since for _, shipper in known]
    if not any(times):
        times.append(max((shipper.saved_at for _, shipper in known if shipper.saved_at), default=None))
    if before is not None and before.chunk == known[0][1].chunk:
        times.append(before.unsaved_since)
    return min([*filter(None, times), now])


def _since_chunk(known: Sequence[tuple[AgentView, Shipper]], archive: LogArchive, evidence: Evidence) -> timedelta:
    """Return the loss at the time of the views. Chunks have followed since, unless the views are outdated.

    A write that is in no chunk yet may have waited for a whole interval.
    """
    at = max(view.at for view, _ in known)
    at = at if evidence.now - at <= 2 * evidence.policy.loop_interval else evidence.now
    return _at_least_a_second(max(at - (archive.unsaved_since or at), evidence.policy.archive_interval))


def _at_least_a_second(length: timedelta) -> timedelta:
    """0 means that nothing would be lost, so clock skew must not lead to it."""
    return max(length, timedelta(seconds=1))


def _seconds(length: timedelta | None) -> int | None:
    return None if length is None else ceil(length.total_seconds())
