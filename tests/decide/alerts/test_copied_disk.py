"""D boots with data that B wrote: a moved volume, or a copy of a disk that is still in use."""

from dataclasses import replace

import pytest

from agent.host import identity_file
from agent.model.aws.fleet import InstanceState
from agent.model.decision.actions import AlertOperator, StampIdentity, UpdatePeerUrl, Wait
from agent.model.decision.advice import Do
from agent.model.decision.reasons import Blocker, Reason
from agent.model.host.disk import Data, Disk, Stage
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, A, B, C, D, E, Example

MOVE = UpdatePeerUrl(MEMBERS[B], cluster.peer(D))
SUSPECTED = replace(cluster.identity(B), maybe_copy_of=B)
OTHERS = (cluster.instance(A), cluster.instance(C), cluster.instance(D))


def with_a_silent_original(state: InstanceState = InstanceState.STOPPED) -> Example:
    listed = cluster.fleet(*OTHERS, cluster.instance(B, state))
    clone = cluster.a_stopped_member(B).seeing(
        me=cluster.me(D), answers=cluster.answers(A, C, silent=(B,)), fleet=listed
    )
    return clone.seeing(disk=Disk(SUSPECTED, Data.PRESENT)) if state is InstanceState.RUNNING else clone


def test_a_copy_of_a_member_that_answers_is_fenced_whatever_ec2_says() -> None:
    clone = with_a_silent_original(InstanceState.TERMINATED).seeing(answers=cluster.answers(A, B, C))
    assert clone.action == StampIdentity(cluster.identity(B, Stage.FENCED))
    assert clone.checks_against(MOVE)


@pytest.mark.parametrize("state", [InstanceState.RUNNING, InstanceState.STOPPED])
def test_while_the_original_can_come_back_the_data_is_neither_started_nor_fenced(state: InstanceState) -> None:
    clone = with_a_silent_original(state)
    assert clone.action_as(AlertOperator).reason is Reason.COPIED_DISK
    assert [each.do for each in clone.action_as(AlertOperator).advice] == [
        Do.START if state is InstanceState.STOPPED else Do.REPAIR,
        Do.TERMINATE,
    ]
    for action in (MOVE, cluster.a_stopped_member(B).action, StampIdentity(cluster.identity(B, Stage.FENCED))):
        assert clone.checks_against(action)


def test_the_volume_of_a_terminated_instance_has_moved() -> None:
    assert with_a_silent_original(InstanceState.SHUTTING_DOWN).action == Wait(Blocker.UNKNOWN_FACT)
    assert with_a_silent_original(InstanceState.TERMINATED).action == MOVE


def test_the_volume_of_an_instance_that_reports_an_empty_disk_has_moved() -> None:
    assert with_a_silent_original().seeing(reports=cluster.fresh(cluster.empty_report(B))).action == MOVE


def test_one_listing_without_the_original_proves_nothing() -> None:
    clone = with_a_silent_original().seeing(fleet=cluster.fleet(*OTHERS, unheard_of=frozenset({B})))
    assert clone.action == Wait(Blocker.UNKNOWN_FACT)
    assert clone.seeing(fleet=TIMEOUT).remembering(fleet=None).action == Wait(Blocker.UNKNOWN_FACT)
    assert clone.checks_against(MOVE)
    assert clone.seeing(fleet=TIMEOUT).remembering(fleet=None).checks_against(MOVE)


def with_a_forgotten_original() -> Example:
    clone = with_a_silent_original().seeing(fleet=cluster.fleet(*OTHERS, unheard_of=frozenset({B})))
    return clone.remembering(ended_since={B: cluster.LONG_AGO}, listed_at=cluster.EVERY_MINUTE)


def test_minutes_of_such_listings_are_proof_if_ec2_knows_another_member() -> None:
    clone = with_a_forgotten_original()
    assert clone.action == MOVE
    assert clone.seeing(fleet=cluster.fleet(cluster.instance(D), unheard_of=frozenset({A, B, C}))).action == Wait(
        Blocker.UNKNOWN_FACT
    )


@pytest.mark.parametrize(
    "doubt",
    [{"reports": TIMEOUT}, {"location": TIMEOUT}, {"snapshots": TIMEOUT}, {"snapshots": (cluster.a_snapshot(),)}],
)
def test_without_a_quorum_the_bucket_must_show_that_the_original_writes_no_more(doubt: dict[str, object]) -> None:
    alone = with_a_forgotten_original().seeing(membership=TIMEOUT, reports=(), snapshots=(), location=None)
    assert alone.action == Wait(Blocker.QUORUM)
    assert alone.seeing(**doubt).action == Wait(Blocker.UNKNOWN_FACT)


def test_unreadable_reports_may_hide_a_second_copy() -> None:
    alone = with_a_silent_original(InstanceState.TERMINATED).seeing(membership=TIMEOUT)
    assert alone.seeing(reports=()).action == Wait(Blocker.QUORUM)
    assert alone.seeing(reports=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)
    no_others = cluster.fleet(cluster.instance(B, InstanceState.TERMINATED), cluster.instance(D))
    assert alone.seeing(reports=TIMEOUT, fleet=no_others).action == Wait(Blocker.QUORUM)


def test_the_member_may_have_moved_to_a_third_instance_since_the_copy() -> None:
    moved = cluster.membership(cluster.voter(A), replace(cluster.voter(E), id=MEMBERS[B]), cluster.voter(C))
    listed = cluster.fleet(*OTHERS, cluster.instance(B, InstanceState.TERMINATED), cluster.instance(E))
    assert isinstance(with_a_silent_original().seeing(membership=moved, fleet=listed).action, AlertOperator)


def test_an_original_that_ran_after_the_copy_may_have_newer_data() -> None:
    first = with_a_silent_original(InstanceState.RUNNING).seeing(disk=Disk(cluster.identity(B), Data.PRESENT))
    assert first.action == StampIdentity(SUSPECTED)
    stored = identity_file.from_json(identity_file.to_json(SUSPECTED))
    later = with_a_silent_original(InstanceState.TERMINATED).seeing(disk=Disk(stored, Data.PRESENT))
    assert isinstance(later.action, AlertOperator)
    assert later.checks_against(MOVE)


def test_of_two_copies_neither_starts() -> None:
    listed = cluster.fleet(*OTHERS, cluster.instance(B, InstanceState.TERMINATED), cluster.instance(E))
    twin = cluster.fresh(cluster.data_report(E, member_id=MEMBERS[B]))
    assert isinstance(with_a_silent_original().seeing(fleet=listed, reports=twin).action, AlertOperator)


def test_an_old_report_of_an_empty_disk_is_no_proof() -> None:
    clone = with_a_silent_original().seeing(reports=cluster.fresh(cluster.empty_report(B), age_seconds=600))
    assert isinstance(clone.action, AlertOperator)
    assert clone.checks_against(MOVE)


def test_a_suspected_copy_can_be_terminated_while_a_quorum_answers() -> None:
    leaves = with_a_silent_original().seeing(lifecycle_target="Terminated").remembering(group_terminates_since=NOW)
    assert leaves.action == StampIdentity(cluster.identity(B, Stage.FENCED))
