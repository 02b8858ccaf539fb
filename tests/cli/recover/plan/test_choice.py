"""The requests for a manual recovery that are refused before any plan is made."""

from dataclasses import replace

import pytest

from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.source import EMPTY
from agent.model.etcd.members import MemberEntry
from agent.model.ids import InstanceId, MemberId
from agent.model.known import Unknown, UnknownReason
from tests.cli.recover.plan.outcomes import planned, refused
from tests.kit.examples.cluster import (
    MEMBERS,
    A,
    B,
    C,
    D,
    E,
    a_lost_three,
    data_report,
    fleet,
    instance,
    manifest,
    peer,
)
from tests.kit.examples.recovery import recovery_report_of, seeing, two_of_three_unknown


def test_an_unknown_instance_is_refused() -> None:
    assert "i-typo" in refused(two_of_three_unknown(), None, InstanceId("i-typo"))


@pytest.mark.parametrize(
    "name",
    [A, B, D, E, InstanceId(str(MEMBERS[E])), InstanceId("f00")],
    ids=["reporter", "initial member", "instance", "in a report", "by its member ID", "in the newest manifest"],
)
def test_an_instance_that_any_source_names_is_accepted(name: InstanceId) -> None:
    listed = fleet(instance(A), instance(D))
    unstarted = MemberEntry(MemberId(0xF00), "", (peer(E),))
    case = seeing(data_report(A, B, C, E), within=listed)
    case = replace(case, observed=replace(case.observed, manifest=manifest(members=(unstarted,))))
    assert planned(case, EMPTY, name).generation == 2


def test_only_a_named_source_gets_past_an_invalid_document() -> None:
    invalid = Unknown(UnknownReason.MALFORMED, "formed.json is not JSON")
    facts = recovery_report_of(a_lost_three(A), invalid_documents=(invalid,))
    assert "--from SOURCE" in plan_recovery(facts, None, (), None).why
    plan = plan_recovery(facts, EMPTY, (), None)
    assert invalid.detail in plan.risk
    assert any(invalid.detail in each for each in plan.warnings)
