"""A desired capacity in weights, vCPUs or memory forms no cluster, but a running cluster is still repaired."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.shared.voters import voters_wanted
from agent.model.aws.fleet import Fleet, FleetDescription, Group, Transition
from agent.model.decision import actions
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import Member
from agent.model.ids import InstanceId, MemberId
from tests.kit.examples.cluster import (
    MEMBERS,
    NOW,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_learner,
    a_new_instance,
    answers,
    before_the_first_generation,
    fleet,
    instance,
    learner,
    membership,
    voter,
)

WEIGHTED = (Group("group", 6, uncounted="its desired capacity counts weights, not instances (WeightedCapacity 2)"),)


def weighted(listed: Fleet) -> Fleet:
    return replace(listed, groups=WEIGHTED)


def test_no_first_generation_is_written() -> None:
    example = before_the_first_generation(A)
    created = example.action_as(actions.CreateGeneration)
    refused = example.seeing(fleet=weighted(fleet(instance(A), instance(B), instance(C))))
    assert refused.action_as(actions.AlertOperator).reason is Reason.UNCOUNTED_CAPACITY
    assert "group group: its desired capacity counts weights" in refused.decided.because
    assert "cannot confirm that the desired capacity is known" in refused.checks_against(created)


@pytest.mark.parametrize(("voters", "promoted"), [((A, B), True), ((A, B, C), False)])
def test_a_lost_voter_is_replaced_and_none_is_added(voters: tuple[InstanceId, ...], promoted: bool) -> None:
    listed = weighted(fleet(*map(instance, (*voters, D))))
    example = a_learner().seeing(membership=membership(*map(voter, voters), learner(D)), fleet=listed)
    assert example.action == (actions.PromoteMember(MEMBERS[D]) if promoted else actions.NoAction())
    assert promoted or "the number wanted is not known" in example.decided.because


def test_the_voter_count_is_kept_while_voters_are_replaced() -> None:
    """Two of three were terminating and one has left. The cluster must not shrink to one voter."""
    listed = weighted(fleet(instance(A, lifecycle="Terminating:Wait"), instance(B), instance(D)))
    example = a_learner().seeing(membership=membership(voter(A), voter(B), learner(D)), fleet=listed)
    assert example.action == actions.PromoteMember(MEMBERS[D])


@pytest.mark.parametrize(
    ("voters", "terminating", "wanted"),
    [(1, 0, 1), (1, 1, 1), (2, 0, 3), (2, 1, 3), (3, 0, 3), (3, 2, 3), (4, 1, 3), (4, 0, 5), (5, 1, 5), (7, 0, 7)],
)
def test_the_voter_target_follows_the_current_voters(voters: int, terminating: int, wanted: int) -> None:
    names = [InstanceId(f"i-{each}") for each in range(voters)]
    states = ["Terminating:Wait"] * terminating + ["InService"] * (voters - terminating)
    listed = weighted(
        fleet(*(replace(instance(A), id=name, lifecycle=state) for name, state in zip(names, states, strict=True)))
    )
    members = membership(*(Member(MemberId(number), name, ()) for number, name in enumerate(names, 1)))
    assert voters_wanted(members, listed) == wanted
    assert voters_wanted(members, replace(listed, groups=(replace(WEIGHTED[0], desired_capacity=0),))) == 1


@pytest.mark.parametrize(("voters", "instances"), [((A,), (A, D, E)), ((A, B, C), (A, B, C, D, E))])
def test_two_voters_that_were_lost_at_once_are_replaced(
    voters: tuple[InstanceId, ...], instances: tuple[InstanceId, ...]
) -> None:
    listed = weighted(fleet(*map(instance, instances)))
    assert voters_wanted(membership(*map(voter, voters), learner(D)), listed) == len(instances)
    impaired = FleetDescription(listed.instances[1:], WEIGHTED, undescribed=((A, "InService"),))
    assert voters_wanted(membership(*map(voter, voters), learner(D)), impaired) == len(instances)


def test_instances_missing_from_a_full_listing_do_not_raise_the_target() -> None:
    """They may be another group's web servers."""
    lagging = weighted(fleet(*map(instance, (A, B, C)), undescribed=((D, "InService"), (E, "InService"))))
    assert voters_wanted(membership(*map(voter, (A, B, C))), lagging) == 3


def test_a_terminating_member_does_not_wait_for_one_voter_per_weight() -> None:
    seen = weighted(fleet(instance(A), instance(B, lifecycle="Terminating:Wait"), instance(C)))
    leaves = a_healthy_three(B).seeing(lifecycle_target="Terminated", fleet=seen, answers=answers(A, B, C))
    leaves = leaves.remembering(group_terminates_since=NOW - timedelta(seconds=1), heartbeat_at=NOW)
    assert leaves.action == actions.RemoveMember(MEMBERS[B])


def test_one_instance_at_a_time_completes_its_launch_beside_a_standby_learner() -> None:
    """The group may terminate a voter for each."""
    four = membership(voter(A), voter(B), voter(C), learner(D))
    statuses = answers(A, B, C, D)

    def seen(*in_service: InstanceId) -> Example:
        there = (replace(instance(A), id=each) for each in (A, B, C, D, *in_service))
        listed = weighted(fleet(*there, instance(E, lifecycle="Pending:Wait")))
        waits = a_new_instance(E).seeing(membership=four, answers=statuses, fleet=listed)
        return waits.remembering(fleet=listed, fleet_read_at=NOW, launching_since=NOW, heartbeat_at=NOW)

    assert seen().action == actions.CompleteHook(Transition.LAUNCHING)
    assert not isinstance(seen(InstanceId("i-another")).action, actions.CompleteHook)
