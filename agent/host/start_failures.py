"""Finds causes that would keep etcd from starting on this instance, whatever its data.

An etcd that keeps exiting may have damaged data, or its instance may be at fault. These tests tell the two apart, so
that good data is not blamed. They also run before a planned restart, to see whether etcd would come back.
`find_failure` tests the binary, the disk and the ports. `FlagTrials` tests the operator's flags and the TLS files.

Only a cause that was observed is returned as a `StartFailure`. Any other error, such as a missing permission or an
address that is not local, raises `Refused`. The caller then has an unknown fact, and does not take the instance for
healthy.
"""

import errno
import os
import socket
from collections.abc import Callable, Sequence
from pathlib import Path
from time import perf_counter
from urllib.parse import urlsplit

from agent.etcd.files.data_directory import written_by_etcd
from agent.host.etcd_launch import EtcdSettings
from agent.host.etcd_trial import try_flags
from agent.model.etcd.flags import Effect
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import MIN_FREE_BYTES, StartFailure, StartFailureKind
from agent.model.ids import PeerUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.units import size
from agent.system import durable_files

TRIAL_RETRY_SECONDS = 60
"""The time before a trial is repeated if it failed or found a bad flag."""

# The errors of a write that prove a full disk, and those that prove a failing one.
FULL = frozenset({errno.ENOSPC, errno.EDQUOT})
FAILING = frozenset({errno.EIO, errno.EROFS, errno.ENXIO, errno.ENODEV})


def find_failure(
    root: Path, address: str, ports: Sequence[int], etcd_version: Callable[[], str]
) -> StartFailure | None:
    """Return the first cause found: a missing binary, a full or failing disk, or a port in use. None: there is none.

    `root` is the data root, and must exist. `ports` must be free at `address`, so the caller leaves out those that its
    running etcd holds. `etcd_version` runs the binary, and is called only to see whether that works.
    """
    try:
        etcd_version()
    except Refused as refused:
        return StartFailure(StartFailureKind.BINARY, str(refused))

    failure = _disk_failure(root) or _port_failure(address, ports)
    # Missing access has no `StartFailureKind`, so it raises. It is tested last, so that it cannot hide a known cause.
    if failure is None:
        _require_access(root / "data")
    return failure


def _require_access(data: Path) -> None:
    """Raise Refused for the first of etcd's files that this user cannot read and write. etcd runs as the same user."""
    with durable_files.refusing(f"reading {data}"):
        for path in written_by_etcd(data):
            if not os.access(path, os.R_OK | os.W_OK) and path.exists():
                status = path.stat()
                has = f"its owner is {status.st_uid}, and its mode {status.st_mode & 0o777:04o}"
                raise Refused(
                    f"user {os.getuid()} needs permission to read and write {path}: {has}", UnknownReason.OURS
                )


