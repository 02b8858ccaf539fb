"""What an agent records of its member's absence, from its rounds and the sign of life on its disk. From values."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.arrivals import changes_in
from agent.model.change import Absence, Event
from agent.model.host.sign_of_life import SignOfLife
from agent.model.round import Round
from agent.summary.changes import merged
from agent.summary.own_absence import OwnAbsence
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, B
from tests.summary.scene import DONE, IDLE

SERVES = ex.a_healthy_three(B)
DOWN = ex.a_stopped_member(B)
WAITS = SERVES.seeing(local=ex.status(B, leader=None), membership=ex.TIMEOUT)
TERM = ex.status(B).raft_term
LAST = SignOfLife(ex.A_MINUTE_AGO, "an earlier boot", ex.CLUSTER, ex.MEMBERS[B], True, TERM - 1, 3)


def play(last, *examples, voters=3):
    """Play a round each second, which takes half a second. Return the recorded changes, and the sign for the disk."""
    state, found = OwnAbsence(last), []
    for number, example in enumerate(examples):
        observed = replace(example.observed, now=NOW + timedelta(seconds=number))
        round_ = Round(observed, IDLE, (), IDLE, DONE, example.memory, timedelta(seconds=0.5), timedelta(0))
        state = state.after(round_, voters)
        found += filter(None, [state.found])
    return found, state.sign


def test_a_boot_and_the_return_are_recorded_once() -> None:
    (boot, back), sign = play(LAST, DOWN, DOWN, WAITS, SERVES, SERVES)
    assert (boot.at, boot.text) == (
        NOW,
        "i-b has booted; the last sign of life on its disk is from 2026-01-01 11:59:00 UTC",
    )
    assert (back.at, back.absence) == (NOW + timedelta(seconds=3.5), Absence(LAST.at, NOW, TERM - 1, TERM, 3))
    assert sign == replace(LAST, at=NOW + timedelta(seconds=4), boot_id=ex.me(B).boot_id, term=TERM)


def test_the_sign_and_the_absence_are_read_as_they_were_stored() -> None:
    changes, sign = play(LAST, DOWN, SERVES)
    assert SignOfLife.from_json(sign.to_json()) == sign
    assert list(changes_in({"changes": [change.to_document() for change in changes]})) == changes


def test_a_restart_of_only_the_agent_is_no_absence() -> None:
    assert play(LAST, SERVES.seeing(process=ex.TIMEOUT), WAITS, SERVES, DOWN, SERVES)[0] == []


def test_an_unknown_process_postpones_the_question() -> None:
    assert len(play(LAST, DOWN.seeing(process=ex.TIMEOUT), DOWN, SERVES)[0]) == 2


def test_without_a_sign_on_the_disk_nothing_is_known() -> None:
    assert play(None, DOWN, SERVES)[0] == []


def test_an_etcd_that_ended_with_its_agent_was_absent_without_a_boot() -> None:
    (back,), _ = play(replace(LAST, boot_id=ex.me(B).boot_id), DOWN, SERVES)
    assert back.absence is not None


@pytest.mark.parametrize("other", [{"cluster_id": ex.OTHER_CLUSTER}, {"member_id": ex.MEMBERS[ex.D]}])
def test_a_new_member_on_the_disk_ends_no_absence(other) -> None:
    assert [change.event for change in play(replace(LAST, **other), DOWN, SERVES)[0]] == [Event.BOOTED]


def test_a_learner_is_back_without_an_absence() -> None:
    _, sign = play(None, SERVES.seeing(local=replace(ex.status(B), is_learner=True)))
    (back,), _ = play(sign, DOWN, SERVES)
    assert (back.event, back.absence) == (Event.BACK, None)


@pytest.mark.parametrize(("then", "now"), [(1, 3), (3, 0)])
def test_the_larger_number_of_voters_counts(then: int, now: int) -> None:
    assert play(replace(LAST, voters=then), DOWN, SERVES, voters=now)[0][-1].absence.voters == 3


def test_a_round_without_a_quorum_is_no_sign_of_life() -> None:
    assert play(None, SERVES, SERVES.seeing(membership=ex.TIMEOUT), WAITS, DOWN)[1].at == NOW


def test_a_second_return_within_minutes_is_no_copy_of_the_first() -> None:
    (boot, back), _ = play(LAST, DOWN, SERVES)
    again = replace(back, at=back.at + timedelta(minutes=5))
    assert merged([boot, back, back, again]) == (boot, back, again)
