"""Runs a temporary etcd on a copied or restored directory, never on a member's data.

There are two kinds:

- `scratch_etcd` starts a cluster of one member that serves clients on loopback. A restore test uses it.
- `follower` starts a member that serves no client, and only applies the raft entries that it is sent. A replay uses it.

For both:

- The ports are free ones that no client knows. etcd inherits neither AWS credentials nor `ETCD_…` variables.
- The peer port accepts any raft entry without a login, so other users must not reach it. It is therefore a Unix socket
  in the data directory's parent folder, which the caller must keep private.
- etcd exits at the end of the `with` block, or with the agent.
"""

import http.client
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from datetime import timedelta
from http import HTTPStatus
from pathlib import Path
from time import perf_counter

from agent.etcd.client import Deadlines, EtcdClient
from agent.host.etcd_exit import MESSAGE_CHARACTERS, end_of_output, exit_error, last_words
from agent.host.etcd_launch import variable
from agent.host.supervisor_process import INHERITED
from agent.model.addresses import url_of
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.system import durable_files
from agent.system.child_process import attached

LOOPBACK = "127.0.0.1"
NO_PEER = url_of("http", LOOPBACK, 2380)
"""The peer URL that etcd advertises. Nothing connects to it, because a member never dials itself."""
NO_QUOTA = "-1"
"""A copy must not raise the alarm NOSPACE, whatever its size."""

# How long a stop waits for the exit.
AFTER_SIGTERM = timedelta(seconds=30)
AFTER_SIGKILL = timedelta(seconds=10)

# A wait polls after a tenth of the time that it has taken so far, within these limits.
SHORTEST_POLL_SECONDS = 0.001
LONGEST_POLL_SECONDS = 0.05

MESSAGE_SECONDS = 10.0
"""The timeout for delivering one raft message."""
# The timeouts of each read that tests whether etcd serves yet.
PROBE_DEADLINES = Deadlines(status=timedelta(seconds=1), read=timedelta(seconds=1), change=timedelta(seconds=1))
AUTHENTICATION_ERRORS = ("user name is empty", "permission denied")
"""etcd rejects a read with these only after the read has passed the quorum, so they prove that it serves."""


@contextmanager
def scratch_etcd(
    binary: str | Path,
    data_dir: Path,
    name: str,
    *,
    deadline: timedelta | None = None,
    extra: tuple[tuple[str, str], ...] = (),
) -> Iterator[ClientUrl]:
    """Start etcd and yield its URL once it serves linearizable reads. Stop it with SIGTERM, which flushes its files.

    `name` is the member's name. `extra` holds flag names without leading dashes, and their values; they override those
    of `_environment`. The log is written beside the data directory. The thread that enters the block must also leave
    it, because etcd is killed when that thread ends (`attached`).

    If etcd exits before it serves, raise Refused or Unavailable, as `exit_error` chooses. Raise Unavailable if it does
    not serve within `deadline` (by default `timeout_for`). Also raise Unavailable if it exits before the block ends, or
    does not stop cleanly: its files may be incomplete then.
    """
    deadline = deadline or timeout_for(data_dir)
    with _started(binary, data_dir, name, extra) as (process, port, _):
        endpoint = ClientUrl(url_of("http", LOOPBACK, port))
        with closing(EtcdClient(deadlines=PROBE_DEADLINES)) as client:
            _wait_until(lambda: _serves(client, endpoint), "serve", process, data_dir, deadline)
        yield endpoint
        if not _stop_cleanly(process):
            last = last_words(end_of_output(_log_of(data_dir)))
            raise Unavailable(
                UnknownReason.OURS, f"etcd exited ({process.returncode}) without closing its files: {last}"
            )


