"""How many stages and steps a replay to a revision takes, by the kind of workload and the quality of the headers."""

import random
from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from itertools import accumulate

import pytest

from agent.archive.chunk_maker import CHUNK_BYTES
from agent.archive.cursor import ENTRY_OVERHEAD_BYTES
from agent.archive.replay import Replayer
from agent.archive.revision_search import EXACT_STEPS
from agent.model.bucket.generation import FIRST_GENERATION as ONE
from agent.model.bucket.log_archive import AtRevision, AtTime, Chunk, ChunkHeader, ListedChunk, Point, Series
from agent.model.bucket.snapshot import ListedSnapshot, SnapshotName
from agent.model.etcd.members import LogEnd
from agent.model.ids import InstanceId
from tests.kit.examples.cluster import CLUSTER, manifest

START = datetime(2026, 1, 1, tzinfo=UTC)
SERIES = Series(1, 1, CLUSTER, "3.6.18")

Log = list[bool]
"""Whether each entry after the snapshot's raises the revision. The snapshot has entry 1 and revision 1."""


@dataclass
class Cost:
    stages: int = 0
    steps: int = 0


@dataclass
class Database:
    cost: Cost
    most_bytes: int
    index: int = 1
    revision: int = 1

    def skipping_reads(self) -> Database:
        return self

    def ends_with(self, _: bytes) -> bool:
        return True

    def has_corrupt_alarm(self) -> bool:
        return False

    def stage_bytes(self, *, short: bool = True) -> int:
        return self.most_bytes if short else 100 * self.most_bytes

    def with_entries(
        self, entries: Iterable[bytes], more: Callable[[int], Iterable[bytes] | None] = lambda _: None
    ) -> Database:
        self.cost.stages += 1
        copy, step = Database(self.cost, self.most_bytes, self.index, self.revision), entries
        while step is not None:
            applied = [each[0] for each in step]
            self.cost.steps += bool(applied)
            copy.index, copy.revision = copy.index + len(applied), copy.revision + sum(applied)
            step = more(copy.revision)
        return copy

    def discard(self) -> None:
        pass


