"""Reads how much is used of the system's limits that a new connection to etcd can meet."""

import os
import re
from pathlib import Path

from agent.model.etcd.new_client import Limits, Usage

PROC = Path("/proc")


def read_limits(pid: int, proc: Path = PROC) -> Limits:
    """Return the usage of the open files of the process `pid`, and of the kernel's connection table.

    A usage that cannot be read is None.
    """
    return Limits(_open_files(proc / str(pid)), _tracked_connections(proc / "sys/net/netfilter"))


def _open_files(process: Path) -> Usage | None:
    try:
        limit = re.search(r"^Max open files +(\d+)", (process / "limits").read_text(), re.MULTILINE)
        with os.scandir(process / "fd") as files:
            return None if limit is None else Usage(sum(1 for _ in files), int(limit[1]))
    except OSError:
        return None


def _tracked_connections(folder: Path) -> Usage | None:
    try:
        used = int((folder / "nf_conntrack_count").read_text())
        limit = int((folder / "nf_conntrack_max").read_text())
    except OSError, ValueError:
        return None
    return Usage(used, limit) if limit else None
