"""Puts, reads, lists and deletes one cluster's objects in S3. Keys are relative to the root `PREFIX/CLUSTER/`.

- After a lost response, a 409 or a 412, `put_once` reads the object back, so the caller can tell whether it wrote it.
- The root ends in a slash, so cluster `c1` never sees the objects of `c10`.
- Ages use only S3's clock: the object's `Last-Modified` and the `Date` of the same response.
- An invalid document raises `Unavailable`. It never counts as absent.
- An object is absent only if a listing lacks it. In a newly versioned bucket, S3 may answer 404 for one that exists.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import lru_cache, partial
from typing import Any, TypeVar

from agent.aws.errors import AlreadyExists, ApiCall, NotFound, NotSupported, translate_key_error
from agent.aws.permissions import object_arn, permission_for
from agent.aws.session import Aws
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.model.limits import DOCUMENT, Limit

Key = TypeVar("Key")
T = TypeVar("T")

PARALLEL_READS = 8
"""The most objects to read in parallel. A fleet rarely has more instances, and so reports."""

READS_OF_A_LISTED_OBJECT = 10
MOST_REMEMBERED_ABSENCES = 1000

_parse_date = lru_cache(1)(parsedate_to_datetime)  # each entry of a listing needs the same date


@dataclass(frozen=True, slots=True)
class StoredObject:
    """An entry in a listing of objects."""

    key: str  # relative to the cluster's root
    size_bytes: int
    age_seconds: float  # by S3's clock
    storage_class: str = "STANDARD"
    stored_at: datetime | None = None  # by S3's clock


class Objects:
    """The S3 calls on one cluster's objects. Thread-safe."""

    def __init__(self, aws: Aws, bucket: str, prefix: str, cluster: str, kms_key_id: str = "") -> None:
        assert bucket
        assert cluster
        self.aws = aws
        self.bucket = bucket
        self.prefix = prefix
        self.cluster = cluster
        self.root = f"{prefix.strip('/')}/{cluster}/".lstrip("/")
        self.encryption = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": kms_key_id} if kms_key_id else {}
        self._not_found: set[str] = set()  # by the last read of each; it decides only which request comes first

    @property
    def url(self) -> str:
        """The cluster, as `--cluster` takes it."""
        return f"s3://{self.bucket}/{self.root}".removesuffix("/")

    def __str__(self) -> str:
        return self.url

    def put_once(self, key: str, text: str, parse: Callable[[str], T]) -> T | None:
        """Create the object. Return None if S3 confirms the write, or else the stored document (maybe this one)."""
        self._refuse_unreadable(key, text, parse)
        try:
            self.put(key, text, once=True)
        except AlreadyExists as error:
            found = self._read_back(key, parse)
            if found is None:
                raise Unavailable(UnknownReason.FAILED, f"{self.root}{key} exists, but was not found") from error
            return found
        except Unavailable:
            found = self._read_back(key, parse)
            if found is None:
                raise  # the write may still take effect
            return found

        return None

    def _read_back(self, key: str, parse: Callable[[str], T]) -> T | None:
        """It never raises Refused, which would tell the writer that nothing was written."""
        try:
            return self.read(key, parse)
        except Refused as refused:
            why = f"the write may have taken effect, and {refused}"
            raise Unavailable(refused.unknown.why, why, refused.unknown.denial) from refused

    def put(self, key: str, text: str, once: bool) -> None:
        self._refuse_unreadable(key, text, lambda text: DOCUMENT.check(len(text.encode())))
        self.put_bytes(key, text.encode(), "application/json", once)

    def swap(self, key: str, text: str, etag: str | None) -> bool:
        """Replace the object with this ETag, and return whether it has the text now. "": none exists; None: any."""
        self._refuse_unreadable(key, text, lambda text: DOCUMENT.check(len(text.encode())))
        try:
            self.put_bytes(key, text.encode(), "application/json", once=etag == "", etag=etag)
        except NotSupported:  # the bucket check demands only If-None-Match of a store
            self.put(key, text, once=False)
        except (AlreadyExists, NotFound):
            return self._read_back(key, str) == text
        except Unavailable:
            if self._read_back(key, str) != text:
                raise  # the write may still take effect
        return True

    def put_bytes(self, key: str, body: bytes, content_type: str, once: bool, etag: str | None = None) -> None:
        condition = {"IfNoneMatch": "*"} if once else {"IfMatch": etag} if etag else {}
        answer = self.aws.call(
            self.request("PutObject", key),
            Bucket=self.bucket,
            Key=self.root + key,
            Body=body,
            ContentType=content_type,
            **condition,
            **self.encryption,
        )
        if not answer.get("ETag"):
            message = f"the answer to PutObject of {self.root}{key} has no ETag: is this S3?"
            raise Unavailable(UnknownReason.MALFORMED, message)

    def read(self, key: str, parse: Callable[[str], T]) -> T | None:
        """Return the parsed object, or None if S3 confirms that it does not exist."""
        answer = self.get(key)
        return None if answer is None else self.parsed(key, answer["Body"], parse)

    def in_parallel(self, read: Callable[[Key], T], keys: Sequence[Key]) -> list[T]:
        """Return the result of each read, in the order of the keys. Raise the error of the first that failed."""
        if len(keys) < 2:
            return [read(key) for key in keys]
        with ThreadPoolExecutor(PARALLEL_READS, "objects") as pool:
            return list(pool.map(read, keys))

    def get(
        self, key: str, limit: Limit = DOCUMENT, first_bytes: int | None = None, *, trust_404: bool = False
    ) -> Mapping[str, Any] | None:
        """Return the whole response with its body read, or None if the object does not exist.

        `trust_404` saves the listing, for a caller to which a false None does no harm.
        """
        part = {} if first_bytes is None else {"Range": f"bytes=0-{first_bytes - 1}"}
        try:
            read = partial(self.aws.call, self.request("GetObject", key), limit, **self.address(key), **part)
            return read() if trust_404 else self.confirming_absence(key, read)
        except NotFound:
            return None

    def confirming_absence(self, key: str, read: Callable[[], T]) -> T:
        """Return what `read` gets of the object. Raise NotFound only if a listing lacks it.

        After a 404 the next read begins with the listing, so polling for an absent object costs one request.
        """
        if len(self._not_found) > MOST_REMEMBERED_ABSENCES:
            self._not_found.clear()

        for _ in range(READS_OF_A_LISTED_OBJECT):
            if key in self._not_found and not self._is_listed(key):
                raise NotFound(f"{self.url}/{key} does not exist (NoSuchKey)")
            try:
                found = read()
            except NotFound:
                self._not_found.add(key)
            else:
                self._not_found.discard(key)
                return found

        cause = "S3 may do that for 15 minutes after a bucket's versioning is first enabled: try again later"
        raise Unavailable(UnknownReason.FAILED, f"{self.url}/{key} is listed, but each read got a 404. {cause}")

    def _is_listed(self, key: str) -> bool:
        """With the key as its prefix, the listing begins with the object, and crosses no other delete markers."""
        listed = (each["Key"] for answer in self._pages(key, MaxKeys=1) for each in answer.get("Contents", ()))
        return next(listed, None) == self.root + key

    def address(self, key: str) -> dict[str, str]:
        """Return the parameters that name the object in a read. A view raises NotFound if it lacks the object."""
        return {"Bucket": self.bucket, "Key": self.root + key}

    def get_from_s3(
        self, key: str, limit: Limit = DOCUMENT, first_bytes: int | None = None, *, trust_404: bool = False
    ) -> Mapping[str, Any] | None:
        """Like `get`, for an object that may be judged as damaged: a proxy's error page has no request ID of S3."""
        try:
            answer = self.get(key, limit, first_bytes, trust_404=trust_404)
        except Unavailable as error:
            if error.unknown.why is not UnknownReason.MALFORMED:
                raise
            raise Unavailable(UnknownReason.FAILED, str(error)) from error
        if answer is not None and not answer["ResponseMetadata"].get("RequestId"):
            raise Unavailable(UnknownReason.FAILED, f"{self.root}{key} came without a request ID: is this S3?")
        return answer

    def parsed(self, key: str, body: bytes, parse: Callable[[str], T]) -> T:
        try:
            DOCUMENT.check(len(body))
            return parse(body.decode())
        except ValueError as error:  # includes UnicodeDecodeError and JSONDecodeError
            raise Unavailable(UnknownReason.MALFORMED, f"s3://{self.bucket}/{self.root}{key}: {error}") from error

    def _refuse_unreadable(self, key: str, text: str, parse: Callable[[str], object]) -> None:
        try:
            parse(text)
        except ValueError as error:
            message = f"{self.root}{key} was not written, because no agent could read it: {error}"
            raise Refused(message, UnknownReason.OURS) from error

    def delete(self, key: str) -> None:
        """Delete the object, if it exists. A versioned bucket keeps the last version behind a delete marker."""
        self.aws.call(self.request("DeleteObject", key), Bucket=self.bucket, Key=self.root + key)

    def delete_all(self, keys: Sequence[str]) -> None:
        """Delete the objects in this order, 1,000 in each request."""
        for start in range(0, len(keys), 1000):
            batch = [{"Key": self.root + key} for key in keys[start : start + 1000]]
            request = self.request("DeleteObjects", keys[start])
            answer = self.aws.call(request, Bucket=self.bucket, Delete={"Objects": batch, "Quiet": True})
            for error in answer.get("Errors", ()):
                raise translate_key_error(error, request)

    def folders(self, under: str) -> Iterator[str]:
        """Yield the prefixes directly below this one."""
        for answer in self._pages(under, Delimiter="/"):
            yield from (each["Prefix"].removeprefix(self.root) for each in answer.get("CommonPrefixes", ()))

    def keys(self, under: str) -> Iterator[str]:
        """Yield the keys directly below the prefix, without those in subfolders."""
        for answer in self._pages(under, Delimiter="/"):
            yield from (each["Key"].removeprefix(self.root) for each in answer.get("Contents", ()))

    def listed(self, under: str, after: str = "", page_size: int = 1000) -> Iterator[StoredObject]:
        """Yield every object below the prefix, or those whose keys sort after `after`."""
        for answer in self._pages(under, MaxKeys=page_size, **({"StartAfter": self.root + after} if after else {})):
            for each in answer.get("Contents", ()):
                key = each["Key"].removeprefix(self.root)
                age_seconds = self.age_seconds(key, answer, each.get("LastModified"))
                yield StoredObject(
                    key, each.get("Size", 0), age_seconds, each.get("StorageClass", "STANDARD"), each["LastModified"]
                )

    def _pages(self, under: str, **more: str | int) -> Iterator[Mapping[str, Any]]:
        params = {"Bucket": self.bucket, "Prefix": self.root + under, "MaxKeys": 1000, **more}
        while True:
            answer = self.aws.call(self.bucket_request("ListObjectsV2"), **params)
            if "IsTruncated" not in answer or answer.get("Prefix") != params["Prefix"]:
                message = f"the answer to a listing of {self.root}{under} does not match the request: is this S3?"
                raise Unavailable(UnknownReason.MALFORMED, message)
            yield answer
            if not answer["IsTruncated"]:
                return
            params["ContinuationToken"] = answer["NextContinuationToken"]

    def now(self) -> datetime:
        """Return S3's time, in whole seconds."""
        answer = next(self._pages("generations/", MaxKeys=1))
        return datetime.fromtimestamp(self.age_seconds("generations/", answer, datetime.fromtimestamp(0, UTC)), UTC)

    def age_seconds(self, key: str, answer: Mapping[str, Any], since: Any) -> float:
        """Return the seconds from `since`, a timestamp in the response, to the response's `Date`; at least 0."""
        try:
            now = _parse_date(answer["ResponseMetadata"]["HTTPHeaders"]["date"])
            return max(0.0, float((now - since).total_seconds()))
        except (KeyError, TypeError, ValueError) as error:
            raise Unavailable(
                UnknownReason.MALFORMED, f"{self.root}{key} came without Date or Last-Modified"
            ) from error

    def request(self, operation: str, key: str) -> ApiCall:
        need = permission_for(f"s3:{operation}", key)
        arn = object_arn(self.bucket, self.root, need.place_of(key) if need else key)
        return ApiCall(
            "s3", operation, f"s3://{self.bucket}/{self.root}{key}", arn, key, by_a_person=self.aws.by_a_person
        )

    def bucket_request(self, operation: str) -> ApiCall:
        return ApiCall("s3", operation, f"bucket {self.bucket}", f"arn:aws:s3:::{self.bucket}")
