"""What was read from the old cluster, and at which URLs a member is looked for."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from agent.model.addresses import canonical_address, url_of
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import ClientUrl, PeerUrl
from agent.model.known import NOT_ASKED, Unknown

LOCAL_HOSTS = frozenset({"localhost", "127.0.0.1", "::1", "0.0.0.0", "::"})  # noqa: S104 - compared with, not bound to


@dataclass(frozen=True, slots=True)
class OldMember:
    """One started member, as this instance sees it."""

    entry: Member
    status: MemberStatus | Unknown
    """Its answer to the agents' credentials, or else to the operator's."""
    url: ClientUrl | Unknown
    """Where it answered to the agents' credentials."""
    read_failure: Unknown | None = None
    """Why a linearizable read through it failed. One that succeeds proves that it has a leader and has caught up."""
    peer_failure: Unknown | None = None
    """Why its peer port did not answer to this instance's peer certificate."""
    addresses: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """The addresses of each host in its peer URLs. A name that does not resolve has none."""
    command_line: Sequence[str] | Unknown = NOT_ASKED
    quota_bytes: int | Unknown = NOT_ASKED
    serves_anonymous: bool = False
    """Whether its client port answered without a client certificate."""

    @property
    def name(self) -> str:
        return self.entry.name


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """The old cluster. Without a member list, only `given` is known."""

    given: Mapping[ClientUrl, MemberStatus | Unknown]
    """The answer of each endpoint that the operator named."""
    membership: Membership | Unknown
    members: tuple[OldMember, ...] = ()
    authenticates: bool | Unknown = NOT_ASKED
    root_failure: Unknown | None = NOT_ASKED
    """Why the agents' call that needs the role root failed."""

    @property
    def statuses(self) -> dict[str, MemberStatus]:
        """The status of each member that answered, by its name and ID."""
        return {str(each.entry): each.status for each in self.members if isinstance(each.status, MemberStatus)}


def host_of(url: str) -> str:
    """Return the host of a URL, or "" if it has none."""
    try:
        return canonical_address(urlsplit(url).hostname or "")
    except ValueError:
        return ""


def own_urls(member: Member, membership: Membership, urls: Iterable[ClientUrl]) -> list[ClientUrl]:
    """Return the URLs that can mean this member on every instance: not localhost, and not a shared load balancer."""
    others = {url for each in membership.members if each != member for url in each.client_urls}
    return [url for url in urls if host_of(url) not in LOCAL_HOSTS and url not in others]


def candidate_urls(member: Member, membership: Membership, given: Iterable[ClientUrl]) -> list[ClientUrl]:
    """Return where to look for a member, best first: as advertised, at the host of its peer URL, and as given."""
    beside_peer = [
        ClientUrl(url_of(url.partition("://")[0], host_of(peer), url.rpartition(":")[2]))
        for url in member.client_urls
        for peer in member.peer_urls
    ]
    return own_urls(member, membership, dict.fromkeys((*member.client_urls, *beside_peer, *given)))


def probe_entry(membership: Membership, peer_url: PeerUrl) -> Member | None:
    """Return the unstarted learner at this instance's peer URL, which a probe adds."""
    return next((each for each in membership.at(peer_url) if each.is_learner and not each.started), None)


def listed(names: Iterable[object]) -> str:
    return ", ".join(map(str, names))
