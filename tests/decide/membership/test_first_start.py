"""An initial member starts only once: identity file, claim, then etcd."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.model.bucket.generation import Claim
from agent.model.decision.actions import StampIdentity, StartEtcd, Wait, WriteClaim
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Data, Disk, EtcdRunning, Stage
from agent.model.ids import ClientUrl, Nonce
from tests.kit.examples.cluster import (
    CLUSTER,
    NONCE,
    OLD_NONCE,
    TIMEOUT,
    A,
    B,
    C,
    D,
    Example,
    an_initial_member,
    answers,
    claim,
    client,
    for_each,
    formed,
    identity,
    me,
    membership,
    peer,
    ready_to_claim,
    record,
    voter,
    with_its_claim,
)


def test_first_the_identity_file_is_written() -> None:
    action = an_initial_member().action_as(StampIdentity)
    assert action.prepare
    assert (action.identity.stage, action.identity.nonce) == (Stage.STARTING, NONCE)


def test_then_the_start_is_claimed_with_the_nonce_of_the_disk() -> None:
    action = ready_to_claim().action_as(WriteClaim)
    assert action.claim == Claim(A, OLD_NONCE)


def test_then_etcd_starts_as_new_with_all_initial_members_and_the_token() -> None:
    action = with_its_claim().action_as(StartEtcd)
    assert (action.launch.state, action.launch.token) == ("new", "prod-000001-abcd")
    assert dict(action.launch.initial_cluster) == {A: peer(A), B: peer(B), C: peer(C)}


def test_with_another_nonce_in_its_claim_it_joins_the_formed_cluster_as_a_new_member() -> None:
    example = with_its_claim().seeing(
        claim=claim(A, NONCE),
        formed=formed(A, B, C),
        membership=membership(voter(B), voter(C), via=B),
        answers=answers(B, C),
    )
    action = example.action_as(StampIdentity)
    assert action.identity.stage is Stage.ADDING


@pytest.mark.parametrize("data", [Data.ABSENT, Data.EMPTY])
def test_it_never_starts_after_losing_its_identity_file(data: Data) -> None:
    example = with_its_claim().seeing(disk=Disk(None, data))
    assert example.action == Wait(Blocker.FORMATION)


@for_each(
    claim_with_another_nonce=with_its_claim().seeing(claim=claim(A, NONCE)),
    no_data_directory=with_its_claim().seeing(disk=Disk(identity(A, Stage.STARTING), Data.ABSENT)),
    not_in_the_record=with_its_claim().seeing(head=record(B, C, D)),
)
def test_it_does_not_start_without_its_own_claim_disk_and_slot(example: Example) -> None:
    """`data/` is created before the claim, so a missing directory means that raft's files are lost."""
    assert example.action == Wait(Blocker.FORMATION)


def test_it_waits_while_its_claim_is_unreadable() -> None:
    assert ready_to_claim().seeing(claim=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)


def test_it_does_not_start_at_another_address() -> None:
    """Member IDs are derived from the record's peer URLs."""
    moved = replace(me(A), private_ip="10.9.9.9", peer_url=peer(D))
    assert isinstance(an_initial_member().seeing(me=moved).action, StampIdentity), "it gives up its slot"
    claimed = with_its_claim()
    assert isinstance(claimed.seeing(me=moved).action, StampIdentity), "also with an unused claim"
    used = claimed.seeing(me=moved, claim=Claim(A, Nonce("another life's")))
    assert used.action == Wait(Blocker.FORMATION)


def test_a_running_etcd_is_not_started_again() -> None:
    assert with_its_claim().seeing(process=EtcdRunning(1)).action == Wait(Blocker.STARTUP)


def test_it_restarts_in_place_once_it_has_data() -> None:
    example = with_its_claim().seeing(disk=Disk(identity(A, Stage.STARTING), Data.PRESENT))
    assert example.rule == "restart-in-place"


def test_a_late_initial_member_that_is_still_listed_starts() -> None:
    never_started = replace(voter(A), client_urls=())
    members = membership(never_started, voter(B), voter(C), via=B)
    example = an_initial_member().seeing(membership=members, answers=answers(B, C, silent=(A,)), formed=formed(A, B, C))
    assert example.rule == "start-as-founder"


def test_a_late_initial_member_of_a_restored_generation_is_found_by_address() -> None:
    nameless = replace(voter(A), name="", client_urls=())
    example = an_initial_member().seeing(
        membership=membership(nameless, voter(B), voter(C), via=B),
        answers=answers(B, C, silent=(A,)),
        formed=formed(A, B, C),
    )
    assert example.rule == "start-as-founder"
    learner = replace(nameless, is_learner=True)
    assert example.seeing(membership=membership(learner, voter(B), voter(C), via=B)).rule == "join"


def test_a_late_initial_member_that_was_removed_joins_as_a_new_member() -> None:
    members = Membership(CLUSTER, (voter(B), voter(C)), ClientUrl(client(B)))
    example = an_initial_member().seeing(membership=members, answers=answers(B, C), formed=formed(A, B, C))
    action = example.action_as(StampIdentity)
    assert action.identity.stage is Stage.ADDING


def test_an_initial_member_that_joins_writes_its_claim_first() -> None:
    members = membership(voter(B), voter(C), via=B)
    example = an_initial_member().seeing(
        disk=Disk(identity(A, Stage.ADDING), Data.EMPTY),
        membership=members,
        answers=answers(B, C),
        formed=formed(A, B, C),
    )
    assert isinstance(example.action, WriteClaim)
    assert example.seeing(claim=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)
    assert example.seeing(claim=claim(A)).rule == "join"
    assert not isinstance(example.seeing(claim=claim(A)).action, WriteClaim)


def test_a_moved_initial_member_joins_only_once_its_claim_is_readable() -> None:
    example = an_initial_member().seeing(
        me=replace(me(A), peer_url=peer(D)),
        disk=Disk(identity(A, Stage.ADDING), Data.EMPTY),
        membership=membership(voter(B), voter(C), via=B),
        answers=answers(B, C),
        formed=formed(A, B, C),
        claim=TIMEOUT,
    )
    assert example.action == Wait(Blocker.UNKNOWN_FACT)
    assert "joins" in example.checked.because
