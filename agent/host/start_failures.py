"""What would keep any etcd from running on this instance, whatever its data is. Looked for while none runs.

Only what was seen is named: an error that says nothing of the kind (no permission, an address that is not here) leaves
as `Refused`, which is ignorance to whoever asks.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Sequence
from pathlib import Path
from time import perf_counter
from urllib.parse import urlsplit

from agent.host.etcd_launch import EtcdSettings
from agent.host.etcd_trial import try_flags
from agent.model.disk import StartFailure, StartFailureKind
from agent.model.etcd_flags import Effect
from agent.model.faults import Refused, Unavailable
from agent.model.ids import PeerUrl
from agent.model.known import Unknown
from agent.system import durable

LEAST_FREE_BYTES = 96 << 20
"""etcd allocates its write-ahead log in segments of 64 MB ahead of time, and needs some for its database."""

TRIAL_AGAIN_SECONDS = 60
"""After a trial that found an obstacle, or failed."""

FULL = frozenset({errno.ENOSPC, errno.EDQUOT})
FAILING = frozenset({errno.EIO, errno.EROFS, errno.ENXIO, errno.ENODEV})


def obstacle(root: Path, address: str, ports: Sequence[int], etcd_version: Callable[[], str]) -> StartFailure | None:
    """The first that is found: no etcd, a disk that takes nothing, a port that is somebody else's."""
    try:
        etcd_version()
    except Refused as refused:
        return StartFailure(StartFailureKind.BINARY, str(refused))
    return _of_the_disk(root) or _of_the_ports(address, ports)


class FlagTrials:
    """Finds flags that keep etcd from starting. A trial starts an etcd, so its result is kept."""

    def __init__(self, binary: str, settings: EtcdSettings) -> None:
        self._binary = binary
        self._settings = settings
        self._tried: tuple[str, bool, bool] | None = None
        self._found: StartFailure | Unknown | None = None
        self._at = 0.0

    def forget(self) -> None:
        """At each start of etcd: a file that a flag names may have changed."""
        self._tried = None

    def obstacle(self, version: str, *, has_failed: bool, has_data: bool = True) -> StartFailure | None:
        """A file that the trial cannot open may be open to etcd's own unit.

        So it counts only after the real etcd has failed, and only to keep data from being blamed.
        """
        stale = self._found is not None and perf_counter() - self._at >= TRIAL_AGAIN_SECONDS
        if stale or self._tried != (version, has_failed, has_data):
            self._found = self._try(version, has_failed=has_failed, has_data=has_data)
            self._tried, self._at = (version, has_failed, has_data), perf_counter()
        if isinstance(self._found, Unknown):
            raise Unavailable(self._found.why, self._found.detail)
        return self._found

    def _try(self, version: str, *, has_failed: bool, has_data: bool) -> StartFailure | Unknown | None:
        fatal = (Effect.REFUSED, Effect.NO_ACCESS) if has_failed and has_data else (Effect.REFUSED,)
        tls = self._settings.tls if has_failed else None
        try:
            verdicts = try_flags(self._binary, version, dict(self._settings.extra), tls)
        except (Unavailable, Refused) as trouble:
            return trouble.unknown
        said = "; ".join(str(each) for each in verdicts if each.effect in fatal)
        return StartFailure(StartFailureKind.FLAGS, f"the settings do not fit: {said}") if said else None


def _of_the_disk(root: Path) -> StartFailure | None:
    """By writing a little, as durably as etcd does."""
    doing, probe = f"writing to {root}", root / ".probe"
    try:
        probe.write_bytes(bytes(4096))
        durable.sync_any(probe)
        probe.unlink(missing_ok=True)  # `plan` may look at the same time
        found = os.statvfs(root)
    except OSError as error:
        why = f"{doing}: {durable.explained(error)}"
        if error.errno in FULL:
            return StartFailure(StartFailureKind.FULL, why)
        if error.errno in FAILING:
            return StartFailure(StartFailureKind.DISK, why)
        raise durable.refused(doing, error) from error
    free = found.f_bavail * found.f_frsize
    if free < LEAST_FREE_BYTES:
        return StartFailure(
            StartFailureKind.FULL, f"{root}: only {free >> 20} MiB are free, and etcd's log grows by 64 MB"
        )
    return None


def _of_the_ports(address: str, ports: Sequence[int]) -> StartFailure | None:
    taken = [str(port) for port in ports if _is_taken(address, port)]
    if not taken:
        return None
    return StartFailure(StartFailureKind.PORT, f"something else listens on {address} port {', '.join(taken)}")


def is_in_use(address: str, url: PeerUrl, own: Sequence[int]) -> bool:
    """Whether an etcd could not listen there: by another of its own ports, or by somebody else's."""
    port = urlsplit(url).port
    return port is None or port in own or _is_taken(address, port)


def _is_taken(address: str, port: int) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as mine:
        mine.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # whoever only just closed it does not count
        try:
            mine.bind((address, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
            raise durable.refused(f"listening on {address} port {port}", error) from error
    return False
