"""Finds and opens the state that a selector names: a snapshot, or a replay of the log archive on one.

A selector is a `NamedSnapshot`, or a `Point`: a time or a revision. There are two ways to find its state:

- Commands that read keys use `choose`, and open the result with `States`. There a time means the last state that the
  bucket has up to then, and a revision means exactly that revision.
- Commands that need a stored snapshot, such as `verify` and `space`, use `stored`. There a time or a revision means the
  newest snapshot up to that point.

If a snapshot stands in for a point, standard error says so. `newest_state.py` opens the state for no selector.
The state of a time may lack writes from before that time: see `lacks.py`.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from typing import IO

from agent.archive.search import abandoned_revision, last_rollback, valid_manifests
from agent.cli.keys.download import NamedSnapshot, Snapshots, indexed
from agent.cli.keys.index import KeyIndex, describe_state, generation_of
from agent.cli.past import clocks
from agent.cli.past.lacks import Lack, lack_at_a_time, unrecorded_backups
from agent.cli.past.point_argument import Selector, describe_point
from agent.cli.past.point_replay import reach, replayer_with_progress
from agent.cli.past.points import (
    generation_at,
    newest_before,
    oldest_after,
    oldest_hint,
    replay_option,
    unusable_snapshots,
)
from agent.cli.past.reach import has_no_chunk_between, periods
from agent.cli.shared import console, scratch
from agent.cli.shared.local_programs import room_for_etcd
from agent.etcd.files import space_alarms
from agent.etcd.files.member_list import replace_members
from agent.host.scratch import translate_copy_errors
from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.bucket.log_archive import AtRevision, AtTime, ChunkHeader, Point, UnreadEnd
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, SnapshotName
from agent.model.commands import advised
from agent.model.etcd.cluster import STOP_ALARM
from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber
from agent.model.units import timestamp
from agent.system.terminal import one_line
lazy from agent.archive.replay import Replayer
lazy from agent.archive.stages import Replay
lazy from agent.host.scratch_database import ScratchDatabase
lazy from agent.tasks.replay import ArchiveTasks
lazy from agent.wiring.clients import Wiring

# ---- finding ---------------------------------------------------------------------------------------------------------


def stored(clients: Wiring, selector: Selector) -> NamedSnapshot:
    """Return the snapshot that is named, or else the newest up to the point. Raise Refused if there is none."""
    if isinstance(selector, NamedSnapshot):
        return selector

    doubts = clocks.check_present(selector, clients.clock, clients.chunks)
    listed = _own_snapshots(clients)
    name = _before(clients, selector, listed)
    # No replay is made, so only the snapshots' times are compared with S3's: without chunks, and in all generations.
    _warn(*doubts, *(clock.text for clock in clocks.of_backups(selector, None, listed, FIRST_GENERATION)))
    if name is None:
        why = f"there is no valid snapshot up to {describe_point(selector)}"
        raise Refused(f"{why}: {oldest_hint(listed)}. {advised('snapshot', 'list')} shows what there is")

    # After a rollback, a revision means the present history's.
    if isinstance(selector, AtRevision):
        found = NamedSnapshot(str(name))
        if (present := _since_rollback(clients, selector, listed, found, name)) is not None:
            name = newest_before(selector, present)
            if name is None:
                raise abandoned_revision(selector.revision, f"name {found}")

    console.note(f"the newest snapshot up to {describe_point(selector)} is {name}")
    return NamedSnapshot(str(name))


def choose(clients: Wiring, selector: Selector, *, in_history: bool = True) -> NamedSnapshot | Point:
    """Return the snapshot that is to be read, or the point itself if the log archive is to be replayed to it.

    With `in_history`, a revision is read from a snapshot's history if one has it, which needs no etcd on this machine.
    """
    if isinstance(selector, NamedSnapshot):
        return selector
    if isinstance(selector, AtRevision):
        return _choose_revision(clients, selector, in_history=in_history)

    # `doubts` are warnings about a clock. They are printed only at the last exit below, because a replay checks the
    # clocks again and has its own warnings.
    doubts = clocks.check_present(selector, clients.clock, clients.chunks)
    listed = _own_snapshots(clients)
    before = _before(clients, selector, listed)

    # 1. Replay if the log archive continues the snapshot before the point. Without such a snapshot the replay fails,
    # and its refusal names the points that can be reached.
    if before is None or _is_continued(clients, before, selector):
        return selector

    # 2. No replay can start from that snapshot. It stands in for the time only if no chunk lies between them. Otherwise
    # return the point: a replay from an older snapshot may still reach it, and a failed replay says why it cannot.
    if not has_no_chunk_between(clients.chunks, before.generation, _has_writes_until(clients, before), selector.time):
        return selector

    # 3. The snapshot stands in. The bucket may still show writes from before that time which the snapshot lacks.
    wrong_clocks = clocks.of_backups(selector, clients.chunks, listed, before.generation)
    elsewhere = _writes_elsewhere(clients, before, selector.time)
    why = f"the log archive has no writes between {timestamp(before.taken_at)} and {describe_point(selector)}"
    _warn(f"{why}, so this is the newest snapshot up to then: {before}", *doubts)
    _warn(*(clock.text for clock in wrong_clocks), *elsewhere)
    left_out = (clock.text for clock in wrong_clocks if clock.leaves_writes_out)
    return NamedSnapshot(str(before), lacks=(*left_out, *elsewhere))


def _has_writes_until(clients: Wiring, name: SnapshotName) -> datetime:
    """Return the time of the snapshot's data. A replay that has ended early has the name of when it was made."""
    replays = (manifest.replayed for manifest in valid_manifests(clients.bucket.manifest, [name]))
    return next((replay.at for replay in replays if replay is not None and replay.stopped), name.taken_at)


