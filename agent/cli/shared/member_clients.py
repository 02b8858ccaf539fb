"""Finds the client applications that use a member, which etcd's API does not name.

During a handover, an operator needs to see which applications still use a member (`cli/adopt/status.py`).

The member's metrics show how many requests they make. The socket tables of its machine, in /proc/net, show their
addresses. This module reads both, and `traffic.py` interprets them.
"""

import re
import shlex
import socket
import subprocess
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import asdict, dataclass
from datetime import timedelta
from functools import partial
from pathlib import Path

from agent.cli.shared.traffic import Connections, Traffic, calls_in, connections_to, traffic_between
from agent.etcd.channels import TlsFiles, host_and_port
from agent.etcd.metrics import metrics_page
from agent.model.addresses import canonical_address
from agent.model.faults import Unavailable, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.system import sockets
from agent.system.clock import SystemClock
from agent.system.durable_files import explained
from agent.system.programs import run_program
from agent.system.terminal import one_line

BETWEEN_SAMPLES = timedelta(seconds=2)  # the metrics are counters, so a rate takes two samples
METRICS_TIMEOUT = timedelta(seconds=5)
VIA_TIMEOUT = timedelta(seconds=20)
VIA_EXAMPLE = "--via 'ssh admin@{host}'"

HOST = re.compile(r"[a-z0-9:][a-z0-9:._-]*")
"""A valid host. It comes from the member list, and must not be an option of ssh or mean anything to a remote shell."""


@dataclass(frozen=True, slots=True)
class MemberClients:
    """What is known about the clients of one member."""

    traffic: Traffic | Unknown
    connections: Connections | Unknown


def read_clients(urls: Sequence[ClientUrl], tls: TlsFiles | None, via: str | None) -> Mapping[ClientUrl, MemberClients]:
    """Return the clients of each member. All are read at once, which takes about `BETWEEN_SAMPLES`.

    `via` is the value of `--via`: the start of a command that runs a program on the machine `{host}`.
    """

    def read(url: ClientUrl) -> MemberClients:
        # Read the connections first, because the samples of the metrics open connections too.
        connections = try_read(partial(read_connections, url, via))
        return MemberClients(try_read(partial(_read_traffic, url, tls)), connections)

    with ThreadPoolExecutor(max(1, len(urls))) as pool:
        return dict(zip(urls, pool.map(read, urls), strict=True))


def describe(clients: MemberClients, agents: Collection[str]) -> Iterator[str]:
    """Yield one line for the requests, and one for the connections.

    `agents` are the addresses of the fleet's instances. A connection from one of them is marked, because it may be an
    agent's and not an application's.
    """
    traffic = clients.traffic
    connections = clients.connections

    if isinstance(traffic, Unknown):
        yield f"requests: unknown: {one_line(traffic.detail)}"
    else:
        yield (
            f"requests: {traffic.reads_per_second:.1f} reads/s (estimated, agents excluded), "
            f"{traffic.writes_per_second:.1f} writes/s; "
            f"open streams: {traffic.watch_streams} watch, {traffic.keep_alive_streams} lease keep-alive"
        )

    if isinstance(connections, Unknown):
        yield f"connections: unknown: {one_line(connections.detail)}"
        return

    # The fleet's own addresses come last.
    fleet = set(map(canonical_address, agents))
    listed = [
        f"{count} from {address}{' (the fleet)' if address in fleet else ''}"
        for address, count in sorted(connections.by_address.items(), key=lambda entry: entry[0] in fleet)
    ]
    line = f"connections: {', '.join(listed) or 'no client'}"

    # etcd's built-in HTTP gateway connects to the client port too, and is no client application.
    if connections.taken_for_gateway:
        line += f"; {connections.taken_for_gateway} from etcd's own user, probably its gateway"
    yield line


def document(clients: MemberClients, agents: Collection[str]) -> dict[str, object]:
    """Return the facts of `describe` for JSON. A part that could not be read is null, and `unknown` has the reason."""
    read_parts = {"traffic": clients.traffic, "connections": clients.connections}
    unknown = {name: part.detail for name, part in read_parts.items() if isinstance(part, Unknown)}

    parts: dict[str, object] = {"traffic": None, "connections": None}
    if isinstance(clients.traffic, Traffic):
        parts["traffic"] = asdict(clients.traffic)
    if isinstance(clients.connections, Connections):
        fleet = set(map(canonical_address, agents))
        parts["connections"] = {
            "addresses": [
                {"address": address, "count": count, "fleet": address in fleet}
                for address, count in clients.connections.by_address.items()
            ],
            "taken_for_gateway": clients.connections.taken_for_gateway,
        }
    return parts | {"unknown": unknown}


