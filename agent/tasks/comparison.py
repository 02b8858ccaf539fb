"""Compares the members for a task or a command, which must not rely on what an earlier round has seen."""

from __future__ import annotations

from collections.abc import Sequence
from urllib.parse import urlsplit

from agent.interfaces import Etcd
from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.etcd.comparison import Comparison, compare, difference_in_words
from agent.model.faults import Refused
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason


def compare_with(etcd: Etcd, members: Sequence[Member], endpoint: ClientUrl, own: MemberStatus) -> Comparison:
    """Ask all members for their status twice. `own` is an earlier answer of the member at this endpoint."""
    scheme = urlsplit(endpoint).scheme
    others = (member.client_urls for member in members if member.client_urls and member.id != own.member_id)
    urls = {min(each, key=lambda url: urlsplit(url).scheme != scheme) for each in others}
    first = _answers(etcd, sorted({endpoint, *urls}), own)
    second = _answers(etcd, list(first), own)
    return compare(members, first.values(), second.values())


def _answers(etcd: Etcd, urls: Sequence[ClientUrl], own: MemberStatus) -> dict[ClientUrl, MemberStatus]:
    answers = etcd.statuses(urls).items() if urls else ()
    return {url: each for url, each in answers if isinstance(each, MemberStatus) and each.cluster_id == own.cluster_id}


def refuse_if_it_differs(comparison: Comparison, own: MemberStatus) -> None:
    """Raise Refused if this member's data must not become a backup."""
    if offset := comparison.differing().get(own.member_id):
        why = f"member {own.member_id} {difference_in_words(offset)}"
        raise Refused(f"{why}. Take the snapshot from another member, and see `status`", UnknownReason.FAILED)
