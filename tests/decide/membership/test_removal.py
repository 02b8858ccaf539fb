"""Terminated members and stalled learners are removed, one at a time. No other member is."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import LIVE, SHUTTING_DOWN_OR_TERMINATED, InstanceState
from agent.model.decision.actions import NoAction, RemoveMember, Wait
from agent.model.decision.reasons import Blocker
from agent.model.memory.throttling import Backoff
from tests.kit.examples.cluster import (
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
    for_each,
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

C_SILENT = with_member_down(a_healthy_three(), C)
C_TERMINATED = with_member_down(a_healthy_three(), C, InstanceState.TERMINATED)


@pytest.mark.parametrize("state", sorted(SHUTTING_DOWN_OR_TERMINATED))
def test_a_terminated_member_is_removed(state: InstanceState) -> None:
    example = with_member_down(a_healthy_three(), C, state)
    assert example.action == RemoveMember(MEMBERS[C])
    assert state in example.checked.because


@pytest.mark.parametrize("state", sorted(LIVE))
def test_a_member_whose_instance_can_come_back_stays(state: InstanceState) -> None:
    assert with_member_down(a_healthy_three(), C, state).action == NoAction()


@pytest.mark.parametrize("unknown", [THROTTLED, TIMEOUT])
def test_an_unreadable_listing_removes_no_member(unknown: Any) -> None:
    assert C_SILENT.seeing(fleet=unknown).action == NoAction()


@for_each(
    partial_listing=C_SILENT.seeing(fleet=fleet(instance(A), instance(B))),
    listing_of_an_earlier_round=C_SILENT.seeing(fleet=TIMEOUT).remembering(fleet=C_TERMINATED.observed.fleet),
    seen_by_a_follower=with_member_down(a_healthy_three(seen_by=B), C, InstanceState.TERMINATED),
    quorum_at_risk=C_TERMINATED.seeing(answers=answers(A, silent=(B, C))),
    last_voter=a_healthy_three().seeing(
        membership=membership(voter(C)),
        fleet=fleet(instance(A), instance(C, InstanceState.TERMINATED)),
        answers=answers(silent=(C,)),
    ),
    local_member=a_healthy_three().seeing(
        fleet=fleet(instance(A, InstanceState.SHUTTING_DOWN), instance(B), instance(C))
    ),
    moved_volume_answers_under_a_terminated_name=a_healthy_three().seeing(
        fleet=fleet(instance(A), instance(B), instance(C, InstanceState.TERMINATED), instance(D))
    ),
)
def test_no_member_is_removed(example: Example) -> None:
    assert example.action == NoAction()


def test_no_member_is_removed_without_a_quorum() -> None:
    example = C_TERMINATED.seeing(membership=TIMEOUT)
    assert example.action == Wait(Blocker.QUORUM)


def five_with_two_dead() -> Example:
    members = membership(*map(voter, (A, B, C, D, E)))
    ended = (instance(D, InstanceState.TERMINATED), instance(E, InstanceState.TERMINATED))
    listed = fleet(instance(A), instance(B), instance(C), *ended, desired=5)
    return a_healthy_three().seeing(membership=members, fleet=listed, answers=answers(A, B, C, silent=(D, E)))


def test_two_terminated_members_are_removed_one_at_a_time() -> None:
    first = five_with_two_dead()
    assert first.action == RemoveMember(MEMBERS[D])
    second = first.seeing(membership=membership(*map(voter, (A, B, C, E))))
    assert second.action == RemoveMember(MEMBERS[E])


def test_a_terminated_learner_is_removed_first_because_it_blocks_joins() -> None:
    members = membership(*map(voter, (A, B, C, D)), learner(E))
    assert five_with_two_dead().seeing(membership=members).action == RemoveMember(MEMBERS[E])


class TestForgottenByEc2:
    """`InvalidInstanceID.NotFound` alone does not mean terminated."""

    def test_it_is_removed_after_five_minutes_or_if_its_group_terminated_it(self) -> None:
        assert with_a_forgotten_member().action == RemoveMember(MEMBERS[C])
        ended = fleet(instance(A), instance(B), ended_by_group=frozenset({C}))
        assert with_a_forgotten_member(minutes=4.9).seeing(fleet=ended).action == RemoveMember(MEMBERS[C])

    @for_each(
        not_asked_in_this_round=with_a_forgotten_member().seeing(fleet=fleet(instance(A), instance(B))),
        under_five_minutes=with_a_forgotten_member(minutes=4.9),
        younger_than_an_hour=with_a_forgotten_member().remembering(
            seen_since=dict.fromkeys(MEMBERS.values(), NOW - timedelta(minutes=59))
        ),
        the_record_may_show_an_adoption=with_a_forgotten_member().seeing(head=TIMEOUT).remembering(head=None),
        it_answers=with_a_forgotten_member().seeing(answers=answers(A, B, C)),
        this_instance_is_unknown_too=with_a_forgotten_member().seeing(fleet=fleet(unheard_of=frozenset({A, B, C}))),
    )
    def test_it_stays(self, example: Example) -> None:
        assert example.action == NoAction()


class TestStalledLearners:
    def test_a_learner_that_never_started_is_removed_after_the_join_timeout(self) -> None:
        assert with_a_stalled_learner(2.1).action == RemoveMember(MEMBERS[D])
        assert with_a_stalled_learner(1.9).action == NoAction()

    def test_a_large_database_extends_the_timeout(self) -> None:
        """10 GB at 10 MB/s add 17 minutes."""
        big = replace(status(A), db_size_bytes=10_000_000_000)
        assert with_a_stalled_learner(10).seeing(local=big).action == NoAction()
        assert with_a_stalled_learner(20).seeing(local=big).action == RemoveMember(MEMBERS[D])

    @for_each(
        first_seen_now=with_a_stalled_learner(10).remembering(learners={}),
        seen_by_a_follower=with_a_stalled_learner(10).seeing(local=status(A, leader=B)),
        silent_voter=C_SILENT.remembering(silent_since={MEMBERS[C]: LONG_AGO}),
        unstarted_voter_added_by_an_operator=a_healthy_three().seeing(
            membership=membership(*map(voter, (A, B, C)), replace(unstarted(D), is_learner=False))
        ),
        promoted_since=with_a_stalled_learner(10).seeing(membership=membership(*map(voter, (A, B, C, D)))),
    )
    def test_it_stays(self, example: Example) -> None:
        assert example.action == NoAction()


@pytest.mark.parametrize(("gap_seconds", "removed"), [(60, True), (61, False)])
def test_a_minute_without_an_answer_restarts_the_count(gap_seconds: int, removed: bool) -> None:
    before = with_a_forgotten_member().remembering(fleet_read_at=NOW - timedelta(seconds=gap_seconds))
    after = before.after_round()
    assert isinstance(after.decided.action, RemoveMember) is removed


def test_the_safety_check_needs_a_listing_in_each_of_the_five_minutes() -> None:
    twice = with_a_forgotten_member().remembering(listed_at=(NOW - timedelta(minutes=5), NOW))
    assert twice.checks_against(RemoveMember(MEMBERS[C]))


@pytest.mark.parametrize(("seconds", "asks"), [(10, False), (30, True), (90, False)])
def test_a_backoff_is_overridden_while_an_answer_can_still_save_the_count(seconds: int, asks: bool) -> None:
    throttled_at = NOW - timedelta(seconds=5)
    example = with_a_forgotten_member().remembering(
        listed_at=(NOW - timedelta(seconds=seconds),),
        asked_at={"fleet": throttled_at},
        backoffs={"fleet": Backoff(throttled_at, NOW + timedelta(seconds=25))},
    )
    assert (Reads.FLEET in facts_to_read(*example.values)) is asks
