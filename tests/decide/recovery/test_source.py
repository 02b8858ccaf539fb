"""The source snapshot of a generation, and how it is chosen."""

from dataclasses import replace

from agent.decide.recovery.source import best_survivor, best_survivors
from agent.model.bucket.catalogue import best_snapshot, newest_snapshot, source_snapshot_of
from agent.model.bucket.generation import Report, ReportedData
from agent.model.decision.actions import FileReport
from agent.model.ids import GenerationNumber
from tests.kit.examples.cluster import (
    MEMBERS,
    POSITION,
    A,
    B,
    C,
    a_healthy_three,
    a_lost_three,
    a_snapshot,
    data_report,
    manifest,
    next_record,
    record,
    seed,
    snapshot_name,
)
from tests.kit.examples.differences import compared, differing, hashed, marked

NEWER = snapshot_name(900, generation=2, minutes_ago=1)


def test_a_source_outside_the_bucket_has_no_snapshot_name() -> None:
    foreign = replace(next_record(), seed=replace(seed(manifest()), manifest="elsewhere/backup.json"))
    assert source_snapshot_of(foreign) is None
    assert source_snapshot_of(record(A)) is None
    assert best_snapshot(foreign, (a_snapshot(),)) is None


def test_a_higher_revision_of_an_older_generation_does_not_win() -> None:
    source = snapshot_name(revision=820, generation=2)
    third = replace(next_record(manifest(source)), generation=GenerationNumber(3))
    higher = snapshot_name(revision=5000, generation=1)
    assert best_snapshot(third, (a_snapshot(higher), a_snapshot(source))) == source


def test_at_equal_revisions_the_last_upload_is_the_newest() -> None:
    """The name of the earlier one came from a clock that was ahead."""
    ahead, last = a_snapshot(snapshot_name(minutes_ago=-60), age_seconds=300), a_snapshot(age_seconds=2)
    assert ahead.name > last.name
    assert best_snapshot(record(A), (ahead, last)) == last.name
    assert newest_snapshot(record(A), (ahead, last)) == last


def test_without_usable_data_there_is_no_best_survivor() -> None:
    assert best_survivor(()) is None
    assert best_survivor([data_report(A, position=None), data_report(B, data=ReportedData.DAMAGED)]) is None


def test_a_log_that_lacks_committed_entries_is_not_chosen() -> None:
    """Raft rules this out, but the choice must not depend on that."""
    long = data_report(A, B, C)
    short = data_report(C, A, B, position=replace(POSITION, last_term=9, last_index=990))
    assert best_survivor([long, short]) == long


def test_the_history_that_an_operator_has_rejected_is_not_restored() -> None:
    undone = a_snapshot(snapshot_name(1000, minutes_ago=60), bad=True, undone=True)
    assert best_snapshot(next_record(manifest(undone.name)), (a_snapshot(snapshot_name(600)), undone)) is None


def order(*reports: Report) -> list[str]:
    """Return the instances in the order of their turns, after each report has passed through the bucket."""
    return [report.instance for report in best_survivors(Report.from_json(each.to_json()) for each in reports)]


def test_of_equal_logs_that_of_a_member_that_differs_comes_last_whichever_agent_names_it() -> None:
    assert order(data_report(B), data_report(C)) == [C, B]
    assert order(data_report(B), data_report(C, differing=(MEMBERS[C],))) == [B, C]
    assert order(data_report(B, differing=(MEMBERS[C],)), data_report(C)) == [B, C]


def test_the_longer_log_of_a_member_that_differs_still_wins() -> None:
    longer = replace(POSITION, last_index=POSITION.last_index + 1)
    assert order(data_report(B), data_report(C, differing=(MEMBERS[C],), position=longer)) == [C]


def test_a_report_names_a_member_that_has_changed_but_none_that_was_only_outvoted() -> None:
    proven = hashed(differing(compared(a_healthy_three()), B)).memory.cluster.differing
    outvoted = differing(a_healthy_three(), A).memory.cluster.differing
    not_hashed = differing(compared(a_healthy_three()), C).memory.cluster.differing
    example = marked(a_lost_three(A)).remembering(differing={**proven, **outvoted, **not_hashed})
    assert example.action_as(FileReport).report.differing == (MEMBERS[B],)
