"""`OpenedSource`, the one form in which `recover` handles every kind of source, and the import of one.

An import uploads data from outside the bucket as a snapshot of generation 0. No agent uses it until a record names it.
"""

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
    """Download the whole snapshot to check it, and return its manifest. Raise CallError if it is damaged."""
    with progress("verifying the snapshot", manifest.size_bytes) as on_bytes:
        store.verify(manifest, on_bytes)
    return manifest


@dataclass(frozen=True, slots=True)
class OpenedSource:
    """All that `recover` knows of a source. Opening one writes nothing to the bucket."""

    source: Source  # what the plan needs
    inspect: Callable[[], BackupInspection]  # returns its users, size and alarms; may download it
    store: Callable[[], Manifest | None]
    """Makes it a snapshot in the bucket, and nothing more. Only an empty source may return None: it can do without."""
    database: Path | None = None  # its database, if that is on this machine
    compares_locks: bool = True  # whether the plan compares its locks with the present ones
    verify: Callable[[SnapshotStore, Manifest], Manifest] = verified  # checks what `store` returned, before the record


def import_manifest(policy: Policy, by: InstanceId, now: datetime, revision: int, like: Manifest | None) -> Manifest:
    """Return an import's manifest, without the digest and the sizes that `commit_import` adds.

    `like` is the manifest of the snapshot that the data was made from, if there is one. It gives the other fields.
    """
    name = snapshot.SnapshotName(snapshot.IMPORTED_GENERATION, revision, now.replace(microsecond=0))
    cluster = policy.cluster
    agent = policy.agent_version
    if like is None:
        version = snapshot.UNKNOWN_VERSION
        return Manifest(name, cluster, Origin.IMPORT, by, agent, version, size_bytes=0, sha256="", stored_bytes=0)
    unstored = replace(like, sha256="", stored_bytes=0, fingerprint=None, compact_revision=None, rescued=None)
    return replace(unstored, name=name, cluster=cluster, origin=Origin.IMPORT, instance=by, agent=agent)


def store_import(store: SnapshotStore, manifest: Manifest, pieces: Iterable[bytes]) -> Manifest:
    """Upload the data and then its manifest, and return the completed manifest."""
    storing = progress("storing the snapshot", manifest.size_bytes)
    with storing as on_bytes, translate_copy_errors("the database to import"):
        uploaded = store.upload(manifest.name, pieces, on_bytes)
    return commit_import(store, manifest, uploaded)


def commit_import(store: SnapshotStore, manifest: Manifest, sent: Uploaded) -> Manifest:
    """Write the manifest of uploaded data, with its digest and sizes, and return that manifest."""
    stored = replace(manifest, size_bytes=sent.size_bytes, sha256=sent.sha256, stored_bytes=sent.stored_bytes)
    store.commit(stored)
    return stored
