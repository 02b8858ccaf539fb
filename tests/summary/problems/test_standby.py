"""What `status` says of instances that an operator has put in Standby."""

from dataclasses import replace

import pytest

from agent.cli.status.screen import screen
from agent.model.aws.fleet import InstanceState
from agent.summary.alarm import alarming
from agent.summary.evidence import Evidence
from agent.summary.intake.rounds import Roster
from agent.summary.problems.members import of_members
from agent.summary.problems.standby import of_standby
from agent.summary.views import Facts, Machine, Machines
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene


def two_in_standby(scene: Scene) -> None:
    """Put B and C in Standby, which lowers the desired capacity."""
    scene.listing = ex.fleet(ex.instance(A), *(ex.instance(name, lifecycle="Standby") for name in (B, C)), desired=1)
    scene.passes(20)


def shown(scene: Scene) -> str:
    return "\n".join(line.text for line in screen({"summary": plain(scene.summary())}))


def test_standby_is_shown_with_the_way_back_and_raises_no_alert(scene: Scene) -> None:
    two_in_standby(scene)
    text = shown(scene)
    assert text.startswith("Healthy, but i-b and i-c are in Standby, so the group neither counts nor replaces them.")
    assert "`aws autoscaling exit-standby --auto-scaling-group-name group --instance-ids i-b i-c`" in text
    assert "i-b       zone-b  running, Standby  voter" in text
    assert "1 wanted, 3 present (2 in Standby), 3 answering" in text
    assert alarming(scene.summary()) == []
    assert scene.exported() == set()


@pytest.mark.parametrize("state", [InstanceState.STOPPED, InstanceState.RUNNING])
def test_a_silent_member_is_promised_no_replacement_and_stays_in_standby(scene: Scene, state: InstanceState) -> None:
    two_in_standby(scene)
    scene.loses(C, state)
    text = shown(scene)
    assert "terminate it: the group replaces no instance in Standby." in text
    assert "--instance-ids i-b`" in text
    assert "Keep i-c in Standby until repaired" in text


def test_a_stalled_member_is_promised_no_replacement(scene: Scene) -> None:
    two_in_standby(scene)
    summary = scene.summary()
    stalled = replace(summary.members[2], stalled_since=scene.now)
    policy = replace(ex.a_healthy_three(A).policy, replace_unhealthy=True)
    evidence = Evidence(scene.now, policy, A, Roster(), Facts(), {}, {})
    (problem,) = of_members(replace(summary, members=(*summary.members[:2], stalled)), evidence)
    assert "have it replaced" not in problem.todo


def test_no_group_is_guessed_from_the_listing_of_an_older_agent(scene: Scene) -> None:
    machine = Machine(C, "zone-c", InstanceState.RUNNING, None, expected=True, terminating=False, lifecycle="Standby")
    facts = Facts(machines=Machines(scene.now, (machine,)))
    evidence = Evidence(scene.now, ex.a_healthy_three(A).policy, A, Roster(), facts, {}, {})
    (problem,) = of_standby(scene.summary(), evidence)
    assert problem.todo.endswith("return i-c to service.")
