"""The installed etcd: its version, and the tools beside it.

Import no third-party library here: tools/choose_etcd checks an etcd with it before any library is installed.
"""

import os
import re
import shutil
import subprocess
from datetime import timedelta
from functools import cache
from pathlib import Path

from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.system import durable_files
from agent.system.programs import run_program

VERSION = re.compile(r"^etcd Version: (\S+)", re.MULTILINE)
VERSION_TIMEOUT = timedelta(seconds=10)
TOOL_VERSION = re.compile(r"^(?:etcdutl|etcdctl) version: (\S+)", re.MULTILINE)
TOOL_TIMEOUT_SECONDS = 10


class EtcdBinary:
    """The installed etcd. Its version is cached until the binary is replaced."""

    def __init__(self, binary: str) -> None:
        self._binary = binary
        self._version = ""
        self._stamp: object = None  # the binary's `file_stamp` when that version was read

    def version(self) -> str:
        """Return the version, such as `3.6.4`.

        Raise Refused if the binary is missing or cannot run, and Unavailable if it prints no version in time.
        """
        path = shutil.which(self._binary)
        if path is None:
            message = f"there is no etcd: {self._binary!r} is not on PATH or not executable; set etcd.binary"
            raise Refused(message, UnknownReason.OURS)

        with durable_files.refusing(f"running {path} --version"):
            stamp = file_stamp(Path(path))
            if stamp != self._stamp:
                self._version = _version_of(path)
                self._stamp = stamp
        return self._version


@cache
def installed_etcd(binary: str) -> EtcdBinary:
    """Return the one object of this binary, so that a caller without its own does not run etcd for each version."""
    return EtcdBinary(binary)


def tool_beside(binary: str | Path, tool: str) -> Path | None:
    """Return the path of one of etcd's tools, such as `etcdutl`, or None if it is not installed.

    It looks beside the etcd binary, then beside the file that the binary links to, and only then on PATH, where the
    tool may be of another version than this etcd.
    """
    etcd = shutil.which(binary)
    folders = [] if etcd is None else [Path(etcd).parent, Path(etcd).resolve().parent]
    candidates = [shutil.which(folder / tool) for folder in folders]
    for path in (*candidates, shutil.which(tool)):
        if path is not None:
            return Path(path)
    return None


def tool_version(tool: Path) -> str:
    """Return the version that `etcdutl version` or `etcdctl version` prints. Raise Refused if there is none."""
    with durable_files.refusing(f"running {tool} version"):
        try:
            done = run_program(
                [tool, "version"],
                TOOL_TIMEOUT_SECONDS,
                {"PATH": os.environ.get("PATH", ""), "ETCDCTL_API": "3"},  # the tool's whole environment
            )
        except subprocess.TimeoutExpired as error:
            raise Refused(f"{tool} version timed out", UnknownReason.TIMEOUT) from error
    match = TOOL_VERSION.search(done.stdout)
    if match is None:
        raise Refused(f"{tool} version printed no version", UnknownReason.MALFORMED)
    return match[1]


def file_stamp(path: Path) -> object:
    """Return a value that changes when the file is replaced or written to, as the key of a cache. May raise OSError."""
    status = path.stat()
    return (path, status.st_ino, status.st_size, status.st_mtime_ns)


def _version_of(path: str) -> str:
    try:
        done = run_program([path, "--version"], VERSION_TIMEOUT.total_seconds())
    except subprocess.TimeoutExpired as error:
        raise Unavailable(UnknownReason.TIMEOUT, f"{path} --version did not end in time") from error
    match = VERSION.search(done.stdout)
    if match is None:
        raise Unavailable(UnknownReason.MALFORMED, f"{path} --version printed no version: is it etcd?")
    return match[1]
