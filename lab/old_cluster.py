"""A cluster of static members on a lab's servers, for `adopt` to take over."""

import shutil
from collections.abc import Sequence
from itertools import cycle

from agent.model.addresses import url_of
from lab.client import Lab, Server
from lab.machines.machine import ETCD_PORT, PEER_PORT
from lab.spec import ZONES

HOLD = "adopt"
"""The value of the hold's tag that keeps a group from forming a cluster of its own."""


def names(size: int) -> list[str]:
    return [f"old-{number + 1}" for number in range(size)]


def start(lab: Lab, named: Sequence[str], etcd: str, scheme: str = "http", flags: Sequence[str] = ()) -> list[Server]:
    """Start one member for each name, spread over the zones. `flags` are added to each command."""
    servers = [lab.add_server(name, zone) for name, zone in zip(named, cycle(ZONES))]
    peers = {server.name: url_of(scheme, server.address, PEER_PORT) for server in servers}
    for each in servers:
        clients = url_of(scheme, each.address, ETCD_PORT)
        own = {
            "name": each.name,
            "data-dir": "data",
            "listen-client-urls": clients,
            "advertise-client-urls": clients,
            "listen-peer-urls": peers[each.name],
            "initial-advertise-peer-urls": peers[each.name],
            "initial-cluster": ",".join(f"{name}={url}" for name, url in peers.items()),
            "auto-compaction-retention": "1h",  # as the group's default, so that `adopt` needs no choice
        }
        command = [shutil.which(etcd) or etcd, *(f"--{flag}={value}" for flag, value in own.items()), *flags]
        lab.on_server(each.name, "start", command)
    return servers
