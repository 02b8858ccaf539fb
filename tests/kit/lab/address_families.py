"""Checks that a lab's members and agents use only one address family."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from agent.model.addresses import Family, family_in
from lab.client import Instance, Lab
from lab.machines.processes import marked
from tests.kit.lab.harness import agent_status, member_list, wait_until, wait_whole
from tests.kit.lab.whole_life import PATIENCE_S, live_a_whole_life


def live_at(lab: Lab, family: Family) -> None:
    """Run a whole life. The first members and the last must use this address family."""
    wait_whole(lab, 3, PATIENCE_S)
    everything_is_at(lab, family)
    live_a_whole_life(lab)
    everything_is_at(lab, family)


def everything_is_at(lab: Lab, family: Family) -> None:
    """Assert that all members' URLs and all agents' own addresses are of this family."""
    urls = [url for each in member_list(lab) or () for url in (*each.peer_urls, *each.client_urls)]
    assert len(urls) == 6
    assert {family_in(url) for url in urls} == {family}
    for each in lab.instances():
        said = wait_until(lambda each=each: agent_status(each), PATIENCE_S, "the agent's status")  # type: ignore[misc]
        assert said is not None
        assert said["observation"]["me"]["private_ip"] == each.address


IPV4_ROW = re.compile(r"\s*\d+: ([0-9A-F]{8}):[0-9A-F]{4} ([0-9A-F]{8}):[0-9A-F]{4} .*")
LOOPBACK, ANY = "0100007F", "00000000"


def ipv4_connections(instance: Instance) -> list[str]:
    """Return the instance's IPv4 sockets, except those on 127.0.0.1."""
    found = []
    for process in marked([instance.id]):
        inodes = set(_sockets(process.pid))
        with suppress(OSError):
            rows = Path(f"/proc/{process.pid}/net/tcp").read_text().splitlines()
            own = [(row, IPV4_ROW.fullmatch(row)) for row in rows if row.split()[9] in inodes]
            found += [row for row, at in own if at is not None and not {*at.groups()} <= {LOOPBACK, ANY}]
    return found


def _sockets(pid: int) -> Iterator[str]:
    with suppress(OSError):
        for each in os.scandir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                yield Path(each.path).readlink().name.removeprefix("socket:[").removesuffix("]")
