"""An outage keeps its starting time while instances come and go."""

from datetime import datetime

from agent.model.aws.fleet import InstanceState
from agent.summary.values import AgentState
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C, D
from tests.summary.scene import Scene


def loses_the_quorum(scene: Scene) -> datetime:
    """Terminate A and C. Return when B's summary first shows that."""
    for each in (A, C):
        scene.loses(each, InstanceState.TERMINATED)
    scene.reports(B, leader=None)
    scene.passes(10)
    scene.quiet_round(B, membership=ex.TIMEOUT)
    assert "no leader since" in scene.summary().verdict
    return scene.now


def a_new_agent_starts(scene: Scene) -> None:
    scene.passes(120)
    scene.listing = ex.fleet(*scene.listing.instances, ex.instance(D))
    scene.quiet_round(B, membership=ex.TIMEOUT)
    scene.plays(ex.a_lost_three(D).seeing(fleet=scene.listing))


def test_a_new_instance_keeps_the_time_also_after_the_last_witness_is_gone(scene: Scene) -> None:
    lost_at = loses_the_quorum(scene)
    a_new_agent_starts(scene)
    assert scene.summary(D).problems[0].since == lost_at

    scene.loses(B, InstanceState.TERMINATED)
    scene.passes(20)
    summary = scene.summary(D)
    assert summary.problems[0].since == lost_at
    assert "no leader since" in summary.verdict


def test_without_a_witness_the_time_is_only_a_limit(scene: Scene) -> None:
    loses_the_quorum(scene)
    a_new_agent_starts(scene)
    scene.states[B] = AgentState.UNKNOWN
    assert "no leader at least since" in scene.summary(D).verdict


def test_a_later_outage_has_its_own_time_although_no_summary_saw_the_quorum(scene: Scene) -> None:
    loses_the_quorum(scene)
    scene.passes(60)
    scene.quiet_round(B)
    scene.passes(10)
    scene.quiet_round(B, membership=ex.TIMEOUT)
    assert scene.summary().problems[0].since == scene.now
