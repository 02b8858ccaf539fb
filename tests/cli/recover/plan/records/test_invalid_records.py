"""What `recover` writes when the newest record is invalid."""

import json
from dataclasses import replace
from typing import Any

import pytest

from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.records.invalid_records import plan_superseding, presumed_record
from agent.cli.recover.plan.records.with_quorum import Records, Remains
from agent.cli.recover.plan.records.without_quorum import lacks_records
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.result import Refusal
from agent.cli.recover.plan.source import EMPTY
from agent.model.aws.location import Location
from agent.model.bucket.generation import Formed, GenerationRecord
from agent.model.decision.actions import AlertOperator, CreateGeneration
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples import cluster
from tests.kit.examples.cluster import CLUSTER, MEMBERS, A, B, C
from tests.kit.examples.kept_volumes import first_use

GARBAGE = Unknown(UnknownReason.MALFORMED, "it is no JSON")
VALID = cluster.record(A, B, C)


def found(*invalid: int, valid: GenerationRecord | None = VALID, ran: int | None = None, **seen: Any) -> RecoveryReport:
    """A, B and C serve."""
    example = cluster.a_healthy_three()
    head = presumed_record(example.observed, example.policy, valid, ran)
    observed = example.seeing(**{"head": head, "formed": cluster.formed(A, B, C), "snapshots": (), **seen}).observed
    urls, answers = dict(VALID.founders), {each: cluster.status(each) for each in (A, B, C)}
    report = RecoveryReport(
        observed, example.memory, example.policy, head, observed.fleet, (), observed.snapshots, (), urls, answers
    )
    return replace(report, invalid=dict.fromkeys(invalid, GARBAGE))


def planned(facts: RecoveryReport, claimed: dict[str, int] | None = None, **left: Any) -> Records | Refusal:
    remains = replace(Remains({}, None, (), None, ()), **left)
    return plan_superseding(facts, remains, claimed or {}, {"by": "ops", "why": "a test"})


def test_a_generation_that_never_started_is_skipped_and_never_can_start() -> None:
    assert lacks_records(found(2, 3))
    plan = planned(found(2, 3))
    written = GenerationRecord.from_json(plan.record.to_json())
    assert (written.generation, written.number, written.successor) == (1, 4, 5)
    assert (written.token, written.founders, written.created_at) == (VALID.token, VALID.founders, VALID.created_at)
    spent = {(each.generation, each.claim.instance) for each in plan.skipped}
    assert spent == {(generation, name) for generation in (2, 3) for name in (A, B, C)}


@pytest.mark.parametrize(("number", "valid"), [(1, None), (2, VALID)])
def test_a_generation_that_has_formed_goes_on_without_initial_members(number: int, valid: Any) -> None:
    plan = planned(found(number, valid=valid, ran=number))
    written = GenerationRecord.from_json(plan.record.to_json())
    assert (written.generation, written.number, written.founders, plan.skipped) == (number, number + 1, {}, ())
    assert not written.is_adopted


def test_a_released_agent_rejects_the_record_because_its_generation_is_not_its_number() -> None:
    plan = planned(found(2))
    assert json.loads(plan.record.to_json())["generation"] != plan.record.number


def test_no_record_stands_in_for_a_later_generation() -> None:
    with pytest.raises(ValueError, match="filed_as"):
        GenerationRecord.from_json(replace(VALID, generation=3, filed_as=2).to_json())


ELSEWHERE = {"location": Location("222222222222", "us-east-1")}
HERE = replace(cluster.a_healthy_three().observed.me, location=Location("111111111111", "eu-west-1"))

REFUSED = {
    "no generation is known to have formed": planned(found(1, valid=None)),
    f"a claim of {A}": planned(found(2), {A: 2}),
    "it has snapshot": planned(found(2, snapshots=(cluster.a_snapshot(cluster.snapshot_name(generation=2)),))),
    "a ledger entry": planned(found(2), ledger=(first_use(B), first_use(A, generation=2))),
    "which is not generation 1, answers": planned(found(2, formed=Formed(cluster.OTHER_CLUSTER, {MEMBERS[A]: A}))),
    "that of an adoption": planned(found(1, valid=None, ran=1, formed=Formed(CLUSTER, {MEMBERS[A]: ""}))),
    "the cluster belongs to": planned(found(2, me=HERE, **ELSEWHERE)),
}


@pytest.mark.parametrize("why", REFUSED)
def test_in_doubt_the_operator_must_name_a_source(why: str) -> None:
    assert isinstance(REFUSED[why], Refusal)
    assert why in REFUSED[why].why
    assert "--from" in REFUSED[why].why


def test_a_source_that_the_operator_names_begins_after_the_invalid_records_and_may_replace_a_living_cluster() -> None:
    facts = replace(found(1, 2, valid=None, membership=GARBAGE), answers={})
    plan = plan_recovery(facts, EMPTY, (), None)
    assert (plan.generation, plan.risk) == (3, "record 2 is invalid, so the agents report nothing")


def test_the_alert_names_the_command() -> None:
    assert "`etcd-asg-agent recover`" in cluster.a_stopped_member(B).seeing(head=GARBAGE).action_as(AlertOperator).hint


def test_the_safety_check_keeps_the_next_generation_from_a_number_that_is_skipped() -> None:
    example = cluster.a_healthy_three().seeing(head=replace(VALID, filed_as=3), reports=())

    def is_next(generation: int) -> bool:
        failed = example.checks_against(CreateGeneration(replace(VALID, generation=generation)))
        return not any("next generation" in each.replace("_", " ") for each in failed)

    assert (is_next(2), is_next(4)) == (False, True)
