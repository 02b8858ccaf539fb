"""Runs etcd as a systemd unit. The agent writes its environment file and calls `systemctl`.

- The unit must read `DATA_ROOT/etcd.env` (EnvironmentFile=).
- The unit must have Restart=no. Only the agent can tell whether a member may start again: a removed member must not,
  although it exits with 0.
- Every call has a timeout. The result of a start or stop is read back from systemd, never assumed.
- A call of `systemctl` starts a process, and costs more than a whole round. So `state` remembers a running etcd, and
  asks /proc whether that process still runs. `start` and `stop` always ask systemd.
"""

import os
import subprocess
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from agent.interfaces import Clock
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import EtcdProcess, EtcdRunning, EtcdStopped
from agent.model.known import UnknownReason
from agent.system import durable_files
from agent.system.programs import run_program

# The unit's properties that `systemctl show` is asked for. Those that begin with `ExecMain` describe etcd's last exit.
FILES = "EnvironmentFiles"  # one line per file, such as "/var/lib/etcd/etcd.env (ignore_errors=no)"
PROPERTIES = (
    *("LoadState", "ActiveState", "SubState", "MainPID", "ExecMainStatus", "ExecMainExitTimestampMonotonic"),
    *("ExecMainCode", "Result"),
    FILES,
)
BINARY = "AGENT_ETCD_BINARY"
"""The variable in the environment file that tells the unit which etcd to run."""

CALL_TIMEOUT = timedelta(seconds=10)  # for one call of `systemctl`
START_TIMEOUT = timedelta(seconds=10)  # until etcd's process exists, not until it serves
POLL = timedelta(milliseconds=100)  # the pause between two questions while a start or a stop is awaited
RECHECK = timedelta(seconds=30)
"""While the same etcd runs, systemd is asked only this often.

An exit is still noticed at once, through /proc. Only a change of the unit's file can go unnoticed for this long.
"""

# Parts of systemctl's error messages.
DENIALS = ("Access denied", "Permission denied", "Interactive authentication required", "Operation not permitted")
NO_SYSTEMD = ("Failed to connect to bus", "System has not been booted with systemd")


class _Sighting(NamedTuple):
    """The last answer of systemd, if it was that etcd runs. `state` reuses it for up to `RECHECK`."""

    state: EtcdRunning
    start_time: bytes  # of the process; it shows that the process ID still belongs to the same process
    asked_at: datetime


