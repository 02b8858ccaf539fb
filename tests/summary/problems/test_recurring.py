"""Exits of etcd and elections are named once they recur, unless they were deliberate."""

from dataclasses import replace

import pytest

from agent.daemon.summary.summariser import Summariser
from agent.host import history_file
from agent.model.aws.fleet import InstanceState
from agent.model.change import Change
from agent.model.decision.actions import Decision, Launch, Outcome, ReloadEtcd, StartEtcd
from agent.model.host.disk import EtcdRunning, EtcdStopped
from agent.model.known import NOT_ASKED
from agent.model.memory.attempts import Attempt, Attempts
from agent.model.memory.local_etcd import LocalEtcdMemory
from agent.summary.values import AgentState
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C

KILLED = EtcdStopped(-9, out_of_memory=False)
START = Decision(StartEtcd(Launch(C, ex.peer(C), "existing", "", ())), "it has data", "restart")


def exits(scene, *names, ended=KILLED, answers=True, by_agent=False):
    """Let etcd exit and start again on these instances at once, and 40 s pass."""
    for name in names:
        stopped = ex.a_healthy_three(name).seeing(process=ended, local=NOT_ASKED)
        stops = Attempts((Attempt(ReloadEtcd(), Outcome.DONE, scene.now),) * by_agent)
        scene.plays(replace(stopped, memory=replace(stopped.memory, etcd=LocalEtcdMemory(), attempts=stops)), START)
        if answers:
            scene.quiet_round(name)
        scene.summary(name)
    scene.passes(40)


@pytest.mark.parametrize(
    ("ended", "how", "label"),
    [
        (KILLED, "was killed by signal 9, not by the kernel for lack of memory", "etcd-exits"),
        (EtcdStopped(-9), "was killed by signal 9, perhaps for lack of memory", "etcd-exits"),
        (EtcdStopped(-9, out_of_memory=True), "was killed by signal 9: it ran out of memory", "etcd-out-of-memory"),
        (EtcdStopped(2, "panic: a bug"), "exited with status 2 (panic: a bug)", "etcd-exits"),
    ],
)
def test_the_third_exit_is_named_for_an_hour(scene, ended, how, label):
    for _ in range(3):
        assert not scene.exported()
        exits(scene, C, ended=ended)
    assert scene.summary().verdict == (
        f"Healthy, but etcd keeps exiting on i-c (3 times within 60 min): 40 s ago, etcd on i-c {how}."
    )
    assert scene.exported() == {label}
    scene.passes(3600)
    assert label not in scene.exported()


def test_the_alert_of_a_crash_loop_names_a_lack_of_memory_too():
    assert EtcdStopped(-9, out_of_memory=True).cause == "etcd was killed by signal 9: it ran out of memory"


def test_exits_of_several_members_count_once_if_they_come_together(scene):
    exits(scene, A, B, C)
    exits(scene, A)
    assert not scene.exported()
    exits(scene, C)
    assert scene.exported() == {"etcd-exits"}


@pytest.mark.parametrize(
    "how",
    [
        {"ended": EtcdStopped(-15)},
        {"ended": EtcdStopped(0)},
        {"ended": EtcdStopped(None)},
        {"ended": EtcdStopped(1), "answers": False},
        {"by_agent": True},
    ],
    ids=["systemctl stop", "removed", "a reboot", "failed starts", "the agent's stop timed out"],
)
def test_other_ends_do_not_count(scene, how):
    for _ in range(4):
        exits(scene, C, **how)
    assert not scene.exported()


def test_the_count_survives_the_agent_and_many_other_changes_but_not_the_instance(scene, tmp_path):
    for _ in range(3):
        exits(scene, C)
        others = (Change(scene.now, "hold", str(n)) for n in range(25))
        history_file.write(tmp_path, (*scene.agents[C].history, *others))
        policy = ex.a_healthy_three(C).policy
        scene.agents[C] = Summariser(policy, lambda: AgentState.RUNNING, history_file.read(tmp_path))
    scene.quiet_round(C)
    assert "(3 times" in scene.summary(B).verdict
    scene.loses(C, InstanceState.TERMINATED)
    scene.passes(20)
    assert [each.entry for each in scene.summary().problems] == ["EtcdMemberMissing"]


def loses_the_lead(scene, term, **seen):
    scene.quiet_round(A, local=replace(ex.status(A), raft_term=term))
    scene.quiet_round(A, local=replace(ex.status(A), raft_term=term + 1, leader=ex.status(B).member_id), **seen)
    scene.summary(A)
    scene.passes(40)


def test_the_third_unplanned_election_is_named_for_a_quarter_of_an_hour(scene):
    first = ex.status(A).raft_term
    for n, transfers in enumerate((1, 1, 2, 3, 3, 3)):
        assert not scene.exported()
        scene.transfers = transfers
        loses_the_lead(scene, first + 2 * n)
    assert scene.summary().verdict == "Healthy, but the leadership is unstable: 3 unplanned elections within 15 min."
    scene.passes(900)
    assert "leader-unstable" not in scene.exported()


def test_a_restarted_leader_has_lost_no_election(scene):
    for n in range(3):
        loses_the_lead(scene, ex.status(A).raft_term + 2 * n, process=EtcdRunning(9000 + n))
    assert not scene.exported()


def test_elections_are_judged_only_once_etcd_tells_its_transfers(scene):
    scene.transfers = None
    for n in range(3):
        loses_the_lead(scene, ex.status(A).raft_term + 2 * n)
    assert not scene.exported()
    scene.transfers = 0
    assert "unstable" in scene.summary(A).verdict