class FlagTrials:
    """Tests whether the operator's flags or the TLS files keep etcd from starting.

    A *trial* starts a temporary etcd with those flags on an empty directory (`try_flags`). That is too slow to repeat
    in every round, so the last result is kept.
    """

    def __init__(self, binary: str, settings: EtcdSettings) -> None:
        self._binary = binary
        self._settings = settings

        # The last trial.
        self._arguments: tuple[str, bool, bool] | None = None  # what `failure` was called with; None: a trial is due
        self._result: StartFailure | Unknown | None = None  # None: it passed; Unknown: the trial itself failed
        self._tried_at = 0.0  # by `perf_counter`

    def forget(self) -> None:
        """Drop the cached result. Called at each start of etcd, because a file that a flag names may have changed."""
        self._arguments = None

    def failure(self, version: str, *, has_failed: bool, has_data: bool = True) -> StartFailure | None:
        """Return the failure that the flags cause, if any. Raise Unavailable if the trial could not tell.

        `version` is that of the installed etcd. `has_failed` says that the real etcd has exited with an error, and
        `has_data` that it had a member's data then. With these two, the trial looks for more causes (see `_try`).
        """
        # A trial that passed is reused until `forget`, or until the arguments change. Any other trial is also repeated
        # after `TRIAL_RETRY_SECONDS`, because its cause may have been fixed.
        arguments = (version, has_failed, has_data)
        is_stale = self._result is not None and perf_counter() - self._tried_at >= TRIAL_RETRY_SECONDS
        if is_stale or arguments != self._arguments:
            self._result = self._try(version, has_failed=has_failed, has_data=has_data)
            self._arguments = arguments
            self._tried_at = perf_counter()

        if isinstance(self._result, Unknown):
            raise Unavailable(self._result.why, self._result.detail)
        return self._result

    def _try(self, version: str, *, has_failed: bool, has_data: bool) -> StartFailure | Unknown | None:
        """Run a trial, and return the failure that it shows, None, or why it could not run."""
        # `REFUSED`: etcd rejects the flag, which is always a cause. `NO_ACCESS`: the trial cannot open a file that the
        # flag names. The real etcd runs in its own unit, and may well have access to that file. So `NO_ACCESS` counts
        # only if the real etcd has failed too, and has data that would otherwise be blamed. Without data it must not
        # count: a false cause would keep the instance from ever joining.
        fatal = (Effect.REFUSED, Effect.NO_ACCESS) if has_failed and has_data else (Effect.REFUSED,)
        tls = self._settings.tls if has_failed else None  # the TLS files are suspected only after a real failure
        try:
            verdicts = try_flags(self._binary, version, dict(self._settings.extra), tls)
        except (Unavailable, Refused) as trouble:
            return trouble.unknown

        problems = "; ".join(str(verdict) for verdict in verdicts if verdict.effect in fatal)
        return StartFailure(StartFailureKind.FLAGS, f"the settings do not fit: {problems}") if problems else None


def _disk_failure(root: Path) -> StartFailure | None:
    """Test the disk with a small synced write, and check its free space."""
    doing = f"writing to {root}"
    probe = root / ".probe"
    try:
        probe.write_bytes(bytes(4096))
        durable_files.sync_any(probe)
        probe.unlink(missing_ok=True)  # the command `plan` may run the same test at the same time
        filesystem = os.statvfs(root)
    except OSError as error:
        why = f"{doing}: {durable_files.explained(error)}"
        if error.errno in FULL:
            return StartFailure(StartFailureKind.FULL, why)
        if error.errno in FAILING:
            return StartFailure(StartFailureKind.DISK, why)
        raise durable_files.refused(doing, error) from error

    free = filesystem.f_bavail * filesystem.f_frsize
    if free < MIN_FREE_BYTES:
        return StartFailure(
            StartFailureKind.FULL, f"{root}: only {size(free)} are free, and etcd's log grows by 64 MiB"
        )

    return None


def _port_failure(address: str, ports: Sequence[int]) -> StartFailure | None:
    taken = [str(port) for port in ports if _is_taken(address, port)]
    if not taken:
        return None
    return StartFailure(StartFailureKind.PORT, f"something else listens on {address} port {', '.join(taken)}")


def is_in_use(address: str, url: PeerUrl, own: Sequence[int]) -> bool:
    """Return whether etcd could not listen on this peer URL's port. A URL without a port counts as in use.

    A member whose peer URL has changed also listens on its old one, but only if that cannot make its start fail.
    `own` are etcd's client and metrics ports, which are free now but which etcd is about to bind.
    """
    port = urlsplit(url).port
    return port is None or port in own or _is_taken(address, port)


def _is_taken(address: str, port: int) -> bool:
    """Return whether another process has bound this port. Raise Refused for any other error of the bind."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as probe_socket:
        probe_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # ignore connections in TIME_WAIT
        try:
            probe_socket.bind((address, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
            raise durable_files.refused(f"listening on {address} port {port}", error) from error
    return False
