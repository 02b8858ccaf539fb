"""`switchover` when etcd's reply is lost or negative, and against real etcd with TLS and authentication."""

from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from time import sleep

import pytest

from agent.cli.shared.cluster import require_one_quorum
from agent.cli.switchover.command import CHECKS, Switchover
from agent.cli.switchover.plan import Transfer
from agent.etcd.auth import Login
from agent.etcd.channels import TlsFiles
from agent.etcd.client import Deadlines, EtcdClient
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.ids import ClientUrl, InstanceId, MemberId
from agent.model.known import Unknown, UnknownReason
from tests.kit.etcd import versions
from tests.kit.etcd.calls import PASSWORD, enable_auth
from tests.kit.etcd.cluster import ServerTls, running
from tests.kit.examples.cluster import (
    MEMBERS,
    OTHER_CLUSTER,
    TIMEOUT,
    A,
    B,
    C,
    client,
    membership,
    stalled,
    status,
    voter,
)
from tests.kit.tls_material import Authority
from tests.simulation.simulator.operators.commands import run_command
from tests.simulation.simulator.unmanaged import MixedSim

THREE = membership(voter(A), voter(B), voter(C))
URLS = [client(each) for each in (A, B, C)]
LOST = Unavailable(UnknownReason.TIMEOUT, "MoveLeader: Deadline Exceeded")


@dataclass
class FakeEtcd:
    """Three members led by A. The request, and each pause after it, brings the next of `leaders`."""

    leaders: list[InstanceId | None] = field(default_factory=list)
    error: CallError | None = None
    odd: Mapping[InstanceId, MemberStatus | Unknown] = field(default_factory=dict)
    leader: InstanceId | None = A
    requests: list[tuple[ClientUrl, MemberId]] = field(default_factory=list)
    pauses: int = 0
    hung: InstanceId | None = None  # only a probe shows that

    def statuses(self, endpoints: Sequence[ClientUrl]) -> Mapping[ClientUrl, MemberStatus | Unknown]:
        return {
            client(each): self.odd.get(each, status(each, self.leader))
            for each in (A, B, C)
            if client(each) in endpoints
        }

    def probe(self, via: ClientUrl, endpoints: Sequence[ClientUrl]) -> Mapping[ClientUrl, MemberStatus | Unknown]:
        return {**self.statuses(endpoints), **({client(self.hung): stalled(self.hung)} if self.hung else {})}

    def membership(self, endpoint: ClientUrl) -> Membership:
        if endpoint == client(A):
            raise Unavailable(UnknownReason.TIMEOUT, "cut off")
        return THREE

    def move_leader(self, endpoint: ClientUrl, to: MemberId) -> None:
        self.requests.append((endpoint, to))
        self.leader = self.leaders.pop(0)
        if self.error is not None:
            raise self.error

    def pause(self) -> None:
        self.pauses += 1
        self.leader = self.leaders.pop(0) if self.leaders else self.leader

    def switch(self, wanted: str | None = None) -> Transfer:
        switch = Switchover(self, self.pause)
        return switch.run(require_one_quorum(self, URLS), None, frozenset(), wanted)


def test_a_voter_whose_disk_hangs_in_an_idle_cluster_does_not_get_the_lead() -> None:
    assert FakeEtcd([C], hung=B).switch().new_leader == voter(C)
    with pytest.raises(Refused, match="does not apply what the leader commits"):
        FakeEtcd([B], hung=B).switch(B)


def test_a_voter_that_differs_does_not_get_the_lead() -> None:
    odd = {B: replace(status(B), revision=895)}
    assert FakeEtcd([C], odd=odd).switch().new_leader == voter(C)
    with pytest.raises(Refused, match="it has other data than the majority"):
        FakeEtcd([B], odd=odd).switch(B)


@pytest.mark.parametrize("error", [None, LOST], ids=["answered", "lost"])
def test_the_request_goes_to_the_leader_once_and_the_result_is_awaited(error: CallError | None) -> None:
    etcd = FakeEtcd([A, None, B], error)
    assert etcd.switch() == Transfer(voter(A), voter(B))
    assert (etcd.requests, etcd.pauses) == ([(client(A), MEMBERS[B])], 2)


