"""An outage that no agent saw shows where the absences of a majority overlap, and nowhere else. From values."""

from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from agent.cli.history.downtime import entry, outages_in
from agent.model.change import ABSENCE, Absence, Change, Event, Turn
from agent.summary.changes import merged, of_silence
from agent.summary.problem_history import line
from agent.summary.problem_kinds import Kind
from tests.kit.examples.cluster import NOW, A, B, C, D, E, record


def second(number: float) -> datetime:
    return NOW + timedelta(seconds=number)


def absent(name: str, sign: float, down: float, back: float, terms=(5, 6), voters: int = 3) -> Change:
    absence = Absence(second(sign), second(down), *terms, voters)
    return Change(second(back), f"{name} {ABSENCE}", f"back at {back}", Event.BACK, absence=absence)


def saw_no_quorum(name: str, at: float, served_at: float) -> Change:
    return Change(second(at), f"{name} quorum", "", Event.NO_QUORUM, served_at=second(served_at))


def outages(*changes: Change):
    first = replace(record(A, B, C), created_at=second(-9000))
    return outages_in([first], {1: second(-8990)}, sorted(changes, key=lambda change: change.at))


def found(*changes: Change) -> list[tuple]:
    """Return each outage's bounds, which include the margin of 5 s, and its doubt."""
    return [
        (
            one.began_after and (one.began_after - NOW).total_seconds(),
            (one.ended_by - NOW).total_seconds(),
            one.only_seen_by,
        )
        for one in outages(*changes)
    ]


ALL_STOPPED = (absent(A, -8, 45, 48), absent(B, -2, 46, 49), absent(C, -5, 70, 72))


def test_all_instances_were_stopped() -> None:
    (outage,) = outages(*ALL_STOPPED)
    assert entry(outage).text == (
        "OUTAGE of at most 61 s: writes stopped some time after 11:59:53 UTC, and worked again before 12:00:54 UTC. "
        "Lost: nothing that the members' disks had"
    )


def test_voters_that_return_in_a_later_term_make_no_second_outage() -> None:
    assert found(absent(A, 0, 45, 48), absent(B, 0, 45, 50, (5, 7)), absent(C, 0, 45, 50, (5, 7))) == [(-5, 54, None)]


def test_two_outages_beside_one_long_absence_are_two() -> None:
    first, again = absent(A, 0, 45, 48), absent(A, 100, 145, 148, (6, 7))
    assert found(absent(B, 0, 45, 900, (5, 7)), first, again) == [(-5, 54, None), (95, 154, None)]


@pytest.mark.parametrize(("voters", "down", "count"), [(1, 1, 1), (3, 1, 0), (3, 2, 1), (5, 2, 0), (5, 3, 1)])
def test_it_takes_a_majority_of_the_voters_of_that_time(voters: int, down: int, count: int) -> None:
    absences = (absent(name, 0, 45, 48, voters=voters) for name in (A, B, C)[:down])
    assert found(*absences) == [(-5, 54, None)] * count


def test_the_voter_that_served_last_knows_their_number() -> None:
    assert found(absent(A, -900, 45, 48, voters=3), absent(B, 0, 45, 48, voters=5)) == []


@pytest.mark.parametrize("terms", [[(5, 6), (6, 6), (6, 6)], [(5, 5), (5, 6), (6, 7)]])
@pytest.mark.parametrize("behind", [0, 20], ids=["one clock", "clocks that make it look simultaneous"])
def test_a_rolling_reboot_is_no_outage_although_its_bounds_overlap(terms, behind: int) -> None:
    starts = (turn * (20 - behind) for turn in range(3))
    reboots = (
        absent(name, at - 10, at + 15, at + 18, its) for name, at, its in zip((A, B, C), starts, terms, strict=True)
    )
    assert outages(*reboots) == []


def test_equal_terms_of_two_generations_do_not_overlap() -> None:
    assert found(absent(A, 0, 45, 48), absent(B, 5000, 5045, 5048)) == []


def test_a_voter_whose_etcd_may_have_outlived_its_agent_proves_nothing() -> None:
    leader, late = absent(A, 0, 45, 48), absent(B, -900, 300, 303)
    assert found(leader, late) == [(-5, 54, (A,))]
    assert "unless only i-a was cut off or down" in entry(*outages(leader, late)).text
    assert found(leader, late, of_silence(A, second(9))) == [], "a quorum answered meanwhile"


def test_a_later_sign_of_a_quorum_narrows_a_certain_outage() -> None:
    assert found(*ALL_STOPPED, of_silence(A, second(9))) == [(4, 54, None)]


def test_an_outage_with_a_witness_shows_once_and_a_boot_makes_it_certain() -> None:
    witness = [saw_no_quorum(C, 4, 1), Change(second(47), f"{C} quorum", "", Event.QUORUM)]
    assert found(*witness) == [(-4, 53, (C,))]
    assert found(*witness, absent(A, 0, 45, 48)) == [(-4, 53, None)], "the third voter was terminated"
    assert found(*witness, absent(A, 0, 45, 48), absent(B, 0, 45, 48)) == [(-4, 53, None)]


def test_two_witnesses_and_a_boot_are_a_majority_of_five() -> None:
    back = absent(A, 0, 45, 48, voters=5)
    assert found(saw_no_quorum(D, 4, 1), back) == [(-4, 54, (A, D))]
    assert found(saw_no_quorum(D, 4, 1), saw_no_quorum(E, 4, 1), back) == [(-4, 54, None)]


def test_the_wait_of_the_first_instance_to_boot_is_the_same_outage() -> None:
    waits = [line(Kind.NO_QUORUM, Turn.BEGAN, second(46)), line(Kind.NO_QUORUM, Turn.ENDED, second(305))]
    assert found(*waits, absent(A, 0, 45, 303), absent(B, 0, 300, 303)) == [(-5, 309, None)]


def test_outages_that_were_seen_before_and_after_stay_apart() -> None:
    before = [saw_no_quorum(C, -60, -63), Change(second(-30), f"{C} quorum", "", Event.QUORUM)]
    after = [saw_no_quorum(C, 90, 87), Change(second(99), f"{C} quorum", "", Event.QUORUM)]
    assert found(*before, *ALL_STOPPED, *after) == [(-68, -24, (C,)), (-7, 54, None), (82, 105, (C,))]


def test_two_reboots_within_minutes_are_both_kept() -> None:
    boots = [Change(second(at), f"{A} {ABSENCE}", "", Event.BOOTED) for at in (45, 145)]
    assert len(merged([*boots, absent(A, 0, 45, 48), absent(A, 100, 145, 148)])) == 4
