"""Determines whether a data directory holds a member's data.

- PRESENT: it does, or it has something unexpected.
- EMPTY: the agent has prepared it, and etcd has never taken part in raft from it.
- ABSENT: it was never prepared, or it was lost or emptied.

Only EMPTY lets an initial member start for the first time, or a new member join. So no doubtful case counts as EMPTY.
etcd creates `member/snap/db` first. It then builds its raft log in a temporary directory, renames that to `member/wal`,
and only then opens its peer port. A joining member that is rejected exits earlier and leaves the database.

A directory without a log therefore counts as empty, unless its database is large or lists members. Such a database has
lost its log, and etcd would skip the entries that it believes it has applied. (Measured with 3.4.23 and 3.5.30: before
the log exists, the database uses 4 to 5 pages and lists no member.)

The agent creates `member/snap` when it prepares the directory, and etcd never removes it. A directory that lacks it may
have been emptied after etcd had run, so it counts as absent.
"""

import struct
from collections.abc import Iterator
from pathlib import Path

from agent.model.host.disk import Data

BEFORE_THE_LOG = frozenset({".touch", "member", "member/.touch", "member/snap", "member/snap/.touch", "member/snap/db"})
"""The paths that may exist before the log does. etcd creates `.touch` to test that it can write."""

PREPARED = ("", "member", "member/snap")
"""The folders of a prepared data directory, outermost first."""

UNFINISHED_LOG = "member/wal.tmp"
"""The temporary directory in which etcd builds its raft log. etcd takes no part in raft while the log is there."""
FRESH_PAGES = 16
"""The most pages of a database that counts as new. That leaves a margin above the 4 to 5 that were measured."""

# The start of a bbolt file: two meta pages, each with a page header and then `META` (see `btree`).
PAGE_HEADER_BYTES = 16
META = struct.Struct("<IIIIQQQQQQ")  # magic, version, page size, flags, root, sequence, freelist, pages, txid, checksum
BOLT_MAGIC = 0xED0CDAED
SMALLEST_PAGE_BYTES = 512
LARGEST_PAGE_BYTES = 65536


def database_in(data_dir: Path) -> Path:
    """Return the path of etcd's database in this data directory."""
    return data_dir / "member" / "snap" / "db"


def state_of(data: Path) -> Data:
    """Return whether the directory is absent, empty or holds data. Raise OSError if it cannot be read."""
    if not data.exists() and not data.is_symlink():
        return Data.ABSENT

    # Apart from etcd's temporary files, anything that is not expected before the log counts as data.
    for path in _walk(data):
        name = path.relative_to(data).as_posix()
        if name == UNFINISHED_LOG or name.startswith((UNFINISHED_LOG + "/", "member/snap/tmp")):
            continue
        if name not in BEFORE_THE_LOG or path.is_symlink():
            return Data.PRESENT
        if name == "member/snap/db" and not _is_fresh(path):
            return Data.PRESENT

    return Data.EMPTY if all((data / folder).is_dir() for folder in PREPARED) else Data.ABSENT


def written_by_etcd(data: Path) -> Iterator[Path]:
    """Yield the folders and files that etcd must read and write at its start, outermost first. Some may not exist."""
    yield from (data / name for name in (*PREPARED, "member/wal", "member/snap/db"))
    yield from sorted(data.glob("member/wal/*.wal"))


def _walk(folder: Path) -> list[Path]:
    """List everything below the directory. Links are not followed.

    The contents of `wal` are left out, because that folder alone shows that there is data.
    """
    paths = []
    for path in sorted(folder.iterdir()):
        paths.append(path)
        if path.is_dir() and not path.is_symlink() and path.name != "wal":
            paths += _walk(path)
    return paths


def _is_fresh(database: Path) -> bool:
    """Return whether the database is an empty file, or uses only a few pages and lists no member."""
    with database.open("rb") as file:
        head = file.read(2 * LARGEST_PAGE_BYTES)  # both meta pages
        if not head:
            return True

        # Either meta page may be the newer one, so the larger size counts. 0 means that neither page is valid.
        used = max((_used_bytes(head, offset) for offset in (0, _page_size(head))), default=0)
        if not 0 < used <= FRESH_PAGES * _page_size(head):
            return False

        # etcd stores each member as JSON with this field.
        file.seek(0)
        return b'"peerURLs"' not in file.read(used)


def _page_size(head: bytes) -> int:
    """Return the page size that the first meta page names, or the usual 4,096 bytes if that page is invalid."""
    magic, _, size, *_ = META.unpack_from(head.ljust(PAGE_HEADER_BYTES + META.size, b"\0"), PAGE_HEADER_BYTES)
    return int(size) if magic == BOLT_MAGIC and SMALLEST_PAGE_BYTES <= size <= LARGEST_PAGE_BYTES else 4096


def _used_bytes(head: bytes, offset: int) -> int:
    """Return the bytes in use according to the meta page at this offset, or 0 if there is none."""
    if len(head) < offset + PAGE_HEADER_BYTES + META.size:
        return 0
    magic, _, size, _, _, _, _, pages, _, _ = META.unpack_from(head, offset + PAGE_HEADER_BYTES)
    return int(size * pages) if magic == BOLT_MAGIC else 0
