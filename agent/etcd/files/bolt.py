"""Reads a few facts from etcd's database, member/snap/db, without etcd. Never writes.

The format is bbolt's (go.etcd.io/bbolt: page.go, db.go): a copy-on-write tree of fixed-size pages. Two meta pages with
checksums are written alternately. The valid one with the higher transaction ID points to the root.

Reading is safe while etcd writes. A transaction reuses only pages that its predecessor freed, so a read is valid if the
newest transaction is still the same afterwards. The file is read with `pread` and not mapped, because truncating a
mapped file kills the reader.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from agent.etcd.files.damage import Damage
from agent.model.documents import load
from agent.model.faults import Unavailable
from agent.model.ids import MemberId, PeerUrl
from agent.model.known import UnknownReason
from agent.model.members import MemberEntry

MAGIC, VERSION = 0xED0CDAED, 2
META = struct.Struct("<IIIIQQQQQQ")  # magic, version, page size, flags, root, sequence, freelist, pages, txid, checksum
PAGE = struct.Struct("<QHHI")  # number, flags, elements, overflow (the number of continuation pages)
BRANCH = struct.Struct("<IIQ")  # key offset, key length, child page
LEAF = struct.Struct("<IIII")  # flags, key offset, key length, value length; the value follows the key
BUCKET = struct.Struct("<QQ")  # root page, sequence; root 0 means that the page follows inline

IS_BRANCH, IS_LEAF, IS_BUCKET = 0x01, 0x02, 0x01
PAGE_SIZES = tuple(512 << power for power in range(8))  # bbolt uses the page size of the host that created the file
MAX_DEPTH = 32
MAX_PAGE_BYTES = 64 << 20  # including overflow; values are below 2 MiB, and even a huge request is below this
ATTEMPTS = 50
CHUNK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class Meta:
    """The meta page of the newest transaction."""

    txid: int
    page_size: int
    root: int
    pages: int  # one more than the highest page in use


@dataclass(frozen=True, slots=True)
class Contents:
    """The facts in the database, all from one transaction."""

    consistent_index: int  # the last raft entry that is certainly applied
    term: int  # the term of that entry; 0 before etcd 3.5
    revision: int
    members: tuple[MemberEntry, ...]
    removed: frozenset[MemberId]
    cluster_version: str | None = None  # e.g. `3.5.0`; None until the leader has determined it


NOTHING = Contents(consistent_index=0, term=0, revision=1, members=(), removed=frozenset())


def read(path: Path) -> Contents:
    """Read the database. Raise Damage, OSError, or Unavailable if etcd wrote during every attempt."""
    for _ in range(ATTEMPTS):
        with path.open("rb", buffering=0) as file:
            database = _Database(file.fileno())
            found = _contents_or_damage(database)
            if database.unchanged() and _is_same_file(path, file.fileno()):
                if isinstance(found, Damage):
                    raise found
                return found
    raise Unavailable(UnknownReason.FAILED, f"{path} changed during each of {ATTEMPTS} reads")


def users(path: Path) -> tuple[str, ...] | None:
    """Return the users in an idle database, or None if authentication is off. Raise Damage or OSError."""
    with path.open("rb", buffering=0) as file, _errors_as_damage():
        return _Database(file.fileno()).users()


def as_snapshot(path: Path) -> Iterator[bytes]:
    """Yield the database of a *stopped* etcd in snapshot format: the pages in use, then their SHA-256.

    Unlike etcd's Snapshot call, this works when authentication rejects the loopback client. Raise Damage or OSError.
    """
    with path.open("rb", buffering=0) as file:
        meta = _Database(file.fileno()).meta
        if meta is None:
            raise Damage("database: neither of its two meta pages is valid")
        digest, left = sha256(), meta.pages * meta.page_size
        while left > 0:
            chunk = file.read(min(left, CHUNK_BYTES))
            if not chunk:
                raise Damage(f"database: it ends {left} bytes before its last page in use")
            digest.update(chunk)
            left -= len(chunk)
            yield chunk
        yield digest.digest()


def _contents_or_damage(database: _Database) -> Contents | Damage:
    try:
        return database.contents()
    except Damage as damage:
        return damage  # counts only if etcd did not write meanwhile


def _is_same_file(path: Path, descriptor: int) -> bool:
    """Return whether the path is still the open file. etcd replaces it to defragment or to install a snapshot."""
    now, then = path.stat(), os.fstat(descriptor)
    return (now.st_dev, now.st_ino) == (then.st_dev, then.st_ino)


class _Database:
    """A view of the transaction that was the newest when the object was created."""

    def __init__(self, descriptor: int) -> None:
        self._file = descriptor
        self.meta = self._newest()

    def unchanged(self) -> bool:
        return self._newest() == self.meta

    def _newest(self) -> Meta | None:
        head = os.pread(self._file, 2 * PAGE_SIZES[-1], 0)
        metas = (_meta_at(head, 0), *(_meta_at(head, size) for size in PAGE_SIZES))
        return max((meta for meta in metas if meta is not None), key=lambda meta: meta.txid, default=None)

    def users(self) -> tuple[str, ...] | None:
        buckets = self._buckets()
        if dict(self._pairs(buckets.get(b"auth"))).get(b"authEnabled") != b"\x01":
            return None
        return tuple(name.decode(errors="replace") for name, _ in self._pairs(buckets.get(b"authUsers")))

    def _buckets(self) -> dict[bytes, bytes]:
        if self.meta is None:
            raise Damage("database: neither of its two meta pages is valid")
        size, used = os.fstat(self._file).st_size, self.meta.pages * self.meta.page_size
        if size < used:
            raise Damage(f"database: {size} bytes long, and {used} are in use")
        return {key: value for flags, key, value in self._elements(self.meta.root) if flags & IS_BUCKET}

    def contents(self) -> Contents:
        with _errors_as_damage():
            buckets = self._buckets()
            meta = dict(self._pairs(buckets.get(b"meta")))
            return Contents(
                consistent_index=_number(meta, b"consistent_index"),
                term=_number(meta, b"term"),
                revision=self._revision(buckets.get(b"key"), meta),
                members=tuple(_member(key, value) for key, value in self._pairs(buckets.get(b"members"))),
                removed=frozenset(MemberId(int(key, 16)) for key, _ in self._pairs(buckets.get(b"members_removed"))),
                cluster_version=_text(dict(self._pairs(buckets.get(b"cluster"))), b"clusterVersion"),
            )

    def _revision(self, bucket: bytes | None, meta: dict[bytes, bytes]) -> int:
        """Return the revision as etcd's mvcc/kvstore does: the newest key's, or that of a later compaction."""
        last = self._last_key(bucket)
        known = (last, meta.get(b"scheduledCompactRev", b""), meta.get(b"finishedCompactRev", b""))
        return max(1, *(int.from_bytes(each[:8], "big") for each in known))

    def _pairs(self, bucket: bytes | None) -> Iterator[tuple[bytes, bytes]]:
        """Yield all keys and values of a bucket. Only for small buckets."""
        if bucket is not None:
            root, _ = BUCKET.unpack_from(bucket)
            elements = _leaf(bucket[BUCKET.size :]) if root == 0 else self._elements(root)
            yield from ((key, value) for _, key, value in elements)

    def _elements(self, number: int, depth: int = 0) -> Iterator[tuple[int, bytes, bytes]]:
        page = self._page(number, depth)
        if not _is_branch(page):
            yield from _leaf(page)
            return
        for child in _children(page):
            yield from self._elements(child, depth + 1)

    def _last_key(self, bucket: bytes | None) -> bytes:
        """Return the bucket's last key, reading only the right edge of the tree."""
        if bucket is None:
            return b""
        number, _ = BUCKET.unpack_from(bucket)
        page = bucket[BUCKET.size :] if number == 0 else self._page(number)
        depth = 0
        while _is_branch(page):
            depth += 1
            page = self._page(_children(page)[-1], depth)
        count = _count(page)
        return _leaf_key(page, count - 1) if count else b""

    def _page(self, number: int, depth: int = 0) -> bytes:
        """Read a page and its overflow."""
        assert self.meta is not None
        size = self.meta.page_size
        if depth > MAX_DEPTH or not 2 <= number < self.meta.pages:
            raise Damage(f"database: page {number} is out of range, or too deep in the tree")
        head = os.pread(self._file, size, number * size)
        own_number, flags, _, overflow = PAGE.unpack_from(head)
        if own_number != number or flags not in (IS_BRANCH, IS_LEAF) or overflow * size > MAX_PAGE_BYTES:
            raise Damage(f"database: page {number} is not a page of the tree")
        return head + os.pread(self._file, overflow * size, (number + 1) * size) if overflow else head


