"""EC2 lists no instances while a zone is impaired: the dead elsewhere go, and what needs to know everybody waits."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.decide.recovery.loss import NotProven, judge_loss
from agent.model.actions import CreateGeneration, PromoteMember, RemoveMember, Wait
from agent.model.fleet import FleetDescription, Group, Instance, InstanceState
from agent.model.hold import Hold
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory, remember
from agent.model.reasons import Blocker
from agent.model.unlisted import NoListing, Unlisted, described
from tests.decide.examples import (
    A_MINUTE_AGO,
    LONG_AGO,
    MEMBERS,
    NOW,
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
    voter,
)

TERMINATED, SHUTTING_DOWN = InstanceState.TERMINATED, InstanceState.SHUTTING_DOWN


def unlisted(*instances: Instance, desired: int = 3) -> Unlisted:
    told = FleetDescription(tuple(sorted(instances, key=lambda each: each.id)), (Group("group", desired),))
    return Unlisted(UnknownReason.FAILED, "EC2 lists no instances", told)


def without_b(*told: Instance) -> Example:
    """B does not answer, C's zone is impaired, and EC2 describes these."""
    return a_healthy_three().seeing(answers=answers(A, C, silent=(B,)), fleet=unlisted(*told))


def test_it_is_unknown_to_everything_that_reads_a_fleet() -> None:
    trouble = NoListing(UnknownReason.FAILED, "out", FleetDescription((instance(A),), ()))
    assert isinstance(trouble.unknown, Unknown)
    told = described(trouble.unknown)
    assert told is not None
    assert told.find(A) == instance(A)
    assert described(Unknown(UnknownReason.FAILED)) is None
    assert described(fleet(instance(A))) == fleet(instance(A))


@pytest.mark.parametrize("told", [(instance(A), instance(B, TERMINATED)), (instance(B, TERMINATED),)])
def test_a_member_that_ec2_calls_terminated_is_removed(told: tuple[Instance, ...]) -> None:
    """Whether or not this instance is in the impaired zone itself."""
    assert without_b(*told).action == RemoveMember(MEMBERS[B])


@pytest.mark.parametrize(
    "told", [(instance(A),), (instance(A), instance(B)), (instance(A), instance(B, InstanceState.STOPPED))]
)
def test_one_that_it_does_not_describe_or_that_lives_is_not(told: tuple[Instance, ...]) -> None:
    example = without_b(*told)
    assert not isinstance(example.action, RemoveMember)
    assert example.objections_to(RemoveMember(MEMBERS[B]))


def test_one_that_answers_is_dead_only_when_it_shuts_down() -> None:
    for state, goes in ((TERMINATED, False), (SHUTTING_DOWN, True)):
        example = a_healthy_three().seeing(fleet=unlisted(instance(A), instance(B, state)))
        assert (example.action == RemoveMember(MEMBERS[B])) is goes
        assert bool(example.objections_to(RemoveMember(MEMBERS[B]))) is not goes


def test_a_learner_is_promoted() -> None:
    seen_by = replace(learner(C))
    example = a_healthy_three(seen_by=C).seeing(
        membership=membership(voter(A), voter(B), seen_by), fleet=unlisted(instance(A), instance(C))
    )
    assert example.action == PromoteMember(MEMBERS[C])
    later = example.seeing(fleet=Unknown(UnknownReason.NOT_ASKED))
    told = later.remembering(described=FleetDescription((instance(C),), (Group("group", 3),)), described_at=NOW)
    assert told.action == PromoteMember(MEMBERS[C])


def test_a_loss_is_not_proven() -> None:
    example = without_b(instance(A), instance(B, TERMINATED)).seeing(reports=(), exclusions=())
    verdict = judge_loss(*example.values)
    assert isinstance(verdict, NotProven)
    assert "EC2's instance listing" in str(verdict)


# ---- what is remembered


def after(memory: Memory, told: Unlisted) -> Memory:
    example = a_healthy_three().seeing(fleet=told)
    return remember(memory, example.o, example.policy)


def test_news_of_some_is_added_to_the_last_whole_listing() -> None:
    before = a_healthy_three().remembering(fleet_read_at=A_MINUTE_AGO, ended_since={D: LONG_AGO, E: LONG_AGO}).memory
    memory = after(before, unlisted(instance(A), instance(B, TERMINATED), instance(D), desired=5))
    assert memory.ec2.fleet is not None
    assert [each.id for each in memory.ec2.fleet.instances] == [A, B, C, D]
    assert memory.ec2.fleet.find(B) == instance(B, TERMINATED)
    assert memory.ec2.fleet.desired_capacity == 5
    assert memory.ec2.fleet_read_at == A_MINUTE_AGO, "that was the last whole one"
    assert memory.ec2.ended_since == {B: NOW, E: LONG_AGO}, "EC2 knows D again, and says nothing of E"
    assert memory.ec2.last_described == (memory.ec2.described, NOW)


def test_some_instances_never_become_a_fleet() -> None:
    memory = after(Memory(), unlisted(instance(B)))
    assert memory.ec2.fleet is None
    assert memory.lifecycle.protected is None
    whole = a_healthy_three()
    assert remember(memory, whole.o, whole.policy).ec2.described is None


def test_a_hold_by_a_tag_of_the_group_counts() -> None:
    held = Group("group", 3, Hold("a tag", "we move the volumes"))
    told = FleetDescription((instance(A), instance(B, TERMINATED)), (held,))
    example = without_b().seeing(fleet=Unlisted(UnknownReason.FAILED, "", told))
    assert isinstance(example.action, Wait)
    new = example.remembering(fleet=None, described=told, described_at=NOW)
    assert new.action == Wait(Blocker.HOLD), "an agent that has just started has seen no whole listing"


def test_no_first_generation_is_written() -> None:
    example = a_healthy_three().seeing(head=None, reports=(), snapshots=(), listening=frozenset())
    record = example.memory.bucket.head
    assert record is not None
    why = "cannot confirm that ec2 lists the whole fleet"
    assert why not in example.objections_to(CreateGeneration(record))
    assert why in example.seeing(fleet=unlisted(instance(A))).objections_to(CreateGeneration(record))
