"""The searches cross delete markers only to prove that no earlier chunk exists, and miss no chunk behind a gap."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.archive.continuation import continuation
from agent.archive.expiry import expired_chunks
from agent.archive.search import archive_end, chunk_with, last_chunk, map_for_recovery
from agent.aws.objects import PARALLEL_READS
from agent.cli.give_back.stretches import Stretch, Stretches
from agent.cli.past.reach import has_no_chunk_between, periods
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import Manifest, Replayed
from agent.model.policy import Policy
from tests.archive.versioned_store import ARCHIVED, DAMAGED, ONE, VersionedStore, snapshot_in, time_of
from tests.kit.examples.cluster import NOW, a_snapshot

DAY = 86_400
NEWEST = 365 * DAY
OLDEST = NEWEST - DAY
END = time_of(NEWEST)


def stretches(store: VersionedStore, bases: list[Manifest]) -> list[Stretch]:
    by_name = {each.name: each for each in bases}
    divided = Stretches(store, SimpleNamespace(manifest=by_name.get, readable_manifests=list), by_name, pytest.fail)
    return list(map(divided.at, range(len(bases))))


def expired(store: VersionedStore, *kept: Manifest) -> list[int]:
    manifests = {each.name: each for each in kept}
    found = expired_chunks(store, [a_snapshot(each) for each in manifests], manifests.get, ONE, Policy("prod"))
    return [number for each in found for number in each.numbers]


# ---- a year of delete markers


@pytest.fixture(params=[1, 200 * DAY], ids=["the first series", "a series whose start has expired"])
def year(request: pytest.FixtureRequest) -> VersionedStore:
    return VersionedStore(OLDEST, NEWEST, (request.param,))


@pytest.mark.parametrize("number", [NEWEST, NEWEST - 300, NEWEST - 70_000, OLDEST + 1, OLDEST])
def test_what_the_archive_has_is_found_without_crossing_a_marker(year: VersionedStore, number: int) -> None:
    base, end = snapshot_in(number), archive_end(year, ONE).header
    assert chunk_with(year, end, base.raft_index) == number
    assert year.requests < 55
    assert map_for_recovery(year, end).end_from(base) == end
    assert last_chunk(year, end, lambda each: each.at <= time_of(number)).number == number
    assert continuation(year, snapshot_in(min(number, NEWEST - 1)), end, None).is_whole
    assert next(periods(year, [base])).since == time_of(number)
    assert has_no_chunk_between(year, ONE, time_of(number), END) is (number == NEWEST)
    assert [each.end for each in stretches(year, [snapshot_in(OLDEST - 6 * DAY), base])] == [end, end]
    assert year.crossed == []


def test_the_period_of_a_recent_snapshot_needs_no_search_for_the_archives_start(year: VersionedStore) -> None:
    next(periods(year, [snapshot_in(NEWEST - 3)]))
    assert year.requests < 15


def test_a_gap_costs_only_its_own_markers(year: VersionedStore) -> None:
    year.harmed = dict.fromkeys(range(NEWEST - 5000, NEWEST - 10))
    assert chunk_with(year, year.intact(NEWEST), snapshot_in(NEWEST - 300).raft_index) == NEWEST - 5001
    assert sum(year.crossed) < 5000


def test_many_gaps_do_not_make_a_search_walk(year: VersionedStore) -> None:
    year.harmed = dict.fromkeys(range(NEWEST - 1, OLDEST, -2))
    assert chunk_with(year, year.intact(NEWEST), snapshot_in(OLDEST + 1000).raft_index) == OLDEST + 1000
    assert year.requests < 500


def test_the_end_of_a_short_archive_is_found_without_crossing_a_marker() -> None:
    store = VersionedStore(NEWEST - 1, NEWEST)
    assert (archive_end(store, ONE).header, store.crossed) == (store.intact(NEWEST), [])


def test_no_series_is_searched_for_a_snapshot_that_none_can_continue(year: VersionedStore) -> None:
    base = snapshot_in(NEWEST - 5)
    base = replace(base, replayed=Replayed(base.name, 1, NOW, ""))
    assert map_for_recovery(year, year.intact(NEWEST)).end_from(base) is None
    assert [each.end for each in stretches(year, [base])] == [None]
    assert year.crossed == []


def test_that_an_entry_has_expired_is_proved_by_one_listing(year: VersionedStore) -> None:
    assert chunk_with(year, year.intact(NEWEST), snapshot_in(OLDEST - DAY).raft_index) == OLDEST
    assert (len(year.crossed), year.requests < 60) == (1, True)


def test_the_list_of_periods_crosses_the_markers_of_each_series_once(year: VersionedStore) -> None:
    bases = [snapshot_in(each) for each in range(NEWEST, NEWEST - 7 * DAY, -DAY)]
    assert [each.since for each in periods(year, bases)] == [time_of(OLDEST)]
    assert len(year.crossed) == len({1, *year.series_starts})


def test_expiry_crosses_the_markers_of_each_series_once(year: VersionedStore) -> None:
    assert expired(year, snapshot_in(OLDEST + 3600), snapshot_in(NEWEST)) == list(range(OLDEST, OLDEST + 3600))
    assert len(year.crossed) == len({1, *year.series_starts})


# ---- any pattern of gaps, against a walk through all chunks


@st.composite
def archives(draw: st.DrawFn) -> VersionedStore:
    """Runs of intact, lost, damaged and archived chunks, in up to four series. The newest chunk is intact."""
    runs = st.tuples(st.sampled_from([True, True, None, None, DAMAGED, ARCHIVED]), st.sampled_from([1, 1, 2, 3, 9, 20]))
    states = [state for state, length in draw(st.lists(runs, max_size=8)) for _ in range(length)]
    oldest = draw(st.sampled_from([1, 2, 30]))
    newest = oldest + len(states)
    harmed = {number: state for number, state in enumerate(states, oldest) if state is not True}
    return VersionedStore(oldest, newest, draw(st.lists(st.integers(1, newest), max_size=3)), harmed)


def readable(store: VersionedStore) -> list[ChunkHeader]:
    return [store.intact(each) for each in store.numbers() if each not in store.harmed]


def walked_ends(store: VersionedStore) -> list[ChunkHeader]:
    return list({each.series: each for each in reversed(readable(store))}.values())[::-1]


def walked_chunk(store: VersionedStore, end: ChunkHeader, number: int) -> int:
    found = (each.number for each in readable(store) if each.number <= min(number, end.number))
    return max(next(found, min(store.numbers())), end.series.first_chunk)


@given(archives(), st.data())
def test_a_search_finds_what_a_walk_finds(store: VersionedStore, data: st.DataObject) -> None:
    chunks = readable(store)
    for number in data.draw(st.sets(st.integers(store.oldest - 1, store.newest), min_size=1, max_size=6)):
        last = next((each for each in chunks if each.number <= number), None)
        assert last_chunk(store, chunks[0], lambda each, number=number: each.number <= number) == last
        for end in walked_ends(store):
            if number >= end.series.first_chunk:
                assert chunk_with(store, end, 10 * number + 5) == walked_chunk(store, end, number)
        following = min(store.numbers()) if last is None else last.number + 1
        assert has_no_chunk_between(store, ONE, time_of(number), time_of(number)) is (following not in store.harmed)


@given(archives(), st.data())
def test_give_back_the_list_and_expiry_see_behind_every_gap(store: VersionedStore, data: st.DataObject) -> None:
    numbers = sorted(data.draw(st.sets(st.integers(1, store.newest), min_size=1, max_size=4)))
    bases, ends = [snapshot_in(each) for each in numbers], walked_ends(store)
    continuing = [next((end for end in ends if end.series.continues(each)), None) for each in bases]
    assert [each.end for each in stretches(store, bases)] == continuing

    reached = {each.last_revision: each.first_revision // 10 for each in periods(store, bases)}
    for end in ends:
        first = max(min(store.numbers()), end.series.first_chunk)
        certain = [each for each in numbers if (end.number if first in store.harmed else first) <= each <= end.number]
        possible = [each for each in numbers if first <= each <= end.number]
        assert min(possible, default=999) <= reached.get(end.revision, 999) <= min(certain, default=999)

    is_hidden = any(store.harmed.get(each) is ARCHIVED for each in store.numbers(ends[-1].series.first_chunk - 1))
    starts = [end and walked_chunk(store, end, number) for end, number in zip(continuing, numbers, strict=True)]
    needed = 1 if is_hidden and starts[0] is None else next(filter(None, starts), 1)
    # These chunks are young, so all stay as long as the first one is there.
    assert expired(store, *bases) == ([] if 1 in store.numbers() else sorted(store.numbers(needed - 1)))


@pytest.mark.parametrize("number", [1, 77_777, 431_999])
def test_a_search_of_five_days_waits_for_few_rounds_of_parallel_reads(number: int) -> None:
    store = VersionedStore(1, 432_000)
    assert last_chunk(store, store.intact(store.newest), lambda each: each.number <= number).number == number
    assert len(store.expected) <= 9
    assert max(map(len, store.expected)) <= PARALLEL_READS
    assert any(number in numbers for numbers in store.expected)
