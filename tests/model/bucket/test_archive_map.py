"""The example in the docstring of `ArchiveMap`, with its rollback and its gap."""

import re
from dataclasses import replace

import pytest

from agent.model.bucket.log_archive import ArchiveMap
from agent.model.bucket.snapshot import SnapshotName, Start
from tests.kit.examples.cluster import NOW, manifest
from tests.kit.examples.log_archive import SERIES, header, replay_of


def at(hour):
    return NOW.replace(hour=int(hour), minute=0)


def end_of(first_chunk, last_chunk, first_index, last_index):
    rolled_back_at = None if first_chunk == 1 else at(12)
    series = replace(SERIES, first_chunk=first_chunk, first_index=first_index, rolled_back_at=rolled_back_at)
    return header(last_index, number=last_chunk, series=series)


def base_of(name, index, hour):
    start = Start(None) if name == "start" else None
    return manifest(SnapshotName(1, int(index), at(hour)), raft_index=int(index), start=start)


ROWS = re.findall(r"(?m)^ +(\w+) +(\d+) +(\d\d):00 +(\w+) +(\w+) +(.+)$", ArchiveMap.__doc__)
BASES = {name: base_of(name, index, hour) for name, index, hour, *_ in ROWS}
START, A, B, C, D = BASES.values()
SPANS = re.findall(r"chunks (\d+)-(\d+): entries (\d+)-(\d+)", ArchiveMap.__doc__)
ENDS = [end_of(*map(int, span)) for span in reversed(SPANS)]
NINE, SIX, THREE = ENDS


def numbers(*ends):
    return ", ".join(str(end and end.number) for end in ends)


@pytest.mark.parametrize("row", ROWS, ids=BASES)
def test_the_table_of_the_example_is_true(row):
    name, _, _, end_from, end_beyond, ends_needed_by = row
    archive, base = ArchiveMap(ENDS), BASES[name]
    assert numbers(archive.end_from(base)) == end_from
    assert numbers(archive.end_beyond(base)) == end_beyond
    assert numbers(*archive.ends_needed_by(base)) == ends_needed_by


def test_a_recovery_crosses_a_gap_in_its_search_but_no_rollback():
    archive = ArchiveMap(ENDS).since_last_rollback()
    assert [archive.end_from(base) for base in (START, A, B, C, D)] == [None, None, SIX, SIX, NINE]
    assert ArchiveMap([]).since_last_rollback().end_from(D) is None


def test_only_bases_of_one_series_are_joined():
    archive = ArchiveMap(ENDS)
    assert [archive.joins(*pair) for pair in ((START, A), (A, B), (B, C), (C, D))] == [True, False, True, False]
    assert not ArchiveMap([NINE]).joins(B, C), "no series continues either"


def test_a_replay_needs_a_series_that_has_reached_its_base():
    archive = ArchiveMap(ENDS)
    assert [archive.can_replay_on(base) for base in (START, A, B, C, D)] == [True, True, True, False, True]
    assert not ArchiveMap([NINE]).can_replay_on(B)
    assert not archive.can_replay_on(replace(D, name=replace(D.name, generation=2)))


def test_a_base_at_either_end_of_a_series_belongs_to_it():
    archive = ArchiveMap(ENDS)
    assert [archive.end_from(replace(D, raft_index=index)) for index in (499, 500)] == [SIX, NINE]
    assert archive.can_replay_on(replace(D, raft_index=700))
    assert archive.end_beyond(replace(D, raft_index=700)) is None
    assert archive.ends_needed_by(replace(B, raft_index=300)) == [SIX, THREE]


def test_each_end_is_taken_once_and_only_if_an_answer_needs_it():
    taken = []
    archive = ArchiveMap(taken.append(end) or end for end in ENDS)
    assert archive.end_from(replay_of(SIX)) is None
    assert taken == []
    assert [archive.end_from(base) for base in (B, D, B)] == [SIX, NINE, SIX]
    assert taken == [NINE, SIX]
