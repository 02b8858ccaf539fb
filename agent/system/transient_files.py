"""Files that end with the process, for a library or a program that takes a key only by its path."""

import atexit
import os
import sys
import tempfile
from pathlib import Path

from agent.system import linux

DELETE_AT_END_OF_INPUT = 'trap "" HUP INT TERM; read -r _; rm -f -- "$0"'
"""A shell script that ignores signals, waits until its input is closed, and then deletes the file in `$0`."""

_descriptors: list[int] = []
"""Each keeps one file in existence."""


def transient_file(*, in_memory: bool = sys.platform == "linux") -> Path:
    """Return the path of an empty file that only this user can read. It never outlasts the process. May raise OSError.

    On Linux it is in memory and has no name. Elsewhere it is deleted at exit, or else by a second process.
    """
    if in_memory:
        _descriptors.append(linux.memory_file("etcd-asg-agent"))
        return Path(f"/proc/self/fd/{_descriptors[-1]}")
    descriptor, name = tempfile.mkstemp(prefix="etcd-asg-agent-")
    os.close(descriptor)
    atexit.register(Path(name).unlink, missing_ok=True)
    _descriptors.append(_delete_after_close(name))
    return Path(name)


def _delete_after_close(name: str) -> int:
    """Start a process that deletes the file once the returned descriptor is closed."""
    reading, writing = os.pipe()
    silent = [(os.POSIX_SPAWN_OPEN, stream, os.devnull, os.O_WRONLY, 0) for stream in (1, 2)]
    streams = [(os.POSIX_SPAWN_DUP2, reading, 0), *silent]
    command = ["sh", "-c", DELETE_AT_END_OF_INPUT, name]
    os.posix_spawn("/bin/sh", command, {"PATH": os.defpath}, file_actions=streams, setpgroup=0)
    os.close(reading)
    return writing


def hand_on() -> None:
    """Keep the files for the program that replaces this process. They end with that program."""
    for descriptor in _descriptors:
        os.set_inheritable(descriptor, True)
