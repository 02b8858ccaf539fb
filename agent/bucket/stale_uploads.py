"""Aborts abandoned multipart uploads. A killed agent's parts are billed, but appear in no listing of objects.

Only uploads below the given prefix are touched. Ages use only S3's clock.
IAM: s3:ListBucketMultipartUploads on the bucket, s3:AbortMultipartUpload on the objects.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta

from agent.aws.errors import NotFound
from agent.aws.objects import Objects
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason


@dataclass(frozen=True, slots=True)
class Unfinished:
    """A multipart upload that was started and neither completed nor aborted."""

    key: str  # relative to the cluster's root
    upload_id: str
    age_seconds: float


def abort(objects: Objects, under: str, older_than: timedelta) -> int:
    """Abort the uploads below `under` that began more than `older_than` ago. Return their number."""
    stale = [upload for upload in unfinished(objects, under) if upload.age_seconds > older_than.total_seconds()]
    for upload in stale:
        params = {"Bucket": objects.bucket, "Key": objects.root + upload.key, "UploadId": upload.upload_id}
        with suppress(NotFound):  # already aborted or completed
            objects.aws.call(objects.request("AbortMultipartUpload", upload.key), **params)
    return len(stale)


def unfinished(objects: Objects, under: str) -> Iterator[Unfinished]:
    """Yield every unfinished upload below the prefix."""
    assert under.endswith("/")
    params = {"Bucket": objects.bucket, "Prefix": objects.root + under}
    while True:
        answer = objects.aws.call(objects.bucket_request("ListMultipartUploads"), **params)
        if "IsTruncated" not in answer:
            raise Unavailable(UnknownReason.MALFORMED, "the answer to ListMultipartUploads is malformed: is this S3?")
        for upload in answer.get("Uploads", ()):
            if upload["Key"].startswith(params["Prefix"]):  # a store may ignore the prefix
                key = upload["Key"].removeprefix(objects.root)
                yield Unfinished(key, upload["UploadId"], objects.age_seconds(key, answer, upload.get("Initiated")))
        if not answer["IsTruncated"]:
            return
        params |= {"KeyMarker": answer["NextKeyMarker"], "UploadIdMarker": answer["NextUploadIdMarker"]}