@dataclass(frozen=True, slots=True)
class Follower:
    """A running etcd that applies what it is sent, and never serves. Its methods raise as `scratch_etcd` does."""

    process: subprocess.Popen[bytes]
    data_dir: Path
    peer_socket: Path
    deadline: timedelta  # how long each `send` or `wait_until` may take

    def send(self, message: bytes, headers: Mapping[str, str]) -> None:
        """Deliver a raft message, as soon as etcd listens. Raft ignores one that arrives twice."""
        self.wait_until(lambda: self._accepts(message, headers))

    def wait_until(self, is_done: Callable[[], bool]) -> None:
        _wait_until(is_done, "apply its log", self.process, self.data_dir, self.deadline)

    def _accepts(self, message: bytes, headers: Mapping[str, str]) -> bool:
        """Send the message once. Return False if etcd does not listen or answer yet, and raise if it rejects it."""
        # The connection gets a Unix socket in place of its own, so `LOOPBACK` is only the name of the host.
        with closing(http.client.HTTPConnection(LOOPBACK)) as connection:
            try:
                connection.sock = socket.socket(socket.AF_UNIX)
                connection.sock.settimeout(MESSAGE_SECONDS)
                _connect(connection.sock, self.peer_socket)
                connection.request("POST", "/raft", message, dict(headers))
                answer = connection.getresponse()
                why = last_words(answer.read(MESSAGE_CHARACTERS))
            except OSError, http.client.HTTPException:
                return False
        if answer.status != HTTPStatus.NO_CONTENT:
            raise Unavailable(UnknownReason.OURS, f"the temporary etcd rejects raft entries ({answer.status}): {why}")

        return True


def _connect(client: socket.socket, path: Path) -> None:
    """Connect through the open folder, because a socket's whole path may have only 107 bytes."""
    folder = os.open(path.parent, os.O_PATH)
    try:
        client.connect(f"/proc/self/fd/{folder}/{path.name}")
    finally:
        os.close(folder)


@contextmanager
def follower(
    binary: str | Path, data_dir: Path, name: str, extra: tuple[tuple[str, str], ...], deadline: timedelta
) -> Iterator[Follower]:
    """Start an etcd without a client port, and yield it at once, even if it does not listen yet.

    Its data directory must list a second voter that does not exist. Only that keeps it from becoming the leader, which
    would let leases expire and so change the data.

    At the end of the block etcd is killed, and writes nothing more. So the caller must first wait until the database
    has all that it needs.
    """
    flags = (*extra, ("listen-client-urls", "unix://client:0"))  # a socket file in the private folder, and no port
    with _started(binary, data_dir, name, flags) as (process, _, peer_socket):
        try:
            yield Follower(process, data_dir, peer_socket, deadline)
        finally:
            process.kill()


@contextmanager
def _started(
    binary: str | Path, data_dir: Path, name: str, extra: tuple[tuple[str, str], ...]
) -> Iterator[tuple[subprocess.Popen[bytes], int, Path]]:
    """Start etcd on free ports, and at once yield its process, client port and peer socket. Stop it afterwards."""
    program = find_on_path(binary)
    client_port, metrics_port = _free_ports(2)

    # etcd wants a host and a port even for a Unix socket, and makes them its file name. Any unique number will do.
    peer_socket = data_dir.with_name(f"peer:{client_port}")
    extra_variables = {variable(flag): value for flag, value in extra}
    environment = _environment(data_dir, name, client_port, metrics_port, peer_socket) | extra_variables
    with durable_files.refusing(f"starting {program} on {data_dir}"), _log_of(data_dir).open("wb") as output:
        process = subprocess.Popen(
            attached([program]),
            env=inherited_environment() | environment,
            cwd=data_dir.parent,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )

    try:
        yield process, client_port, peer_socket
    finally:
        _stop(process)
        with suppress(OSError):
            peer_socket.unlink()


def _log_of(data_dir: Path) -> Path:
    return data_dir.with_name(f"{data_dir.name}.log")


def find_on_path(binary: str | Path) -> str:
    path = shutil.which(binary)
    if path is None:
        raise Refused(f"there is no {binary}: it is not on PATH or not executable", UnknownReason.OURS)
    return path


def inherited_environment() -> dict[str, str]:
    """Return the variables that a child process inherits. They exclude AWS credentials and `ETCD_…`."""
    return {name: os.environ[name] for name in INHERITED if name in os.environ}


