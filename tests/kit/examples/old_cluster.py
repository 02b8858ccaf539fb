"""An old cluster that passes the checks of `adopt`, as values. Each case of a test changes one thing in it."""

from dataclasses import replace
from typing import Any

from agent.cli.adopt.checks.old_cluster import ClusterFacts, OldMember
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import ClientUrl, MemberId, PeerUrl
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples.cluster import A, peer, status

REJECTED = Unknown(UnknownReason.OURS, "rejected")
HERE = peer(A)


def old(number: int, clients: str = "http", peers: str = "http") -> OldMember:
    address, member = f"10.9.0.{number}", MemberId(number)
    url = ClientUrl(f"{clients}://{address}:2379")
    entry = Member(member, f"old-{number}", (PeerUrl(f"{peers}://{address}:2380"),), (url,))
    return OldMember(entry, answer(member_id=member), url, addresses={address: frozenset({address})})


def answer(**changes: Any) -> MemberStatus:
    return replace(status(A), **changes)


def list_of(*entries: Member) -> Membership:
    return Membership(answer().cluster_id, entries, ClientUrl("http://10.9.0.1:2379"))


def cluster(*found: OldMember) -> ClusterFacts:
    listed = list_of(*(each.entry for each in found))
    return ClusterFacts({listed.via: answer()}, listed, found, authenticates=False, root_failure=None)


def with_third(**changes: Any) -> ClusterFacts:
    return cluster(old(1), old(2), replace(old(3), **changes))


def third_entry(**changes: Any) -> Member:
    return replace(old(3).entry, **changes)
