"""Makes the snapshot of an etcd without keys. Only a restore can begin at a high revision, and it needs a snapshot."""

from __future__ import annotations

from hashlib import sha256

from agent.etcd.files.btree import BUCKET, IS_BUCKET, IS_LEAF, LEAF, MAGIC, META, META_PAGES, PAGE, VERSION, fnv

PAGE_SIZE = 4096
IS_META, IS_FREELIST = 0x04, 0x10
FREELIST, ROOT, PAGES = 2, 3, 4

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
"""Those of etcd 3.5, in the order of their names. Later versions read its snapshots."""


def empty_snapshot() -> tuple[bytes, bytes]:
    """Return the database and its trailing digest."""
    pages = (*map(_meta_page, range(META_PAGES)), PAGE.pack(FREELIST, IS_FREELIST, 0, 0), _root_page())
    database = b"".join(each.ljust(PAGE_SIZE, b"\0") for each in pages)
    return database, sha256(database).digest()


def _meta_page(number: int) -> bytes:
    fields = (MAGIC, VERSION, PAGE_SIZE, 0, ROOT, 0, FREELIST, PAGES, number)
    return PAGE.pack(number, IS_META, 0, 0) + META.pack(*fields, fnv(META.pack(*fields, 0)[:-8]))


def _root_page() -> bytes:
    empty_bucket = BUCKET.pack(0, 0) + PAGE.pack(0, IS_LEAF, 0, 0)
    headers = contents = b""
    for name in BUCKETS:
        offset = len(BUCKETS) * LEAF.size - len(headers) + len(contents)  # from this header to its key
        headers += LEAF.pack(IS_BUCKET, offset, len(name), len(empty_bucket))
        contents += name + empty_bucket
    return PAGE.pack(ROOT, IS_LEAF, len(BUCKETS), 0) + headers + contents
