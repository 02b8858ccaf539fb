"""Tells which listed members may have no agent, once the bucket has lost the entries of a handover. Pure.

An instance ID as a name proves nothing: the member may run in another account, or on an instance without the tags.

    a member that is outside the fleet, and on no disk or ledger   is
    has another kind of name, or answers                           unmanaged
    EC2 or its group has terminated its instance                   gone
    anything else                                                  unknown, until it answers or is excluded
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
    """Return the members that nothing shows to have had an agent, or to be gone, each with its likely client URL."""
    fleet = facts.own_fleet
    ids = {*(filed.report.member_id for filed in facts.filed), *(entry.member_id for entry in ledger)}
    names = {*(filed.report.instance for filed in facts.filed), *(entry.instance for entry in ledger)}
    return tuple(
        UnmanagedMember(member.name, member.peer_urls, member.id, facts.policy.client_url(host) if host else None)
        for member in {one.id: one for one in listed if one.name}.values()
        if member.id not in ids and member.name not in names | fleet.ended_by_group and not fleet.mentions(member.name)
        for host in [urlsplit("".join(member.peer_urls[:1])).hostname]
    )


def any_is_unmanaged(outside: Sequence[UnmanagedMember], answering: Mapping[MemberId, ClientUrl]) -> bool:
    return any(member.id in answering or not is_instance_id(member.name) for member in outside)
