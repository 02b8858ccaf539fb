"""Reads an S3 object as a stream. Ranges are fetched in parallel and returned in order; only a few are in memory.

`agent.bucket.snapshot_store` downloads snapshots this way. It makes a `Source`, asks it for the object's size and ETag,
and passes both to `open_stream`, which yields a file-like `ReadAhead`.

- All ranges come from the same version of the object: each request carries that ETag (`If-Match`).
- The client retries a failed request (`Aws.bulk_s3`), but not a body that ends early. This module requests such a range
  again, at most twice.
- There is no overall time limit, only an idle timeout.
- IAM: s3:GetObject, and kms:Decrypt if the bucket uses a KMS key.
"""

import re
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from operator import call
from typing import Any

from botocore.exceptions import BotoCoreError
from tenacity import Retrying, retry_if_exception_type, stop_after_attempt
from urllib3.exceptions import HTTPError

from agent.aws.errors import AlreadyExists, ApiCall, OutOfRange, translate_error, translating_errors
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason

CONTENT_RANGE = re.compile(r"bytes \d+-\d+/(\d+)")


class TruncatedBody(Unavailable):
    """The response body ended early."""


RETRY_TRUNCATED = Retrying(retry=retry_if_exception_type(TruncatedBody), stop=stop_after_attempt(3), reraise=True)


@dataclass(frozen=True, slots=True)
class Source:
    """An S3 object and the client that reads it."""

    client: Any  # the boto3 client from `Aws.bulk_s3`
    request: ApiCall  # describes the read in error messages
    bucket: str
    key: str  # the full key in the bucket
    version: str | None = None  # None: the current one
    # Each request is passed to this function, which runs it. With `Objects.confirming_absence`, a 404 counts only if a
    # listing lacks the object too. The default, `operator.call`, just runs the request, and so trusts a 404.
    confirming_absence: Callable[[Callable[[], Any]], Any] = call

    def _get(self, **more: str) -> Any:
        """Send one GetObject with these further parameters. Return the response, whose body is still unread."""
        version = {"VersionId": self.version} if self.version else {}

        def read() -> Any:
            with translating_errors(self.request):
                return self.client.get_object(Bucket=self.bucket, Key=self.key, **version, **more)

        return self.confirming_absence(read)

    def size_and_etag(self) -> tuple[int, str]:
        """Return the object's size in bytes and its ETag. Raise `NotFound` (a `Refused`) if it does not exist."""
        # A read of the first byte gives both: its Content-Range, such as `bytes 0-0/5000`, ends in the object's size.
        try:
            answer = self._get(Range="bytes=0-0")
        except OutOfRange:  # only an empty object has no first byte
            return 0, ""

        with translating_errors(self.request):
            answer["Body"].read()
        match = CONTENT_RANGE.fullmatch(answer.get("ContentRange", ""))
        if match is None or not answer.get("ETag"):
            message = f"{self.request}: the answer has no Content-Range or no ETag: is this S3?"
            raise Unavailable(UnknownReason.MALFORMED, message)
        return int(match[1]), str(answer["ETag"])

    def range(self, begin: int, end: int, etag: str) -> bytes:
        """Return the bytes from `begin` to `end` (exclusive) of the version with this ETag."""
        try:
            return RETRY_TRUNCATED.copy()(self._range, begin, end, etag)
        except (AlreadyExists, OutOfRange) as error:
            # The object has another ETag by now (the 412 of `If-Match` is raised as AlreadyExists), or has become
            # shorter. Neither shows that it is damaged, so raise an error after which the caller may begin again.
            raise Unavailable(
                UnknownReason.FAILED, f"{self.request}: the object was replaced while it was read"
            ) from error

    def _range(self, begin: int, end: int, etag: str) -> bytes:
        """Make one attempt to read the range. Raise `TruncatedBody` if its body breaks off or has another length."""
        answer = self._get(Range=f"bytes={begin}-{end - 1}", IfMatch=etag)
        try:
            body: bytes = answer["Body"].read()
        except (BotoCoreError, HTTPError) as error:
            failure = translate_error(error, self.request)
            assert isinstance(failure, Unavailable)  # S3 has accepted the request, so this cannot be a refusal
            raise TruncatedBody(failure.unknown.why, str(failure)) from error
        if len(body) != end - begin:
            raise TruncatedBody(UnknownReason.MALFORMED, f"{self.request}: received {len(body)} of {end - begin} bytes")
        return body


class ReadAhead:
    """A file-like object that one thread reads once, in order.

    `fetch` returns the bytes between two offsets. Up to `ahead` ranges of `step` bytes are fetched in advance.
    """

    def __init__(self, pool: ThreadPoolExecutor, fetch: Callable[[int, int], bytes], size: int, step: int, ahead: int):
        self._pool = pool
        self._fetch = fetch
        self._size = size
        self._step = step
        self._requested_to = 0  # the offset at which the next request begins
        self._pending: deque[Future[bytes]] = deque()  # the requested ranges that follow `_current`, in order
        self._current = memoryview(b"")  # what is left of the range that is being read
        for _ in range(ahead):
            self._request_next()

    def _request_next(self) -> None:
        if self._requested_to < self._size:
            begin, self._requested_to = self._requested_to, min(self._requested_to + self._step, self._size)
            self._pending.append(self._pool.submit(self._fetch, begin, self._requested_to))

    def peek(self, size: int) -> bytes:
        """Return up to `size` bytes of the current range without consuming them."""
        self._advance_if_used_up()
        return bytes(self._current[:size])

    def _advance_if_used_up(self) -> None:
        """Wait for the next range, if the current one has been read to its end."""
        if not self._current and self._pending:
            self._current = memoryview(self._pending.popleft().result())
            self._request_next()

    def read(self, size: int = -1) -> bytes:
        """Return up to `size` bytes (negative: the rest of the current range). Empty only at the end of the object."""
        self._advance_if_used_up()
        taken = self._current if size < 0 else self._current[:size]
        self._current = self._current[len(taken) :]
        return bytes(taken)


@contextmanager
def open_stream(source: Source, size: int, etag: str, step: int, ahead: int) -> Iterator[ReadAhead]:
    """Open the stream, with `ahead` ranges of `step` bytes in flight or buffered. No request outlives the block."""
    with ThreadPoolExecutor(ahead, "ranges") as pool:
        try:
            yield ReadAhead(pool, lambda begin, end: source.range(begin, end, etag), size, step, ahead)
        finally:
            # Cancel the ranges that have not begun. The end of the outer `with` then waits for those in flight.
            pool.shutdown(wait=False, cancel_futures=True)
