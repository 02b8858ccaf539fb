"""An instance that boots is said to boot, for a limited time."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.summary.values import AgentState, Health, Summary
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.summary.scene import Scene

LIMIT = timedelta(minutes=5)
START_AGENT = "Run `systemctl start etcd-asg-agent` on i-c"


def starts(scene: Scene, *names: InstanceId, state=InstanceState.RUNNING, agent=AgentState.DOWN) -> None:
    """Start these instances in EC2. Neither their agents nor their members answer yet."""
    scene.passes(20)
    for name in names:
        scene.answers[name], scene.states[name] = ex.SILENT, agent
    started = (replace(ex.instance(name, state), launched_at=scene.now) for name in names)
    others = (each for each in scene.listing.instances if each.id not in names)
    scene.listing = replace(scene.listing, instances=tuple(sorted((*started, *others), key=lambda each: each.id)))


def after(scene: Scene, seconds: float) -> Summary:
    scene.passes(seconds)
    return scene.summary()


@pytest.mark.parametrize(
    ("state", "agent", "later"),
    [
        (InstanceState.PENDING, AgentState.UNKNOWN, "Bring back i-c"),
        (InstanceState.RUNNING, AgentState.UNKNOWN, "Bring back i-c"),
        (InstanceState.RUNNING, AgentState.DOWN, START_AGENT),
    ],
)
def test_a_started_member_boots_until_its_limit(scene: Scene, state, agent, later: str) -> None:
    starts(scene, C, state=state, agent=agent)
    until = scene.now + LIMIT

    booting = after(scene, 30)
    assert booting.verdict.startswith("Degraded: i-c is booting")
    assert [(step.do, step.until) for step in booting.advice] == [("wait", until)]
    assert after(scene, 260).advice[0].until == until
    assert after(scene, 20).todo.startswith(later)


def test_a_member_that_has_answered_since_its_start_does_not_boot(scene: Scene) -> None:
    starts(scene, C)
    scene.answers[C] = ex.status(C)
    after(scene, 20)
    scene.answers[C] = ex.SILENT
    assert after(scene, 20).todo.startswith(START_AGENT)


def test_an_instance_that_comes_back_from_silence_is_rebooting(scene: Scene) -> None:
    scene.loses(C, InstanceState.RUNNING)
    assert after(scene, 20).todo.startswith("Bring back i-c")
    scene.states[C] = AgentState.DOWN
    assert after(scene, 10).verdict.startswith("Degraded: i-c is booting")
    assert after(scene, 290).advice[0].do == "wait"
    assert after(scene, 20).todo.startswith(START_AGENT)
    assert after(scene, 10).todo.startswith(START_AGENT)


def test_a_hold_does_not_delay_a_boot(scene: Scene) -> None:
    scene.aws.put(Hold("ann", "a planned stop", NOW))
    starts(scene, C)
    assert after(scene, 20).todo.startswith("Wait: systemd will start the agent on i-c.")


def test_a_new_instance_boots_before_it_joins(scene: Scene) -> None:
    scene.listing = replace(scene.listing, groups=(replace(scene.listing.groups[0], desired_capacity=5),))
    starts(scene, D, state=InstanceState.PENDING, agent=AgentState.UNKNOWN)
    assert after(scene, 20).verdict == "Degraded: the cluster has 3 of 5 wanted voters, and i-d is booting."


@pytest.mark.parametrize("agent", [AgentState.UNKNOWN, AgentState.DOWN])
def test_without_a_quorum_started_members_are_awaited(scene: Scene, agent: AgentState) -> None:
    starts(scene, A, C, agent=agent)
    booting = after(scene, 20)
    assert booting.health is Health.NO_QUORUM
    assert "i-a and i-c are booting" in booting.verdict
    assert [(step.do, step.instances) for step in booting.advice] == [("wait", (A, C))]
    assert "Wait" not in after(scene, 300).todo


def test_without_a_quorum_only_the_instance_that_is_still_stopped_needs_a_step(scene: Scene) -> None:
    starts(scene, A)
    scene.loses(C)
    assert {step.instances for step in after(scene, 20).advice} == {(C,)}


def test_an_initial_member_has_booted_although_its_etcd_never_answered() -> None:
    scene = Scene(first_rounds=False)
    starts(scene, C)
    scene.passes(20)
    head = replace(ex.record(A, B, C), created_at=scene.now)
    scene.aws.put(head)
    scene.quiet_round(B, head=head, formed=ex.formed(A, B, C), fleet=scene.listing)
    assert after(scene, 5).todo.startswith(START_AGENT)