class SystemdSupervisor:
    """`agent.host.supervisor.Supervisor` on `systemctl`. `agent_stops` tells whether the agent has a stop signal."""

    def __init__(
        self,
        data_root: Path,
        clock: Clock,
        binary: str = "etcd",
        unit: str = "etcd.service",
        systemctl: str = "systemctl",
        agent_stops: Callable[[], bool] = lambda: False,
    ) -> None:
        self._environment_file = data_root / "etcd.env"
        self._clock = clock
        self._binary = binary
        self._unit = unit
        self._systemctl = systemctl
        self._agent_stops = agent_stops

        self._last_seen: _Sighting | None = None
        self._is_masked = False  # by systemd's last answer

    def why_cannot_start(self) -> str:
        """Return the remedy if the unit is masked, or "". Its running etcd shows nothing of that."""
        return f"{self._unit} is masked: run `systemctl unmask {self._unit}`" if self._is_masked else ""

    def state(self) -> EtcdProcess:
        """Return whether the unit runs etcd. Raise if the unit is missing, misconfigured or between two states."""
        now = self._clock.now()
        seen = self._last_seen
        if seen is not None and now - seen.asked_at < RECHECK and _start_time(seen.state.pid) == seen.start_time:
            return seen.state

        self._last_seen = None
        state = self._shown_state()
        if isinstance(state, EtcdRunning) and (start_time := _start_time(state.pid)):
            self._last_seen = _Sighting(state, start_time, asked_at=now)
        return state

    def _shown_state(self) -> EtcdProcess:
        """Ask systemd for the state. Raise as `state` does."""
        shown = self._show()
        pid = shown["MainPID"]
        active = shown["ActiveState"]
        self._is_masked = shown["LoadState"] == "masked"

        # An operator can mask the unit while its etcd runs, so the state of a masked unit is still reported. systemd
        # shows no environment file for such a unit, so the file is checked only for a loaded one.
        if shown["LoadState"] not in ("loaded", "masked"):
            raise Refused(f'{self._unit} is {shown["LoadState"]}: install it, or set etcd.supervisor to "process"')
        if shown["LoadState"] == "loaded" and not self._reads_environment_file(shown[FILES]):
            raise Refused(self._wrong_root_message(shown[FILES]), UnknownReason.OURS)

        # systemd shows the process ID 0 if the unit has no process.
        if pid != "0":
            return EtcdRunning(int(pid))
        if shown["SubState"] == "auto-restart":
            raise Unavailable(UnknownReason.OURS, f"systemd restarts {self._unit} by itself: set Restart=no in it")
        if active in ("inactive", "failed"):
            # Only the result "oom-kill" proves a lack of memory. Any other result does not rule it out, so the value is
            # then None. `agent.host.memory_kills` can still find such a kill in the kernel's count.
            out_of_memory = True if shown.get("Result") == "oom-kill" else None
            return EtcdStopped(_exit_code(shown), out_of_memory=out_of_memory)

        raise Unavailable(
            UnknownReason.FAILED, f"{self._unit} is {active} ({shown['SubState']}), and has no process now"
        )

    def _reads_environment_file(self, files: str) -> bool:
        """Return whether the unit reads the agent's environment file, directly or through a link."""
        read = [Path(line.rpartition(" (")[0] or line) for line in files.splitlines()]
        return any(self._environment_file.resolve() == path.resolve() for path in read)

    def _wrong_root_message(self, files: str) -> str:
        """Return the error message for a unit that reads its environment file from another data root.

        Such a unit would ignore what the agent writes. The agent would also look for the member's data in the wrong
        folder, and take it for lost.
        """
        read = files.partition(" (")[0] or "no file"
        hint = (
            "was etcd.data_root changed? Put it back, or move the whole folder and the unit's EnvironmentFile= with it"
        )
        return f"{self._unit} reads {read} and not {self._environment_file}: {hint}"

    def start(self, environment: Mapping[str, str]) -> None:
        """Start the unit with these variables. Return once etcd's process has started, even if it has exited again."""
        if isinstance(self._shown_state(), EtcdRunning):
            raise Refused(f"{self._unit} runs already", UnknownReason.FAILED)

        variables = {**environment, BINARY: self._binary}
        durable_files.write(self._environment_file, environment_file(variables), mode=0o600)
        self._run_systemctl("reset-failed", self._unit)  # otherwise repeated failures hit systemd's start limit
        before = self._ended_at()
        self._run_systemctl("start", "--no-block", self._unit)

        def has_started(state: EtcdProcess) -> bool:
            # An etcd that rejects its flags or its data may exit between two polls. A new exit time proves a start too.
            return isinstance(state, EtcdRunning) or self._ended_at() > before

        # The agent's unit is ordered before etcd's. So while the agent stops, systemd keeps etcd's start in its queue
        # until the agent has exited, and each would wait for the other.
        if self._wait(START_TIMEOUT, has_started, gives_up=self._agent_stops):
            return
        if self._agent_stops():
            raise Unavailable(UnknownReason.FAILED, f"the agent stops, and leaves the start of {self._unit} to systemd")
        raise Unavailable(UnknownReason.TIMEOUT, f"{self._unit} was asked to start, and does not run: see journalctl")

    def _ended_at(self) -> int:
        """Return the time of etcd's last exit in microseconds since boot, or 0 if systemd knows of none."""
        shown = self._show().get("ExecMainExitTimestampMonotonic", "")
        return int(shown) if shown.isdecimal() else 0

    def stop(self, timeout: timedelta) -> None:
        """Stop the unit and wait. `timeout` should exceed TimeoutStopSec=, after which systemd sends SIGKILL."""
        if isinstance(self._shown_state(), EtcdStopped):
            return
        self._run_systemctl("stop", "--no-block", self._unit)
        if not self._wait(timeout, lambda state: isinstance(state, EtcdStopped)):
            raise Unavailable(UnknownReason.TIMEOUT, f"{self._unit} was asked to stop, and still runs")

    def _wait(
        self, timeout: timedelta, until: Callable[[EtcdProcess], bool], gives_up: Callable[[], bool] = lambda: False
    ) -> bool:
        """Poll until the unit's state satisfies `until`. Return False on timeout, or as soon as `gives_up` is true.

        Unavailable only leads to the next poll, because `_shown_state` raises it while the unit is between two states.
        """
        # The time is measured, and the polls are not counted: on a busy machine, each call of `systemctl` is slow.
        deadline = self._clock.now() + timeout
        while True:
            try:
                if until(self._shown_state()):
                    return True
            except Unavailable:
                pass
            if gives_up() or self._clock.now() >= deadline:
                return False
            self._clock.sleep(POLL)

    # ---- systemctl -------------------------------------------------------------------------------------------------

    def _show(self) -> dict[str, str]:
        """Return the unit's `PROPERTIES` by name. The lines of `FILES` are joined into one value."""
        output = self._run_systemctl("show", f"--property={','.join(PROPERTIES)}", self._unit)
        lines = [line.split("=", 1) for line in output.splitlines() if "=" in line]
        shown = dict(lines) | {FILES: "\n".join(value for name, value in lines if name == FILES)}
        is_complete = shown.keys() >= {"LoadState", "ActiveState", "SubState", "MainPID"}
        if not is_complete or not shown["MainPID"].isdecimal():
            raise Unavailable(UnknownReason.MALFORMED, f"systemctl show {self._unit} printed: {output.strip()[:200]!r}")
        return shown

    def _run_systemctl(self, verb: str, *arguments: str) -> str:
        """Run systemctl and return its output.

        A failure raises. Only an error exit of `reset-failed` is ignored: the start that follows may work without it.
        """
        command = [self._systemctl, verb, *arguments]
        doing = f"systemctl {verb} {self._unit}"
        try:
            done = run_program(command, CALL_TIMEOUT.total_seconds())
        except subprocess.TimeoutExpired as error:
            raise Unavailable(UnknownReason.TIMEOUT, f"{doing} did not answer in time") from error
        except OSError as error:
            raise durable_files.refused(doing, error) from error
        if done.returncode != 0 and verb != "reset-failed":
            raise _translate_error(doing, " ".join(done.stderr.split()))
        return done.stdout


