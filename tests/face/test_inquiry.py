"""What `recover` finds out by one look around, on an instance of the fleet."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from typing import Any

from agent.cli.read_recovery_report import read_recovery_report
from agent.decide.recovery.loss import NotProven
from agent.decide.recovery.report import Liveness, liveness_of
from tests.decide.examples import IPS, NOW, A, B, C, a_healthy_three, fleet, instance, me, record


def test_without_a_record_an_etcd_that_tells_us_nothing_may_be_a_cluster() -> None:
    """It refuses this machine's certificate, and serves others."""
    policy = a_healthy_three().policy
    post: Any = SimpleNamespace(
        bucket=SimpleNamespace(head=lambda known: None, reports=lambda generation: (), snapshots=lambda: ()),
        cloud=SimpleNamespace(fleet=lambda also, desired_capacity_too: fleet(instance(A), instance(B))),
        etcd=SimpleNamespace(statuses=lambda urls: {}, listening=lambda urls: {policy.client_url(IPS[B])}),
        clock=SimpleNamespace(now=lambda: NOW, nonce=lambda: "cafe"),
        policy=policy,
        me=me(A),
        peer_url=lambda address: f"http://{address}:2380",
    )
    life, why = liveness_of(read_recovery_report(post))
    assert life is Liveness.UNTOLD
    assert B in why


def test_whom_ec2_does_not_know_in_one_moment_is_not_proven_to_have_ended() -> None:
    """The agents watch for minutes before they say so; a command leaves the word to the operator."""
    head = replace(record(A, B, C), created_at=NOW - timedelta(days=9))
    there = fleet(instance(A), instance(B), unheard_of=frozenset({C}))
    post: Any = SimpleNamespace(
        bucket=SimpleNamespace(
            head=lambda known: head,
            location=lambda generation: None,
            formed=lambda generation: None,
            reports=lambda generation: (),
            exclusions=lambda generation: (),
            snapshots=lambda: (),
        ),
        cloud=SimpleNamespace(fleet=lambda also, desired_capacity_too: there),
        etcd=SimpleNamespace(statuses=lambda urls: {}),
        clock=SimpleNamespace(now=lambda: NOW, nonce=lambda: "cafe"),
        policy=a_healthy_three().policy,
        me=me(A),
        peer_url=lambda address: f"http://{address}:2380",
    )
    verdict = read_recovery_report(post).verdict
    assert isinstance(verdict, NotProven)
    said = {each.who: each.why for each in verdict.blockers}
    assert said[C] == "has no fresh report, and EC2 does not prove termination"
