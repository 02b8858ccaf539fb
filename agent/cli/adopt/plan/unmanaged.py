"""Lists the unmanaged members for the record of an adoption, and for each entry about a handover."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from agent.model.aws.fleet import Fleet
from agent.model.bucket.generation import ADOPTED, Cause
from agent.model.bucket.handover import marked
from agent.model.etcd.cluster import Member, Membership
from agent.model.etcd.members import UnmanagedMember
from agent.model.ids import ClientUrl, MemberId


def adoption(membership: Membership, urls: Mapping[MemberId, ClientUrl]) -> Cause:
    """Return the cause for the record of an adopted cluster. With it, any machine can go on."""
    members = [_as_unmanaged(each, urls).to_document() for each in membership.members]
    return Cause(ADOPTED, {"cluster_id": str(membership.cluster_id), "members": members})


def refreshed(
    known: Sequence[UnmanagedMember],
    newcomers: Sequence[UnmanagedMember],
    membership: Membership,
    fleet: Fleet,
    urls: Mapping[MemberId, ClientUrl],
) -> tuple[tuple[UnmanagedMember, ...], tuple[MemberId, ...]]:
    """Return the unmanaged members as a quorum lists them now, and the IDs of those that it no longer lists.

    A member that an incomplete listing of the fleet made look unmanaged is dropped again.
    """
    known = [each for each in known if not fleet.mentions(each.name)]
    membership = marked(membership, known)
    gone = tuple(each.id for each in known if each.id is not None and membership.find(each.id) is None)
    members = [_updated(each, membership, urls) for each in known if each.id not in gone]
    taken = {url for each in members for url in each.peer_urls}
    members += [_updated(each, membership, urls) for each in newcomers if taken.isdisjoint(each.peer_urls)]
    others = (each for each in _outside(fleet, membership, urls) if not any(one.matches(each) for one in members))
    return (*members, *(_as_unmanaged(each, urls) for each in others)), gone


def _outside(fleet: Fleet, membership: Membership, urls: Mapping[MemberId, ClientUrl]) -> Iterator[Member]:
    """Yield the members that another tool has added. A silent one with an instance's name may be a dead agent's."""
    for each in membership.members:
        if each.is_unmanaged or (each.started and each.id in urls and not fleet.mentions(each.name)):
            yield each


def _updated(known: UnmanagedMember, membership: Membership, urls: Mapping[MemberId, ClientUrl]) -> UnmanagedMember:
    found = next((each for each in membership.members if known.matches(each)), None)
    if found is None:
        return known
    return UnmanagedMember(found.name or known.name, found.peer_urls, found.id, known.client_url or urls.get(found.id))


def _as_unmanaged(member: Member, urls: Mapping[MemberId, ClientUrl]) -> UnmanagedMember:
    return UnmanagedMember(member.name, member.peer_urls, member.id, urls.get(member.id))
