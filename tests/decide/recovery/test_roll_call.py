"""The roll call: when agents answer it, and when it takes the place of the grace period."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.polling.conditions import may_prove_a_loss
from agent.decide.polling.pauses import waiting_interval
from agent.decide.recovery.loss import Lost, judge_loss
from agent.decide.recovery.loss.conditions import BLOCKING_LEADER_VIEWS
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import Exclusion, LeaderView, Report
from agent.model.decision.actions import FileReport, Outcome, Result, StopEtcd, StopReason
from agent.model.memory import remember_result
from agent.model.memory.recovery import RollCall
from agent.model.memory.roll_call import roll_call
from tests.kit.examples.cluster import (
    MEMBERS,
    NOW,
    POSITION,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_lost_three,
    data_report,
    empty_report,
    fleet,
    for_each,
    fresh,
    instance,
    manifest,
    membership,
    next_record,
    task_ended,
    voter,
)
from tests.kit.examples.next_generation import PREPARE

JUST_NOW = NOW - timedelta(seconds=1)
ENDED = instance(B, InstanceState.TERMINATED), instance(C, InstanceState.TERMINATED)
LISTED = fleet(instance(A), *ENDED, instance(D), instance(E))
REPORTS = tuple(
    replace(each, sight=LeaderView.LEADERLESS, leaderless_since=JUST_NOW)
    for each in (data_report(A, B, C), empty_report(D), empty_report(E))
)
CALLED = roll_call(LISTED, fresh(*REPORTS))
UNANSWERED = (
    a_lost_three(A).seeing(reports=fresh(*REPORTS), work=task_ended(PREPARE)).remembering(leaderless_since=JUST_NOW)
)


def answered(reports: tuple[Report, ...] = REPORTS, listed=LISTED, **of_the_last: object) -> Example:
    called = roll_call(listed, fresh(*reports))
    *others, last = (replace(each, roll_call=called) for each in reports)
    example = UNANSWERED.seeing(fleet=listed, reports=fresh(*others, replace(last, **of_the_last)))
    return example.remembering(roll_call=RollCall(called, JUST_NOW) if called else None)


def with_the_last_excluded(example: Example, age_seconds: float) -> Example:
    *others, last = example.observed.reports
    exclusion = Exclusion(last.report.instance, "it is cut off", "admin", NOW, POSITION.end)
    return example.seeing(reports=(*others, replace(last, age_seconds=age_seconds)), exclusions=(exclusion,))


def a_second_later(example: Example) -> Example:
    return example.after_round().seeing(now=NOW + timedelta(seconds=1)).after_round()


def test_it_is_answered_only_in_a_round_after_the_one_that_found_it() -> None:
    assert UNANSWERED.after_round().rule == "wait-for-quorum"
    report = a_second_later(UNANSWERED).action_as(FileReport).report
    assert report == replace(REPORTS[0], roll_call=CALLED)
    assert Report.from_json(report.to_json()) == report


def test_an_operator_who_sets_a_longer_grace_gets_it() -> None:
    patient = a_second_later(UNANSWERED.with_policy(leaderless_grace=timedelta(seconds=31)))
    assert patient.rule == "wait-for-quorum"


def test_the_answers_of_all_prove_the_loss_within_the_grace() -> None:
    assert answered().rule == "recover"
    verdict = judge_loss(*answered(sight=LeaderView.LONG_LEADERLESS).values)
    assert isinstance(verdict, Lost)
    assert {each["roll_call"] for each in verdict.evidence["reports"].values()} == {CALLED}
    assert not answered().checks_against(StopEtcd(StopReason.RESCUE))


def test_the_answer_of_an_excluded_instance_counts() -> None:
    example = with_the_last_excluded(answered(), 1)
    assert isinstance(judge_loss(*example.values), Lost)
    assert not example.checks_against(StopEtcd(StopReason.RESCUE))


@for_each(
    none_has_answered=UNANSWERED,
    an_older_agent=answered(roll_call="", sight=LeaderView.LONG_LEADERLESS),
    another_listing=answered(roll_call="0" * 32),
    a_leader_was_seen_since=answered(leaderless_since=NOW),
    a_leader_is_seen=answered(sight=LeaderView.LEADER),
    etcd_does_not_tell=answered(sight=LeaderView.UNKNOWN),
    the_group_lacks_an_instance=answered(listed=fleet(*LISTED.instances, desired=4)),
    an_instance_names_the_member_that_it_had=answered(member_id=MEMBERS[E]),
    an_unlisted_instance_reports=answered(listed=fleet(*LISTED.instances[:-1], desired=2), roll_call=""),
    an_excluded_instance_reported_an_earlier_outage=with_the_last_excluded(answered(roll_call="0" * 32), 86_400),
    an_excluded_instance_has_an_older_agent=with_the_last_excluded(answered(roll_call=""), 1),
)
def test_otherwise_the_grace_applies(example: Example) -> None:
    verdict = judge_loss(*example.values)
    assert not isinstance(verdict, Lost)
    assert {each.why for each in verdict.blockers} <= set(BLOCKING_LEADER_VIEWS.values())
    assert example.checks_against(StopEtcd(StopReason.RESCUE)) == ("cannot confirm that no member sees a leader",)


@pytest.mark.parametrize("voters", [(B, C), (C, D)], ids=["an initial member", "a member that joined"])
def test_a_loss_of_data_on_a_live_instance_waits_for_the_grace(voters) -> None:
    wiped = next(each for each in voters if each != C)
    own = replace(REPORTS[0], members=data_report(A, *voters).members)
    listed = fleet(instance(A), instance(wiped), *(each for each in ENDED if each.id != wiped), desired=2)
    example = answered((own, replace(REPORTS[1], instance=wiped)), listed)
    assert {each.why for each in judge_loss(*example.values).blockers} == {BLOCKING_LEADER_VIEWS[LeaderView.LEADERLESS]}


def test_there_is_none_until_every_instance_that_may_have_data_has_reported() -> None:
    assert CALLED
    assert not roll_call(LISTED, fresh(*REPORTS[:2]))
    assert not roll_call(LISTED, fresh(*REPORTS[:2], replace(REPORTS[2], leaderless_since=None)))
    assert not roll_call(replace(LISTED, undescribed=(("i-f", "InService"),)), fresh(*REPORTS))
    leaving = fleet(instance(A), instance(B, InstanceState.SHUTTING_DOWN), instance(D), instance(E))
    assert not roll_call(leaving, fresh(*REPORTS))


def test_it_is_kept_while_the_reports_cannot_be_read_and_ends_with_the_outage() -> None:
    assert answered().seeing(reports=TIMEOUT).after_round().memory.recovery.roll_call == RollCall(CALLED, JUST_NOW)
    assert not answered().seeing(membership=membership(voter(A))).after_round().memory.recovery.roll_call
    successor = answered().seeing(head=next_record(manifest()), reports=TIMEOUT)
    assert not successor.after_round().memory.recovery.roll_call


def test_it_makes_the_rounds_quick_again_and_has_them_read_the_newest_record() -> None:
    waiting = UNANSWERED.remembering(unsettled_since=NOW - timedelta(minutes=5))
    assert (waiting_interval(*waiting.values), may_prove_a_loss(*waiting.values)) == (timedelta(seconds=5), False)
    called = waiting.after_round()
    assert (waiting_interval(*called.values), may_prove_a_loss(*called.values)) == (timedelta(seconds=0.25), True)


def test_the_proof_is_dated_by_its_round_however_long_the_action_takes() -> None:
    proven = answered().after_round()
    memory = remember_result(proven.memory, proven.checked, Result(Outcome.DONE), NOW + timedelta(seconds=30))
    assert memory.recovery.proven_loss.first_at == NOW
