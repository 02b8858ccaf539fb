"""The files for `history` beside etcd's data: the latest changes that this agent saw, and its member's sign of life.

No decision reads them, so they may be lost or deleted at any time. They stay when the data moves to the quarantine.
"""

import os
import stat
from collections.abc import Sequence
from pathlib import Path

from agent.model.arrivals import changes_in
from agent.model.change import MOST_KEPT, Change
from agent.model.documents import dump, load
from agent.model.faults import CallError
from agent.model.host.sign_of_life import SignOfLife
from agent.model.known import Unknown, UnknownReason
from agent.model.limits import DOCUMENT
from agent.system import bounded_reads, durable_files

NAME = "history.json"
SIGN_NAME = "sign-of-life.json"
KEPT = MOST_KEPT
"""The number of changes that the file `NAME` keeps."""


def read(root: Path) -> tuple[Change, ...] | Unknown:
    """Return the changes, oldest first. Without a file there are none."""
    path = root / NAME
    try:
        return changes_in(load(_content(path)))[-KEPT:]
    except FileNotFoundError:
        return ()
    except OSError as error:
        return durable_files.refused(f"reading {path}", error).unknown
    except ValueError as error:
        return Unknown(UnknownReason.MALFORMED, f"{path} is damaged: {error}")


def write(root: Path, changes: Sequence[Change]) -> None:
    """Replace the file atomically with the newest changes. Raise OSError, also if `root` does not exist."""
    entries = [change.clipped().to_document() for change in changes[-KEPT:]]
    try:
        durable_files.write(root / NAME, dump(changes=entries))
    except CallError as error:
        raise OSError(str(error)) from error


def read_sign(root: Path) -> SignOfLife | None:
    """Return the last sign of life, or None if there is no valid one."""
    try:
        return SignOfLife.from_json(_content(root / SIGN_NAME).decode())
    except OSError, ValueError:
        return None


def write_sign(root: Path, sign: SignOfLife) -> None:
    """Replace the last sign of life atomically. Raise CallError."""
    durable_files.write(root / SIGN_NAME, sign.to_json())


def _content(path: Path) -> bytes:
    """Read a regular file only: a pipe would block, and root must not follow a link that the user `etcd` made."""
    if not stat.S_ISREG(path.lstat().st_mode):
        message = "it is not a regular file"
        raise ValueError(message)
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    return bounded_reads.read_up_to(os.fdopen(descriptor, "rb", buffering=0), DOCUMENT)