@contextmanager
def _errors_as_damage() -> Iterator[None]:
    """Translate the errors that invalid offsets and encodings cause into Damage."""
    try:
        yield
    except (struct.error, ValueError, KeyError, TypeError, IndexError) as error:
        raise Damage(f"database: its content is invalid ({type(error).__name__}: {error})") from error


def _meta_at(head: bytes, offset: int) -> Meta | None:
    """Return the meta page at this offset, or None if there is no valid one."""
    begin = offset + PAGE.size
    if len(head) < begin + META.size:
        return None
    magic, version, size, _, root, _, _, pages, txid, checksum = META.unpack_from(head, begin)
    if (magic, version) != (MAGIC, VERSION) or size not in PAGE_SIZES or offset not in (0, size):
        return None
    return Meta(txid, size, root, pages) if _fnv(head[begin : begin + META.size - 8]) == checksum else None


def _fnv(content: bytes) -> int:
    """Return the 64-bit FNV-1a hash."""
    digest = 0xCBF29CE484222325
    for byte in content:
        digest = ((digest ^ byte) * 0x100000001B3) & 0xFFFFFFFFFFFFFFFF
    return digest


def _is_branch(page: bytes) -> bool:
    return bool(PAGE.unpack_from(page)[1] & IS_BRANCH)


