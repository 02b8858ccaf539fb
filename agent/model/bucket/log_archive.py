"""The log archive: the committed raft entries of a generation, stored in the bucket as a chain of chunks.

- Chunks are numbered from 1 within a generation. Each number is written once, so two agents cannot fork the chain.
- A series is a part of the chain without a gap. A new one begins after a gap, a rollback or a change of the cluster's
  version. Its first chunk has one entry.
- A replay is a *base* plus the entries after it, applied by etcd itself. The base is a snapshot, or the generation's
  *start*: its source snapshot, or an empty database. `ArchiveMap` says which chunks lead on from which base.
- One agent at a time *ships*: its shipper thread reads the local member's raft log, and writes the next chunk.

This file has the values: first the chunks and what they show, then the shipper's input and state, and last the targets
of a replay. `agent.archive` does the work.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum
from itertools import groupby, tee

from agent.model.bucket.rollback import seconds_since_rollback
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, SnapshotName
from agent.model.documents import Document, dump
from agent.model.etcd.members import LogEnd
from agent.model.etcd.versions import minor_of
from agent.model.ids import ClientUrl, ClusterId, GenerationNumber, InstanceId
from agent.model.known import Unknown

CLEARLY_AFTER = timedelta(seconds=30)
"""Longer than a serving member lags behind the others.

So if a snapshot is this much later than a chunk and still lacks its entries, the cause is a rollback and not a lag.
"""

CHUNKS_PER_CHECK = 20
"""The shipping agent checks for deleted chunks at most once in this many intervals (see `check_every`)."""


def can_be_archived(etcd_version: str) -> bool:
    """Return whether this etcd's raft log may be stored. The log of 3.4 has passwords in plain text."""
    return minor_of(etcd_version) != (3, 4)


@dataclass(frozen=True, slots=True)
class Series:
    """What all chunks of one series have in common."""

    first_chunk: int  # the number of its first chunk
    first_index: int  # the raft index of its first entry
    cluster_id: ClusterId
    # The etcd version that is needed to read it (`versions.version_needed`). Some stored chunks name the version
    # of the shipping member instead, which may be higher.
    etcd_version: str
    rolled_back_at: datetime | None = None
    """When the last rollback before this series was noticed, or None if there was none.

    A snapshot from before that time may have other entries at the same raft indexes.
    """

    def continues(self, base: Manifest) -> bool:
        """Return whether this series, if it reaches that far, has the entries that follow `base` (see `ArchiveMap`)."""
        if base.cluster_id != self.cluster_id or not base.can_be_continued:
            return False

        # The series must begin exactly at the generation's first entry. A lower index shows that the members did not
        # begin where the record says, as in a generation that an early release restored. The entry is then unknown.
        if base.start is not None:
            return self.rolled_back_at is None and self.first_index == base.first_needed_index

        # The series must have the snapshot's own last entry, by which a replay compares their histories.
        is_after_the_rollback = self.rolled_back_at is None or base.name.taken_at >= self.rolled_back_at
        return is_after_the_rollback and self.first_index <= base.first_needed_index


@dataclass(frozen=True, slots=True)
class ChunkHeader:
    """The description of a chunk's entries."""

    generation: GenerationNumber
    number: int
    series: Series
    first_index: int
    end: LogEnd  # its last entry
    digest: int  # of its last entry: after a rollback, term and index alone do not identify an entry
    revision: int  # after its last entry, etcd's revision is at least this
    at: datetime  # etcd had applied its last entry by then, on the clock of `instance`
    instance: InstanceId  # the instance that shipped it
    is_behind: bool | None = None
    """Whether later entries were waiting to be shipped at `at`. None: unknown, as if its member trailed the others."""

    def __str__(self) -> str:
        return f"chunk {self.number} of generation {self.generation}"

    def to_json(self) -> str:
        series = self.series
        return dump(
            generation=self.generation,
            number=self.number,
            series={
                "first_chunk": series.first_chunk,
                "first_index": series.first_index,
                "cluster_id": str(series.cluster_id),
                "etcd_version": series.etcd_version,
                "rolled_back_at": series.rolled_back_at and series.rolled_back_at.isoformat(),
            },
            first_index=self.first_index,
            last_index=self.end.index,
            last_term=self.end.term,
            digest=self.digest,
            revision=self.revision,
            at=self.at.isoformat(),
            instance=self.instance,
            **({} if self.is_behind is None else {"behind": self.is_behind}),
        )

    @classmethod
    def from_json(cls, text: str) -> ChunkHeader:
        """Parse a header. Raise ValueError if a field is invalid, or the chunk begins before its series."""
        doc = Document(text)
        within = doc.within("series")
        series = Series(
            within.integer("first_chunk", least=1),
            within.integer("first_index", least=1),
            ClusterId(within.hexadecimal("cluster_id")),
            within.name("etcd_version"),
            None if within.is_null("rolled_back_at") else within.time("rolled_back_at"),
        )
        first_index = doc.integer("first_index", least=series.first_index)
        return cls(
            generation=GenerationNumber(doc.integer("generation", least=1)),
            number=doc.integer("number", least=series.first_chunk),
            series=series,
            first_index=first_index,
            end=LogEnd(doc.integer("last_term"), doc.integer("last_index", least=first_index)),
            digest=doc.integer("digest"),
            revision=doc.integer("revision"),
            at=doc.time("at"),
            instance=InstanceId(doc.name("instance")),
            is_behind=None if doc.lacks("behind") else doc.flag("behind"),
        )