def _read_traffic(url: ClientUrl, tls: TlsFiles | None) -> Traffic:
    """Return the member's traffic, from two samples of its metrics. Raise Unavailable."""

    def sample() -> str:
        return metrics_page(url, METRICS_TIMEOUT, tls).decode(errors="replace")

    clock = SystemClock()
    started = clock.now()
    first = calls_in(sample())
    clock.sleep(BETWEEN_SAMPLES)
    seconds = (clock.now() - started).total_seconds()
    return traffic_between(first, calls_in(sample()), seconds)


def read_connections(url: ClientUrl, via: str | None) -> Connections:
    """Return the connections to a member, without those of this process. Raise Unavailable."""
    host, port = host_and_port(url)
    if not HOST.fullmatch(host):
        raise Unavailable(UnknownReason.MALFORMED, f"{host!r} is not an address or a host name")

    # Get the socket tables of the member's machine: directly if it is this machine, and otherwise through `via`.
    addresses = sockets.resolve(host)  # empty if it does not resolve here. `via` may still reach it
    if any(map(_is_local, addresses)):
        members_sockets = _local_sockets()
    elif via is None:
        raise Unavailable(UnknownReason.NOT_ASKED, f"only {host} has them: add {VIA_EXAMPLE}, or run this there")
    else:
        members_sockets = list(sockets.parse(read_tables_via(via, host)))

    # Find this process's own ends of connections, so that the command does not list itself as a client. A table names
    # no process, but it has each socket's inode, which the process's open files have too.
    inodes = set(sockets.inodes_of(Path("/proc/self")))
    own = {entry.local for entry in _local_sockets() if entry.inode in inodes}
    return connections_to(port, addresses, members_sockets, own)


def _local_sockets() -> list[sockets.Socket]:
    """Return the sockets of this machine. Raise Unavailable."""
    try:
        return list(sockets.parse(sockets.read_tables()))
    except OSError as error:
        raise Unavailable(UnknownReason.OURS, f"{error.filename}: {explained(error)}") from error


def _is_local(address: str) -> bool:
    """Return whether the address is one of this machine's, which it is if a socket can be bound to it."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with suppress(OSError), socket.socket(family) as probe:
        probe.bind((address, 0))
        return True
    return False


def read_tables_via(via: str, host: str, timeout: timedelta = VIA_TIMEOUT) -> str:
    """Return the socket tables of another machine, by running `cat` there through `via`. Raise Unavailable."""
    try:
        words = shlex.split(via)
    except ValueError as error:
        raise Unavailable(UnknownReason.OURS, f"--via cannot be parsed ({error}): write {VIA_EXAMPLE}") from error
    if not any("{host}" in word for word in words):
        raise Unavailable(UnknownReason.OURS, f"--via lacks {{host}}: write {VIA_EXAMPLE}")

    command = [*(word.replace("{host}", host) for word in words), "cat", *map(str, sockets.TABLES)]
    quoted_command = f"`{shlex.join(command)}`"
    seconds = timeout.total_seconds()
    try:
        done = run_program(command, seconds)
    except subprocess.TimeoutExpired as error:
        raise Unavailable(UnknownReason.TIMEOUT, f"{quoted_command} did not end within {seconds:g} s") from error
    except OSError as error:
        raise Unavailable(UnknownReason.OURS, f"{quoted_command} cannot be run: {explained(error)}") from error

    # `cat` fails on a machine without IPv6, which lacks that table. It has printed the IPv4 table all the same.
    complaint = done.stderr.strip().rpartition("\n")[2]  # the last line
    _, ipv6_table = map(str, sockets.TABLES)
    without_ipv6 = done.returncode == 1 and complaint.startswith("cat:") and ipv6_table in complaint

    # "local_address" is in the heading of each table.
    if (done.returncode != 0 and not without_ipv6) or "local_address" not in done.stdout:
        raise Unavailable(
            UnknownReason.FAILED, f"{quoted_command} gave no table (exit {done.returncode}): {complaint[:200]}"
        )

    return done.stdout
