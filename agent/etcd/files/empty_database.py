"""Makes the snapshot of an etcd without keys, without running etcd.

A new cluster can begin at a high revision only by a restore, and a restore needs a snapshot. A rescue also starts from
this database if a member has only its raft log.
"""

from hashlib import sha256

from agent.etcd.files.btree import BUCKET, IS_BUCKET, IS_LEAF, LEAF, PAGE
from agent.etcd.files.btree_writer import first_pages

PAGE_SIZE = 4096
ROOT = 3  # the number of the root page, which follows the two meta pages and the freelist
PAGES = 4  # so the root page is the last

BUCKETS = (
    b"alarm",
    b"auth",
    b"authRoles",
    b"authUsers",
    b"cluster",
    b"key",
    b"lease",
    b"members",
    b"members_removed",
    b"meta",
)
"""The buckets of etcd 3.5, in the order of their names. Later versions read its snapshots."""


def empty_database() -> bytes:
    return first_pages(PAGE_SIZE, ROOT, PAGES) + _root_page().ljust(PAGE_SIZE, b"\0")


def empty_snapshot() -> tuple[bytes, bytes]:
    """Return the pieces of a snapshot file: the database and its trailing digest."""
    database = empty_database()
    return database, sha256(database).digest()


def _root_page() -> bytes:
    """Return a leaf that has each bucket inline and empty. All headers come first, and then the names and values."""
    empty_bucket = BUCKET.pack(0, 0) + PAGE.pack(0, IS_LEAF, 0, 0)
    headers = contents = b""
    for name in BUCKETS:
        offset = len(BUCKETS) * LEAF.size - len(headers) + len(contents)  # from this header to its key
        headers += LEAF.pack(IS_BUCKET, offset, len(name), len(empty_bucket))
        contents += name + empty_bucket
    return PAGE.pack(ROOT, IS_LEAF, len(BUCKETS), 0) + headers + contents
