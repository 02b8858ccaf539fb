"""Reads listening sockets and their processes from /proc (proc(5)). Opens no connections."""

from __future__ import annotations

import pwd
import re
import socket
import struct
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from agent.doctor.judging.ports import Listener
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.system import durable

PROC = Path("/proc")
LISTEN = "0A"
ANY = ("0.0.0.0", "::")  # noqa: S104 - compared with, not bound to
SOCKET = re.compile(r"socket:\[(\d+)\]")
FILES = re.compile(r"^Max open files\s+(\d+|unlimited)", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Listening:
    """One line of /proc/net/tcp or tcp6."""

    address: str
    port: int
    user_id: int
    inode: str


def listeners(addresses: frozenset[str], ports: frozenset[int]) -> Mapping[int, tuple[Listener, ...]]:
    """Return the processes that listen on each port, at one of `addresses` or at a wildcard address."""
    found = list[Listening]()
    for name in ("tcp", "tcp6"):
        with suppress(FileNotFoundError):  # a kernel without IPv6
            found += listening((PROC / "net" / name).read_text())
    matching = [each for each in found if each.port in ports and each.address in {*addresses, *ANY}]
    owners = _owners(frozenset(each.inode for each in matching))
    return {port: tuple(_listener(each, owners) for each in matching if each.port == port) for port in ports}


def listening(text: str) -> Iterator[Listening]:
    """Parse the kernel's socket table. Its addresses are hexadecimal 32-bit words in native byte order."""
    for line in text.splitlines()[1:]:
        fields = line.split()
        if len(fields) > 9 and fields[3] == LISTEN:
            address, _, port = fields[1].partition(":")
            yield Listening(_address(address), int(port, 16), int(fields[7]), fields[9])


def _address(text: str) -> str:
    words = [int(text[at : at + 8], 16) for at in range(0, len(text), 8)]
    packed = struct.pack(f"={len(words)}I", *words)
    found = socket.inet_ntop(socket.AF_INET if len(words) == 1 else socket.AF_INET6, packed)
    return found.removeprefix("::ffff:")


def _owners(inodes: frozenset[str]) -> Mapping[str, int]:
    """Return the process ID for each socket inode. Processes that cannot be inspected are left out."""
    found: dict[str, int] = {}
    for process in PROC.iterdir():
        if not process.name.isdecimal():
            continue
        with suppress(OSError):  # the process belongs to another user, or has exited
            for descriptor in (process / "fd").iterdir():
                with suppress(OSError):
                    match = SOCKET.fullmatch(str(descriptor.readlink()))
                    if match is not None and match[1] in inodes:
                        found.setdefault(match[1], int(process.name))
    return found


def _listener(found: Listening, owners: Mapping[str, int]) -> Listener:
    pid = owners.get(found.inode)
    command = ""
    if pid is not None:
        with suppress(OSError):
            command = (PROC / str(pid) / "comm").read_text().strip()
    try:
        user = pwd.getpwuid(found.user_id).pw_name
    except KeyError:
        user = f"user {found.user_id}"
    return Listener(pid, user, command)


def open_files_limit(pid: int) -> int:
    """Return the file descriptor limit of a process."""
    with durable.refusing(f"reading the limits of process {pid}"):
        match = FILES.search((PROC / str(pid) / "limits").read_text())
    if match is None:
        raise Refused(f"the limits of process {pid} do not list open files", UnknownReason.MALFORMED)
    return 1 << 30 if match[1] == "unlimited" else int(match[1])
