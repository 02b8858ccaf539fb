"""Whether clients should use this member, as `/readyz` reports it."""

from dataclasses import replace
from typing import Any

import pytest

from agent.decide.clients.readiness import why_not_ready, why_to_avoid
from agent.model.etcd.cluster import STOP_ALARM
from agent.model.hold import Hold
from tests.kit.examples import cluster
from tests.kit.examples.cluster import TIMEOUT, A, B, C

MEMBERS_OF_A = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C))


def reason(**changes: Any) -> str | None:
    example = cluster.a_healthy_three().seeing(membership=MEMBERS_OF_A)
    remembered = {key: changes.pop(key) for key in ("group_terminates_since",) if key in changes}
    example = example.seeing(**changes).remembering(**remembered)
    return why_not_ready(example.observed, example.memory, example.policy)


def test_a_voter_that_served_in_this_round_is_ready() -> None:
    assert reason() is None


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"local": TIMEOUT}, "status is"),
        ({"membership": TIMEOUT}, "no quorum answered"),
        ({"membership": cluster.membership(cluster.voter(A), cluster.voter(B), via=B)}, "not through the local etcd"),
        (
            {"membership": cluster.membership(cluster.voter(B), cluster.voter(C))},
            "not a voter in the current member list",
        ),
        ({"local": replace(cluster.status(A), errors=("memberID:12 alarm:CORRUPT",))}, "may be wrong"),
        ({"group_terminates_since": cluster.LONG_AGO}, "is terminating"),
    ],
)
def test_otherwise_the_reason_is_given(changes: dict[str, Any], why: str) -> None:
    assert why in str(reason(**changes))


def test_a_member_is_avoided_while_it_has_the_alarm_of_a_stop_that_has_ended() -> None:
    stopped = replace(cluster.status(A), errors=(f"memberID:{int(STOP_ALARM.member)} alarm:NOSPACE",))
    example = cluster.a_healthy_three().seeing(local=stopped, hold=None)
    assert "refuses writes" in str(why_to_avoid(example.observed, example.memory))
    assert reason(local=stopped, hold=Hold("ann", "maintenance", cluster.NOW)) is None
    assert reason(local=stopped, hold=TIMEOUT) is None


def test_a_full_database_keeps_its_clients() -> None:
    assert reason(local=replace(cluster.status(A), errors=("memberID:12 alarm:NOSPACE",))) is None


def test_a_fenced_member_is_avoided_while_its_etcd_still_runs() -> None:
    example = cluster.a_fenced_member(running=True)
    assert "is fenced" in str(why_to_avoid(example.observed, example.memory))


def test_failed_reads_are_no_reason_to_avoid_a_member() -> None:
    example = cluster.a_healthy_three().seeing(disk=TIMEOUT, process=TIMEOUT, local=TIMEOUT, membership=TIMEOUT)
    assert why_to_avoid(example.observed, example.memory) is None


def test_a_learner_is_not_ready() -> None:
    example = cluster.a_learner()
    assert "a learner" in str(why_not_ready(example.observed, example.memory, example.policy))
