"""Dispatches each task to its implementation, and fetches and restores source snapshots.

A rule chooses a task, and `runner.py` calls `Tasks.run` with it on a thread. An initial member that starts from a
source snapshot needs two tasks in turn: `FetchSource` downloads the snapshot, and `RestoreSource` makes a data
directory of it. If `FetchBase` came first, that download writes only what a replay has changed.

- Tasks make no decisions, and never write the member's data directory or identity file.
- Their output stays below `scratch/` until an action puts it in place.
- Working copies are deleted once they are no longer needed. No task deletes a member's data.
- An operator's command may run at the same time as the agent, so each working folder in `scratch/` is locked.
"""

import logging
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

from agent.archive.replay import Watch, unwatched
from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_download import Discarded, partial_of
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.client import EtcdClient
from agent.etcd.files.data_directory import database_in
from agent.host import scratch
from agent.host.base_file import BaseFile
from agent.host.defragmentation import defragment_copy
from agent.host.disk import DataRoot
from agent.host.etcd_restore import NewMember, restore_source
from agent.host.scratch import translate_copy_errors, working_folder
from agent.host.scratch_database import require_room
from agent.interfaces import Clock
from agent.model.bucket.snapshot import Manifest, Origin, Rescued, SnapshotName
from agent.model.decision import tasks
from agent.model.faults import CallError
from agent.model.ids import GenerationNumber
from agent.system import durable_files
from agent.tasks.context import TaskContext
from agent.tasks.leases import store_without_keyless_leases
from agent.tasks.prepared_rescue import PreparedRescue
from agent.tasks.replay import ArchiveTasks
from agent.tasks.restore_test import RestoreTests
from agent.tasks.runner import OnBytes
from agent.tasks.snapshot import SnapshotTasks

log = logging.getLogger(__name__)

STALE_UPLOAD_AGE = timedelta(days=1)
"""The age at which an unfinished upload counts as abandoned. It is far beyond every upload timeout."""


