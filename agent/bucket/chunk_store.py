"""Stores the chunks of the log archive below `log/GENERATION/`.

S3 lists keys only in ascending order. So a key holds `LAST_NUMBER` minus the chunk's number, and a listing begins with
the newest chunk. A key that does not match this scheme is ignored and never deleted.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress
from datetime import datetime
from functools import partial
from typing import TypeVar

from agent.aws.errors import AlreadyExists, InArchive, OutOfRange
from agent.aws.objects import Objects
from agent.bucket import chunk_format, snapshot_archive
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import Chunk, ChunkHeader, ListedChunk
from agent.model.etcd.members import Damaged
from agent.model.faults import CallError, Refused
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.model.limits import CHUNK, KIB

T = TypeVar("T", Chunk, ChunkHeader)
Item = TypeVar("Item")
Result = TypeVar("Result")

LOG = "log/"
LAST_NUMBER = 999_999_999_999
FOLDER = re.compile(r"log/(\d{6}|[1-9]\d{6,})/")
NAME = re.compile(r"(\d{12})\.zst")

# A replay reads chunks ahead in two stages. Most chunks are small, so their rate depends on S3's latency, and needs
# many requests at once. But the same number of large or unpacked chunks could fill the memory.
SMALL_READS = 56
"""The first stage: so many chunks are fetched ahead, and stay compressed."""

SMALL_BYTES = 256 * KIB
"""The first stage fetches at most this much of a chunk. So it holds at most 14 MiB, whatever the archive has."""

PARALLEL_READS = 6
"""The second stage: so many chunks of any size are unpacked ahead. A large one is first fetched in full."""


def chunk_folder(generation: GenerationNumber) -> str:
    return f"{LOG}{generation:06d}/"


def chunk_name(number: int) -> str:
    return f"{LAST_NUMBER - number:012d}.zst"


def chunk_key(generation: GenerationNumber, number: int) -> str:
    return chunk_folder(generation) + chunk_name(number)


class S3ChunkStore:
    """`agent.interfaces.ChunkStore` on S3. Thread-safe."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects

    def now(self) -> datetime:
        return self._objects.now()

    def generations(self) -> Sequence[GenerationNumber]:
        matches = (FOLDER.fullmatch(folder) for folder in self._objects.folders(LOG))
        return [GenerationNumber(int(match[1])) for match in matches if match is not None]

    def listed(
        self, generation: GenerationNumber, up_to: int | None = None, page_size: int = 1000
    ) -> Iterator[ListedChunk]:
        folder = chunk_folder(generation)
        after = "" if up_to is None else chunk_key(generation, up_to + 1)
        for stored in self._objects.listed(folder, after, page_size):
            match = NAME.fullmatch(stored.key.removeprefix(folder))
            if match is not None and int(match[1]) < LAST_NUMBER:  # `LAST_NUMBER` itself would be chunk 0
                yield ListedChunk(LAST_NUMBER - int(match[1]), stored.age_seconds, stored.stored_at)

    def header(
        self, generation: GenerationNumber, number: int, *, trust_404: bool = False
    ) -> ChunkHeader | Damaged | Archived | None:
        fetch = partial(self._stored, generation, number, chunk_format.HEADER_BYTES, trust_404=trust_404)
        return self._read(generation, number, fetch, chunk_format.decode_header)

    def chunks(self, generation: GenerationNumber, numbers: range) -> Generator[Chunk | Damaged | Archived, None, None]:
        with closing(_read_ahead(partial(self._if_small, generation), numbers, SMALL_READS)) as small:
            fetched = zip(numbers, small, strict=True)
            yield from _read_ahead(lambda numbered: self._chunk(generation, *numbered), fetched, PARALLEL_READS)

    def _if_small(self, generation: GenerationNumber, number: int) -> bytes | None:
        """Return a small chunk as it is stored. Return None for a large one or after any failure: `_chunk` reads it."""
        with suppress(CallError):
            # A false 404 does no harm here, so it need not be confirmed by a listing.
            stored = self._stored(generation, number, SMALL_BYTES, trust_404=True)
            if stored is not None and len(stored) < SMALL_BYTES:
                return stored
        return None

    def _chunk(self, generation: GenerationNumber, number: int, fetched: bytes | None) -> Chunk | Damaged | Archived:
        """Return the decoded chunk. `fetched` is what `_if_small` has returned for it."""
        chunk = self._read(generation, number, lambda: fetched or self._stored(generation, number), chunk_format.decode)
        return Damaged(f"{self._url(generation, number)} is missing") if chunk is None else chunk

    def _stored(
        self, generation: GenerationNumber, number: int, first_bytes: int | None = None, *, trust_404: bool = False
    ) -> bytes | None:
        """Return the stored bytes, or None if there is no such chunk. `Objects.get` explains `trust_404`."""
        answer = self._objects.get_from_s3(chunk_key(generation, number), CHUNK, first_bytes, trust_404=trust_404)
        return None if answer is None else bytes(answer["Body"])

    def _read(
        self, generation: GenerationNumber, number: int, fetch: Callable[[], bytes | None], decode: Callable[[bytes], T]
    ) -> T | Damaged | Archived | None:
        """Return the decoded chunk or header.

        Otherwise return None if it is absent, Damaged if it is invalid or misplaced, or Archived if S3 has archived it.
        """
        url = self._url(generation, number)
        try:
            stored = fetch()
            decoded = None if stored is None else decode(stored)
        except (ValueError, OutOfRange) as error:
            return Damaged(f"{url} is damaged: {error}")
        except InArchive:
            archived = snapshot_archive.state_of(self._objects, chunk_key(generation, number))
            if archived is None:
                raise  # HeadObject has failed, or says that the chunk can be read by now
            return archived

        header = decoded.header if isinstance(decoded, Chunk) else decoded
        if header is not None and (header.generation, header.number) != (generation, number):
            return Damaged(f"{url} says that it is {header}")

        return decoded

    def _url(self, generation: GenerationNumber, number: int) -> str:
        return f"s3://{self._objects.bucket}/{self._objects.root}{chunk_key(generation, number)}"

    def put(self, chunk: Chunk) -> bool:
        try:
            body = chunk_format.encode(chunk)
        except ValueError as error:
            raise Refused(f"{chunk.header} is {error}", UnknownReason.OURS) from error
        key = chunk_key(chunk.header.generation, chunk.header.number)
        try:
            self._objects.put_bytes(key, body, "application/zstd", once=True)
        except AlreadyExists:
            return False
        return True

    def delete(self, generation: GenerationNumber, numbers: Sequence[int]) -> None:
        self._objects.delete_all([chunk_key(generation, number) for number in numbers])


