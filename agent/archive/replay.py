"""Replays the archive on a snapshot: to the archive's end, or to a point in time.

A replay runs in stages, each of which starts etcd on the database again. One stage takes as much of the log as the disk
allows, which is usually all. A replay to a point has short stages instead: it goes back to the previous copy if a stage
fails or passes the wanted revision (`revision_search`). A replay that cannot go on returns the last good copy, and says
why it stopped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from typing import Generic, TypeVar

from agent.archive.cursor import Cursor
from agent.archive.revision_search import RevisionSearch
from agent.archive.search import archive_end, last_chunk, last_intact, reach_finder, valid_manifests
from agent.interfaces import ChunkStore, Database
from agent.model.aws.archived_objects import restore_commands
from agent.model.bucket.catalogue import is_archive_undone, leads_to, newest_first
from agent.model.bucket.log_archive import CLEARLY_AFTER, ArchiveEnd, AtRevision, AtTime, ChunkHeader, Point, UnreadEnd
from agent.model.bucket.snapshot import IMPORTED_GENERATION, ListedSnapshot, Manifest, Replayed, SnapshotName
from agent.model.etcd.members import LogEnd
from agent.model.faults import TRANSIENT_REASONS, Refused, Unusable
from agent.model.host.disk import DAMAGE
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.model.limits import clipped
from agent.model.units import timestamp

D = TypeVar("D", bound=Database)

DAMAGE_IN_PLACE = "cannot be used: database: "
"""A stage that works in place reads the database's pages itself, so it meets damage before etcd does."""


@dataclass(frozen=True, slots=True)
class Replay(Generic[D]):
    """The result of a replay."""

    database: D
    base: Manifest
    index: int  # of the last entry that the database has
    header: ChunkHeader | None  # of the chunk with that entry; None: it adds nothing to the snapshots
    wanted: ChunkHeader  # the last chunk that it was allowed to read
    stopped: str = ""  # why it ended before its goal
    has_failed: bool = False  # a stage failed, which proves nothing about the archive

    @property
    def warnings(self) -> tuple[str, ...]:
        """What a command says before it uses the result."""
        return (f"THE REPLAY MAY DIFFER FROM THE CLUSTER: {self.database.doubt}",) if self.database.doubt else ()

    @property
    def facts(self) -> Replayed:
        """The description of this replay for a manifest."""
        at = self.base.name.taken_at if self.header is None else self.header.at
        return Replayed(self.base.name, self.wanted.number, at, clipped(self.stopped), self.database.doubt)