class Tasks:
    """The implementation of all tasks.

    Only a failure that raises `Unusable` counts against the data, and can make a recovery skip that source.
    After any other failure the rules try the task again.
    """

    def __init__(
        self,
        context: TaskContext,
        clock: Clock,
        bucket: S3Bucket,
        store: SnapshotStore,
        etcd: EtcdClient,
        root: DataRoot,
        archive: ArchiveTasks | None = None,  # None: the log archive is off
    ) -> None:
        self._archive = archive
        self._context = context
        self._store = store
        self._etcd = etcd
        self._root = root
        self._snapshots = SnapshotTasks(context, clock, store, etcd, root, archive)
        self._restore_tests = RestoreTests(context, bucket, store, etcd, root, archive, paced_by=clock)
        self._prepared = PreparedRescue(self._snapshots, clock, store, root)

    def run(self, task: tasks.Task, on_bytes: OnBytes, watch: Watch = unwatched) -> Manifest | None:
        """Run the task to its end. Return the manifest of its snapshot, or None if it has none to report."""
        match task:
            case tasks.TakeSnapshot() | tasks.RescueLog():
                return self._save(task, on_bytes, watch)
            case tasks.PrepareRescue():
                self._prepared.prepare(task, on_bytes, watch)
                return None
            case tasks.ReplayArchive(end=end):
                assert self._archive is not None, "without an archive, no round observes one"
                return self._archive.replay_to_end(end, on_bytes, self._root, watch)
            case tasks.FetchSource(manifest=manifest):
                with suppress(Discarded):  # no failure: if the rules still want the snapshot, they fetch it again
                    self.fetch(manifest, on_bytes)
                return manifest
            case tasks.FetchBase(manifest=manifest):
                self._fetch_base(manifest, on_bytes)
                return None
            case tasks.DropLeases():
                return store_without_keyless_leases(task, self._store, self._root, on_bytes)
            case tasks.RestoreSource():
                self._restore(task)
                return None
            case tasks.RestoreTest(name=name, differing=differing):
                return self._restore_tests.run(name, on_bytes, differing, watch)
            case tasks.Defragment(endpoint=endpoint):
                self._etcd.defragment(endpoint, self._context.quota_bytes)
                return None

    def _save(self, task: tasks.TakeSnapshot | tasks.RescueLog, on_bytes: OnBytes, watch: Watch) -> Manifest:
        """Store a snapshot of the local member, and return its manifest.

        A task with `rescued` is a rescue, in one of two forms. `TakeSnapshot` streams from a running etcd that has
        applied its whole raft log. `RescueLog` works on the files of a stopped etcd, and always has `rescued`.
        """
        if task.rescued is not None:
            # If this raft log was uploaded in advance, writing its manifest completes the rescue.
            prepared = self._prepared.commit(task.generation, task.rescued)
            if prepared is not None:
                return prepared
            self._root.clear_scratch()  # make room for the copy of the data

        if isinstance(task, tasks.RescueLog):
            return self._snapshots.rescue(task.generation, task.rescued, on_bytes, watch)

        taken = self.take(task.generation, task.origin, task.rescued, on_bytes)
        if task.rescued is None:  # a recovery waits for a rescue, so no housekeeping follows that
            self._clean_up(task.generation)
        return taken

    def _clean_up(self, generation: GenerationNumber) -> None:
        """Delete what interrupted tasks and uploads left behind, and the log archive's expired chunks.

        A failure is only logged: the snapshot is already stored, and the next snapshot cleans up again.
        """
        try:
            self._root.clear_scratch()  # a running restore test has locked its folder, so that stays
            self._store.abort_stale_uploads(STALE_UPLOAD_AGE)
        except CallError as trouble:
            log.warning("cannot clean up after interrupted tasks: %s", trouble)

        try:
            if self._archive is not None:
                self._archive.expire(generation)
        except CallError as trouble:
            log.warning("cannot delete expired chunks of the log archive: %s", trouble)

    def take(
        self, generation: GenerationNumber, origin: Origin, rescued: Rescued | None, on_bytes: OnBytes
    ) -> Manifest:
        """Take a snapshot of the running local etcd. Commands call this and `restore_test` directly, without `run`."""
        return self._snapshots.take(generation, origin, rescued, on_bytes)

    def restore_test(self, name: SnapshotName, on_bytes: OnBytes, watch: Watch = unwatched) -> Manifest:
        """Run a restore test of the snapshot, and store the result in the bucket."""
        return self._restore_tests.run(name, on_bytes, watch=watch)

    # ---- source snapshots ------------------------------------------------------------------------------------------

    def fetch(self, manifest: Manifest, on_bytes: OnBytes) -> Path:
        """Download and verify the snapshot unless it is already there, and return its path in `scratch/`."""
        path = self._root.source_snapshot(manifest.sha256)
        if not path.exists():  # a file gets this name only once it is complete and checked
            path.parent.mkdir(parents=True, exist_ok=True)
            self._root.reuse_for_download(partial_of(path))
            self._store.fetch(manifest, path, on_bytes, is_checked=manifest.is_checked)
        return path

    def _fetch_base(self, manifest: Manifest, on_bytes: OnBytes) -> None:
        """Download as much of a replay's base as possible.

        A failure is only logged. The recovery does not need the base, so no backoff or alert may follow.
        """
        path = self._root.base
        try:
            scratch.create(path.parent)
            present_bytes = path.stat().st_size if path.exists() else 0  # from before a restart of the agent
            require_room(path.parent, manifest.size_bytes - present_bytes)
            self._store.stream_to(manifest, BaseFile(path).write, on_bytes)
        except FileNotFoundError:
            log.debug("the download of the replay's base ends, because its file was taken over or deleted")
        except (CallError, OSError) as trouble:
            log.warning("cannot fetch the replay's base, so the recovery may take longer: %s", trouble)

    def _restore(self, task: tasks.RestoreSource) -> None:
        """Restore the fetched snapshot into a directory that gets its final name only once it is complete.

        `task.seed` describes the source snapshot, which `fetch` must have put into `scratch/`. Its file becomes the
        directory's database. If the task is interrupted after that, the rules fetch the snapshot again.
        """
        binary = self._context.binary
        snapshot = self._root.source_snapshot(task.seed.sha256)
        member = NewMember(task.name, task.peer_url, task.token, task.initial_cluster)

        with working_folder(self._root.scratch, "restore") as folder, translate_copy_errors("the restored data"):
            data = folder / "data"
            # A download is still mostly in memory. Unless it is synced here, `put_in_place` blocks the loop for that.
            with durable_files.syncing_meanwhile(snapshot):
                restore_source(
                    binary,
                    snapshot,
                    data,
                    member,
                    bump_revision=task.seed.bump_revision,
                    raft_index=task.raft_index,
                    is_checked=True,  # as every source snapshot on this disk is
                )

            # Drop the snapshot's free pages, because etcd would count them against its quota.
            defragment_copy(binary, database_in(data), self._context.quota_bytes)

            data.rename(self._root.restored(task.nonce))  # the nonce ties the directory to one identity file
