"""Does the work of a rescue before the proof of loss, all but writing the manifest.

Data without a manifest is no source for any agent, so a wrong forecast changes no recovery. The manifest is kept in
memory only. A later rescue writes it if etcd's files still end with the same entry: by raft's log matching, they then
have the same log.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta

from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.files.inspection import SegmentCache, inspect_files
from agent.host.disk import DataRoot
from agent.interfaces import Clock
from agent.model.bucket.snapshot import Manifest, Origin, Rescued
from agent.model.decision.tasks import PrepareRescue
from agent.model.faults import CallError
from agent.model.ids import GenerationNumber
from agent.tasks.runner import OnBytes
from agent.tasks.snapshot import SnapshotTasks

VALID_FOR = timedelta(hours=1)
"""No agent downloads a rescue before the record names it, so the check of its upload must be recent."""


class PreparedRescue:
    """This agent's last prepared rescue, if any."""

    def __init__(self, snapshots: SnapshotTasks, clock: Clock, store: SnapshotStore, root: DataRoot) -> None:
        self._snapshots, self._clock, self._store, self._root = snapshots, clock, store, root
        self._prepared: tuple[Manifest, Rescued, datetime] | None = None
        self._segments = SegmentCache()

    def prepare(self, task: PrepareRescue, on_bytes: OnBytes) -> None:
        """Upload the data, and keep it on this disk as a source snapshot."""
        self._root.clear_scratch()
        self._prepared = self._upload(task, on_bytes), task.rescued, self._clock.now()
        inspect_files(self._root.data, self._segments)  # `commit` then reads only the last segment

    def _upload(self, task: PrepareRescue, on_bytes: OnBytes) -> Manifest:
        if task.is_applied:
            with suppress(CallError):  # as with a password, which only a leader can check
                return self._snapshots.take(task.generation, Origin.RESCUE, task.rescued, on_bytes, commit=False)
        return self._snapshots.rescue(task.generation, task.rescued, on_bytes, commit=False)

    def commit(self, generation: GenerationNumber, rescued: Rescued) -> Manifest | None:
        """Write the prepared manifest if it is of this raft log, else return None. It is tried only once."""
        prepared, self._prepared = self._prepared, None
        if prepared is None:
            return None
        manifest, earlier, at = prepared
        found = inspect_files(self._root.data, self._segments)
        is_same_log = manifest.name.generation == generation and earlier.is_in(found) and rescued.is_in(found)
        if not is_same_log or self._clock.now() - at > VALID_FOR:
            return None
        manifest = replace(manifest, rescued=rescued)
        self._store.commit(manifest)
        return manifest