def _writes_elsewhere(clients: Wiring, name: SnapshotName, until: datetime) -> tuple[str, ...]:
    """Return warnings of writes between the snapshot and that time, outside the log archive of its generation."""
    head = clients.bucket.head()
    listed = clients.bucket.snapshots()
    newest = name.generation if head is None else head.generation
    return (
        *unusable_snapshots(listed, name.generation, name.revision, name.taken_at, until),
        *unrecorded_backups(clients.chunks, listed, newest, until),
    )


def _choose_revision(clients: Wiring, point: AtRevision, *, in_history: bool) -> NamedSnapshot | Point:
    """Do what `choose` does, for a revision."""
    listed = _own_snapshots(clients)
    name = _snapshot_with(clients, point, listed, in_history=in_history)

    # After a rollback the cluster uses the abandoned revisions again, and an operator means the present ones. So only
    # a later snapshot counts, or a replay on one.
    if name is not None:
        found = NamedSnapshot(str(name), point.revision if in_history else None)
        if (present := _since_rollback(clients, point, listed, found, name)) is not None:
            name = _snapshot_with(clients, point, present, in_history=in_history)
            if name is None and newest_before(point, present, None) is None:
                raise abandoned_revision(point.revision, f"name {found}")

    if name is None:
        return point
    if in_history:
        return NamedSnapshot(str(name), point.revision)
    console.note(f"revision {point.revision} is {name}")
    return NamedSnapshot(str(name))


def _snapshot_with(
    clients: Wiring, point: AtRevision, listed: list[ListedSnapshot], *, in_history: bool
) -> SnapshotName | None:
    """Return the listed snapshot that is to be read for this revision, or None if it takes a replay."""
    before = newest_before(point, listed, None)

    # The first snapshot after a revision has that revision in its history, unless it was compacted.
    after = oldest_after(point, before, listed) if in_history else None
    if after is not None and _has_revision(clients, after, point.revision):
        return after

    # A snapshot of exactly that revision stands in only if no replay can start from it.
    is_exact = before is not None and before.revision == point.revision
    return before if before is not None and is_exact and not _is_continued(clients, before, point) else None


def _since_rollback(
    clients: Wiring, point: AtRevision, listed: list[ListedSnapshot], found: NamedSnapshot, name: SnapshotName
) -> list[ListedSnapshot] | None:
    """Return the snapshots since the last rollback if `name` is from before it, or None if it is not.

    `found` is how an operator names the state that `name` gives for the point. That needs no log archive, so it is the
    advice if the archive cannot be read, and a rollback cannot be ruled out.
    """
    try:
        rollback = last_rollback(clients.chunks, listed, name.generation)
    except (Refused, Unavailable) as trouble:
        why = f"whether a rollback has abandoned revision {point.revision} is unknown: {trouble}"
        raise Refused(f"{why}. To go on anyway, name {found}", trouble.unknown.why) from trouble

    if rollback is None or name.taken_at >= rollback:
        return None
    of_generation = (snapshot for snapshot in listed if snapshot.name.generation == name.generation)
    return [snapshot for snapshot in of_generation if snapshot.name.taken_at >= rollback]


