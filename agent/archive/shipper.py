"""Ships the local member's committed raft entries to the bucket, or stands by while another agent does.

No lock or election chooses the shipper. Every agent begins as one. Each chunk number is written once, so all but one
agent lose a write, and stand by. A standby takes over when entries that it has applied stay out of the archive.

Every chunk is read together with the entry before it, which must be the archive's last:

    the local member                  means                    next chunk
    has that entry                    all is well              the entries after it
    has another entry there           a rollback               a new series
    has not applied that far          it lags, or a rollback   none; a new series if it is up to date
    will never have that entry        a gap                    none; a new series if no other agent continues
    has another cluster version       an upgrade or downgrade  a new series

If that entry is empty, those before it are compared too (`divergence`).

The rule `take-snapshot` gives a new series its snapshot. A generation's first series begins together with its first
snapshot, on the agent that takes it. So the archive is up to date at the moment when that snapshot is stored.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from agent.archive.continuation import continuation
from agent.archive.divergence import diverges_before
from agent.archive.search import archive_end
from agent.interfaces import ChunkStore, Clock, Etcd, RaftLog
from agent.model.bucket.log_archive import (
    Assignment,
    Chunk,
    ChunkHeader,
    CommittedEntries,
    Continuation,
    NotInLog,
    Series,
    Shipping,
    ShippingState,
    can_be_archived,
    check_every,
)
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.members import LogEnd
from agent.model.etcd.versions import minor_of, version_needed
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import InstanceId
from agent.model.known import Unknown, UnknownReason, known_or

log = logging.getLogger("agent.archive")

CHUNK_BYTES = 4 << 20
"""A chunk ends with the entry that reaches this size, uncompressed."""

TAKEOVER_AFTER = timedelta(seconds=1.5)
TAKEOVER_STAGGER = timedelta(seconds=0.5)
"""A standby waits the interval, `TAKEOVER_AFTER`, and this for each voter before it in the snapshot order."""

WAITS_TO_TAKE_OVER = 2
"""A standby notes what it has applied after one wait, and misses it in the archive after the next."""

TRUST_END_FOR = timedelta(seconds=10)
"""After this, the archive's end is listed again: the next chunk may have been written and have expired meanwhile."""

FIRST_RETRY = timedelta(seconds=0.5)
LONGEST_RETRY = timedelta(seconds=2)
LONGEST_RETRY_IF_DENIED = timedelta(minutes=5)


@dataclass(slots=True)
class _Progress:
    """What the shipper knows about one generation's archive. It is lost with the process, and read again."""

    ships: bool = True  # False: it stands by
    number: int = 0  # of the newest chunk
    header: ChunkHeader | None = None  # of the newest chunk that is not damaged
    confirmed_at: datetime | None = None  # when that chunk was last known to be the newest
    saved_at: datetime | None = None  # the archive has every write from before this time
    is_behind: bool = False  # later writes may be missing from it
    awaited_index: int | None = None  # a standby expects this entry in the archive at its next step
    awaited_since: datetime | None = None  # when it had applied that entry
    why_new: str = ""  # the reason for the series that is about to begin
    stalled_since: datetime | None = None  # since when this agent has tried to continue the newest chunk
    is_lacking: bool = False  # an earlier step found that the local raft log lacks the archive's last entry
    doubts_end: bool = False  # the last listing showed fewer chunks than expected
    is_own: bool = False  # this shipper has written the newest chunk since it last listed the archive
    is_past_3_4: bool = False  # by the cluster's version
    continuation: Continuation | None = None
    checked_at: datetime | None = None  # when that check was last tried

    def note_saved(self, job: Assignment, at: datetime | None) -> None:
        """The archive has what the member had at that time. A member that is cut off or frozen may lack writes."""
        if job.is_current:
            self.saved_at = at
        elif at is not None and job.current_at is not None:
            self.saved_at = min(at, job.current_at)


