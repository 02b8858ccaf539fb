"""When a new learner is restarted, and that the restart costs it nothing."""

from dataclasses import replace
from signal import SIGKILL, SIGTERM

import pytest

from agent.decide.membership.publication import cannot_answer_yet
from agent.model.decision.actions import StampIdentity, StartEtcd, StopEtcd, StopReason
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdStopped
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
    MEMBERS,
    NOW,
    SILENT,
    TIMEOUT,
    A,
    B,
    D,
    for_each,
    identity,
    membership,
    status,
    unstarted,
    voter,
)
from tests.kit.examples.publication import INSTALLED, JOINING, an_unpublished_learner, having_done
from tests.kit.examples.safety import EXISTING

STOP = StopEtcd(StopReason.PUBLISH)
WAITING = an_unpublished_learner()


def with_startup(**changes):
    return WAITING.seeing(startup=replace(INSTALLED, **changes))


@for_each(
    first_join=WAITING,
    after_a_restart_in_an_earlier_join=having_done(WAITING, STOP, StampIdentity(JOINING), StartEtcd(EXISTING)),
)
def test_a_learner_that_has_missed_its_publication_is_restarted(example):
    assert example.action == STOP


@for_each(
    a_voter=WAITING.seeing(membership=membership(voter(A), voter(B), voter(D))),
    removed=WAITING.seeing(membership=membership(voter(A), voter(B))),
    no_quorum=WAITING.seeing(membership=TIMEOUT),
    has_answered_before=WAITING.seeing(disk=Disk(identity(D), Data.PRESENT)),
    no_metrics=WAITING.seeing(startup=SILENT),
    published=with_startup(pending_proposals=0),
    receives_a_snapshot=with_startup(applied_index=0, snapshots_received=0, snapshots_under_way=1),
    is_about_to_install_it=with_startup(applied_index=0),
    receives_a_second=with_startup(snapshots_under_way=1),
    replays_the_log=with_startup(snapshots_received=0),
    was_restarted=having_done(WAITING, STOP, StartEtcd(EXISTING)),
    on_hold=WAITING.seeing(hold=Hold("ops", "work", NOW)),
)
def test_neither_the_rule_nor_the_safety_check_allows_the_restart(example):
    assert example.decided.action != STOP
    assert example.checks_against(STOP)


@for_each(
    its_start_took_long=an_unpublished_learner(started_s_ago=4),
    another_agent_started_it=WAITING.remembering(attempts_entries=()),
    not_committed_yet=WAITING.seeing(membership=membership(voter(A), voter(B), unstarted(D))),
    answers=WAITING.seeing(local=replace(status(D), is_learner=True)),
    has_exited=WAITING.seeing(process=EtcdStopped(1)),
)
def test_a_restart_would_not_help(example):
    assert example.decided.action != STOP


def stopped(exit_code):
    return WAITING.seeing(process=EtcdStopped(exit_code), startup=NOT_ASKED, local=NOT_ASKED)


def test_the_second_start_compares_no_data_as_the_first_does_not():
    assert not having_done(stopped(-SIGTERM), STOP).action_as(StartEtcd).launch.compare
    assert having_done(stopped(1), STOP, StartEtcd(EXISTING)).action_as(StartEtcd).launch.compare


@pytest.mark.parametrize(("exit_code", "is_a_crash"), [(-SIGTERM, False), (-SIGKILL, True), (2, True)])
def test_a_stop_does_not_delay_the_promotion_as_a_crash_does(exit_code, is_a_crash):
    assert (MEMBERS[D] in stopped(exit_code).after_round().memory.cluster.tracks) == is_a_crash


def test_status_is_asked_unless_the_metrics_show_that_it_would_block():
    blocking = (SILENT, INSTALLED, replace(INSTALLED, applied_index=0, pending_proposals=0))
    assert all(map(cannot_answer_yet, blocking))
    assert not any(map(cannot_answer_yet, (NOT_ASKED, TIMEOUT, replace(INSTALLED, pending_proposals=0))))
