"""Each event appears once, however many agents and commands have recorded it."""

from datetime import timedelta

import pytest

from agent.cli.history import merging, timeline
from agent.cli.history.timeline import Entry
from agent.model.bucket.recorded_changes import Batch, for_viewers
from agent.model.change import HOLD, SNAPSHOT, Change, Turn
from agent.summary.problem_history import line
from agent.summary.problem_kinds import Kind
from tests.kit.examples.cluster import NOW


def at(seconds: float, text: str, subject: str = HOLD) -> Change:
    return Change(NOW + timedelta(seconds=seconds), subject, text)


def lines(*batches: Batch) -> list[str]:
    entries = [*map(timeline.of_change, merging.of_agents((), batches)), *merging.of_commands(batches)]
    return [each.text for each in merging.signed(merging.once(entries))]


def test_what_three_agents_have_uploaded_appears_once() -> None:
    batches = (Batch((at(late, "on"), at(100 + late, "off"))) for late in (0, 7, 30, 0))
    assert lines(*batches) == ["on", "off"]


def test_an_instances_whole_text_stands_for_the_buckets_copy() -> None:
    exited = at(0, f'etcd exited (bad "key") {"x" * 500}', "i-a exit")
    stored = Batch((for_viewers(exited),))
    assert merging.of_agents([exited], [stored]) == [exited]
    assert merging.of_agents([], [stored]) == list(stored.changes)


@pytest.mark.parametrize("noticed", [-20, 5, 7200])
def test_a_command_stands_for_what_the_agents_noticed_of_it(noticed: int) -> None:
    assert lines(Batch((at(0, "off"),), "anna"), Batch((at(noticed, "off"),))) == ["off (by anna)"]


def test_a_reason_that_the_bucket_has_cut_is_the_same_reason() -> None:
    held = at(0, "x" * 500)
    assert len(merging.once([timeline.of_command(held.clipped(), "anna"), timeline.of_change(held)])) == 1


def test_other_events_with_the_same_words_stay() -> None:
    by_tag = Batch((at(-900, "off"), at(60, "on"), at(90, "off")))
    assert lines(Batch((at(0, "off"),), "anna"), by_tag) == ["off", "off (by anna)", "on", "off"]
    assert lines(Batch((at(0, "on by anna"), at(1, "on by anna")), "anna")) == ["on by anna"] * 2


def test_a_snapshot_on_demand_is_one_line_with_its_operator() -> None:
    listed = [Entry(NOW + timedelta(seconds=each), SNAPSHOT, "taken", routine=True) for each in (0, 60)]
    taken = timeline.of_command(at(0, "taken", SNAPSHOT), "anna")
    for entries in ([*listed, taken], [taken, *listed]):
        assert [each.by for each in merging.once(entries)] == ["anna", None]


@pytest.mark.parametrize(
    ("recorded", "told"),
    [
        ({0: Turn.BEGAN}, ["began", "lost"]),
        ({0: Turn.BEGAN, 70: Turn.BEGAN}, ["began", "lost", "began"]),
        ({0: Turn.BEGAN, 70: Turn.ENDED}, ["began", "ended"]),
        ({0: Turn.BEGAN, 10: Turn.ENDED}, ["began", "ended"]),
    ],
    ids=["open", "found again", "ended by a survivor", "ended before"],
)
def test_a_problem_does_not_outlast_all_of_its_agents(recorded: dict[int, Turn], told: list[str]) -> None:
    changes = [line(Kind.DISK_LOW, turn, NOW + timedelta(seconds=at)) for at, turn in recorded.items()]
    shown = merging.of_agents(changes, (), [NOW + timedelta(seconds=60)])
    assert [change.event or "lost" for change in shown] == told


def test_a_problem_ends_only_with_the_first_of_two_losses() -> None:
    losses = [NOW + timedelta(days=day) for day in (1, 2)]
    _, ended = merging.of_agents([line(Kind.BACKUPS_DENIED, Turn.BEGAN, NOW)], (), losses)
    assert (ended.at, ended.text) == (losses[0], "problem ended with the loss of all members: S3 denies the backups")
