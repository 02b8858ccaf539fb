"""Compares the members' revisions afresh, for a task or a command that must not rely on an earlier round.

A member whose data differs from the majority's must not become a backup, nor the reference of a restore test.
"""

from collections.abc import Sequence
from urllib.parse import urlsplit

from agent.interfaces import Etcd
from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.etcd.comparison import Comparison, compare, difference_in_words
from agent.model.faults import Refused
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason


def compare_with(etcd: Etcd, members: Sequence[Member], endpoint: ClientUrl, own: MemberStatus) -> Comparison:
    """Compare the revisions of those `members` that answer. A silent member is left out.

    `endpoint` is the URL of the member that the caller uses, normally the local one. `own` is an earlier status from
    there. It only supplies the IDs of that member and its cluster: the member is asked again with the others.
    """
    # Each other member is asked at one URL. If it has several, prefer one with the endpoint's scheme (http or https).
    scheme = urlsplit(endpoint).scheme
    urls = set[ClientUrl]()
    for member in members:
        if member.client_urls and member.id != own.member_id:
            urls.add(min(member.client_urls, key=lambda url: urlsplit(url).scheme != scheme))

    # Ask twice. A status reads the revision before the raft indexes, so it may count a write that its revision lacks.
    # Two answers are a proof: the second one's revision belongs to an index between the indexes of the two.
    first = _answers(etcd, sorted({endpoint, *urls}), own)
    second = _answers(etcd, list(first), own)
    return compare(members, first.values(), second.values())


def _answers(etcd: Etcd, urls: Sequence[ClientUrl], own: MemberStatus) -> dict[ClientUrl, MemberStatus]:
    """Return the status at each URL where a member of the same cluster as `own` answers."""
    answers = etcd.statuses(urls).items() if urls else ()
    return {
        url: status
        for url, status in answers
        if isinstance(status, MemberStatus) and status.cluster_id == own.cluster_id
    }


def refuse_if_it_differs(comparison: Comparison, own: MemberStatus) -> None:
    """Raise Refused if a majority of the voters contradicts the revision of the member whose status is `own`.

    Only a proven difference refuses. If too few voters have answered, the snapshot goes ahead.
    """
    # The offset is the number of revisions by which the member is above or below the majority. It is never 0.
    if offset := comparison.differing().get(own.member_id):
        why = f"member {own.member_id} {difference_in_words(offset)}"
        raise Refused(f"{why}. Take the snapshot from another member, and see `status`", UnknownReason.FAILED)
