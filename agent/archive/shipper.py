"""Ships the local member's committed raft entries to the bucket, or stands by while another agent does.

No lock or election chooses the shipper. Every agent begins as one. The bucket accepts each chunk number only once, so
if several agents write the same number, one succeeds, and the others become *standbys*. A standby takes over when
entries that its member has applied stay out of the archive. `chunk_maker.py` says what the next chunk has.

Throughout, `job` is the `Assignment` from the last round. `now` is the monotonic time at which the step began.
"""

import logging
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from agent.archive.chunk_maker import ChunkMaker, NewSeries, applied_by, revision_of, status_of
from agent.archive.continuation import continuation
from agent.archive.search import archive_end
from agent.interfaces import ChunkStore, Clock, Etcd, RaftLog
from agent.model.bucket.log_archive import (
    Assignment,
    Chunk,
    ChunkHeader,
    Continuation,
    ListedChunk,
    NotInLog,
    Shipping,
    ShippingState,
    can_be_archived,
    check_every,
)
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.versions import minor_of
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import Unknown, UnknownReason, known_or

log = logging.getLogger(__name__)

# A standby's wait is the sum of the interval, `TAKEOVER_AFTER`, and one `TAKEOVER_STAGGER` for each voter with an
# earlier turn for snapshots. With an interval of 1 s, three voters wait 2.5, 3 and 3.5 s.
TAKEOVER_AFTER = timedelta(seconds=1.5)
TAKEOVER_STAGGER = timedelta(seconds=0.5)

WAITS_TO_TAKE_OVER = 2
"""A takeover takes up to two waits: one until a standby notes an applied entry, and one until it finds it unshipped."""

TRUST_END_FOR = timedelta(seconds=10)
"""How long the shipper writes the next number without listing the archive again.

After a longer time, another agent's chunk with that number may have been written and have expired (`expiry.MIN_AGE`).
"""

# The pause after a failure. It doubles with each further one, up to a limit.
FIRST_RETRY = timedelta(seconds=0.5)
LONGEST_RETRY = timedelta(seconds=2)
LONGEST_RETRY_IF_NEVER_ALLOWED = timedelta(minutes=5)


@dataclass(slots=True)
class _Progress:
    """What the shipper knows about one generation's archive. It is lost with the process, and read again.

    All times are monotonic.
    """

    ships: bool = True  # False: this agent stands by

    # The archive's end.
    number: int = 0  # of the newest chunk; 0: none is known
    header: ChunkHeader | None = None  # of the newest chunk that is not damaged
    confirmed_at: datetime | None = None  # when that chunk was last known to be the newest; None: list before a write

    # Which writes would be lost with all disks. `_publish` passes this on for `status`.
    saved_at: datetime | None = None  # the archive has every write from before this time
    is_behind: bool = False  # later writes may be missing from the archive

    # What a standby expects of the shipping agent.
    awaited_index: int | None = None  # this entry must be in the archive at the next step; None: nothing is due
    awaited_since: datetime | None = None  # when the local member was seen to have applied that entry

    # The wait of `_after_gap`. Both fields are reset when the archive grows.
    stalled_since: datetime | None = None  # since when this agent has tried to continue the newest chunk
    is_lacking: bool = False  # an earlier step found that the local raft log lacks the archive's last entry

    # What earlier steps have found.
    doubts_end: bool = False  # the last listing showed fewer chunks than expected; the next is believed in any case
    is_own: bool = False  # this process wrote the newest chunk, and has not listed the archive since
    was_listed: bool = False  # a listing after a denial has shown a chunk
    is_past_3_4: bool = False  # the cluster's version is above 3.4, so it need not be read again
    was_3_4: bool = False  # a member of this generation was seen to run etcd 3.4

    # The check for deleted chunks.
    continuation: Continuation | None = None  # its last result
    checked_at: datetime | None = None  # when it was last tried

    def note_saved(self, job: Assignment, at: datetime | None) -> None:
        """Note that the archive has all that the local member had at the monotonic time `at`."""
        if job.is_current:
            self.saved_at = at
        elif at is not None and job.current_at is not None:
            # A member that is cut off or frozen may lack the writes since its last linearizable read.
            self.saved_at = min(at, job.current_at)


