"""Finds the member that an operator names. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from agent.model.etcd.cluster import Member

HELP = "an instance ID or a member ID, or a unique prefix of one"


def member_named(members: Sequence[Member], wanted: str) -> Member | str:
    """Return the one member with this instance ID, member ID or prefix of one, or else why there is none."""
    text = wanted.strip().lower()
    begin_so = [
        member for member in members if text and (member.name.startswith(text) or str(member.id).startswith(text))
    ]
    found = [member for member in begin_so if text in (member.name, str(member.id))] or begin_so
    if not found:
        return f"{wanted!r} names no member: give one of {', '.join(map(str, members))}"
    if len(found) > 1:
        return f"{wanted!r} names several members: give one of {', '.join(map(str, found))}"
    return found[0]
