"""What `recover` says that the agents do, beside what their rule decides on the same facts."""

from dataclasses import replace

from agent.cli.recover.plan.choice import why_a_source_is_needed
from agent.cli.recover.plan.forecast import describe_outlook
from agent.model.decision.actions import BeginTask, MarkBad
from agent.model.decision.tasks import ReplayArchive
from agent.model.known import Unknown, UnknownReason
from tests.cli.recover.plan.outcomes import planned, text_of
from tests.kit.examples.cluster import (
    TIMEOUT,
    A,
    Example,
    a_lost_three,
    a_snapshot,
    all_terminated,
    never_formed,
    snapshot_name,
)
from tests.kit.examples.log_archive import LAST, SERIES, ending_with, header, lost_with_archive, replay_of
from tests.kit.examples.recovery import recovery_report_of

AFTER_A_GAP = header(series=replace(SERIES, first_chunk=30, first_index=1100))


def forecast(example: Example) -> str:
    return describe_outlook(recovery_report_of(example))[0]


def test_a_replay_across_a_gap_is_tried_but_not_promised() -> None:
    gap = lost_with_archive(last=AFTER_A_GAP)
    assert gap.action == BeginTask(ReplayArchive(AFTER_A_GAP, snapshot_name()))
    assert "1100" not in forecast(gap)
    assert f"If that adds nothing, the agents begin the next generation from {snapshot_name()}" in forecast(gap)
    assert f"next generation from {A}" in forecast(a_lost_three(A).seeing(log_archive=ending_with(AFTER_A_GAP)))


def test_no_point_beyond_a_gap_is_advised() -> None:
    said = text_of(planned(recovery_report_of(lost_with_archive(last=AFTER_A_GAP))))
    assert "the log archive has more" in said
    assert "--at" not in said


def test_an_earlier_replay_shows_whether_there_is_a_gap() -> None:
    for stopped in ("", "chunk 20 is missing"):
        made = replay_of(LAST, stopped=stopped)
        example = lost_with_archive(last=header(1300, number=41))
        said = forecast(example.seeing(snapshots=(a_snapshot(), a_snapshot(made.name)), manifest=made))
        assert ("at least revision 1200" in said) == (not stopped)


def test_a_snapshot_with_an_invalid_manifest_is_not_promised() -> None:
    older, invalid = snapshot_name(500, minutes_ago=64), Unknown(UnknownReason.MALFORMED, "it is not JSON")
    example = all_terminated().seeing(snapshots=(a_snapshot(older), a_snapshot()), manifest=invalid)
    assert example.action == MarkBad(snapshot_name(), invalid.detail)
    assert "the agents mark it as bad" in forecast(example)
    assert f"the next snapshot is {older}" in forecast(example)
    assert "there is no other snapshot" in forecast(all_terminated().seeing(manifest=invalid))


def test_a_generation_that_never_served_needs_no_operator() -> None:
    assert never_formed().action.record.seed is None
    assert "the agents begin the next generation empty" in forecast(never_formed())
    assert "without this command" in why_a_source_is_needed(recovery_report_of(never_formed()))


def test_nothing_is_promised_on_a_fact_that_was_not_read() -> None:
    for example in (all_terminated().seeing(manifest=TIMEOUT), never_formed().seeing(claims=TIMEOUT)):
        assert forecast(example).startswith("it is unknown what the agents recover from")
