"""When the advice about an excluded instance ends."""

from dataclasses import replace

import pytest

from agent.bucket.client import exclusion_key
from agent.decide.recovery.exclusions import known_log_end
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import Cause, Exclusion
from agent.model.host.disk import EtcdStopped, Stage
from agent.summary.values import AgentState, Health
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C
from tests.summary.scene import Scene

END_IT = f"Stop or terminate {C}"
NAMES = [C, "vol-1"]


def without_c(state: InstanceState = InstanceState.RUNNING, excluded: object = NAMES) -> Scene:
    """A and B are the members of generation 2."""
    scene = Scene(first_rounds=False)
    scene.loses(C, state)
    head = replace(ex.record(A, B), generation=2, cause=Cause("quorum-lost", {"excluded": excluded}))
    for each in (A, B):
        members = ex.membership(ex.voter(A), ex.voter(B))
        scene.plays(ex.a_healthy_three(each).seeing(head=head, membership=members, fleet=scene.listing))
    return scene


def test_it_ends_for_good_once_the_disk_is_fenced_and_etcd_has_stopped() -> None:
    scene, old = without_c(), ex.a_healthy_three(C)
    fenced = old.seeing(
        disk=replace(old.observed.disk, identity=replace(old.observed.disk.identity, stage=Stage.FENCED))
    )
    del scene.states[C]
    for each in (old, old.seeing(process=EtcdStopped()), old.seeing(disk=ex.TIMEOUT), fenced):
        scene.plays(each)
        assert END_IT in scene.summary().todo
    scene.plays(fenced.seeing(process=EtcdStopped()))
    assert END_IT not in scene.summary().todo
    scene.loses(C, InstanceState.RUNNING)
    assert END_IT not in scene.summary().todo


def test_it_ends_with_the_instance() -> None:
    assert C not in without_c(InstanceState.TERMINATED).summary().todo


def test_a_stopped_one_is_not_simply_started_again() -> None:
    assert without_c(InstanceState.STOPPED).summary().todo.startswith(f"Keep {C} stopped until the bucket")


def test_an_agent_that_is_down_is_started() -> None:
    scene = without_c()
    scene.states[C] = AgentState.DOWN
    assert f"`systemctl start etcd-asg-agent` on {C}" in scene.summary().todo


@pytest.mark.parametrize("excluded", [None, 7, [{}]])
def test_invalid_evidence_names_no_instance(excluded: object) -> None:
    assert END_IT not in without_c(excluded=excluded).summary().todo


def test_it_is_not_called_back_while_the_recovery_waits_for_another() -> None:
    scene, lost = Scene(), ex.a_lost_three(A)
    for each in (B, C):
        scene.loses(each, InstanceState.RUNNING)
    scene.plays(
        lost.seeing(fleet=scene.listing, exclusions=(Exclusion(C, "", "ann", NOW, known_log_end(lost.observed)),))
    )
    assert scene.summary(A).todo.startswith(f"Bring back {B}: ")


def test_an_operator_sees_an_exclusion_before_the_round_that_acts_on_it_has_ended() -> None:
    scene, lost = Scene(), ex.a_lost_three(A)
    for each in (B, C):
        scene.loses(each, InstanceState.RUNNING)
    scene.plays(lost.seeing(fleet=scene.listing))
    exclusion = Exclusion(C, "", "ann", NOW, known_log_end(lost.observed))
    scene.aws.sim.objects[exclusion_key(1, exclusion)] = (exclusion.to_json(), NOW)
    assert scene.summary(A).todo.startswith(f"Bring back {B}: ")


def test_a_generation_that_forms_during_a_refresh_is_not_judged_by_the_old_members() -> None:
    class Forming(Scene):
        def statuses(self, endpoints):
            alone = replace(ex.membership(ex.voter(A)), cluster_id=ex.OTHER_CLUSTER)
            self.quiet_round(A, membership=alone)
            return super().statuses(endpoints)

    scene = Forming()
    for each in (B, C):
        scene.loses(each, InstanceState.RUNNING)
    scene.reports(A, cluster_id=ex.OTHER_CLUSTER)
    s = scene.summary(A)
    assert (s.health, s.voters.answering, s.voters.present) == (Health.DEGRADED, 1, 1)
