"""Works out how many seconds of writes would be lost with all disks, and the state of the cluster's log archive.

The result is the line `at risk` of `status`: the cluster's recovery point.

No single agent knows that figure. Each agent has a *shipper*, whose state is in its view. One shipper writes the
chunks. The others *stand by*, and know only which entries they have found missing. An agent whose member is cut off may
still say that it ships, and an agent whose member is frozen or stalled finds nothing to ship. So only the agents of
working voters that reach the quorum count. Those of them that know the highest chunk are called *informed*.

`loss` goes through the cases, from the one with the least knowledge to the usual one, in which the log archive is a
moment behind the members.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from math import ceil

from agent.model.bucket.log_archive import ShippingState as State
from agent.model.etcd.cluster import MemberStatus
from agent.summary.evidence import Evidence
from agent.summary.problems.replaced_members import is_replaced
from agent.summary.values import LogArchive, Snapshots
from agent.summary.views import AgentView, Restorable, Shipper

PRECEDENCE = (State.SHIPPING, State.DENIED, State.UNSUPPORTED, State.FAILING, State.STANDBY, State.WAITING, State.OFF)
"""The archive's state is the first of these that an informed agent has.

One agent that ships is enough, so `SHIPPING` comes first. Without one, an agent's trouble comes before the states of
the agents that merely do not ship.
"""

UNUSED = (State.OFF, State.UNSUPPORTED, State.DENIED)
"""The states in which the archive is not expected to work. They are no problem."""

RESTORABLE_FOR = timedelta(seconds=30)
"""How long `Facts.restorable` counts. Without a quorum it is read every few seconds: an older read may be of an earlier
outage."""

# Why a log archive that ships cannot be replayed.
NO_SNAPSHOT = "its writes can be restored only after the next snapshot"
LACKS_CHUNKS = "chunks are missing from the bucket, so it needs a new snapshot"


@dataclass(frozen=True, slots=True)
class Loss:
    """What would be lost if all disks were lost now."""

    seconds: int | None  # of writes; None: unknown
    archive: LogArchive | None  # None: no voter's agent reports on it
    is_protected: bool | None = None  # whether new writes are backed up (`Backups.protected`); None: unknown
    saved_until: datetime | None = None  # the start of those seconds; set only without a quorum
    is_saved_by_archive_alone: bool = False  # the generation has no snapshot, and `saved_until` is the log archive's


_Informed = Sequence[tuple[AgentView, Shipper]]
"""The agents that know the highest chunk, each with its shipper. They all know the same chunk."""


def loss(
    evidence: Evidence,
    voters: Collection[str],
    statuses: Sequence[MemberStatus],
    snapshots: Snapshots | None,
    before: LogArchive | None,
) -> Loss:
    """Return what would be lost now.

    `voters` has the instances of the working voters. `statuses` has the members' answers to Status. The caller leaves
    it empty without a quorum, because a silent member may then have later writes than any that answers. `before` is
    the log archive of the previous summary.
    """
    views = [view for view in _on_own_clock(evidence) if view.instance in voters and view.quorum]
    informed = _best_informed(views, evidence)
    archive = _archive(informed, evidence)

    # 1. The members serve another cluster than the newest record names, so no recovery would restore their writes.
    serves_unrecorded_data = bool(statuses) and (is_replaced(evidence) or evidence.roster.is_unrecorded)
    if serves_unrecorded_data:
        return Loss(None, archive, is_protected=False)

    # 2. Nothing is known: the snapshots have not been listed, or the members that serve may not be theirs. Until the
    # newest generation has formed, only an identity file tells its members from those that it replaces.
    head = evidence.facts.generation
    is_forming = head is not None and head.exists and not head.formed
    may_be_replaced = bool(statuses) and is_forming and evidence.roster.generation is None
    if snapshots is None or may_be_replaced:
        return Loss(None, archive)

    # 3. Without a quorum, only the bucket shows until when the writes are saved.
    if not statuses:
        age = _without_quorum(evidence, snapshots)
        if age is None:
            return Loss(None, archive)
        is_alone = snapshots.newest is None and _recent_restorable(evidence, snapshots) is not None
        return Loss(_seconds(age), archive, saved_until=evidence.now - age, is_saved_by_archive_alone=is_alone)

    # 4. The log archive adds nothing: there is nothing to replay it on, no agent reports on it, or it is unused.
    # Without a snapshot, `since_snapshot` counts from the generation's start.
    since_snapshot = _since_snapshot(evidence, statuses, snapshots)
    has_base = snapshots.newest is not None or _is_replayable_from_start(views, archive)
    if not has_base or since_snapshot is None:
        waiting = None if archive is None else _waiting(archive, NO_SNAPSHOT)
        return Loss(_seconds(since_snapshot), waiting, is_protected=False)
    if archive is None:
        return Loss(_seconds(since_snapshot), None)
    # If the archive is not expected to work, snapshots are all the backup that there is, and they count as protection.
    if archive.state in UNUSED:
        return Loss(_seconds(since_snapshot), archive, is_protected=True)

    # 5. The log archive should work, but its chunks cannot be replayed. Only the snapshot counts.
    _, shipper = informed[0]  # there is one, because `archive` is not None; all informed agents know the same chunk
    if gap := _why_not_replayable(views, shipper):
        return _with_backlog(since_snapshot, _waiting(archive, gap), evidence, before)

    # 6. The log archive ends with the members' last entry.
    has_every_entry = shipper.last_index == max(status.applied_index for status in statuses)
    if has_every_entry:
        return Loss(_seconds(_all_saved(statuses)), archive, is_protected=True)

    # 7. The log archive trails the members. The later of the snapshot and the last chunk limits the loss.
    archive = replace(archive, unsaved_since=_unsaved_since(informed, evidence.now, before))
    since_chunk = _since_chunk(informed, archive, evidence)
    return _with_backlog(min(since_snapshot, since_chunk), archive, evidence, before)


def _is_replayable_from_start(views: Sequence[AgentView], archive: LogArchive | None) -> bool:
    """Return whether a recovery would replay the log archive, although the generation has no snapshot."""
    is_in_use = archive is not None and archive.state not in UNUSED
    continues_start = all(view.shipper is not None and view.shipper.continues_snapshot for view in views)
    return is_in_use and continues_start


def _why_not_replayable(views: Sequence[AgentView], newest: Shipper) -> str:
    """Return why the newest series of chunks cannot be replayed on a snapshot, or "" if it can."""
    # The agents may know different things of the same series. Only the one that ships checks for missing chunks, so a
    # single `lacks_chunks` outweighs what the others say.
    shippers = [view.shipper for view in views if view.shipper.series == newest.series]
    if any(shipper.lacks_chunks for shipper in shippers):
        return LACKS_CHUNKS
    return "" if any(shipper.continues_snapshot for shipper in shippers) else NO_SNAPSHOT


def _waiting(archive: LogArchive, why: str) -> LogArchive:
    """Return the archive with the state `waiting` in place of `shipping`, for chunks that cannot be replayed."""
    return replace(archive, state=State.WAITING, why=why) if archive.state is State.SHIPPING else archive


def _with_backlog(lost: timedelta, archive: LogArchive, evidence: Evidence, before: LogArchive | None) -> Loss:
    """Return the `Loss` of `lost` seconds, for a log archive that does not have every write in a usable form.

    An archive that ships is *behind* if `lost` is above `archive_overdue_after`. Any other is behind with any loss.
    Only an archive that ships and is not behind protects new writes. `behind_since` carries over between summaries.
    """
    is_shipping = archive.state is State.SHIPPING
    is_behind = lost > (evidence.policy.archive_overdue_after if is_shipping else timedelta(0))
    if is_behind:
        behind_since = None if before is None else before.behind_since
        archive = replace(archive, behind_since=behind_since or evidence.now)
    return Loss(_seconds(lost), archive, is_protected=is_shipping and not is_behind)


def _on_own_clock(evidence: Evidence) -> Iterator[AgentView]:
    """Yield the views, with the round's and the shipper's times converted to this agent's clock."""
    for view in evidence.views:
        shipper = view.shipper
        ahead = evidence.agents[view.instance].clock_ahead
        since, saved_at = (at and at - ahead for at in (shipper.unsaved_since, shipper.saved_at))
        yield replace(view, at=view.at - ahead, shipper=replace(shipper, unsaved_since=since, saved_at=saved_at))


