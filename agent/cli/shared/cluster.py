"""Finds the members of the cluster: where etcd may answer, and a member that reaches a quorum.

Each command chooses the addresses that it asks, and which answers it accepts. `planned_round` has the agent's own view.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from agent.interfaces import Etcd
from agent.model.aws.fleet import Fleet
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.comparison import at_a_glance, compare
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import ClientUrl, MemberId
from agent.model.known import Unknown, UnknownReason
from agent.model.policy import Policy

NOTHING_CHANGED = "nothing was changed: "


def client_urls(policy: Policy, addresses: Iterable[str | None]) -> list[ClientUrl]:
    """Return where etcd may answer at these addresses. URLs with the configured scheme come first."""
    urls = {url for address in addresses if address for url in policy.client_urls(address)}
    return sorted(urls, key=lambda url: (policy.has_other_scheme(url), url))


def urls_of(policy: Policy, fleet: Fleet) -> list[ClientUrl]:
    """Return where etcd may answer on the instances that are up."""
    return client_urls(policy, (instance.private_ip for instance in fleet.up))


def read_membership(etcd: Etcd, answers: Iterable[tuple[ClientUrl, MemberStatus]]) -> Membership | Unknown | None:
    """Return the member list, read through the first of these voters that sees a leader and reaches a quorum.

    Return the last failure if none reaches one, and None if none sees a leader.
    """
    found: Membership | Unknown | None = None
    for url in (url for url, status in answers if status.sees_a_leader):
        found = try_read(partial(etcd.membership, url))
        if isinstance(found, Membership):
            break
    return found


def require_one_quorum(etcd: Etcd, endpoints: Sequence[ClientUrl]) -> Membership:
    """Return the member list. Raise Refused if several clusters have a leader, and Unavailable without a quorum."""
    statuses = etcd.statuses(endpoints)
    answers = {url: each for url, each in statuses.items() if isinstance(each, MemberStatus)}
    clusters = sorted({str(status.cluster_id) for status in answers.values() if status.sees_a_leader})
    if len(clusters) > 1:
        raise Refused(f"{NOTHING_CHANGED}several clusters answer ({', '.join(clusters)}); see `status`")

    found = read_membership(etcd, answers.items())
    if isinstance(found, Membership):
        return found

    failure = next((status for status in (found, *statuses.values()) if isinstance(status, Unknown)), None)
    detail = "" if failure is None else f" ({failure.detail})"
    raise Unavailable(UnknownReason.UNREACHABLE, f"{NOTHING_CHANGED}no quorum answers{detail}; see `status`")


def read_statuses(
    etcd: Etcd, membership: Membership, preferred: Callable[[Sequence[ClientUrl]], ClientUrl], *, probe: bool = False
) -> dict[MemberId, MemberStatus]:
    """Return the answers by member. An answer from another member at a reused address does not count.

    `preferred` chooses among a member's URLs. A probe first commits an entry, so that a hung disk shows.
    """
    urls = {member.id: preferred(member.client_urls) for member in membership.members if member.client_urls}
    ask = partial(etcd.probe, membership.via) if probe else etcd.statuses
    answers = ask(sorted(set(urls.values())))
    found = {id_: answers[url] for id_, url in urls.items()}
    return {id_: each for id_, each in found.items() if isinstance(each, MemberStatus) and each.member_id == id_}


def read_differing(
    etcd: Etcd,
    membership: Membership,
    preferred: Callable[[Sequence[ClientUrl]], ClientUrl],
    first: Mapping[MemberId, MemberStatus],
) -> frozenset[MemberId]:
    """Return the members whose data differs from the majority's. If the `first` answers suggest one, ask again."""
    if not at_a_glance(membership.members, first.values()).differing():
        return frozenset()
    second = read_statuses(etcd, membership, preferred)
    return frozenset(compare(membership.members, first.values(), second.values()).differing())
