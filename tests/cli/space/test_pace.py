"""The choice of the earlier snapshot, and the time at which the quota is reached."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

from agent.cli.space.pace import Size, bytes_per_day, earlier_than, full_at
from agent.model.bucket.snapshot import ListedSnapshot, SnapshotName
from agent.model.ids import GenerationNumber

NOW = datetime(2026, 3, 1, tzinfo=UTC)


def taken(hours_ago: int, generation: int = 2) -> ListedSnapshot:
    name = SnapshotName(GenerationNumber(generation), 1000 - hours_ago, NOW - timedelta(hours=hours_ago))
    return ListedSnapshot(name, 0, 1, committed=True)


def test_the_earlier_snapshot_is_a_day_older_or_the_generations_oldest() -> None:
    newest = taken(0).name
    assert earlier_than(newest, map(taken, (72, 25, 23, 0))) == taken(25).name
    assert (
        earlier_than(newest, [taken(30, generation=1), replace(taken(9), bad=True), taken(5), taken(1)])
        == taken(5).name
    )
    assert earlier_than(newest, map(taken, (0, -30))) is None
    assert earlier_than(taken(0, generation=0).name, [taken(30, generation=0)]) is None


def test_a_defragmentation_does_not_hide_the_growth() -> None:
    assert bytes_per_day(Size(NOW - timedelta(hours=12), 900, 100), Size(NOW, 150, 150)) == 100
    assert bytes_per_day(Size(NOW, 100, 100), Size(NOW, 150, 150)) is None


def test_free_pages_are_filled_before_the_quota_is_reached() -> None:
    assert full_at(Size(NOW, 900, 400), 100, 1000) == NOW + timedelta(days=6)
    assert full_at(Size(NOW, 1000, 400), -5, 1000) == NOW
    assert [full_at(Size(NOW, 900, 400), each, 8 << 30) for each in (None, -5, 0, 1)] == [None] * 4
