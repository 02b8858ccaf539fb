"""Each outage has one line, whose bounds enclose it. From values."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from agent.cli.history import phases
from agent.cli.history.downtime import Outage, entries, entry, outages_in
from agent.cli.history.outage import begin_of
from agent.model.bucket.generation import Cause, GenerationRecord
from agent.model.change import Change, Event, Turn
from agent.summary.problem_history import line
from agent.summary.problem_kinds import Kind
from tests.kit.examples.cluster import NOW, A, B, C, D, manifest, next_record, record


def second(number: float) -> datetime:
    return NOW + timedelta(seconds=number)


FIRST = replace(record(A, B, C), created_at=second(-9000))


def seen(at: float, instance: str, event: Event, served_at: float | None = None) -> Change:
    last_answer = None if served_at is None else second(served_at)
    return Change(second(at), f"{instance} aspect", "", event, served_at=last_answer)


def leads(at: float) -> Change:
    return Change(second(at), "leader", "", Event.LEADS, A)


def recovered(kind: str = "quorum-lost", **evidence: Any) -> GenerationRecord:
    return replace(next_record(manifest()), created_at=second(100), cause=Cause(kind, evidence))


REPLAYED = recovered(proven_at=second(90).isoformat(), log_archive={"replayed_until": second(-10).isoformat()})


def outages(*changes: Change, into: GenerationRecord | None = None, formed: float | None = 110) -> list[Outage]:
    formed_at = {1: second(-8990)} | ({2: second(formed)} if into and formed else {})
    return outages_in([FIRST, *filter(None, [into])], formed_at, changes)


def bounds(found: list[Outage]) -> list[tuple[float | None, ...]]:
    pairs = ((outage.began_after, outage.ended_by) for outage in found)
    return [tuple(None if at is None else (at - NOW).total_seconds() for at in pair) for pair in pairs]


def test_a_quorum_that_returns_has_one_line_however_many_agents_saw_it() -> None:
    lost = [seen(3, A, Event.NO_QUORUM, served_at=-1.5), seen(4, B, Event.NO_QUORUM, served_at=-0.5)]
    (outage,) = outages(leads(-500), *lost, seen(40.2, A, Event.QUORUM), seen(41, B, Event.QUORUM))
    assert entry(outage).text == (
        "OUTAGE of at most 52 s: writes stopped some time after 11:59:54 UTC, and worked again before 12:00:46 UTC. "
        "Lost: nothing that the members' disks had"
    )


@pytest.mark.parametrize(("served_at", "overlaps"), [(45, True), (51, False)])
def test_a_line_says_if_its_bounds_overlap_those_of_the_previous_outage(served_at: int, overlaps: bool) -> None:
    first = [seen(3, A, Event.NO_QUORUM, 0), seen(40, A, Event.QUORUM)]
    earlier, later = entries(outages(*first, seen(55, A, Event.NO_QUORUM, served_at), seen(90, A, Event.QUORUM)))
    assert "overlap" not in earlier.text
    assert ("The previous outage had ended before this one began" in later.text) is overlaps


def test_without_a_last_answer_the_last_sign_of_life_is_the_bound() -> None:
    began, ended = (line(Kind.NO_QUORUM, turn, second(at)) for turn, at in ((Turn.BEGAN, 3), (Turn.ENDED, 40)))
    assert bounds(outages(leads(-500), began, ended)) == [(-505, 46)]
    assert "writes stopped at an unknown time, and no end is recorded" in entry(*outages(began)).text


def test_a_sign_of_life_that_is_recorded_just_after_the_loss_does_not_end_it() -> None:
    assert bounds(outages(seen(3, A, Event.NO_QUORUM, 0), seen(4, C, Event.SILENT), leads(60))) == [(-5, 66)]


@pytest.mark.parametrize("silent_at", [1, 20])
def test_an_instance_that_was_cut_off_is_no_outage(silent_at: int) -> None:
    changes = [seen(3, C, Event.NO_QUORUM, 0), seen(silent_at, C, Event.SILENT), seen(900, C, Event.QUORUM)]
    assert outages(*sorted(changes, key=lambda change: change.at)) == []


def test_a_member_that_was_silent_before_an_outage_can_witness_the_next() -> None:
    first = [seen(-1, C, Event.SILENT), seen(3, A, Event.NO_QUORUM, 0), seen(40, A, Event.QUORUM)]
    assert bounds(outages(*first, seen(203, C, Event.NO_QUORUM, 200))) == [(-5, 46), (195, None)]


def test_a_lone_witness_that_hears_of_a_quorum_may_have_been_cut_off() -> None:
    lost, heard = seen(3, C, Event.NO_QUORUM, 0), seen(13, C, Event.QUORUM_ELSEWHERE)
    assert "unless only i-c was cut off" in entry(*outages(lost, heard)).text
    assert "unless" not in entry(*outages(lost, seen(4, A, Event.NO_QUORUM, 0), heard)).text


@pytest.mark.parametrize("silent_at", [5, 20])
def test_two_instances_that_were_cut_off_are_no_outage(silent_at: int) -> None:
    lost = [seen(3, name, Event.NO_QUORUM, 0) for name in (B, C)]
    silent = [seen(silent_at, name, Event.SILENT) for name in (B, C)]
    assert outages(*lost, *silent, seen(900, C, Event.QUORUM)) == []


def test_only_a_majority_of_witnesses_proves_an_outage() -> None:
    two = [seen(3, B, Event.NO_QUORUM, 0), seen(4, C, Event.NO_QUORUM, 0), seen(13, C, Event.QUORUM)]
    assert "unless" not in entry(*outages(*two)).text
    assert "unless only i-c was cut off" in entry(*outages(*two[1:])).text, "too briefly for the others to notice"

    joined = [Change(second(-99), f"{name} role", "", Event.IS_VOTER, name) for name in (A, B, C, "i-d", "i-e")]
    assert "unless only i-b and i-c were cut off" in entry(*outages(*joined, *two)).text


def test_a_learner_is_no_witness_and_no_voter() -> None:
    standby = Change(second(-99), "d role", "", Event.IS_LEARNER, D)
    lost = {name: seen(3, name, Event.NO_QUORUM, 0) for name in (B, C, D)}
    assert outages(standby, lost[C], lost[D])[0].only_seen_by == (C, D)

    joined = [Change(second(-99), f"{name} role", "", Event.IS_VOTER, name) for name in (A, B, C)]
    assert outages(*joined, standby, lost[B], lost[C])[0].only_seen_by is None


def test_a_new_instance_that_reaches_no_member_proves_no_outage() -> None:
    (outage,) = outages(leads(-500), line(Kind.NO_QUORUM, Turn.BEGAN, second(3)))
    assert "unless only the agents that saw it were cut off" in entry(outage).text


def test_a_sign_of_life_from_a_fast_clock_is_no_bound() -> None:
    assert bounds(outages(seen(3, A, Event.NO_QUORUM, 90), seen(40, A, Event.QUORUM))) == [(None, 46)]


def test_a_recovery_ends_the_outage_that_the_survivor_saw_and_not_an_earlier_one() -> None:
    earlier = [seen(-600, A, Event.NO_QUORUM, -603), seen(-590, A, Event.QUORUM)]
    found = outages(*earlier, seen(3, A, Event.NO_QUORUM, -20), seen(112, A, Event.QUORUM), into=REPLAYED)
    assert bounds(found) == [(-608, -584), (-25, 116)], "a survivor may ship its last chunk after the loss"


def test_after_a_total_loss_the_last_backup_is_the_last_sign_of_life() -> None:
    of_new_agents = [line(Kind.NO_QUORUM, Turn.BEGAN, second(60)), leads(111)]
    (outage,) = outages(leads(-500), *of_new_agents, into=REPLAYED)
    assert bounds([outage]) == [(-15, 116)]
    assert outage.lost == "any write after revision 800, of 2026-01-01 11:59:50 UTC"
    assert bounds(outages(into=REPLAYED, formed=None)) == [(-15, None)]


def test_the_time_of_a_backlogs_chunk_does_not_date_the_last_saved_write() -> None:
    behind = recovered(log_archive={"replayed_until": second(-10).isoformat(), "behind": True})
    assert outages(into=behind)[0].lost == "any write after revision 800, of some time before 2026-01-01 11:59:50 UTC"

    # The newest chunk is not what was restored, and a snapshot has its own time.
    (unreplayed,) = outages(into=recovered(log_archive={"behind": True}))
    assert unreplayed.lost.startswith("any write after revision 800, of 2026-")


def test_a_backup_that_seems_newer_than_the_recovery_has_no_time() -> None:
    ahead = recovered(log_archive={"replayed_until": second(3590).isoformat()})
    assert outages(into=ahead)[0].lost == "any write after revision 800"


def test_a_generation_that_never_formed_is_part_of_the_next_ones_outage() -> None:
    third = replace(REPLAYED, generation=3, created_at=second(400))
    found = outages_in([FIRST, REPLAYED, third], {1: second(-8990), 3: second(410)}, [seen(3, A, Event.NO_QUORUM, 0)])
    assert bounds(found) == [(-5, 416)]


def test_a_restore_that_never_formed_still_dates_the_outage_and_names_its_loss() -> None:
    restored = recovered("operator", stopped_at=second(80).isoformat(), point={"revision": 700})
    third = replace(REPLAYED, generation=3, created_at=second(400))
    after_the_stop = [seen(95, A, Event.NO_QUORUM, 92)]
    (outage,) = outages_in([FIRST, restored, third], {1: second(-8990), 3: second(410)}, after_the_stop)
    assert bounds([outage]) == [(75, 416)]
    assert outage.lost == "the writes after revision 700, as requested, and any write to generation 2"


def test_a_chunk_that_a_survivor_shipped_without_a_leader_is_no_sign_of_life() -> None:
    """The survivor's own changes have expired, or were not read."""
    survivor = {"member_id": "a1", "leaderless_since": second(-30).isoformat()}
    shipped_late = recovered(**REPLAYED.cause.evidence, reports={A: survivor})
    assert bounds(outages(leads(-500), into=shipped_late)) == [(-505, 116)]


