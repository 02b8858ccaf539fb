"""Where this machine's routes lead, by the kernel's own tables: nothing is sent to find out.

An instance in an IPv6-only subnet has no IPv4 route to AWS, and may have none to the IPv4 address of IMDS. AWS's usual
endpoints have no IPv6 address; those that botocore calls dual-stack have both.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from pathlib import Path

from agent.model.addresses import Family

NET = Path("/proc/net")
REJECT = 0x0200
"""The flag of a route that leads nowhere; every machine has one of them for IPv6."""

IMDS_IPV4, IMDS_IPV6 = IPv4Address("169.254.169.254"), IPv6Address("fd00:ec2::254")
IMDS_ENDPOINT, IMDS_MODE = "AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"
DUAL_STACK = "AWS_USE_DUALSTACK_ENDPOINT"
"""What every AWS SDK reads from the environment."""


@dataclass(frozen=True, slots=True)
class Routes:
    """The networks that a route leads to, by family."""

    ipv4: frozenset[IPv4Network]
    ipv6: frozenset[IPv6Network]

    @property
    def only_ipv6_leads_to_imds(self) -> bool:
        return any(IMDS_IPV6 in each for each in self.ipv6) and not any(IMDS_IPV4 in each for each in self.ipv4)

    @property
    def only_ipv6_leads_out(self) -> bool:
        return any(each.prefixlen == 0 for each in self.ipv6) and not any(each.prefixlen == 0 for each in self.ipv4)


def routes(folder: Path = NET) -> Routes:
    """As of now. What cannot be read has no routes: then nothing is done differently than with IPv4."""
    ipv4 = frozenset(filter(None, map(_ipv4, _lines(folder / "route"))))
    return Routes(ipv4, frozenset(filter(None, map(_ipv6, _lines(folder / "ipv6_route")))))


def for_botocore(environ: Mapping[str, str], found: Routes, family: Family) -> dict[str, str]:
    """The variables to add so that botocore finds IMDS and AWS where only IPv6 leads there.

    `family` is that of this instance's address: with an IPv4 one, a route that is missing is only late.
    An operator who set a variable about either has decided. Where an endpoint is named, dual-stack must stay off:
    botocore refuses the two together.
    """
    if family is Family.IPV4:
        return {}
    added = {}
    if found.only_ipv6_leads_to_imds and not {IMDS_ENDPOINT, IMDS_MODE} & set(environ):
        added[IMDS_MODE] = "IPv6"
    if found.only_ipv6_leads_out and not any(each.startswith((DUAL_STACK, "AWS_ENDPOINT_URL")) for each in environ):
        added[DUAL_STACK] = "true"
    return added


def listening_at(host: str, found: Routes) -> str:
    """Where to bind a server that is to listen at `host`: 0.0.0.0 is every address, also where none is an IPv4 one."""
    return "::" if host == "0.0.0.0" and found.only_ipv6_leads_out else host  # noqa: S104 - the operator's choice


def _lines(path: Path) -> Iterable[list[str]]:
    try:
        return [line.split() for line in path.read_text().splitlines()]
    except OSError:
        return []


def _ipv4(words: list[str]) -> IPv4Network | None:
    """`Iface Destination Gateway Flags RefCnt Use Metric Mask …`: numbers in hex, addresses in the machine's order."""
    if len(words) < 8 or words[1] == "Destination" or int(words[3], 16) & REJECT:
        return None
    to, mask = (int.from_bytes(bytes.fromhex(each)[::-1]) for each in (words[1], words[7]))
    return IPv4Network((to, mask.bit_count()))


def _ipv6(words: list[str]) -> IPv6Network | None:
    """`destination length source length next-hop metric references use flags interface`: all in hex."""
    if len(words) < 10 or int(words[8], 16) & REJECT:
        return None
    return IPv6Network((int(words[0], 16), int(words[1], 16)))
