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
    ids = {*(each.report.member_id for each in facts.filed), *(each.member_id for each in ledger)}
    names = {*(each.report.instance for each in facts.filed), *(each.instance for each in ledger)}
    return tuple(
        UnmanagedMember(each.name, each.peer_urls, each.id, facts.policy.client_url(host) if host else None)
        for each in {one.id: one for one in listed if one.name}.values()
        if each.id not in ids and each.name not in names | fleet.ended_by_group and not fleet.mentions(each.name)
        for host in [urlsplit("".join(each.peer_urls[:1])).hostname]
    )


def any_is_unmanaged(outside: Sequence[UnmanagedMember], answering: Mapping[MemberId, ClientUrl]) -> bool:
    return any(each.id in answering or not is_instance_id(each.name) for each in outside)
