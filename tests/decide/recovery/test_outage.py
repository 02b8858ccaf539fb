"""What an agent says while no quorum answers, and the loss is not proven."""

from agent.model.decision.actions import Wait
from agent.model.decision.reasons import Blocker
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
    NOW,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    D,
    a_lost_three,
    data_report,
    empty_report,
    fresh,
    status,
    task_ended,
)
from tests.kit.examples.decisions import assert_waits
from tests.kit.examples.next_generation import PREPARE

SURVIVOR = a_lost_three(A).seeing(work=task_ended(PREPARE))


def test_the_wait_names_the_awaited_instance() -> None:
    example = SURVIVOR.seeing(reports=fresh(data_report(A, B, C), empty_report(D)))
    assert_waits(example, Blocker.QUORUM, "the local etcd knows no leader", "i-e: EC2 says running")
    example = a_lost_three(D).seeing(reports=fresh(data_report(A, B, C), empty_report(D)))
    assert_waits(example, Blocker.QUORUM, "no quorum of generation 1 answers", "i-e: EC2 says running")


def test_the_reason_stays_the_same_in_rounds_that_do_not_read_ec2() -> None:
    example = SURVIVOR.seeing(reports=fresh(data_report(A, B, C), empty_report(D)), fleet=NOT_ASKED, head=NOT_ASKED)
    assert_waits(example, Blocker.QUORUM, "i-e: EC2 says running")


def test_the_reason_names_no_blocker_if_only_a_fresh_listing_is_missing() -> None:
    because = SURVIVOR.seeing(fleet=NOT_ASKED).checked.because
    assert "recovery waits for" not in because
    unknown = SURVIVOR.seeing(fleet=NOT_ASKED, head=NOT_ASKED).remembering(fleet=None, head=None)
    assert unknown.remembering(formed=None).action == Wait(Blocker.QUORUM)


def test_the_reason_describes_the_local_etcd() -> None:
    early = SURVIVOR.remembering(no_quorum_since=NOW)
    silent = early.seeing(local=TIMEOUT)
    assert silent.action == Wait(Blocker.STARTUP)
    led = early.seeing(local=status(A, leader=B))
    assert_waits(led, Blocker.QUORUM, "the local etcd sees leader b")
    late = SURVIVOR.seeing(
        local=TIMEOUT, own_list=NOT_ASKED, fleet=THROTTLED, reports=fresh(data_report(A, B, C, running=False))
    )
    assert_waits(late, Blocker.QUORUM, "the local etcd runs but does not answer")
