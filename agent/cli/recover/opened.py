"""A source once it is open, and its import into the bucket."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from agent.cli.recover.plan.source import Source
from agent.cli.shared.progress import progress
from agent.host.scratch import translate_copy_errors
from agent.model.bucket import snapshot
from agent.model.bucket.snapshot import BackupInspection, Manifest, Origin
from agent.model.ids import InstanceId
from agent.model.policy import Policy

if TYPE_CHECKING:
    from agent.bucket.snapshot_store import SnapshotStore
    from agent.bucket.snapshot_stream import Uploaded


def verified(store: SnapshotStore, manifest: Manifest) -> Manifest:
    """Read the whole snapshot, before any record names it."""
    with progress("verifying the snapshot", manifest.size_bytes) as on_bytes:
        store.verify(manifest, on_bytes)
    return manifest


@dataclass(frozen=True, slots=True)
class OpenedSource:
    """All that `recover` knows of a source. Opening one writes nothing to the bucket."""

    source: Source
    inspect: Callable[[], BackupInspection]  # may download it
    store: Callable[[], Manifest | None]  # makes it a snapshot in the bucket, and nothing more. None: it needs none
    database: Path | None = None  # if it is on this machine
    compares_locks: bool = True
    verify: Callable[[SnapshotStore, Manifest], Manifest] = verified


def import_manifest(policy: Policy, by: InstanceId, now: datetime, revision: int, like: Manifest | None) -> Manifest:
    """Return an import's manifest, which `commit_import` completes. `like` is that of the data that it is made of."""
    name = snapshot.SnapshotName(snapshot.IMPORTED_GENERATION, revision, now.replace(microsecond=0))
    cluster = policy.cluster
    agent = policy.agent_version
    if like is None:
        return Manifest(name, cluster, Origin.IMPORT, by, agent, snapshot.UNKNOWN_VERSION, 0, "", 0)
    unstored = replace(like, sha256="", stored_bytes=0, fingerprint=None, compact_revision=None, rescued=None)
    return replace(unstored, name=name, cluster=cluster, origin=Origin.IMPORT, instance=by, agent=agent)


def store_import(store: SnapshotStore, manifest: Manifest, pieces: Iterable[bytes]) -> Manifest:
    storing = progress("storing the snapshot", manifest.size_bytes)
    with storing as on_bytes, translate_copy_errors("the database to import"):
        uploaded = store.upload(manifest.name, pieces, on_bytes)
    return commit_import(store, manifest, uploaded)


def commit_import(store: SnapshotStore, manifest: Manifest, sent: Uploaded) -> Manifest:
    stored = replace(manifest, size_bytes=sent.size_bytes, sha256=sent.sha256, stored_bytes=sent.stored_bytes)
    store.commit(stored)
    return stored
