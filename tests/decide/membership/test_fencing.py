"""Data that a newer generation or a quorum has replaced is fenced and quarantined. Unknown facts fence nothing."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.model.aws.fleet import Group
from agent.model.decision import actions
from agent.model.host.disk import Data, Disk, Stage
from agent.model.known import NOT_ASKED
from agent.model.memory import Memory, remember, remember_result
from tests.kit.examples.cluster import (
    MEMBERS,
    NOW,
    OTHER_CLUSTER,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    Example,
    a_healthy_three,
    a_stopped_member,
    fleet,
    for_each,
    identity,
    instance,
    membership,
    status,
    unstarted,
    voter,
)
from tests.kit.examples.fencing import fenced, superseded


@pytest.mark.parametrize("running", [True, False])
def test_a_disk_of_an_older_generation_is_fenced_first(running: bool) -> None:
    """After that step the data never starts again, whatever fails later."""
    action = superseded(running=running).action_as(actions.StampIdentity)
    assert action.identity == replace(identity(A), stage=Stage.FENCED)


def test_a_fenced_etcd_is_stopped_and_its_data_quarantined() -> None:
    assert fenced(running=True).action == actions.StopEtcd(actions.StopReason.FENCED)
    assert fenced(running=False).action == actions.Quarantine("generation-1-fenced")
    example = fenced(running=False).seeing(disk=Disk(identity(A, Stage.FENCED), Data.ABSENT))
    assert isinstance(example.action, actions.Quarantine)


@pytest.mark.parametrize("unread", [TIMEOUT, THROTTLED, NOT_ASKED])
def test_an_unreadable_bucket_fences_nothing(unread: Any) -> None:
    assert superseded(running=True).seeing(head=unread).action == actions.NoAction()


def test_a_member_that_was_removed_while_away_is_fenced() -> None:
    example = a_stopped_member(B).seeing(membership=membership(voter(A), voter(C)))
    action = example.action_as(actions.StampIdentity)
    assert action.identity.stage is Stage.FENCED


def test_an_initial_member_without_a_member_id_is_found_by_name() -> None:
    early = Disk(identity(B, Stage.STARTING), Data.PRESENT)
    example = a_stopped_member(B).seeing(disk=early, membership=membership(voter(A), voter(C)))
    assert example.rule == "fence-removed-member"
    assert example.seeing(membership=membership(voter(A), voter(B), voter(C))).rule == "restart-in-place"


def test_a_late_initial_member_with_restored_data_is_found_by_address() -> None:
    """The other members restored the same snapshot, and do not know its name yet."""
    restored = Disk(identity(B, Stage.STARTING), Data.PRESENT)
    unnamed = replace(unstarted(B), is_learner=False)
    example = a_stopped_member(B).seeing(disk=restored, membership=membership(voter(A), unnamed, voter(C)))
    assert example.rule == "restart-in-place"
    assert example.seeing(membership=membership(voter(A), unstarted(B), voter(C))).rule == "fence-removed-member"


@for_each(
    list_of_another_cluster=a_stopped_member(B).seeing(
        membership=replace(membership(voter(A), voter(C)), cluster_id=OTHER_CLUSTER)
    ),
    no_list=a_stopped_member(B).seeing(membership=TIMEOUT),
)
def test_a_stopped_member_restarts_without_proof_of_its_removal(example: Example) -> None:
    assert example.rule == "restart-in-place"


def test_without_a_known_cluster_id_a_member_list_proves_no_removal() -> None:
    example = a_stopped_member(B).seeing(
        disk=Disk(identity(B, Stage.STARTING), Data.PRESENT), membership=membership(voter(A), voter(C)), formed=None
    )
    assert example.remembering(formed=None).rule == "restart-in-place"


def a_removed_member_that_runs(since: float) -> Example:
    """The other members' list has lacked B for `since` seconds, and B's etcd does not answer."""
    others = membership(voter(A), voter(C))
    return (
        a_healthy_three(seen_by=B)
        .seeing(membership=others, local=TIMEOUT)
        .remembering(membership=others, members_since=NOW - timedelta(seconds=since))
    )


def test_a_running_member_is_not_fenced_right_after_its_removal() -> None:
    """etcd exits by itself once it learns of the removal."""
    just_removed = a_removed_member_that_runs(29)
    assert just_removed.action == actions.NoAction()
    assert just_removed.checks_against(actions.StampIdentity(replace(identity(B), stage=Stage.FENCED)))
    assert just_removed.remembering(members_since=None).action == actions.NoAction()


def test_a_running_member_that_never_learns_of_its_removal_is_fenced() -> None:
    """All peers that it knows were replaced, so its etcd would wait for a leader forever."""
    assert a_removed_member_that_runs(30).rule == "fence-removed-member"
    as_learner = replace(status(B), is_learner=True)
    assert a_removed_member_that_runs(30).seeing(local=as_learner).rule == "fence-removed-member", (
        "it names its last leader"
    )


def test_a_member_that_follows_a_leader_is_not_fenced() -> None:
    follows = a_removed_member_that_runs(30).seeing(local=status(B))
    assert follows.action == actions.NoAction()
    assert follows.checks_against(actions.StampIdentity(replace(identity(B), stage=Stage.FENCED)))


def test_a_fenced_disk_is_not_fenced_again() -> None:
    example = a_stopped_member(B).seeing(
        disk=Disk(identity(B, Stage.FENCED), Data.PRESENT), membership=membership(voter(A), voter(C))
    )
    assert isinstance(example.action, actions.Quarantine)


def test_a_removal_is_remembered_where_etcd_acknowledged_it_or_its_quorum_shows_it() -> None:
    for outcome in actions.Outcome:
        after = remember_result(
            Memory(), actions.Decision(actions.RemoveMember(MEMBERS[B]), "it leaves"), actions.Result(outcome), NOW
        )
        assert after.cluster.removed == ({MEMBERS[B]} if outcome is actions.Outcome.DONE else set())
    three, two = a_healthy_three(B), membership(voter(A), voter(C))
    before = remember(three.memory, three.observed, three.policy)
    for listed, removed in ((two, {MEMBERS[B]}), (replace(two, cluster_id=OTHER_CLUSTER), set()), (TIMEOUT, set())):
        assert remember(before, three.seeing(membership=listed).observed, three.policy).cluster.removed == removed


def test_a_remembered_removal_fences_only_a_terminating_member_of_a_fleet_scaled_to_zero() -> None:
    stays = fleet(instance(A), instance(B, lifecycle="Terminating:Wait"))
    zero = replace(stays, groups=(Group("group", 0),))
    left = a_stopped_member(B).seeing(membership=TIMEOUT, lifecycle_target="Terminated", fleet=zero)
    left = left.remembering(removed=frozenset({MEMBERS[B]}))
    fence = actions.StampIdentity(identity(B, Stage.FENCED))
    assert left.action == fence
    assert not left.checks_against(fence)
    assert left.seeing(fleet=stays).action != fence
    still_runs = left.seeing(process=a_healthy_three(B).observed.process)
    assert still_runs.remembering(members_since=NOW - timedelta(seconds=30)).action == fence
    for other in (
        left.remembering(removed=frozenset({MEMBERS[C]})),
        left.seeing(lifecycle_target="InService"),
        still_runs.remembering(members_since=NOW - timedelta(seconds=29)),
    ):
        assert other.action != fence
        assert other.checks_against(fence)