def _best_informed(views: Sequence[AgentView], evidence: Evidence) -> _Informed:
    """Return the agents that know the highest chunk of the newest generation."""
    generation = evidence.facts.generation.number if evidence.facts.generation else 0
    # A shipper that knows no chunk has generation 0. Its state still counts while no agent knows a chunk.
    current = [(view, view.shipper) for view in views if view.shipper.generation in (0, generation)]
    highest = max((shipper.chunk for _, shipper in current), default=0)
    return [(view, shipper) for view, shipper in current if shipper.chunk == highest]


def _archive(informed: _Informed, evidence: Evidence) -> LogArchive | None:
    """Return the cluster's log archive, by the agent whose state is first in `PRECEDENCE`. None: there is no agent."""
    ranked = ((state, view, shipper) for state in PRECEDENCE for view, shipper in informed if shipper.state == state)
    first = next(ranked, None)
    if first is None:
        return None
    state, view, shipper = first

    # If all agents stand by, the cluster is idle, and one of them ships the next write.
    shown = State.SHIPPING if state is State.STANDBY else state
    # A role that was never allowed to write chunks just does not use the archive. But if there is a chunk, the role has
    # lost a permission that it had, and that is a failure.
    has_lost_access = state is State.DENIED and shipper.has_lost_access
    if has_lost_access:
        shown = State.FAILING

    needs_statements = shown is State.DENIED and shipper.lacks_statements
    return LogArchive(
        state=shown,
        instance=view.instance if state in (State.SHIPPING, State.FAILING) else None,
        why=shipper.trouble,
        missing_statements=evidence.archive_statements if needs_statements else (),
        chunk=shipper.chunk,
        has_lost_access=has_lost_access,
    )


