"""Replays the log archive to the point that `--at` names, for `snapshot take` and `recover`.

`reach` makes the replay, and either refuses or collects the warnings about it. `replay_to` wraps that result, so that
the caller can inspect it first, and then store it.

The result is stored as an imported snapshot (generation 0). Under the generation that it comes from, it would be the
latest snapshot, and yet have a lower revision than earlier ones. That is also what a rollback of all disks
looks like.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from agent.archive.search import last_rollback
from agent.cli.past import clocks
from agent.cli.past.lacks import unrecorded_backups
from agent.cli.past.point_argument import describe_point
from agent.cli.past.points import (
    Reached,
    gap_warnings,
    generation_at,
    newest_before,
    oldest_hint,
    replay_option,
    unusable_snapshots,
)
from agent.cli.past.reach import Period, periods
from agent.cli.shared import console
from agent.cli.shared.local_programs import room_for_etcd
from agent.cli.shared.progress import OnBytes, progress, replaying
from agent.interfaces import ChunkStore
from agent.model.bucket.generation import FIRST_GENERATION, GenerationRecord
from agent.model.bucket.log_archive import AtTime, ChunkHeader, Point
from agent.model.bucket.snapshot import IMPORTED_GENERATION, BackupInspection, Manifest, Origin
from agent.model.faults import CallError, Refused
from agent.model.ids import GenerationNumber
from agent.model.units import time_argument
lazy from agent.archive.replay import Replayer
lazy from agent.archive.stages import Replay
lazy from agent.bucket.snapshot_download import InvalidSnapshot
lazy from agent.host.scratch_database import ScratchDatabase
lazy from agent.tasks.replay import ArchiveTasks
lazy from agent.wiring.clients import Wiring


@dataclass(frozen=True, slots=True)
class ReplayedPoint:
    """The database of a point in time, in a scratch folder."""

    reached: Reached
    contents: BackupInspection  # what an inspection of the database has found
    store: Callable[[], Manifest]  # uploads it as a snapshot
    database: Path


@contextmanager
def replayer_with_progress(tasks: ArchiveTasks) -> Iterator[Replayer[ScratchDatabase]]:
    """Provide the replayer for a command. It shows a bar while it fetches a snapshot, and one for the entries."""
    move_bar: OnBytes  # of the snapshot that is being fetched. The replayer may try several

    def on_bytes(done: int) -> None:
        move_bar(done)

    with tasks.replayer(on_bytes) as replayer:

        def load(base: Manifest) -> ScratchDatabase:
            nonlocal move_bar
            try:
                with progress("fetching the snapshot", base.size_bytes) as move_bar:
                    return replayer.load(base)
            except InvalidSnapshot as invalid:
                # This command marks nothing as bad, so a listing such as that of `recover` calls the snapshot valid.
                console.note(f"warning: {base.in_words} is NOT VALID, so an older one is tried: {invalid.fault}")
                raise

        yield replace(replayer, load=load, watch=replaying)


@contextmanager
def replay_with(clients: Wiring, point: Point) -> Iterator[ReplayedPoint]:
    """Run `replay_to` in a scratch folder of this machine. That needs etcd and its restore tool, but no member."""
    with (
        room_for_etcd(clients, "a replay of the log archive") as scratch,
        replay_to(clients.archive_tasks(scratch), point) as replayed,
    ):
        yield replayed


@contextmanager
def replay_to(tasks: ArchiveTasks, point: Point) -> Iterator[ReplayedPoint]:
    """Replay the log archive to `point`, and provide the temporary database.

    Nothing is uploaded unless the caller calls `store`, which works only within the `with` block. Raise Refused if
    exactly this point cannot be reached.
    """
    with replayer_with_progress(tasks) as replayer:
        replay, reached = reach(tasks, replayer, point)
        tasks.finish(replay)
        size_bytes, contents = tasks.measure(replay)

        def store() -> Manifest:
            with progress("storing the snapshot", size_bytes) as on_bytes:
                return tasks.store_snapshot(replay, IMPORTED_GENERATION, Origin.DEMAND, on_bytes)

        yield ReplayedPoint(reached, contents, store, replay.database.path)


def reach(
    tasks: ArchiveTasks, replayer: Replayer[ScratchDatabase], point: Point
) -> tuple[Replay[ScratchDatabase], Reached]:
    """Return the replay to `point`, and its description. Raise Refused if exactly this point cannot be reached."""
    clock_warnings = clocks.check_present(point, tasks.clock, tasks.chunks)
    console.note(f"replaying the log archive to {describe_point(point)} ...")

    # A time must be replayed in the generation that served then. `generation` is None for a revision, and for a time
    # before the first generation. The replayer then takes the newest generation that has the point.
    records = tasks.records() if isinstance(point, AtTime) else ()
    generation = generation_at(point.time, records) if isinstance(point, AtTime) else None

    try:
        replay = replayer.to_point(point, generation)
    except Refused as refused:
        # No replay could be made. Add to the refusal which points nearby can be reached, and whether a wrong clock may
        # be the cause. Without a generation, the snapshots of all generations are compared with S3's dates.
        before = newest_before(point, replayer.listed, generation)
        snapshot = f"the newest snapshot up to that point is {before}" if before else oldest_hint(replayer.listed)
        hints = (*_earliest_after(tasks, point, replayer), snapshot)
        wrong_clocks = clocks.of_backups(point, tasks.chunks, replayer.listed, generation or FIRST_GENERATION)
        clock_warnings += tuple(clock.text for clock in wrong_clocks)
        raise Refused("; ".join((str(refused), *hints, *clock_warnings)), refused.unknown.why) from refused

    # A replay that ended early is another state than the operator asked for. `stopped` has the reason, or is "".
    if replay.stopped:
        option = replay_option(replay.database.revision, replay.facts.at, is_before_rollback=replay.is_before_rollback)
        nearest = f"the nearest point before it is {option}"
        raise Refused(f"{describe_point(point)} cannot be reached: {replay.stopped}; {nearest}")

    # Check the clocks behind this result. It was selected by the chunks' times, so compare those with S3's dates.
    # Its generation was selected by the records' times, which may be wrong too. So also compare the snapshots of the
    # later generations: if S3 had one of them by that time, that generation was already serving.
    recorded = (record.generation for record in records if isinstance(record, GenerationRecord))
    reached = _describe_result(tasks, point, replayer, replay, max([replay.base.name.generation, *recorded]))
    of_later_generations = [snapshot for snapshot in replayer.listed if snapshot.name.generation > reached.generation]
    wrong_clocks = clocks.of_backups(point, tasks.chunks, of_later_generations, reached.generation)
    warnings = (*replay.warnings, *clock_warnings, *(clock.text for clock in wrong_clocks), *reached.lacks)
    lacks = (*(clock.text for clock in wrong_clocks if clock.leaves_writes_out), *reached.lacks)
    return replay, replace(reached, warnings=warnings, lacks=lacks)


def _earliest_after(tasks: ArchiveTasks, point: Point, replayer: Replayer[ScratchDatabase]) -> Iterator[str]:
    """Yield a hint with the next point that can be replayed, if this one is before the log archive or in a gap."""
    with suppress(CallError):  # the hint must not replace the refusal that it is for
        names = [snapshot.name for snapshot in replayer.listed if snapshot.sound and not snapshot.archived]
        starts = filter(None, map(replayer.start, replayer.store.generations()))
        bases = [*tasks.store.readable_manifests(names), *starts]
        reachable = periods(replayer.store, bases)
        # Take the first period that does not end before the point. It gives a hint only if it begins after the point.
        if isinstance(point, AtTime):
            since = min((period.since for period in reachable if period.until >= point.time), default=point.time)
            if since > point.time:
                yield f"the earliest time after it that can be reached is --at {time_argument(since, exact=True)}"
        else:
            later = (period for period in reachable if period.last_revision >= point.revision)
            first = min((period.first_revision for period in later if _is_present(period, replayer)), default=0)
            if first > point.revision:
                yield f"the earliest revision after it that can be reached is --at {first}"


def _is_present(period: Period, replayer: Replayer[ScratchDatabase]) -> bool:
    """Return whether the period follows its generation's last rollback. Only then does a revision select it."""
    rollback = last_rollback(replayer.store, replayer.listed, period.generation)
    return rollback is None or period.since >= rollback


