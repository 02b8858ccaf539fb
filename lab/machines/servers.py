"""Servers: machines outside the group, at addresses that EC2 does not know. Each runs one etcd and no agent.

They hold the members that `adopt` takes over and that `release` hands over to. Only `start` restarts their etcd.
The caller holds the cloud's lock.
"""

import secrets
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab.machines import processes
from lab.machines.machine import own_group
from lab.machines.network import Firewall
from lab.spec import LabError

LOG = "etcd.log"


@dataclass
class _Server:
    address: str
    folder: Path
    command: Sequence[str] = ()
    etcd: subprocess.Popen[bytes] | None = None

    @property
    def is_running(self) -> bool:
        return self.etcd is not None and self.etcd.poll() is None

    def start(self) -> None:
        if self.is_running or not self.command:
            raise LabError(f"etcd {'already runs' if self.command else 'was never started'} at {self.address}")
        with (self.folder / LOG).open("ab") as log:
            try:
                self.etcd = subprocess.Popen(
                    self.command,
                    cwd=self.folder,
                    env={processes.MARK: self.folder.name},
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=subprocess.STDOUT,
                    start_new_session=True,
                    **own_group(self.address),
                )
            except OSError as error:
                raise LabError(f"cannot run {self.command[0]}: {error.strerror}") from None

    def kill(self) -> None:
        if self.etcd is not None:
            self.etcd.kill()
            self.etcd.wait()


class Servers:
    """All servers of a lab, by name."""

    def __init__(self, machines: Path, firewall: Firewall) -> None:
        self._machines = machines
        self._firewall = firewall
        self._servers: dict[str, _Server] = {}

    def add(self, name: str, address: str) -> None:
        """Add a server. Its folder's name marks its process, so it is unique among all labs."""
        if name in self._servers:
            raise LabError(f"there is a server {name} already")
        folder = self._machines / f"server-{secrets.token_hex(8)}"
        folder.mkdir(parents=True)
        self._firewall.admit(address)
        self._servers[name] = _Server(address, folder)

    def act(self, name: str, verb: str, command: Sequence[str] = ()) -> None:
        """Apply a verb to one server. `start` without a command repeats the last one."""
        if name not in self._servers:
            raise LabError(f"no server {name}; there are: {', '.join(self._servers) or 'none'}")
        server = self._servers[name]
        server.command = command or server.command
        actions: dict[str, Callable[[], None]] = {
            "start": server.start,
            "kill-etcd": server.kill,
            "isolate": lambda: self._firewall.isolate(server.address),
            "heal": lambda: self._firewall.heal(server.address),
        }
        if verb not in actions:
            raise LabError(f"{name} is not an instance and has no agent: only {', '.join(actions)} apply to it")
        actions[verb]()

    def cut(self, *, outbound: bool, inbound: bool) -> None:
        """Drop the connections that the servers open to the instances, those in the other direction, both or none."""
        self._firewall.cut([each.address for each in self._servers.values()], outbound=outbound, inbound=inbound)

    def describe(self) -> list[dict[str, Any]]:
        """Return the fields of each `client.Server`."""
        return [
            {
                "name": name,
                "address": each.address,
                "folder": str(each.folder),
                "running": each.is_running,
                "exit_code": each.etcd and each.etcd.returncode,
                "isolated": self._firewall.is_isolated(each.address),
            }
            for name, each in self._servers.items()
        ]

    def close(self) -> None:
        for each in self._servers.values():
            each.kill()
