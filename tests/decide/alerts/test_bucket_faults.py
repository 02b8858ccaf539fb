"""Beside a fault of the bucket that raises no doubt about the data, a member is fenced or restarts, and no more."""

from dataclasses import replace
from typing import Any

import pytest

from agent.decide.alerts.bucket_faults import FENCING, RESTARTS, SKIPPED, past_bucket_faults
from agent.decide.situation import Situation
from agent.decide.table import RULES
from agent.model.decision.actions import AlertOperator, StartEtcd
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk
from agent.model.known import Unknown, UnknownReason
from agent.model.observation import BucketUnsound
from tests.kit.examples import cluster
from tests.kit.examples.cluster import LONG_AGO, TIMEOUT, A, B, C, D, E, Example, for_each
from tests.kit.examples.kept_volumes import an_arrived_volume, disk_of

UNSOUND = BucketUnsound("the fault", "use S3")
INVALID = Unknown(UnknownReason.MALFORMED, "the fault")
STOPPED = cluster.a_stopped_member(B)

Fault = dict[str, Any]
each_fault = pytest.mark.parametrize(
    "fault", [{"bucket": UNSOUND}, {"formed": INVALID}, {"bucket": UNSOUND, "formed": INVALID}], ids="+".join
)


def test_it_names_rules_up_to_the_restart() -> None:
    names = [each.name for each in RULES]
    assert {*FENCING, *RESTARTS, *SKIPPED} <= set(names[: names.index("restart-in-place") + 1])


def test_without_a_fault_the_decisions_pass_unchanged() -> None:
    decisions = [STOPPED.decided, cluster.a_fenced_member().decided]
    situation = Situation(*STOPPED.values, STOPPED.observed.disk, STOPPED.observed.process)
    assert list(past_bucket_faults(situation, iter(decisions))) == decisions


@each_fault
@for_each(
    beside_a_quorum=STOPPED,
    on_hold=STOPPED.seeing(hold=Hold("anna", "a test", LONG_AGO)),
    without_its_report=STOPPED.seeing(membership=TIMEOUT, reports=()).remembering(no_quorum_since=LONG_AGO),
    without_its_ledger_entry=STOPPED.seeing(disk=disk_of(B), volumes=()),
)
def test_an_intact_member_restarts(example: Example, fault: Fault) -> None:
    assert example.seeing(**fault).after_round().action_as(StartEtcd).launch.state == "existing"


@each_fault
@for_each(
    replaced=STOPPED.seeing(head=cluster.record(D, E, generation=2)),
    removed=STOPPED.seeing(membership=cluster.membership(cluster.voter(A), cluster.voter(C))),
    running=cluster.a_fenced_member(running=True),
    stopped=cluster.a_fenced_member(),
)
def test_fencing_goes_on(example: Example, fault: Fault) -> None:
    assert example.rule in FENCING
    assert example.seeing(**fault).after_round().checked == example.checked


@each_fault
@for_each(
    stopped_on_purpose=STOPPED.remembering(bucket_stopped=1),
    without_identity=STOPPED.seeing(disk=Disk(None, Data.PRESENT)),
    of_another_cluster=STOPPED.seeing(disk=Disk(replace(cluster.identity(B), cluster="other"), Data.PRESENT)),
    corrupting_version=STOPPED.seeing(etcd_version="3.5.2"),
    damaged=cluster.a_broken_member(),
    at_another_address=cluster.a_moved_member(),
    from_another_instance=an_arrived_volume(),
)
def test_each_rule_before_the_restart_still_keeps_etcd_down(example: Example, fault: Fault) -> None:
    decision = example.seeing(**fault).checked
    assert isinstance(decision.action, AlertOperator)
    assert decision.because.startswith("the fault; etcd is down: ")


@pytest.mark.parametrize("seen", [{}, {"bucket": UNSOUND}])
def test_an_invalid_record_may_hide_a_newer_generation(seen: Fault) -> None:
    assert isinstance(STOPPED.seeing(head=INVALID, **seen).action, AlertOperator)


@for_each(
    identity=cluster.an_initial_member(),
    claim=cluster.ready_to_claim(),
    first_start=cluster.with_its_claim(),
    join=cluster.about_to_join(),
    ledger=cluster.a_healthy_three(B).seeing(disk=disk_of(B), volumes=()),
)
def test_the_rules_and_the_safety_check_allow_nothing_else(example: Example) -> None:
    unsound = example.seeing(bucket=UNSOUND).after_round()
    assert unsound.rule == "unsound-bucket"
    assert unsound.checks_against(example.action)
