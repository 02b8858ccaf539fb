"""Makes one database out of a member's files: a copy of its newest database, with the entries after it replayed.

This is the *rescue* of a recovery: the member's raft log may have writes that its database has not applied yet.
`Rescuable` has already chosen the database, and the entries that continue it. A temporary etcd applies those entries to
a copy in a working folder, so the member's own files are only read.

Changes of the member list are not replayed, so it does not matter whether the member was a voter, a learner or removed.
"""

import fcntl
import math
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import IO, Final

from agent.etcd.files import bolt
from agent.etcd.files.empty_database import empty_database
from agent.etcd.files.records import entry_header, without_login
from agent.etcd.files.refused_transactions import without_reads
from agent.etcd.files.rescuable import Database, Rescuable
from agent.host.scratch_database import ReplayEtcd, ScratchDatabase
from agent.model.etcd.versions import skips_reads
from agent.model.faults import CallError, Refused, Unavailable, Unusable
from agent.model.host.needs import HEADROOM_BYTES
from agent.model.known import UnknownReason
from agent.model.units import size
from agent.system import durable_files, linux

FICLONE: Final = 0x40049409  # the ioctl that lets one file share another's blocks (linux/fs.h)
CHUNK_BYTES: Final = 64 << 20
PAGES_SECONDS: Final = 600.0
"""How long a failed rescue searches the original for a damaged page. A task has more time for that than a round."""

REPORT_EVERY = 100
"""A rescue reports its progress once for so many entries, because a report costs more than an entry."""


class DamagedRecords(Refused):
    """The member's database fails the agent's check, although etcd runs with it. It may still have every write."""

    def __init__(self, detail: str) -> None:
        super().__init__(detail, UnknownReason.MALFORMED)


def rescued_database(
    files: Rescuable,
    folder: Path,
    etcd: ReplayEtcd,
    on_entries: Callable[[int], None] = lambda _: None,
    *,
    is_checked: bool = False,
) -> ScratchDatabase:
    """Return the rescued database, which lies in this working folder. Raise Refused, Unavailable, Damage or OSError.

    Unusable, which is a kind of Refused, means that the member's own database is damaged, and that etcd fails on it.
    DamagedRecords, another kind, means that etcd does not. With `is_checked`, the caller has found no damage there.

    `on_entries` is told how many entries beyond the database's etcd has been sent.

    It needs some headroom, and space for one copy unless the filesystem shares blocks, as XFS and Btrfs do. A temporary
    etcd runs even without entries, which proves that the database can be used.
    """
    path = folder / "copy.db"
    with durable_files.refusing(f"copying {files.database.path} to {folder}"):
        path.touch(0o600, exist_ok=False)
        if files.database.index:  # the last raft entry that it has applied
            _copy(files.database, path)
        else:
            # The member has no database, or one that has applied nothing. Its whole raft log is replayed then.
            path.write_bytes(empty_database())

    # The copy is private, so etcd may change it in place, which saves the space for a second copy.
    copy = ScratchDatabase.open(replace(etcd, in_place=True), path)

    # The voters decide which transactions the member has refused. The log has them for certain: old releases of etcd
    # 3.5 do not write a promotion to the database.
    copy = replace(copy, membership=files.log.membership_at(files.database.index, copy.membership.listed))

    # The agent's check is stricter than etcd, and must not give up a disk by itself. So etcd gets even a damaged copy.
    # If it runs with that, the disk may still have every write, and only an operator may go on without it.
    damage = None if is_checked else bolt.damage_in_pages(path, math.inf)
    with _checking_the_original(files.database):
        rescued = replace(copy, is_checked=True).with_entries(entries_as_applied(files, on_entries=on_entries))
    if damage is not None:
        rescued.discard()
        raise DamagedRecords(f"etcd runs with this member's data, but may lack keys: {damage}")

    return rescued


def entries_as_applied(
    files: Rescuable, after: int | None = None, on_entries: Callable[[int], None] = lambda _: None
) -> Iterator[bytes]:
    """Yield `files.entries` in the form in which the member last applied them. Raise Damage or OSError.

    Logins lose their content, as in the log archive. That changes nothing in the database.
    """
    # A single voter begins a new term only when it restarts, and it then applies again all that its database lacks. No
    # client waits for those entries, so etcd skips their reads (`refused_transactions`). Of several voters, the
    # majority skips them in any case. Without a database, nothing shows which entries a restart has repeated.
    database = files.database
    has_skipped_reads = database.index > 0 and skips_reads(database.contents.cluster_version or "")
    last_term = files.end.term
    last_index = files.end.index

    for entry in map(without_login, files.entries(after)):
        _, term, index, _ = entry_header(entry)
        was_repeated = index > database.index and term < last_term
        yield from without_reads([entry]) if has_skipped_reads and was_repeated else [entry]
        if index > database.index and (index % REPORT_EVERY == 0 or index == last_index):
            on_entries(index - database.index)


@contextmanager
def _checking_the_original(database: Database) -> Iterator[None]:
    """If the block fails, search the member's own database for a damaged page, and raise Unusable if there is one.

    Unusable makes a recovery give up this member's raft log, and so needs proof in the original bytes. Without such
    proof the block's error passes unchanged, because it may be a fault of this instance or of the copy.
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
        # A clone is complete at once, and needs no space. Otherwise copy up to the database's last page.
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
