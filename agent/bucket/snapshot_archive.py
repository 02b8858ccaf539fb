"""Which objects S3 has archived and not restored, by HeadObject: a listing tells the storage class alone.

An object whose state cannot be read counts as one that can be read: the attempt to read it gives S3's own reason.
IAM: s3:GetObject, which HeadObject needs as well.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

from agent.aws.objects import Objects, StoredObject
from agent.model.archived import ARCHIVE_CLASSES, Archived
from agent.model.faults import Trouble

TIERED = "INTELLIGENT_TIERING"
TIERED_AFTER = timedelta(days=90)
"""Intelligent-Tiering archives nothing that was read or written in this time."""

AT_ONCE = 8
RESTORING = 'ongoing-request="true"'
RESTORED = 'ongoing-request="false"'


def archived(objects: Objects, listed: Iterable[StoredObject]) -> Mapping[str, Archived]:
    """By key below the cluster's root. Nothing is asked where nothing is in an archive class."""
    suspects = [each for each in listed if _may_be_archived(each)]
    if not suspects:
        return {}
    with ThreadPoolExecutor(min(AT_ONCE, len(suspects)), "archived") as pool:
        states = pool.map(lambda each: _state(objects, each.key), suspects)
    return {each.key: state for each, state in zip(suspects, states, strict=True) if state is not None}


def _may_be_archived(each: StoredObject) -> bool:
    tiered = each.storage_class == TIERED and each.age_seconds >= TIERED_AFTER.total_seconds()
    return tiered or each.storage_class in ARCHIVE_CLASSES


def _state(objects: Objects, key: str) -> Archived | None:
    where = {"Bucket": objects.bucket, "Key": objects.root + key}
    try:
        answer = objects.aws.call(objects.asked("HeadObject", key), **where)
    except Trouble:
        return None
    storage_class, restore = answer.get("StorageClass", "STANDARD"), answer.get("Restore", "")
    tier = answer.get("ArchiveStatus") or (storage_class if storage_class in ARCHIVE_CLASSES else None)
    if tier is None or RESTORED in restore:
        return None
    return Archived(objects.bucket, objects.root + key, tier, restoring=RESTORING in restore)
