"""Who leaves the list: the proven dead and the stalled learner, one at a time, and nobody else ever."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.polling import Reads, facts_to_read
from agent.model.actions import NoAction, RemoveMember, Wait
from agent.model.fleet import LIVE, SHUTTING_DOWN_OR_TERMINATED, InstanceState
from agent.model.memory import remember
from agent.model.reasons import Blocker
from agent.model.throttling import Backoff
from tests.decide.examples import (
    LONG_AGO,
    MEMBERS,
    NOW,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    answers,
    fleet,
    instance,
    learner,
    membership,
    status,
    unstarted,
    voter,
    with_a_forgotten_member,
    with_a_stalled_learner,
    with_member_down,
)


@pytest.mark.parametrize("state", sorted(SHUTTING_DOWN_OR_TERMINATED))
def test_a_member_whose_instance_ended_is_removed(state: InstanceState) -> None:
    example = with_member_down(a_healthy_three(), C, state)
    assert example.action == RemoveMember(MEMBERS[C])
    assert state in example.carried_out.because


@pytest.mark.parametrize("state", sorted(LIVE))
def test_a_member_whose_instance_can_come_back_stays(state: InstanceState) -> None:
    assert with_member_down(a_healthy_three(), C, state).action == NoAction()


@pytest.mark.parametrize("unknown", [THROTTLED, TIMEOUT])
def test_a_throttled_listing_removes_nobody(unknown: Any) -> None:
    assert with_member_down(a_healthy_three(), C).seeing(fleet=unknown).action == NoAction()


def test_a_partial_listing_removes_nobody() -> None:
    listed = fleet(instance(A), instance(B))
    assert with_member_down(a_healthy_three(), C).seeing(fleet=listed).action == NoAction()


def test_a_fleet_of_the_last_round_removes_nobody() -> None:
    """What is remembered may count whom to expect; it never removes."""
    listed = fleet(instance(A), instance(B), instance(C, InstanceState.TERMINATED))
    example = with_member_down(a_healthy_three(), C).seeing(fleet=TIMEOUT).remembering(fleet=listed)
    assert example.action == NoAction()


def test_only_the_leaders_agent_removes() -> None:
    example = with_member_down(a_healthy_three(seen_by=B), C, InstanceState.TERMINATED)
    assert example.action == NoAction()


def test_without_a_list_that_a_quorum_stood_behind_nobody_is_removed() -> None:
    example = with_member_down(a_healthy_three(), C, InstanceState.TERMINATED).seeing(membership=TIMEOUT)
    assert example.action == Wait(Blocker.QUORUM)


def test_the_dead_stay_while_too_few_of_the_others_answer() -> None:
    """After the quorum blip another tool would clean up here, and lose the cluster."""
    example = with_member_down(a_healthy_three(), C, InstanceState.TERMINATED)
    assert example.seeing(answers=answers(A, silent=(B, C))).action == NoAction()


def test_the_last_voter_is_never_removed() -> None:
    members = membership(voter(C))
    listed = fleet(instance(A), instance(C, InstanceState.TERMINATED))
    example = a_healthy_three().seeing(membership=members, fleet=listed, answers=answers(silent=(C,)))
    assert example.action == NoAction()


def test_nobody_removes_itself() -> None:
    listed = fleet(instance(A, InstanceState.SHUTTING_DOWN), instance(B), instance(C))
    assert a_healthy_three().seeing(fleet=listed).action == NoAction()


def five_with_two_dead() -> Example:
    members = membership(*map(voter, (A, B, C, D, E)))
    ended = (instance(D, InstanceState.TERMINATED), instance(E, InstanceState.TERMINATED))
    listed = fleet(instance(A), instance(B), instance(C), *ended, desired=5)
    return a_healthy_three().seeing(membership=members, fleet=listed, answers=answers(A, B, C, silent=(D, E)))


def test_two_dead_of_five_go_one_at_a_time() -> None:
    first = five_with_two_dead()
    assert first.action == RemoveMember(MEMBERS[D])
    second = first.seeing(membership=membership(*map(voter, (A, B, C, E))))
    assert second.action == RemoveMember(MEMBERS[E])


def test_a_dead_learner_goes_first_because_it_blocks_whoever_would_join() -> None:
    members = membership(*map(voter, (A, B, C, D)), learner(E))
    assert five_with_two_dead().seeing(membership=members).action == RemoveMember(MEMBERS[E])


class TestForgottenByEc2:
    """`InvalidInstanceID.NotFound` alone does not mean terminated."""

    def test_twice_unknown_and_older_than_an_hour_is_gone(self) -> None:
        assert with_a_forgotten_member().action == RemoveMember(MEMBERS[C])

    def test_looks_of_before_do_not_count_where_this_one_says_nothing(self) -> None:
        listed = fleet(instance(A), instance(B))
        assert with_a_forgotten_member().seeing(fleet=listed).action == NoAction()

    def test_once_is_not_enough(self) -> None:
        assert with_a_forgotten_member(minutes=4.9).action == NoAction()

    def test_a_member_younger_than_an_hour_may_not_be_known_yet(self) -> None:
        young = dict.fromkeys(MEMBERS.values(), NOW - timedelta(minutes=59))
        assert with_a_forgotten_member().remembering(seen_since=young).action == NoAction()

    def test_a_member_that_answers_is_not_gone(self) -> None:
        assert with_a_forgotten_member().seeing(answers=answers(A, B, C)).action == NoAction()

    def test_an_ec2_that_does_not_know_ourselves_speaks_of_another_account(self) -> None:
        listed = fleet(unheard_of=frozenset({A, B, C}))
        assert with_a_forgotten_member().seeing(fleet=listed).action == NoAction()

    def test_its_groups_word_is_enough(self) -> None:
        ended = fleet(instance(A), instance(B), ended_by_group=frozenset({C}))
        assert with_a_forgotten_member(minutes=4.9).seeing(fleet=ended).action == RemoveMember(MEMBERS[C])


def test_a_volume_that_moved_answers_under_the_name_of_an_instance_that_ended() -> None:
    listed = fleet(instance(A), instance(B), instance(C, InstanceState.TERMINATED), instance(D))
    assert a_healthy_three().seeing(fleet=listed).action == NoAction()


class TestStalledLearners:
    def test_a_learner_that_never_started_is_removed_after_join_timeout(self) -> None:
        assert with_a_stalled_learner(2.1).action == RemoveMember(MEMBERS[D])

    def test_before_that_it_has_time(self) -> None:
        assert with_a_stalled_learner(1.9).action == NoAction()

    def test_a_large_database_gives_it_more(self) -> None:
        """10 GB at 10 MB/s: seventeen minutes on top."""
        big = replace(status(A), db_size_bytes=10_000_000_000)
        assert with_a_stalled_learner(10).seeing(local=big).action == NoAction()
        assert with_a_stalled_learner(20).seeing(local=big).action == RemoveMember(MEMBERS[D])

    def test_a_learner_never_seen_before_has_all_its_time(self) -> None:
        assert with_a_stalled_learner(10).remembering(learners={}).action == NoAction()

    def test_only_the_leaders_agent_ends_its_time(self) -> None:
        assert with_a_stalled_learner(10).seeing(local=status(A, leader=B)).action == NoAction()

    def test_a_silent_voter_has_no_such_time(self) -> None:
        example = with_member_down(a_healthy_three(), C).remembering(silent_since={MEMBERS[C]: LONG_AGO})
        assert example.action == NoAction()

    def test_an_unstarted_voter_of_somebody_else_is_left_alone(self) -> None:
        """Added by hand with etcdctl: we did not ask for it and cannot tell whose it is."""
        members = membership(*map(voter, (A, B, C)), replace(unstarted(D), is_learner=False))
        assert a_healthy_three().seeing(membership=members).action == NoAction()

    def test_nor_has_a_learner_that_votes_by_now(self) -> None:
        example = with_a_stalled_learner(10).seeing(membership=membership(*map(voter, (A, B, C, D))))
        assert example.action == NoAction()


@pytest.mark.parametrize(("gap_seconds", "removed"), [(60, True), (61, False)])
def test_a_minute_without_an_answer_restarts_the_count(gap_seconds: int, removed: bool) -> None:
    before = with_a_forgotten_member().remembering(fleet_read_at=NOW - timedelta(seconds=gap_seconds))
    after = replace(before, memory=remember(before.memory, before.o, before.policy))
    assert isinstance(after.decided.action, RemoveMember) is removed


def test_the_safety_check_wants_an_answer_in_each_of_the_five_minutes() -> None:
    twice = with_a_forgotten_member().remembering(listed_at=(NOW - timedelta(minutes=5), NOW))
    assert twice.objections_to(RemoveMember(MEMBERS[C]))


@pytest.mark.parametrize(("seconds", "asks"), [(10, False), (30, True), (90, False)])
def test_a_backoff_is_overridden_while_an_answer_can_still_save_the_count(seconds: int, asks: bool) -> None:
    throttled_at = NOW - timedelta(seconds=5)
    example = with_a_forgotten_member().remembering(
        listed_at=(NOW - timedelta(seconds=seconds),),
        asked_at={"fleet": throttled_at},
        backoffs={"fleet": Backoff(throttled_at, NOW + timedelta(seconds=25))},
    )
    assert (Reads.FLEET in facts_to_read(*example.values)) is asks
