"""Makes one database out of a member's files: a copy of its newest database, with the entries after it replayed.

The original is only read. No member list is replayed, so it does not matter whether the member was a voter, a learner
or removed.
"""

from __future__ import annotations

import fcntl
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import IO, Final

from agent.etcd.files import bolt
from agent.etcd.files.empty_database import empty_snapshot
from agent.etcd.files.records import without_login
from agent.etcd.files.rescuable import Database, Rescuable
from agent.host.scratch_database import ReplayEtcd, ScratchDatabase
from agent.model.faults import CallError, Refused, Unavailable, Unusable
from agent.model.host.needs import HEADROOM_BYTES
from agent.model.known import UnknownReason
from agent.model.units import size
from agent.system import durable_files, linux

FICLONE: Final = 0x40049409  # linux/fs.h
CHUNK_BYTES: Final = 64 << 20
PAGES_SECONDS: Final = 600.0
"""How long a failed rescue searches the original for a damaged page. A task has more time for that than a round."""


def rescued_database(files: Rescuable, folder: Path, etcd: ReplayEtcd) -> ScratchDatabase:
    """Return the database, in this working folder. Raise Refused, Unavailable, Damage or OSError.

    It needs some headroom, and space for one copy unless the filesystem shares blocks, as XFS and Btrfs do. A temporary
    etcd runs even without entries, which proves that the database can be used.
    """
    path = folder / "copy.db"
    with durable_files.refusing(f"copying {files.database.path} to {folder}"):
        path.touch(0o600, exist_ok=False)
        if files.database.index:
            _copy(files.database, path)
        else:
            # The member has no database, or one that has applied nothing. Its whole raft log is replayed then.
            path.write_bytes(empty_snapshot()[0])

    copy = ScratchDatabase.open(replace(etcd, in_place=True), path)
    with _checking_the_original(files.database):
        return copy.with_entries(map(without_login, files.entries()))


@contextmanager
def _checking_the_original(database: Database) -> Iterator[None]:
    """If etcd fails on the copy in the block, raise Unusable instead if the original is damaged too.

    Unusable makes a recovery give this raft log up. A failure on the copy alone may be a fault of this instance.
    """
    try:
        yield
    except CallError as failure:
        damage = bolt.damage_in_pages(database.path, PAGES_SECONDS) if database.index else None
        if damage is None:
            raise
        raise Unusable(str(damage)) from failure


def _copy(database: Database, path: Path) -> None:
    """Copy the database. Raise Unavailable if an etcd has written to it since it was read."""
    with (
        bolt.unchanged(database.path),
        database.path.open("rb", buffering=0) as old,
        path.open("wb", buffering=0) as new,
    ):
        bytes_left = 0 if _try_clone(old, new) else bolt.size_bytes(database.path)
        _require_room(path.parent, bytes_left + HEADROOM_BYTES)
        while bytes_left > 0:
            copied = linux.copy_bytes(old.fileno(), new.fileno(), min(bytes_left, CHUNK_BYTES))
            if copied == 0:
                raise OSError(0, f"{database.path} became shorter: does etcd run on it?")
            bytes_left -= copied

    # `bolt.unchanged` covers only the time of the copy. etcd may also have written before that.
    if bolt.read(path).consistent_index != database.index:
        raise Unavailable(UnknownReason.FAILED, f"{database.path} changed while it was read")


def _try_clone(old: IO[bytes], new: IO[bytes]) -> bool:
    """Let the new file share the old one's blocks, and return whether the filesystem can do that."""
    try:
        fcntl.ioctl(new, FICLONE, old.fileno())
    except OSError:
        return False
    return True


def _require_room(folder: Path, size_bytes: int) -> None:
    free = shutil.disk_usage(folder).free
    if free < size_bytes:
        why = f"{size(free)} are free on {folder}, and a temporary etcd takes {size(size_bytes)}"
        raise Refused(why, UnknownReason.OURS)
