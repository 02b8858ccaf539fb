"""Makes a database on this machine of a state in backups outside the live bucket, ready to be imported."""

from __future__ import annotations

import sys
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from agent.archive.replay import Replay
from agent.cli.recover.sources import OpenedSource, store_import
from agent.cli.shared.local_programs import room_for_etcd
from agent.cli.shared.progress import progress
from agent.cli.shared.scratch import scratch_directory
from agent.cli.snapshot.point_argument import Selector
from agent.cli.snapshot.point_replay import reach
from agent.cli.snapshot.states import choose
from agent.decide.recovery.replay import archive_beyond
from agent.etcd.files import bolt
from agent.etcd.files.snapshot_digest import TRAILER_BYTES
from agent.host.scratch import translate_copy_errors, working_folder
from agent.host.scratch_database import require_room
from agent.model.bucket.log_archive import ChunkHeader, Point, UnreadEnd
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Manifest, Origin, Replayed, SnapshotName
from agent.model.faults import Refused, Unusable
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation
from agent.system.signals import interrupted_by_signals

if TYPE_CHECKING:
    from agent.archive.replay import Replayer
    from agent.cli.shared.backups import Backups
    from agent.host.scratch_database import ScratchDatabase
    from agent.tasks.replay import ArchiveTasks
    from agent.wiring.clients import Wiring

LOCKS = (
    "locks and leases go back too: stop the clients that hold locks first, such as Patroni, and start the present "
    "holders first afterwards"
)


def chosen_in(backups: Backups, wanted: Selector | None, *, is_exact: bool) -> Selector | None:
    """Return the snapshot or the point to restore. Unless it is exact, a snapshot may stand in for a point."""
    return wanted if wanted is None or is_exact else choose(backups.clients, wanted, in_history=False)


@dataclass(frozen=True, slots=True)
class BackupStates:
    """Each method raises CallError. The files last until `cleanup` is closed."""

    backups: Backups
    o: Observation  # the backups' newest record, their snapshots, and the end of the log archive to replay
    live: Wiring  # imports the result
    cleanup: ExitStack

    def at_point(self, point: Point) -> OpenedSource:
        tasks, replayer = self._replayer()
        replay, reached = reach(tasks, replayer, point)
        return self._replayed(tasks, replay, (*reached.warnings, LOCKS))

    def at_entry(self, name: SnapshotName, last: ChunkHeader) -> OpenedSource:
        """Return the state after this chunk, and never an earlier one."""
        tasks, replayer = self._replayer()
        print(f"replaying the log archive to entry {last.end.index} ...", file=sys.stderr)
        return self._replayed(tasks, replayer.to_entry(self._manifest(name), last, last.end.index), ())

    def of_snapshot(self, name: SnapshotName) -> OpenedSource:
        base = self._manifest(name)
        has_more = archive_beyond(self.o, base, ()) is not None
        return self._fetched(base, ("without --from, the log archive adds more",) if has_more else ())

    def newest_after(self, name: SnapshotName) -> OpenedSource:
        """Return the newest state that the log archive reaches from this snapshot without a gap."""
        base = self._manifest(name)
        if isinstance(self.o.log_archive, Unknown):
            way = "try again, or do without it with --from latest"
            raise Refused(f"the log archive in {self.backups.name} is {self.o.log_archive}: {way}")
        end = archive_beyond(self.o, base, ())
        return self._fetched(base, ()) if end is None else self._to_end(base, end)

    def _manifest(self, name: SnapshotName) -> Manifest:
        found = self.backups.clients.bucket.manifest(name)
        if found is None:
            raise Refused(f"{name} has no manifest in {self.backups.name}: name another snapshot with --from")
        return found

    def _to_end(self, newest: Manifest, end: ChunkHeader | UnreadEnd) -> OpenedSource:
        tasks, replayer = self._replayer()
        print("replaying the log archive to its end ...", file=sys.stderr)
        try:
            replay = replayer.to_end(end)
        except Unusable as proof:
            return self._fetched(newest, (_ends_early(str(proof)),))
        warnings = (_ends_early(replay.stopped),) if replay is not None and replay.stopped else ()
        if replay is None or replay.header is None:
            return self._fetched(newest, warnings)
        return self._replayed(tasks, replay, (*warnings, LOCKS))

    def _replayer(self) -> tuple[ArchiveTasks, Replayer[ScratchDatabase]]:
        """It knows only the snapshots of `o`: a copy may get more meanwhile."""
        folder = self.cleanup.enter_context(room_for_etcd(self.live, "a replay of the log archive"))
        tasks = self.backups.clients.archive_tasks(folder)
        replayer = self.cleanup.enter_context(tasks.replayer(on_bytes=lambda _: None))
        return tasks, replace(replayer, listed=known_or(self.o.snapshots, ()))

    def _replayed(
        self, tasks: ArchiveTasks, replay: Replay[ScratchDatabase], warnings: tuple[str, ...]
    ) -> OpenedSource:
        tasks.release_free_pages(replay)
        like = replace(replay.base, etcd_version=replay.database.etcd_version, replayed=replay.facts)
        return self._opened(like, replay.database.path, warnings)

    def _fetched(self, base: Manifest, warnings: tuple[str, ...]) -> OpenedSource:
        self.cleanup.enter_context(interrupted_by_signals())
        scratch = self.cleanup.enter_context(scratch_directory(self.live.data_root))
        path = self.cleanup.enter_context(working_folder(scratch, "import")) / "snapshot.db"
        require_room(path.parent, base.size_bytes)
        with progress("reading the backup", base.size_bytes, sys.stderr) as on_bytes:
            self.backups.clients.store.fetch(base, path, on_bytes)
        if any(each.bad for each in known_or(self.o.snapshots, ()) if each.name == base.name):
            warnings += ("this snapshot is marked as bad or undone, although it matches its digest",)
        made = base.replayed or Replayed(base.name, 0, base.name.taken_at)
        return self._opened(replace(base, replayed=made), path, (*warnings, LOCKS))

    def _opened(self, like: Manifest, path: Path, warnings: tuple[str, ...]) -> OpenedSource:
        with translate_copy_errors("the database to import"):
            size_bytes, contents = bolt.size_bytes(path) + TRAILER_BYTES, bolt.backup_inspection(path)
        live = self.live
        name = SnapshotName(IMPORTED_GENERATION, contents.revision, live.clock.wall().replace(microsecond=0))
        manifest = replace(like, name=name, origin=Origin.IMPORT, size_bytes=size_bytes, sha256="", stored_bytes=0)
        manifest = replace(manifest, cluster=live.policy.cluster, instance=live.me.instance)
        manifest = replace(manifest, agent=live.policy.agent_version, fingerprint=None, rescued=None, imported=None)

        def store() -> Manifest:
            return store_import(live.store, manifest, bolt.as_snapshot(path))

        return OpenedSource(manifest, contents, store, path, warnings)


def _ends_early(why: str) -> str:
    return f"THE LOG ARCHIVE HAS LATER WRITES THAT CANNOT BE REACHED: {why}"