def _translate_error(doing: str, stderr: str) -> Refused | Unavailable:
    """Return Refused if systemctl's message shows that nothing was done for a lasting reason, and else Unavailable."""
    if any(denial in stderr for denial in DENIALS):
        return Refused(f"{doing} was denied ({stderr}): the package's polkit rule allows it to the user etcd")
    if any(text in stderr for text in NO_SYSTEMD):
        return Unavailable(UnknownReason.UNREACHABLE, f"{doing}: {stderr}")
    if "not found" in stderr or "not loaded" in stderr or "masked" in stderr:
        return Refused(f"{doing}: {stderr}", UnknownReason.OURS)
    return Unavailable(UnknownReason.FAILED, f"{doing}: {stderr or 'failed without a message'}")


def _start_time(pid: int) -> bytes:
    """Return when the process started, or no bytes if it has exited or is hidden from this user."""
    # In proc_pid_stat(5), the state is field 3, after the program's name in parentheses. So `rest` begins with field 4,
    # and `rest[18]` is field 22, the start time. The states Z and X are those of a process that has exited.
    try:
        state, *rest = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError, ValueError:
        return b""
    return b"" if state in (b"Z", b"X") else rest[18]


def _exit_code(shown: Mapping[str, str]) -> int | None:
    """Return the exit code of the last run. After a signal, it is the signal's negated number, as in `subprocess`.

    Return None if the unit never ran. systemd shows 0 then, which would look like a clean exit.
    """
    status = shown.get("ExecMainStatus", "")
    never_ran = shown.get("ExecMainExitTimestampMonotonic", "0") == "0"
    sign = -1 if shown.get("ExecMainCode") in (str(os.CLD_KILLED), str(os.CLD_DUMPED)) else 1
    return sign * int(status) if status.isdecimal() and not never_ran else None


def environment_file(environment: Mapping[str, str]) -> str:
    """Format the variables for EnvironmentFile= (systemd.exec): double-quoted, with four characters escaped."""
    return "".join(f'{name}="{_escaped(name, value)}"\n' for name, value in sorted(environment.items()))


def _escaped(name: str, value: str) -> str:
    if any(character in value for character in "\n\r\0"):
        raise Refused(f"{name} has more than one line: systemd could not read it", UnknownReason.OURS)
    return "".join(f"\\{character}" if character in '"\\`$' else character for character in value)
