"""The names under which clients find the cluster: record sets as DNS and Route 53 know them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum
from ipaddress import IPv4Address, IPv6Address, ip_address

from agent.model.addresses import Family, family_of
from agent.model.cluster import Member, Membership
from agent.model.ids import ClientUrl, MemberId


class RecordType(StrEnum):
    """Those that are kept."""

    A = "A"
    AAAA = "AAAA"
    SRV = "SRV"


@dataclass(frozen=True, slots=True)
class RecordSet:
    """All values of one name and type. Names are in lower case, and end in a dot."""

    name: str
    type: RecordType
    ttl_seconds: int
    values: frozenset[str]


@dataclass(frozen=True, slots=True)
class DnsNames:
    """What the operator wants published, and with which time to live."""

    name: str  # with its dot at the end
    ttl: timedelta
    service: str = "_etcd-client._tcp"  # as etcd's --discovery-srv asks; `_etcd-client-ssl._tcp` with TLS

    @property
    def watched(self) -> tuple[tuple[str, RecordType], ...]:
        """What is compared with what is wanted."""
        srv = (f"{self.service}.{self.name}", RecordType.SRV)
        return (self.name, RecordType.A), (self.name, RecordType.AAAA), srv

    def of(self, endpoints: frozenset[tuple[str, int]]) -> frozenset[RecordSet]:
        """For these addresses and ports: all of them under one name, one name for each, and how to find these.

        A name like `ip-10-0-1-5.NAME` says nothing but where that address is. So it is true for ever, whoever has the
        address, and never needs to be taken away; who serves is said by the two others alone.
        """
        seconds = int(self.ttl.total_seconds())
        hosts = {address: f"{_label(address)}.{self.name}" for address, _ in endpoints}
        found = {RecordSet(host, _type(address), seconds, frozenset({address})) for address, host in hosts.items()}
        for kind in set(map(_type, hosts)):
            found.add(RecordSet(self.name, kind, seconds, frozenset(each for each in hosts if _type(each) is kind)))
        targets = frozenset(f"0 0 {port} {hosts[address]}" for address, port in endpoints)
        return frozenset(found | {RecordSet(*self.watched[-1], seconds, targets)})

    def correction(
        self, published: frozenset[RecordSet], membership: Membership, own: MemberId
    ) -> frozenset[RecordSet]:
        """The records that add this voter's address and drop those of former voters. Empty: no address would change."""
        named = {value for each in published if each.name == self.name for value in each.values}
        endpoints = _endpoints_of(each for each in membership.voters if each.id == own)
        endpoints |= {each for each in _endpoints_of(membership.voters) if each[0] in named}
        wanted = self.of(endpoints)
        there = {(each.name, each.values) for each in published}
        differs = any(each.name == self.name and (each.name, each.values) not in there for each in wanted)
        return wanted if differs else frozenset()


def _type(address: str) -> RecordType:
    return RecordType.AAAA if family_of(address) is Family.IPV6 else RecordType.A


def _label(address: str) -> str:
    """`ip-10-0-1-5`; an IPv6 address in full, since a label must not have hyphens at its third and fourth place."""
    return "ip-" + re.sub("[.:]", "-", ip_address(address).exploded)


CLIENT_URL = re.compile(r"\w+://(?:\[([^\]]+)\]|([^\[\]:/]+)):([0-9]+)/?", re.ASCII)


def endpoint_of(url: ClientUrl) -> tuple[str, int] | None:
    """The address and port of a client URL; None for what no address record can hold."""
    found = CLIENT_URL.fullmatch(url)
    if found is None:
        return None
    in_brackets, bare, port = found.groups()
    try:
        address = IPv6Address(in_brackets) if in_brackets else IPv4Address(bare)
    except ValueError:
        return None
    return str(address), int(port)


def _endpoints_of(members: Iterable[Member]) -> frozenset[tuple[str, int]]:
    """The addresses and ports of these members, as far as a record can hold them."""
    return frozenset(filter(None, (endpoint_of(url) for each in members for url in each.client_urls[:1])))
