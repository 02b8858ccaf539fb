"""Which snapshots the bucket holds, by one listing, and what their manifests say.

House rules. A key that is not exactly one of ours (`agent.model.snapshot`) is nobody's snapshot and is left alone. What
belongs to a snapshot is listed whether or not the snapshot is whole; whether it counts is for `Listed.usable` to say.
IAM: s3:ListBucket, s3:GetObject, s3:PutObject, and s3:DeleteObject below `snapshots/`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from agent.aws.errors import AlreadyThere
from agent.aws.objects import Objects, StoredObject
from agent.bucket.snapshot_archive import archived
from agent.model.archived import Archived
from agent.model.documents import Document, dump
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from agent.model.limits import clipped
from agent.model.snapshot import (
    BAD,
    DATA,
    MANIFEST,
    SUFFIXES,
    UNDONE,
    Listed,
    Manifest,
    RestoreTestRecord,
    SnapshotName,
)

SNAPSHOTS = "snapshots/"
DRILLS = "drills/"


def snapshots(objects: Objects) -> tuple[Listed, ...]:
    """Every snapshot, whole or not, oldest first by name."""
    found: dict[SnapshotName, dict[str, StoredObject]] = {}
    for each in objects.listed(SNAPSHOTS):
        ours = _taken_apart(each.key)
        if ours is not None:
            name, suffix = ours
            found.setdefault(name, {})[suffix] = each
    frozen = archived(objects, (each for parts in found.values() for each in parts.values()))
    return tuple(_listed(name, parts, frozen) for name, parts in sorted(found.items()))


def _taken_apart(key: str) -> tuple[SnapshotName, str] | None:
    for suffix in SUFFIXES:
        name = SnapshotName.parse(key.removesuffix(suffix)) if key.endswith(suffix) else None
        if name is not None and f"{name}{suffix}" == key:
            return name, suffix
    return None


def _listed(name: SnapshotName, parts: Mapping[str, StoredObject], frozen: Mapping[str, Archived]) -> Listed:
    data = parts.get(DATA)
    return Listed(
        name=name,
        age_seconds=min(each.age_seconds for each in parts.values()),
        stored_bytes=None if data is None else data.size_bytes,
        committed=MANIFEST in parts,
        bad=BAD in parts,
        archived=tuple(frozen[key] for key in (name.data_key, name.manifest_key) if key in frozen),
        undone=BAD in parts and UNDONE in parts,
    )


def manifest(objects: Objects, name: SnapshotName) -> Manifest | None:
    """None: there is none (any more). Unavailable(MALFORMED) where it makes no sense or is about something else.

    That is the last word on a snapshot, which is marked for it. So whatever S3 did not say itself is another trouble.
    """
    answer = _by_s3_itself(objects, name.manifest_key)
    found = None if answer is None else objects.parsed(name.manifest_key, answer["Body"], Manifest.from_json)
    if found is not None and (found.name, found.cluster) != (name, objects.cluster):
        said = f"{objects.root}{name.manifest_key} says it is {found.name} of cluster {found.cluster!r}"
        raise Unavailable(UnknownReason.MALFORMED, said)
    return found


def _by_s3_itself(objects: Objects, key: str) -> Mapping[str, Any] | None:
    """S3 numbers its answers. A proxy's page has no such number, or is no answer to this call at all."""
    try:
        answer = objects.get(key)
    except Unavailable as trouble:
        if trouble.unknown.why is not UnknownReason.MALFORMED:
            raise
        raise Unavailable(UnknownReason.FAILED, str(trouble)) from trouble
    if answer is not None and not answer["ResponseMetadata"].get("RequestId"):
        raise Unavailable(UnknownReason.FAILED, f"{objects.root}{key} came without a request ID: is this S3?")
    return answer


def mark_bad(objects: Objects, name: SnapshotName, why: str) -> None:
    """The first word about a snapshot stays."""
    with suppress(AlreadyThere):
        objects.put(name.bad_key, dump(snapshot=str(name), why=clipped(why)), once=True)


def mark_undone(objects: Objects, name: SnapshotName, by: SnapshotName) -> None:
    """Mark a snapshot of an abandoned history. `.bad` is the commit point, because agents of every version obey it."""
    with suppress(AlreadyThere):
        objects.put(name.undone_key, dump(snapshot=str(name), by=str(by)), once=True)
    mark_bad(objects, name, f"undone: the disks were put back, and the cluster went on from revision {by.revision}")


def why_bad(objects: Objects, name: SnapshotName) -> str | None:
    """What was said of it; None where nobody left word."""
    return objects.read(name.bad_key, lambda text: clipped(Document(text).text("why")))


def expire(objects: Objects, names: Iterable[SnapshotName]) -> None:
    """Delete: the manifest first, so that no manifest ever stands without its data. Deleting twice is no error."""
    for name in names:
        for key in (f"{name}{suffix}" for suffix in SUFFIXES):
            assert key.startswith(SNAPSHOTS)
            objects.delete(key)


def last_drill(objects: Objects) -> RestoreTestRecord | None:
    """The one that was written last, with its age."""
    newest = min(objects.listed(DRILLS), key=lambda each: each.age_seconds, default=None)
    if newest is None:
        return None
    record = objects.read(newest.key, RestoreTestRecord.from_json)
    if record is not None and record.key != newest.key:
        raise Unavailable(UnknownReason.MALFORMED, f"{objects.root}{newest.key} says it is {record.key}")
    return None if record is None else replace(record, age_seconds=newest.age_seconds)


def file_drill(objects: Objects, record: RestoreTestRecord) -> None:
    """The same snapshot drilled again by the same instance is the newer word."""
    objects.put(record.key, record.to_json(), once=False)
