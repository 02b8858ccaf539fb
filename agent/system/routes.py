"""Reads this machine's routes from the kernel's tables, without sending any packet.

The routes show whether the agent must use IPv6. An instance in an IPv6-only subnet has no IPv4 route to AWS, and may
have none to the IPv4 address of IMDS. But botocore uses IPv4 for IMDS by default, and AWS's default endpoints have no
IPv6 address. `botocore_environment` then selects the IPv6 address of IMDS, and the dual-stack endpoints of AWS.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from pathlib import Path

from agent.model.addresses import Family

NET = Path("/proc/net")
REJECT = 0x0200
"""The flag of a route that rejects traffic. Such routes are skipped, or every machine would seem to have IPv6."""

IMDS_IPV4 = IPv4Address("169.254.169.254")
IMDS_IPV6 = IPv6Address("fd00:ec2::254")

# Environment variables that every AWS SDK reads.
IMDS_ENDPOINT = "AWS_EC2_METADATA_SERVICE_ENDPOINT"
IMDS_MODE = "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"
DUAL_STACK = "AWS_USE_DUALSTACK_ENDPOINT"


@dataclass(frozen=True, slots=True)
class Routes:
    """The destination networks of the routes, by family."""

    ipv4: frozenset[IPv4Network]
    ipv6: frozenset[IPv6Network]

    @property
    def imds_is_ipv6_only(self) -> bool:
        return any(IMDS_IPV6 in net for net in self.ipv6) and not any(IMDS_IPV4 in net for net in self.ipv4)

    @property
    def default_route_is_ipv6_only(self) -> bool:
        return any(net.prefixlen == 0 for net in self.ipv6) and not any(net.prefixlen == 0 for net in self.ipv4)


def routes(folder: Path = NET) -> Routes:
    """Return the current routes.

    An unreadable table counts as empty. If both are empty, nothing counts as IPv6-only, so callers keep to IPv4.
    """
    ipv4 = frozenset(filter(None, map(_ipv4, _lines(folder / "route"))))
    return Routes(ipv4, frozenset(filter(None, map(_ipv6, _lines(folder / "ipv6_route")))))


def botocore_environment(environ: Mapping[str, str], found: Routes, family: Family) -> dict[str, str]:
    """Return the environment variables that botocore needs to reach IMDS and AWS if only IPv6 routes lead there.

    `found` are this machine's routes, and `family` is that of this instance's own address. The result has only the
    variables to add to `environ`. It never overrides a choice that the operator has made there.
    """
    # On an instance with an IPv4 address, a missing IPv4 route only means that the network is not configured yet.
    if family is Family.IPV4:
        return {}

    added = {}
    if found.imds_is_ipv6_only and not {IMDS_ENDPOINT, IMDS_MODE} & set(environ):
        added[IMDS_MODE] = "IPv6"

    # Leave dual-stack alone if the operator has chosen it either way, or has set an explicit endpoint. botocore rejects
    # dual-stack together with such an endpoint.
    is_set_by_operator = any(name.startswith((DUAL_STACK, "AWS_ENDPOINT_URL")) for name in environ)
    if found.default_route_is_ipv6_only and not is_set_by_operator:
        added[DUAL_STACK] = "true"
    return added


def bind_address(host: str, found: Routes) -> str:
    """Return the address to bind for `host`. On an IPv6-only machine, 0.0.0.0 becomes `::`."""
    return "::" if host == "0.0.0.0" and found.default_route_is_ipv6_only else host  # noqa: S104 - the operator's choice


def _lines(path: Path) -> Iterable[list[str]]:
    """Return the fields of each line of a table, or no lines if it cannot be read."""
    try:
        return [line.split() for line in path.read_text().splitlines()]
    except OSError:
        return []


def _ipv4(fields: list[str]) -> IPv4Network | None:
    """Return the destination network of a line of /proc/net/route, or None for the heading or a rejecting route.

    The fields are `Iface Destination Gateway Flags RefCnt Use Metric Mask …`. Addresses are hex in host byte order,
    which is little-endian on x86 and Arm. So their bytes are reversed.
    """
    if len(fields) < 8 or fields[1] == "Destination" or int(fields[3], 16) & REJECT:
        return None
    to, mask = (int.from_bytes(bytes.fromhex(field)[::-1]) for field in (fields[1], fields[7]))
    return IPv4Network((to, mask.bit_count()))


def _ipv6(fields: list[str]) -> IPv6Network | None:
    """Return the destination network of a line of /proc/net/ipv6_route, or None for a rejecting route.

    The fields are `destination length source length next-hop metric references use flags interface`, in hex.
    """
    if len(fields) < 10 or int(fields[8], 16) & REJECT:
        return None
    return IPv6Network((int(fields[0], 16), int(fields[1], 16)))