def _without_quorum(evidence: Evidence, snapshots: Snapshots) -> timedelta | None:
    """Return the age of the last write in the bucket, or None if it is unknown.

    It is never 0, because a silent member may have later writes.
    """
    # Without a recent read of what a recovery would restore, only the newest snapshot's time is known.
    restorable = _recent_restorable(evidence, snapshots)
    if restorable is None:
        is_unknown = _may_be_a_rescue(evidence, snapshots) or _may_be_in_archive_alone(evidence, snapshots)
        return None if is_unknown else _age_of_snapshot(evidence, snapshots)

    # No agent reaches a quorum, so the shippers of all views count here.
    shippers = [view.shipper for view in _on_own_clock(evidence) if view.shipper.generation == restorable.generation]
    saved_until = restorable.snapshot_until
    archive_until = restorable.archive_until
    if archive_until is not None and not any(shipper.lacks_chunks for shipper in shippers):
        # The last chunk may be part of a backlog, and hold much older writes than its time suggests. A shipper that
        # knows that chunk says since when writes are still missing, and the archive counts only up to that time.
        backlog = (
            shipper.unsaved_since for shipper in shippers if shipper.chunk >= restorable.chunk and shipper.unsaved_since
        )
        shipped_until = min([archive_until, *backlog])
        # The snapshot and the archive each have all writes before their time, so the later time holds.
        saved_until = max(saved_until or shipped_until, shipped_until)

    return None if saved_until is None else _at_least_a_second(evidence.now - saved_until)


def _recent_restorable(evidence: Evidence, snapshots: Snapshots) -> Restorable | None:
    """Return how far a recovery of this generation would reach, or None if no recent read says so."""
    restorable = evidence.facts.restorable
    if restorable is None or restorable.generation != snapshots.generation:
        return None
    return restorable if evidence.now - restorable.read_at <= RESTORABLE_FOR else None


def _may_be_in_archive_alone(evidence: Evidence, snapshots: Snapshots) -> bool:
    """Return whether the generation has no snapshot, but an agent knows chunks that continue its start."""
    shippers = (view.shipper for view in evidence.views if view.shipper is not None)
    has_chunks = any(shipper.generation == snapshots.generation and shipper.continues_snapshot for shipper in shippers)
    return snapshots.newest is None and has_chunks