def _count(page: bytes) -> int:
    return int(PAGE.unpack_from(page)[2])


def _children(page: bytes) -> list[int]:
    count = _count(page)
    if not count:
        raise Damage("database: a branch of the tree without children")
    return [BRANCH.unpack_from(page, PAGE.size + index * BRANCH.size)[2] for index in range(count)]


def _leaf(page: bytes) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield the flags, key and value of each element."""
    for index in range(_count(page)):
        at = PAGE.size + index * LEAF.size
        flags, _, _, length = LEAF.unpack_from(page, at)
        key, begin = _leaf_key(page, index), _end_of_key(page, at)
        value = page[begin : begin + length]
        if len(value) != length:
            raise Damage("database: a value reaches beyond its page")
        yield flags, key, value


def _leaf_key(page: bytes, index: int) -> bytes:
    at = PAGE.size + index * LEAF.size
    _, offset, length, _ = LEAF.unpack_from(page, at)
    key = page[at + offset : at + offset + length]
    if len(key) != length:
        raise Damage("database: a key reaches beyond its page")
    return key


def _end_of_key(page: bytes, at: int) -> int:
    _, offset, length, _ = LEAF.unpack_from(page, at)
    return int(at + offset + length)


def _number(meta: dict[bytes, bytes], key: bytes) -> int:
    return int.from_bytes(meta.get(key, b""), "big")


def _text(bucket: dict[bytes, bytes], key: bytes) -> str | None:
    return bucket[key].decode() if key in bucket else None


def _member(key: bytes, value: bytes) -> MemberEntry:
    return member_from(MemberId(int(key, 16)), value)


def member_from(member: MemberId, text: bytes) -> MemberEntry:
    """Parse etcd's membership.Member from JSON. Raise ValueError, TypeError or AttributeError if it is invalid."""
    document = load(text)
    urls = tuple(PeerUrl(str(url)) for url in document.get("peerURLs") or ())
    return MemberEntry(member, str(document.get("name") or ""), urls, bool(document.get("isLearner", False)))
