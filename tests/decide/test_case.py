"""Whether the newest generation lives, as an operator has to know before replacing it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agent.decide.recovery.loss import Lost, NotProven
from agent.decide.recovery.report import Liveness, RecoveryReport, liveness_of, silent, without_fresh_report
from agent.model.fleet import Fleet, InstanceState
from agent.model.generation import Exclusion, LeaderView, Report
from agent.model.ids import InstanceId
from agent.model.location import Location
from agent.model.policy import Policy
from tests.decide.examples import (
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
    a_snapshot,
    fleet,
    formed,
    fresh,
    holding,
    instance,
    manifest,
    membership,
    nothing,
    peer,
    record,
    status,
    voter,
)
from tests.memories import memory_with

STOPPED, TERMINATED = InstanceState.STOPPED, InstanceState.TERMINATED


def case_of(example: Example, **changes: Any) -> RecoveryReport:
    """What `agent.cli.read_recovery_report` would find of this example."""
    o = example.o
    assert isinstance(o.fleet, Fleet)
    assert isinstance(o.reports, tuple)
    assert isinstance(o.snapshots, tuple)
    assert isinstance(o.exclusions, tuple)
    head = example.memory.bucket.head
    found = RecoveryReport(
        o=replace(o, head=head),
        memory=memory_with(head=head, formed=example.memory.bucket.formed),
        policy=Policy(cluster="prod"),
        head=head,
        fleet=o.fleet,
        filed=o.reports,
        listed=o.snapshots,
        exclusions=o.exclusions,
        peer_urls={each.id: peer(each.id) for each in o.fleet.up},
    )
    return replace(found, **changes)


def seeing(*reports: Report, within: Fleet | None = None, age_seconds: float = 1.0, **changes: Any) -> RecoveryReport:
    """A three of which these report; everything the proof reads is the same."""
    example = a_lost_three(A).seeing(reports=fresh(*reports, age_seconds=age_seconds))
    return case_of(example if within is None else example.seeing(fleet=within), **changes)


def two_of_three_unknown() -> RecoveryReport:
    """A reports; B is running and says nothing; C is stopped."""
    return seeing(holding(A, B, C), within=fleet(instance(A), instance(B), instance(C, STOPPED)))


def excluded(name: InstanceId) -> Exclusion:
    return Exclusion(name, "gone", "alice", NOW, POSITION.end)


def test_a_proven_loss_is_called_lost() -> None:
    case = case_of(a_lost_three(A))
    assert liveness_of(case)[0] is Liveness.LOST
    assert isinstance(case.verdict, Lost)
    assert [each.instance for each in case.holders] == [A]
    assert [each.instance for each in case.fresh] == [A, D, E]


def test_a_quorum_that_answers_lives() -> None:
    example = a_lost_three(A).seeing(membership=membership(voter(A), voter(B), voter(C)))
    life, why = liveness_of(case_of(example))
    assert life is Liveness.SERVES
    assert "a quorum answers at http://10.0.0.1:2379" in why


def test_whoever_sees_a_leader_is_believed() -> None:
    by_report = seeing(nothing(D, sight=LeaderView.LEADER))
    by_status = case_of(a_lost_three(A), answers={B: status(B)})
    for case, name in ((by_report, D), (by_status, B)):
        assert liveness_of(case) == (Liveness.SERVES, f"a leader is seen by {name}")


def test_somebody_up_who_was_not_heard_may_serve() -> None:
    case = two_of_three_unknown()
    life, why = liveness_of(case)
    assert life is Liveness.UNTOLD
    assert why.startswith(f"silent, and possibly running: {B};")
    assert silent(case) == {B}
    assert without_fresh_report(case) == (B, C)
    assert isinstance(case.verdict, NotProven)


@pytest.mark.parametrize(
    "told",
    [
        lambda: liveness_of(two_of_three_unknown().with_exclusions((excluded(B),))),
        lambda: liveness_of(replace(two_of_three_unknown(), answers={B: status(B, leader=None)})),
    ],
    ids=["it was written off", "its etcd sees no leader"],
)
def test_where_everybody_up_was_heard_it_has_no_leader(told: Any) -> None:
    assert told()[0] in (Liveness.LEADERLESS, Liveness.LOST)


def test_an_old_report_says_nothing() -> None:
    case = seeing(holding(A, B, C), nothing(D), nothing(E), age_seconds=60)
    assert case.fresh == ()
    assert liveness_of(case)[0] is Liveness.UNTOLD


def test_without_a_record_only_empty_disks_are_no_cluster() -> None:
    empty = seeing(nothing(A), head=None)
    assert liveness_of(empty)[0] is Liveness.NONE
    assert liveness_of(seeing(holding(A, B, C), head=None))[0] is Liveness.UNTOLD
    assert liveness_of(replace(empty, answers={B: status(B, leader=None)}))[0] is Liveness.UNTOLD
    life, why = liveness_of(replace(empty, listening=frozenset({B})))
    assert life is Liveness.UNTOLD, "an etcd that refuses our certificate is one, too"
    assert B in why


def test_writing_off_twice_is_once() -> None:
    case = two_of_three_unknown().with_exclusions((excluded(B),))
    assert case.excluded_ids == {B}
    again = case.with_exclusions((excluded(B), excluded(C)))
    assert [each.instance for each in again.exclusions] == [B, C]
    assert again.o.exclusions == again.exclusions
    assert isinstance(again.verdict, Lost), str(again.verdict)


def test_the_examples_are_what_they_say() -> None:
    """What the tests of by_hand stand on."""
    case = case_of(a_lost_three(A), listed=(a_snapshot(),))
    assert case.head == record(A, B, C)
    assert case.memory.bucket.formed == formed(A, B, C)
    assert case.o.manifest == manifest()
    assert case.fleet.find(B) == instance(B, TERMINATED)


def test_a_cluster_of_another_region_may_serve_there() -> None:
    example = a_lost_three(D)
    here = replace(example.o.me, location=Location("111111111111", "us-west-2"))
    case = case_of(example.seeing(me=here, location=Location("111111111111", "eu-west-1")))
    assert liveness_of(case) == (Liveness.UNTOLD, "it belongs to account 111111111111, eu-west-1, and may serve there")


def test_an_unreadable_location_is_not_taken_for_ours() -> None:
    listed = fleet(instance(D), instance(E), unheard_of=frozenset({A, B, C}))
    example = a_lost_three(D).seeing(fleet=listed, reports=fresh(nothing(D), nothing(E)))
    assert liveness_of(case_of(example))[0] is Liveness.LEADERLESS
    assert liveness_of(case_of(example.seeing(location=TIMEOUT)))[0] is Liveness.UNTOLD
