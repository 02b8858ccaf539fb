"""The interface for running etcd, implemented by `supervisor_process` and `supervisor_systemd`."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Protocol

from agent.model.host.disk import EtcdProcess


class Supervisor(Protocol):
    """A supervisor that runs at most one etcd on the data directory, across restarts and crashes of the agent."""

    def state(self) -> EtcdProcess:
        """Return the state of the process. An unknown state raises Unavailable and is never reported as stopped."""
        ...

    def why_cannot_start(self) -> str:
        """Return why the next `start` would certainly fail, with the remedy, or "". It goes by the last `state`."""
        ...

    def start(self, environment: Mapping[str, str]) -> None:
        """Start etcd and return once the process runs, even if it does not serve yet. Refused if one is running."""
        ...

    def stop(self, timeout: timedelta) -> None:
        """Send SIGTERM, then SIGKILL after `timeout`, and wait for etcd to exit."""
        ...
