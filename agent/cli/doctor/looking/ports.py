"""Reads listening sockets and their processes from /proc (proc(5)). Opens no connections."""

from __future__ import annotations

import pwd
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from agent.cli.doctor.judging.ports import Listener
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.system import durable_files, sockets

PROC = Path("/proc")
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
    found = listening(sockets.read_tables())
    matching = [each for each in found if each.port in ports and each.address in {*addresses, *sockets.ANY}]
    owners = _owners(frozenset(each.inode for each in matching))
    return {port: tuple(_listener(each, owners) for each in matching if each.port == port) for port in ports}


def listening(text: str) -> Iterator[Listening]:
    """Yield the listening sockets of the kernel's socket table."""
    for each in sockets.parse(text):
        if each.state == sockets.LISTEN:
            yield Listening(*each.local, each.user_id, each.inode)


def _owners(inodes: frozenset[str]) -> Mapping[str, int]:
    """Return the process ID for each socket inode. Processes that cannot be inspected are left out."""
    found: dict[str, int] = {}
    for process in PROC.iterdir():
        if not process.name.isdecimal():
            continue
        for inode in inodes.intersection(sockets.inodes_of(process)):
            found.setdefault(inode, int(process.name))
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
    with durable_files.refusing(f"reading the limits of process {pid}"):
        match = FILES.search((PROC / str(pid) / "limits").read_text())
    if match is None:
        raise Refused(f"the limits of process {pid} do not list open files", UnknownReason.MALFORMED)
    return 1 << 30 if match[1] == "unlimited" else int(match[1])
