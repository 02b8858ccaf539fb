"""Stores the chunks of the log archive below `log/GENERATION/`.

A generation's chunks are numbered from 1, and each is written once. `chunk_format` defines their bytes.

Readers usually need the newest chunk, but S3 lists keys only in ascending order. So a key holds `LAST_NUMBER` minus the
chunk's number: chunk 1 of generation 2 is `log/000002/999999999998.zst`, and a listing begins with the newest chunk.
A key that does not match this scheme is ignored and never deleted.

A read returns `Damaged` for an invalid chunk, and `Archived` for one in a storage class that cannot be read at once.
Those are facts about the chunk. A failed request says nothing about the chunk, and raises `CallError`.
"""

import re
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress
from datetime import datetime
from functools import partial

from agent.aws.errors import AlreadyExists, InArchive, OutOfRange
from agent.aws.objects import Objects
from agent.bucket import chunk_format, snapshot_archive
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import Chunk, ChunkHeader, ListedChunk
from agent.model.etcd.members import Damaged, Missing
from agent.model.faults import CallError, Refused, try_read
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.model.limits import CHUNK, KIB

LOG = "log/"
LAST_NUMBER = 999_999_999_999
FOLDER = re.compile(r"log/(\d{6}|[1-9]\d{6,})/")  # only the spelling of `chunk_folder`: no zeros beyond six digits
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
        """Yield the generation's chunks, newest first. With `up_to`, begin at the chunk with that number."""
        folder = chunk_folder(generation)
        # Newer chunks sort first, so the listing starts after the key of the next newer chunk.
        after = "" if up_to is None else chunk_key(generation, up_to + 1)
        for stored in self._objects.listed(folder, after, page_size):
            match = NAME.fullmatch(stored.key.removeprefix(folder))
            if match is not None and int(match[1]) < LAST_NUMBER:  # `LAST_NUMBER` itself would be chunk 0
                yield ListedChunk(LAST_NUMBER - int(match[1]), stored.age_seconds, stored.stored_at)

    def header(
        self, generation: GenerationNumber, number: int, *, trust_404: bool = False
    ) -> ChunkHeader | Damaged | Archived | None:
        """Return the verified header, or None if there is no such chunk.

        A 404 is confirmed by a listing. `trust_404` saves that request, so None may then be wrong.
        """
        fetch = partial(self._stored, generation, number, chunk_format.HEADER_BYTES, trust_404=trust_404)
        read = partial(self._read, generation, number, fetch, chunk_format.decode_header)
        return self._objects.once(chunk_key(generation, number), ChunkHeader, read)

    def expect(self, generation: GenerationNumber, numbers: Sequence[int]) -> None:
        """Read these headers in parallel, if they are remembered. `header` meets any failure again, if it matters."""
        if self._objects.remembered is not None:
            read = partial(self.header, generation, trust_404=True)
            self._objects.in_parallel(lambda number: try_read(partial(read, number)), numbers)

    def chunks(self, generation: GenerationNumber, numbers: range) -> Generator[Chunk | Damaged | Archived]:
        """Yield these chunks in order, verified. The caller expects each to exist, so a missing one is Damaged."""
        # `_if_small` is the first stage of reading ahead, and `_chunk` the second: see `SMALL_READS`.
        with closing(_read_ahead(partial(self._if_small, generation), numbers, SMALL_READS)) as small:
            fetched = zip(numbers, small, strict=True)
            yield from _read_ahead(lambda numbered: self._chunk(generation, *numbered), fetched, PARALLEL_READS)

    def _if_small(self, generation: GenerationNumber, number: int) -> bytes | None:
        """Return a small chunk as it is stored. Return None for a large one, or after any failure.

        After a None, `_chunk` reads the chunk again. So a false 404 or a suppressed error does no harm here.
        """
        with suppress(CallError):
            stored = self._stored(generation, number, SMALL_BYTES, trust_404=True)
            if stored is not None and len(stored) < SMALL_BYTES:  # a full range may be only the chunk's beginning
                return stored
        return None

    def _chunk(self, generation: GenerationNumber, number: int, fetched: bytes | None) -> Chunk | Damaged | Archived:
        """Return the decoded chunk. `fetched` has its stored bytes from the first stage. If it is None, read them."""
        chunk = self._read(generation, number, lambda: fetched or self._stored(generation, number), chunk_format.decode)
        return Missing(f"{self._url(generation, number)} is missing") if chunk is None else chunk

    def _stored(
        self, generation: GenerationNumber, number: int, first_bytes: int | None = None, *, trust_404: bool = False
    ) -> bytes | None:
        """Return the stored bytes, or only the `first_bytes` of them. Return None if there is no such chunk."""
        answer = self._objects.get_from_s3(chunk_key(generation, number), CHUNK, first_bytes, trust_404=trust_404)
        return None if answer is None else bytes(answer["Body"])

    def _read[T: (Chunk, ChunkHeader)](
        self, generation: GenerationNumber, number: int, fetch: Callable[[], bytes | None], decode: Callable[[bytes], T]
    ) -> T | Damaged | Archived | None:
        """Return the decoded chunk or header.

        Otherwise return None if it is absent, Damaged if it is invalid or misplaced, or Archived if S3 has archived it.
        """
        url = self._url(generation, number)
        try:
            stored = fetch()
            decoded = None if stored is None else decode(stored)
        except (ValueError, OutOfRange) as error:  # OutOfRange: the object is empty, so it has no first bytes
            return Damaged(f"{url} is damaged: {error}")
        except InArchive:
            # Ask S3 for the object's state, which the error does not give.
            archived = snapshot_archive.state_of(self._objects, chunk_key(generation, number))
            if archived is None:
                raise  # HeadObject has failed, or says that the chunk can be read by now
            return archived

        # An intact chunk under another chunk's key, as after a wrong copy, must not pass for that chunk.
        header = decoded.header if isinstance(decoded, Chunk) else decoded
        if header is not None and (header.generation, header.number) != (generation, number):
            return Damaged(f"{url} says that it is {header}")

        return decoded

    def _url(self, generation: GenerationNumber, number: int) -> str:
        return f"s3://{self._objects.bucket}/{self._objects.root}{chunk_key(generation, number)}"

    def put(self, chunk: Chunk) -> bool:
        """Write the chunk, unless its number exists. Return whether S3 has confirmed the write.

        After False, the stored chunk may be another agent's, or this very one, from an attempt whose reply was lost.
        """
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


def _read_ahead[Item, Result](read: Callable[[Item], Result], items: Iterable[Item], most: int) -> Generator[Result]:
    """Yield the result of `read` for each item, in order, with up to `most` reads running ahead."""
    with ThreadPoolExecutor(most, "chunks") as pool:
        pending: deque[Future[Result]] = deque()
        for begun, item in enumerate(items):  # `begun` counts the reads before this one
            pending.append(pool.submit(read, item))
            # The number of reads ahead begins at `PARALLEL_READS`, and grows by one with every third item, up to
            # `most`. So a short run opens few connections.
            if len(pending) > min(most, PARALLEL_READS + begun // 3):
                yield pending.popleft().result()
        while pending:
            yield pending.popleft().result()
