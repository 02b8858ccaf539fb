"""Finds the snapshots and chunks that S3 has moved to a storage class such as Glacier, and has not restored.

It uses HeadObject, because a listing has only the storage class, and not the state of a restore. If that call fails,
the object counts as readable. An attempt to read it then gives S3's own error.

IAM: s3:GetObject, which also covers HeadObject.
"""

from collections.abc import Iterable, Mapping
from datetime import timedelta

from agent.aws.objects import Objects, StoredObject
from agent.model.aws.archived_objects import ARCHIVE_CLASSES, TIERED, Archived
from agent.model.faults import CallError

TIERED_AFTER = timedelta(days=90)
"""The minimum time without a read or write before Intelligent-Tiering archives an object."""

# In S3's header `x-amz-restore`.
RESTORING = 'ongoing-request="true"'
RESTORED = 'ongoing-request="false"'


def archived(objects: Objects, listed: Iterable[StoredObject]) -> Mapping[str, Archived]:
    """Return the archived objects by relative key. Makes no request if no object can be archived."""
    candidates = [stored for stored in listed if _may_be_archived(stored)]
    if not candidates:
        return {}
    states = objects.in_parallel(lambda stored: state_of(objects, stored.key), candidates)
    return {stored.key: state for stored, state in zip(candidates, states, strict=True) if state is not None}


def _may_be_archived(stored: StoredObject) -> bool:
    tiered = stored.storage_class == TIERED and stored.age_seconds >= TIERED_AFTER.total_seconds()
    return tiered or stored.storage_class in ARCHIVE_CLASSES


def state_of(objects: Objects, key: str) -> Archived | None:
    """Return the object's state, or None if it counts as readable."""
    try:
        answer = objects.aws.call(objects.request("HeadObject", key), **objects.address(key))
    except CallError:
        return None

    storage_class = answer.get("StorageClass", "STANDARD")
    restore = answer.get("Restore", "")
    # An object in Intelligent-Tiering keeps its storage class, and shows its archive tier in `ArchiveStatus`.
    tier = answer.get("ArchiveStatus") or (storage_class if storage_class in ARCHIVE_CLASSES else None)
    if tier is None or RESTORED in restore:
        return None
    return Archived(objects.bucket, objects.root + key, tier, restoring=RESTORING in restore)