def _own_snapshots(clients: Wiring) -> list[ListedSnapshot]:
    """Return the snapshots, except those of generations after the newest record, which may be another cluster's."""
    head = clients.bucket.head()
    return [
        snapshot
        for snapshot in clients.bucket.snapshots()
        if head is None or snapshot.name.generation <= head.generation
    ]


def _before(clients: Wiring, point: Point, listed: list[ListedSnapshot]) -> SnapshotName | None:
    """Return the newest valid snapshot up to the point. For a time, only the generation of that time counts."""
    generation = generation_at(point.time, clients.bucket.generations()) if isinstance(point, AtTime) else None
    return newest_before(point, listed, generation)


def _has_revision(clients: Wiring, name: SnapshotName, revision: int) -> bool:
    """Return whether the snapshot's history has this revision."""
    return any(manifest.has_revision(revision) for manifest in valid_manifests(clients.bucket.manifest, [name]))


def _is_continued(clients: Wiring, name: SnapshotName, point: Point) -> bool:
    """Return whether the log archive continues this snapshot, as far as the chunks' headers show.

    For a time, the period that it can replay must have begun by then. Whether a revision is reached is left to the
    replay, because a chunk's revision is only a lower bound.
    """
    from_snapshot = periods(clients.chunks, list(valid_manifests(clients.bucket.manifest, [name])))
    return any(isinstance(point, AtRevision) or period.since <= point.time for period in from_snapshot)


def _warn(*warnings: str) -> None:
    for warning in warnings:
        console.note(f"warning: {warning}")


# ---- opening ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Copy:
    """A downloaded snapshot or the result of a replay, in a temporary file of this machine.

    The database has the history since its last compaction. The file has no name, so closing it deletes it.
    """

    base: Manifest  # of the snapshot that was downloaded, or that the replay began with
    file: IO[bytes]
    entry: int  # a lower bound of the index of its last raft entry; `give-back` reads the log archive from there on
    replayed_until: datetime | None = None  # None: this command has replayed nothing on `base`
    is_before_rollback: bool = False  # it is a replay whose revisions may since stand for other data
    replayed_revision: int | None = None  # the newest revision of a replay

    @property
    def revision(self) -> int:
        """Its newest revision. A snapshot may hold later ones than its name says."""
        return self.replayed_revision or self.base.name.revision

    @property
    def generation(self) -> GenerationNumber:
        return generation_of(self.base)

    def index(self, revision: int | None, wanted: Callable[[bytes], bool]) -> AbstractContextManager[KeyIndex]:
        """Provide an index of the wanted keys at this revision. None means the newest revision."""
        return indexed(self.base, self.file, revision, wanted, self.replayed_until)

    def describe(self, revision: int) -> str:
        return describe_state(self.base, revision, is_replayed=self.replayed_until is not None)

    def option(self, revision: int) -> str:
        """Return the option that names this state in a later command, when `latest` may be another snapshot.

        A replay from before a rollback has only its time for a name, so that names its newest revision.
        """
        if self.replayed_until is None:
            return f"--from {self.base.name}@{revision}"
        return replay_option(revision, self.replayed_until, is_before_rollback=self.is_before_rollback)