@dataclass(frozen=True, slots=True)
class Replayer(Generic[D]):
    """Chooses a snapshot and replays on it. Raises `Unavailable` or `Refused` as tasks do."""

    store: ChunkStore
    listed: Sequence[ListedSnapshot]
    manifest: Callable[[SnapshotName], Manifest | None]
    load: Callable[[Manifest], D]  # downloads and verifies a snapshot, and refuses one that needs a newer etcd

    def to_end(self, end: ChunkHeader | UnreadEnd) -> Replay[D] | None:
        """Replay as far as the archive reaches without a gap. Return None if it adds nothing to the newest snapshot.

        Only proof ends a replay early, or raises Unusable: with another error, a later try may get further.
        """
        last = end if isinstance(end, ChunkHeader) else last_intact(self.store, end.generation, end.number)
        if last is None:
            raise Unusable(f"every chunk of generation {end.generation} is damaged")
        if last != end and self._is_undone(last):
            return None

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

        A result that is behind another snapshot is none: stored later, older agents would take it for a rollback.
        """
        problems: list[str] = []
        best = LogEnd(0, 0)  # of the snapshots that no series continues
        end_after = reach_finder(self.store, last)
        for snapshot, base in self._snapshots(last.generation):
            wanted = None if base is None else end_after(base)
            if base is not None and wanted is None:
                best = max(best, base.end)
            elif base is not None and wanted == last and last.end.index <= base.raft_index:
                return None  # a snapshot in a gap is loaded first: if it is corrupt, the entries before the gap count
            elif base is None or wanted is None or snapshot.archived:
                obstacles.append(_needs_restore(snapshot))
            elif (replay := self._whole(base, wanted, problems, obstacles)) is not None:
                stopped = replay.stopped or _unreached(wanted, last, newest_chunk)
                if replay.header is not None and replay.header.end > best:
                    return replace(replay, wanted=replace(last, number=newest_chunk), stopped=stopped)
                return replace(replay, header=None, stopped=stopped) if stopped else None

        problems.append(f"the archive of generation {last.generation} continues none of its valid snapshots")
        raise Unusable(problems[0])

    def _whole(
        self, base: Manifest, wanted: ChunkHeader, problems: list[str], obstacles: list[Refused]
    ) -> Replay[D] | None:
        """Do as `_from`, but accept no failed stage. If the database is damaged, an older snapshot may still work."""
        replay = self._from(base, wanted, None, problems)
        if replay is None or not replay.has_failed:
            return replay
        obstacles.append(Refused(replay.stopped, UnknownReason.FAILED))
        if not DAMAGE.search(replay.stopped) and DAMAGE_IN_PLACE not in replay.stopped:
            raise obstacles[-1]
        replay.database.discard()
        return None

    def _is_undone(self, last: ChunkHeader) -> bool:
        """Make the test for a rollback that the rules could not make without this header."""
        chunk = next(self.store.listed(last.generation, last.number, 1), None)
        newest = next((base for _, base in self._snapshots(last.generation) if base is not None), None)
        if chunk is None or newest is None:
            return False
        return is_archive_undone(ArchiveEnd(chunk, last), newest, self.listed)

    def to_point(self, point: Point, only: GenerationNumber | None = None) -> Replay[D]:
        """Replay to this point in this generation, or else the newest that has it. Raise Refused if there is none."""
        generations = {only} if only else {snapshot.name.generation for snapshot in self.listed} - {IMPORTED_GENERATION}
        for end in filter(None, map(self._readable_end, sorted(generations, reverse=True))):
            replay = self._to_time(end, point) if isinstance(point, AtTime) else self._to_revision(end, point)
            if replay is not None:
                return replay
        which = f" of generation {only}, which was the newest then," if only else ""
        raise _refused((), f"the log archive{which} does not reach back that far: `snapshot list` shows what there is")

    def to_entry(self, base: Manifest, end: ChunkHeader, index: int) -> Replay[D]:
        """Replay on this snapshot up to an entry of the series that ends with `end`. Raise Refused if that fails."""
        problems: list[str] = []
        replay = self._from(base, replace(end, end=LogEnd(end.end.term, index)), None, problems)
        if replay is None or replay.stopped:
            raise _refused(problems, "" if replay is None else replay.stopped)
        return replay

    def _readable_end(self, generation: GenerationNumber) -> ChunkHeader | None:
        end = archive_end(self.store, generation)
        return None if end is None else end.header or last_intact(self.store, generation, end.newest.number)

    def _to_time(self, end: ChunkHeader, point: AtTime) -> Replay[D] | None:
        wanted = last_chunk(self.store, end, lambda each: each.at <= point.time)
        if wanted is None:
            return None
        problems: list[str] = []
        for base in self._manifests(end.generation, lambda name: name.taken_at <= point.time + CLEARLY_AFTER):
            if leads_to(base, wanted):
                replay = self._from(base, wanted, point, problems)
                if replay is not None and replay.index <= wanted.end.index:
                    return replay
        raise _refused(problems, f"no snapshot from before {timestamp(wanted.at)} is continued by the log archive")

    def _to_revision(self, end: ChunkHeader, point: AtRevision) -> Replay[D] | None:
        """Prefer a result without a CORRUPT alarm: a snapshot may have both the revision and the alarm after it."""
        problems: list[str] = []
        alarmed: Replay[D] | None = None
        end_after = reach_finder(self.store, end, whole_past=True)
        for base in self._manifests(end.generation, lambda name: name.revision <= point.revision):
            wanted = end_after(base)
            replay = None if wanted is None else self._from(base, wanted, point, problems)
            if replay is None or replay.database.revision > point.revision:
                continue
            is_best = alarmed is None if replay.stopped else not replay.database.has_corrupt_alarm()
            if is_best:
                return replay
            replay.database.discard()
            if replay.stopped:
                break
            alarmed = alarmed or replay
        if alarmed is not None:
            return self._from(alarmed.base, alarmed.wanted, point, problems)
        if problems:
            raise _refused(problems, "")

        return None

    def _manifests(
        self, generation: GenerationNumber, fits: Callable[[SnapshotName], bool] = lambda _: True
    ) -> Iterator[Manifest]:
        """Return the manifests of the generation's readable valid snapshots, newest first."""
        return (base for each, base in self._snapshots(generation, fits) if base is not None and not each.archived)

    def _snapshots(
        self, generation: GenerationNumber, fits: Callable[[SnapshotName], bool] = lambda _: True
    ) -> Iterator[tuple[ListedSnapshot, Manifest | None]]:
        """Yield the generation's valid snapshots, newest first, with their manifests unless S3 has archived those."""
        for each in newest_first((snapshot for snapshot in self.listed if fits(snapshot.name)), generation):
            found = (None,) if each.manifest_archived else valid_manifests(self.manifest, [each.name])
            yield from ((each, base) for base in found)

    def _from(self, base: Manifest, wanted: ChunkHeader, point: Point | None, problems: list[str]) -> Replay[D] | None:
        """Replay on this snapshot. If it is unusable, add the reason to `problems` and return None."""
        try:
            database = self.load(base)
        except Unusable as proof:
            problems.append(str(proof))
            return None

        start = Replay(database, base, max(database.index, base.raft_index), None, wanted)
        with closing(_Stages(self.store, start)) as stages:
            if stages.fits_the_snapshot():
                return stages.run(point)

        problems.append(f"{base.name} and the archive have different entries at index {start.index}")
        database.discard()
        if wanted.at < base.name.taken_at:  # a rollback undid the archive, so an older snapshot must not revive it
            raise Unusable(problems[-1])

        return None