class ArchiveMap:
    """Says which states of a generation can be reached from which base, by the last chunk of each series.

    A series *continues* a base if it begins early enough, and no rollback lies between the base and that beginning. A
    replay uses the newest such series, and never crosses into the next. Say a generation has three:

        chunks 1-3: entries 1-300
        chunks 4-6: entries 200-400, after a rollback at noon to entry 200
        chunks 7-9: entries 500-700, after a gap

        base    its last entry   taken   end_from   end_beyond   ends_needed_by
        start   0                09:00   3          3            3
        A       250              11:00   3          3            3
        B       250              13:00   6          6            6, 3
        C       450              14:00   6          None         6
        D       550              15:00   9          9            9

    - A and B have the same index, but chunks 4-6 follow only B. A's history was abandoned, so a recovery must not use
      chunks 1-3 (`since_last_rollback`). A command that looks up a past state may.
    - Only a clock says that B is from after the rollback. So the expiry also keeps chunks 1-3 from entry 250 on.
    - C lies in the gap, so no chunk adds to it. Nothing leads from A, B or C to D.

    It knows only these headers: a replay may still meet a lost or damaged chunk. It takes each base for a valid one.
    """

    def __init__(self, ends: Iterable[ChunkHeader]) -> None:
        """`ends` has the last chunk of each series, newest first. `[chunk]` gives the map of one series up to a chunk.

        They are taken once, and only as far as an answer needs them, because the search for each costs requests.
        """
        self._source = ends

    def _ends(self) -> Iterator[ChunkHeader]:
        self._source, ends = tee(self._source)
        return ends

    def since_last_rollback(self) -> ArchiveMap:
        """Return the map without the series that a rollback has abandoned."""
        histories = groupby(self._ends(), lambda end: end.series.rolled_back_at)
        return ArchiveMap(next((ends for _, ends in histories), ()))

    def end_from(self, base: Manifest) -> ChunkHeader | None:
        """Return the last chunk of the newest series that continues `base`, or None. It may end before `base`."""
        return next(self._continuing(base), None)

    def end_beyond(self, base: Manifest) -> ChunkHeader | None:
        """Return `end_from`, or None if it has no entry that `base` lacks."""
        end = self.end_from(base)
        return end if end is not None and end.end.index > base.raft_index else None

    def can_replay_on(self, base: Manifest) -> bool:
        """Return whether `base` is of this generation, and its series has got at least as far as its last entry."""
        end = self.end_from(base)
        return end is not None and end.generation == base.name.generation and end.end.index >= base.raft_index

    def joins(self, base: Manifest, later: Manifest) -> bool:
        """Return whether one series continues both, so that its entries lead from `base` towards `later`."""
        end = self.end_from(base)
        return end is not None and end == self.end_from(later)

    def ends_needed_by(self, base: Manifest) -> list[ChunkHeader]:
        """Return the last chunk of each series that a replay on `base` may read, to any point in time."""
        # The newest series always counts, even if `base` is ahead of it, as when shipping lags. An older one counts if
        # it has the last entry of `base`: it may end where the next begins, or a wrong clock may hide a rollback.
        continuing = list(self._continuing(base))
        return continuing[:1] + [end for end in continuing[1:] if end.end.index >= base.raft_index]

    def _continuing(self, base: Manifest) -> Iterator[ChunkHeader]:
        if base.can_be_continued:  # else every series would be searched in vain
            yield from (end for end in self._ends() if end.series.continues(base))


