"""A group that retains instances may never terminate a silent one. So status awaits no such termination."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import Group, InstanceState
from agent.model.hold import Hold
from agent.summary.values import AgentState
from tests.kit.examples import cluster as ex
from tests.kit.examples import kept_volumes as kept
from tests.kit.examples.cluster import NOW, A, B, C, D

WAITING, RETAINED = "Terminating:Wait", "Terminating:Retained"
in_either_state = pytest.mark.parametrize("lifecycle", [WAITING, RETAINED])


@pytest.fixture(params=["scene", "three"], ids=["root volumes", "kept volumes"])
def either(request):
    return request.getfixturevalue(request.param)


def retains_c(scene, lifecycle, *others, state=InstanceState.STOPPED):
    fleet = ex.fleet(ex.instance(A), ex.instance(B), replace(ex.instance(C), lifecycle=lifecycle), *others)
    scene.listing = replace(fleet, groups=(Group("group", 3, retains=True),))
    scene.loses(C, state)


def loses_the_quorum(scene):
    scene.answers |= {each: ex.status(each, leader=None) for each in (A, B)}


@in_either_state
def test_beside_a_quorum_the_instance_is_started_or_given_up(scene, lifecycle) -> None:
    retains_c(scene, lifecycle)
    assert scene.summary().todo == (
        "Start i-c. If it is beyond repair, terminate i-c: its group has a policy to retain instances."
    )


@pytest.mark.parametrize(
    ("state", "agent"),
    [(InstanceState.STOPPED, AgentState.UNKNOWN), (InstanceState.RUNNING, AgentState.DOWN)],
    ids=["stopped", "its agent has handed the volume over"],
)
def test_beside_a_quorum_only_the_termination_ends_the_move_of_its_kept_volume(three, state, agent) -> None:
    retains_c(three, RETAINED, state=state)
    three.states[C] = agent
    assert three.summary().todo == (
        "Terminate i-c: its group has retained it, and only that releases vol-0000000c, with its data."
    )


def test_while_the_hook_waits_the_volume_may_still_be_handed_over(three) -> None:
    retains_c(three, WAITING, state=InstanceState.RUNNING)
    three.states[C] = AgentState.DOWN
    advice = three.summary().advice
    assert [(step.do, step.only_if) for step in advice] == [("wait", ""), ("terminate", "its group retains it")]


@in_either_state
def test_under_a_hold_no_termination_is_advised(either, lifecycle) -> None:
    either.aws.put(Hold("alice", "keep-a-disk", NOW))
    retains_c(either, lifecycle)
    advice = either.summary().advice
    assert "terminate" not in [step.do for step in advice]
    assert advice[-1].command == ("etcd-asg-agent", "hold", "off")


@in_either_state
def test_without_a_quorum_its_termination_is_only_the_last_resort(either, lifecycle) -> None:
    retains_c(either, lifecycle)
    loses_the_quorum(either)
    advice = either.summary().advice
    assert [(step.do, step.only_if) for step in advice] == [("start", ""), ("terminate", "it is beyond repair")]


def test_a_listing_that_omits_the_groups_policy_still_shows_a_retained_instance(either) -> None:
    retains_c(either, RETAINED)
    either.listing = replace(either.listing, groups=(Group("group", 3),))
    assert "retain" in either.summary().todo


def test_a_running_agent_still_releases_its_volume(three) -> None:
    retains_c(three, WAITING, state=InstanceState.RUNNING)
    three.states[C] = AgentState.RUNNING
    assert three.summary().todo.startswith("Wait: the agents will attach vol-0000000c to the next instance in zone-c,")


@in_either_state
def test_the_replacement_that_waits_for_its_volume_is_not_blamed(three, lifecycle) -> None:
    retains_c(three, lifecycle, replace(kept.in_zone_of(C, D), launched_at=three.now - timedelta(minutes=6)))
    loses_the_quorum(three)
    lost = ex.a_lost_three(A).seeing(disk=kept.disk_of(A), fleet=three.listing, volumes=kept.ledger())
    survivor = ex.data_report(A, B, C, volume=kept.VOLUMES[A])
    three.plays(lost.seeing(reports=ex.fresh(survivor)).remembering(fleet=three.listing))
    s = three.summary(A)
    assert C in s.todo
    assert not [each.todo for each in s.problems if D in each.todo]
