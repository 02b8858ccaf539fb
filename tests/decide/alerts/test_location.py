"""Settings that were copied to another account or region."""

from dataclasses import replace

import pytest

from agent.decide.recovery.loss import Lost, judge_loss
from agent.model.aws.location import Location
from agent.model.bucket.generation import FIRST_GENERATION, FOREIGN, MOVED, Cause, GenerationRecord, Report
from agent.model.bucket.sites import Move, nowhere
from agent.model.decision import actions
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import remember_result
from tests.kit.examples.cluster import (
    LONG_AGO,
    NOW,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_lost_three,
    a_new_instance,
    a_snapshot,
    a_stopped_member,
    all_terminated,
    data_report,
    empty_report,
    fleet,
    fresh,
    instance,
    manifest,
    record,
    snapshot_name,
)

HERE, THERE = Location("111111111111", "eu-west-1"), Location("222222222222", "eu-west-1")


def here(example: Example) -> Example:
    return example.seeing(me=replace(example.observed.me, location=HERE))


def with_all_forgotten(snapshot_minutes_ago: float = 90) -> Example:
    """EC2 has not known A, B and C for hours. B took the last snapshot."""
    name = snapshot_name(minutes_ago=snapshot_minutes_ago)
    listed = fleet(instance(D), instance(E), unheard_of=frozenset({A, B, C}))
    example = here(all_terminated()).seeing(fleet=listed, snapshots=(a_snapshot(name),), manifest=manifest(name))
    return example.remembering(ended_since=dict.fromkeys((A, B, C), LONG_AGO))


@pytest.mark.parametrize(
    ("location", "minutes", "lost"),
    [(None, 90, True), (None, 30, False), (HERE, 30, True), (HERE, 1, False), (THERE, 90, False), (TIMEOUT, 90, False)],
)
def test_unknown_instances_count_as_terminated_only_in_this_location_and_without_signs_of_life(
    location: object, minutes: int, lost: bool
) -> None:
    example = with_all_forgotten(minutes).seeing(location=location)
    assert isinstance(judge_loss(*example.values), Lost) is lost


@pytest.mark.parametrize(("seconds", "lost"), [(600, False), (4000, True)])
def test_a_members_report_is_a_sign_of_life(seconds: int, lost: bool) -> None:
    reports = fresh(empty_report(D), empty_report(E)) + fresh(data_report(A, B, C), age_seconds=seconds)
    assert isinstance(judge_loss(*with_all_forgotten().seeing(reports=reports).values), Lost) is lost


def test_the_safety_check_compares_the_locations_too() -> None:
    assert not here(a_lost_three()).seeing(location=HERE).checks_against(actions.StopEtcd(actions.StopReason.RESCUE))
    assert here(a_lost_three()).seeing(location=THERE).checks_against(actions.StopEtcd(actions.StopReason.RESCUE))


@pytest.mark.parametrize("example", [a_new_instance(), a_stopped_member()], ids=["empty disk", "copied disk"])
def test_the_copy_reports_and_then_names_both_locations(example: Example) -> None:
    copy = here(example).seeing(location=THERE)
    assert isinstance(copy.action, actions.FileReport)
    assert (copy.action.generation, copy.action.report.location) == (FOREIGN, HERE)
    for then in (copy.remembering(reported_at=NOW), copy.remembering(report_failed=True)):
        assert isinstance(then.action, actions.AlertOperator)
        assert f"belongs to {THERE}, and the instance runs in {HERE}" in then.decided.because


def test_the_copy_does_not_blame_its_missing_certificate_authority() -> None:
    copy = here(a_new_instance()).seeing(location=THERE, authorities=None, issued=None)
    assert copy.with_policy(issues_certificates=True).rule == "foreign-bucket"


def test_an_instance_of_the_copy_can_be_terminated() -> None:
    copy = here(a_new_instance()).seeing(location=THERE, lifecycle_target="Terminated", membership=NOT_ASKED)
    assert isinstance(copy.remembering(group_terminates_since=NOW, heartbeat_at=NOW).action, actions.CompleteHook)


def test_a_cluster_that_an_operator_moved_elsewhere_is_fenced() -> None:
    moved = here(a_healthy_three()).seeing(head=record(D, E, generation=2), location=THERE)
    assert moved.rule == "fence-older-generation"


def test_only_a_serving_member_adds_a_missing_location() -> None:
    assert here(a_healthy_three()).action == actions.WriteLocation(FIRST_GENERATION, HERE)
    assert here(a_healthy_three()).seeing(location=TIMEOUT).action == actions.NoAction()
    assert not isinstance(here(a_new_instance()).action, actions.WriteLocation)


@pytest.mark.parametrize(("seconds", "rule"), [(60, "shared-bucket"), (600, "rest")])
def test_the_cluster_alerts_while_the_copy_reports(seconds: int, rule: str) -> None:
    reports = fresh(empty_report(D, location=THERE), age_seconds=seconds)
    assert here(a_healthy_three()).seeing(location=HERE).remembering(foreign_reports=reports).rule == rule


def test_the_location_is_stored_and_read_back() -> None:
    assert Location.from_json(HERE.to_json()) == HERE
    assert GenerationRecord.from_json(replace(record(A), location=HERE).to_json()).location == HERE
    assert Report.from_json(empty_report(D, location=HERE).to_json()).location == HERE


def test_an_invalid_location_raises_an_alert() -> None:
    example = here(a_healthy_three()).seeing(location=Unknown(UnknownReason.MALFORMED, "location.json"))
    assert example.after_round().rule == "still-garbled"


def test_a_failed_write_of_the_location_waits_for_the_next_read() -> None:
    example = here(a_healthy_three()).remembering(asked_at={"head": NOW})
    after = remember_result(example.memory, example.decided, actions.Result(actions.Outcome.MAYBE), NOW)
    assert after.polling.asked_at == {"head": NOW}


@pytest.mark.parametrize("protects", [False, True])
def test_a_fenced_site_names_the_new_one(protects: bool) -> None:
    head = replace(record(D, E, generation=2), cause=Cause(MOVED, Move("s3://west/prod").to_evidence()))
    moved = here(a_new_instance()).seeing(head=head, location=nowhere(HERE)).with_policy(protect_voters=protects)
    assert (moved.rule, moved.decided.because) == ("foreign-bucket", "the cluster has moved to s3://west/prod")
    assert ("scale-in protection" in moved.action.hint) is protects
    assert "recover" not in moved.action.hint


def test_a_fenced_site_proves_no_loss() -> None:
    head = replace(record(D, E, generation=2), cause=Cause(MOVED, Move("s3://west/prod").to_evidence()))
    (blocker,) = judge_loss(*all_terminated().seeing(head=head).values).blockers
    assert blocker.why == "has moved to s3://west/prod"
