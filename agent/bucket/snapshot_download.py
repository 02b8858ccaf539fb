"""The steps of a snapshot's download, which `snapshot_store` chains: decompress, verify, and write to a file.

A snapshot is etcd's database followed by a *trailer*: the database's sha256. It passes through these steps as an
iterator of pieces, so it is never whole in memory.

- The data is checked against the manifest (size, sha256) and etcd's trailer. That shows only that it is what
  was uploaded: `snapshot_damage` looks inside.
- The file is either complete or absent. It is named `NAME.partial` until all checks pass. If a file of that name
  is there, the download writes only the blocks that differ from it. The checks cover the kept blocks too.
- A new file is not synced, so it may not survive a power loss. `disk.put_in_place` syncs the data restored from it.
- A permanently invalid snapshot raises `Unusable`, a kind of `Refused`. In its message, `what` names the snapshot, and
  `hint` says what to do.
"""

import gzip
import os
import zlib
from collections.abc import Callable, Iterator
from compression import zstd
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from io import BufferedReader
from pathlib import Path
from typing import IO, Any, cast

from agent.aws.read_ahead import ReadAhead
from agent.bucket import zstd_frames
from agent.bucket.snapshot_stream import OnBytes, Uploaded
from agent.etcd.files.snapshot_digest import SECTOR, TRAILER_BYTES, SnapshotDigest
from agent.model.commands import advised
from agent.model.faults import Refused, Unavailable, Unusable
from agent.model.known import UnknownReason
from agent.model.limits import ZSTD_WINDOW
from agent.system import durable_files
from agent.system.overwriting import Overwriter

PIECE_BYTES = 1 << 20
GZIP = b"\x1f\x8b"  # the first bytes of that format
ZSTD_OPTIONS: dict[int, int] = {zstd.DecompressionParameter.window_log_max: ZSTD_WINDOW.most.bit_length() - 1}
FILE_HINT = "copy the file again, or use another one"

Write = Callable[[bytes], None]
"""A function that writes the next piece to a file, or raises OSError."""


class InvalidSnapshot(Unusable):
    """The error for an object or a file that is permanently invalid."""

    def __init__(self, what: str, why: str, hint: str = "") -> None:
        hint = hint or f"restore an older one ({advised('snapshot', 'list')})"
        super().__init__(f"{what}: {why}; {hint}")
        self.fault = why


class Discarded(Refused):
    """The error of a download whose file was deleted, as when a member joins and so needs no source snapshot."""


def unpacked(source: ReadAhead | BufferedReader, what: str, hint: str = "") -> Iterator[bytes]:
    """Decompress a zstd stream into pieces of at most 1 MiB. Raise `Unusable` if it is not valid zstd."""
    with _refusing_corrupt_data(what, hint), zstd.ZstdFile(cast(IO[bytes], source), options=ZSTD_OPTIONS) as plain:
        yield from _pieces(plain)


def unpacked_by_magic(source: ReadAhead | BufferedReader, what: str) -> Iterator[bytes]:
    """Decompress an operator's file, which may be zstd, gzip or uncompressed. The first bytes determine the format."""
    first = source.peek(zstd_frames.HEADER_BYTES)
    if first.startswith(zstd_frames.MAGIC):
        _refuse_long_window(first, what)
        yield from unpacked(source, what, FILE_HINT)
    elif first.startswith(GZIP):
        with (
            _refusing_corrupt_data(what, FILE_HINT),
            gzip.GzipFile(fileobj=cast(IO[bytes], source), mode="rb") as plain,
        ):
            yield from _pieces(plain)
    else:
        yield from _pieces(source)


def _refuse_long_window(header: bytes, what: str) -> None:
    """Refuse an intact file from `zstd --long`. Unpacking it could take 2 GiB of memory from an etcd beside it."""
    with _refusing_corrupt_data(what, FILE_HINT):
        window_bytes = zstd_frames.window_bytes(header)
    if window_bytes > ZSTD_WINDOW.most:
        hint = "unpack it with `zstd -d --long=31`, and name the result"
        raise Refused(f"{what} is {ZSTD_WINDOW.exceeded()}: {hint}", UnknownReason.MALFORMED)


@contextmanager
def _refusing_corrupt_data(what: str, hint: str) -> Iterator[None]:
    """Turn an error of decompression into `Unusable`, or into `Unavailable` if memory ran out."""
    try:
        yield
    except (zstd.ZstdError, gzip.BadGzipFile, zlib.error, EOFError) as error:
        # A lack of memory is no proof of bad data, and must not get the snapshot marked as bad.
        if zstd_frames.lacks_memory(error):
            raise Unavailable(UnknownReason.OURS, f"{what}: {error}") from error
        raise InvalidSnapshot(what, f"it cannot be unpacked ({error})", hint) from error


