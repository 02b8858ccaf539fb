"""IP addresses as text: their canonical spelling, their form in URLs, and the address family that etcd uses.

The setting `etcd.address_family` and the member's data decide the family:

setting       data on the disk      the instance has     etcd uses
auto          none                  IPv4 (and IPv6)      IPv4
auto          none                  IPv6 only            IPv6
auto          of an IPv6 member     both                 IPv6: existing data keeps its family
auto          of an IPv4 member     IPv6 only            no address: the operator must change the setting
ipv4, ipv6    any                   that family          that family
ipv4, ipv6    any                   only the other one   no address

`wanted` applies the first two columns. The client of IMDS compares its result with the instance's addresses, and raises
`NoAddress` if none fits.

A new setting applies from etcd's next start. While etcd runs, its data's family stays in use.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from ipaddress import ip_address


class Family(StrEnum):
    """An IP address family."""

    IPV4 = "ipv4"
    IPV6 = "ipv6"

    @property
    def said(self) -> str:
        """The family as a message spells it."""
        return {"ipv4": "IPv4", "ipv6": "IPv6"}[self.value]


@dataclass(frozen=True, slots=True)
class RequiredFamily:
    """The address family that this instance must use, and why."""

    family: Family | None = None  # None: IPv4 if the instance has it, else IPv6
    because: str = ""  # for the error message if the instance has no address of that family


def wanted(setting: str, data_peer_url: str | None, runs: Callable[[], bool] = lambda: False) -> RequiredFamily:
    """Return the address family to use, given `etcd.address_family` and the data on this disk.

    `data_peer_url` is the peer URL stored with the data, or None without data. `runs` returns whether the local etcd
    may be running. It asks the supervisor, so it is called only if the setting and the data disagree.
    """
    data_family = None if data_peer_url is None else family_in(data_peer_url)

    # An explicit setting decides, with one exception: while etcd runs at an address of the other family, the agent must
    # keep to that family, or it could not reach its etcd.
    is_explicit = setting in list(Family)
    fits_the_data = data_family in (None, setting)
    if is_explicit and (fits_the_data or not runs()):
        return RequiredFamily(Family(setting), f'etcd.address_family is "{setting}"')

    # From here on, the setting is "auto", or it must wait until the running etcd has stopped.
    if data_family is None:
        return RequiredFamily()

    # Existing data keeps its family: the member's peers may be unable to reach an address of the other one.
    kept = f"the data on this disk belongs to a member at {data_peer_url}, and data keeps its address family"
    return RequiredFamily(data_family, f'{kept} unless etcd.address_family is set to "{_other(data_family)}"')


def _other(family: Family) -> Family:
    return Family.IPV4 if family is Family.IPV6 else Family.IPV6


def family_of(address: str) -> Family:
    """Return the family of a bare address, without a port. For a URL, use `family_in`."""
    return Family.IPV6 if ":" in address else Family.IPV4


def family_in(url: str) -> Family | None:
    """Return the family of the address in a URL, or None if the URL has no host. A DNS name counts as IPv4."""
    host = url.partition("://")[2]
    if not host:
        return None
    return Family.IPV6 if host.startswith("[") else Family.IPV4


def canonical_address(address: str) -> str:
    """Return the canonical spelling of an address (RFC 5952). Other text is returned unchanged."""
    try:
        return str(ip_address(address))
    except ValueError:
        return address


def url_host(address: str) -> str:
    """Return an address or a name as the host part of a URL: IPv6 goes in brackets."""
    return f"[{canonical_address(address)}]" if ":" in address else address


def url_of(scheme: str, address: str, port: int | str) -> str:
    """Return the URL of a port at an address or a name."""
    return f"{scheme}://{url_host(address)}:{port}"


BRACKETS = re.compile(r"(?<=://)\[([^\]]*)\]")
"""Matches the IPv6 address of a URL, such as `[2001:db8::5]` in `https://[2001:db8::5]:2380`."""


def canonical_url(url: str) -> str:
    """Return the URL with its IPv6 address spelled canonically. etcd keeps any spelling that it was given."""
    return BRACKETS.sub(lambda match: f"[{canonical_address(match[1])}]", url) if "[" in url else url


def preferred_address(ipv4: str | None, ipv6: str | None, family: Family) -> str | None:
    """Return another instance's address of this family, or else its other address."""
    first, second = (ipv6, ipv4) if family is Family.IPV6 else (ipv4, ipv6)
    return first or second
