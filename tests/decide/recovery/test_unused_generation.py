"""The agents begin empty only on proof that the lost generation never acknowledged a write."""

from dataclasses import replace

import pytest

from agent.model.bucket.generation import InitialSlot, Report
from agent.model.decision.actions import AlertOperator, CreateGeneration, FileReport, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.host.disk import Data, Disk, Stage
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples import cluster
from tests.kit.examples.cluster import TIMEOUT, A, B, C, Example


@pytest.mark.parametrize("claimed", [(A, B), (A, B, C)])
def test_a_quorum_that_has_started_may_have_served_before_formed_json(claimed: tuple[str, ...]) -> None:
    action = cluster.never_formed().seeing(claims=cluster.claims_of(*claimed)).action
    assert isinstance(action, AlertOperator)
    assert action.reason is Reason.NOTHING_TO_RESTORE


def test_a_deleted_source_and_the_other_snapshots_are_named_before_an_empty_start() -> None:
    example = cluster.never_formed()
    example = example.seeing(head=replace(example.observed.head, seed=cluster.next_record().seed))
    restore, look, *_ = example.action.advice
    assert restore.what.endswith(f"from the bucket's versions: {cluster.snapshot_name()}")
    assert "`etcd-asg-agent snapshot list`" in str(look)
    formed = example.seeing(formed=cluster.formed(A, B, C))
    assert formed.action.advice[0] == look, "the agents would restore the source before any later snapshot is back"


def test_unread_claims_prove_nothing() -> None:
    assert cluster.never_formed().seeing(claims=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)


@pytest.mark.parametrize("rules", [cluster.RECORDS_EXPIRE, Unknown(UnknownReason.DENIED, "AccessDenied")])
def test_claims_that_may_have_expired_prove_nothing(rules: object) -> None:
    alert = cluster.never_formed().seeing(bucket_rules=rules).action_as(AlertOperator)
    assert alert.reason is Reason.NOTHING_TO_RESTORE
    assert "from the bucket's versions" in alert.advice[0].what


def test_unread_lifecycle_rules_delay_an_empty_start() -> None:
    assert cluster.never_formed().seeing(bucket_rules=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)


def test_a_claim_that_was_given_up_is_no_start() -> None:
    gave_up = cluster.empty_report(B, seat=InitialSlot.SPENT, never_started=True)
    reports = cluster.fresh(cluster.empty_report(A, seat=InitialSlot.SPENT)) + cluster.fresh(gave_up, age_seconds=900)
    assert isinstance(
        cluster.never_formed().seeing(claims=cluster.claims_of(A, B), reports=reports).action, CreateGeneration
    )
    assert Report.from_json(gave_up.to_json()) == gave_up


def says_never_started(example: Example) -> bool:
    action = example.seeing(reports=()).remembering(reported=None).action
    assert isinstance(action, FileReport)
    return action.report.never_started


def test_only_a_member_that_gave_up_its_claim_reports_that_it_never_started() -> None:
    adding = replace(cluster.identity(A, Stage.ADDING), member_id=None, cluster_id=None)
    gave_up = cluster.never_formed().seeing(disk=Disk(adding, Data.EMPTY))
    assert says_never_started(gave_up)
    assert not says_never_started(cluster.never_formed()), "its disk was lost"
    assert not says_never_started(gave_up.seeing(disk=Disk(adding, Data.ABSENT))), "its data was lost"
    assert not says_never_started(gave_up.seeing(claim=None)), "it may still claim and start"
    assert not says_never_started(gave_up.seeing(formed=cluster.formed(A, B, C))), "it may have run, and now joins anew"
