"""Parses the kernel's tables of TCP sockets, /proc/net/tcp and tcp6 (proc(5)). It also resolves a host's addresses.

Commands use it to see which process listens on a port, and which clients are connected to a member.
"""

import re
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from agent.model.addresses import canonical_address

TABLES = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))

# Values of `Socket.state`, as the tables spell them.
ESTABLISHED = "01"
LISTEN = "0A"

ANY = ("0.0.0.0", "::")  # noqa: S104 - compared with, not bound to
"""The local addresses of a socket that listens on every address of the machine."""
SOCKET = re.compile(r"socket:\[(\d+)\]")
"""The target of a link in /proc/PID/fd that is a socket, with its inode."""

# A table's line has its number, the local and the remote end (ADDRESS:PORT in hex), the state, three fields that are
# skipped, the user's ID, one more skipped field, and the inode. An address has 8 digits for IPv4, and 32 for IPv6.
_END = r"([0-9A-F]{8}|[0-9A-F]{32}):([0-9A-F]{4})"
_LINE = re.compile(rf"^ *\d+: {_END} {_END} ([0-9A-F]{{2}}) \S+ \S+ \S+ +(\d{{1,10}}) +\S+ (\d+)", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Socket:
    """One line of a table. `local` and `remote` are an address and a port."""

    local: tuple[str, int]
    remote: tuple[str, int]
    state: str  # such as `ESTABLISHED` or `LISTEN`
    user_id: int  # the socket's owner
    inode: str  # identifies the socket; the process that has it open lists it in `inodes_of`


def read_tables() -> str:
    """Return the text of this machine's tables. Raise OSError."""
    ipv4, ipv6 = TABLES
    with suppress(FileNotFoundError):  # a kernel without IPv6
        return ipv4.read_text() + ipv6.read_text()
    return ipv4.read_text()


def parse(text: str) -> Iterator[Socket]:
    """Yield the sockets of one or more tables.

    Other lines are skipped: the headings, and a login banner if the tables were read on another machine.
    """
    for local, local_port, remote, remote_port, state, user_id, inode in _LINE.findall(text):
        ends = (_address(local), int(local_port, 16)), (_address(remote), int(remote_port, 16))
        yield Socket(*ends, state, int(user_id), inode)


def inodes_of(process: Path) -> Iterator[str]:
    """Yield the inodes of the sockets of a process, given its folder in /proc. Yield none if it cannot be inspected."""
    with suppress(OSError):  # the process belongs to another user, or has exited
        for descriptor in (process / "fd").iterdir():
            with suppress(OSError):  # this descriptor was closed meanwhile
                if match := SOCKET.fullmatch(str(descriptor.readlink())):
                    yield match[1]


def _address(text: str) -> str:
    """Decode an address: hexadecimal 32-bit words in native byte order."""
    words = [int(text[at : at + 8], 16) for at in range(0, len(text), 8)]
    packed = struct.pack(f"={len(words)}I", *words)
    address = socket.inet_ntop(socket.AF_INET if len(words) == 1 else socket.AF_INET6, packed)
    return address.removeprefix("::ffff:")  # an IPv4 address on an IPv6 socket


def resolve(host: str) -> frozenset[str]:
    """Return the IP addresses of a host in their canonical spelling, or an empty set if it does not resolve."""
    try:
        return frozenset(canonical_address(str(info[4][0])) for info in socket.getaddrinfo(host, None))
    except OSError, UnicodeError:
        return frozenset()
