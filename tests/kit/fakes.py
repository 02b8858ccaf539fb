"""Fakes of the bucket and the snapshot store. They answer with given values and record writes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from agent.bucket.snapshot_inspection import inspect_file
from agent.bucket.snapshot_stream import Uploaded
from agent.cli.shared.progress import OnBytes
from agent.model.bucket.generation import Exclusion, FiledReport, Formed, GenerationRecord
from agent.model.bucket.handover import Handover
from agent.model.bucket.kept_volumes import Ledger
from agent.model.bucket.snapshot import (
    BackupInspection,
    ListedSnapshot,
    Manifest,
    RestoreTestRecord,
    SnapshotName,
)
from agent.model.faults import CallError
from agent.model.hold import Hold
from agent.model.ids import GenerationNumber


@dataclass
class FakeBucket:
    """A bucket. Reads return its fields, and writes are appended to `written`."""

    record: GenerationRecord | None = None
    listed: tuple[ListedSnapshot, ...] = ()
    manifests: dict[SnapshotName, Manifest | CallError] = field(default_factory=dict)
    words: dict[SnapshotName, str] = field(default_factory=dict)
    restore_test_record: RestoreTestRecord | None = None
    filed: tuple[FiledReport, ...] = ()
    off: tuple[Exclusion, ...] = ()
    ledger: Ledger = ()
    wins: bool = True
    last_handover: Handover | None = None
    held: Hold | None = None
    written: list[object] = field(default_factory=list)

    def head(self, after: GenerationRecord | None) -> GenerationRecord | None:
        assert after is None, "a command has no cached record"
        return self.record

    def records(self, generations: Collection[GenerationNumber]) -> tuple[GenerationRecord, ...]:
        return ()

    def location(self, generation: GenerationNumber) -> None:
        return None

    def formed(self, generation: GenerationNumber) -> Formed | None:
        return None

    def reports(self, generation: GenerationNumber) -> tuple[FiledReport, ...]:
        return self.filed

    def each_report(self, generation: GenerationNumber) -> tuple[FiledReport, ...]:
        return self.filed

    def exclusions(self, generation: GenerationNumber) -> tuple[Exclusion, ...]:
        return self.off

    def volumes(self) -> Ledger:
        return self.ledger

    def hold(self) -> Hold | None:
        return self.held

    def handover(self) -> Handover | None:
        return self.last_handover

    def exclude(self, generation: GenerationNumber, exclusion: Exclusion) -> bool:
        self.written.append((generation, exclusion))
        return self.wins

    def create_generation(self, record: GenerationRecord) -> bool:
        self.written.append(record)
        return self.wins

    def snapshots(self) -> tuple[ListedSnapshot, ...]:
        return self.listed

    def manifest(self, name: SnapshotName) -> Manifest | None:
        found = self.manifests.get(name)
        if isinstance(found, CallError):
            raise found
        return found

    def mark_bad(self, name: SnapshotName, why: str) -> None:
        self.written.append((name, why))

    def why_bad(self, name: SnapshotName) -> str | None:
        return self.words.get(name)

    def expire(self, names: Sequence[SnapshotName]) -> None:
        self.written.append(tuple(names))

    def last_restore_test(self) -> RestoreTestRecord | None:
        return self.restore_test_record


@dataclass
class FakeStore:
    """A snapshot store. Verifying a snapshot in `trouble` raises its error; all others are sound."""

    trouble: dict[SnapshotName, CallError] = field(default_factory=dict)
    database: bytes = b""
    no_room: CallError | OSError | None = None
    holds: BackupInspection = field(default_factory=BackupInspection)
    read: list[SnapshotName] = field(default_factory=list)
    adopted: list[tuple[str, SnapshotName]] = field(default_factory=list)
    committed: list[Manifest] = field(default_factory=list)

    def verify(self, manifest: Manifest, on_bytes: OnBytes) -> None:
        self.read.append(manifest.name)
        on_bytes(manifest.size_bytes)
        if manifest.name in self.trouble:
            raise self.trouble[manifest.name]

    def inspect(self, backup: Manifest | str, on_bytes: OnBytes) -> BackupInspection:
        return inspect_file(backup, BackupInspection(), self._fetch) if isinstance(backup, str) else self.holds

    def _fetch(self, into: Path) -> None:
        if self.no_room is not None:
            raise self.no_room
        into.write_bytes(self.database)

    def adopt(self, url: str, name: SnapshotName, on_bytes: OnBytes) -> Uploaded:
        self.adopted.append((url, name))
        return Uploaded(2048 + 32, "ab" * 32, 100)

    def upload(self, name: SnapshotName, blobs: Iterable[bytes], on_bytes: OnBytes) -> Uploaded:
        self.database = b"".join(blobs)
        return Uploaded(len(self.database), "ab" * 32, 100)

    def commit(self, manifest: Manifest) -> None:
        self.committed.append(manifest)