def _describe_result(
    tasks: ArchiveTasks,
    point: Point,
    replayer: Replayer[ScratchDatabase],
    replay: Replay[ScratchDatabase],
    newest: GenerationNumber,
) -> Reached:
    """Describe where the replay ended. For a point in time, say in `lacks` why writes before it may be missing.

    `newest` is the newest generation that is known.
    """
    revision = replay.database.revision
    chunk = replay.wanted  # the last chunk that the replay was allowed to read
    reached = Reached(
        asked=describe_point(point),
        base=replay.base.name,
        revision=revision,
        at=replay.facts.at,  # the time of the chunk with the last applied entry, or else of the snapshot
        etcd_version=replay.database.etcd_version,
        is_before_rollback=replay.is_before_rollback,
    )
    if not isinstance(point, AtTime):
        return reached

    # For a time, the result is as of the time of `chunk`, the last one up to the point. Only the next chunk can show
    # whether writes between those two times are missing. Its `header` is None if there is no such chunk, and is no
    # ChunkHeader if the chunk cannot be read.
    header = tasks.chunks.header(chunk.generation, chunk.number + 1)
    next_chunk = header if isinstance(header, ChunkHeader) else None
    is_damaged = _is_next_lost(tasks.chunks, chunk) if header is None else next_chunk is None
    lacks = gap_warnings(point, chunk, revision, next_chunk, replayer.listed, damaged=is_damaged)

    # After the archive's last chunk, the writes may have gone on elsewhere.
    if next_chunk is None and point.time > chunk.at:
        lacks += unusable_snapshots(replayer.listed, chunk.generation, revision, replay.base.name.taken_at, point.time)
        lacks += unrecorded_backups(tasks.chunks, replayer.listed, newest, point.time)
    return replace(reached, at=chunk.at, lacks=lacks, asked_time=point.time)


def _is_next_lost(store: ChunkStore, chunk: ChunkHeader) -> bool:
    """Return whether the archive goes on after this chunk, but without the next one."""
    newest = next(store.listed(chunk.generation, page_size=1), None)
    if newest is None or newest.number <= chunk.number + 1:
        return False

    # A cluster that serves may have shipped the next chunk, and more, since the caller has looked for it.
    listed = next(store.listed(chunk.generation, chunk.number + 1, 1), None)
    return listed is None or listed.number <= chunk.number
