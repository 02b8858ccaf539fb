"""The DNS records through which clients find the cluster, as Route 53 record sets.

The operator chooses one name for the cluster. Its A and AAAA records list the voters' addresses. Its SRV record lists a
host name and a port for each voter, and each host name has an address record of its own. `DnsNames.of` has an example.

The leader's agent writes these records. If it does not, the followers' agents write a `DnsNames.correction`. No record
set is ever deleted. `agent.decide.clients.dns` has the rules.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum
from ipaddress import IPv4Address, IPv6Address, ip_address

from agent.model.addresses import Family, family_of
from agent.model.etcd.cluster import Member, Membership
from agent.model.ids import ClientUrl, MemberId

PLAIN_SERVICE = "_etcd-client._tcp"
TLS_SERVICE = "_etcd-client-ssl._tcp"
"""The SRV records that etcd's --discovery-srv reads."""


class RecordType(StrEnum):
    """The record types that the agent maintains."""

    A = "A"
    AAAA = "AAAA"
    SRV = "SRV"


@dataclass(frozen=True, slots=True)
class RecordSet:
    """All values of one name and type."""

    name: str  # in lower case, with a trailing dot
    type: RecordType
    ttl_seconds: int
    values: frozenset[str]


@dataclass(frozen=True, slots=True)
class DnsNames:
    """The DNS names that the operator wants published."""

    name: str  # the cluster's name, with a trailing dot
    ttl: timedelta
    # The SRV records to write: `PLAIN_SERVICE` or `TLS_SERVICE`, or both while the members accept plain text and TLS.
    services: tuple[str, ...] = (PLAIN_SERVICE,)

    @property
    def watched(self) -> tuple[tuple[str, RecordType], ...]:
        """The names and types of the record sets that are read and compared with the desired ones.

        The host names are left out, because a host name's address never changes.
        """
        srv = ((f"{service}.{self.name}", RecordType.SRV) for service in self.services)
        return (self.name, RecordType.A), (self.name, RecordType.AAAA), *srv

    def of(self, endpoints: frozenset[tuple[str, int]]) -> frozenset[RecordSet]:
        """Return the record sets for these endpoints, each of which is an address and a port.

        For the one endpoint 10.0.1.5:2379, they are:

            NAME                    A    10.0.1.5
            ip-10-0-1-5.NAME        A    10.0.1.5
            _etcd-client._tcp.NAME  SRV  0 0 2379 ip-10-0-1-5.NAME

        A host name only maps to its own address, so it stays correct and is never deleted. Only the cluster's name and
        the SRV record say which members serve.
        """
        seconds = int(self.ttl.total_seconds())
        hosts = {address: f"{_label(address)}.{self.name}" for address, _ in endpoints}
        records = {RecordSet(host, _type(address), seconds, frozenset({address})) for address, host in hosts.items()}

        # The cluster's name has an A record for the IPv4 addresses, and an AAAA record for the IPv6 ones. A family
        # without an address gets no record set, so an older one of that family stays until an operator deletes it.
        for kind in set(map(_type, hosts)):
            addresses = frozenset(address for address in hosts if _type(address) is kind)
            records.add(RecordSet(self.name, kind, seconds, addresses))

        targets = frozenset(f"0 0 {port} {hosts[address]}" for address, port in endpoints)  # priority and weight are 0
        services = {RecordSet(name, kind, seconds, targets) for name, kind in self.watched if kind is RecordType.SRV}
        return frozenset(records | services)

    def correction(
        self, published: frozenset[RecordSet], membership: Membership, own: MemberId
    ) -> frozenset[RecordSet]:
        """Return the record sets that a follower's agent writes if the leader's agent has not. Empty: nothing to do.

        `own` is that follower. The record sets add its address, and drop the addresses that belong to no voter. Any
        other voter's address stays if it is published, and stays out if it is not. A follower does not judge whether
        another voter serves, because agents with different views of the network would keep overwriting each other.
        """
        published_addresses = {
            value for record_set in published if record_set.name == self.name for value in record_set.values
        }
        endpoints = _endpoints_of(voter for voter in membership.voters if voter.id == own)
        endpoints |= {
            (address, port) for address, port in _endpoints_of(membership.voters) if address in published_addresses
        }
        wanted = self.of(endpoints)

        # Write only if the addresses under the cluster's name would change. Another TTL or SRV record is no reason.
        existing = {(record_set.name, record_set.values) for record_set in published}
        differs = any(
            record_set.name == self.name and (record_set.name, record_set.values) not in existing
            for record_set in wanted
        )
        return wanted if differs else frozenset()


def _type(address: str) -> RecordType:
    return RecordType.AAAA if family_of(address) is Family.IPV6 else RecordType.A


def _label(address: str) -> str:
    """Return a DNS label for the address, such as `ip-10-0-1-5`."""
    # IPv6 is written in full. `::1` would give `ip---1`, and DNS reserves labels with hyphens in places 3 and 4.
    return "ip-" + re.sub("[.:]", "-", ip_address(address).exploded)


# Its groups are an IPv6 address without its brackets, any other host, and the port. Only one of the first two matches.
CLIENT_URL = re.compile(r"\w+://(?:\[([^\]]+)\]|([^\[\]:/]+)):([0-9]+)/?", re.ASCII)


def endpoint_of(url: ClientUrl) -> tuple[str, int] | None:
    """Return the IP address and port of a client URL, or None if its host is not an IP address."""
    match = CLIENT_URL.fullmatch(url)
    if match is None:
        return None
    in_brackets, bare, port = match.groups()
    try:
        address = IPv6Address(in_brackets) if in_brackets else IPv4Address(bare)
    except ValueError:
        return None
    return str(address), int(port)


def _endpoints_of(members: Iterable[Member]) -> frozenset[tuple[str, int]]:
    """Return the IP address and port of each member's first client URL. Skip a member whose URL has no IP address."""
    return frozenset(filter(None, (endpoint_of(url) for member in members for url in member.client_urls[:1])))
