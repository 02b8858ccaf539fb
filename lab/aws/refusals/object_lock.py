"""Object Lock and versioning as AWS documents them. moto protects locked versions, and demands PutObject's checksum.

- A bucket that has objects can get the lock. Those objects stay unlocked.
- The default retention also locks an object that was uploaded in parts.
- With a default retention, a part without a checksum is refused.
- Versioning cannot be suspended once a bucket has had the lock.
- With versioning suspended, a delete of one version keeps the others. moto deletes all, and fails at a delete marker.

It has no switch: these rules apply only to a bucket that was given the lock or versioning.
"""

from collections.abc import Callable
from functools import cache, wraps
from typing import Any

from moto.s3.exceptions import InvalidBucketState, S3ClientError
from moto.s3.models import S3Backend
from moto.s3.responses import S3Response

CHECKSUMS = ("Content-MD5", "x-amz-sdk-checksum-algorithm")
NO_CHECKSUM = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Part requests with Object Lock parameters"
VERSIONS_STAY = "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed."
"""Terraform's provider knows this error by its text."""


@cache
def install() -> None:
    """Wrap moto's methods. Call this before the first request; it affects the whole process."""
    for owner, name, wrapper in (
        (S3Backend, "put_object_lock_configuration", _configure),
        (S3Backend, "put_bucket_versioning", _set_versioning),
        (S3Backend, "complete_multipart_upload", _complete),
        (S3Backend, "delete_object", _delete),
        (S3Response, "upload_part", _upload_part),
    ):
        _wrap(owner, name, wrapper)


def _wrap(owner: type, name: str, wrapper: Callable[..., Any]) -> None:
    original = getattr(owner, name)
    setattr(owner, name, wraps(original)(lambda *given, **named: wrapper(original, *given, **named)))


def _configure(_original: Any, s3: Any, name: str, _enabled: bool, *retention: Any) -> None:
    bucket = s3.get_bucket(name)
    if not bucket.is_versioned:
        raise InvalidBucketState("Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration")
    bucket.object_lock_enabled = True
    bucket.default_lock_mode, bucket.default_lock_days, bucket.default_lock_years = retention


def _set_versioning(original: Any, s3: Any, name: str, status: str) -> None:
    if status != "Enabled" and s3.get_bucket(name).object_lock_enabled:
        raise InvalidBucketState(VERSIONS_STAY)
    original(s3, name, status)


def _delete(original: Any, s3: Any, bucket_name: str, key_name: str, version_id: str | None = None, **more: Any) -> Any:
    bucket = s3.get_bucket(bucket_name)
    if version_id is None or bucket.versioning_status != "Suspended":
        return original(s3, bucket_name, key_name, version_id, **more)
    bucket.versioning_status = "Enabled"  # the gateway passes one request at a time
    try:
        return original(s3, bucket_name, key_name, version_id, **more)
    finally:
        bucket.versioning_status = "Suspended"


def _complete(original: Any, s3: Any, name: str, *upload: Any) -> Any:
    key = original(s3, name, *upload)
    bucket = s3.get_bucket(name)
    if key is not None and bucket.has_default_lock:
        key.lock_mode, key.lock_until = bucket.default_lock_mode, bucket.default_retention()
    return key


def _upload_part(original: Any, request: Any) -> Any:
    is_locked = request.backend.get_bucket(request.bucket_name).has_default_lock
    if is_locked and not any(checksum in request.headers for checksum in CHECKSUMS):
        raise S3ClientError("InvalidRequest", NO_CHECKSUM)
    return original(request)
