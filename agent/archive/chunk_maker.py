"""Makes the chunk that follows the log archive's end, from the local raft log. The shipper writes it.

A *series* is a run of chunks whose entries follow each other. To continue one, the maker reads the local raft log
from the archive's last entry on, and compares that entry:

    the local member                  means                    next chunk
    has that entry                    all is well              the entries after it
    has another entry there           a rollback               a new series
    has not applied that far          it lags, or a rollback   none; a new series if it is up to date
    will never have that entry        a gap                    none; a new series if no other agent continues
    has another cluster version       an upgrade or downgrade  a new series

If that entry is empty, those before it are compared too (`divergence`).

A new series can be replayed only on a snapshot that has its first entry, so the rule `take-snapshot` then takes one.
A generation's first series needs no snapshot of its own. It begins at once with the generation's first entry, and can
be replayed on the generation's start. If there is no such start, as in an adopted cluster, the series begins when the
first snapshot begins, on the agent that takes it. The archive is then up to date as soon as that snapshot is stored.

Throughout, `at` is the wall time for a chunk's header.
"""

from dataclasses import dataclass, replace
from datetime import datetime

from agent.archive.divergence import diverges_before
from agent.interfaces import ChunkStore, Clock, Etcd, RaftLog
from agent.model.bucket.log_archive import (
    Assignment,
    Chunk,
    ChunkHeader,
    CommittedEntries,
    NotInLog,
    Series,
    can_be_archived,
)
from agent.model.bucket.snapshot import CLEARLY_LATER, Manifest
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.members import LogEnd
from agent.model.etcd.versions import minor_of, version_needed
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason

CHUNK_BYTES = 4 << 20
"""A chunk ends with the entry that reaches this size, uncompressed."""


@dataclass(frozen=True, slots=True)
class NewSeries:
    """The first chunk of a series that needs a snapshot of its own."""

    chunk: Chunk
    why: str  # for the log


