"""A terminating member reports not ready before it leaves: for one round at least, and for the drain time."""

from datetime import timedelta

import pytest

from agent.model.decision.actions import RemoveMember, Wait
from agent.model.decision.reasons import Blocker
from agent.model.host.disk import EtcdStopped
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, A, B, C, Example


def terminating(seconds_ago: float, drain: float = 0) -> Example:
    """B has been terminating for `seconds_ago`."""
    example = cluster.a_healthy_three(seen_by=B).seeing(lifecycle_target="Terminated", answers=cluster.answers(A, B, C))
    example = example.remembering(group_terminates_since=NOW - timedelta(seconds=seconds_ago), heartbeat_at=NOW)
    return example.with_policy(drain=timedelta(seconds=drain))


def test_the_first_round_only_reports_not_ready() -> None:
    assert terminating(0).action == Wait(Blocker.TERMINATING)
    assert terminating(0).rule == "drain"
    assert terminating(0.25).action == RemoveMember(MEMBERS[B])


@pytest.mark.parametrize(("seconds", "rule"), [(14.9, "drain"), (15, "leave")])
def test_the_member_serves_for_the_drain_time(seconds: float, rule: str) -> None:
    assert terminating(seconds, drain=15).rule == rule


def test_a_member_without_clients_does_not_drain() -> None:
    as_learner = cluster.membership(cluster.voter(A), cluster.voter(C), cluster.learner(B))
    assert terminating(1, drain=15).seeing(membership=as_learner).rule == "leave"
    assert (
        terminating(1, drain=15).seeing(membership=cluster.membership(cluster.voter(A), cluster.voter(C))).rule
        == "leave"
    ), "its etcd is ending"
    assert terminating(1, drain=15).seeing(membership=TIMEOUT).rule != "drain"
    assert terminating(1, drain=15).seeing(process=EtcdStopped()).rule != "drain"


@pytest.mark.parametrize(("left", "rule"), [(120, "drain"), (60, "drain"), (59, "leave"), (5, "leave")])
def test_a_short_spot_notice_skips_draining(left: float, rule: str) -> None:
    example = cluster.reclaimed(cluster.a_healthy_three(B), left, ago=0.1)
    assert example.with_policy(drain=timedelta(seconds=15)).rule == rule


def test_draining_starts_once_the_termination_is_remembered() -> None:
    assert cluster.a_healthy_three(B).rule == "rest"
    assert cluster.a_healthy_three(B).seeing(lifecycle_target="Terminated").rule == "leave", "not remembered yet"
