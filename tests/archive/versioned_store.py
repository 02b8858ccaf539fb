"""An archive of any length in a versioned bucket, which counts the delete markers that each listing crosses."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import ChunkHeader, ListedChunk, Series
from agent.model.bucket.snapshot import Manifest, SnapshotName
from agent.model.etcd.members import Damaged, LogEnd
from agent.model.ids import GenerationNumber
from tests.kit.examples.cluster import CLUSTER, NOW, B, manifest

ONE = GenerationNumber(1)
DAMAGED, ARCHIVED = Damaged("it is damaged"), Archived("acme", "etcd/prod/log/000001/chunk", "GLACIER")


def time_of(number: int) -> datetime:
    return NOW + timedelta(seconds=number)


def snapshot_in(number: int) -> Manifest:
    """Return a snapshot whose last entry is in this chunk."""
    return manifest(SnapshotName(ONE, 10 * number, time_of(number)), raft_index=10 * number + 5)


@dataclass
class VersionedStore:
    """Chunk n has the entries 10n to 10n + 9. Each chunk before `oldest`, and each lost one, is a delete marker."""

    oldest: int
    newest: int
    series_starts: Sequence[int] = (1,)
    harmed: Mapping[int, Damaged | Archived | None] = field(default_factory=dict)
    crossed: list[int] = field(default_factory=list)  # by each request that crossed any
    requests: int = 0
    expected: list[Sequence[int]] = field(default_factory=list)  # the headers that a command would read at once

    def intact(self, number: int) -> ChunkHeader:
        first = max(each for each in (1, *self.series_starts) if each <= number)
        series, end = Series(first, 10 * first, CLUSTER, "3.5.30"), LogEnd(7, 10 * number + 9)
        return ChunkHeader(ONE, number, series, 10 * number, end, 1, 10 * number, time_of(number), B)

    def numbers(self, up_to: int | None = None) -> Iterator[int]:
        top = self.newest if up_to is None else min(up_to, self.newest)
        return (each for each in range(top, self.oldest - 1, -1) if self.harmed.get(each, True) is not None)

    def generations(self) -> list[GenerationNumber]:
        return [ONE]

    def header(self, generation: int, number: int) -> ChunkHeader | Damaged | Archived | None:
        self.requests += 1
        assert number >= 1
        return self.harmed.get(number, self.intact(number)) if self.oldest <= number <= self.newest else None

    def expect(self, generation: int, numbers: Sequence[int]) -> None:
        self.expected.append(numbers)

    def listed(self, generation: int, up_to: int | None = None, page_size: int = 1000) -> Iterator[ListedChunk]:
        """To say whether a page is the last, S3 must find one more key than the page holds."""
        top = self.newest if up_to is None else up_to
        while True:
            self.requests += 1
            found = [each for _, each in zip(range(page_size + 1), self.numbers(top), strict=False)]
            is_last = len(found) <= page_size
            if markers := top - (0 if is_last else found[-1] - 1) - len(found):
                self.crossed.append(markers)
            yield from (ListedChunk(each, 3600) for each in found[:page_size])
            if is_last:
                return
            top = found[-2] - 1
