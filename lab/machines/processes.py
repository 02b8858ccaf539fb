"""Finds a machine's processes by a marker in their environment, and signals them by process ID.

No process is killed by name. A process belongs to a machine if it started with LAB_INSTANCE=<instance ID> or with the
machine's folder as HOME, regardless of its current parent and session. HOME is needed because the agent passes only a
few variables to etcd, and LAB_INSTANCE is not among them.
"""

import io
import os
import signal
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

MARK = "LAB_INSTANCE"
PROC = Path("/proc")
PF_EXITING = 0x4
PF_KTHREAD = 0x20_0000
EXEC_WITHIN_S = 5.0

ETCD_IN_SCRATCH = "etcd in scratch"
"""The name given to an etcd that a task runs on a copy of the data, for a rescue or a restore test. Not a member."""


@dataclass(frozen=True)
class Process:
    """A running process of a machine."""

    pid: int
    instance: str
    name: str


def marked(instances: Iterable[str]) -> tuple[Process, ...]:
    """Return the running processes of these machines. Zombies have no environment and are not included."""
    wanted = {instance.encode(): instance for instance in instances}
    found = []
    for entry in os.scandir(PROC):
        if entry.name.isdigit():
            process = _read(entry.path, wanted)
            if process is not None:
                found.append(process)
    return tuple(found)


def _read(path: str, wanted: dict[bytes, str]) -> Process | None:
    """Return the process if it belongs to a wanted machine. Every status reads all processes, so reject others fast."""
    try:
        environment = _environment(path) or _environment_after_exec(path)
    except OSError:
        return None
    if not any(instance in environment for instance in wanted):
        return None

    folder = Path(path)
    variables = environment.split(b"\0")
    for variable in variables:
        instance = wanted.get(_instance_in(variable))
        if instance is not None:
            return Process(int(folder.name), instance, _name(folder, variables))

    return None


def _environment(path: str) -> bytes:
    with io.FileIO(f"{path}/environ") as file:
        return file.readall()


def _environment_after_exec(path: str) -> bytes:
    """Return the environment once an exec has ended. Until then it is empty, and the process would escape a kill."""
    deadline = time.monotonic() + EXEC_WITHIN_S
    while _is_in_exec(path) and time.monotonic() < deadline:
        time.sleep(0.001)
    return _environment(path)


def _is_in_exec(path: str) -> bool:
    """Return whether a process has no code yet, although it is no kernel thread and is not exiting. See proc(5)."""
    fields = Path(path, "stat").read_bytes().rpartition(b")")[2].split()
    flags = int(fields[6])
    start_of_code = int(fields[23])
    return start_of_code == 0 and not flags & (PF_EXITING | PF_KTHREAD)


def _instance_in(variable: bytes) -> bytes:
    """Return the instance ID in `LAB_INSTANCE=i-1` or `HOME=/…/i-1`, or nothing for any other variable."""
    name, _, value = variable.partition(b"=")
    if name == MARK.encode():
        return value
    return value.rpartition(b"/")[2] if name == b"HOME" else b""


def _name(folder: Path, variables: list[bytes]) -> str:
    """Return the command name, altered for a version check or a task's etcd so that neither counts as the member.

    The name is read before the arguments. Otherwise an exec in between would pair the new name with the old arguments.
    """
    try:
        name, arguments = (folder / "comm").read_text().strip(), (folder / "cmdline").read_bytes()
    except OSError:
        return ""
    if not arguments:  # in the middle of an exec
        return ""
    if arguments.endswith(b"\0--version\0"):
        return f"{name} --version"
    in_scratch = any(variable.startswith(b"ETCD_DATA_DIR=") and b"/scratch/" in variable for variable in variables)
    return ETCD_IN_SCRATCH if name == "etcd" and in_scratch else name


def signal_all(instances: Iterable[str], number: signal.Signals) -> int:
    """Send a signal to every process of these machines. Return how many received it."""
    return sum(send(process.pid, number) for process in marked(instances))


def kill_all(instances: Iterable[str], within_s: float = 10.0) -> bool:
    """Kill until a scan finds no process, which also catches new forks. Return False on timeout."""
    names = tuple(instances)
    deadline = time.monotonic() + within_s
    while signal_all(names, signal.SIGKILL):
        if time.monotonic() > deadline:
            return False
        time.sleep(0.005)
    return True


def send(pid: int, number: signal.Signals) -> bool:
    """Send a signal. Return whether the process existed."""
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        return False
    return True


def favour_session(pid: int) -> None:
    """Give the session of this process three times the share of a busy processor that any other session gets.

    Sessions that it starts do not inherit that. It needs root and Linux's autogroups, and otherwise does nothing.
    """
    with suppress(OSError):
        (PROC / str(pid) / "autogroup").write_text("-5")


def alive(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        state = (PROC / str(pid) / "stat").read_text().rpartition(")")[2].split()[0]
    except OSError, IndexError:
        return False
    return state not in "ZX"