@pytest.mark.parametrize(
    ("etcd", "said", "pauses"),
    [
        (FakeEtcd([A], LOST), r"and i-a \(a\) leads \(MoveLeader: Deadline Exceeded\)", CHECKS - 1),
        (FakeEtcd([C]), r"and i-c \(c\) leads \(etcd accepted the transfer\)", CHECKS - 1),
        (FakeEtcd([None], LOST), "and no member that answers leads", CHECKS - 1),
        (FakeEtcd([C], Refused("etcdserver: not leader")), "not leader", 0),
        (FakeEtcd([A], Unavailable(UnknownReason.OURS, "permission denied")), "permission denied", 0),
    ],
)
def test_a_failure_says_which_member_leads(etcd: FakeEtcd, said: str, pauses: int) -> None:
    with pytest.raises(Unavailable, match=rf"i-b \(b\) has not taken over, .*{said}"):
        etcd.switch()
    assert (len(etcd.requests), etcd.pauses) == (1, pauses)


def test_a_refusal_is_no_failure_if_the_chosen_voter_leads_anyway() -> None:
    assert FakeEtcd([B], Refused("etcdserver: not leader")).switch().new_leader == voter(B)


@pytest.mark.parametrize(
    ("etcd", "said"),
    [
        (FakeEtcd(leader=None), "no quorum answers; see"),
        (FakeEtcd(odd={B: TIMEOUT, C: TIMEOUT}), r"no quorum answers \(cut off\)"),
        (FakeEtcd(odd={B: replace(status(B), cluster_id=OTHER_CLUSTER)}), r"several clusters answer \(c1, c2\)"),
        (FakeEtcd(odd={B: replace(status(B), member_id=MemberId(7))}), "it does not answer"),
    ],
)
def test_nothing_is_sent_in_doubt(etcd: FakeEtcd, said: str) -> None:
    with pytest.raises(CallError, match=f"nothing was changed: .*{said}"):
        etcd.switch(B)
    assert not etcd.requests


def test_nothing_is_sent_if_the_member_leads_already() -> None:
    etcd = FakeEtcd()
    assert (etcd.switch(A), etcd.requests) == (Transfer(voter(A), voter(A)), [])


@pytest.mark.etcd
def test_real_members_with_tls_and_a_password(tmp_path: Path) -> None:
    version, authority = versions.of_line(versions.LINES[-1]), Authority(tmp_path, "ca")
    password, patient = tmp_path / "password", timedelta(seconds=30)
    password.touch(mode=0o600)
    password.write_text(PASSWORD)
    etcd = EtcdClient(TlsFiles(authority.cert), Deadlines(patient, patient, patient), login=Login("root", password))

    def tls(addresses: tuple[str, ...]) -> ServerTls:
        return ServerTls(authority.issue("server", addresses))

    with closing(etcd), running(version.etcd, tmp_path, 3, tls, ETCD_ELECTION_TIMEOUT="3000") as cluster:
        urls = [each.client_url for each in cluster.servers]
        enable_auth(version, urls[0], f"--cacert={authority.cert}")
        switch = Switchover(etcd, partial(sleep, 1))
        members = require_one_quorum(etcd, urls)
        there = switch.run(members, None, frozenset(), None)
        assert there.new_leader != there.old_leader
        assert etcd.status(there.new_leader.client_urls[0]).leads
        assert switch.run(members, None, frozenset(), there.new_leader.name) == Transfer(
            there.new_leader, there.new_leader
        )


@pytest.mark.parametrize(("value", "holds"), [("adopt", False), ("maintenance", True)])
def test_the_lapsed_tag_of_an_adoption_is_no_hold(value: str, holds: bool) -> None:
    sim = MixedSim(1, old=0)
    sim.run_until(sim.whole, within=300)
    sim.hold_tag = value
    ended = run_command(sim, ("etcd-asg-agent", "switchover"))
    assert (ended.code, "The hold stays on" in ended.text) == (0, holds)
