"""Which agent speaks for the cluster, and the member list in its status."""

from agent.summary.display.deciding_agent import deciding, is_final
from agent.summary.display.member_list import member_rows
from agent.summary.values import AgentState
from tests.cli.served_cluster import status_of
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene


def without_a_summary(name):
    return status_of(Scene(), name) | {"summary": None}


def test_the_leaders_agent_decides_unless_it_is_stuck(scene) -> None:
    follower, leader = status_of(scene, B), status_of(scene, A)
    assert deciding([follower, leader]) is leader
    assert (is_final(leader), is_final(follower)) == (True, False)
    scene.states[A] = AgentState.STUCK
    stuck = status_of(scene, A)
    assert (deciding([stuck, follower]), is_final(stuck)) == (follower, False)
    assert [each["applied"] for each in member_rows(stuck)] == [None] * 3, "its last round is old"


def test_a_quorum_outweighs_a_summary_without_one(scene) -> None:
    for each in (A, B):
        scene.answers[each], scene.states[each] = ex.SILENT, AgentState.UNKNOWN
    cut_off, serving = status_of(scene, C, ex.a_lost_three(C)), without_a_summary(A)
    assert cut_off["summary"]["health"] == "no-quorum"
    assert deciding([cut_off, serving]) is serving
    assert deciding([serving | {"observation": {}}, cut_off]) is cut_off


def test_a_status_without_a_summary_gives_the_same_members() -> None:
    assert member_rows(without_a_summary(A)) == member_rows(status_of(Scene(), A))
