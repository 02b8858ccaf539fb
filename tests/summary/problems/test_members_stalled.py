"""What status says about members that answer, and do not work."""

from datetime import timedelta

import pytest

from agent.model.known import Unknown, UnknownReason
from agent.model.memory.health import Standstill
from agent.summary.values import Health
from agent.telemetry.gauges import CLUSTER_GAUGES
from agent.telemetry.metrics import Metrics
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import MEMBERS, A, B, C


def stalls(scene, name=C):
    since = scene.now - timedelta(seconds=40)
    scene.answers[name] = ex.stalled(name)
    standstill = Standstill(999, since, (ex.peer(name),))
    known = {"standstills": {MEMBERS[name]: standstill}, "quorum_at": scene.now, "cluster_id": ex.CLUSTER}
    scene.plays(ex.a_healthy_three().answering(name, ex.stalled(name)).remembering(**known))


def stalled_series(metrics, summary):
    metrics.set_summary(summary)
    return [line for line in metrics.exposition()[0].decode().splitlines() if line.startswith("etcd_asg_agent_voter_")]


def test_every_agent_names_a_stalled_voter_until_it_has_caught_up(scene):
    metrics = Metrics(version="0", rules=(), blockers=())
    stalls(scene)
    summary = scene.summary(B)
    assert summary.verdict.startswith("Degraded: i-c is stalled: its etcd runs, but applies no write")
    assert summary.voters.may_fail == 0
    assert stalled_series(metrics, summary) == ['etcd_asg_agent_voter_stalled{voter="i-c"} 1.0']
    scene.reports(C)
    assert scene.summary(B).health is Health.HEALTHY
    assert stalled_series(metrics, scene.summary(B)) == []


def test_no_termination_is_advised_while_the_quorum_may_rest_on_the_stalled_voter(scene):
    def advice():
        return next(each.todo for each in scene.summary(A).problems if each.entry == "EtcdVoterStalled")

    stalls(scene)
    assert "terminate i-c: the group" in advice()
    scene.answers[B] = ex.SILENT
    assert "Do not terminate" in advice()


def test_the_old_view_of_an_agent_that_hangs_names_no_voter(scene):
    stalls(scene)
    scene.passes(31)
    assert all(each.stalled_since is None for each in scene.summary(B).members)


def test_a_leader_that_only_hung_members_name_is_none(scene):
    scene.reports(A, leader=None)
    for each in (A, B, C):
        lost = ex.a_healthy_three(each).seeing(membership=ex.TIMEOUT)
        scene.plays(lost.remembering(no_quorum_since=scene.now - timedelta(seconds=15)))
    summary = scene.summary(A)
    assert summary.health is Health.NO_QUORUM
    assert summary.todo.startswith("Check the disks of i-b and i-c")


def test_a_wrong_password_is_no_lost_quorum(scene):
    for each in (A, B, C):
        refused = ex.a_healthy_three(each).seeing(membership=Unknown(UnknownReason.OURS, "authentication failed"))
        scene.plays(refused.remembering(no_quorum_since=ex.LONG_AGO))
    assert scene.summary(A).health is not Health.NO_QUORUM


@pytest.mark.parametrize(("why", "value"), [(UnknownReason.TIMEOUT, False), (UnknownReason.OURS, True)])
def test_the_gauge_shows_no_leader_that_serves_no_read(why, value):
    (gauge,) = (each for each in CLUSTER_GAUGES if each.name == "has_leader")
    example = ex.a_healthy_three(B).seeing(membership=Unknown(why)).remembering(no_quorum_since=ex.A_MINUTE_AGO)
    assert gauge.value(example.observed, example.memory) is value
