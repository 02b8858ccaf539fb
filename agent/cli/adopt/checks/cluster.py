"""Reads the old cluster: first through the given endpoints, then each member. Nothing enters its raft log."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from typing import TypeVar

from agent.cli.adopt.checks import pages
from agent.cli.adopt.checks.facts import LOCAL_HOSTS, ClusterFacts, OldMember, candidate_urls, host_of, listed
from agent.cli.doctor.known import known
from agent.etcd.channels import TlsFiles
from agent.etcd.client import EtcdClient
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import ClientUrl
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.system.sockets import resolve

T = TypeVar("T")

PASSING = (UnknownReason.TIMEOUT, UnknownReason.FAILED)
"""The reasons that an election or a busy moment can cause."""


@dataclass(frozen=True, slots=True)
class Reader:
    """An etcd client and its certificates."""

    etcd: EtcdClient
    tls: TlsFiles | None = None


Answers = Mapping[ClientUrl, tuple[Reader, MemberStatus | Unknown]]
"""Each URL's answer to the first reader that got one."""


def read(
    endpoints: Sequence[ClientUrl], agents: Reader, operator: Reader | None, peer_tls: TlsFiles | None
) -> ClusterFacts:
    """Read the cluster with the agents' credentials, and with the operator's where those fail."""
    readers = [agents] if operator is None else [agents, operator]
    answers = _ask(endpoints, readers)
    given = {url: status for url, (_, status) in answers.items()}
    membership = _membership(answers)
    clusters = {each.cluster_id for each in given.values() if isinstance(each, MemberStatus)}
    if isinstance(membership, Unknown) or len(clusters) > 1:
        return ClusterFacts(given, membership if isinstance(membership, Unknown) else NOT_ASKED)
    started = [each for each in membership.members if each.started]
    with ThreadPoolExecutor() as pool:
        members = tuple(pool.map(lambda each: _member(each, membership, answers, readers, peer_tls), started))
    url = next((each.url for each in members if isinstance(each.url, str) and not each.entry.is_learner), None)
    if url is None:
        return ClusterFacts(given, membership, members)
    authenticates, root = _twice(lambda: agents.etcd.authenticates(url)), _twice(lambda: agents.etcd.require_root(url))
    return ClusterFacts(given, membership, members, authenticates, root)


def _twice(call: Callable[[], T]) -> T | Unknown:
    """Repeat a read once after a failure that may pass: one slow answer must not refuse an adoption."""
    found = known(call)
    return known(call) if isinstance(found, Unknown) and found.why in PASSING else found


def _ask(urls: Sequence[ClientUrl], readers: Sequence[Reader]) -> Answers:
    with ThreadPoolExecutor() as pool:
        return dict(zip(urls, pool.map(partial(_status, readers), urls), strict=True))


def _status(readers: Sequence[Reader], url: ClientUrl) -> tuple[Reader, MemberStatus | Unknown]:
    status = _twice(partial(readers[0].etcd.status, url))
    return _status(readers[1:], url) if isinstance(status, Unknown) and readers[1:] else (readers[0], status)


def _membership(answers: Answers) -> Membership | Unknown:
    found: Membership | Unknown = Unknown(UnknownReason.FAILED, "only learners answer")
    for url, (reader, status) in answers.items():
        if isinstance(status, MemberStatus) and not status.is_learner:
            found = _twice(partial(reader.etcd.membership, url))
            if isinstance(found, Membership):
                break
    return found


def _member(
    entry: Member, membership: Membership, given: Answers, readers: Sequence[Reader], peer_tls: TlsFiles | None
) -> OldMember:
    """Read one old member. Prefer a candidate URL at which it answers to the agents' credentials."""

    def is_its(status: MemberStatus | Unknown) -> bool:
        ids = (status.cluster_id, status.member_id) if isinstance(status, MemberStatus) else None
        return ids == (membership.cluster_id, entry.id)

    named = [url for url, (_, status) in given.items() if is_its(status)]
    candidates = candidate_urls(entry, membership, named)
    answers = {**_ask([url for url in candidates if url not in given], readers), **given}
    answering = [url for url in (*candidates, *named) if is_its(answers[url][1])]
    usable = [url for url in answering if url in candidates and answers[url][0] is readers[0]]
    addresses = {host: resolve(host) for host in map(host_of, entry.peer_urls)}
    reach = (url for url in entry.peer_urls if host_of(url) not in LOCAL_HOSTS)
    peer_failures = (_twice(partial(pages.require_peer, url, peer_tls, entry.id)) for url in reach)
    peer_failure = next((each for each in peer_failures if each is not None), None)
    if not answering:
        why = _why_silent(entry, [answers[url][1] for url in candidates])
        return OldMember(entry, why, why, peer_failure=peer_failure, addresses=addresses)
    url = (*usable, *answering)[0]
    reader, status = answers[url]
    read_through = _twice(partial(reader.etcd.membership, url))
    without_certificate = None if reader.tls is None else replace(reader.tls, cert=None, key=None)
    return OldMember(
        entry,
        status,
        url if usable else _why_silent(entry, [_status(readers[:1], each)[1] for each in candidates]),
        read_failure=read_through if isinstance(read_through, Unknown) else None,
        peer_failure=peer_failure,
        addresses=addresses,
        command_line=_twice(partial(pages.command_line, url, reader.tls)),
        quota_bytes=_twice(partial(pages.quota_bytes, url, reader.tls)),
        serves_anonymous=_twice(partial(pages.require_answer, url, without_certificate)) is None,
    )


def _why_silent(entry: Member, answers: Sequence[MemberStatus | Unknown]) -> Unknown:
    elsewhere = Unknown(UnknownReason.UNREACHABLE, f"it advertises {listed(entry.client_urls)}, which is not its own")
    return next((each for each in answers if isinstance(each, Unknown)), elsewhere)
