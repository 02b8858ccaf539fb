"""An unreadable fact is never assumed to have its harmless value."""

import pytest

from agent.model.decision.actions import AddLearner, AlertOperator, RemoveMember, StampIdentity, StartEtcd, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.host.disk import Stage, StartFailure, StartFailureKind
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples.cluster import (
    NOW,
    TIMEOUT,
    D,
    Example,
    a_broken_member,
    a_lost_three,
    a_stopped_member,
    about_to_join,
    all_terminated,
    fleet,
    instance,
    with_its_claim,
)

INVALID = Unknown(UnknownReason.MALFORMED, "it is no JSON")


def without_ec2(example: Example) -> Example:
    return example.seeing(fleet=TIMEOUT).remembering(fleet=None, fleet_read_at=None)


@pytest.mark.parametrize("example", [a_broken_member(), about_to_join()])
def test_tags_that_were_never_read_may_hold_the_cluster(example: Example) -> None:
    assert without_ec2(example).action == Wait(Blocker.HOLD)
    assert without_ec2(example).checks_against(example.action)


def test_unread_tags_block_neither_a_restart_nor_a_termination() -> None:
    assert isinstance(without_ec2(a_stopped_member()).action, StartEtcd)
    ends = without_ec2(a_broken_member()).seeing(lifecycle_target="Terminated").remembering(group_terminates_since=NOW)
    assert isinstance(ends.action, RemoveMember)


def test_without_its_location_a_cluster_is_joined_only_if_ec2_knows_a_member() -> None:
    here, elsewhere = about_to_join().seeing(location=TIMEOUT), fleet(instance(D))
    assert isinstance(here.action, AddLearner)
    assert here.seeing(fleet=elsewhere).remembering(fleet=elsewhere).action == Wait(Blocker.UNKNOWN_FACT)


def test_an_older_etcd_does_not_start_on_data_of_an_unknown_version() -> None:
    older = a_stopped_member().seeing(etcd_version="3.4.37", last_run="3.5.30", data_version=TIMEOUT)
    assert older.action == Wait(Blocker.UPGRADE)
    assert isinstance(older.seeing(etcd_version="3.5.30").action, StartEtcd)
    assert isinstance(older.seeing(data_version=INVALID).action, StartEtcd)


@pytest.mark.parametrize("document", ["reports", "exclusions", "location"])
@pytest.mark.parametrize("lost", [a_lost_three(), all_terminated()])
def test_an_invalid_document_that_recovery_needs_raises_an_alert(lost: Example, document: str) -> None:
    unfiled = lost.seeing(reports=()).remembering(report_failed=True)
    assert unfiled.seeing(**{document: TIMEOUT}).action == Wait(Blocker.QUORUM)
    alert = unfiled.seeing(**{document: INVALID}).action_as(AlertOperator)
    assert alert.reason is Reason.MALFORMED_RECORD


def test_an_initial_member_with_refused_flags_gives_up_its_claim() -> None:
    action = with_its_claim().seeing(obstacle=StartFailure(StartFailureKind.FLAGS, "refused")).action_as(StampIdentity)
    assert action.identity.stage is Stage.ADDING
