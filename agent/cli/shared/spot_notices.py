"""Asks agents whether their instances have a spot interruption notice, which EC2's listing lacks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from urllib.parse import urlsplit

from agent.model.etcd.cluster import Member
from agent.model.faults import try_read
from agent.model.ids import MemberId
from agent.model.known import known_or
from agent.settings.kinds import Address
from agent.settings.schema import Settings
from agent.wiring.clients import Wiring
from agent.wiring.status_client import read_agent_status


@dataclass(frozen=True, slots=True)
class Notices:
    """The instances that have a notice, and those of which that is unknown."""

    found: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()

    def members(self, among: Sequence[Member]) -> frozenset[MemberId]:
        return frozenset(member.id for member in among if member.name in self.found)

    @property
    def doubts(self) -> list[str]:
        """The sentences for a plan. They are no refusal: only spot instances get a notice."""
        return [f"This machine cannot see whether {each} has a spot interruption notice." for each in self.unknown]


def notices_in(statuses: Mapping[str, object]) -> Notices:
    """Sort the instances by what was read at their agents' `/status`. An address may have passed to another."""
    found = []
    unknown = []
    for instance, status in sorted(statuses.items()):
        match status:
            case {"instance": name, "observation": {"spot": {"action": _}}} if name == instance:
                found.append(instance)
            case {"instance": name, "observation": {"spot": None}} if name == instance:
                pass
            case _:  # also an agent of release 0.2.0 or older, after a round that did not ask IMDS
                unknown.append(instance)
    return Notices(tuple(found), tuple(unknown))


def read_notices(settings: Settings, hosts: Mapping[str, str | None]) -> Notices:
    """Ask the agent of each instance at its host, all at once. None: it has no address."""

    def status_at(host: str | None) -> object:
        if host is None:
            return None
        http = replace(settings.http, listen=Address(host, settings.http.listen.port))
        return try_read(partial(read_agent_status, replace(settings, http=http)))

    with ThreadPoolExecutor(len(hosts) or 1) as pool:
        return notices_in(dict(zip(hosts, pool.map(status_at, hosts.values()), strict=True)))


def notices_of(clients: Wiring, members: Sequence[Member]) -> Notices:
    """Ask the agents of these members."""

    def host_of(member: Member) -> str:
        if member.name == clients.me.instance:
            return clients.settings.http.listen.host
        host = urlsplit(member.peer_urls[0]).hostname or ""
        return known_or(try_read(partial(clients.agent_address, host)), host)

    managed = (member for member in members if member.started and not member.is_unmanaged)
    return read_notices(clients.settings, {member.name: host_of(member) for member in managed})
