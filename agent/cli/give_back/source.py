"""Opens the states that `give-back` reads: a snapshot, or a replay of the log archive on one."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from functools import cached_property
from typing import IO, TYPE_CHECKING, NamedTuple

from agent.archive.search import valid_manifests
from agent.cli.give_back.stretches import Stretch, stretches
from agent.cli.give_back.undone_past import last_revisions
from agent.cli.keys.download import Snapshots, Source, indexed
from agent.cli.keys.index import KeyIndex
from agent.cli.shared import scratch
from agent.cli.shared.scratch import scratch_directory
from agent.cli.snapshot.point_replay import reach
from agent.model.bucket.log_archive import Point
from agent.model.bucket.rollback import not_undone
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Manifest
from agent.model.faults import CallError
from agent.model.ids import GenerationNumber
from agent.system.signals import interrupted_by_signals
from agent.system.terminal import one_line
from agent.wiring.clients import Wiring

if TYPE_CHECKING:
    from agent.archive.replay import Replay, Replayer
    from agent.host.scratch_database import ScratchDatabase
    from agent.tasks.replay import ArchiveTasks

UNKNOWN_SOURCE = (
    "warning: the record of generation {} or the manifest of its source cannot be read, or names no earlier state. "
    "If a recovery undid writes there, this command may offer them: check the keys with --dry-run."
)


class Place(NamedTuple):
    """A state in the cluster's past."""

    stretch: Stretch
    entry: int | None = None  # the index of its last raft entry; None: it is the stretch's snapshot


@dataclass(frozen=True, slots=True)
class Copy:
    """A database in a file without a name. It has the history since its last compaction."""

    base: Manifest
    file: IO[bytes]
    entry: int  # the index of its last raft entry, at least
    is_replayed: bool = False  # on `base`, by this command

    @property
    def generation(self) -> GenerationNumber:
        """The generation whose state it is, also for the result of `snapshot take --at`."""
        return (self.base.name if self.base.replayed is None else self.base.replayed.base).generation

    def index(self, revision: int | None, wanted: Callable[[bytes], bool]) -> AbstractContextManager[KeyIndex]:
        return indexed(self.base, self.file, revision, wanted)

    def describe(self, revision: int) -> str:
        what = f"the log archive of generation {self.generation}" if self.is_replayed else self.base.name
        return f"{what} at revision {revision}"

    def option(self, revision: int) -> str:
        """Return the option that names this state for good: `latest` may by then be another snapshot."""
        return f"--at {revision}" if self.is_replayed else f"--from {self.base.name}@{revision}"


class Past:
    """The bucket's snapshots and log archive. A replay also needs etcd and its restore tool on this machine."""

    def __init__(self, clients: Wiring) -> None:
        self._clients = clients
        self.snapshots = Snapshots(clients)
        self._warned_of: set[int] = set()

    @cached_property
    def stretches(self) -> list[Stretch]:
        """The stretches of all readable snapshots of this cluster, oldest first."""
        head, listed = self.snapshots.head, self.snapshots.listed
        names = sorted(each.name for each in not_undone(listed) if not each.archived)
        own = [
            each
            for each in names
            if each.generation != IMPORTED_GENERATION and (head is None or each.generation <= head.generation)
        ]
        manifests = list(valid_manifests(self.snapshots.bucket.manifest, own))
        try:
            return list(stretches(self.snapshots.chunks, manifests))
        except CallError as trouble:
            print(one_line(f"warning: the log archive may have a newer state, but cannot be read: {trouble}"))
            return [Stretch(each) for each in manifests]

    def ends(self, newest: int = sys.maxsize) -> dict[int, int]:
        """Return where each generation's past ends, if an operator undid the rest on the way to generation `newest`."""
        newest = min(newest, self.snapshots.head.generation if self.snapshots.head else 0)
        numbers = [GenerationNumber(each) for each in range(1, newest + 1)]
        bucket = self.snapshots.bucket
        ends, unknown = last_revisions(bucket.records(numbers) if newest > 1 else (), newest, bucket.manifest)
        for number in sorted({*unknown} - self._warned_of):
            print(UNKNOWN_SOURCE.format(number))
        self._warned_of.update(unknown)
        return ends

    @contextmanager
    def named(self, source: Source | Point) -> Iterator[tuple[Copy, int | None]]:
        """Provide the state that `--from` or `--at` names, and its revision unless that is the copy's newest."""
        if isinstance(source, Source):
            with self.snapshots.download(self.snapshots.resolve(source)) as (manifest, file):
                yield Copy(manifest, file, manifest.end.index), source.revision
            return

        def replay(tasks: ArchiveTasks, replayer: Replayer[ScratchDatabase]) -> Replay[ScratchDatabase]:
            result, reached = reach(tasks, replayer, source)
            for warning in reached.warnings:
                print(one_line(f"warning: {warning}"))
            return result

        with self._replayed(replay) as copy:
            yield copy, None

    @contextmanager
    def open(self, place: Place) -> Iterator[Copy]:
        base, end, entry = place.stretch.base, place.stretch.end, place.entry
        if end is None or entry is None:
            print(f"reading {base.name} ...", file=sys.stderr)
            with self.snapshots.download(base.name) as (_, file):
                yield Copy(base, file, base.end.index)
        else:
            print(f"replaying the log archive on {base.name} ...", file=sys.stderr)
            with self._replayed(lambda _, replayer: replayer.to_entry(base, end, entry)) as copy:
                yield copy

    @contextmanager
    def _replayed(
        self, run: Callable[[ArchiveTasks, Replayer[ScratchDatabase]], Replay[ScratchDatabase]]
    ) -> Iterator[Copy]:
        """The replay's folder is deleted at once, and the open file keeps the result."""
        with ExitStack() as stack:
            with interrupted_by_signals(), scratch_directory(self._clients.settings.etcd.data_root) as folder:
                tasks = self._clients.archive_tasks(folder)
                with tasks.replayer(on_bytes=lambda _: None) as replayer:
                    replay = run(tasks, replayer)
                    with scratch.refusing():
                        file = stack.enter_context(replay.database.path.open("rb", buffering=0))
            yield Copy(replay.base, file, replay.index, is_replayed=True)
