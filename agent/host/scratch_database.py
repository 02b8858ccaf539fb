"""A copy of etcd's database to which a temporary etcd applies archived raft entries.

Each stage restores the copy as one member of a new cluster of two, whose other member does not exist. That etcd:
- knows no address of a real member, and has another cluster ID, so it cannot contact one;
- never becomes the leader, so it serves no client, lets no lease expire, and applies nothing but the given entries.
"""

from __future__ import annotations

import os
import secrets
import shutil
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from agent.etcd.files import bolt
from agent.etcd.files.damage import Damage
from agent.etcd.files.records import entry_header
from agent.etcd.files.replay_log import append_committed
from agent.host.etcd_restore import HEADROOM_BYTES, restore, restore_tool
from agent.host.scratch import translate_copy_errors
from agent.host.scratch_etcd import run_etcd_until
from agent.model.faults import Refused, Unavailable
from agent.model.ids import PeerUrl
from agent.model.known import UnknownReason

MEMBERS = (("replay", PeerUrl("http://127.0.0.1:1")), ("absent", PeerUrl("http://127.0.0.1:2")))

MEMORY_SHARE = 32
"""A stage takes this fraction of the instance's memory in entries. etcd needs about three times that to apply them."""
MAX_STAGE_BYTES = 512 << 20
DISK_SHARE = 6
"""An entry takes space in the raft log and, with bolt's half-filled pages, in the database. Half of it stays free."""


@dataclass(frozen=True, slots=True)
class ReplayEtcd:
    """The etcd that replays. It needs the cluster's timing flags, from which etcd derives a lease's shortest TTL."""

    binary: str
    flags: tuple[tuple[str, str], ...] = ()
    stage_bytes: int | None = None  # None: by the instance's memory


@dataclass(frozen=True, slots=True)
class ScratchDatabase:
    """`agent.interfaces.Database`: a database file in a working folder. `index` and `term` are those in the file."""

    etcd: ReplayEtcd
    path: Path
    index: int
    term: int
    revision: int

    @classmethod
    def open(cls, etcd: ReplayEtcd, path: Path) -> ScratchDatabase:
        with translate_copy_errors("the database to replay on"):
            contents = bolt.read(path)
        return cls(etcd, path, contents.consistent_index, contents.term, contents.revision)

    def ends_with(self, entry: bytes) -> bool:
        try:
            return self.term in (0, entry_header(entry)[1])
        except (IndexError, ValueError):
            return False

    def stage_bytes(self) -> int:
        with translate_copy_errors("the database to replay on"):
            free_bytes = require_room(self.path.parent, self.path.stat().st_size)
        memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        on_disk = (free_bytes + HEADROOM_BYTES) // DISK_SHARE
        return self.etcd.stage_bytes or min(memory // MEMORY_SHARE, on_disk, MAX_STAGE_BYTES)

    def with_entries(self, entries: Iterable[bytes]) -> ScratchDatabase:
        with translate_copy_errors("the archived log"), tempfile.TemporaryDirectory(dir=self.path.parent) as name:
            data = Path(name) / "data"
            result = Path(f"{name}.db")
            database = data / "member" / "snap" / "db"
            (member, peer_url), token = MEMBERS[0], secrets.token_hex(8)
            tool = restore_tool(self.etcd.binary)
            restore(tool, self.path, data, name=member, peer_url=peer_url, token=token, initial_cluster=MEMBERS)
            marker = append_committed(data, entries)
            run_etcd_until(self.etcd.binary, data, member, lambda: _applied(database) >= marker, self.etcd.flags)
            database.rename(result)
        return ScratchDatabase.open(self.etcd, result)

    def discard(self) -> None:
        self.path.unlink(missing_ok=True)


def require_room(folder: Path, size_bytes: int) -> int:
    """Return the bytes to spare after writing this many. Raise Refused if a member on that disk might run out."""
    with translate_copy_errors("the database to replay on"):
        free = shutil.disk_usage(folder).free
        needed = size_bytes + 2 * HEADROOM_BYTES
    if free < needed:
        why = f"{free / 1e6:.0f} MB are free on {folder}, and a replay takes {needed / 1e6:.0f} MB"
        raise Refused(why, UnknownReason.OURS)
    return free - needed


def _applied(database: Path) -> int:
    """Return the index that the database has stored, or 0 if etcd's writes got in the way of reading it."""
    try:
        return bolt.read(database).consistent_index
    except (Unavailable, Damage):
        return 0
