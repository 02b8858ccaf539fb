"""The leader's agent keeps the names under which clients find the cluster: only voters that serve, never nobody.

    the voters that serve      what is published    step
    are known, at least one    is not known         read it (seldom: see `attention`)
    are known, at least one    the same             none
    are known, at least one    something else       write all of it, in one change
    none, or not known         -                    none: an old name is better than no name

A voter's address is in an A record, or in an AAAA record where it is IPv6.

A voter that is named counts until it has been silent for a while, and no longer once it knows of no leader or its
instance is on its way out; one that is not named counts once it answers. Nothing is ever deleted; what somebody else
keeps in the zone is neither read nor touched.

The leader's agent may be stopped or cut off. So after each membership change every follower's agent checks the names,
until one read finds them right. It adds its own address and drops those of former voters. It does not judge whether
another voter serves, so agents with different views of the network do not keep overwriting each other.
"""

from __future__ import annotations

from datetime import timedelta

from agent.decide.membership.promoting import staying
from agent.decide.situation import Situation, do
from agent.decide.standing_in import STAND_IN_AFTER
from agent.decide.upkeep.snapshots import turn_of
from agent.model.actions import Decision, PublishRecords
from agent.model.cluster import Member, Membership, MemberStatus
from agent.model.dns import DnsNames, RecordSet, endpoint_of
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation

SILENT_FOR = timedelta(seconds=10)
"""A voter that misses an answer or two is not taken out, and put back in, for all clients."""

TRY_AGAIN = timedelta(minutes=1)

BETWEEN_FOLLOWERS = timedelta(seconds=10)
"""An UPSERT replaces all addresses, so followers take turns to read and write."""


def publish_names(s: Situation) -> Decision | None:
    """The published names are not those of the voters that serve. Followers stand in after a membership change."""
    return _keep_the_names(s) if s.o.beside_the_leader else _stand_in(s)


def unchecked_for(o: Observation, memory: Memory) -> timedelta | None:
    """The time since the last membership change, if this follower's agent is due to check the names."""
    changed, checked, turn = memory.members_since, memory.names_checked_at, turn_of(o.membership, o.local)
    if changed is None or turn is None or memory.going_since is not None or (checked is not None and checked > changed):
        return None
    waited = o.now - changed
    return waited if waited >= STAND_IN_AFTER + turn * BETWEEN_FOLLOWERS else None


def _stand_in(s: Situation) -> Decision | None:
    """Correct the names by a read of this round: other agents write them, too."""
    names, membership, local, published = s.policy.dns, s.o.membership, s.o.local, s.o.dns
    if names is None or isinstance(membership, Unknown) or isinstance(local, Unknown) or isinstance(published, Unknown):
        return None
    wanted = names.correction(published, membership, local.member_id)
    if not wanted or unchecked_for(s.o, s.memory) is None:
        return None
    return do(PublishRecords(wanted), f"the members have changed, and the leader's agent has not updated {names.name}")


def _keep_the_names(s: Situation) -> Decision | None:
    names, membership, published = s.policy.dns, s.o.membership, s.memory.published
    if names is None or isinstance(membership, Unknown) or published is None:
        return None
    refused_at = s.memory.publishing_refused_at
    if refused_at is not None and s.o.now - refused_at < TRY_AGAIN:
        return None
    endpoints = _endpoints(s, membership, _addresses(published, names))
    if not endpoints:
        return None
    wanted = names.of(endpoints)
    if published >= frozenset(each for each in wanted if (each.name, each.type) in names.watched):
        return None
    said = ", ".join(sorted(_addresses(published, names))) or "no address"
    return do(PublishRecords(wanted), f"{len(endpoints)} voters serve, and {names.name} has {said}")


def _addresses(published: frozenset[RecordSet], names: DnsNames) -> frozenset[str]:
    """Those under the cluster's own name."""
    return frozenset(value for each in published if each.name == names.name for value in each.values)


def _endpoints(s: Situation, membership: Membership, named: frozenset[str]) -> frozenset[tuple[str, int]]:
    fleet = s.memory.fleet
    voters = membership.voters if fleet is None else staying(membership, fleet)
    found = ((each, endpoint_of(url)) for each in voters for url in each.client_urls[:1])
    return frozenset(where for each, where in found if where is not None and _serves(s, each, where[0] in named))


def _serves(s: Situation, member: Member, is_named: bool) -> bool:
    said = s.o.answers.of.get(member.id)
    if isinstance(said, MemberStatus):
        return said.leader is not None
    silent_since = s.memory.silent_since.get(member.id)
    return is_named and silent_since is not None and s.o.now - silent_since < SILENT_FOR