class RememberingChunkStore(S3ChunkStore):
    """Reads each intact header only once. It is for `give-back`, whose many searches all begin with the same chunks."""

    def __init__(self, objects: Objects) -> None:
        super().__init__(objects)
        self._headers: dict[tuple[GenerationNumber, int], ChunkHeader] = {}

    def header(
        self, generation: GenerationNumber, number: int, *, trust_404: bool = False
    ) -> ChunkHeader | Damaged | Archived | None:
        answer = self._headers.get((generation, number)) or super().header(generation, number, trust_404=trust_404)
        if isinstance(answer, ChunkHeader):
            self._headers[generation, number] = answer
        return answer


def _read_ahead(read: Callable[[Item], Result], items: Iterable[Item], most: int) -> Generator[Result, None, None]:
    """Yield the result of `read` for each item, in order, with up to `most` reads running ahead."""
    with ThreadPoolExecutor(most, "chunks") as pool:
        pending: deque[Future[Result]] = deque()
        for begun, item in enumerate(items):
            pending.append(pool.submit(read, item))
            # The number of reads ahead begins at `PARALLEL_READS`, and grows by one with every third item, up to
            # `most`. So a short run opens few connections.
            if len(pending) > min(most, PARALLEL_READS + begun // 3):
                yield pending.popleft().result()
        while pending:
            yield pending.popleft().result()