def test_the_outage_of_a_restore_begins_with_its_write_stop() -> None:
    restored = recovered("operator", stopped_at=second(80).isoformat(), point={"revision": 700})
    during = [seen(91, B, Event.SILENT), seen(95, A, Event.NO_QUORUM, 92), seen(113, B, Event.NO_QUORUM, 92)]
    (outage,) = outages(*during, seen(115, A, Event.QUORUM), into=restored)
    assert bounds([outage]) == [(75, 116)]
    assert outage.lost == "the writes after revision 700, as requested"
    assert phases.recovery_into(restored, None, begin_of(restored, [], during)).phases[0].seconds == 20


def test_the_wait_for_the_first_quorum_is_no_outage() -> None:
    assert outages(seen(-8995, A, Event.NO_QUORUM), leads(-8980)) == []


@pytest.mark.parametrize(
    ("into", "lost"),
    [
        (replace(recovered("operator"), seed=None), "every key"),
        (replace(recovered(), generation=3), "every write to generation 2"),
        (recovered("operator", kept={"in": replace(manifest().name, generation=0).manifest_key}), "any write that"),
    ],
)
def test_a_loss_that_no_revision_bounds_is_said_in_words(into: GenerationRecord, lost: str) -> None:
    assert outages(into=into)[0].lost.startswith(lost)
