"""Finds the member that an operator names. Pure."""

from collections.abc import Sequence

from agent.model.etcd.cluster import Member

HELP = "an instance ID or a member ID, or a unique prefix of one"


def member_named(members: Sequence[Member], wanted: str) -> Member | str:
    """Return the one member that has this instance ID or member ID, or whose ID begins with it.

    If no member or several members match, return the error message instead.
    """
    text = wanted.strip().lower()
    by_prefix = [
        member for member in members if text and (member.name.startswith(text) or str(member.id).startswith(text))
    ]
    # An exact match wins, even if it is also the prefix of another member's ID.
    matches = [member for member in by_prefix if text in (member.name, str(member.id))] or by_prefix

    if not matches:
        return f"{wanted!r} names no member: give one of {', '.join(map(str, members))}"
    if len(matches) > 1:
        return f"{wanted!r} names several members: give one of {', '.join(map(str, matches))}"
    return matches[0]