class Shipper:
    """The real `agent.interfaces.LogShipper`.

    The shipper's thread calls `step` in a loop, and `finish` is called once when the agent stops. The loop's thread
    only sets `assignment` and calls `state`. Both values are immutable and are replaced whole, so no lock is needed.
    """

    def __init__(
        self, me: InstanceId, interval: timedelta, store: ChunkStore, etcd: Etcd, raft_log: RaftLog, clock: Clock
    ) -> None:
        self._me = me
        self._interval = interval
        self._store = store
        self._etcd = etcd
        self._log = raft_log
        self._clock = clock

        self.assignment: Assignment | None = None  # each round sets it; None: there is no member to ship
        self._generation = 0  # the one that `_progress` describes
        self._progress = _Progress()
        self._state = Shipping(ShippingState.WAITING)
        self._retry = FIRST_RETRY  # the pause after the next failure
        self._supported_since = clock.wall()  # since when no etcd 3.4 was seen; earlier entries may come from one

    def state(self) -> Shipping:
        return self._state

    def step(self) -> timedelta:
        """Write at most one chunk, and return the pause before the next step."""
        job = self.assignment
        began = self._clock.now()
        if job is None:
            self._generation = 0
            self._state = Shipping(ShippingState.WAITING)
            return FIRST_RETRY
        self._follow_generation(job)

        try:
            if not self._is_supported(job):
                self._supported_since = self._clock.wall()
                self._progress.was_3_4 = True
                self._state = Shipping(ShippingState.UNSUPPORTED)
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

        A standby does this too: if all instances shut down, its member may be the last to stop. No new series is begun,
        because a stopping agent would not take the snapshot that it needs. A failed call is raised, and not retried.
        """
        self._follow_generation(job)
        if self._state.state is ShippingState.DENIED or not self._is_supported(job):
            return True  # in both cases the archive is off, and only snapshots protect the data

        # At a shutdown, etcd has stopped already. Its database then says what it has applied.
        status = try_read(partial(status_of, self._etcd, job))
        if isinstance(status, Unknown):
            applied, revision = self._log.applied()
        else:
            applied, revision = applied_by(status), revision_of(status)

        progress = self._progress
        now = self._clock.now()
        at = self._clock.wall()

        # If entries seem to be missing, list the archive's end: another agent may have shipped them.
        seems_behind = progress.header is None or progress.header.end.index < applied.index
        if seems_behind and not self._read_end(job, now):
            return False

        # Write chunks until the archive has the last applied entry. Give up wherever a step would begin a new series.
        # If another agent has written a number first, `_put` notes that agent's chunk, and the loop goes on after it.
        while (last := progress.header) is not None and last.end.index < applied.index:
            chunk = self._maker(job).closing_chunk(last, applied, revision, at)
            if chunk is None:
                return False
            self._put(chunk, now)

        return last is not None

    def _maker(self, job: Assignment) -> ChunkMaker:
        progress = self._progress
        return ChunkMaker(
            me=self._me,
            store=self._store,
            etcd=self._etcd,
            log=self._log,
            clock=self._clock,
            job=job,
            number=progress.number,
            last=progress.header,
            is_own=progress.is_own,
            was_3_4=progress.was_3_4,
            supported_since=self._supported_since,
        )

    def _follow_generation(self, job: Assignment) -> None:
        """Forget the progress if the assignment is for another generation, which has an archive of its own."""
        if job.generation != self._generation:
            self._generation = job.generation
            self._progress = _Progress()

    def _check_chunks(self, job: Assignment, now: datetime) -> None:
        """Check, if that is due, that no chunk after the newest snapshot has been deleted from the bucket.

        The result is published in the state. If a chunk is missing, the agent takes a snapshot to close the gap.
        """
        progress = self._progress
        base = job.snapshot
        end = progress.header
        every = check_every(base, end, self._interval, self._clock.wall())
        progress.checked_at = progress.checked_at or now  # the first check waits for a whole period too
        if base is None or end is None or every is None or now - progress.checked_at < every:
            return

        progress.checked_at = now
        result = try_read(partial(continuation, self._store, base, end, progress.continuation))
        progress.continuation = known_or(result, progress.continuation)  # a failed check keeps the last result

    def _is_supported(self, job: Assignment) -> bool:
        """Return whether no member is known to run etcd 3.4, whose raft log has passwords in plain text.

        The cluster's version is that of its oldest member. A cluster that has left 3.4 cannot return to it. An unknown
        version passes: a new cluster has none until all its members have answered, and its archive may begin earlier.
        """
        progress = self._progress
        if not can_be_archived(job.etcd_version):
            return False
        if progress.is_past_3_4:
            return True

        version = self._log.cluster_version() or ""
        progress.is_past_3_4 = (minor_of(version) or (0, 0)) > (3, 4)
        return can_be_archived(version)

    def _after_failure(self, trouble: Unknown) -> timedelta:
        """Publish the failure, and return the pause before the next try."""
        denied = trouble.why is UnknownReason.DENIED
        self._progress.confirmed_at = None  # the failed call may have stored a chunk, so list before the next write
        has_lost_access = denied and self._has_chunks()
        self._publish(ShippingState.DENIED if denied else ShippingState.FAILING, trouble, has_lost_access)

        # A role that was never allowed may stay so for years. But after a lost access, an operator is at work on it.
        was_never_allowed = denied and not has_lost_access
        pause = min(self._retry, LONGEST_RETRY_IF_NEVER_ALLOWED if was_never_allowed else LONGEST_RETRY)
        self._retry = 2 * pause
        return pause

    def _has_chunks(self) -> bool:
        """Return whether the generation is known to have a chunk.

        A process that began during a denial has read no chunk. But a Deny on the objects still allows their listing.
        """
        progress = self._progress
        if progress.header is None and not progress.was_listed:
            newest = try_read(lambda: next(self._store.listed(GenerationNumber(self._generation), page_size=1), None))
            progress.was_listed = isinstance(newest, ListedChunk)
        return progress.header is not None or progress.was_listed

    def _publish(self, state: ShippingState, trouble: Unknown | None = None, has_lost_access: bool = False) -> None:
        """Replace the state that the loop's thread reads."""
        progress = self._progress
        unsaved_since = progress.saved_at if progress.is_behind else None
        self._state = Shipping(
            state=state,
            newest=progress.header,
            unsaved_since=unsaved_since,
            trouble=trouble,
            continuation=progress.continuation,
            saved_at=progress.saved_at,
            has_lost_access=has_lost_access,
        )

    def _inherit_saved_at(self, stated_at: datetime, stored_by: datetime) -> None:
        """Take the first `saved_at` of this process from the chunk or snapshot that the shipper continues.

        `stated_at` is the wall time in that object, and `stored_by` is a monotonic time at which the bucket had it.
        Only the first object counts: a later chunk may be part of a backlog, and leave much older writes unsaved.
        """
        if self._progress.saved_at is not None:
            return

        # Another instance's clock may have stated that time. If this instance's clock is behind that one, the object
        # seems younger than it is, and would hide unsaved writes. `stored_by` depends on neither clock.
        stated_age = self._clock.wall() - stated_at
        self._progress.saved_at = min(self._clock.now() - stated_age, stored_by)

    # ---- standing by -------------------------------------------------------------------------------------------------

    def _stand_by(self, job: Assignment, now: datetime) -> timedelta:
        """Take over unless the archive has what was applied at the last step. Return the pause before the next step."""
        progress = self._progress
        pause = self._standby_wait(job.turn)
        assert progress.header is not None, "an agent stands by for the writer of a chunk"

        # 1. The member had applied nothing beyond the archive in the last round. So an idle cluster costs no request.
        #    That says nothing about the writes since that round, which a dead shipper leaves unsaved.
        if progress.awaited_index is None and job.applied_index == progress.header.end.index:
            progress.note_saved(job, job.current_at)
            return pause

        # 2. Look in the archive for the entry that was noted at the last step.
        applied = status_of(self._etcd, job).applied_index
        if progress.awaited_index is not None:
            progress.is_behind = True
            # This check is late, as after an outage of S3. The entries since the noted one are then overdue too.
            if now - (progress.awaited_since or now) > WAITS_TO_TAKE_OVER * pause:
                progress.awaited_index = applied
            header = self._follow(progress.header, progress.awaited_index)

            # Take over if the entry is missing. Do so too if the member is behind the archive: that may be a rollback,
            # and only the `ChunkMaker` can tell.
            if header.end.index < progress.awaited_index or applied < progress.header.end.index:
                progress.ships = True
                progress.confirmed_at = None
                progress.awaited_index = None
                return timedelta(0)

            self._note_newest(header.number, header, stored_by=now)
            progress.note_saved(job, progress.awaited_since)
            progress.is_behind = False

        # 3. Note the entry that the archive must have at the next step.
        progress.awaited_index = None if applied == progress.header.end.index else applied
        progress.awaited_since = now
        return pause

    def _standby_wait(self, turn: int) -> timedelta:
        return self._interval + TAKEOVER_AFTER + turn * TAKEOVER_STAGGER

    def _follow(self, header: ChunkHeader, index: int) -> ChunkHeader:
        """Return the header of a chunk, from `header` on, that reaches the entry `index`, or else of the newest found.

        S3's 404 is believed without the usual listing. A false one does no harm here: it only begins a takeover, which
        lists the archive's end.
        """
        # Each header costs a request, so chunks are skipped. The stride grows if a chunk exists, and halves if not.
        stride = 4
        while stride and header.end.index < index:
            later = self._store.header(header.generation, header.number + stride, trust_404=True)
            if isinstance(later, ChunkHeader):
                header = later
                stride += 1
            else:
                stride //= 2
        return header

    def _note_newest(self, number: int, header: ChunkHeader | None, stored_by: datetime) -> None:
        """Note the archive's newest chunk. If its number has changed, the wait of `_after_gap` begins again.

        `stored_by` is a monotonic time at which the bucket had that chunk.
        """
        progress = self._progress
        if number != progress.number:
            progress.stalled_since = None
            progress.is_lacking = False
        progress.number = number
        progress.header = header
        if header is not None:
            self._inherit_saved_at(header.at, stored_by)

    # ---- shipping ----------------------------------------------------------------------------------------------------

    def _ship(self, job: Assignment, now: datetime) -> timedelta:
        """Write the next chunk if there is one, or change to standing by. Return the pause before the next step."""
        progress = self._progress

        # 1. The archive has everything. Only the agent that wrote the last chunk remains the shipper.
        if self._has_nothing_to_ship(job):
            progress.note_saved(job, now)
            progress.is_behind = False
            progress.stalled_since = None
            progress.ships = progress.header is not None and progress.header.instance == self._me
            return self._interval

        # 2. Make sure of the archive's end, and so of the next chunk's number.
        progress.is_behind = True
        progress.stalled_since = progress.stalled_since or now
        is_trusted = progress.confirmed_at is not None and now - progress.confirmed_at <= TRUST_END_FOR
        if not is_trusted and not self._read_end(job, now):
            return self._standby_wait(turn=0)

        # 3. Write the chunk. `_read_end`, `_after_gap` and `_put` may each find that this agent has to stand by.
        status = status_of(self._etcd, job)
        made = self._maker(job).next_chunk(status) if progress.ships else None
        if isinstance(made, NotInLog):
            made = self._after_gap(job, status, now)
        chunk, why_new = (made.chunk, made.why) if isinstance(made, NewSeries) else (made, "")
        if chunk is not None:
            # A chunk's header has the time of its upload. If the archive's first chunk leaves a backlog, older writes
            # than that are still unsaved. So `saved_at` must come from the snapshot that this chunk follows.
            leaves_a_backlog = chunk.header.end.index < status.applied_index
            if leaves_a_backlog and job.opening is not None:
                self._inherit_saved_at(job.opening.at, stored_by=job.snapshot_stored_at or now)
            # A member that is cut off, slow or catching up may lack writes that the others have acknowledged.
            may_trail = status.leader is None or status.has_unapplied or not job.is_current
            is_behind = None if may_trail and not leaves_a_backlog else leaves_a_backlog
            self._put(replace(chunk, header=replace(chunk.header, is_behind=is_behind)), now, why_new)

        # 4. Stand by if a call above has said so, or if nothing was written and the last chunk is another agent's.
        # The other agent then has one wait to ship what this member has applied.
        header = progress.header
        if not progress.ships or (chunk is None and header is not None and header.instance != self._me):
            progress.ships = False
            progress.is_behind = False
            progress.awaited_index = status.applied_index
            progress.awaited_since = now
            return self._standby_wait(job.turn)

        # 5. The archive has caught up. If that took a chunk, clients are writing, so later writes may be missing.
        # Without a chunk, the raft log ends with entries that this member has not applied. The leader may have
        # acknowledged them, so the time up to which all is saved does not advance.
        if header is not None and header.end.index >= status.applied_index:
            if chunk is not None:
                progress.note_saved(job, now)
            progress.is_behind = chunk is not None
            return self._interval

        # 6. A backlog is shipped without a pause. If no chunk could be made, try again soon.
        return min(self._interval, FIRST_RETRY) if chunk is None else timedelta(0)

    def _read_end(self, job: Assignment, now: datetime) -> bool:
        """List the archive, and note its end. Return False if that end is in doubt: then nothing may be written yet.

        This agent stands by if another agent has taken over from it.
        """
        progress = self._progress
        end = archive_end(self._store, job.generation)
        newest_number = 0 if end is None else end.newest.number

        # Expect at least the newest chunk that is known. If none is, expect chunk 1 if the generation has a snapshot
        # that this agent did not begin: the agent that took it has probably begun the first series.
        has_anothers_snapshot = job.has_stored_snapshot and job.begun is None
        expected_number = progress.number or (1 if has_anothers_snapshot else 0)

        # Fewer chunks than expected may mean that the newest were deleted. Another agent may be about to write the
        # number after them, and two agents that write different numbers would never notice each other. So wait once,
        # and believe the next listing.
        has_waited = progress.doubts_end
        progress.doubts_end = newest_number < expected_number and not has_waited
        if progress.doubts_end:
            return False

        wrote_last = progress.header is not None and progress.header.instance == self._me
        age = timedelta(seconds=0 if end is None else end.newest.age_seconds)
        self._note_newest(newest_number, None if end is None else end.header, stored_by=now - age)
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
        if job.applied_index > header.end.index:
            return False

        # Another minor version begins a new series, even without new entries.
        return self._maker(job).has_version_of(header) and self._log.ends_with(header.end.index, header.digest)

    def _put(self, chunk: Chunk, now: datetime, why_new: str = "") -> None:
        """Write the chunk, or stand by for the agent whose chunk has its number. `why_new` is that of a `NewSeries`."""
        # If the number exists, the stored chunk may still be this one: the reply to an attempt may have been lost.
        header = chunk.header
        stored = header if self._store.put(chunk) else self._store.header(header.generation, header.number)
        if not isinstance(stored, ChunkHeader):
            raise Unavailable(UnknownReason.FAILED, f"{header} exists, and cannot be read")

        begins_a_later_series = header.number == header.series.first_chunk and header.number > 1
        if stored == header and begins_a_later_series:
            log.warning(
                "the log archive starts from scratch at entry %d, and needs a snapshot: %s", header.end.index, why_new
            )

        self._note_newest(stored.number, stored, stored_by=now)
        self._progress.is_own = stored == header
        self._progress.confirmed_at = now
        self._progress.ships = stored.instance == self._me

    def _after_gap(self, job: Assignment, status: MemberStatus, now: datetime) -> NewSeries | None:
        """Stand by and return None while another agent may have the entries that the local raft log lacks.

        Once every other agent could have shipped them, return the chunk that begins a new series.
        """
        progress = self._progress
        last = progress.header
        assert last is not None, "a gap follows a chunk"

        # The member has nothing beyond the archive, so no write is missing yet.
        if status.applied_index == last.end.index:
            progress.ships = False
            return None

        # Another member's raft log may still have the entries, so wait as long as the slowest standby needs to take
        # over. That time alone is not enough: S3 may have been down for all of it, so that no agent could ship. So this
        # agent also stands by at least once after it has found the gap (`is_lacking`). After an outage each standby
        # takes over at its next retry, so that one wait is enough.
        slowest_takeover = WAITS_TO_TAKE_OVER * self._standby_wait(turn=job.voters - 1) + LONGEST_RETRY
        others_had_time = progress.is_lacking and now - (progress.stalled_since or now) >= slowest_takeover
        if job.voters > 1 and not others_had_time:
            progress.ships = False
            progress.is_lacking = True
            return None

        return self._maker(job).new_series(f"no raft log has entry {last.end.index} any more")
