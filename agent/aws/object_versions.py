"""Lists the versions and delete markers of a cluster's objects as one stream. It holds one page at a time.

A versioned bucket keeps the old version of an object that is overwritten or deleted. A deletion only adds a delete
marker. From these entries, `--as-of` works out what the bucket had at a past time (`agent.bucket.past_listings`).

IAM: s3:ListBucketVersions, which an operator has and the instance role has not.
"""

from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any, NamedTuple

from agent.aws.objects import Objects
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason


class Version(NamedTuple):
    """A version of an object, or a delete marker."""

    key: str  # relative to the cluster's root
    id: str  # S3's version ID
    stored_at: datetime  # by S3's clock, in whole seconds; for an upload in parts, when that began
    age_seconds: float  # at the time of the listing, by S3's clock
    size_bytes: int | None  # None: it is a delete marker
    in_parts: bool  # it is a multipart upload
    storage_class: str


def versions(objects: Objects, under: str, page_size: int = 1000, after: str = "") -> Iterator[Version]:
    """Yield the versions and delete markers below the prefix `under`: by key, and each key's newest first.

    With `after`, yield only those whose keys sort after it. `under` and `after` are relative to the cluster's root.
    """
    prefix = objects.root + under
    markers = {"KeyMarker": objects.root + after} if after else {}  # the parameters for the next page's start
    while True:
        request = objects.bucket_request("ListObjectVersions")
        answer = objects.aws.call(request, Bucket=objects.bucket, Prefix=prefix, MaxKeys=page_size, **markers)

        # An S3-compatible store may ignore parts of the request. Reject a page that is no listing of this prefix. Also
        # reject one that promises more pages but names no new start for them, because the loop would never end.
        next_markers = {
            name: answer[f"Next{name}"] for name in ("KeyMarker", "VersionIdMarker") if answer.get(f"Next{name}")
        }
        is_stuck = answer.get("IsTruncated") and next_markers in ({}, markers)
        if "IsTruncated" not in answer or answer.get("Prefix") != prefix or is_stuck:
            message = f"the answer to a listing of the versions in {prefix} does not match the request: is this S3?"
            raise Unavailable(UnknownReason.FAILED, message)

        # S3 begins behind the key `after`, but some other stores include that key.
        yield from (version for version in _in_order(objects, answer) if version.key > after)
        if not answer["IsTruncated"]:
            return
        markers = next_markers


def _in_order(objects: Objects, answer: Mapping[str, Any]) -> Iterator[Version]:
    """Yield one page's versions and delete markers in S3's order. botocore has split them into two lists."""
    entries = [*answer.get("Versions", ()), *answer.get("DeleteMarkers", ())]
    if not entries:
        return

    # Compute one entry's age from the response's Date, and the others' from their distance to that entry.
    reference = entries[0]["LastModified"]
    reference_age = objects.age_seconds(entries[0]["Key"], answer, reference)

    # Sort by key, and each key's newest entry first (`reference - LastModified` grows with an entry's age).
    # A version and a delete marker may have the same second, and the two lists no longer show which is newer. The
    # entry with `IsLatest` then comes first. If neither has it, the stable sort keeps the version first, so the object
    # counts as existing: to offer a deleted backup does less harm than to hide one that existed.
    entries.sort(key=lambda entry: (entry["Key"], reference - entry["LastModified"], not entry.get("IsLatest")))

    for entry in entries:
        yield Version(
            key=entry["Key"].removeprefix(objects.root),
            id=entry["VersionId"],
            stored_at=entry["LastModified"],
            age_seconds=max(0.0, reference_age + (reference - entry["LastModified"]).total_seconds()),
            size_bytes=entry.get("Size"),
            in_parts="-" in entry.get("ETag", ""),  # such an ETag ends in `-` and the number of parts
            storage_class=entry.get("StorageClass", "STANDARD"),
        )
