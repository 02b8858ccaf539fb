"""Loopback addresses: each lab owns one 127.X.0.0/16, each zone a /24 in it, and each instance one address.

With IPv6, the instance at 127.X.Z.N also has 2001:db8::127.X.Z.N: the last 32 bits are the same. Linux has no such
addresses on loopback, so an IPv6 lab needs a network namespace with a route for them.

A lab owns a block by listening on its first address. The kernel arbitrates, and frees the block when the lab dies.
"""

import ipaddress
import random
import socket
from collections.abc import Iterable
from dataclasses import dataclass

from lab.spec import CLOUD_PORT, ZONES, LabError

PREFERRED_BLOCK = 77
FIRST_HOST = 11
LAST_HOST = 250
GID_BASE = 0x4000_0000
"""Under root, each machine runs with its own group ID, so that the firewall can tell machines apart."""
PROBED_PORTS = (2379, 2380, 9379)


@dataclass(frozen=True)
class Block:
    """The 127.X.0.0/16 of one lab."""

    x: int

    @property
    def cidr(self) -> str:
        """The whole block, which is the emulated VPC."""
        return f"127.{self.x}.0.0/16"

    @property
    def cloud(self) -> str:
        """The address of the emulated AWS."""
        return f"127.{self.x}.0.1"

    @property
    def name_server(self) -> str:
        return f"127.{self.x}.0.2"

    @property
    def balancer(self) -> str:
        return f"127.{self.x}.0.3"

    def own_machine(self, *, has_route: bool) -> str:
        """Return the address that stands for a user's own machine. Only its group ID is used."""
        return f"127.{self.x}.0.{4 if has_route else 5}"

    def subnet(self, zone: str) -> str:
        return f"127.{self.x}.{ZONES.index(zone) + 1}.0/24"

    def contains(self, address: str | None) -> bool:
        """Return whether an address is in this block. An instance outside it gets no machine."""
        if address is None:
            return False
        return ipaddress.ip_address(on_loopback(address)) in ipaddress.ip_network(self.cidr)


IPV6_NETWORK = ipaddress.IPv6Network("2001:db8::/96")
"""A range reserved for documentation, so no real host has such an address."""


def in_ipv6(address: str) -> str:
    """Return the IPv6 address of the machine with this loopback address."""
    return str(IPV6_NETWORK[int(ipaddress.IPv4Address(address))])


def on_loopback(address: str) -> str:
    """Return the loopback address for a lab's IPv6 address, and any other address unchanged."""
    found = ipaddress.ip_address(address)
    return str(ipaddress.IPv4Address(int(found) & 0xFFFF_FFFF)) if found in IPV6_NETWORK else address


def claim_block(candidates: Iterable[int] | None = None) -> tuple[Block, socket.socket]:
    """Return a free block and the listening socket that holds it. Raise LabError if every block is taken."""
    for x in candidates or (PREFERRED_BLOCK, *random.sample(range(1, 255), 254)):
        block = Block(x)
        listener = _listen(block.cloud, CLOUD_PORT)
        if listener is not None:
            return block, listener
    raise LabError("no free loopback block: every 127.X.0.1 has a lab on it")


def _listen(address: str, port: int) -> socket.socket | None:
    listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listener.bind((address, port))
        listener.listen(128)
    except OSError:
        listener.close()
        return None
    return listener


def free_address(subnet: str, used: frozenset[str], after: int) -> str:
    """Return the subnet's next free address after host number `after`, wrapping around. Raise LabError if none is."""
    base = subnet.rsplit(".", 1)[0]
    span = LAST_HOST - FIRST_HOST + 1
    for step in range(1, span + 1):
        host = FIRST_HOST + (after - FIRST_HOST + step) % span
        address = f"{base}.{host}"
        if address not in used and _ports_are_free(address):
            return address
    raise LabError(f"no free address in {subnet}")


def _ports_are_free(address: str) -> bool:
    """Return whether the ports of etcd and the agent can be bound. A killed lab may have left a process there."""
    for port in PROBED_PORTS:
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((address, port))
            except OSError:
                return False
    return True


def group_id_of(address: str) -> int:
    """Return the group ID of the machine at a loopback address. It is unique on this computer."""
    return GID_BASE + (int(ipaddress.ip_address(address)) & 0xFF_FFFF)
