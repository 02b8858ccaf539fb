"""An initial member starts only once: identity file, claim, then etcd."""

from dataclasses import replace

import pytest

from agent.model.bucket.generation import Claim
from agent.model.decision.actions import StampIdentity, StartEtcd, Wait, WriteClaim
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Data, Disk, EtcdRunning, Stage
from agent.model.ids import ClientUrl, Nonce
from tests.kit.examples import cluster
from tests.kit.examples.cluster import CLUSTER, NONCE, TIMEOUT, A, B, C, D, Example


def test_first_the_identity_file_is_written() -> None:
    action = cluster.an_initial_member().action_as(StampIdentity)
    assert action.prepare
    assert (action.identity.stage, action.identity.nonce) == (Stage.STARTING, NONCE)


def test_then_the_start_is_claimed_with_the_nonce_of_the_disk() -> None:
    action = cluster.ready_to_claim().action_as(WriteClaim)
    assert action.claim == Claim(A, cluster.OLD_NONCE)


def test_then_etcd_starts_as_new_with_all_initial_members_and_the_token() -> None:
    action = cluster.with_its_claim().action_as(StartEtcd)
    assert (action.launch.state, action.launch.token) == ("new", "prod-000001-abcd")
    assert dict(action.launch.initial_cluster) == {A: cluster.peer(A), B: cluster.peer(B), C: cluster.peer(C)}


def test_with_another_nonce_in_its_claim_it_joins_the_formed_cluster_as_a_new_member() -> None:
    example = cluster.with_its_claim().seeing(
        claim=cluster.claim(A, NONCE),
        formed=cluster.formed(A, B, C),
        membership=cluster.membership(cluster.voter(B), cluster.voter(C), via=B),
        answers=cluster.answers(B, C),
    )
    action = example.action_as(StampIdentity)
    assert action.identity.stage is Stage.ADDING


@pytest.mark.parametrize("data", [Data.ABSENT, Data.EMPTY])
def test_it_never_starts_after_losing_its_identity_file(data: Data) -> None:
    example = cluster.with_its_claim().seeing(disk=Disk(None, data))
    assert example.action == Wait(Blocker.FORMATION)


@cluster.for_each(
    claim_with_another_nonce=cluster.with_its_claim().seeing(claim=cluster.claim(A, NONCE)),
    no_data_directory=cluster.with_its_claim().seeing(disk=Disk(cluster.identity(A, Stage.STARTING), Data.ABSENT)),
    not_in_the_record=cluster.with_its_claim().seeing(head=cluster.record(B, C, D)),
)
def test_it_does_not_start_without_its_own_claim_disk_and_slot(example: Example) -> None:
    """`data/` is created before the claim, so a missing directory means that raft's files are lost."""
    assert example.action == Wait(Blocker.FORMATION)


def test_it_waits_while_its_claim_is_unreadable() -> None:
    assert cluster.ready_to_claim().seeing(claim=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)


def test_it_does_not_start_at_another_address() -> None:
    """Member IDs are derived from the record's peer URLs."""
    moved = replace(cluster.me(A), private_ip="10.9.9.9", peer_url=cluster.peer(D))
    assert isinstance(cluster.an_initial_member().seeing(me=moved).action, StampIdentity), "it gives up its slot"
    claimed = cluster.with_its_claim()
    assert isinstance(claimed.seeing(me=moved).action, StampIdentity), "also with an unused claim"
    used = claimed.seeing(me=moved, claim=Claim(A, Nonce("another life's")))
    assert used.action == Wait(Blocker.FORMATION)


def test_a_running_etcd_is_not_started_again() -> None:
    assert cluster.with_its_claim().seeing(process=EtcdRunning(1)).action == Wait(Blocker.STARTUP)


def test_it_restarts_in_place_once_it_has_data() -> None:
    example = cluster.with_its_claim().seeing(disk=Disk(cluster.identity(A, Stage.STARTING), Data.PRESENT))
    assert example.rule == "restart-in-place"


def test_a_late_initial_member_that_is_still_listed_starts() -> None:
    never_started = replace(cluster.voter(A), client_urls=())
    members = cluster.membership(never_started, cluster.voter(B), cluster.voter(C), via=B)
    example = cluster.an_initial_member().seeing(
        membership=members, answers=cluster.answers(B, C, silent=(A,)), formed=cluster.formed(A, B, C)
    )
    assert example.rule == "start-as-founder"


def test_a_late_initial_member_of_a_restored_generation_is_found_by_address() -> None:
    nameless = replace(cluster.voter(A), name="", client_urls=())
    example = cluster.an_initial_member().seeing(
        membership=cluster.membership(nameless, cluster.voter(B), cluster.voter(C), via=B),
        answers=cluster.answers(B, C, silent=(A,)),
        formed=cluster.formed(A, B, C),
    )
    assert example.rule == "start-as-founder"
    learner = replace(nameless, is_learner=True)
    assert (
        example.seeing(membership=cluster.membership(learner, cluster.voter(B), cluster.voter(C), via=B)).rule == "join"
    )


def test_a_late_initial_member_that_was_removed_joins_as_a_new_member() -> None:
    members = Membership(CLUSTER, (cluster.voter(B), cluster.voter(C)), ClientUrl(cluster.client(B)))
    example = cluster.an_initial_member().seeing(
        membership=members, answers=cluster.answers(B, C), formed=cluster.formed(A, B, C)
    )
    action = example.action_as(StampIdentity)
    assert action.identity.stage is Stage.ADDING


def test_an_initial_member_that_joins_writes_its_claim_first() -> None:
    members = cluster.membership(cluster.voter(B), cluster.voter(C), via=B)
    example = cluster.an_initial_member().seeing(
        disk=Disk(cluster.identity(A, Stage.ADDING), Data.EMPTY),
        membership=members,
        answers=cluster.answers(B, C),
        formed=cluster.formed(A, B, C),
    )
    assert isinstance(example.action, WriteClaim)
    assert example.seeing(claim=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)
    assert example.seeing(claim=cluster.claim(A)).rule == "join"
    assert not isinstance(example.seeing(claim=cluster.claim(A)).action, WriteClaim)


def test_a_moved_initial_member_joins_only_once_its_claim_is_readable() -> None:
    example = cluster.an_initial_member().seeing(
        me=replace(cluster.me(A), peer_url=cluster.peer(D)),
        disk=Disk(cluster.identity(A, Stage.ADDING), Data.EMPTY),
        membership=cluster.membership(cluster.voter(B), cluster.voter(C), via=B),
        answers=cluster.answers(B, C),
        formed=cluster.formed(A, B, C),
        claim=TIMEOUT,
    )
    assert example.action == Wait(Blocker.UNKNOWN_FACT)
    assert "joins" in example.checked.because
