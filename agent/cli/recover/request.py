"""What the operator asks of `recover`, and the clients that it needs for that."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from agent.cli.recover.locks.steps import Locks
from agent.cli.recover.plan.access_changes import Replaced
from agent.cli.recover.plan.choice import Source
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.source_checks import Access
from agent.cli.recover.write_stop import WriteStopper
from agent.cli.shared.progress import OnBytes
from agent.model.bucket.snapshot import BackupInspection, Imported, Manifest, SnapshotName
from agent.model.ids import ClientUrl, InstanceId
from agent.model.observation import Me

if TYPE_CHECKING:
    from pathlib import Path

    from agent.bucket.snapshot_stream import Uploaded
    from agent.cli.recover.reading import RecoveryBucket
    from agent.cli.recover.sources import OpenedSource
    from agent.cli.snapshot.point_replay import ReplayedPoint


class SourceStore(Protocol):
    """The snapshot operations for a manual recovery. Implemented by `SnapshotStore`."""

    def verify(self, manifest: Manifest, on_bytes: OnBytes) -> None: ...

    def inspect(self, backup: Manifest | str, on_bytes: OnBytes) -> BackupInspection: ...

    def adopt(self, url: str, name: SnapshotName, on_bytes: OnBytes) -> Uploaded: ...

    def upload(self, name: SnapshotName, blobs: Iterable[bytes], on_bytes: OnBytes) -> Uploaded: ...

    def commit(self, manifest: Manifest) -> None: ...


class OtherSources(Protocol):
    """The sources outside the bucket's snapshots. Implemented by `agent.cli.recover.sources.Sources`."""

    def open(self, text: str, report: RecoveryReport) -> OpenedSource | None: ...

    def still_running(self, imported: Imported) -> tuple[ClientUrl, ...]: ...


class RecoveryTarget(Protocol):
    """The bucket that the recovery writes to, and the identity of this machine."""

    @property
    def bucket(self) -> RecoveryBucket: ...

    @property
    def me(self) -> Me: ...


@dataclass(frozen=True, slots=True)
class Operator:
    """The operator and how they confirm. `prompt` is None if standard input is not a terminal."""

    name: str
    prompt: Callable[[str], str] | None
    yes: bool = False
    replace_living: bool = False


@dataclass(frozen=True, slots=True)
class Request:
    """The options of the command. If `source` is None, the recovery report decides it."""

    source: str | None = None
    exclude: tuple[InstanceId, ...] = ()
    why: str = ""
    dry_run: bool = False
    as_json: bool = False
    access: Access = field(default_factory=Access)  # from the settings
    at: Rewind | None = None
    stopper: WriteStopper | None = None  # for a plan that stops writes
    read_locks: Callable[[RecoveryReport, Source, Path | None], Locks] = lambda *_: Locks()
    read_replaced: Callable[[RecoveryReport], Replaced | None] = lambda _: None
    sources: OtherSources | None = None
    write_records: Callable[[Mapping[str, object] | None], int] | None = None  # as `--records` does


@dataclass(frozen=True, slots=True)
class Rewind:
    """What `--at` needs beyond the other sources."""

    replay: Callable[[], ReplayedPoint]
    count_keys: Callable[[ClientUrl, int], int]