@dataclass
class Archive:
    """A snapshot, and the chunk store with the log after it. `stated` makes a header's revision of the true one."""

    log: Log
    size: int = 100  # entries in a chunk
    stated: Callable[[int], int] = lambda revision: revision
    full: range = range(0)  # the numbers of the chunks of a backlog
    stage_bytes: int = 1 << 40
    stored: list[Chunk] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.revisions = [0, *accumulate(self.log, initial=1)]  # by index
        self._add(1, [b"\0"], 0)
        for first in range(0, len(self.log), self.size):
            part, is_full = self.log[first : first + self.size], len(self.stored) + 1 in self.full
            kinds = [bytes([kind]).ljust(CHUNK_BYTES // self.size if is_full else 1) for kind in (0, 1)]
            before, true = self.stored[-1].header.revision, self.revisions[first + 1 + len(part)]
            self._add(first + 2, [kinds[each] for each in part], before if is_full else self.stated(true))

    def _add(self, first: int, entries: list[bytes], revision: int) -> None:
        number, end = len(self.stored) + 1, LogEnd(1, first + len(entries) - 1)
        at = START + timedelta(seconds=number)
        header = ChunkHeader(ONE, number, SERIES, first, end, 0, revision, at, InstanceId("i-a"))
        self.stored.append(Chunk(header, entries))

    def generations(self) -> list[int]:
        return [ONE]

    def listed(self, _: int, up_to: int | None = None, page_size: int = 0) -> Iterator[ListedChunk]:
        return (ListedChunk(each.header.number, 0) for each in reversed(self.stored[:up_to]))

    def header(self, _: int, number: int) -> ChunkHeader:
        return self.stored[number - 1].header

    def expect(self, _: int, numbers: list[int]) -> None:
        pass

    def chunks(self, _: int, numbers: range) -> Generator[Chunk]:
        return (self.stored[number - 1] for number in numbers)

    def replay(self, point: Point | None) -> tuple[Cost, int, str]:
        """Return the cost, the last entry, and why it stopped."""
        cost, base = Cost(), manifest(SnapshotName(ONE, 1, START), raft_term=1, raft_index=1)
        listed = [ListedSnapshot(base.name, 0.0, 1, True, False)]
        replayer = Replayer(self, listed, lambda _: base, lambda _: Database(cost, self.stage_bytes))
        replay = replayer.to_end(self.stored[-1].header) if point is None else replayer.to_point(point)
        assert replay.index == replay.database.index
        assert replay.header.first_index <= replay.index <= replay.header.end.index
        return cost, replay.index, replay.stopped

    def cost_of(self, revision: int) -> Cost:
        """Replay to the revision, and check that it ends with the entry that gave it."""
        cost, index, stopped = self.replay(AtRevision(revision))
        assert (index, stopped) == (self.revisions.index(revision), "")
        return cost

    def worst(self, count: int = 12) -> Cost:
        """Return the most stages and the most steps, over some revisions."""
        last = self.revisions[-1]
        chosen = {2, last, *random.Random(0).sample(range(2, last + 1), min(count, last - 1))}
        costs = [self.cost_of(each) for each in chosen]
        return Cost(max(each.stages for each in costs), max(each.steps for each in costs))


def by_chance(share: float, count: int = 4000) -> Log:
    chance = random.Random(1)
    return [chance.random() < share for _ in range(count)]


WORKLOADS = {
    "only writes": [True] * 4000,
    "writes and leases in turn": [True, True, True, False, False] * 800,
    "a conflict now and then": by_chance(0.99),
    "every other write fails": by_chance(0.5),
    "clients poll a lock": by_chance(0.02),
    "a write in every fourth chunk": ([False] * 399 + [True]) * 10,
    "bursts": ([True] * 250 + [False] * 750) * 4,
    "one write, at the end": [False] * 3999 + [True],
    "one write, at the start": [True] + [False] * 3999,
}


@pytest.mark.parametrize("revision", range(2, 8))
def test_a_revision_is_dated_by_its_own_chunk_if_each_has_one_write(revision: int) -> None:
    assert Archive([True] * 6, 1, lambda true: true - 1).cost_of(revision).stages == 1


@pytest.mark.parametrize("size", [7, 100, 900])
@pytest.mark.parametrize("name", WORKLOADS)
def test_a_revision_takes_one_stage_and_no_more_steps_than_two_chunks_have_entries(name: str, size: int) -> None:
    worst = Archive(WORKLOADS[name], size).worst()
    assert (worst.stages, worst.steps <= 2 * size + 2) == (1, True), worst


def test_an_hour_of_a_busy_cluster_takes_a_few_steps() -> None:
    archive = Archive([True, True, True, False, False] * 72_000)
    assert archive.cost_of(215_990) == Cost(stages=1, steps=7)


def test_headers_that_are_one_too_low_cost_no_stage_while_each_chunk_has_a_write() -> None:
    archive = Archive(by_chance(0.5, 300), 20, stated=lambda revision: revision - 1)
    assert archive.worst(count=300).stages == 1


def test_a_header_that_hides_the_only_write_of_its_chunk_costs_one_stage() -> None:
    archive = Archive(WORKLOADS["a write in every fourth chunk"], 70)
    hiding = next(each for each in archive.stored if each.header.revision == 5)
    stated = iter(each.header.revision - (each is hiding) for each in archive.stored[1:])
    assert Archive(archive.log, 70, lambda _: next(stated)).cost_of(5).stages == 2


@pytest.mark.parametrize("name", ["only writes", "every other write fails", "clients poll a lock", "bursts"])
def test_the_headers_of_a_backlog_are_not_believed(name: str) -> None:
    assert Archive(WORKLOADS[name], full=range(5, 15)).worst().stages == 1


@pytest.mark.parametrize("stated", [lambda _: 0, lambda true: true // 2, lambda true: max(0, true - 5)])
@pytest.mark.parametrize("name", WORKLOADS)
def test_wrong_headers_cost_at_most_three_more_stages(name: str, stated: Callable[[int], int]) -> None:
    assert Archive(WORKLOADS[name], stated=stated).worst(count=2).stages <= 4


@pytest.mark.tier("night")
@pytest.mark.parametrize(("before", "stages"), [(900, 1), (1500, 2), (100_000, 3)])
def test_a_backlog_without_writes_is_not_stepped_through(before: int, stages: int) -> None:
    archive = Archive([False] * before + [True] * 2 + [False] * 100_000, 20_000, full=range(99))
    cost = archive.cost_of(2)
    assert (cost.stages, cost.steps <= 2 * stages * EXACT_STEPS) == (stages, True), cost


@pytest.mark.parametrize("full", [range(0), range(5, 15)], ids=["current", "backlog"])
@pytest.mark.parametrize("name", ["writes and leases in turn", "clients poll a lock"])
def test_a_log_of_several_stages_takes_as_many_as_to_a_time(name: str, full: range) -> None:
    log = [*WORKLOADS[name][:-1], True]
    archive = Archive(log, full=full, stage_bytes=10_000_000 if full else 170_000)
    to_time = archive.replay(AtTime(archive.stored[-1].header.at))[0]
    assert archive.cost_of(archive.revisions[-1]).stages == to_time.stages == 5


def test_a_revision_beyond_the_archive_takes_one_stage() -> None:
    cost, index, stopped = Archive(WORKLOADS["one write, at the start"]).replay(AtRevision(3))
    assert (cost.stages, index, stopped) == (1, 4001, "the archive has no entry after revision 2")


@pytest.mark.parametrize(("entries", "to_the_end", "to_a_time"), [(100, 1, 1), (1000, 1, 10), (20_000, 2, 200)])
def test_a_replay_to_the_end_copies_again_only_for_a_scarce_disk(entries: int, to_the_end: int, to_a_time: int) -> None:
    archive = Archive([1] * entries, stage_bytes=100 * (1 + ENTRY_OVERHEAD_BYTES))
    for point, stages in ((None, to_the_end), (AtTime(archive.stored[-1].header.at), to_a_time)):
        cost, index, stopped = archive.replay(point)
        assert (cost.stages, index, stopped) == (stages, entries + 1, "")
