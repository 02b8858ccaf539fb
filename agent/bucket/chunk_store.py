"""Stores the chunks of the log archive below `log/GENERATION/`.

S3 lists keys only in ascending order. So a key holds `LAST_NUMBER` minus the chunk's number, and a listing begins with
the newest chunk. A key that does not match this scheme is ignored and never deleted.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import datetime
from typing import TypeVar

from agent.aws.errors import AlreadyExists, InArchive, OutOfRange
from agent.aws.objects import Objects
from agent.bucket import chunk_format, snapshot_archive
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import Chunk, ChunkHeader, ListedChunk
from agent.model.etcd.members import Damaged
from agent.model.faults import Refused
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.model.limits import CHUNK

T = TypeVar("T", Chunk, ChunkHeader)

LOG = "log/"
LAST_NUMBER = 999_999_999_999
FOLDER = re.compile(r"log/(\d{6}|[1-9]\d{6,})/")
NAME = re.compile(r"(\d{12})\.zst")
PARALLEL_READS = 6


def chunk_folder(generation: GenerationNumber) -> str:
    return f"{LOG}{generation:06d}/"


def chunk_key(generation: GenerationNumber, number: int) -> str:
    return f"{chunk_folder(generation)}{LAST_NUMBER - number:012d}.zst"


class S3ChunkStore:
    """`agent.interfaces.ChunkStore` on S3. Thread-safe."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects

    def now(self) -> datetime:
        return self._objects.now()

    def generations(self) -> Sequence[GenerationNumber]:
        found = (FOLDER.fullmatch(each) for each in self._objects.folders(LOG))
        return [GenerationNumber(int(match[1])) for match in found if match is not None]

    def listed(
        self, generation: GenerationNumber, up_to: int | None = None, page_size: int = 1000
    ) -> Iterator[ListedChunk]:
        folder = chunk_folder(generation)
        after = "" if up_to is None else chunk_key(generation, up_to + 1)
        for each in self._objects.listed(folder, after, page_size):
            match = NAME.fullmatch(each.key.removeprefix(folder))
            if match is not None and int(match[1]) < LAST_NUMBER:
                yield ListedChunk(LAST_NUMBER - int(match[1]), each.age_seconds, each.stored_at)

    def header(
        self, generation: GenerationNumber, number: int, *, trust_404: bool = False
    ) -> ChunkHeader | Damaged | Archived | None:
        return self._read(generation, number, chunk_format.decode_header, chunk_format.HEADER_BYTES, trust_404)

    def chunks(self, generation: GenerationNumber, numbers: range) -> Generator[Chunk | Damaged | Archived, None, None]:
        with ThreadPoolExecutor(PARALLEL_READS, "chunks") as pool:
            pending: deque[Future[Chunk | Damaged | Archived]] = deque()
            for number in numbers:
                pending.append(pool.submit(self._chunk, generation, number))
                if len(pending) > PARALLEL_READS:
                    yield pending.popleft().result()
            while pending:
                yield pending.popleft().result()

    def _chunk(self, generation: GenerationNumber, number: int) -> Chunk | Damaged | Archived:
        found = self._read(generation, number, chunk_format.decode, None)
        return Damaged(f"{self._url(generation, number)} is missing") if found is None else found

    def _read(
        self,
        generation: GenerationNumber,
        number: int,
        decode: Callable[[bytes], T],
        first_bytes: int | None,
        trust_404: bool = False,
    ) -> T | Damaged | Archived | None:
        """Return the decoded chunk or header, None if it is absent, or Damaged if it is invalid or misplaced."""
        url = self._url(generation, number)
        try:
            answer = self._objects.get_from_s3(chunk_key(generation, number), CHUNK, first_bytes, trust_404=trust_404)
            found = None if answer is None else decode(answer["Body"])
        except (ValueError, OutOfRange) as error:
            return Damaged(f"{url} is damaged: {error}")
        except InArchive:
            archived = snapshot_archive.state_of(self._objects, chunk_key(generation, number))
            if archived is None:
                raise
            return archived
        header = found.header if isinstance(found, Chunk) else found
        if header is not None and (header.generation, header.number) != (generation, number):
            return Damaged(f"{url} says that it is {header}")
        return found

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
        self._objects.delete_all([chunk_key(generation, each) for each in numbers])
