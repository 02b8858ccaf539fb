"""What `recover` concludes from its single read of the bucket, EC2 and etcd."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from agent.cli.recover.plan.choice import plan_recovery, why_agents_cannot_go_on
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of
from agent.cli.recover.plan.result import Refusal
from agent.cli.recover.plan.source import EMPTY
from agent.cli.recover.reading import read_recovery_report
from agent.decide.recovery.loss import NotProven
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.handover import Phase
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import (
    NOW,
    OTHER_CLUSTER,
    A,
    B,
    C,
    a_healthy_three,
    client,
    fleet,
    instance,
    me,
    record,
    status,
)
from tests.kit.examples.handover import OLD, handover
from tests.kit.examples.imported_data import an_import


def read(aws: SimulatedAws, answers: Mapping[ClientUrl, MemberStatus] = frozendict()) -> RecoveryReport:
    """Return the recovery report where only these members answer, each with a quorum, and B's client port is open."""
    clients: Any = SimpleNamespace(
        bucket=aws.bucket,
        chunks=aws.chunks,
        cloud=aws.cloud,
        etcd=SimpleNamespace(
            statuses=lambda urls: answers,
            listening=lambda urls: {client(B)},
            membership=lambda url: Membership(answers[url].cluster_id, (), url),
        ),
        clock=SimpleNamespace(now=lambda: NOW, nonce=lambda: "cafe"),
        policy=a_healthy_three().policy,
        me=me(A),
        peer_url=lambda address: f"http://{address}:2380",
    )
    return read_recovery_report(clients)


def test_without_a_record_an_open_client_port_may_be_a_cluster() -> None:
    """That etcd may refuse this machine's certificate, and serve other clients."""
    liveness, why = liveness_of(read(SimulatedAws(fleet(instance(A), instance(B)))))
    assert liveness is Liveness.UNKNOWN
    assert B in why


@pytest.mark.parametrize("later", [A, B])
def test_of_two_quorums_the_one_with_the_raised_revisions_counts(later: str) -> None:
    answers = {client(each): status(each, each) for each in (A, B)}
    answers[client(later)] = replace(answers[client(later)], cluster_id=OTHER_CLUSTER, revision=10**9)
    assert read(SimulatedAws(fleet(instance(A), instance(B))), answers).observed.membership.via == client(later)


def test_one_listing_without_an_instance_does_not_prove_its_termination() -> None:
    """The agents need minutes of such listings. The command leaves the decision to the operator."""
    head = replace(record(A, B, C), created_at=NOW - timedelta(days=9))
    verdict = read(SimulatedAws(head, fleet(instance(A), instance(B), unheard_of=frozenset({C})))).verdict
    assert isinstance(verdict, NotProven)
    reasons = {each.who: each.why for each in verdict.blockers}
    assert reasons[C] == "has no fresh report, and EC2 does not prove termination"


def test_in_a_handover_the_imports_since_the_record_are_read() -> None:
    head, later = replace(record(A, B, C), created_at=NOW - timedelta(days=1)), an_import()
    earlier = replace(later, name=replace(later.name, taken_at=NOW - timedelta(days=2)))
    stored = (head, fleet(), earlier, later)
    assert read(SimulatedAws(*stored, handover(Phase.SHARED, *OLD))).imports == (later,)
    assert read(SimulatedAws(*stored)).imports == ()


@pytest.mark.parametrize("records", [(), (record(A, B, C),)], ids=["no record", "a record"])
def test_an_invalid_ledger_is_not_taken_for_an_empty_one(records: tuple[GenerationRecord, ...]) -> None:
    """It may be the only trace of a generation, whose number the next one must not get."""
    aws = SimulatedAws(*records, fleet(instance(A)))
    aws.bucket.volumes.side_effect = Unavailable(UnknownReason.MALFORMED, "vol-1/000002.json is not JSON")
    report = read(aws)
    plans = [plan_recovery(report, source, (), None) for source in (EMPTY, None)]
    for found in (*plans, why_agents_cannot_go_on(report)):
        assert isinstance(found, Refusal)
        assert "vol-1/000002.json is not JSON" in found.why
        assert "--from" not in found.why
