"""What a new TLS connection would find: readiness, the wait behind a certificate, and restarts for changed bundles."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.clients.readiness import why_not_ready
from agent.decide.upkeep.certificates import HEALTHY_FOR
from agent.model.decision.actions import ReloadEtcd, Wait
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import RestoreTest, TaskRunning
from agent.model.hold import Hold
from agent.model.host.tls import PeerTls, Port, Refusal, warning_begins
from agent.model.ids import InstanceId
from agent.model.memory import remember
from tests.kit.examples import cluster as ex
from tests.kit.examples.certificates import BOTH, certified, issued, trusts
from tests.kit.examples.cluster import (
    MEMBERS,
    NOW,
    TIMEOUT,
    A,
    B,
    C,
    Example,
    a_certificate,
    a_healthy_three,
    local_tls,
)

DAY = timedelta(days=1)
UNVERIFIED, REJECTED = Refusal("it fails verification"), Refusal("etcd rejects it", by_etcd=True)


@pytest.mark.parametrize(
    ("tls", "why"),
    [
        (local_tls(), None),
        (TIMEOUT, None),
        (local_tls(a_certificate(Port.PEER, -DAY), peer_refusal=UNVERIFIED), None),
        (local_tls(a_certificate(left=-DAY, is_authority=True, is_needed=False)), None),
        (local_tls(a_certificate(left=-DAY, is_authority=True)), None),  # the handshake found another chain
        (
            local_tls(a_certificate(left=-DAY, is_authority=True), client_refusal=UNVERIFIED),
            "the client certificate exp",
        ),
        (local_tls(a_certificate(left=-DAY), client_refusal=REJECTED), "the client certificate expired at"),
        (local_tls(a_certificate(left=-DAY), client_refusal=UNVERIFIED), "the client certificate expired at"),
        (local_tls(a_certificate(valid_from=NOW + DAY)), "the client certificate is not valid before"),
    ],
)
def test_a_member_that_answers_is_ready_only_if_a_new_client_can_connect(tls: Any, why: str | None) -> None:
    found = why_not_ready(*a_healthy_three().seeing(tls=tls).values)
    assert found is None if why is None else str(found).startswith(f"a new client cannot connect: {why}")


def test_a_member_that_rejects_its_agent_is_not_ready_and_blames_no_client() -> None:
    example = a_healthy_three().seeing(tls=local_tls(client_refusal=REJECTED))
    assert why_not_ready(*example.values) == "the agent cannot connect: etcd rejects it"


@pytest.mark.parametrize(("life", "is_authority", "notice"), [(365, False, 30), (5, False, 1), (3650, True, 365)])
def test_the_warning_comes_after_the_usual_renewal_and_well_ahead(life: int, is_authority: bool, notice: int) -> None:
    assert warning_begins(NOW - life * DAY, NOW, is_authority=is_authority) == NOW - notice * DAY


def test_an_agent_that_its_etcd_refuses_waits_for_certificates_and_not_for_a_quorum() -> None:
    blind = a_healthy_three(B).seeing(local=TIMEOUT, membership=TIMEOUT, tls=local_tls(client_refusal=UNVERIFIED))
    assert blind.seeing(leader_seen=True).action == Wait(Blocker.CERTIFICATES)
    assert blind.seeing(leader_seen=False).action != Wait(Blocker.CERTIFICATES)


def changed(name: InstanceId, *due: InstanceId, **seen: Any) -> Example:
    """The bundles have changed here, and the agents of `due` have yet to restart their etcd too."""
    peers = {MEMBERS[each]: PeerTls(None, each in due) for each in (A, B, C) if each != name}
    example = a_healthy_three(name).seeing(tls=local_tls(bundles_changed=True, **seen), peers_tls=peers)
    return example.remembering(all_answer_since=NOW - HEALTHY_FOR, must_reload=True)


def with_peer(example: Example, name: InstanceId, peer: PeerTls) -> Example:
    return example.seeing(peers_tls={**example.observed.peers_tls, MEMBERS[name]: peer})


def wants_reload(example: Example) -> bool:
    return isinstance(example.decided.action, ReloadEtcd)


def test_members_restart_for_a_changed_bundle_by_their_ids_and_the_leader_last() -> None:
    for due, turn in (((A, B, C), B), ((A, C), C), ((A,), A)):
        assert [name for name in due if changed(name, *due).action == ReloadEtcd()] == [turn]
    assert not wants_reload(changed(B).seeing(tls=local_tls(bundles_changed=False)))
    assert changed(B).seeing(hold=Hold("anna", "maintenance")).action == Wait(Blocker.HOLD)


def test_a_member_waits_for_an_earlier_one_whose_agent_is_silent_unless_it_is_unmanaged() -> None:
    example = with_peer(changed(C), B, PeerTls(None, TIMEOUT))
    assert not wants_reload(example)
    members = ex.membership(ex.voter(A), replace(ex.voter(B), name="old-1"), ex.voter(C))
    assert wants_reload(example.seeing(membership=members))


@pytest.mark.parametrize(
    "example",
    [
        with_peer(changed(B), A, PeerTls(UNVERIFIED, False)),
        with_peer(changed(B), C, PeerTls(REJECTED, False)),
        with_peer(changed(B), C, PeerTls(TIMEOUT, False)),
        changed(B).seeing(peers_tls=TIMEOUT),
        changed(B).seeing(peers_tls={}),
        changed(B, unusable="it holds a key"),
        changed(B, misread="etcd would skip a CA"),
        changed(B, peer_refusal=UNVERIFIED),
        changed(B, client_refusal=UNVERIFIED),
        changed(B).seeing(tls=local_tls(a_certificate(Port.PEER, -DAY), bundles_changed=True)),
    ],
)
def test_no_restart_unless_the_member_could_reconnect(example: Example) -> None:
    assert not wants_reload(example)


@pytest.mark.parametrize(("installed", "restarts"), [("3.5.37", True), ("3.6.18", False), (TIMEOUT, False)])
def test_no_restart_into_another_minor_version(installed: Any, restarts: bool) -> None:
    assert wants_reload(changed(B).seeing(etcd_version=installed)) == restarts


def test_a_member_whose_etcd_rejects_the_new_certificates_restarts_once_it_is_the_last() -> None:
    def left_behind(*due: InstanceId, refusal: Refusal | None = REJECTED) -> Example:
        example = changed(B, *due, client_refusal=refusal, peer_refusal=refusal)
        return example.seeing(local=TIMEOUT, answers=ex.answers(A, C, silent=(B,))).remembering(all_answer_since=None)

    assert left_behind().action == ReloadEtcd()
    assert not wants_reload(left_behind(A))
    assert not wants_reload(left_behind().seeing(etcd_version="3.6.18"))
    assert not wants_reload(left_behind(refusal=None))
    assert not wants_reload(left_behind().answering(C, ex.status(C, leader=None)))
    assert not wants_reload(left_behind().seeing(work=TaskRunning(RestoreTest(ex.snapshot_name()), NOW)))


@pytest.mark.parametrize("local", [TIMEOUT, ex.status(B, leader=None)], ids=["silent", "leaderless"])
def test_a_member_that_its_cas_cut_off_from_its_peers_restarts_once_the_bundle_is_mended(local: Any) -> None:
    def cut_off(refusal: Refusal | None) -> Example:
        example = changed(B, peer_refusal=refusal).seeing(local=local, answers=ex.answers(A, C, silent=(B,)))
        return example.remembering(all_answer_since=None)

    assert cut_off(REJECTED).action == ReloadEtcd()
    assert not wants_reload(cut_off(None))


def test_the_operators_bundle_counts_during_a_change_of_mode() -> None:
    trusting = trusts(a=(1, 2), b=(1, 2), c=(1, 2))
    example = certified(changed(C), issued=issued(C, BOTH), authorities=BOTH, trusting=trusting)
    assert "tls.ca or tls.peer_ca" in example.decided.because
    assert not wants_reload(with_peer(example, B, PeerTls(None, True)))


def test_a_reload_stays_due_until_the_restarted_etcd_answers() -> None:
    observed, memory, policy = changed(B).seeing(tls=local_tls(bundles_changed=False)).values
    assert remember(memory, replace(observed, local=TIMEOUT), policy).etcd.must_reload
    assert remember(memory, replace(observed, tls=local_tls(bundles_changed=TIMEOUT)), policy).etcd.must_reload
    assert not remember(memory, observed, policy).etcd.must_reload
