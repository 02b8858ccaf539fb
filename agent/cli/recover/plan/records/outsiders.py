"""Finds the members that may have no agent, for `recover --records` without a quorum. Pure.

Normally the bucket's entries about a handover name such members, but those entries may be lost. The members may still
serve, and no record can stop them. If they were overlooked, the agents would begin a second cluster beside them.

The evidence is the member lists on the disks or in a snapshot. An instance ID as a member's name does not prove that it
has an agent: it may run in another account, or on an instance without the fleet's tags.

A member has had an agent if it is in the fleet, or if a report or a ledger names it. Any other is judged like this:

    if                                               it is
    EC2 or its group has terminated its instance     gone
    it answers, or its name is no instance ID        unmanaged
    neither holds                                    unknown, until it answers or is excluded
"""

from collections.abc import Iterable, Mapping, Sequence
from urllib.parse import urlsplit

from agent.cli.recover.plan.report import RecoveryReport
from agent.model.bucket.kept_volumes import Ledger
from agent.model.etcd.members import MemberEntry, UnmanagedMember
from agent.model.ids import ClientUrl, MemberId, is_instance_id


def outside_members(
    facts: RecoveryReport, listed: Iterable[MemberEntry], ledger: Ledger
) -> tuple[UnmanagedMember, ...]:
    """Return the `listed` members that are unmanaged or unknown by the table above, each with its likely client URL.

    The caller asks those URLs, and `any_is_unmanaged` judges the answers.
    """
    fleet = facts.own_fleet
    ids_with_agent = {*(filed.report.member_id for filed in facts.filed), *(entry.member_id for entry in ledger)}
    names_with_agent = {*(filed.report.instance for filed in facts.filed), *(entry.instance for entry in ledger)}

    # `listed` may repeat a member, because it joins several lists. A member without a name has never started.
    started = {member.id: member for member in listed if member.name}

    outside = []
    for member in started.values():
        had_agent = member.id in ids_with_agent or member.name in names_with_agent
        # `own_fleet` also has the instances that EC2 lists as terminated, so `mentions` covers those too.
        if had_agent or member.name in fleet.ended_by_group or fleet.mentions(member.name):
            continue
        host = urlsplit(member.peer_urls[0]).hostname if member.peer_urls else None
        client_url = facts.policy.client_url(host) if host else None
        outside.append(UnmanagedMember(member.name, member.peer_urls, member.id, client_url))
    return tuple(outside)


def any_is_unmanaged(outside: Sequence[UnmanagedMember], answering: Mapping[MemberId, ClientUrl]) -> bool:
    """Return whether one of the `outside_members` is unmanaged by the table above, and not only unknown."""
    return any(member.id in answering or not is_instance_id(member.name) for member in outside)