def timeout_for(data: Path, more_bytes: int = 0) -> timedelta:
    """Return the timeout for a start or a restore on this file or folder: one minute, plus one minute per GB.

    A start was measured at up to 14 s per GB. `more_bytes` will be added to the data, such as a replay's entries.
    """
    with durable_files.refusing(f"reading {data}"):
        files = [data] if data.is_file() else [path for path in data.rglob("*") if path.is_file()]
        size_bytes = more_bytes + sum(path.stat().st_size for path in files)
    return timedelta(seconds=60 + 60 * size_bytes / 1e9)


def _free_ports(count: int) -> list[int]:
    """Return ports that are free now. The kernel picks them, and is unlikely to hand them out again soon."""
    probes = [socket.create_server((LOOPBACK, 0)) for _ in range(count)]
    try:
        return [probe.getsockname()[1] for probe in probes]
    finally:
        for probe in probes:
            probe.close()


def _environment(data_dir: Path, name: str, client_port: int, metrics_port: int, peer_socket: Path) -> dict[str, str]:
    """Return an environment with only loopback URLs, no automatic compaction, and no quota."""
    client = url_of("http", LOOPBACK, client_port)
    metrics = url_of("http", LOOPBACK, metrics_port)
    return {
        "ETCD_NAME": name,
        "ETCD_DATA_DIR": str(data_dir),
        "ETCD_LISTEN_CLIENT_URLS": client,
        "ETCD_ADVERTISE_CLIENT_URLS": client,
        "ETCD_LISTEN_PEER_URLS": f"unix://{peer_socket.name}",
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": NO_PEER,
        "ETCD_INITIAL_CLUSTER": f"{name}={NO_PEER}",
        "ETCD_LISTEN_METRICS_URLS": metrics,
        "ETCD_QUOTA_BACKEND_BYTES": NO_QUOTA,
        "ETCD_LOGGER": "zap",  # not the default on 3.4; the only logger of later versions
    }


def _wait_until(
    is_done: Callable[[], bool], goal: str, process: subprocess.Popen[bytes], data_dir: Path, deadline: timedelta
) -> None:
    """Poll until `is_done`. Raise `exit_error` if etcd exits, and Unavailable, naming `goal`, at the deadline."""
    seconds = deadline.total_seconds()
    log = _log_of(data_dir)
    began = perf_counter()
    while not is_done():
        waited = perf_counter() - began
        if _wait_for_exit(process, min(max(waited / 10, SHORTEST_POLL_SECONDS), LONGEST_POLL_SECONDS)):
            raise exit_error("etcd exited", process.returncode, end_of_output(log))
        if perf_counter() - began > seconds:
            detail = f"etcd on {data_dir.name} did not {goal} within {seconds:.0f} s"
            raise Unavailable(UnknownReason.TIMEOUT, f"{detail}: {last_words(end_of_output(log))}")


def _serves(client: EtcdClient, endpoint: ClientUrl) -> bool:
    """Return whether etcd answers a linearizable read, even if only to reject the client."""
    try:
        client.membership(endpoint)  # it begins with a linearizable read
    except (Unavailable, Refused) as trouble:
        return any(text in str(trouble) for text in AUTHENTICATION_ERRORS)
    return True


def _stop_cleanly(process: subprocess.Popen[bytes]) -> bool:
    """Stop etcd, and return whether it ran until SIGTERM and exited cleanly. Only then is its database complete."""
    if process.poll() is not None:
        return False
    process.terminate()
    # A return code of `-SIGTERM` means that the process ended by that signal, which is the stop that was asked for.
    return _wait_for_exit(process, AFTER_SIGTERM.total_seconds()) and process.returncode in (0, -signal.SIGTERM)


def _stop(process: subprocess.Popen[bytes]) -> None:
    """Stop etcd, with SIGKILL if needed. Popen tracks its own child, so it never signals a reused process ID."""
    process.terminate()
    if not _wait_for_exit(process, AFTER_SIGTERM.total_seconds()):
        process.kill()
        _wait_for_exit(process, AFTER_SIGKILL.total_seconds())


def _wait_for_exit(process: subprocess.Popen[bytes], seconds: float) -> bool:
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        return False
    return True
