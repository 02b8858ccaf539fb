"""A restart that an operator has asked for: the rule, its reasons, and its safety check."""

from dataclasses import replace

import pytest

from agent.decide.lifecycle.requested_restart import why_it_would_stay_down, why_not_now
from agent.decide.table import build_situation
from agent.model.decision.actions import MoveLeader, Outcome, Result, StopEtcd, StopReason
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import TakeSnapshot, TaskRunning
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, StartFailure, StartFailureKind
from agent.model.host.tls import PeerTls, Refusal
from agent.model.memory import remember_result
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import MEMBERS, NOW, A, B, C, D, for_each
from tests.kit.examples.decisions import assert_waits
from tests.kit.examples.restart import asked_to_restart

RULE, STOP = "restart-on-request", StopEtcd(StopReason.RESTART)
FOLLOWER, LEADER = (asked_to_restart(ex.a_healthy_three(each)) for each in (B, A))
WITH_TLS = FOLLOWER.seeing(tls=ex.local_tls(), peers_tls={MEMBERS[each]: PeerTls(None) for each in (A, C)})
REFUSED = WITH_TLS.seeing(peers_tls={**WITH_TLS.observed.peers_tls, MEMBERS[C]: PeerTls(Refusal("it has expired"))})
BAD_FLAG = FOLLOWER.seeing(obstacle=StartFailure(StartFailureKind.FLAGS, "the settings do not fit"))
TWO = FOLLOWER.seeing(membership=ex.membership(ex.voter(A), ex.voter(B)), answers=ex.answers(A, B))
NO_DATA = FOLLOWER.seeing(disk=Disk(ex.identity(B), Data.ABSENT))
HUNG = FOLLOWER.answering(C, ex.stalled(C))


@for_each(plain=FOLLOWER, tls=WITH_TLS, another_patch=FOLLOWER.seeing(etcd_version="3.5.31"))
def test_a_follower_stops_its_etcd(example):
    assert (example.rule, example.action) == (RULE, STOP)
    assert "ada@home" in example.checked.because


def test_the_leader_first_transfers_its_leadership_and_pauses_before_another_try():
    assert LEADER.action == MoveLeader(MEMBERS[B])
    tried = remember_result(LEADER.memory, LEADER.decided, Result(Outcome.MAYBE), NOW)
    assert replace(LEADER, memory=tried).rule != RULE


@for_each(
    another_process=FOLLOWER.seeing(process=EtcdRunning(43)),
    another_boot=FOLLOWER.seeing(me=replace(FOLLOWER.observed.me, boot_id="later")),
    another_instance=FOLLOWER.seeing(restart=LEADER.observed.restart),
    no_process=asked_to_restart(FOLLOWER.seeing(process=EtcdStopped())),
    withdrawn=FOLLOWER.seeing(restart=None),
    unread=FOLLOWER.seeing(restart=ex.TIMEOUT),
)
def test_a_request_counts_only_for_the_process_that_it_names(example):
    assert example.rule != RULE
    assert "cannot confirm that an operator has named this process" in example.checks_against(STOP)


def test_a_hold_suspends_it():
    for example in (FOLLOWER, LEADER):
        assert_waits(example.seeing(hold=Hold("bert", "wait", NOW)), Blocker.HOLD)


@pytest.mark.parametrize(
    ("example", "why"),
    [
        (TWO, "only i-a (a) would be left to vote"),
        (FOLLOWER.seeing(local=ex.status(B, leader=None)), "does not know the leader"),
        (LEADER.answering(B, replace(ex.status(B, leader=B), raft_term=99)), "does not know the leader"),
        (NO_DATA, "its disk does not show"),
        (HUNG, "i-c (c) does not apply"),
        (FOLLOWER.seeing(lifecycle_target="Terminated"), "its instance is terminating"),
        (FOLLOWER.seeing(work=TaskRunning(TakeSnapshot(1), NOW)), "task"),
        (FOLLOWER.seeing(obstacle=ex.TIMEOUT), "whether etcd can start"),
        (FOLLOWER.seeing(local=ex.TIMEOUT), "does not answer"),
        (FOLLOWER.seeing(membership=ex.TIMEOUT), "does not answer"),
    ],
)
def test_it_is_delayed(example, why):
    assert example.rule != RULE
    assert why in why_not_now(build_situation(*example.values))


@pytest.mark.parametrize(
    ("example", "why"),
    [
        (BAD_FLAG, "the settings do not fit"),
        (REFUSED, "it has expired"),
        (FOLLOWER.seeing(tls=ex.TIMEOUT), "its TLS files"),
        (FOLLOWER.seeing(etcd_version=ex.TIMEOUT), "the installed etcd's version"),
        (FOLLOWER.seeing(etcd_version="3.6.18"), "3.6.18 is installed"),
        (FOLLOWER.seeing(etcd_version="3.5.1"), "must not be used"),
    ],
)
def test_an_etcd_that_might_not_return_keeps_running(example, why):
    assert example.rule != RULE
    assert why in why_it_would_stay_down(example.observed)


@pytest.mark.parametrize("voters", [(A, B, C), (A,)])
def test_a_learner_restarts_too(voters):
    members = ex.membership(*map(ex.voter, voters), ex.learner(D))
    example = asked_to_restart(ex.a_learner().seeing(membership=members, answers=ex.answers(*voters, D)))
    assert example.action == STOP


@pytest.mark.parametrize(
    ("example", "failed"),
    [
        (TWO, "the other voters commit without it"),
        (HUNG, "the other voters commit without it"),
        (NO_DATA, "this disk has its data"),
        (LEADER, "another member leads"),
        (BAD_FLAG, "etcd accepts its settings"),
        (REFUSED, "every other voter accepts a new connection"),
    ],
)
def test_the_safety_check_rejects_a_restart(example, failed):
    assert example.checks_against(STOP) == (f"cannot confirm that {failed}",)
