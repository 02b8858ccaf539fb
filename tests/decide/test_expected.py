"""An instance that may hold data is waited for although a listing lacks it and no member list names it."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.loss import NotProven, judge_loss
from agent.model.actions import FileReport, StopEtcd
from agent.model.fleet import Fleet, Group, Instance, InstanceState
from agent.model.generation import Exclusion, Report
from agent.model.members import LogEnd
from agent.model.memory import remember
from tests.decide.examples import (
    A_MINUTE_AGO,
    NOW,
    THROTTLED,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_lost_three,
    fleet,
    fresh,
    holding,
    instance,
    nothing,
    record,
)

ENDED = InstanceState.TERMINATED
REPORTS = (holding(A, B, C), nothing(D))
UNKNOWN = frozenset({E})


def listing(*more: Instance, **facts: Any) -> Fleet:
    return fleet(instance(A), instance(B, ENDED), instance(C, ENDED), instance(D), *more, **facts)


WITHOUT_E = a_lost_three().seeing(fleet=listing(), reports=fresh(*REPORTS)).remembering(fleet=listing())
LISTED_EARLIER = WITHOUT_E.remembering(expected_since={E: A_MINUTE_AGO})
BY_A_REPORT = WITHOUT_E.seeing(reports=fresh(holding(A, B, C), nothing(D, unknown_to_ec2=(E,))))
BY_ITS_GROUP = WITHOUT_E.seeing(fleet=listing(undescribed=((E, "InService"),)))
IN_THE_POOL = listing(undescribed=((E, "Warmed:Stopped"),))


def unknown_for(example: Example, time: timedelta) -> Example:
    example = example.seeing(fleet=listing(unheard_of=UNKNOWN))
    return example.remembering(ended_since={**example.memory.ended_since, E: NOW - time})


AWAITED = {
    "listed earlier": LISTED_EARLIER,
    "named by a report": BY_A_REPORT,
    "listed by its group": BY_ITS_GROUP,
    "in a pool that takes members back": WITHOUT_E.seeing(
        fleet=replace(IN_THE_POOL, groups=(Group("group", 3, takes_back=True),))
    ),
    "unknown to EC2 for a minute": unknown_for(
        WITHOUT_E.remembering(expected_since={E: NOW - timedelta(hours=1)}), timedelta(minutes=1)
    ),
}

NOT_AWAITED = {
    "never listed": WITHOUT_E,
    "it reports": LISTED_EARLIER.seeing(reports=fresh(*REPORTS, nothing(E))),
    "terminated": LISTED_EARLIER.seeing(fleet=listing(instance(E, ENDED))),
    "terminated by its group": BY_A_REPORT.seeing(fleet=listing(unheard_of=UNKNOWN, ended_by_group=UNKNOWN)),
    "excluded": LISTED_EARLIER.seeing(exclusions=(Exclusion(E, "gone", "ops", NOW, LogEnd(99, 0)),)),
    "waits in a pool for its first time": WITHOUT_E.seeing(fleet=IN_THE_POOL),
    "forgotten by EC2": unknown_for(
        WITHOUT_E.remembering(expected_since={E: NOW - timedelta(hours=1)}), timedelta(minutes=5)
    ),
}


def blockers(example: Example) -> list[str]:
    verdict = judge_loss(*example.values)
    return [each.who for each in verdict.blockers] if isinstance(verdict, NotProven) else []


def rejections(example: Example) -> tuple[str, ...]:
    return example.objections_to(StopEtcd("rescue"))


@pytest.mark.parametrize("case", AWAITED)
def test_rule_and_safety_check_wait(case: str) -> None:
    assert blockers(AWAITED[case]) == [E]
    assert rejections(AWAITED[case]) == ("no instance is missing from the listing is not so",)


@pytest.mark.parametrize("case", NOT_AWAITED)
def test_neither_waits(case: str) -> None:
    assert (blockers(NOT_AWAITED[case]), rejections(NOT_AWAITED[case])) == ([], ())


def test_ec2_does_not_forget_an_instance_within_an_hour() -> None:
    assert blockers(unknown_for(LISTED_EARLIER, timedelta(minutes=10))) == [E]


# ---- what is remembered


def expected(example: Example) -> set[str]:
    return set(remember(example.memory, example.o, example.policy).expected_since)


@pytest.mark.parametrize(
    ("answer", "stays"),
    [
        (listing(), True),
        (THROTTLED, True),
        (listing(unheard_of=UNKNOWN), True),
        (listing(instance(E, InstanceState.SHUTTING_DOWN)), True),
        (listing(instance(E, ENDED)), False),
        (listing(unheard_of=UNKNOWN, ended_by_group=UNKNOWN), False),
        (listing(replace(instance(E), outsider=True)), False),
        (listing(instance(E, lifecycle="Warmed:Running")), False),
    ],
)
def test_only_a_description_ends_the_wait(answer: Any, stays: bool) -> None:
    assert (E in expected(LISTED_EARLIER.seeing(fleet=answer))) is stays


@pytest.mark.parametrize(("minutes", "counts"), [(59, True), (60, False)])
def test_the_last_listing_before_the_loss_counts_for_an_hour(minutes: int, counts: bool) -> None:
    example = WITHOUT_E.remembering(fleet=listing(instance(E)), fleet_read_at=NOW - timedelta(minutes=minutes))
    assert (E in expected(example)) is counts


@pytest.mark.parametrize(("age_seconds", "counts"), [(1, True), (300, False)])
def test_a_fresh_report_passes_the_wait_on(age_seconds: int, counts: bool) -> None:
    example = WITHOUT_E.seeing(reports=fresh(nothing(D, unknown_to_ec2=(E,)), age_seconds=age_seconds))
    assert (E in expected(example)) is counts


def test_a_quorum_or_the_next_generation_ends_the_wait() -> None:
    assert expected(a_healthy_three().remembering(expected_since={E: A_MINUTE_AGO})) == set()
    assert expected(LISTED_EARLIER.seeing(head=record(A, D, generation=2))) == {A, D}


# ---- what is reported


def report_of(example: Example) -> Report:
    action = example.seeing(reports=()).remembering(reported=None).action
    assert isinstance(action, FileReport)
    return action.report


def test_a_report_names_the_expected_instances_that_ec2_does_not_know() -> None:
    denied = listing(unheard_of=frozenset({E, B}))
    report = report_of(LISTED_EARLIER.remembering(fleet=denied))
    assert Report.from_json(report.to_json()).unknown_to_ec2 == (E,)
    assert report_of(LISTED_EARLIER).unknown_to_ec2 == (), "EC2 has not been asked for its ID yet"
    assert report_of(LISTED_EARLIER.remembering(fleet=None)).unknown_to_ec2 == ()


def test_answers_that_keep_changing_do_not_fill_every_round_with_a_report() -> None:
    filed = LISTED_EARLIER.seeing(reports=fresh(report_of(LISTED_EARLIER)))
    assert not isinstance(filed.remembering(fleet=listing(unheard_of=UNKNOWN)).action, FileReport)