@dataclass(frozen=True, slots=True)
class ChunkMaker:
    """What the next chunk depends on. It only reads, and is made again for each chunk."""

    me: InstanceId
    store: ChunkStore
    etcd: Etcd
    log: RaftLog
    clock: Clock
    job: Assignment

    number: int  # of the archive's newest chunk; 0: none is known
    last: ChunkHeader | None  # of the newest chunk that is not damaged
    is_own: bool  # this process wrote the newest chunk, and has not listed the archive since
    was_3_4: bool  # a member of this generation was seen to run etcd 3.4
    supported_since: datetime  # since when no etcd 3.4 was seen; earlier entries may come from one

    def next_chunk(self, status: MemberStatus) -> Chunk | NewSeries | NotInLog | None:
        """Return the chunk to write now, by the table in the module's docstring. NotInLog: a gap. None: not yet."""
        last = self.last
        at = self.clock.wall()
        if last is None:
            return self._first_chunk(status, at)

        # The member is behind the archive. If it still is after a linearizable read, the cluster has lost entries.
        if status.applied_index < last.end.index:
            status = self._up_to_date()
            rolled_back = status.applied_index < last.end.index
            return self.new_series("the disks were rolled back", rolled_back=True) if rolled_back else None

        # Read from the archive's last entry on.
        committed = self.log.read(last.end.index, applied_by(status), CHUNK_BYTES)
        if not isinstance(committed, CommittedEntries):  # None: the log's files do not show these entries yet
            return committed

        if self._was_rolled_back(last, committed):
            return self.new_series("the disks were rolled back", rolled_back=True)
        version = self._version_needed(status.version)
        if not _same_minor(version, last):
            return self.new_series(f"etcd {version} follows {last.series.etcd_version}")
        if len(committed.entries) == 1:  # nothing follows the archive's last entry
            return None

        return self._after(last, committed, status.applied_index, revision_of(status), at)

    def closing_chunk(self, last: ChunkHeader, applied: LogEnd, revision: int, at: datetime) -> Chunk | None:
        """Return the next chunk of an agent that stops. None wherever `next_chunk` would not continue the series."""
        committed = self.log.read(last.end.index, applied, CHUNK_BYTES)
        if not isinstance(committed, CommittedEntries) or self._was_rolled_back(last, committed):
            return None
        return self._after(last, committed, applied.index, revision, at) if self.has_version_of(last) else None

    def has_version_of(self, last: ChunkHeader) -> bool:
        """Return whether the cluster still has the minor version of this chunk's series."""
        return _same_minor(self._version_needed(self.job.etcd_version), last)

    def _after(
        self, last: ChunkHeader, committed: CommittedEntries, applied_index: int, revision: int, at: datetime
    ) -> Chunk:
        """Return the chunk that continues the series of `last`. The first of the entries is in the archive already."""
        # `revision` is true only of a chunk that ends with the last applied entry. A chunk that leaves a backlog
        # repeats the last header's revision, as a lower bound.
        reached = revision if committed.end.index == applied_index else last.revision
        return self._chunk(last.series, replace(committed, entries=committed.entries[1:]), reached, at)

    def _version_needed(self, running: str) -> str:
        """Return the etcd version that can replay the entries of this moment, on a member of the `running` version.

        If the local database is unreadable, return the present series' version, so that a failed read does not look
        like an upgrade and begin a new series.
        """
        try:
            return version_needed(running, self.log.cluster_version())
        except Unavailable:
            return running if self.last is None else self.last.series.etcd_version

    def _was_rolled_back(self, last: ChunkHeader, committed: CommittedEntries) -> bool:
        """Return whether these entries, which begin at the archive's last index, belong to another history."""
        if committed.first_digest != last.digest:
            return True
        # If this shipper has just written that entry from this raft log, the entries before it need no comparison.
        return not self.is_own and diverges_before(last, self.store, self.log, committed.end)

    def _first_chunk(self, status: MemberStatus, at: datetime) -> Chunk | NewSeries | None:
        """Return the chunk that begins an archive without a readable end, or None if it cannot begin yet.

        The archive begins at a recent snapshot or at the generation's start if possible, so that it needs no snapshot
        of its own.
        """
        # Chunks exist, but the newest few cannot be read, so the raft log cannot be compared with them. A rollback
        # cannot be ruled out, so the new series is marked as following one, and continues no earlier snapshot.
        if self.number:
            return self.new_series("its newest chunks are damaged", rolled_back=True)

        # The generation has no snapshot yet, so begin with its first entry.
        job = self.job
        opening = job.opening
        version = self._version_needed(status.version)
        if job.snapshot is not None and job.snapshot.start is not None:
            first = self._first_entry(job.snapshot, status)
            if not isinstance(first, NotInLog):
                return None if first is None else self._first_series(first, version, at)
            opening = job.begun

        # Wait for the generation's first snapshot: none is stored, and this agent has begun none. Another agent may
        # still have the first entry, and a series that began here would take that agent's place.
        if not job.has_stored_snapshot and job.begun is None:
            return None

        # Begin at the last applied entry instead of the snapshot's if no snapshot can be continued. Do so too if the
        # snapshot is older than `supported_since`: the entries after it may come from etcd 3.4, and hold passwords.
        # A snapshot's name has whole seconds, so the microseconds are dropped for the comparison.
        if opening is None or opening.at < self.supported_since.replace(microsecond=0):
            return self.new_series("it is the generation's first")

        # Do the same if a stored snapshot has another minor version, or if the raft log lacks its last entry. A limit
        # of 0 bytes reads only that entry.
        fits = opening == job.begun or minor_of(opening.etcd_version) == minor_of(version)
        committed = self.log.read(opening.index, applied_by(status), 0) if fits else NotInLog()
        if isinstance(committed, NotInLog):
            return self.new_series("it is the generation's first")
        return None if committed is None else self._first_series(committed, version, at)

    def _first_entry(self, start: Manifest, status: MemberStatus) -> CommittedEntries | NotInLog | None:
        """Return the entry after the generation's start. NotInLog: this agent cannot ship from there. None: not yet."""
        # The members did not begin as the record says. A generation that an early release restored began at a lower
        # index, and would never reach this entry.
        if start.cluster_id != status.cluster_id or status.applied_index < start.raft_index:
            return NotInLog()

        # The entries of etcd 3.4 hold passwords, and a generation that is older than this process may have run it. The
        # margin is for a new generation: its agents may have restarted, and its record has another instance's time.
        if self.was_3_4 or start.name.taken_at + CLEARLY_LATER < self.supported_since:
            return NotInLog()

        return self.log.read(start.first_needed_index, applied_by(status), 0)  # only that entry

    def _first_series(self, entry: CommittedEntries, version: str, at: datetime) -> Chunk:
        """Return chunk 1, which has only this entry."""
        series = Series(1, entry.end.index, self.job.cluster_id, version)
        return self._chunk(series, entry, revision=0, at=at)  # a header's revision is only a lower bound

    def _up_to_date(self) -> MemberStatus:
        """Return the status after a linearizable read: the member has applied all that was committed before it."""
        try:
            self.etcd.membership(self.job.endpoint)
        except (Unavailable, Refused) as trouble:
            raise Unavailable(UnknownReason.FAILED, f"the local member is not up to date: {trouble}") from trouble
        return status_of(self.etcd, self.job)

    def new_series(self, why: str, *, rolled_back: bool = False) -> NewSeries | None:
        """Return the first chunk of a new series, which has only the last applied entry. None: it cannot be made yet.

        Raise Unavailable unless the member reaches the quorum: a member that is cut off may only be behind the others,
        and must not end their series.
        """
        status = self._up_to_date()
        at = self.clock.wall()
        committed = self.log.read(status.applied_index, applied_by(status), 0)  # only that entry
        if not isinstance(committed, CommittedEntries):
            return None  # the raft log does not show that entry; the next write adds one that it does

        # Each later series repeats the time of the last rollback, so that it continues no snapshot from before it.
        earlier = None if self.last is None else self.last.series.rolled_back_at
        rolled_back_at = at.replace(microsecond=0) if rolled_back else earlier
        version = self._version_needed(status.version)
        series = Series(self.number + 1, committed.end.index, self.job.cluster_id, version, rolled_back_at)
        return NewSeries(self._chunk(series, committed, revision_of(status), at), why)

    def _chunk(self, series: Series, committed: CommittedEntries, revision: int, at: datetime) -> Chunk:
        """Return a chunk of these entries, with the next free number."""
        header = ChunkHeader(
            generation=self.job.generation,
            number=self.number + 1,
            series=series,
            first_index=committed.end.index - len(committed.entries) + 1,
            end=committed.end,
            digest=committed.last_digest,
            revision=revision,
            at=at,
            instance=self.me,
        )
        return Chunk(header, committed.entries)


def status_of(etcd: Etcd, job: Assignment) -> MemberStatus:
    """Return the local etcd's status. Raise Unavailable unless it is of the assigned cluster, and is not 3.4."""
    try:
        status = etcd.status(job.endpoint)
    except Refused as refused:
        # Change the reason: the shipper would take a denial by etcd for one by the bucket, and pause long.
        raise Unavailable(UnknownReason.OURS, str(refused)) from refused
    if status.cluster_id != job.cluster_id or not can_be_archived(status.version):
        raise Unavailable(UnknownReason.FAILED, "another etcd answers than in the last round")
    return status


def _same_minor(version: str, header: ChunkHeader) -> bool:
    return minor_of(version) == minor_of(header.series.etcd_version)


def applied_by(status: MemberStatus) -> LogEnd:
    return LogEnd(status.raft_term, status.applied_index)


def revision_of(status: MemberStatus) -> int:
    """Return a revision that etcd has certainly reached with the entries up to `status.applied_index`.

    While entries wait to be applied, the status's revision may already count the next one, so 1 is subtracted.
    """
    return status.revision - 1 if status.has_unapplied else status.revision
