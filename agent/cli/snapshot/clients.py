"""What the verbs of `snapshot` need of the bucket and of the tasks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from agent.cli.shared.progress import OnBytes
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, Origin, RestoreTestRecord, SnapshotName
from agent.model.ids import GenerationNumber


class SnapshotBucket(Protocol):
    """The bucket operations for snapshots."""

    def head(self, after: GenerationRecord | None) -> GenerationRecord | None: ...

    def snapshots(self) -> tuple[ListedSnapshot, ...]: ...

    def manifest(self, name: SnapshotName) -> Manifest | None: ...

    def mark_bad(self, name: SnapshotName, why: str) -> None: ...

    def why_bad(self, name: SnapshotName) -> str | None: ...

    def expire(self, names: Sequence[SnapshotName]) -> None: ...

    def last_restore_test(self) -> RestoreTestRecord | None: ...


class Verifier(Protocol):
    """The check of a stored snapshot. Implemented by `SnapshotStore`."""

    def verify(self, manifest: Manifest, on_bytes: OnBytes) -> None: ...


class SnapshotTasks(Protocol):
    """The snapshot task and the restore test. Implemented by `Tasks`."""

    def take(self, generation: GenerationNumber, origin: Origin, rescued: None, on_bytes: OnBytes) -> Manifest: ...

    def restore_test(self, name: SnapshotName, on_bytes: OnBytes) -> Manifest | None: ...
