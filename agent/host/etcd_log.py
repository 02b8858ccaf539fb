"""Bounds etcd.log, the output of an etcd that runs without systemd.

etcd outlives the agent and keeps the file open for appending, so the file is copied and truncated, not renamed.
"""

import os
from contextlib import suppress
from pathlib import Path

from agent.model.limits import ETCD_LOG

NAME = "etcd.log"


def rotate(log: Path) -> None:
    """If the log is over the limit, copy its end to NAME.1 and truncate it. A symbolic link is left alone."""
    with suppress(OSError), open(log, "r+b", buffering=0, opener=_open_no_follow) as file:
        size = os.fstat(file.fileno()).st_size
        if size <= ETCD_LOG.most:
            return
        older = log.with_name(f"{log.name}.1")
        with suppress(OSError):  # on a full disk, freeing space matters more than the copy
            older.unlink(missing_ok=True)
            with older.open("xb", buffering=0) as copy:
                os.sendfile(copy.fileno(), file.fileno(), size - ETCD_LOG.most, ETCD_LOG.most)
        file.truncate(0)


def _open_no_follow(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW)