def _may_be_a_rescue(evidence: Evidence, snapshots: Snapshots) -> bool:
    """Return whether the newest snapshot may have been made after the quorum was lost, by a rescue or a replay.

    The time in its name is then that of its making, and its last write may be much older. This is ruled out only if a
    quorum has answered this agent since the snapshot was taken.
    """
    newest = snapshots.newest
    quorum_at = evidence.roster.confirmed_at
    return newest is not None and (quorum_at is None or quorum_at < (newest.taken_at or newest.stored_at))


def _since_snapshot(evidence: Evidence, statuses: Sequence[MemberStatus], snapshots: Snapshots) -> timedelta | None:
    """Return for how long no snapshot has saved the writes: the newest one's age, unless it has everything."""
    # Only an equal revision shows that the snapshot has everything. A higher one is of a history that was rolled back.
    newest = snapshots.newest
    if newest is None or newest.revision != max(status.revision for status in statuses):
        return _age_of_snapshot(evidence, snapshots)

    # Changes to leases and users raise no revision. They show in the raft index, once an agent has read the manifest.
    snapshot_indexes = [
        view.snapshot.raft_index for view in evidence.views if view.snapshot and view.snapshot.name == newest.name
    ]
    has_later_entries = any(status.applied_index > index for status in statuses for index in snapshot_indexes)
    return _age_of_snapshot(evidence, snapshots) if has_later_entries else _all_saved(statuses)


def _age_of_snapshot(evidence: Evidence, snapshots: Snapshots) -> timedelta | None:
    """Return the age of the newest snapshot or, without one, of the generation. None: it is unknown."""
    if (newest := snapshots.newest) is not None:
        # `taken_at` is by an instance's clock, which may be ahead. So use the earlier of it and S3's time.
        return _at_least_a_second(evidence.now - min(newest.stored_at, newest.taken_at or newest.stored_at))

    # If no snapshot has the data that the generation began with, writes from before it are at risk too.
    created_at = evidence.facts.generation.created_at if evidence.facts.generation else None
    return None if created_at is None or snapshots.lacks_start else _at_least_a_second(evidence.now - created_at)


def _all_saved(statuses: Sequence[MemberStatus]) -> timedelta:
    """Return the loss if a backup has all that these members have.

    It is 0 only if the leader has answered, because only the leader knows of the very last write.
    """
    return timedelta(seconds=0 if any(status.leads for status in statuses) else 1)


def _unsaved_since(informed: _Informed, now: datetime, before: LogArchive | None) -> datetime:
    """Return since when writes may be in no chunk: the earliest time that an agent names."""
    times = [shipper.unsaved_since for _, shipper in informed]

    # An agent that stands by has no `unsaved_since` until it misses an entry. If no agent has one, count from the
    # latest time at which an agent has seen the archive complete (`saved_at`).
    if not any(times):
        times.append(max((shipper.saved_at for _, shipper in informed if shipper.saved_at), default=None))

    # A shipper that hangs keeps its last state, and must not hide the growing backlog. So the time in the previous
    # summary stands until there is a new chunk.
    _, best_shipper = informed[0]
    if before is not None and before.chunk == best_shipper.chunk:
        times.append(before.unsaved_since)

    return min([*filter(None, times), now])


def _since_chunk(informed: _Informed, archive: LogArchive, evidence: Evidence) -> timedelta:
    """Return for how long no chunk has saved the writes."""
    # A view is as old as its round, and further chunks have been shipped since. So measure at the time of the newest
    # view, not now. But if that view has missed two rounds, nothing shows that shipping goes on: let the figure grow.
    viewed_at = max(view.at for view, _ in informed)
    measured_at = viewed_at if evidence.now - viewed_at <= 2 * evidence.policy.loop_interval else evidence.now
    backlog = measured_at - (archive.unsaved_since or measured_at)

    # A write that is in no chunk yet may have waited for a whole interval.
    return _at_least_a_second(max(backlog, evidence.policy.archive_interval))


def _at_least_a_second(length: timedelta) -> timedelta:
    """Return at least 1 s. A figure of 0 says that nothing would be lost, and clock skew must not cause that."""
    return max(length, timedelta(seconds=1))


def _seconds(length: timedelta | None) -> int | None:
    return None if length is None else ceil(length.total_seconds())
