"""Runs etcd as a child process that outlives the agent and is found again by the next agent.

It is used if `etcd.supervisor` is "process". Without systemd, a file lock shows whether the local etcd is alive. The
agent takes the lock, starts etcd with a copy of its descriptor, and closes its own copy. The kernel releases the lock
when the last copy is closed, which is when etcd exits. Therefore:

- An agent that is killed right after the fork cannot leave an etcd that the next agent misses.
- A reused process ID is never mistaken for etcd. The ID in the lock file is only a hint. A process counts as etcd only
  if it has the lock file open, and has `ETCD_DATA_DIR` in its environment.
- A second etcd cannot start on the same data directory.
"""

import errno
import fcntl
import os
import select
import shutil
import signal
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

from agent.interfaces import Clock
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import EtcdProcess, EtcdRunning, EtcdStopped
from agent.model.known import UnknownReason
from agent.model.limits import DOCUMENT
from agent.system import bounded_reads, durable_files, linux

INHERITED = ("PATH", "HOME", "TMPDIR", "TZ", "GODEBUG", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GOTRACEBACK")
"""The variables that etcd inherits from the agent. They exclude AWS credentials and `ETCD_…`."""

LOCK_TIMEOUT = timedelta(seconds=1)
"""How long a start waits for the lock. The command `plan`, or another agent, may hold it briefly in `_is_held`."""

HOLDER_TIMEOUT = timedelta(milliseconds=500)
"""The time to wait for a starting or exiting process, which holds the lock but cannot be identified."""

NO_WAIT = timedelta(0)

AFTER_SIGKILL = timedelta(seconds=10)
"""How long a stop waits for the exit after SIGKILL."""


class ProcessSupervisor:
    """`agent.host.supervisor.Supervisor` without systemd. etcd's output is appended to `log` (see `etcd_log`)."""

    def __init__(self, binary: str, data_root: Path, log: Path, clock: Clock) -> None:
        self._binary = binary
        self._root = data_root
        self._lock = data_root / "etcd.lock"
        self._log = log
        self._clock = clock

        self._child: subprocess.Popen[bytes] | None = None  # the last etcd that this agent started
        self._known_pid: int | None = None  # of the etcd that held the lock when last seen; None: the lock was free
        # An etcd that an earlier agent started. It is kept only for its exit code, and unused once there is a `_child`.
        self._earlier_etcd: linux.WatchedProcess | None = None

    # ---- state -----------------------------------------------------------------------------------------------------

    def why_cannot_start(self) -> str:
        """Return "": the agent starts etcd itself, so no other program can refuse that."""
        return ""

    def state(self) -> EtcdProcess:
        """Return whether etcd runs, judged by its lock. Raise Unavailable if the lock's holder cannot be found."""
        pause = timedelta(milliseconds=20)
        with durable_files.refusing(f"looking for the process that holds {self._lock}"):
            for _ in range(HOLDER_TIMEOUT // pause):
                held = self._is_held()
                # A free lock means that etcd has exited, so its exit code is worth a short wait. While the lock is
                # held, the code is not used, and the call only keeps an exited child from staying a zombie.
                exit_code = self._reap(NO_WAIT if held else HOLDER_TIMEOUT)
                if not held:
                    self._known_pid = None
                    return EtcdStopped(exit_code)

                # A process that is just starting or exiting holds the lock without looking like etcd. Then try again.
                pid = self._holder()
                if pid is not None:
                    return EtcdRunning(pid)
                self._clock.sleep(pause)

        message = f"{self._lock} is held by a process that cannot be found: does it run as another user?"
        raise Unavailable(UnknownReason.FAILED, message)

    def _is_held(self) -> bool:
        """Return whether etcd holds the lock, or an agent that is just starting etcd.

        Those hold it exclusively. This test takes only a shared lock, so two tests at once do not see each other.
        """
        try:
            descriptor = os.open(self._lock, os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            return False
        try:
            return not _try_lock(descriptor, fcntl.LOCK_SH)
        finally:
            os.close(descriptor)

    def _reap(self, timeout: timedelta) -> int | None:
        """Return the exit code of this agent's last etcd, or else of an earlier agent's.

        None means that etcd still runs, or that its exit code is not known. The code 0 does not prove that etcd was
        asked to stop: it also exits with 0 after its removal from the cluster.

        Linux releases a process's lock slightly before it notifies the parent. `timeout` is the time to wait for that.
        """
        if self._child is not None:
            with suppress(subprocess.TimeoutExpired):
                return self._child.wait(timeout.total_seconds())
        elif self._earlier_etcd is not None:
            with suppress(OSError):
                return self._earlier_etcd.exit_code()
        return None

    def _holder(self) -> int | None:
        """Return the process ID of the etcd that holds the lock, or None if no process looks like it."""
        lock = self._lock.stat()
        for pid in self._candidates():
            if _is_local_etcd(pid, lock):
                # `_spawn` sets `_known_pid`, so any other ID is of an etcd that this agent has not started. Only a
                # parent can wait for a process, so watch it through a pidfd to learn its exit code later.
                if pid != self._known_pid:
                    with suppress(OSError):
                        self._earlier_etcd = linux.WatchedProcess(pid)
                self._known_pid = pid
                return pid
        return None

    def _candidates(self) -> Iterator[int]:
        """Yield the process IDs that may be etcd's, the likeliest first: the known one, the lock file's, then all."""
        if self._known_pid is not None:
            yield self._known_pid
        with suppress(OSError, ValueError):
            yield int(bounded_reads.file(self._lock, DOCUMENT))
        yield from sorted((int(path.name) for path in Path("/proc").iterdir() if path.name.isdecimal()), reverse=True)

    # ---- start -----------------------------------------------------------------------------------------------------

    def start(self, environment: Mapping[str, str]) -> None:
        """Start etcd with these variables, and return once its process exists. Raise Refused if one runs already."""
        binary = shutil.which(self._binary)
        if binary is None:
            raise Refused(
                f"there is no etcd to run: {self._binary!r} is not on PATH or not executable; set etcd.binary"
            )
        with durable_files.refusing(f"starting {binary}"):
            descriptor = os.open(self._lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                self._acquire_lock(descriptor)
                self._spawn(binary, environment, descriptor)
            finally:
                os.close(descriptor)  # the child has its own descriptor

    def _acquire_lock(self, descriptor: int) -> None:
        pause = timedelta(milliseconds=50)
        for _ in range(LOCK_TIMEOUT // pause):
            if _try_lock(descriptor, fcntl.LOCK_EX):
                return
            self._clock.sleep(pause)
        raise Refused(f"an etcd runs on {self._root} already (it holds {self._lock})", UnknownReason.FAILED)

    def _spawn(self, binary: str, environment: Mapping[str, str], lock: int) -> None:
        """Start etcd in its own session. It inherits the lock, and its PID is written to the lock file."""
        self._reap(HOLDER_TIMEOUT)  # collect the previous child before `_child` is replaced, so that it is no zombie
        inherited = {name: os.environ[name] for name in INHERITED if name in os.environ}
        with self._log.open("ab") as log:
            self._child = subprocess.Popen(
                [binary],
                env=inherited | dict(environment),
                cwd=self._root,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                pass_fds=(lock,),
            )

        self._known_pid = self._child.pid
        with suppress(OSError):  # the ID is only a hint, and etcd runs already, so the start must not fail here
            os.ftruncate(lock, 0)
            os.pwrite(lock, f"{self._child.pid}\n".encode(), 0)

    # ---- stop ------------------------------------------------------------------------------------------------------

    def stop(self, timeout: timedelta) -> None:
        """Stop etcd with SIGTERM, and with SIGKILL after `timeout`. Return once it has exited and the lock is free.

        The caller should allow at least 30 s, because etcd first transfers its leadership and closes its log.
        """
        state = self.state()
        if isinstance(state, EtcdStopped):
            return

        if not self._terminate(state.pid, timeout):
            raise Unavailable(UnknownReason.TIMEOUT, f"etcd (process {state.pid}) did not end, not even after SIGKILL")

        self._reap(NO_WAIT)
        if self._is_held():
            message = f"etcd (process {state.pid}) ended, but another process still holds {self._lock}"
            raise Unavailable(UnknownReason.FAILED, message)

    def _terminate(self, pid: int, timeout: timedelta) -> bool:
        """Stop the process and return whether it exited. A pidfd guards against reuse of the process ID."""
        try:
            process = linux.open_process(pid)
        except ProcessLookupError:
            return True

        # The pidfd stays with one process. So check that this process is etcd after the pidfd is open, and not before.
        try:
            if not _is_local_etcd(pid, self._lock.stat()):
                return True  # etcd has exited, and its process ID was reused
            has_exited = _signal_and_wait(process, signal.SIGTERM, timeout)
            return has_exited or _signal_and_wait(process, signal.SIGKILL, AFTER_SIGKILL)
        finally:
            os.close(process)


def _try_lock(descriptor: int, kind: int) -> bool:
    """Try to take the lock without blocking. It is released when the last copy of the descriptor is closed."""
    try:
        fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
    except OSError as error:
        if error.errno in (errno.EWOULDBLOCK, errno.EACCES):
            return False
        raise
    return True


def _is_local_etcd(pid: int, lock: os.stat_result) -> bool:
    """Return whether the process has etcd's environment and has this lock file open.

    The open file alone is not enough: an agent also opens it, to test or take the lock. Return False if the process's
    entries in /proc cannot be read, as with another user's process.
    """
    with suppress(OSError):
        return b"ETCD_DATA_DIR=" in Path(f"/proc/{pid}/environ").read_bytes() and _has_open(pid, lock)
    return False


def _has_open(pid: int, file: os.stat_result) -> bool:
    with suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):
                opened = descriptor.stat()
                if (opened.st_dev, opened.st_ino) == (file.st_dev, file.st_ino):
                    return True
    return False


def _signal_and_wait(process: int, number: int, timeout: timedelta) -> bool:
    """Send the signal to the process of this pidfd, wait, and return whether it exited."""
    try:
        linux.send_signal(process, number)
    except ProcessLookupError:
        return True
    except PermissionError as error:
        raise durable_files.refused("stopping etcd", error) from error

    poll = select.poll()
    poll.register(process, select.POLLIN)
    return bool(poll.poll(max(1, int(timeout.total_seconds() * 1000))))
