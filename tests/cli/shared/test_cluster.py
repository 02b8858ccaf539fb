"""How commands find a member that reaches a quorum."""

from dataclasses import dataclass, field, replace
from functools import partial

import pytest

from agent.cli.shared.cluster import client_urls, read_membership, require_one_quorum
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.known import UnknownReason
from agent.model.policy import Policy
from tests.kit.examples.cluster import OTHER_CLUSTER, TIMEOUT, A, B, C, client, membership, status, voter

THREE = membership(voter(A), voter(B), voter(C))
LED = {client(each): status(each, A) for each in (A, B, C)}


@dataclass
class Members:
    answers: dict
    cut_off: tuple = ()
    asked: list = field(default_factory=list)

    def statuses(self, endpoints):
        return {url: self.answers[url] for url in endpoints}

    def membership(self, endpoint):
        self.asked.append(endpoint)
        if endpoint in map(client, self.cut_off):
            raise Unavailable(UnknownReason.TIMEOUT, f"{endpoint} is cut off")
        return replace(THREE, via=endpoint)


def test_urls_with_the_configured_scheme_come_first() -> None:
    policy = Policy("prod", client_scheme="https", tls_also="off")
    assert client_urls(policy, ["10.0.0.2", None, "", "10.0.0.1", "10.0.0.2"]) == [
        f"{scheme}://10.0.0.{host}:2379" for scheme in ("https", "http") for host in (1, 2)
    ]


def test_the_first_voter_that_reaches_a_quorum_is_the_last_to_be_asked() -> None:
    etcd = Members(LED, cut_off=(A,))
    assert read_membership(etcd, LED.items()).via == client(B)
    assert etcd.asked == [client(A), client(B)]


def test_neither_a_learner_nor_a_voter_without_a_leader_is_asked() -> None:
    etcd = Members({client(A): replace(status(A, B), is_learner=True), client(C): status(C, None)})
    assert read_membership(etcd, etcd.answers.items()) is None
    assert not etcd.asked


def test_without_a_quorum_the_last_failed_read_is_named_before_a_silent_member() -> None:
    with pytest.raises(Unavailable, match=rf"no quorum answers \({client(C)} is cut off\)"):
        require_one_quorum(Members({**LED, client(A): TIMEOUT}, cut_off=(B, C)), list(LED))


def test_only_the_error_that_ends_a_command_says_that_nothing_was_changed() -> None:
    """`replace` also reads the members after its change, and `snapshot drill` goes on without them."""
    read = partial(require_one_quorum, Members(LED, cut_off=(A, B, C)), list(LED))
    with pytest.raises(Unavailable) as raised:
        read()
    assert str(raised.value) == f"nothing was changed: {try_read(read).detail}"
    assert "changed" not in try_read(read).detail


def test_another_cluster_counts_only_if_it_has_a_leader() -> None:
    def beside(leader):
        return Members({**LED, client(C): replace(status(C, leader), cluster_id=OTHER_CLUSTER)})

    assert require_one_quorum(beside(None), list(LED)).via == client(A)
    with pytest.raises(Refused, match="several clusters answer"):
        require_one_quorum(beside(C), list(LED))