class States:
    """Opens states of the past. A replay needs etcd and its restore tool on this machine, besides the bucket."""

    def __init__(self, clients: Wiring, warn: Callable[[str], None] = console.note) -> None:
        """`warn` gets each warning of a replay, as a whole line."""
        self._clients = clients
        self._print_warning = warn
        self.warnings: list[str] = []  # those of its replays, which it has printed
        self.snapshots = Snapshots(clients)
        self.chunks = clients.chunks  # the log archive

    @contextmanager
    def keys(self, chosen: NamedSnapshot | Point, wanted: Callable[[bytes], bool]) -> Iterator[KeyIndex]:
        """Provide an index of the wanted keys in what `choose` has returned."""
        with self.named(chosen) as (copy, revision), copy.index(revision, wanted) as index:
            yield index

    @contextmanager
    def named(self, chosen: NamedSnapshot | Point) -> Iterator[tuple[Copy, int | None]]:
        """Open what `choose` has returned: download the snapshot, or replay to the point.

        Provide the copy, and the revision to read in it. That is the REVISION of NAME@REVISION, or None for the copy's
        newest revision. Raise Refused if the state of a time may lack writes from before that time.
        """
        with self.nearest(chosen) as (copy, lack):
            if lack is not None:
                raise lack.refusal("the state of that time")
            yield copy, chosen.revision if isinstance(chosen, NamedSnapshot) else None

    @contextmanager
    def nearest(self, chosen: NamedSnapshot | Point) -> Iterator[tuple[Copy, Lack | None]]:
        """Open what `named` does. If that may lack writes, do not refuse, but provide it with its lack."""
        if isinstance(chosen, NamedSnapshot):
            with self.snapshots.download(self.snapshots.resolve(chosen)) as (manifest, file):
                yield Copy(manifest, file, manifest.end.index), lack_at_a_time(chosen.lacks, str(manifest.name))
            return

        lack = None

        def replay(tasks: ArchiveTasks, replayer: Replayer[ScratchDatabase]) -> Replay[ScratchDatabase]:
            nonlocal lack
            result, reached = reach(tasks, replayer, chosen)
            lack = lack_at_a_time(reached.lacks, reached.selector)
            return self._finished(result, (warning for warning in reached.warnings if warning not in reached.lacks))

        with self._replayed(replay) as copy:
            yield copy, lack

    @contextmanager
    def at_end(self, end: ChunkHeader | UnreadEnd) -> Iterator[tuple[Copy, str]]:
        """Replay as far as the log archive is intact. Provide the copy, and why it ends before `end`, or "".

        Raise Refused if the result is no better than the newest snapshot.
        """
        stopped = ""

        def replay(_: ArchiveTasks, replayer: Replayer[ScratchDatabase]) -> Replay[ScratchDatabase]:
            nonlocal stopped
            console.note("replaying the log archive to its end ...")
            # With the listing in which `end` was found to have more. A snapshot that has arrived since might have all
            # entries, and the replay would then give no result.
            result = replace(replayer, listed=self.snapshots.listed).to_end(end)
            if result is None or result.header is None:
                raise Refused((result and result.stopped) or "its readable chunks add nothing to the snapshot")

            stopped = result.stopped
            return self._finished(result, result.warnings)

        with self._replayed(replay) as copy:
            yield copy, stopped

    def _finished(self, replay: Replay[ScratchDatabase], warnings: Iterable[str]) -> Replay[ScratchDatabase]:
        """Print a replay's warnings, and return it with the cluster's members, and without a write stop's alarm."""
        for warning in map(one_line, warnings):
            self._print_warning(f"warning: {warning}")
            self.warnings.append(warning)

        # `recover` stops writes with a NOSPACE alarm, and the replay may include it. That alarm does not mean that the
        # database is full, but an etcd that is restored from a saved copy would reject writes. So drop it. It has a
        # member ID of its own, so real alarms stay.
        with translate_copy_errors("the replayed database"):
            space_alarms.drop(replay.database.path, only_of=STOP_ALARM.member)

            # Otherwise `recover --from` would take a saved copy for another cluster's, and let the locks go back.
            replace_members(replay.database.path, replay.base.members)
        return replay

    @contextmanager
    def _replayed(
        self, run: Callable[[ArchiveTasks, Replayer[ScratchDatabase]], Replay[ScratchDatabase]]
    ) -> Iterator[Copy]:
        """Run a replay in a scratch folder, and provide its result. `give-back` uses this with another `run`.

        The folder is deleted before the caller gets the result, which lives on only in the open file.
        """
        with ExitStack() as stack:
            with room_for_etcd(self._clients, "a replay of the log archive") as folder:
                tasks = self._clients.archive_tasks(folder)
                with replayer_with_progress(tasks) as replayer:
                    replay = run(tasks, replayer)
                    # The outer `stack` owns the file, so the file stays open when the two inner blocks end.
                    with scratch.refusing():
                        file = stack.enter_context(replay.database.path.open("rb", buffering=0))
            yield Copy(
                replay.base, file, replay.index, replay.facts.at, replay.is_before_rollback, replay.database.revision
            )
