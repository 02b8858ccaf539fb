"""Replays the log archive on a snapshot: to the archive's end for a recovery, or to a point in time for a command.

`Replayer` chooses the snapshot. It needs one that a series of chunks continues (`ArchiveMap`). If the newest such
snapshot is unusable, it tries older ones. The last one that it tries is the generation's start (`catalogue.start_of`),
which counts as a snapshot here. `stages.py` then applies the entries.

A recovery may give up writes only on proof that no instance can replay them, such as a wrong checksum. `Unusable` is
the exception for such a proof. Any other `Refused` means that a later try, or another instance, may get further.
Likewise, two lists collect the reasons why a snapshot was skipped: `problems` has the proofs, and `obstacles` has the
other reasons, such as a snapshot that S3 has archived.

Throughout, `base` is the snapshot that a replay starts from, and `wanted` is the last chunk that it may read. An
`index` is a raft index, and the `end` of a header or a manifest is the term and index of its last entry.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import dataclass, replace

from agent.archive.search import (
    abandoned_revision,
    archive_end,
    last_chunk,
    last_intact,
    map_for_recovery,
    series_ends,
    valid_manifests,
)
from agent.archive.stages import Replay, Stages, TooFewRevisions
from agent.interfaces import ChunkStore, Database
from agent.model.aws.archived_objects import restore_commands
from agent.model.bucket.catalogue import is_archive_undone, newest_first, start_of
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import (
    CLEARLY_AFTER,
    ArchiveEnd,
    ArchiveMap,
    AtRevision,
    AtTime,
    ChunkHeader,
    Point,
    UnreadEnd,
)
from agent.model.bucket.rollback import present_since
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, SnapshotName
from agent.model.etcd.members import LogEnd
from agent.model.etcd.versions import skips_reads
from agent.model.faults import CallError, DamagedCopy, Refused, Unavailable, Unusable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.model.units import timestamp

WITHOUT_READS = (
    "it stayed below the cluster's revision, and was repeated without the reads of transactions."
    " So it may have applied a transaction that the cluster refused, and undone a later compare-and-swap"
)
"""The doubt of a replay that `_replay_on` has repeated."""

Watch = Callable[[int], AbstractContextManager[Callable[[int], None]]]
"""Shows the progress of applying so many entries (0: unknown). Its callback takes the number applied so far."""


def unwatched(_entries: int) -> AbstractContextManager[Callable[[int], None]]:
    return nullcontext(lambda _: None)


@dataclass(frozen=True, slots=True)
class Replayer[D: Database]:
    """Chooses a snapshot and replays on it. Its methods pass on the `Unavailable` and `Refused` of their reads."""

    store: ChunkStore
    listed: Sequence[ListedSnapshot]  # the snapshots to choose from, valid or not
    manifest: Callable[[SnapshotName], Manifest | None]  # reads a snapshot's manifest; None: it has none
    load: Callable[[Manifest], D]  # downloads and verifies a snapshot, and refuses one that needs a newer etcd
    # Reads a generation's record, which gives its start; None: it has none. `load` must be able to make a start, too.
    record: Callable[[GenerationNumber], GenerationRecord | None] = lambda _: None
    watch: Watch = unwatched

    # ---- to the archive's end ----------------------------------------------------------------------------------------

    def to_end(self, end: ChunkHeader | UnreadEnd) -> Replay[D] | None:
        """Replay as far as the archive reaches without a gap.

        `end` is the header of the archive's newest chunk, or only its number if the caller does not know the header.
        Return None if the archive adds nothing to the stored snapshots, or if a rollback has undone what it adds.

        The replay ends early, or raises Unusable, only on proof that no instance could get further. Any other obstacle
        is raised as Refused or Unavailable, so that the replay is tried again.
        """
        last = end if isinstance(end, ChunkHeader) else last_intact(self.store, end.generation, end.number)
        if last is None:
            raise Unusable(f"every chunk of generation {end.generation} is damaged")

        # The recovery's rule passes a header only if no rollback has undone that chunk (`reach_beyond`). A header that
        # was found only here still needs that check.
        if last != end and self._is_undone(last):
            return None

        # A snapshot that was skipped without proof may give a full replay later. So its obstacle is raised instead of
        # a failure or a short result on an older snapshot, either of which would make the recovery give up writes.
        obstacles: list[Refused] = []
        try:
            replay = self._to_last(last, end.number, obstacles)
        except Unusable:
            if not obstacles:
                raise
            raise obstacles[0] from None
        if replay is not None and replay.stopped and obstacles:
            raise obstacles[0]

        return replay

    def _to_last(self, last: ChunkHeader, newest_chunk: int, obstacles: list[Refused]) -> Replay[D] | None:
        """Replay on the newest usable snapshot. Note in `obstacles` why a newer one was skipped without proof.

        `last` is the last intact chunk. `newest_chunk` is the highest number, which may be that of a damaged chunk.
        A result that is not beyond the stored snapshots is returned only if it stopped early, with its reason and
        without a `header`. Otherwise return None if the archive adds nothing. Raise Unusable if no snapshot is usable.
        """
        problems: list[str] = []
        best = LogEnd(0, 0)  # the furthest end of a snapshot that no series continues; a result must get beyond it
        archive = map_for_recovery(self.store, last)
        has_snapshot = any(newest_first(self.listed, last.generation))
        for snapshot, base in self._snapshots(last.generation, needs_start=not has_snapshot):
            # 1. If the manifest can be read, find the end of the series that continues this snapshot.
            wanted = None
            if base is not None:
                wanted = archive.end_from(base)
                if wanted is None:
                    # No series continues this snapshot, as when it is a rescue. It is still a source for the recovery,
                    # so a replay on an older snapshot helps only if it gets further.
                    best = max(best, base.end)
                    continue

                # Nothing is left to replay if the snapshot has the last entry of the newest series. A snapshot that is
                # beyond the end of an earlier series (`wanted != last`) has nothing to replay either, but step 2 still
                # loads it: if it is corrupt, an older snapshot with that series' entries is the best source.
                if wanted == last and archive.end_beyond(base) is None:
                    return None

            # 2. Replay, unless S3 has archived the snapshot's manifest (`base` and `wanted` are None) or its data.
            if base is None or wanted is None or snapshot.archived:
                obstacles.append(_needs_restore(snapshot))
            elif (replay := self._replay_without_failure(base, wanted, problems, obstacles)) is not None:
                replay = replay if replay.stopped else _short_of(replay, last, newest_chunk)
                if replay.header is not None and replay.header.end > best:
                    # The result's manifest names the newest chunk as tried, even if that is damaged or follows a gap.
                    # Otherwise the agents would take the archive for unreplayed, and repeat this replay.
                    return replace(replay, wanted=replace(last, number=newest_chunk))

                # The result is not beyond the stored snapshots, and must not be stored: it would be the newest
                # snapshot, without having the most entries. `header=None` tells the caller so.
                return replace(replay, header=None) if replay.stopped else None

        # No snapshot was usable. The first proof against one says more than this general reason.
        problems.append(f"the archive of generation {last.generation} continues none of its valid snapshots")
        raise Unusable(problems[0])

    def _replay_without_failure(
        self, base: Manifest, wanted: ChunkHeader, problems: list[str], obstacles: list[Refused]
    ) -> Replay[D] | None:
        """Replay on this snapshot, or return None if it is unusable or damaged, so that an older one is tried.

        A failed stage never gives a result. It is noted in `obstacles`, and raised unless the database looks damaged.
        """
        replay = self._replay_on(base, wanted, None, problems)
        if replay is None or replay.failure is None:
            return replay

        # The failure may be this instance's, so it is no proof. An older snapshot helps only if this one is damaged.
        obstacles.append(Refused(replay.stopped, UnknownReason.FAILED))
        if not isinstance(replay.failure, DamagedCopy):
            raise obstacles[-1]
        replay.database.discard()
        return None

    def _is_undone(self, last: ChunkHeader) -> bool:
        """Return whether a rollback has undone the archive that ends with this chunk."""
        chunk = next(self.store.listed(last.generation, last.number, 1), None)
        newest = next((base for _, base in self._snapshots(last.generation) if base is not None), None)
        # Without a readable manifest there is nothing to compare with. No replay can start then either.
        if chunk is None or newest is None:
            return False
        return is_archive_undone(ArchiveEnd(chunk, last), newest, self.listed)

    # ---- to a point in time, or to an entry --------------------------------------------------------------------------

    def to_point(self, point: Point, only: GenerationNumber | None = None) -> Replay[D]:
        """Replay to this point in the generation `only`, or else in the newest that has it. Refused if none has it.

        The result may fall short of the point. Its `stopped` then says why.
        """
        generations = [only] if only else self.store.generations()
        for end in filter(None, map(self._readable_end, sorted(generations, reverse=True))):
            replay = self._to_time(end, point) if isinstance(point, AtTime) else self._to_revision(end, point)
            if replay is not None:
                return replay

        which = f" of generation {only}, which was the newest then," if only else ""
        raise _refused((), f"the log archive{which} does not reach back that far: `snapshot list` shows what there is")

    def to_entry(self, base: Manifest, end: ChunkHeader, index: int) -> Replay[D]:
        """Replay on this snapshot up to the entry `index` of the series that ends with `end`. Refused if that fails."""
        problems: list[str] = []
        # A replay goes up to the last entry that its `wanted` header names, so this header is made to end at `index`.
        replay = self._replay_on(base, replace(end, end=LogEnd(end.end.term, index)), None, problems)
        if replay is None or replay.stopped:
            raise _refused(problems, "" if replay is None else replay.stopped)
        return replay

    def _readable_end(self, generation: GenerationNumber) -> ChunkHeader | None:
        """Return the header of the generation's last intact chunk, or None if there is none."""
        end = archive_end(self.store, generation)
        if end is None:
            return None
        return end.header or last_intact(self.store, generation, end.newest.number)

    def _to_time(self, end: ChunkHeader, point: AtTime) -> Replay[D] | None:
        """Replay up to the last chunk from before this time. Return None if the generation has no such chunk."""
        wanted = last_chunk(self.store, end, lambda header: header.at <= point.time)
        if wanted is None:
            return None

        # Try the snapshots up to shortly after that time, newest first. A slightly later snapshot may still have no
        # entry beyond `wanted`. A database may also have more entries than its manifest says, so only the index of the
        # result shows whether it has writes from after `wanted`.
        problems: list[str] = []
        for base in self._manifests(end.generation, lambda name: name.taken_at <= point.time + CLEARLY_AFTER):
            if ArchiveMap([wanted]).can_replay_on(base):
                replay = self._replay_on(base, wanted, point, problems)
                if replay is not None and replay.index <= wanted.end.index:
                    return replace(replay, is_before_rollback=self._is_before_rollback(base.name, end))

        raise _refused(problems, f"no snapshot from before {timestamp(wanted.at)} is continued by the log archive")

    def _to_revision(self, end: ChunkHeader, point: AtRevision) -> Replay[D] | None:
        """Replay up to this revision. Return None if the generation has no snapshot to start from.

        A snapshot may have the wanted revision, and also a CORRUPT alarm that was raised after that revision. A replay
        on an older snapshot stops before the alarm, so a result with the alarm is only the last resort.
        Raise Refused if there is no result, and a snapshot was proven unusable or is from before a rollback.
        """
        # The start needs the generation's record, whose read may fail. That must not hide an older generation.
        has_snapshot = any(
            listed.name.revision <= point.revision for listed in newest_first(self.listed, end.generation)
        )
        if not has_snapshot and self._begins_above(point, end):
            return None

        problems: list[str] = []
        alarmed: Replay[D] | None = None  # the first result that has the revision, but with the alarm
        archive = ArchiveMap(series_ends(self.store, end))
        for base in self._bases_for(point, end):
            wanted = archive.end_from(base)
            replay = None if wanted is None else self._replay_on(base, wanted, point, problems)

            # A snapshot may hold later revisions than its name says.
            if replay is None or replay.database.revision > point.revision:
                continue

            # This replay fell short of the revision. Return it with its reason, unless a newer snapshot has given the
            # revision with the alarm: that result is then the better one.
            if replay.stopped:
                if alarmed is None:
                    return replay
                replay.database.discard()
                break

            if not replay.database.has_corrupt_alarm():
                return replay
            replay.database.discard()
            alarmed = alarmed or replay

        # Every result that reached the revision has the alarm. The loop has discarded the first, so make it again.
        if alarmed is not None:
            return self._replay_on(alarmed.base, alarmed.wanted, point, problems)
        if problems:
            raise _refused(problems, "")

        # The backups do not say to which revision the disks went back, so the earlier history may or may not be
        # abandoned at this one. Only the operator can choose it.
        if any(self._bases_for(point, end, before_rollback=True)):
            raise abandoned_revision(point.revision, "name a time or a snapshot from `snapshot list`")

        return None

    # ---- the snapshots to start from ---------------------------------------------------------------------------------

    def _bases_for(self, point: AtRevision, end: ChunkHeader, *, before_rollback: bool = False) -> Iterator[Manifest]:
        """Return the snapshots up to this revision, newest first: those since the last rollback, or those before it.

        After a rollback the cluster uses the abandoned revisions again, and an operator means the present ones.
        """

        def fits(name: SnapshotName) -> bool:
            return name.revision <= point.revision and self._is_before_rollback(name, end) == before_rollback

        return self._manifests(end.generation, fits)

    def _begins_above(self, point: AtRevision, end: ChunkHeader) -> bool:
        """Return whether the archive that ends with this chunk shows that its first entry came after the revision."""
        # An entry raises the revision by at most one.
        first = self.store.header(end.generation, 1)
        return (
            isinstance(first, ChunkHeader) and end.revision - (end.end.index - first.first_index + 1) > point.revision
        )

    def _is_before_rollback(self, name: SnapshotName, end: ChunkHeader) -> bool:
        """Return whether the snapshot may be of an abandoned history. `end` is its generation's last chunk."""
        since = present_since(self.listed, end.generation, end.series.rolled_back_at)
        return since is not None and name.taken_at < since

    def _manifests(
        self, generation: GenerationNumber, fits: Callable[[SnapshotName], bool] = lambda _: True
    ) -> Iterator[Manifest]:
        """Return the manifests that `_snapshots` yields, without those of snapshots that S3 has archived."""
        return (
            base for snapshot, base in self._snapshots(generation, fits) if base is not None and not snapshot.archived
        )

    def _snapshots(
        self,
        generation: GenerationNumber,
        fits: Callable[[SnapshotName], bool] = lambda _: True,
        *,
        needs_start: bool = False,
    ) -> Iterator[tuple[ListedSnapshot, Manifest | None]]:
        """Yield the generation's valid snapshots whose names fit, newest first, each with its manifest. Then its start.

        The manifest is None if S3 has archived it. A snapshot whose manifest is missing or invalid is left out.
        """
        for listed in newest_first((snapshot for snapshot in self.listed if fits(snapshot.name)), generation):
            # `manifests` has one item, or none if the snapshot is left out.
            manifests = (None,) if listed.manifest_archived else valid_manifests(self.manifest, [listed.name])
            yield from ((listed, base) for base in manifests)

        # The start comes with its source's entry in the listing, which says whether S3 has archived that.
        start = self.start(generation, is_needed=needs_start)
        if start is not None and fits(start.name):
            assert start.start is not None
            sources = (snapshot for snapshot in self.listed if snapshot.name == start.start.source)
            yield next(sources, ListedSnapshot(start.name, 0, 0, committed=True)), start

    def start(self, generation: GenerationNumber, *, is_needed: bool = False) -> Manifest | None:
        """Return the generation's start, or None if it cannot be made, or the archive no longer reaches back to it.

        A failed read of the record is raised, because the start may be good. A missing or invalid record gives None,
        like such a manifest. With `is_needed` it is raised too: the caller has seen a record with a start, and would
        give up all writes of the generation for an object that an operator can put back.
        """
        try:
            record = self._valid_record(generation)
            if record is None and is_needed:
                raise Refused(
                    f"the replay needs the record of generation {generation}, which is missing or invalid: "
                    "restore its last good version in the bucket's generations/",
                    UnknownReason.OURS,
                )
        except CallError:
            if self._has_first_chunk(generation):
                raise
            return None  # whatever the record says, no replay can begin at the start

        start = None if record is None else start_of(record, self.listed)
        # Each header of a series names its first entry, even after that has expired. Without this test, a recovery
        # would download the source in vain, or wait for S3 to restore it.
        return start if start is not None and self._has_first_chunk(generation) else None

    def _valid_record(self, generation: GenerationNumber) -> GenerationRecord | None:
        """Return the generation's record, or None if it is missing or invalid. Any other failure is raised."""
        try:
            return self.record(generation)
        except Unavailable as trouble:
            if trouble.unknown.why is not UnknownReason.MALFORMED:
                raise
            return None

    def _has_first_chunk(self, generation: GenerationNumber) -> bool:
        return self.store.header(generation, 1) is not None

    def _replay_on(
        self, base: Manifest, wanted: ChunkHeader, point: Point | None, problems: list[str], *, is_repeat: bool = False
    ) -> Replay[D] | None:
        """Replay on this snapshot, up to the point or else to the end of `wanted`.

        If the snapshot is proven unusable, or has another history than the archive, add the reason to `problems` and
        return None. Raise Unusable instead if that other history shows that a rollback has undone the archive.
        """
        # A generation's record names no etcd version, and an empty database has none.
        if base.start is not None:
            base = replace(base, etcd_version=wanted.series.etcd_version)

        try:
            database = self.load(base)
        except Unusable as proof:
            problems.append(str(proof))
            return None

        # The snapshot has at least the entries that its manifest names. Its database's index may be higher or lower.
        loaded = Replay(database, base, max(database.index, base.raft_index), None, wanted)
        if is_repeat:
            loaded = replace(loaded, database=database.skipping_reads(), doubt=WITHOUT_READS)
        # No header places a revision. And a snapshot may be beyond `wanted`.
        entries = 0 if isinstance(point, AtRevision) else max(0, wanted.end.index - loaded.index)
        with self.watch(entries) as on_entries, closing(Stages(self.store, loaded, on_entries)) as stages:
            replay = stages.run(point) if stages.fits_the_snapshot() else None

        # The replay may have refused a transaction whose read fails, although the cluster had applied it. A single
        # voter on etcd 3.5 or 3.6 can apply one after a crash. And etcd 3.7 refuses one in an older cluster's log too.
        if replay is not None:
            if isinstance(replay.failure, TooFewRevisions) and skips_reads(base.etcd_version) and not is_repeat:
                replay.database.discard()
                return self._replay_on(base, wanted, point, problems, is_repeat=True)
            return replay

        # The snapshot and the archive belong to different histories.
        problems.append(f"{base.in_words} and the archive have different entries at index {loaded.index}")
        database.discard()
        if wanted.at < base.name.taken_at:
            # The snapshot is later, so a rollback undid the archive. An older snapshot must not revive its writes.
            raise Unusable(problems[-1])

        return None


def _needs_restore(snapshot: ListedSnapshot) -> Refused:
    """Return the error for a snapshot that is needed, and that S3 has archived."""
    commands = restore_commands(snapshot.archived)
    todo = f"to order its restore, run {commands}" if commands else "it is restoring it"
    return Refused(f"the replay needs {snapshot.name}, which S3 has archived: {todo}", UnknownReason.OURS)


def _short_of[D: Database](replay: Replay[D], last: ChunkHeader, newest_chunk: int) -> Replay[D]:
    """Return a replay that has reached its `wanted` chunk, with the reason why it lacks later ones if there are any."""
    if replay.wanted != last:
        why = f"no valid snapshot follows the gap before entry {last.series.first_index}"
        return replace(replay, stopped=why, lacks_a_chunk=True)
    if last.number != newest_chunk:
        return replace(replay, stopped=f"the chunks after {last.number} are damaged")
    return replay


def _refused(problems: Iterable[str], otherwise: str) -> Refused:
    """Return an error with the first of the problems, or with `otherwise` if there is none."""
    return Refused(next(iter(problems), otherwise), UnknownReason.FAILED)