@dataclass(frozen=True, slots=True)
class Chunk:
    """Consecutive raft entries, encoded as in etcd's own log."""

    header: ChunkHeader
    entries: Sequence[bytes]


@dataclass(frozen=True, slots=True)
class ListedChunk:
    """A chunk as a bucket listing shows it."""

    number: int
    age_seconds: float  # by S3's clock
    stored_at: datetime | None = field(default=None, compare=False)  # by S3's clock


@dataclass(frozen=True, slots=True)
class UnreadEnd:
    """The newest chunk, when its header is not known. Only a search of the archive shows how far a replay gets."""

    generation: GenerationNumber
    number: int


@dataclass(frozen=True, slots=True)
class ArchiveEnd:
    """What the newest few chunks show of the end of a generation's log archive.

    Usually `newest`, `header` and `last` are all of one chunk. If chunk 9 is damaged, `newest` is 9, and `header` and
    `last` are of chunk 8. If S3 has archived chunk 9 instead, `last` is None, because that chunk may be good.
    """

    newest: ListedChunk  # the chunk with the highest number, which may be damaged or unreadable
    header: ChunkHeader | None  # of the newest chunk that can be read; None: no recent chunk can be read
    has_archived: bool = False  # S3 has moved a chunk after that of `header` to a class such as Glacier

    @property
    def last(self) -> ChunkHeader | None:
        """`header`, or None if the archive goes on in a chunk that S3 has archived, whose header is not known."""
        return None if self.has_archived else self.header

    def extends(self, manifest: Manifest, listed: Iterable[ListedSnapshot]) -> bool:
        """Return whether the archive has entries that the snapshot lacks, and that no rollback has undone.

        Unlike `ArchiveMap`, it does not ask whether a gap lies between, and it finds a rollback that no series names.
        `listed` are the bucket's snapshots. They give this snapshot's age in S3, and the marks of rollbacks.
        """
        header = self.header
        listed = tuple(listed)
        if header is None or manifest.name.generation != header.generation or header.end <= manifest.end:
            return False

        # The first sign of a rollback: the raft log went back. A running member's snapshot is clearly later than the
        # last chunk, and yet has fewer entries, although a quorum has confirmed its raft index.
        # It must be later by both clocks: a slow upload or a copied bucket distorts S3's dates, and an instance's clock
        # may be wrong.
        # A snapshot that is not listed counts as just stored.
        ages = (snapshot.age_seconds for snapshot in listed if snapshot.name == manifest.name)
        later_by_s3 = timedelta(seconds=self.newest.age_seconds - min(ages, default=0.0))
        later_by_instances = manifest.name.taken_at - header.at
        raft_log_went_back = manifest.is_of_a_running_member and min(later_by_s3, later_by_instances) >= CLEARLY_AFTER

        # The second sign: a snapshot was marked as undone after the last chunk was stored.
        # Ignore snapshots that were taken before the series' own `rolled_back_at`. The series began after that
        # rollback, so their marks say nothing against it, even if they were written after its last chunk.
        noticed_at = header.series.rolled_back_at
        since_noticed = (snapshot for snapshot in listed if noticed_at is None or snapshot.name.taken_at >= noticed_at)
        ended_before_a_mark = seconds_since_rollback(since_noticed, header.generation) < self.newest.age_seconds

        is_undone = raft_log_went_back or ended_before_a_mark
        return manifest.cluster_id == header.series.cluster_id and not is_undone


@dataclass(frozen=True, slots=True)
class Continuation:
    """The result of a check that the bucket still has the chunks that were shipped after a snapshot."""

    snapshot: SnapshotName
    first_chunk: int  # the number of the chunk with the first entry that the snapshot lacks
    is_whole: bool  # no chunk is missing from that one on


def check_every(base: Manifest | None, end: ChunkHeader | None, interval: timedelta, now: datetime) -> timedelta | None:
    """Return how often the shipping agent checks that the bucket still has a snapshot and the chunks after it.

    `base` is that snapshot, `end` the last chunk, and `interval` the interval of shipping. None means that no chunk
    follows the snapshot, so there is nothing to check.
    """
    if end is None or base is None or ArchiveMap([end]).end_beyond(base) is None:
        return None

    # While clients write, the checks add about a tenth to the cost of shipping. Without writes they become rarer:
    # an hour after the last chunk, they are 15 minutes apart.
    return max(CHUNKS_PER_CHECK * max(interval, timedelta(seconds=1)), (now - end.at) / 4)


