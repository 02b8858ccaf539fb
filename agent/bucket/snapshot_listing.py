"""Lists the bucket's snapshots, and reads and writes their manifests, markers and restore test records.

A snapshot consists of up to four objects, whose keys differ only in the suffix: the data, the manifest, and the markers
`.bad` and `.undone`. `.bad` makes a snapshot invalid. `.undone` beside it says that the data is intact, but belongs to
a history that a rollback has abandoned.

- A key that does not exactly match the naming scheme (`agent.model.bucket.snapshot`) is ignored and never deleted.
- Incomplete snapshots are listed too. `ListedSnapshot.sound` says whether a snapshot counts.
- IAM: s3:ListBucket, s3:GetObject, s3:PutObject, and s3:DeleteObject below `snapshots/`.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache, partial

from agent.aws.errors import AlreadyExists
from agent.aws.objects import Objects, StoredObject
from agent.bucket.snapshot_archive import archived
from agent.model.aws.archived_objects import Archived
from agent.model.bucket import snapshot
from agent.model.documents import Document, dump
from agent.model.faults import Unavailable, try_read
from agent.model.known import UnknownReason
from agent.model.limits import clipped

SNAPSHOTS = "snapshots/"
RESTORE_TESTS_PREFIX = "drills/"


def snapshots(objects: Objects) -> tuple[snapshot.ListedSnapshot, ...]:
    """Return every snapshot, complete or not, sorted by name (oldest first)."""
    parts_by_name: dict[snapshot.SnapshotName, dict[str, StoredObject]] = {}  # a snapshot's objects, by suffix
    for stored in objects.listed(SNAPSHOTS):
        parsed = _parse_key(stored.key)
        if parsed is not None:
            name, suffix = parsed
            parts_by_name.setdefault(name, {})[suffix] = stored

    # Find the objects that S3 has moved to a storage class such as Glacier, and that cannot be read at once.
    in_archive = archived(objects, (part for parts in parts_by_name.values() for part in parts.values()))
    return tuple(_listed(name, parts, in_archive) for name, parts in sorted(parts_by_name.items()))


# Each listing has nearly the same keys, in the same order. So a cache that is smaller than one listing never has a hit.
# The default retention keeps about 300 keys.
@lru_cache(1024)
def _parse_key(key: str) -> tuple[snapshot.SnapshotName, str] | None:
    """Return the snapshot's name and the suffix, or None if the key is not exactly one that an agent writes."""
    for suffix in snapshot.SUFFIXES:
        name = snapshot.SnapshotName.parse(key.removesuffix(suffix)) if key.endswith(suffix) else None
        if name is not None and f"{name}{suffix}" == key:
            return name, suffix
    return None


def _listed(
    name: snapshot.SnapshotName, parts: Mapping[str, StoredObject], in_archive: Mapping[str, Archived]
) -> snapshot.ListedSnapshot:
    """Return the snapshot that has these objects. `parts` has them by suffix, and `in_archive` is by key."""
    data = parts.get(snapshot.DATA)

    # A snapshot's age is that of its newest object. `.undone` is left out, unless it is the only object: it has no
    # effect until `.bad` follows, and must not make a snapshot that is still valid look younger.
    dated = [part for suffix, part in parts.items() if suffix != snapshot.UNDONE]
    return snapshot.ListedSnapshot(
        name=name,
        age_seconds=min(stored.age_seconds for stored in dated or parts.values()),
        stored_bytes=None if data is None else data.size_bytes,
        committed=snapshot.MANIFEST in parts,
        bad=snapshot.BAD in parts,
        archived=tuple(in_archive[key] for key in (name.data_key, name.manifest_key) if key in in_archive),
        undone=snapshot.BAD in parts and snapshot.UNDONE in parts,
        stored_at=None if data is None else data.stored_at,
    )


