"""Recovery waits for an instance that may hold data, even if no listing and no member list names it."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.recovery.loss import Lost, NotProven, judge_loss
from agent.decide.shared.large_fleet import REPORTS_SKIPPED
from agent.model.aws.fleet import Fleet, Group, Instance, InstanceState
from agent.model.bucket.generation import Exclusion, Report
from agent.model.decision.actions import CreateGeneration, FileReport, StopEtcd, StopReason, Wait
from agent.model.decision.reasons import Blocker
from agent.model.etcd.members import LogEnd
from agent.model.memory import remember
from agent.model.memory.expected_instances import Sighting, Standing
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, A, B, C, D, E, Example

TERMINATED = InstanceState.TERMINATED
REPORTS = (cluster.data_report(A, B, C), cluster.empty_report(D))
ONLY_E = frozenset({E})
INCOMPLETE = ("cannot confirm that the listing is complete",)


def listing(*more: Instance, **facts: Any) -> Fleet:
    return cluster.fleet(
        cluster.instance(A),
        cluster.instance(B, TERMINATED),
        cluster.instance(C, TERMINATED),
        cluster.instance(D),
        *more,
        **facts,
    )


WITHOUT_E = cluster.a_lost_three().seeing(fleet=listing(), reports=cluster.fresh(*REPORTS)).remembering(fleet=listing())
IN_SERVICE = listing(undescribed=((E, "InService"),))
IN_THE_POOL = listing(undescribed=((E, "Warmed:Stopped"),))


def expecting(standing: Standing, minutes: int = 1, unknown_minutes: int = 0, example: Example = WITHOUT_E) -> Example:
    """E has had this standing for `minutes`, and EC2 has not known it for `unknown_minutes`."""
    ended = {
        **example.memory.ec2.ended_since,
        **({E: NOW - timedelta(minutes=unknown_minutes)} if unknown_minutes else {}),
    }
    expected = {E: Sighting(standing, NOW - timedelta(minutes=minutes))}
    return example.remembering(expected=expected, ended_since=ended, listed_at=cluster.EVERY_MINUTE)


LISTED_EARLIER = expecting(Standing.DESCRIBED)

AWAITED = {
    "listed earlier": LISTED_EARLIER,
    "old, and unknown for four minutes": expecting(Standing.DESCRIBED, 60, 4),
    "only in its group, and unknown for four minutes": expecting(Standing.IN_A_GROUP, 4, 4),
}

NOT_AWAITED = {
    "never listed": WITHOUT_E,
    "ruled out": expecting(Standing.RULED_OUT),
    "it reports": LISTED_EARLIER.seeing(reports=cluster.fresh(*REPORTS, cluster.empty_report(E))),
    "terminated": LISTED_EARLIER.seeing(fleet=listing(cluster.instance(E, TERMINATED))),
    "terminated by its group": LISTED_EARLIER.seeing(fleet=listing(unheard_of=ONLY_E, ended_by_group=ONLY_E)),
    "excluded": LISTED_EARLIER.seeing(exclusions=(Exclusion(E, "gone", "ops", NOW, LogEnd(99, 0)),)),
    "old, and unknown for five minutes": expecting(Standing.DESCRIBED, 60, 5),
    "only in its group, and unknown for five minutes": expecting(Standing.IN_A_GROUP, 5, 5).seeing(fleet=IN_SERVICE),
}


def blockers(example: Example) -> list[str]:
    verdict = judge_loss(*example.values)
    return [each.who for each in verdict.blockers] if isinstance(verdict, NotProven) else []


def rejections(example: Example) -> tuple[str, ...]:
    return example.checks_against(StopEtcd(StopReason.RESCUE))


@pytest.mark.parametrize("case", AWAITED)
def test_rule_and_safety_check_wait(case: str) -> None:
    assert (blockers(AWAITED[case]), rejections(AWAITED[case])) == ([E], INCOMPLETE)


@pytest.mark.parametrize("case", NOT_AWAITED)
def test_neither_rule_nor_safety_check_waits(case: str) -> None:
    assert (blockers(NOT_AWAITED[case]), rejections(NOT_AWAITED[case])) == ([], ())


def test_a_described_instance_must_be_an_hour_old() -> None:
    assert blockers(expecting(Standing.DESCRIBED, 59, 10)) == [E]


def test_the_safety_check_reads_the_group_itself() -> None:
    assert rejections(WITHOUT_E.seeing(fleet=IN_SERVICE)) == INCOMPLETE
    assert rejections(WITHOUT_E.seeing(fleet=IN_THE_POOL)) == ()


def test_the_record_names_the_instance_that_is_no_longer_awaited() -> None:
    verdict = judge_loss(*expecting(Standing.DESCRIBED, 60, 5).values)
    assert isinstance(verdict, Lost)
    assert verdict.evidence["unlisted"] == [E]


# ---- the first generation


def test_no_first_cluster_forms_while_the_listing_lacks_an_instance() -> None:
    """It may serve a cluster with other settings, and without an address its port cannot be tried."""
    complete = cluster.before_the_first_generation()
    assert isinstance(complete.action, CreateGeneration)
    lacking = expecting(Standing.IN_A_GROUP, example=complete)
    assert lacking.decided.action == Wait(Blocker.UNKNOWN_FACT)
    assert lacking.decided.because.endswith(f"lacks {E}")
    assert lacking.checks_against(complete.action) == INCOMPLETE
    assert isinstance(expecting(Standing.IN_A_GROUP, 5, 5, complete).action, CreateGeneration)


def test_an_old_report_of_data_counts_while_the_group_lists_its_instance() -> None:
    complete = cluster.before_the_first_generation()
    assert isinstance(complete.observed.fleet, Fleet)
    assert isinstance(complete.observed.reports, tuple)
    example = expecting(Standing.IN_A_GROUP, 5, 5, complete).seeing(
        fleet=replace(complete.observed.fleet, undescribed=((E, "InService"),)),
        reports=complete.observed.reports + cluster.fresh(cluster.data_report(E), age_seconds=900),
    )
    assert example.decided.because.endswith(f"{E} holds data")
    assert example.checks_against(complete.action) == ("cannot confirm that no instance reports data",)


# ---- what is remembered


def standing_after(example: Example) -> Standing | None:
    found = remember(example.memory, example.observed, example.policy).recovery.expected.get(E)
    return None if found is None else found.standing


@pytest.mark.parametrize(
    ("answer", "standing"),
    [
        (listing(), Standing.DESCRIBED),
        (cluster.THROTTLED, Standing.DESCRIBED),
        (IN_SERVICE, Standing.DESCRIBED),
        (listing(unheard_of=ONLY_E), Standing.DESCRIBED),
        (listing(cluster.instance(E, InstanceState.SHUTTING_DOWN)), Standing.DESCRIBED),
        (listing(cluster.instance(E, TERMINATED)), Standing.RULED_OUT),
        (listing(unheard_of=ONLY_E, ended_by_group=ONLY_E), Standing.RULED_OUT),
        (listing(replace(cluster.instance(E), outsider=True)), Standing.RULED_OUT),
        (listing(cluster.instance(E, lifecycle="Warmed:Running")), Standing.RULED_OUT),
    ],
)
def test_only_a_description_rules_an_instance_out(answer: Any, standing: Standing) -> None:
    assert standing_after(LISTED_EARLIER.seeing(fleet=answer)) is standing


@pytest.mark.parametrize(
    ("answer", "standing"),
    [
        (IN_SERVICE, Standing.IN_A_GROUP),
        (IN_THE_POOL, None),
        (replace(IN_THE_POOL, groups=(Group("group", 3, takes_back=True),)), Standing.IN_A_GROUP),
    ],
)
def test_an_instance_that_only_its_group_lists_is_expected(answer: Fleet, standing: Standing | None) -> None:
    assert standing_after(WITHOUT_E.seeing(fleet=answer)) is standing


def test_further_listings_do_not_make_it_younger() -> None:
    example = LISTED_EARLIER.seeing(fleet=listing(cluster.instance(E)))
    assert (
        remember(example.memory, example.observed, example.policy).recovery.expected[E]
        == example.memory.recovery.expected[E]
    )


@pytest.mark.parametrize(("minutes", "standing"), [(59, Standing.DESCRIBED), (60, None)])
def test_the_last_listing_before_the_loss_counts_for_an_hour(minutes: int, standing: Standing | None) -> None:
    example = WITHOUT_E.remembering(fleet=listing(cluster.instance(E)), fleet_read_at=NOW - timedelta(minutes=minutes))
    assert standing_after(example) is standing


@pytest.mark.parametrize(("minutes", "standing"), [(59, Standing.DESCRIBED), (60, None)])
def test_a_report_counts_for_an_hour(minutes: int, standing: Standing | None) -> None:
    example = WITHOUT_E.seeing(reports=cluster.fresh(cluster.empty_report(D, awaited=(E,)), age_seconds=60 * minutes))
    assert standing_after(example) is standing


def test_a_report_does_not_revive_an_instance_that_was_ruled_out() -> None:
    """Otherwise agents would forever pass on the ID of a web server that lost the tag."""
    example = expecting(Standing.RULED_OUT).seeing(reports=cluster.fresh(cluster.empty_report(D, awaited=(E,))))
    assert standing_after(example) is Standing.RULED_OUT


def test_a_quorum_or_the_next_generation_ends_the_wait() -> None:
    assert standing_after(expecting(Standing.DESCRIBED, example=cluster.a_healthy_three())) is None
    assert standing_after(LISTED_EARLIER.seeing(head=cluster.record(A, D, generation=2))) is None


# ---- what is reported


def report_of(example: Example, reports: Any = ()) -> Report:
    action = example.seeing(reports=reports).remembering(reported_at=cluster.LONG_AGO).action_as(FileReport)
    return Report.from_json(action.report.to_json())


def test_a_report_names_the_described_instances_that_are_silent() -> None:
    assert report_of(LISTED_EARLIER, cluster.fresh(cluster.empty_report(E), age_seconds=300)).awaited == (E,)
    assert report_of(LISTED_EARLIER, cluster.fresh(cluster.empty_report(E))).awaited == ()
    assert report_of(expecting(Standing.IN_A_GROUP)).awaited == ()
    assert report_of(expecting(Standing.RULED_OUT)).awaited == ()


def test_unreadable_reports_leave_every_instance_awaited() -> None:
    """Otherwise an agent that can read them, and whose listing lacks the instance, restores an older snapshot."""
    assert report_of(LISTED_EARLIER.remembering(reported=None), cluster.THROTTLED).awaited == (E,)


def test_an_agent_that_skips_the_reports_adds_no_instance_and_keeps_none_of_an_earlier_loss() -> None:
    assert report_of(LISTED_EARLIER.remembering(reported=None), REPORTS_SKIPPED).awaited == ()
    assert report_of(
        LISTED_EARLIER.remembering(reported=cluster.empty_report(A, awaited=(B, E))), REPORTS_SKIPPED
    ).awaited == (E,)


def test_a_change_of_the_awaited_instances_alone_triggers_no_report() -> None:
    assert not isinstance(LISTED_EARLIER.seeing(reports=cluster.fresh(report_of(WITHOUT_E))).action, FileReport)