# ---- shipping -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class CommittedEntries:
    """Consecutive committed entries, read from the local member's raft log."""

    entries: Sequence[bytes]
    end: LogEnd  # the last entry
    first_digest: int  # of the first entry, as in `ChunkHeader.digest`
    last_digest: int


@dataclass(frozen=True, slots=True)
class NotInLog:
    """The local raft log will never have the entry: etcd purged it, or the member received a snapshot instead."""


@dataclass(frozen=True, slots=True)
class OpeningEntry:
    """A raft entry at which a series can begin, such as the last that a member had applied when its snapshot began."""

    index: int
    at: datetime  # wall time
    etcd_version: str


@dataclass(frozen=True, slots=True)
class Assignment:
    """What a round tells the shipper: the local member whose raft log it may ship, as that round saw it."""

    # The member.
    generation: GenerationNumber
    cluster_id: ClusterId
    endpoint: ClientUrl
    etcd_version: str
    applied_index: int

    # Which agent ships.
    turn: int  # the member's position in the voters' turns for snapshots; a later one waits longer to take over
    voters: int  # the number of voters that have an agent

    # Where a new series can begin (see `opening`).
    snapshot: Manifest | None  # a recent snapshot of this generation, or else its start; None: neither is known
    begun: OpeningEntry | None = None  # the last snapshot of this generation that this agent began, stored or not
    snapshot_stored_at: datetime | None = None  # the monotonic time of `snapshot`, by its age in S3; None: not listed

    # Whether the member has all of the cluster's writes. If it is cut off, its whole raft log may still lack some, so
    # `Shipping.saved_at` then does not pass `current_at`.
    current_at: datetime | None = None  # when it last answered a linearizable read, and so had every write
    is_current: bool = True  # it answered such a read in the last round

    @property
    def has_stored_snapshot(self) -> bool:
        return self.snapshot is not None and self.snapshot.start is None

    @property
    def opening(self) -> OpeningEntry | None:
        """Where a new series can begin without a new snapshot. None: it needs one.

        That is at `snapshot`, if a series can continue it. Otherwise it is at the snapshot that this agent began, so
        that shipping need not wait for its upload.
        """
        base = self.snapshot
        if base is None or not base.can_be_continued:
            return self.begun
        return OpeningEntry(base.first_needed_index, base.name.taken_at, base.etcd_version)


class ShippingState(StrEnum):
    """What an agent does for the archive. A metric label, so the set is fixed."""

    OFF = "off"  # `snapshots.archive_interval` is 0
    UNSUPPORTED = "unsupported"  # a member runs etcd 3.4
    DENIED = "denied"  # the instance role may not write chunks
    WAITING = "waiting"  # the agent has no working voter, or no series can begin before a snapshot does
    STANDBY = "standby"  # another agent ships
    SHIPPING = "shipping"
    FAILING = "failing"  # the bucket, the local etcd or its raft log does not answer


@dataclass(frozen=True, slots=True)
class Shipping:
    """The state of this agent's shipper.

    `unsaved_since` and `saved_at` can both be None: an agent that knows of no missing write has not thereby seen that
    the archive is complete.
    """

    state: ShippingState = ShippingState.OFF
    newest: ChunkHeader | None = None  # the newest chunk that it wrote or read; on a standby, some seconds old
    unsaved_since: datetime | None = None
    """Writes after this monotonic time may be missing from the archive. None: no write is known to be missing."""
    trouble: Unknown | None = None  # why the state is `DENIED` or `FAILING`
    continuation: Continuation | None = None  # the last check of the chunks after the newest snapshot
    saved_at: datetime | None = None  # the archive has every write from before this monotonic time
    has_lost_access: bool = False  # it is `DENIED`, although the bucket has chunks of this generation

    def lacks_chunks_after(self, snapshot: Manifest | Unknown | None) -> bool:
        """Return whether the last check found that the bucket has lost chunks that a replay on this snapshot needs."""
        check = self.continuation
        return (
            isinstance(snapshot, Manifest)
            and check is not None
            and check.snapshot == snapshot.name
            and not check.is_whole
        )


# ---- points in time -------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class AtTime:
    """A target of a replay: the end of the last chunk whose entries were all applied by this time."""

    time: datetime


@dataclass(frozen=True, slots=True)
class AtRevision:
    """A target of a replay: exactly this revision."""

    revision: int


Point = AtTime | AtRevision