def manifest(objects: Objects, name: snapshot.SnapshotName) -> snapshot.Manifest | None:
    """Return the manifest, or None if there is none. Raise Unavailable(MALFORMED) if it is invalid or misplaced.

    Callers take MALFORMED as proof, and mark the snapshot as bad. A proxy's error page must not cause that. So
    `get_from_s3` raises Unavailable(FAILED) for an answer that may not be S3's own.
    """
    return objects.once(name.manifest_key, snapshot.Manifest, partial(_stored_manifest, objects, name))


def readable_manifests(objects: Objects, names: Sequence[snapshot.SnapshotName]) -> list[snapshot.Manifest]:
    """Read these manifests in parallel. Return those that can be read, in the same order."""
    answers = objects.in_parallel(lambda name: try_read(partial(manifest, objects, name)), names)
    return [answer for answer in answers if isinstance(answer, snapshot.Manifest)]


def _stored_manifest(objects: Objects, name: snapshot.SnapshotName) -> snapshot.Manifest | None:
    answer = objects.get_from_s3(name.manifest_key)
    stored = None if answer is None else objects.parsed(name.manifest_key, answer["Body"], snapshot.Manifest.from_json)
    if stored is not None and (stored.name, stored.cluster) != (name, objects.cluster):
        message = f"{objects.root}{name.manifest_key} says it is {stored.name} of cluster {stored.cluster!r}"
        raise Unavailable(UnknownReason.MALFORMED, message)
    return stored


def mark_bad(objects: Objects, name: snapshot.SnapshotName, why: str) -> None:
    """Mark the snapshot as bad. An existing marker is kept."""
    with suppress(AlreadyExists):
        objects.put(name.bad_key, dump(snapshot=str(name), why=clipped(why)), once=True)


def mark_undone(objects: Objects, name: snapshot.SnapshotName, by: snapshot.SnapshotName) -> None:
    """Mark a snapshot of an abandoned history. `by` is a snapshot of the current history.

    Only `.bad` makes the snapshot invalid, and `.undone` says that damage is not the reason. `.bad` is written last, so
    that the snapshot never looks damaged for lack of `.undone`.
    """
    with suppress(AlreadyExists):
        objects.put(name.undone_key, dump(snapshot=str(name), by=str(by)), once=True)
    mark_bad(
        objects, name, f"undone: the disks were rolled back, and the cluster continued from revision {by.revision}"
    )


def why_bad(objects: Objects, name: snapshot.SnapshotName) -> str | None:
    """Return the reason in the snapshot's `.bad` marker, or None if there is no marker."""
    return objects.read(name.bad_key, lambda text: clipped(Document(text).text("why")))


def expire(objects: Objects, names: Iterable[snapshot.SnapshotName]) -> None:
    """Delete all objects of the snapshots. Idempotent.

    `SUFFIXES` has the order: manifest, data, markers. So an interrupted deletion leaves no manifest without its data,
    and no bad snapshot that looks valid because its marker is gone.
    """
    for name in names:
        for key in (f"{name}{suffix}" for suffix in snapshot.SUFFIXES):
            assert key.startswith(SNAPSHOTS)
            objects.delete(key)


def last_restore_test(objects: Objects) -> snapshot.RestoreTestRecord | None:
    """Return the most recently written restore test record, with its age, or None if there is none."""
    newest = min(objects.listed(RESTORE_TESTS_PREFIX), key=lambda stored: stored.age_seconds, default=None)
    return None if newest is None else restore_test(objects, newest)


def restore_test(objects: Objects, stored: StoredObject) -> snapshot.RestoreTestRecord | None:
    """Return a listed restore test record with its age, or None if it was deleted after the listing."""
    record = objects.read(stored.key, snapshot.RestoreTestRecord.from_json)
    if record is not None and record.key != stored.key:
        raise Unavailable(UnknownReason.MALFORMED, f"{objects.root}{stored.key} says it is {record.key}")
    return None if record is None else replace(record, age_seconds=stored.age_seconds)


def record_restore_test(objects: Objects, record: snapshot.RestoreTestRecord) -> None:
    """Write the record of a restore test. Replaces an earlier one for the same snapshot and instance."""
    objects.put(record.key, record.to_json(), once=False)
