"""Replays the log archive to the point that `--at` names, for `snapshot take` and `recover`.

The result is stored as an imported snapshot. In its own generation, a lower revision that is stored later would look
like a rollback to agents up to release 0.4.0, which would treat the newer snapshots as undone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from agent.archive.search import valid_manifests
from agent.cli.shared import console
from agent.cli.shared.local_programs import room_for_etcd
from agent.cli.shared.progress import progress
from agent.cli.snapshot import clocks
from agent.cli.snapshot.point_argument import describe_point
from agent.cli.snapshot.points import Reached, gap_warnings, generation_at, newest_before, oldest_hint
from agent.cli.snapshot.reach import periods
from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.bucket.log_archive import AtTime, ChunkHeader, Point
from agent.model.bucket.snapshot import IMPORTED_GENERATION, BackupInspection, Manifest, Origin
from agent.model.faults import CallError, Refused
from agent.model.units import time_argument

if TYPE_CHECKING:
    from agent.archive.replay import Replay, Replayer
    from agent.host.scratch_database import ScratchDatabase
    from agent.tasks.replay import ArchiveTasks
    from agent.wiring.clients import Wiring


@dataclass(frozen=True, slots=True)
class ReplayedPoint:
    """The database of a point in time, in a scratch folder."""

    reached: Reached
    contents: BackupInspection
    store: Callable[[], Manifest]  # uploads it as a snapshot
    database: Path


@contextmanager
def replay_with(clients: Wiring, point: Point) -> Iterator[ReplayedPoint]:
    """Replay on this machine. It needs the bucket, etcd and its restore tool, and no running member."""
    with (
        room_for_etcd(clients, "a replay of the log archive") as scratch,
        replay_to(clients.archive_tasks(scratch), point) as replayed,
    ):
        yield replayed


@contextmanager
def replay_to(tasks: ArchiveTasks, point: Point) -> Iterator[ReplayedPoint]:
    """Replay the log archive to `point`, and provide the temporary database.

    Nothing is uploaded unless the caller calls `store`. Raise Refused if exactly this point cannot be reached.
    """
    with tasks.replayer(on_bytes=lambda _: None) as replayer:
        replay, reached = reach(tasks, replayer, point)

        def store() -> Manifest:
            with progress("storing the snapshot", size_bytes) as on_bytes:
                return tasks.store_snapshot(replay, IMPORTED_GENERATION, Origin.DEMAND, on_bytes)

        tasks.release_free_pages(replay)
        size_bytes, contents = tasks.measure(replay)
        yield ReplayedPoint(reached, contents, store, replay.database.path)


def reach(
    tasks: ArchiveTasks, replayer: Replayer[ScratchDatabase], point: Point
) -> tuple[Replay[ScratchDatabase], Reached]:
    """Return the replay to `point`, and its description. Raise Refused if exactly this point cannot be reached."""
    doubts = clocks.check_present(point, tasks.clock, tasks.chunks)
    console.note(f"replaying the log archive to {describe_point(point)} ...")
    generation = generation_at(point.time, tasks.records()) if isinstance(point, AtTime) else None
    try:
        replay = replayer.to_point(point, generation)
    except Refused as refused:
        before = newest_before(point, replayer.listed, generation)
        snapshot = f"the newest snapshot up to that point is {before}" if before else oldest_hint(replayer.listed)
        hints = (*_earliest_after(point, replayer), snapshot)
        doubts += clocks.of_backups(point, tasks.chunks, replayer.listed, generation or FIRST_GENERATION)
        raise Refused("; ".join((str(refused), *hints, *doubts)), refused.unknown.why) from refused
    if replay.stopped:
        nearest = f"the nearest point before it is --at {replay.database.revision}"
        raise Refused(f"{describe_point(point)} cannot be reached: {replay.stopped}; {nearest}")

    reached = _describe_result(tasks, point, replayer, replay)
    later = [
        each for each in replayer.listed if each.name.generation > reached.generation
    ]  # a record's time may be wrong
    doubts += clocks.of_backups(point, tasks.chunks, later, reached.generation)
    return replay, replace(reached, warnings=(*replay.warnings, *doubts, *reached.warnings))


def _earliest_after(point: Point, replayer: Replayer[ScratchDatabase]) -> Iterator[str]:
    """Yield the next point that can be replayed, if this one lies before the log archive or in a gap of it."""
    with suppress(CallError):
        names = [snapshot.name for snapshot in replayer.listed if snapshot.sound and not snapshot.archived]
        found = periods(replayer.store, list(valid_manifests(replayer.manifest, names)))
        if isinstance(point, AtTime):
            since = min((period.since for period in found if period.until >= point.time), default=point.time)
            if since > point.time:
                yield f"the earliest time after it that can be reached is --at {time_argument(since, exact=True)}"
        else:
            first = min(
                (period.first_revision for period in found if period.last_revision >= point.revision), default=0
            )
            if first > point.revision:
                yield f"the earliest revision after it that can be reached is --at {first}"


def _describe_result(
    tasks: ArchiveTasks, point: Point, replayer: Replayer[ScratchDatabase], replay: Replay[ScratchDatabase]
) -> Reached:
    """Describe where the replay ended. For a point in time, warn if the archive may lack writes just before it."""
    revision = replay.database.revision
    chunk = replay.wanted
    reached = Reached(
        describe_point(point), replay.base.name, revision, replay.facts.at, replay.database.etcd_version, ()
    )
    if not isinstance(point, AtTime):
        return reached

    header = tasks.chunks.header(chunk.generation, chunk.number + 1)
    next_chunk = header if isinstance(header, ChunkHeader) else None
    is_damaged = header is not None and next_chunk is None
    warnings = gap_warnings(point, chunk, revision, next_chunk, replayer.listed, damaged=is_damaged)
    return replace(reached, at=chunk.at, warnings=warnings)
