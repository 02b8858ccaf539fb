"""Puts, reads, lists and deletes one cluster's objects in S3. Keys are relative to the root `PREFIX/CLUSTER/`.

The clients in `agent.bucket` know what the objects mean, and make their calls through this class. A *document* is a
small JSON object, such as a record. A caller passes a function `parse` for it, which raises ValueError if it is
invalid.

- A write may take effect although it fails: its response can be lost, and a retry then fails its condition (412).
  So `put_once` and `swap` read the object back in both cases. `put` and `put_bytes` leave that to the caller.
- The root ends in a slash, so cluster `c1` never sees the objects of `c10`.
- Ages use only S3's clock: the object's `Last-Modified` and the `Date` of the same response.
- An invalid document raises `Unavailable`. It never counts as absent.
- An object is absent only if a listing lacks it. In a newly versioned bucket, S3 may answer 404 for one that exists.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import lru_cache, partial
from itertools import batched
from typing import Any

from agent.aws.errors import AlreadyExists, ApiCall, NotFound, NotSupported, translate_key_error
from agent.aws.permissions import object_arn, permission_for
from agent.aws.session import Aws
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.model.limits import DOCUMENT, Limit

PARALLEL_READS = 8
"""The most objects to read in parallel. A fleet rarely has more instances, so all reports are read at once."""

READS_OF_A_LISTED_OBJECT = 10
"""How often a read is tried that gets a 404 although a listing has the object."""

MOST_REMEMBERED_ABSENCES = 1000
"""Bounds the memory of `Objects._not_found`."""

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
        # The keys whose last read got a 404. `confirming_absence` lists such a key before it reads it. The set only
        # chooses which request comes first, so an outdated or missing key costs a request, and changes no answer.
        self._not_found: set[str] = set()
        # What `once` has read, by key. None: it reads each time, as a process must that watches for lost objects.
        self.remembered: dict[str, object] | None = None

    @property
    def url(self) -> str:
        """The cluster, as `--cluster` takes it."""
        return f"s3://{self.bucket}/{self.root}".removesuffix("/")

    def __str__(self) -> str:
        return self.url

    # ---- writing -----------------------------------------------------------------------------------------------------

    def put_once[T](self, key: str, text: str, parse: Callable[[str], T]) -> T | None:
        """Create the object, unless it exists. Return None if S3 confirms the write.

        If the object exists, or the response was lost, return the stored document. That may be another writer's, or
        this very one, so the caller must compare it with its own. Raise Unavailable if the outcome is unknown.
        """
        self._refuse_unreadable(key, text, parse)
        try:
            self.put(key, text, once=True)
        except AlreadyExists as error:
            stored = self._read_back(key, parse)
            if stored is None:
                raise Unavailable(UnknownReason.FAILED, f"{self.root}{key} exists, but was not found") from error
            return stored
        except Unavailable:
            stored = self._read_back(key, parse)
            if stored is None:
                raise  # the write may still take effect
            return stored

        return None

    def _read_back[T](self, key: str, parse: Callable[[str], T]) -> T | None:
        """Read the object after a write with an unclear outcome. Return None if it does not exist.

        A refused read raises Unavailable, because Refused would tell the writer that nothing was written.
        """
        try:
            return self.read(key, parse)
        except Refused as refused:
            why = f"the write may have taken effect, and {refused}"
            raise Unavailable(refused.unknown.why, why, refused.unknown.denial) from refused

    def put(self, key: str, text: str, once: bool) -> None:
        """Write a JSON document. With `once`, raise AlreadyExists if the object exists."""
        self._refuse_unreadable(key, text, _check_size)
        self.put_bytes(key, text.encode(), "application/json", once)

    def swap(self, key: str, text: str, etag: str | None) -> bool:
        """Replace the object if it still has this ETag. Return whether it has this text afterwards.

        With the ETag "", the object must not exist yet. With None, the write has no condition.
        """
        self._refuse_unreadable(key, text, _check_size)
        try:
            self.put_bytes(key, text.encode(), "application/json", once=etag == "", etag=etag)
        except NotSupported:
            # The store lacks If-Match. An operator must be able to set the hold in such a store too. So overwrite the
            # object without a condition. That could erase the hold that a running `recover` relies on, which is why
            # `recover` reads its hold again after it has written its record. And two agents could both repeat a refused
            # boot of an instance.
            self.put(key, text, once=False)
        except AlreadyExists, NotFound:
            # The condition has failed: the object has another ETag (AlreadyExists), or is gone (NotFound). The cause is
            # another writer, or this very write, which took effect and was then retried. The content tells which.
            return self._read_back(key, str) == text
        except Unavailable:
            if self._read_back(key, str) != text:
                raise  # the write may still take effect
        return True

    def put_bytes(self, key: str, body: bytes, content_type: str, once: bool, etag: str | None = None) -> None:
        """Write the object: with `once` only if it does not exist, or else with `etag` only if it has that ETag."""
        condition = {}
        if once:
            condition = {"IfNoneMatch": "*"}
        elif etag:
            condition = {"IfMatch": etag}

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

    # ---- reading -----------------------------------------------------------------------------------------------------

    def read[T](self, key: str, parse: Callable[[str], T]) -> T | None:
        """Return the parsed object, or None if S3 confirms that it does not exist."""
        answer = self.get(key)
        return None if answer is None else self.parsed(key, answer["Body"], parse)

    def once[T, Other](self, key: str, kind: type[T], read: Callable[[], T | Other]) -> T | Other:
        """Return the result of `read`, for an object that is never overwritten, or else the `remembered` result.

        Only a result of the type `kind` is remembered: a missing or archived object may yet become readable.
        """
        if self.remembered is None:
            return read()
        if isinstance(known := self.remembered.get(key), kind):
            return known
        if isinstance(result := read(), kind):
            self.remembered[key] = result
        return result

    def in_parallel[Key, T](self, read: Callable[[Key], T], keys: Sequence[Key]) -> list[T]:
        """Return the result of each read, in the order of the keys. Raise the error of the first that failed."""
        if len(keys) < 2:
            return [read(key) for key in keys]
        with ThreadPoolExecutor(PARALLEL_READS, "objects") as pool:
            return list(pool.map(read, keys))

    def get(
        self, key: str, limit: Limit = DOCUMENT, first_bytes: int | None = None, *, trust_404: bool = False
    ) -> Mapping[str, Any] | None:
        """Return the whole response with its body read, or None if the object does not exist.

        `limit` bounds the size of the body, and `first_bytes` asks only for its beginning. A 404 is confirmed by a
        listing. `trust_404` saves that listing, for a caller to which a false None does no harm.
        """
        part = {} if first_bytes is None else {"Range": f"bytes=0-{first_bytes - 1}"}
        try:
            read = partial(self.aws.call, self.request("GetObject", key), limit, **self.address(key), **part)
            return read() if trust_404 else self.confirming_absence(key, read)
        except NotFound:
            return None

    def confirming_absence[T](self, key: str, read: Callable[[], T]) -> T:
        """Return the result of `read`, a request for the object `key`. Raise NotFound only if a listing lacks the key.

        After a 404, the key is looked up in a listing. If it is listed, the 404 was false, and the read is repeated.

        The next call for a key that got a 404 begins with the listing. So polling for an absent object costs one
        request each time, and not two.
        """
        if len(self._not_found) > MOST_REMEMBERED_ABSENCES:
            self._not_found.clear()

        for _ in range(READS_OF_A_LISTED_OBJECT):
            if key in self._not_found and not self._is_listed(key):
                raise NotFound(f"{self.url}/{key} does not exist (NoSuchKey)")
            try:
                answer = read()
            except NotFound:
                self._not_found.add(key)
            else:
                self._not_found.discard(key)
                return answer

        cause = "S3 may do that for 15 minutes after a bucket's versioning is first enabled: try again later"
        raise Unavailable(UnknownReason.FAILED, f"{self.url}/{key} is listed, but each read got a 404. {cause}")

    def _is_listed(self, key: str) -> bool:
        """Return whether a listing has the object."""
        # A key sorts before all longer keys that begin with it. So with the key as the prefix, the object is the first
        # entry if it exists. S3 then need not pass over other keys' delete markers, which would make the listing slow.
        listed = (entry["Key"] for answer in self._pages(key, MaxKeys=1) for entry in answer.get("Contents", ()))
        return next(listed, None) == self.root + key

    def address(self, key: str) -> dict[str, str]:
        """Return the parameters that name the object in a read.

        The subclass `PastObjects` overrides this for `--as-of`: it adds the version ID, or raises NotFound.
        """
        return {"Bucket": self.bucket, "Key": self.root + key}

    def get_from_s3(
        self, key: str, limit: Limit = DOCUMENT, first_bytes: int | None = None, *, trust_404: bool = False
    ) -> Mapping[str, Any] | None:
        """Like `get`, but make sure that the answer is S3's own, by the request ID that S3 puts on each response.

        Use it wherever an invalid body counts as a damaged object. Otherwise a proxy's error page could get a good
        snapshot marked as bad.
        """
        try:
            answer = self.get(key, limit, first_bytes, trust_404=trust_404)
        except Unavailable as error:
            if error.unknown.why is not UnknownReason.MALFORMED:
                raise
            # Callers take MALFORMED as proof that the object is damaged, but here only the response was unusable.
            raise Unavailable(UnknownReason.FAILED, str(error)) from error

        if answer is not None and not answer["ResponseMetadata"].get("RequestId"):
            raise Unavailable(UnknownReason.FAILED, f"{self.root}{key} came without a request ID: is this S3?")
        return answer

    def parsed[T](self, key: str, body: bytes, parse: Callable[[str], T]) -> T:
        """Return the parsed body of this key's object. Raise Unavailable(MALFORMED) if it is invalid or too large."""
        try:
            DOCUMENT.check(len(body))
            return parse(body.decode())
        except ValueError as error:  # includes UnicodeDecodeError and JSONDecodeError
            raise Unavailable(UnknownReason.MALFORMED, f"s3://{self.bucket}/{self.root}{key}: {error}") from error

    def _refuse_unreadable(self, key: str, text: str, parse: Callable[[str], object]) -> None:
        """Raise Refused if `parse` rejects the text, so that no writer stores a document that its readers would reject.

        That matters most for an object that is written only once, which could never be mended.
        """
        try:
            parse(text)
        except ValueError as error:
            message = f"{self.root}{key} was not written, because no agent could read it: {error}"
            raise Refused(message, UnknownReason.OURS) from error

    # ---- deleting and listing ----------------------------------------------------------------------------------------

    def delete(self, key: str) -> None:
        """Delete the object, if it exists. A versioned bucket keeps the last version behind a delete marker."""
        self.aws.call(self.request("DeleteObject", key), Bucket=self.bucket, Key=self.root + key)

    def delete_all(self, keys: Sequence[str]) -> None:
        """Delete the objects in this order, 1,000 in each request."""
        for batch in batched(keys, 1000, strict=False):
            objects = [{"Key": self.root + key} for key in batch]
            request = self.request("DeleteObjects", batch[0])
            answer = self.aws.call(request, Bucket=self.bucket, Delete={"Objects": objects, "Quiet": True})
            # S3 answers 200 even if it could not delete some keys, and lists those in `Errors`. Raise for the first.
            for error in answer.get("Errors", ()):
                raise translate_key_error(error, request)

    def folders(self, under: str) -> Iterator[str]:
        """Yield the prefixes directly below this one."""
        for answer in self._pages(under, Delimiter="/"):
            yield from (entry["Prefix"].removeprefix(self.root) for entry in answer.get("CommonPrefixes", ()))

    def keys(self, under: str) -> Iterator[str]:
        """Yield the keys directly below the prefix, without those in subfolders."""
        for answer in self._pages(under, Delimiter="/"):
            yield from (entry["Key"].removeprefix(self.root) for entry in answer.get("Contents", ()))

    def listed(self, under: str, after: str = "", page_size: int = 1000) -> Iterator[StoredObject]:
        """Yield every object below the prefix, or those whose keys sort after `after`."""
        for answer in self._pages(under, MaxKeys=page_size, **({"StartAfter": self.root + after} if after else {})):
            for entry in answer.get("Contents", ()):
                key = entry["Key"].removeprefix(self.root)
                age_seconds = self.age_seconds(key, answer, entry.get("LastModified"))
                yield StoredObject(
                    key, entry.get("Size", 0), age_seconds, entry.get("StorageClass", "STANDARD"), entry["LastModified"]
                )

    def _pages(self, under: str, **more: str | int) -> Iterator[Mapping[str, Any]]:
        """Yield each page of the listing of the prefix `under`. `more` are further parameters of ListObjectsV2."""
        params = {"Bucket": self.bucket, "Prefix": self.root + under, "MaxKeys": 1000, **more}
        while True:
            answer = self.aws.call(self.bucket_request("ListObjectsV2"), **params)
            # A response that is no listing of this prefix, such as a proxy's page, must not pass for an empty listing.
            if "IsTruncated" not in answer or answer.get("Prefix") != params["Prefix"]:
                message = f"the answer to a listing of {self.root}{under} does not match the request: is this S3?"
                raise Unavailable(UnknownReason.MALFORMED, message)
            yield answer
            if not answer["IsTruncated"]:
                return
            params["ContinuationToken"] = answer["NextContinuationToken"]

    # ---- S3's clock --------------------------------------------------------------------------------------------------

    def now(self) -> datetime:
        """Return S3's time, in whole seconds."""
        # Any response has S3's time in its `Date` header, so make a cheap request. The listing's content is not used.
        answer = next(self._pages("generations/", MaxKeys=1))
        # The seconds from the start of 1970 to that `Date` are the Unix time.
        seconds = self.age_seconds("generations/", answer, datetime.fromtimestamp(0, UTC))
        return datetime.fromtimestamp(seconds, UTC)

    def age_seconds(self, key: str, answer: Mapping[str, Any], since: Any) -> float:
        """Return the seconds from the datetime `since` to the response's `Date`; at least 0. `key` is for the error."""
        try:
            now = _parse_date(answer["ResponseMetadata"]["HTTPHeaders"]["date"])
            return max(0.0, float((now - since).total_seconds()))
        except (KeyError, TypeError, ValueError) as error:
            raise Unavailable(
                UnknownReason.MALFORMED, f"{self.root}{key} came without Date or Last-Modified"
            ) from error

    # ---- descriptions of calls, for error messages -------------------------------------------------------------------

    def request(self, operation: str, key: str) -> ApiCall:
        """Return the description of a call on one object. It sends nothing."""
        # After a denial, the advice names the resource that the IAM policy should allow: a folder, not this one key.
        permission = permission_for(f"s3:{operation}", key)
        arn = object_arn(self.bucket, self.root, permission.place_of(key) if permission else key)
        return ApiCall(
            "s3", operation, f"s3://{self.bucket}/{self.root}{key}", arn, key, by_a_person=self.aws.by_a_person
        )

    def bucket_request(self, operation: str) -> ApiCall:
        """Return the description of a call on the bucket itself, such as a listing."""
        return ApiCall("s3", operation, f"bucket {self.bucket}", f"arn:aws:s3:::{self.bucket}")


def _check_size(text: str) -> None:
    """Raise ValueError if the document is larger than a reader accepts."""
    DOCUMENT.check(len(text.encode()))
