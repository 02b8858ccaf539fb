"""Hashes and compresses an etcd snapshot as a stream, without holding it in memory. Makes no network calls.

A snapshot is etcd's database followed by a *trailer*: the database's sha256. boto3's transfer manager reads the stream
as a file, and uploads it. If the trailer is missing or wrong, `read` raises before it returns the last bytes. So a
damaged snapshot's upload is never completed.
"""

import base64
import zlib
from collections import deque
from collections.abc import Callable, Iterable
from compression.zstd import CompressionParameter, ZstdCompressor
from dataclasses import dataclass

from agent.etcd.files.snapshot_digest import SnapshotDigest
from agent.model.faults import CallError, Unavailable, Unusable
from agent.model.known import UnknownReason

LEVEL = 1
"""The zstd level.

Level 1 takes 0.6 s for each GB of random values, and 1.8 s for JSON. Level 3 takes 50% longer, and saves a few percent.
"""

REPORTED_EVERY_BYTES = 1 << 20

OnBytes = Callable[[int], None]
"""A progress callback with the uncompressed bytes so far. Called about once per MiB, from any thread."""


@dataclass(frozen=True, slots=True)
class Uploaded:
    """The sizes and the digest that a manifest records."""

    size_bytes: int  # uncompressed, with etcd's trailer
    sha256: str  # of the database without the trailer, in hex
    stored_bytes: int  # compressed, as the bucket has it


class MultipartChecksum:
    """The checksum that S3 computes for an object uploaded in parts of `part_bytes`.

    It is the CRC32 of the parts' concatenated CRC32s (S3 Developer Guide, "Checking object integrity"). An object
    smaller than one part is uploaded in one request and has a plain CRC32.
    """

    def __init__(self, part_bytes: int) -> None:
        self._part_bytes = part_bytes
        self._parts: list[int] = []  # the CRC32 of each part; the last one is still growing
        self.size_bytes = 0

    def update(self, data: bytes) -> None:
        view = memoryview(data)
        while view:
            room = self._part_bytes - self.size_bytes % self._part_bytes
            if room == self._part_bytes:  # a new part begins
                self._parts.append(0)
            self._parts[-1] = zlib.crc32(view[:room], self._parts[-1])
            self.size_bytes += len(view[:room])
            view = view[room:]

    @property
    def checksum(self) -> str:
        """The checksum in base64, without the `-N` part count that S3 appends."""
        part_sums = [part.to_bytes(4, "big") for part in self._parts]
        # The transfer manager uses parts from a size of `part_bytes` on, so exactly one full part is multipart too.
        is_one_request = 0 < self.size_bytes < self._part_bytes
        whole = part_sums[0] if is_one_request else zlib.crc32(b"".join(part_sums)).to_bytes(4, "big")
        return base64.b64encode(whole).decode()


def _truncated(size_bytes: int) -> CallError:
    """Return the error for a truncated stream. Another attempt may succeed."""
    return Unavailable(UnknownReason.FAILED, f"the snapshot's stream broke off after {size_bytes} bytes")


def _new_compressor(threads: int) -> ZstdCompressor:
    # Python uses the libzstd of its build. One without threads, as a laptop may have, refuses any number but 0.
    _, most_threads = CompressionParameter.nb_workers.bounds()
    return ZstdCompressor(
        options={
            CompressionParameter.compression_level: LEVEL,
            CompressionParameter.checksum_flag: True,
            CompressionParameter.nb_workers: min(threads, most_threads),
        }
    )


class CompressedSnapshot:
    """A snapshot's pieces as a readable zstd file. Not seekable, and read by one thread.

    `blobs`, the *source*, are the uncompressed pieces. `part_bytes` must be the upload's part size, because S3's
    checksum depends on it. `cut_short` builds the error for a source that ends without etcd's trailer, from the number
    of bytes read. `threads` is the number of further threads that compress; with 0, the reading thread does that.
    """

    def __init__(
        self,
        blobs: Iterable[bytes],
        part_bytes: int,
        on_bytes: OnBytes = lambda _: None,
        cut_short: Callable[[int], CallError] = _truncated,
        threads: int = 0,
    ) -> None:
        self._blobs = iter(blobs)
        self._on_bytes = on_bytes
        self._cut_short = cut_short
        self._compressor = _new_compressor(threads)

        self._ready: deque[bytes] = deque()  # compressed, and not yet read
        self._ready_bytes = 0
        self._ended = False  # the source has ended, and its digest matched
        self._reported = 0  # the last value that `on_bytes` was given

        self.plain = SnapshotDigest()  # the digest of the uncompressed bytes so far
        self.stored = MultipartChecksum(part_bytes)  # the checksum of the compressed bytes that were read so far
        # Asked before each read from the source, so that a failed upload stops consuming it. The uploader sets it.
        self.cancelled: Callable[[], bool] = lambda: False

    def read(self, size: int = -1) -> bytes:
        """Return exactly `size` bytes, or fewer at the end. A negative `size` reads everything that is left.

        Raise the source's error, `Unavailable` if the source is truncated, or `Refused` if etcd's digest is wrong.
        """
        while not self._ended and (size < 0 or self._ready_bytes < size):
            self._compress_next()
        data = self._take_buffered(self._ready_bytes if size < 0 else size)
        self.stored.update(data)
        return data

    def close(self) -> None:
        """Free the compressor's threads and memory. The transfer manager's reference cycles keep this object alive."""
        del self._compressor

    @property
    def passed(self) -> Uploaded | None:
        """The sizes and digest of all that has passed through the stream, or None until it is read to the end."""
        if not self._ended or self._ready:
            return None
        return Uploaded(self.plain.size_bytes, self.plain.sha256, self.stored.size_bytes)

    def _compress_next(self) -> None:
        """Take one piece from the source, hash it, and buffer its compressed bytes."""
        if self.cancelled():
            raise Unavailable(UnknownReason.FAILED, "the upload failed")

        blob = next(self._blobs, None)
        if blob is None:
            self._end()
            return

        self.plain.update(blob)
        self._buffer(self._compressor.compress(blob))
        if self.plain.size_bytes - self._reported >= REPORTED_EVERY_BYTES:
            self._report()

    def _end(self) -> None:
        """Verify the source, which has ended. Only then release the last compressed bytes."""
        check(self.plain, self._cut_short)
        self._buffer(self._compressor.flush())
        self._ended = True
        self._report()

    def _report(self) -> None:
        self._reported = self.plain.size_bytes
        self._on_bytes(self._reported)

    def _buffer(self, data: bytes) -> None:
        if data:
            self._ready.append(data)
            self._ready_bytes += len(data)

    def _take_buffered(self, size: int) -> bytes:
        """Remove up to `size` bytes from the buffer, and return them."""
        pieces = []
        while size > 0 and self._ready:
            piece = self._ready.popleft()
            if len(piece) > size:
                self._ready.appendleft(piece[size:])
                piece = piece[:size]
            pieces.append(piece)
            size -= len(piece)
            self._ready_bytes -= len(piece)
        return b"".join(pieces)


def check(digest: SnapshotDigest, cut_short: Callable[[int], CallError]) -> None:
    """Verify a stream that has ended. Raise `cut_short`'s error if etcd's trailer is missing, `Unusable` if wrong."""
    if not digest.has_trailer:
        raise cut_short(digest.size_bytes)
    if not digest.agrees:
        message = f"etcd's trailing sha256 does not match the {digest.size_bytes} bytes before it"
        hint = "the member's database or the transfer is corrupt: take the snapshot from another member"
        raise Unusable(f"{message}; {hint}")
