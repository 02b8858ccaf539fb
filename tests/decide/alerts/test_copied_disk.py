"""D boots with data that B wrote: a moved volume, or a copy of a disk that is still in use."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.host import identity_file
from agent.model.aws.fleet import InstanceState
from agent.model.decision.actions import AlertOperator, StampIdentity, UpdatePeerUrl, Wait
from agent.model.decision.advice import Do
from agent.model.decision.reasons import Blocker, Reason
from agent.model.host.disk import Data, Disk, Stage
from tests.kit.examples.cluster import (
    EVERY_MINUTE,
    LONG_AGO,
    MEMBERS,
    NOW,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_snapshot,
    a_stopped_member,
    answers,
    data_report,
    empty_report,
    fleet,
    fresh,
    identity,
    instance,
    me,
    membership,
    peer,
    voter,
)

MOVE = UpdatePeerUrl(MEMBERS[B], peer(D))
SUSPECTED = replace(identity(B), maybe_copy_of=B)
OTHERS = (instance(A), instance(C), instance(D))


def with_a_silent_original(state: InstanceState = InstanceState.STOPPED) -> Example:
    listed = fleet(*OTHERS, instance(B, state))
    clone = a_stopped_member(B).seeing(me=me(D), answers=answers(A, C, silent=(B,)), fleet=listed)
    return clone.seeing(disk=Disk(SUSPECTED, Data.PRESENT)) if state is InstanceState.RUNNING else clone


def test_a_copy_of_a_member_that_answers_is_fenced_whatever_ec2_says() -> None:
    clone = with_a_silent_original(InstanceState.TERMINATED).seeing(answers=answers(A, B, C))
    assert clone.action == StampIdentity(identity(B, Stage.FENCED))
    assert clone.checks_against(MOVE)


@pytest.mark.parametrize("state", [InstanceState.RUNNING, InstanceState.STOPPED])
def test_while_the_original_can_come_back_the_data_is_neither_started_nor_fenced(state: InstanceState) -> None:
    clone = with_a_silent_original(state)
    assert clone.action_as(AlertOperator).reason is Reason.COPIED_DISK
    assert [each.do for each in clone.action_as(AlertOperator).advice] == [
        Do.START if state is InstanceState.STOPPED else Do.REPAIR,
        Do.TERMINATE,
    ]
    for action in (MOVE, a_stopped_member(B).action, StampIdentity(identity(B, Stage.FENCED))):
        assert clone.checks_against(action)


def test_the_volume_of_a_terminated_instance_has_moved() -> None:
    assert with_a_silent_original(InstanceState.SHUTTING_DOWN).action == Wait(Blocker.UNKNOWN_FACT)
    assert with_a_silent_original(InstanceState.TERMINATED).action == MOVE


def test_the_volume_of_an_instance_that_reports_an_empty_disk_has_moved() -> None:
    assert with_a_silent_original().seeing(reports=fresh(empty_report(B))).action == MOVE


def test_one_listing_without_the_original_proves_nothing() -> None:
    clone = with_a_silent_original().seeing(fleet=fleet(*OTHERS, unheard_of=frozenset({B})))
    assert clone.action == Wait(Blocker.UNKNOWN_FACT)
    assert clone.seeing(fleet=TIMEOUT).remembering(fleet=None).action == Wait(Blocker.UNKNOWN_FACT)
    assert clone.checks_against(MOVE)
    assert clone.seeing(fleet=TIMEOUT).remembering(fleet=None).checks_against(MOVE)


def with_a_forgotten_original() -> Example:
    clone = with_a_silent_original().seeing(fleet=fleet(*OTHERS, unheard_of=frozenset({B})))
    return clone.remembering(ended_since={B: LONG_AGO}, listed_at=EVERY_MINUTE)


def test_minutes_of_such_listings_are_proof_if_ec2_knows_another_member() -> None:
    clone = with_a_forgotten_original()
    assert clone.action == MOVE
    assert clone.seeing(fleet=fleet(instance(D), unheard_of=frozenset({A, B, C}))).action == Wait(Blocker.UNKNOWN_FACT)


@pytest.mark.parametrize(
    "doubt", [{"reports": TIMEOUT}, {"location": TIMEOUT}, {"snapshots": TIMEOUT}, {"snapshots": (a_snapshot(),)}]
)
def test_without_a_quorum_the_bucket_must_show_that_the_original_writes_no_more(doubt: dict[str, object]) -> None:
    alone = with_a_forgotten_original().seeing(membership=TIMEOUT, reports=(), snapshots=(), location=None)
    assert alone.action == Wait(Blocker.QUORUM)
    assert alone.seeing(**doubt).action == Wait(Blocker.UNKNOWN_FACT)


def test_unreadable_reports_may_hide_a_second_copy() -> None:
    alone = with_a_silent_original(InstanceState.TERMINATED).seeing(membership=TIMEOUT)
    assert alone.seeing(reports=()).action == Wait(Blocker.QUORUM)
    assert alone.seeing(reports=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)
    no_others = fleet(instance(B, InstanceState.TERMINATED), instance(D))
    assert alone.seeing(reports=TIMEOUT, fleet=no_others).action == Wait(Blocker.QUORUM)


def test_the_member_may_have_moved_to_a_third_instance_since_the_copy() -> None:
    moved = membership(voter(A), replace(voter(E), id=MEMBERS[B]), voter(C))
    listed = fleet(*OTHERS, instance(B, InstanceState.TERMINATED), instance(E))
    assert isinstance(with_a_silent_original().seeing(membership=moved, fleet=listed).action, AlertOperator)


def test_an_original_that_ran_after_the_copy_may_have_newer_data() -> None:
    first = with_a_silent_original(InstanceState.RUNNING).seeing(disk=Disk(identity(B), Data.PRESENT))
    assert first.action == StampIdentity(SUSPECTED)
    stored = identity_file.from_json(identity_file.to_json(SUSPECTED))
    later = with_a_silent_original(InstanceState.TERMINATED).seeing(disk=Disk(stored, Data.PRESENT))
    assert isinstance(later.action, AlertOperator)
    assert later.checks_against(MOVE)


def test_of_two_copies_neither_starts() -> None:
    listed = fleet(*OTHERS, instance(B, InstanceState.TERMINATED), instance(E))
    twin = fresh(data_report(E, member_id=MEMBERS[B]))
    assert isinstance(with_a_silent_original().seeing(fleet=listed, reports=twin).action, AlertOperator)


def test_an_old_report_of_an_empty_disk_is_no_proof() -> None:
    clone = with_a_silent_original().seeing(reports=fresh(empty_report(B), age_seconds=600))
    assert isinstance(clone.action, AlertOperator)
    assert clone.checks_against(MOVE)


def test_a_suspected_copy_can_be_terminated_while_a_quorum_answers() -> None:
    leaves = with_a_silent_original().seeing(lifecycle_target="Terminated").remembering(group_terminates_since=NOW)
    assert leaves.action == StampIdentity(identity(B, Stage.FENCED))
