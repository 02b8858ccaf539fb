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
    members = [_as_unmanaged(member, urls).to_document() for member in membership.members]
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
    known = [member for member in known if not fleet.mentions(member.name)]
    membership = marked(membership, known)
    gone = tuple(member.id for member in known if member.id is not None and membership.find(member.id) is None)
    members = [_updated(member, membership, urls) for member in known if member.id not in gone]
    taken = {url for member in members for url in member.peer_urls}
    members += [_updated(newcomer, membership, urls) for newcomer in newcomers if taken.isdisjoint(newcomer.peer_urls)]
    others = (member for member in _outside(fleet, membership, urls) if not any(one.matches(member) for one in members))
    return (*members, *(_as_unmanaged(member, urls) for member in others)), gone


def _outside(fleet: Fleet, membership: Membership, urls: Mapping[MemberId, ClientUrl]) -> Iterator[Member]:
    """Yield the members that another tool has added. A silent one with an instance's name may be a dead agent's."""
    for member in membership.members:
        if member.is_unmanaged or (member.started and member.id in urls and not fleet.mentions(member.name)):
            yield member


def _updated(known: UnmanagedMember, membership: Membership, urls: Mapping[MemberId, ClientUrl]) -> UnmanagedMember:
    found = next((member for member in membership.members if known.matches(member)), None)
    if found is None:
        return known
    return UnmanagedMember(found.name or known.name, found.peer_urls, found.id, known.client_url or urls.get(found.id))


def _as_unmanaged(member: Member, urls: Mapping[MemberId, ClientUrl]) -> UnmanagedMember:
    return UnmanagedMember(member.name, member.peer_urls, member.id, urls.get(member.id))