class Shipper:
    """`agent.interfaces.LogShipper`. One thread calls `step`. The loop's thread uses `assignment` and `state`."""

    def __init__(
        self, me: InstanceId, interval: timedelta, store: ChunkStore, etcd: Etcd, raft_log: RaftLog, clock: Clock
    ) -> None:
        self._me = me
        self._interval = interval
        self._store = store
        self._etcd = etcd
        self._log = raft_log
        self._clock = clock
        self.assignment: Assignment | None = None
        self._generation = 0
        self._progress = _Progress()
        self._state = Shipping(ShippingState.WAITING)
        self._retry = FIRST_RETRY
        self._supported_since = clock.wall()  # earlier entries may come from etcd 3.4

    def state(self) -> Shipping:
        return self._state

    def step(self) -> timedelta:
        """Write at most one chunk, and return the pause before the next step."""
        job = self.assignment
        began = self._clock.now()
        if job is None:
            self._generation, self._state = 0, Shipping(ShippingState.WAITING)
            return FIRST_RETRY
        if job.generation != self._generation:
            self._generation, self._progress = job.generation, _Progress()

        try:
            if not self._is_supported(job):
                self._supported_since, self._state = self._clock.wall(), Shipping(ShippingState.UNSUPPORTED)
                return LONGEST_RETRY
            pause = self._ship(job, began) if self._progress.ships else self._stand_by(job, began)
        except (Unavailable, Refused) as trouble:
            return self._after_failure(trouble.unknown)

        self._retry = FIRST_RETRY
        role = ShippingState.SHIPPING if self._progress.ships else ShippingState.STANDBY
        if self._progress.ships:
            self._check_chunks(job, began)

        self._publish(role if self._progress.header else ShippingState.WAITING)
        return max(timedelta(0), pause - (self._clock.now() - began))

    def finish(self, job: Assignment) -> bool:
        """Ship all that the member has applied, after the last step. Return False if the archive may still lack some.

        A standby does this too: if all instances shut down, its member may be the last to stop. No series begins,
        because no snapshot would follow. Raise a CallError at the first failure.
        """
        if job.generation != self._generation:
            self._generation, self._progress = job.generation, _Progress()
        if self._state.state is ShippingState.DENIED or not self._is_supported(job):
            return True  # the archive is off

        status = try_read(partial(self._status, job))  # at a shutdown, etcd has stopped already
        applied, revision = (
            self._log.applied() if isinstance(status, Unknown) else (_applied(status), _revision(status))
        )
        progress = self._progress
        now = self._clock.now()
        at = self._clock.wall()
        if (progress.header is None or progress.header.end.index < applied.index) and not self._read_end(job, now):
            return False

        while (last := progress.header) is not None and last.end.index < applied.index:
            found = self._log.read(last.end.index, applied, CHUNK_BYTES)
            if not isinstance(found, CommittedEntries) or self._was_rolled_back(last, found):
                return False
            if not _same_minor(self._needed(job.etcd_version), last):
                return False
            reached = revision if found.end.index == applied.index else last.revision
            self._put(self._chunk(job, last.series, replace(found, entries=found.entries[1:]), reached, at), now)

        return last is not None

    def _check_chunks(self, job: Assignment, now: datetime) -> None:
        """Check that the bucket still has what was shipped after the newest snapshot, if that is due."""
        progress = self._progress
        base = job.snapshot
        end = self._progress.header
        every = check_every(base, end, self._interval, self._clock.wall())
        progress.checked_at = progress.checked_at or now
        if base is None or end is None or every is None or now - progress.checked_at < every:
            return
        progress.checked_at = now
        found = try_read(partial(continuation, self._store, base, end, progress.continuation))
        progress.continuation = known_or(found, progress.continuation)

    def _is_supported(self, job: Assignment) -> bool:
        """Return whether no member is known to run etcd 3.4. A cluster that has left it cannot return to it.

        A new cluster has no version until all its members have answered, and its archive may begin before that.
        """
        progress = self._progress
        if not can_be_archived(job.etcd_version):
            return False
        if progress.is_past_3_4:
            return True
        version = self._log.cluster_version() or ""
        progress.is_past_3_4 = (minor_of(version) or (0, 0)) > (3, 4)
        return can_be_archived(version)

    def _needed(self, running: str) -> str:
        """Return the version that can replay the entries of this moment. An unreadable database changes nothing."""
        try:
            return version_needed(running, self._log.cluster_version())
        except Unavailable:
            return running if self._progress.header is None else self._progress.header.series.etcd_version

    def _after_failure(self, trouble: Unknown) -> timedelta:
        denied = trouble.why is UnknownReason.DENIED
        self._progress.confirmed_at = None  # a write may have taken effect
        self._publish(ShippingState.DENIED if denied else ShippingState.FAILING, trouble)
        pause = min(self._retry, LONGEST_RETRY_IF_DENIED if denied else LONGEST_RETRY)
        self._retry = 2 * pause
        return pause

    def _publish(self, state: ShippingState, trouble: Unknown | None = None) -> None:
        progress = self._progress
        saved_at = progress.saved_at
        if saved_at is None and progress.header is not None:  # it has not caught up since the agent's start
            saved_at = self._monotonic(progress.header.at)
        unsaved_since = saved_at if progress.is_behind else None
        self._state = Shipping(state, progress.header, unsaved_since, trouble, progress.continuation, saved_at)

    def _monotonic(self, wall: datetime) -> datetime:
        return self._clock.now() - (self._clock.wall() - wall)

    def _status(self, job: Assignment) -> MemberStatus:
        """Return the local etcd's status. If etcd refuses it, that must not pass for a denial by the bucket."""
        try:
            status = self._etcd.status(job.endpoint)
        except Refused as refused:
            raise Unavailable(UnknownReason.OURS, str(refused)) from refused
        if status.cluster_id != job.cluster_id or not can_be_archived(status.version):
            raise Unavailable(UnknownReason.FAILED, "another etcd answers than in the last round")
        return status

    # ---- standing by -------------------------------------------------------------------------------------------------

    def _stand_by(self, job: Assignment, now: datetime) -> timedelta:
        """Take over unless the archive has what was applied at the last step. An idle cluster costs no request."""
        progress = self._progress
        pause = self._standby_wait(job.turn)
        assert progress.header is not None, "an agent stands by for the writer of a chunk"
        if progress.awaited_index is None and job.applied_index == progress.header.end.index:
            progress.note_saved(job, now)
            return pause

        applied = self._status(job).applied_index
        if progress.awaited_index is not None:
            progress.is_behind = True
            if now - (progress.awaited_since or now) > WAITS_TO_TAKE_OVER * pause:
                progress.awaited_index = applied  # an outage delayed this check, and later entries are overdue too
            header = self._follow(progress.header, progress.awaited_index)
            if header.end.index < progress.awaited_index or applied < progress.header.end.index:
                progress.ships, progress.confirmed_at, progress.awaited_index = True, None, None
                return timedelta(0)
            self._note(header.number, header)
            progress.note_saved(job, progress.awaited_since)
            progress.is_behind = False

        progress.awaited_index = None if applied == progress.header.end.index else applied
        progress.awaited_since = now
        return pause

    def _standby_wait(self, turn: int) -> timedelta:
        return self._interval + TAKEOVER_AFTER + turn * TAKEOVER_STAGGER

    def _follow(self, header: ChunkHeader, index: int) -> ChunkHeader:
        """Return a chunk that reaches this entry, or else the newest. It skips chunks, as each is a request.

        A false 404 only begins a takeover, which lists the archive's end.
        """
        stride = 4
        while stride and header.end.index < index:
            found = self._store.header(header.generation, header.number + stride, trust_404=True)
            header, stride = (found, stride + 1) if isinstance(found, ChunkHeader) else (header, stride // 2)
        return header

    def _note(self, number: int, header: ChunkHeader | None) -> None:
        progress = self._progress
        if number != progress.number:
            progress.stalled_since, progress.is_lacking = None, False
        progress.number, progress.header = number, header

    # ---- shipping ----------------------------------------------------------------------------------------------------

    def _ship(self, job: Assignment, now: datetime) -> timedelta:
        progress = self._progress
        if self._has_nothing_to_ship(job):
            progress.note_saved(job, now)
            progress.is_behind, progress.stalled_since = False, None
            progress.ships = progress.header is not None and progress.header.instance == self._me
            return self._interval

        progress.is_behind = True
        progress.stalled_since = progress.stalled_since or now
        is_trusted = progress.confirmed_at is not None and now - progress.confirmed_at <= TRUST_END_FOR
        if not is_trusted and not self._read_end(job, now):
            return self._standby_wait(turn=0)

        status = self._status(job)
        chunk = self._next_chunk(job, status, now) if progress.ships else None
        if chunk is not None:
            continued = progress.header or job.start
            leaves_a_backlog = chunk.header.end.index < status.applied_index
            if leaves_a_backlog and progress.saved_at is None and continued is not None:
                progress.saved_at = self._monotonic(continued.at)  # the backlog is older than this chunk
            self._put(chunk, now)

        header = progress.header
        if not progress.ships or (chunk is None and header is not None and header.instance != self._me):
            progress.ships, progress.is_behind = False, False
            progress.awaited_index, progress.awaited_since = status.applied_index, now
            return self._standby_wait(job.turn)
        if header is not None and header.end.index >= status.applied_index:
            progress.note_saved(job, now)
            progress.is_behind = chunk is not None
            return self._interval

        return min(self._interval, FIRST_RETRY) if chunk is None else timedelta(0)

    def _read_end(self, job: Assignment, now: datetime) -> bool:
        """Note the archive's end. Stand by if another agent has taken over, as after losing a number to it.

        If the newest chunks may have been deleted, return False once. Another agent may be about to write the number
        after them, and two agents that write different numbers would never notice each other.
        """
        progress = self._progress
        end = archive_end(self._store, job.generation)
        expected = progress.number or int(job.snapshot is not None and job.begun is None)
        progress.doubts_end = not progress.doubts_end and (0 if end is None else end.newest.number) < expected
        if progress.doubts_end:
            return False

        wrote_last = progress.header is not None and progress.header.instance == self._me
        self._note(*((0, None) if end is None else (end.newest.number, end.header)))
        progress.confirmed_at = now
        progress.is_own = False
        if wrote_last and progress.header is not None and progress.header.instance != self._me:
            progress.ships = False

        return True

    def _has_nothing_to_ship(self, job: Assignment) -> bool:
        """Return whether the raft log ends where the archive does. It costs one small read of a file."""
        header = self._progress.header
        if header is None:
            return False
        unchanged = job.applied_index <= header.end.index and _same_minor(self._needed(job.etcd_version), header)
        return unchanged and self._log.ends_with(header.end.index, header.digest)

    def _put(self, chunk: Chunk, now: datetime) -> None:
        """Write the chunk. If another agent's has its number, stand by for that agent."""
        header = chunk.header
        stored = header if self._store.put(chunk) else self._store.header(header.generation, header.number)
        if not isinstance(stored, ChunkHeader):
            raise Unavailable(UnknownReason.FAILED, f"{header} exists, and cannot be read")
        if stored == header and header.number == header.series.first_chunk > 1:
            why = self._progress.why_new
            log.warning(
                "the log archive starts from scratch at entry %d, and needs a snapshot: %s", header.end.index, why
            )
        self._note(stored.number, stored)
        self._progress.is_own = stored == header
        self._progress.confirmed_at, self._progress.ships = now, stored.instance == self._me

    def _next_chunk(self, job: Assignment, status: MemberStatus, now: datetime) -> Chunk | None:
        """Return the chunk to write now, by the table above."""
        last = self._progress.header
        at = self._clock.wall()
        if last is None:
            return self._first_chunk(job, status, at)
        if status.applied_index < last.end.index:
            status = self._up_to_date(job)
            rolled_back = status.applied_index < last.end.index
            return self._new_series(job, "the disks were rolled back", rolled_back=True) if rolled_back else None

        found = self._log.read(last.end.index, _applied(status), CHUNK_BYTES)
        if isinstance(found, NotInLog):
            return self._after_gap(job, last, status, now)
        if found is not None and self._was_rolled_back(last, found):
            return self._new_series(job, "the disks were rolled back", rolled_back=True)
        if found is not None and not _same_minor(version := self._needed(status.version), last):
            return self._new_series(job, f"etcd {version} follows {last.series.etcd_version}")
        if found is None or len(found.entries) == 1:
            return None

        revision = _revision(status) if found.end.index == status.applied_index else last.revision
        return self._chunk(job, last.series, replace(found, entries=found.entries[1:]), revision, at)

    def _was_rolled_back(self, last: ChunkHeader, found: CommittedEntries) -> bool:
        """Return whether these entries, which begin at the archive's last index, belong to another history."""
        if found.first_digest != last.digest:
            return True
        return not self._progress.is_own and diverges_before(last, self._store, self._log, found.end)

    def _first_chunk(self, job: Assignment, status: MemberStatus, at: datetime) -> Chunk | None:
        """Begin the archive at a recent snapshot if possible, so that it needs no snapshot of its own."""
        if self._progress.number:
            return self._new_series(job, "its newest chunks are damaged", rolled_back=True)  # they may hide one
        if job.snapshot is None and job.begun is None:
            return None

        start = job.start
        version = self._needed(status.version)
        if start is None or start.at < self._supported_since.replace(microsecond=0):
            return self._new_series(job, "it is the generation's first")

        fits = start == job.begun or minor_of(start.etcd_version) == minor_of(version)
        found = self._log.read(start.index, _applied(status), 0) if fits else NotInLog()
        if isinstance(found, NotInLog):
            return self._new_series(job, "it is the generation's first")
        if found is None:
            return None

        return self._chunk(job, Series(1, found.end.index, job.cluster_id, version), found, 0, at)

    def _after_gap(self, job: Assignment, last: ChunkHeader, status: MemberStatus, now: datetime) -> Chunk | None:
        """Begin a series once every other agent could have shipped what the local raft log lacks. Until then stand by.

        After a long outage of S3 each standby takes over at its next retry, so one wait is enough.
        """
        progress = self._progress
        if status.applied_index == last.end.index:
            progress.ships = False
            return None
        slowest_takeover = WAITS_TO_TAKE_OVER * self._standby_wait(turn=job.voters - 1) + LONGEST_RETRY
        others_had_time = progress.is_lacking and now - (progress.stalled_since or now) >= slowest_takeover
        if job.voters > 1 and not others_had_time:
            progress.ships, progress.is_lacking = False, True
            return None
        return self._new_series(job, f"no raft log has entry {last.end.index} any more")

    def _up_to_date(self, job: Assignment) -> MemberStatus:
        """Return the status after a linearizable read: the member has applied all that was committed before it."""
        try:
            self._etcd.membership(job.endpoint)
        except (Unavailable, Refused) as trouble:
            raise Unavailable(UnknownReason.FAILED, f"the local member is not up to date: {trouble}") from trouble
        return self._status(job)

    def _new_series(self, job: Assignment, why: str, *, rolled_back: bool = False) -> Chunk | None:
        """Return a chunk with the last applied entry. Only a member that reaches the quorum may begin a series."""
        status = self._up_to_date(job)
        last = self._progress.header
        at = self._clock.wall()
        found = self._log.read(status.applied_index, _applied(status), 0)
        if not isinstance(found, CommittedEntries):
            return None  # the next write brings one

        earlier = None if last is None else last.series.rolled_back_at
        rolled_back_at = at.replace(microsecond=0) if rolled_back else earlier
        version = self._needed(status.version)
        series = Series(self._progress.number + 1, found.end.index, job.cluster_id, version, rolled_back_at)
        self._progress.why_new = why
        return self._chunk(job, series, found, _revision(status), at)

    def _chunk(self, job: Assignment, series: Series, found: CommittedEntries, revision: int, at: datetime) -> Chunk:
        number = self._progress.number + 1
        first_index = found.end.index - len(found.entries) + 1
        return Chunk(
            ChunkHeader(
                job.generation, number, series, first_index, found.end, found.last_digest, revision, at, self._me
            ),
            found.entries,
        )


def _same_minor(version: str, header: ChunkHeader) -> bool:
    return minor_of(version) == minor_of(header.series.etcd_version)


def _applied(status: MemberStatus) -> LogEnd:
    return LogEnd(status.raft_term, status.applied_index)


def _revision(status: MemberStatus) -> int:
    """Return a revision that the applied entries have reached. Status may count one entry that is being applied."""
    return status.revision - status.has_unapplied