def _pieces(plain: Any) -> Iterator[bytes]:
    while piece := plain.read(PIECE_BYTES):
        yield piece


def verified(pieces: Iterator[bytes], wanted: Uploaded, what: str, on_bytes: OnBytes) -> Iterator[bytes]:
    """Yield the pieces. Raise `Unusable` unless they match `wanted`, the manifest's values, and etcd's trailer.

    Most checks are possible only after the last piece. So the caller must read to the end before it trusts any piece.
    """
    digest = SnapshotDigest()
    for piece in pieces:
        digest.update(piece)
        # Stop at once, so that data which unpacks to far too much cannot fill the disk.
        if digest.size_bytes > wanted.size_bytes:
            raise InvalidSnapshot(what, f"it unpacks to more than the {wanted.size_bytes} bytes of its manifest")
        yield piece
        on_bytes(digest.size_bytes)

    if digest.size_bytes != wanted.size_bytes:
        raise InvalidSnapshot(what, f"it unpacks to {digest.size_bytes} bytes; its manifest says {wanted.size_bytes}")
    if digest.sha256 != wanted.sha256:
        raise InvalidSnapshot(what, f"its sha256 is {digest.sha256}; its manifest says {wanted.sha256}")
    if not (digest.has_trailer and digest.agrees):
        raise InvalidSnapshot(what, "etcd's trailing sha256 does not match the database")


def counted(pieces: Iterator[bytes], digest: SnapshotDigest, on_bytes: OnBytes) -> Iterator[bytes]:
    """Yield the pieces of a file without a manifest, and report progress. The caller checks `digest` at the end."""
    for piece in pieces:
        digest.update(piece)
        yield piece
        on_bytes(digest.size_bytes)


def no_trailer(what: str) -> Callable[[int], Refused]:
    """Return a function that builds the error for an operator's file without etcd's trailer, from the file's size.

    It is passed as `cut_short` to `snapshot_stream`. Such a file need not be truncated: a member's database has no
    trailer either. `recover` can import one, but only through a local copy, and it streams a file only if TMPDIR has no
    room for that copy. So the hint asks for room.
    """
    hint = "a member/snap/db file has no digest, so checking it needs twice its size in TMPDIR"
    return lambda size: InvalidSnapshot(
        what, f"its {size} bytes do not end in etcd's digest (size % {SECTOR} must be {TRAILER_BYTES})", hint
    )


def partial_of(path: Path) -> Path:
    """Return the name that a download to `path` has until all checks pass."""
    return path.with_name(f"{path.name}.partial")


@contextmanager
def atomic_file(path: Path, check: Callable[[Path], None]) -> Iterator[Write]:
    """Provide a function that writes a temporary file. Rename that to `path` if the block and then `check` succeed.

    A temporary file that is already there is *patched*: only the blocks that differ are written. If it is deleted
    meanwhile, the next write or the rename raises `Discarded`.
    """
    partial = partial_of(path)
    flags = os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
    is_patched = False
    overwriter = Overwriter()

    def write(piece: bytes) -> None:
        partial.stat()  # an open file could still be written after its deletion
        overwriter.write(file, piece)

    try:
        with (
            durable_files.refusing(f"writing {path}"),
            os.fdopen(os.open(partial, flags, 0o600), "r+b", buffering=0) as file,
            _noticing_deletion(partial),
        ):
            is_patched = os.fstat(file.fileno()).st_size > 0
            yield write
            file.truncate(overwriter.size_bytes)
            file.close()  # some filesystems report a failed write only now

            # The kept blocks were read from memory, and only a sync shows that they have reached the disk. A new file
            # is synced later, while a replay or a restore works on it.
            with durable_files.syncing_meanwhile(partial) if is_patched else nullcontext():
                check(partial)
            partial.rename(path)
    except BaseException as error:
        # After a failure of S3, the next try can still patch the file.
        if not (is_patched and isinstance(error, Unavailable)):
            with suppress(OSError):
                partial.unlink(missing_ok=True)
        raise


@contextmanager
def _noticing_deletion(partial: Path) -> Iterator[None]:
    try:
        yield
    except FileNotFoundError as error:
        if partial.exists():
            raise
        raise Discarded(f"{partial} was deleted during its download", UnknownReason.OURS) from error


def write_all(write: Write, pieces: Iterator[bytes]) -> None:
    """Write each piece while the next one is decompressed. Both steps release the GIL."""
    with ThreadPoolExecutor(1, "writing") as pool:
        writing: Future[None] | None = None
        for piece in pieces:
            if writing is not None:
                writing.result()  # raises a failed write's error, and keeps pieces from piling up in memory
            writing = pool.submit(write, piece)
        if writing is not None:
            writing.result()
