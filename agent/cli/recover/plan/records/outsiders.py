"""Tells which listed members may have no agent, once the bucket has lost the entries of a handover. Pure.

An instance ID as a name proves nothing: the member may run in another account, or on an instance without the tags.

So a listed member that is outside the fleet, and that no report or ledger names, is judged like this:

    if                                               it is
    EC2 or its group has terminated its instance     gone
    it answers, or its name is no instance ID        unmanaged
    neither holds                                    unknown, until it answers or is excluded
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from urllib.parse import urlsplit

from agent.cli.recover.plan.report import RecoveryReport
from agent.model.bucket.kept_volumes import Ledger
from agent.model.etcd.members import MemberEntry, UnmanagedMember
from agent.model.ids import ClientUrl, MemberId, is_instance_id


def outside_members(
    facts: RecoveryReport, listed: Iterable[MemberEntry], ledger: Ledger
) -> tuple[UnmanagedMember, ...]:
    """Return the members that are unmanaged or unknown by the table above, each with its likely client URL."""
    fleet = facts.own_fleet
    ids_with_agent = {*(filed.report.member_id for filed in facts.filed), *(entry.member_id for entry in ledger)}
    names_with_agent = {*(filed.report.instance for filed in facts.filed), *(entry.instance for entry in ledger)}

    # Several lists may have the same member. One without a name has never started.
    started = {member.id: member for member in listed if member.name}

    outside = []
    for member in started.values():
        had_agent = member.id in ids_with_agent or member.name in names_with_agent
        if had_agent or member.name in fleet.ended_by_group or fleet.mentions(member.name):
            continue
        host = urlsplit(member.peer_urls[0]).hostname if member.peer_urls else None
        client_url = facts.policy.client_url(host) if host else None
        outside.append(UnmanagedMember(member.name, member.peer_urls, member.id, client_url))
    return tuple(outside)


def any_is_unmanaged(outside: Sequence[UnmanagedMember], answering: Mapping[MemberId, ClientUrl]) -> bool:
    """Return whether one of the `outside_members` certainly has no agent."""
    return any(member.id in answering or not is_instance_id(member.name) for member in outside)
