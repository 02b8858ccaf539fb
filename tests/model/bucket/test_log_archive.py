"""The documents of the log archive, and the snapshots that points in time start from."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.past.points import generation_at
from agent.model.bucket.log_archive import ChunkHeader, can_be_archived
from agent.model.bucket.retention import expired, kept_bases
from agent.model.bucket.snapshot import Manifest
from agent.model.faults import Refused
from agent.model.policy import Policy
from tests.kit.examples.cluster import NOW, TIMEOUT, A, a_snapshot, manifest, record, snapshot_name
from tests.kit.examples.log_archive import SERIES, ending_with, header, replay_of


@pytest.mark.parametrize("written", [header(), header(series=replace(SERIES, rolled_back_at=NOW))])
def test_a_header_is_read_back(written: ChunkHeader) -> None:
    assert ChunkHeader.from_json(written.to_json()) == written
    assert str(written) == "chunk 40 of generation 1"


@pytest.mark.parametrize("change", [{"last_index": 1190}, {"first_index": 9}, {"number": 0}])
def test_a_header_that_contradicts_itself_is_invalid(change: dict[str, int]) -> None:
    with pytest.raises(ValueError, match=next(iter(change))):
        ChunkHeader.from_json(json.dumps(json.loads(header().to_json()) | change))


def test_a_replay_adds_one_field_to_a_manifest() -> None:
    made = replay_of(header(), stopped="a chunk is missing")
    assert Manifest.from_json(made.to_json()) == made
    assert set(json.loads(made.to_json())) - set(json.loads(manifest().to_json())) == {"replayed"}


def test_only_the_log_of_3_4_is_not_archived() -> None:
    assert [can_be_archived(each) for each in ("3.4.23", "3.4.0", "3.5.0", "3.7.5")] == [False, False, True, True]


def test_points_in_time_start_from_the_newest_and_the_hourly_snapshots() -> None:
    names = [snapshot_name(900 - number, minutes_ago=ago) for number, ago in enumerate((1, 2, 3, 61, 62, 121, 3000))]
    listed = [*map(a_snapshot, names), a_snapshot(snapshot_name(950), bad=True)]
    policy = Policy("prod", keep_newest=2, keep_hourly=2, keep_daily=7)
    assert kept_bases(listed, policy) == [names[3], names[1], names[0]]


@pytest.mark.parametrize(("noticed_minutes_ago", "extends"), [(3, True), (20, False)])
def test_a_series_that_began_after_the_undone_snapshots_outlasts_their_marks(
    noticed_minutes_ago: int, extends: bool
) -> None:
    """The marks follow the upload of the next snapshot. The last writes may have been shipped meanwhile."""
    series = replace(SERIES, rolled_back_at=NOW - timedelta(minutes=noticed_minutes_ago))
    newest = manifest(snapshot_name(minutes_ago=2.5))
    undone = a_snapshot(snapshot_name(2000, minutes_ago=10), bad=True, undone=True, age_seconds=60.0)
    assert ending_with(header(series=series)).extends(newest, (a_snapshot(newest.name), undone)) is extends


def test_a_short_generation_keeps_its_first_snapshot_for_the_same_hours() -> None:
    first, last = (snapshot_name(revision, 1, minutes_ago=ago) for revision, ago in ((10, 110), (20, 100)))
    later = [snapshot_name(100 - ago, 2, minutes_ago=ago) for ago in (90, 80, 70, 1)]
    listed, policy = [*map(a_snapshot, (first, last, *later))], Policy("prod", keep_newest=1, keep_hourly=2)
    assert kept_bases(listed, policy) == [first, later[0], *later[2:]]
    assert expired(listed, record(A, generation=2), policy) == (later[1],)
    assert kept_bases(listed, replace(policy, keep_hourly=1)) == later[3:]
    assert kept_bases(listed, replace(policy, archive_interval=timedelta(0))) == later[2:]


def test_a_time_belongs_to_the_generation_that_was_the_newest_then() -> None:
    records = [record(A), replace(record(A, generation=2), created_at=NOW)]
    times = (NOW - timedelta(days=1), NOW - timedelta(seconds=1), NOW)
    assert [generation_at(each, records) for each in times] == [None, 1, 2]
    with pytest.raises(Refused, match="cannot tell which generation"):
        generation_at(NOW, [*records, TIMEOUT])