class _Stages(Generic[D]):
    """The stages of one replay."""

    def __init__(self, store: ChunkStore, start: Replay[D]) -> None:
        self._store = store
        self._done = start
        self._cursor = Cursor(store, start.wanted, start.index)

    def close(self) -> None:
        self._cursor.close()

    def fits_the_snapshot(self) -> bool:
        entry = self._cursor.entry
        database = self._done.database
        return entry is None or database.index != self._done.index or database.ends_with(entry)

    def run(self, point: Point | None) -> Replay[D]:
        """Apply the entries up to the end, or up to the one that gives the point's revision, and none after it."""
        revision = point.revision if isinstance(point, AtRevision) else None
        search = None if revision is None else RevisionSearch(revision)
        while (revision is None or self._done.database.revision < revision) and self._cursor.has_more():
            done = self._done
            try:
                stage = self._stage(search, done.database.stage_bytes(short=point is not None))
            except Refused as refused:
                if refused.unknown.why in TRANSIENT_REASONS:
                    raise
                why = f"the entries after {done.index} cannot be applied: {refused}"
                return replace(done, stopped=why, has_failed=True)
            if search is not None and search.has_passed(stage.index, stage.database.revision):
                search.note_miss(stage.index)
                self._undo(stage)
            else:
                done.database.discard()
                self._done = stage
        if revision is None:
            return replace(self._done, stopped=self._cursor.stopped)

        reached = self._done.database.revision
        stopped = self._cursor.stopped or f"the archive has no entry after revision {reached}"
        return replace(self._done, stopped=stopped if reached < revision else "")

    def _stage(self, search: RevisionSearch | None, most_bytes: int) -> Replay[D]:
        """Apply the next entries to a copy, and check its revision: an etcd that skipped entries looks healthy."""
        done = self._done
        cursor = self._cursor
        if search is None:
            database = done.database.with_entries(cursor.take(done.wanted.end.index - done.index, most_bytes))
        else:
            database = done.database.with_entries((), partial(search.step, cursor, cursor.taken_bytes + most_bytes))

        most = done.database.revision + cursor.index - done.index
        if not cursor.least_revision <= database.revision <= most:
            database.discard()
            why = f"etcd reached revision {database.revision}, expected {cursor.least_revision} to {most}"
            raise Refused("; ".join(filter(None, (why, database.doubt))), UnknownReason.FAILED)

        return replace(done, database=database, index=cursor.index, header=cursor.header)

    def _undo(self, stage: Replay[D]) -> None:
        stage.database.discard()
        self._cursor.close()
        self._cursor = Cursor(self._store, self._done.wanted, self._done.index)


def _needs_restore(snapshot: ListedSnapshot) -> Refused:
    commands = restore_commands(snapshot.archived)
    todo = f"to order its restore, run {commands}" if commands else "it is restoring it"
    return Refused(f"the replay needs {snapshot.name}, which S3 has archived: {todo}", UnknownReason.OURS)


def _unreached(wanted: ChunkHeader, last: ChunkHeader, newest_chunk: int) -> str:
    """Return why a replay up to the chunk `wanted` lacks later ones, or "" if there are none."""
    if wanted != last:
        return f"no valid snapshot follows the gap before entry {last.series.first_index}"
    return "" if last.number == newest_chunk else f"the chunks after {last.number} are damaged"


def _refused(problems: Iterable[str], otherwise: str) -> Refused:
    return Refused(next(iter(problems), otherwise), UnknownReason.FAILED)
