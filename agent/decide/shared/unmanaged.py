"""Tells which members are unmanaged: for the rules, for the record of an adoption, and for each entry."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from agent.model.aws.fleet import Fleet
from agent.model.bucket.generation import ADOPTED, Cause, GenerationRecord
from agent.model.bucket.handover import Handover, applying_to, marked, named_members
from agent.model.etcd.cluster import Member, Membership
from agent.model.etcd.members import UnmanagedMember
from agent.model.ids import ClientUrl, MemberId
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation


def current_handover(o: Observation, memory: Memory) -> Handover | None:
    """Return the last known entry, if it applies to the newest generation."""
    return applying_to(known_or(o.head, memory.bucket.head), known_or(o.handover, memory.bucket.handover))


def with_unmanaged_members(o: Observation, memory: Memory) -> Observation:
    """Return the observation with the handover's members marked in its member list."""
    named = named_members(known_or(o.head, memory.bucket.head), current_handover(o, memory))
    return o if not named or isinstance(o.membership, Unknown) else replace(o, membership=marked(o.membership, named))


def unmanaged_urls(record: GenerationRecord | None, handover: Handover | None) -> set[ClientUrl]:
    """Return where the unmanaged members have answered. EC2 lists none of these addresses."""
    return {each.client_url for each in named_members(record, handover) if each.client_url}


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
