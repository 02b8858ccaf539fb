"""Reads the buckets of a bbolt file, the format of etcd's database. Never writes.

The format (go.etcd.io/bbolt: page.go, db.go) is a copy-on-write tree of fixed-size pages. Two meta pages with checksums
are written alternately. The valid one with the higher transaction ID points to the root.

A *bucket* here is bbolt's term for a named tree of keys, and has nothing to do with S3. The *root bucket* maps the name
of each other bucket to that bucket's top page. A small bucket is *inline*: its only page is stored in that value.

A page is a *leaf*, whose elements are keys with their values, or a *branch*, whose elements point to further pages. It
has a page header, then a header for each element, and then the elements' bytes. A large page continues in the following
ones, which are its *overflow*. Only the meta pages have checksums, so a wrong byte in a key or a value goes unnoticed.

Reading is safe while etcd writes. A transaction never overwrites a page that the last committed transaction uses. So a
read is valid if no transaction was committed during it, which the caller checks afterwards with `Tree.unchanged`. The
file is read with `pread` and not mapped, because truncating a mapped file kills the reader.
"""

import os
import re
import struct
from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import repeat
from math import ceil
from operator import lt
from typing import NamedTuple

from agent.etcd.files.damage import Damage, DatabaseDamage

MAGIC = 0xED0CDAED
VERSION = 2
# The layouts of a meta page, a page's header, the headers of its elements, and a bucket's value in the root bucket.
META = struct.Struct("<IIIIQQQQQQ")  # magic, version, page size, flags, root, sequence, freelist, pages, txid, checksum
PAGE = struct.Struct("<QHHI")  # number, flags, elements, overflow (the number of continuation pages)
BRANCH = struct.Struct("<IIQ")  # key offset, key length, child page
LEAF = struct.Struct("<IIII")  # flags, key offset, key length, value length; the value follows the key
BUCKET = struct.Struct("<QQ")  # root page, sequence; root 0 means that the page follows inline

# The flags of a page.
IS_BRANCH = 0x01
IS_LEAF = 0x02

# The flag of a leaf's element whose value is a bucket.
IS_BUCKET = 0x01

PAGE_SIZES = tuple(512 << power for power in range(8))  # bbolt uses the page size of the host that created the file
META_PAGES = 2
HEAD_BYTES = META_PAGES * PAGE_SIZES[-1]  # has both meta pages, whatever their size

MAX_DEPTH = 32
"""A deeper tree counts as damaged. That also ends a walk through pages that point to each other."""

LARGE_PAGE_BYTES = 64 << 20
"""Only values far above etcd's default limit make a larger page. A page has no limit but the size of its file."""

# How etcd fills pages: it begins a new page when the next element would fill the present one beyond the share `FILL`,
# but only if the present one has at least `FEWEST_ELEMENTS`.
FILL = 0.9
FEWEST_ELEMENTS = 2


@dataclass(frozen=True, slots=True)
class Meta:
    """The meta page of the newest transaction."""

    txid: int  # the transaction's ID
    page_size: int
    root: int  # the number of the root bucket's top page
    pages: int  # one more than the highest page in use

    @property
    def size_bytes(self) -> int:
        return self.pages * self.page_size


class Page(NamedTuple):
    """A page with its overflow."""

    offset: int  # in the file; 0 for a bucket that is inline in its parent
    content: bytes

    @property
    def is_branch(self) -> bool:
        _, flags, _, _ = PAGE.unpack_from(self.content)
        return bool(flags & IS_BRANCH)

    @property
    def element_count(self) -> int:
        _, _, count, _ = PAGE.unpack_from(self.content)
        return int(count)

    def children(self) -> list[tuple[bytes, int]]:
        """Return the first key and the number of each page below this branch."""
        # `at` is the place of an element's header in the page. The key's `offset` counts from there.
        below = [
            (self.content[at + offset : at + offset + length], child)
            for at, (offset, length, child) in self._headers(BRANCH)
        ]
        if not below:
            raise DatabaseDamage("a branch of the tree without children")
        return below

    def child_numbers(self) -> tuple[int, ...]:
        """Return the number of each page below this branch. It is faster than `children`."""
        layout = "<" + "8xQ" * self.element_count  # BRANCH, without the key's place
        return struct.unpack_from(layout, self.content, PAGE.size)

    def elements(self) -> Iterator[tuple[int, bytes, int, int]]:
        """Yield the flags and the key of each element of this leaf, and where its value begins and ends in the page."""
        content = self.content
        # `at` is the offset of an element's header. The key's offset counts from there.
        for at in range(PAGE.size, PAGE.size + self.element_count * LEAF.size, LEAF.size):
            flags, offset, key_length, value_length = LEAF.unpack_from(content, at)
            begin = at + offset + key_length
            end = begin + value_length
            if end > len(content):
                raise DatabaseDamage("a key or a value reaches beyond its page")
            yield flags, content[at + offset : begin], begin, end

    def pairs(self) -> list[tuple[bytes, bytes]]:
        """Return the keys and values of this leaf."""
        return [(key, self.content[begin:end]) for _, key, begin, end in self.elements()]

    def last_key(self) -> bytes:
        """Return the last key of this leaf, or no bytes if it is empty."""
        for at, (_, offset, length, _) in list(self._headers(LEAF))[-1:]:  # only the last header, if there is one
            if at + offset + length > len(self.content):
                raise DatabaseDamage("a key reaches beyond its page")
            return self.content[at + offset : at + offset + length]
        return b""

    def check_branch(self, lowest: bytes, limit: bytes | None) -> None:
        """Raise Damage unless this branch has the layout and the order that `Tree.checked_pairs` describes."""
        number, _, count, _ = PAGE.unpack_from(self.content)
        end = PAGE.size + count * BRANCH.size  # of what was checked so far
        for at, (offset, key_length, _) in self._headers(BRANCH):
            if at + offset != end or end + key_length > len(self.content):
                raise _wrong_layout(number)
            end += key_length

        keys = [key for key, _ in self.children()]
        if (
            keys[0] < lowest
            or not all(map(lt, keys, keys[1:], strict=False))
            or (limit is not None and keys[-1] >= limit)
        ):
            raise _wrong_order(number)

    def _headers(self, header: struct.Struct) -> Iterator[tuple[int, tuple[int, ...]]]:
        """Return the offset and the fields of each element's header. `header` is BRANCH or LEAF."""
        end = PAGE.size + self.element_count * header.size
        return zip(range(PAGE.size, end, header.size), header.iter_unpack(self.content[PAGE.size : end]), strict=True)


class Tree:
    """A view of the transaction that was the newest when the object was created. Methods raise Damage or OSError.

    A parameter `bucket` is not the bucket's name, but its value from `buckets()`, or else `root`. None stands for a
    bucket that does not exist, and reads as an empty one.
    """

    def __init__(self, descriptor: int) -> None:
        self._file = descriptor
        self._meta = self._newest()  # if None, only `meta` raises, so that the caller can still ask `unchanged`

    @property
    def meta(self) -> Meta:
        if self._meta is None:
            raise DatabaseDamage("neither of its two meta pages is valid")
        return self._meta

    def unchanged(self) -> bool:
        """Return whether no transaction was committed since. If one was, anything that was read may be wrong."""
        return self._newest() == self._meta

    def _newest(self) -> Meta | None:
        return newest_meta(os.pread(self._file, HEAD_BYTES, 0))

    @property
    def root(self) -> bytes:
        """The root bucket, in the form that the methods take as `bucket`."""
        return BUCKET.pack(self.meta.root, 0)

    def buckets(self) -> dict[bytes, bytes]:
        """Return the value of each bucket, by its name."""
        size = os.fstat(self._file).st_size
        if size < self.meta.size_bytes:
            raise DatabaseDamage(f"it is cut short after {size} of at least {self.meta.size_bytes} bytes")
        return {key: value for flags, key, value in self._elements(self.root) if flags & IS_BUCKET}

    def pairs(self, bucket: bytes | None) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys and values of a bucket, in order."""
        return ((key, value) for _, key, value in self._elements(bucket))

    def _elements(self, bucket: bytes | None) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield the flags, the key and the value of each element of a bucket, in order."""
        for page in self.pages(bucket):
            if not page.is_branch:
                yield from ((flags, key, page.content[begin:end]) for flags, key, begin, end in page.elements())

    def pages(self, bucket: bytes | None) -> Iterator[Page]:
        """Yield the branches and leaves of a bucket. The leaves come in the order of their keys."""
        # A depth-first walk. `path` has, for each level, the pages that are still to be visited. A branch adds its
        # children as a new level, and a level that has no page left is removed. `map` reads each child only when it is
        # visited, by `self._page(child, depth)`. `len(path)` is the children's depth.
        path: list[Iterator[Page]] = [] if bucket is None else [iter([self._top(bucket)])]
        while path:
            for page in path[-1]:
                yield page
                if page.is_branch:
                    path.append(map(self._page, [child for _, child in page.children()], repeat(len(path))))
                    break
            else:
                path.pop()

    def checked_pairs(self) -> Iterator[tuple[bytes | None, bytes, bytes]]:
        """Yield the bucket's name, the key and the value of every element in the file. The root bucket's name is None.

        `pairs` checks only each page's header. This also raises Damage unless:

        - No two pages overlap, and the keys of each bucket ascend. bbolt checks that when etcd opens the file.
        - A page's elements follow their headers and each other without a gap, as bbolt writes them. So a wrong offset,
          length or number of elements shows, even if the element stays inside the page.
        - The root bucket has only buckets, and no other bucket has one.
        """
        buckets = self.buckets()  # first, because it shows that the file is as long as its meta page says
        is_used = bytearray(self.meta.pages)
        page_header, element_header, element_bytes = PAGE.unpack_from, LEAF.unpack_from, LEAF.size

        # A recovery waits for these loops, which run millions of times. So they read each header once, and call little.
        for name, bucket in ((None, self.root), *buckets.items()):
            wanted_flag = IS_BUCKET if name is None else 0
            for content, lowest, limit in self._checked_leaves(bucket, is_used):
                number, _, count, _ = page_header(content)
                end = PAGE.size + count * element_bytes  # of what was checked so far
                previous = None
                for at in range(PAGE.size, end, element_bytes):
                    flags, offset, key_length, value_length = element_header(content, at)
                    begin = end + key_length  # of the value
                    if at + offset != end or flags & IS_BUCKET != wanted_flag or begin + value_length > len(content):
                        raise _wrong_layout(number)

                    key = content[end:begin]
                    if key < lowest or key == previous or (limit is not None and key >= limit):
                        raise _wrong_order(number)
                    lowest = previous = key  # noqa: PLW2901 - each key is the lower bound of the next

                    end = begin + value_length
                    yield name, key, content[begin:end]

    def _checked_leaves(self, bucket: bytes, is_used: bytearray) -> Iterator[tuple[bytes, bytes, bytes | None]]:
        """Yield the content of each leaf, the lowest key that it may have, and the key that it must stay below.

        Check the branches on the way, and note each page in `is_used`.
        """
        size = self.meta.page_size
        top, _ = BUCKET.unpack_from(bucket)
        if top == 0:  # the only page lies inside its parent
            if self._top(bucket).is_branch:
                raise DatabaseDamage("a bucket inside a page has a branch")
            yield bucket[BUCKET.size :], b"", None
            return

        # A depth-first walk, as in `pages`. Each level has its remaining pages, with the bounds of their keys.
        path: list[Iterator[tuple[int, bytes, bytes | None]]] = [iter([(top, b"", None)])]
        while path:
            for number, lowest, limit in path[-1]:
                flags, content = self._read(number, len(path) - 1)
                for part in (number,) if len(content) == size else range(number, number + len(content) // size):
                    if is_used[part]:
                        raise DatabaseDamage(f"page {part} is in the tree more than once")
                    is_used[part] = True
                if flags == IS_LEAF:
                    yield content, lowest, limit
                    continue

                # A child's keys begin at its own key in the branch, and end before the next child's.
                branch = Page(number * size, content)
                branch.check_branch(lowest, limit)
                keys, children = zip(*branch.children(), strict=True)
                path.append(zip(children, keys, (*keys[1:], limit), strict=True))
                break
            else:
                path.pop()

    def levels(self, bucket: bytes) -> list[Sequence[int]]:
        """Return the numbers of the bucket's pages, level by level. The last level has the leaves, in order.

        All leaves have the same depth, so the first page of a level shows whether that level consists of leaves. Thus
        only one leaf is read. An inline bucket has no level.
        """
        top, _ = BUCKET.unpack_from(bucket)
        levels: list[Sequence[int]] = [[top]] if top else []
        while levels and self._page(levels[-1][0], len(levels)).is_branch:
            below = array("Q")  # a list would take five times the memory
            for branch in levels[-1]:
                below.extend(self._page(branch).child_numbers())
                if len(below) > self.meta.pages:
                    raise DatabaseDamage("its branches name more pages than it has")
            levels.append(below)
        return levels

    def bytes_of(self, numbers: Sequence[int]) -> int:
        """Return the size of these pages with their overflow.

        A page that another of them follows at once has no overflow. So only the other pages' headers are read.
        """
        size = self.meta.page_size
        is_named = bytearray(self.meta.pages + 1)
        for number in numbers:
            is_named[number] = True

        before_gaps = (gap.start() for gap in re.finditer(b"\x01\x00", is_named))
        headers = (PAGE.unpack(os.pread(self._file, PAGE.size, number * size)) for number in before_gaps)
        return size * (len(numbers) + sum(overflow for _, _, _, overflow in headers))

    def element_sizes(self, leaves: Iterable[int]) -> Iterator[int]:
        """Yield the size of each element in these leaves: its header, its key and its value."""
        for number in leaves:
            for _, key, begin, end in self._page(number).elements():
                yield LEAF.size + len(key) + end - begin

    def last_key(self, bucket: bytes | None) -> bytes:
        """Return the bucket's last key, or b"" if there is none.

        It follows the last child of each branch, and compares no keys. So a damaged earlier key cannot falsify it.
        """
        return b"" if bucket is None else self.last_pages(bucket)[-1].last_key()

    def last_pages(self, bucket: bytes) -> list[Page]:
        """Return the last page of each level of the bucket, from its top page down to its last leaf."""
        path = [self._top(bucket)]
        while path[-1].is_branch:
            _, last_child = path[-1].children()[-1]
            path.append(self._page(last_child, len(path)))
        return path

    def leaf_of(self, bucket: bytes, key: bytes) -> Page:
        """Return the leaf that has this key, or would have it."""
        page = self._top(bucket)
        depth = 0
        while page.is_branch:
            children, depth = page.children(), depth + 1
            # Go to the last child whose first key is not after the key.
            after = bisect_right(children, key, key=lambda child: child[0])
            page = self._page(children[max(0, after - 1)][1], depth)
        return page

    def _top(self, bucket: bytes) -> Page:
        """Return the bucket's top page. A small bucket has that inline, after its header."""
        number, _ = BUCKET.unpack_from(bucket)
        return Page(0, bucket[BUCKET.size :]) if number == 0 else self._page(number)

    def _page(self, number: int, depth: int = 0) -> Page:
        """Read a page with its overflow. Raise Damage if it is no branch or leaf, or if `depth` suggests a cycle."""
        return Page(number * self.meta.page_size, self._read(number, depth)[1])

    def _read(self, number: int, depth: int) -> tuple[int, bytes]:
        """Return the flags and the content of `_page`."""
        meta = self._meta or self.meta
        size = meta.page_size
        if depth > MAX_DEPTH or not META_PAGES <= number < meta.pages:
            raise DatabaseDamage(f"page {number} is out of range, or too deep in the tree")

        head = os.pread(self._file, size, number * size)
        own_number, flags, count, overflow = PAGE.unpack_from(head)
        if own_number != number or flags not in (IS_BRANCH, IS_LEAF) or number + overflow >= meta.pages:
            raise _no_page(number)
        if not overflow:
            return flags, head

        # One wrong bit in `overflow` could make the agent read gigabytes into its memory. So a large page is read only
        # if its last element confirms that length. Older releases of bbolt may add one page more than is needed.
        length = (1 + overflow) * size
        if length > LARGE_PAGE_BYTES and not 0 <= length - self._leaf_bytes(number, count) <= size:
            raise _no_page(number)
        return flags, os.pread(self._file, length, number * size)

    def _leaf_bytes(self, number: int, count: int) -> int:
        """Return where the last of a leaf's `count` elements ends in its page. Only that element's header is read."""
        at = PAGE.size + (count - 1) * LEAF.size
        header = os.pread(self._file, LEAF.size, number * self.meta.page_size + at)
        _, offset, key_length, value_length = LEAF.unpack(header)
        return int(at + offset + key_length + value_length)


def packed_bytes(elements: Iterable[int], key_bytes: int, page_size: int) -> int:
    """Estimate the bytes of a bucket that is written in one go, as by a defragmentation.

    `elements` has the size of each element: its header, its key and its value. `key_bytes` is the length of a typical
    key, for the size of the branches.
    """
    # `leaves` and `pages` count what is complete. `count` and `used` are the elements and bytes of the current leaf.
    leaves = pages = count = 0
    used = PAGE.size
    full = int(FILL * page_size)
    for size in elements:
        if count >= FEWEST_ELEMENTS and used + size > full:
            # The current leaf is full: count it with its overflow, and begin the next.
            leaves, pages, count, used = leaves + 1, pages + ceil(used / page_size), 0, PAGE.size
        count, used = count + 1, used + size

    # Each leaf takes one element of a branch.
    branches = ceil(leaves * (BRANCH.size + key_bytes) / (FILL * page_size))
    return (pages + ceil(used / page_size) + branches) * page_size


@contextmanager
def errors_as_damage() -> Iterator[None]:
    """Translate the errors that invalid offsets and encodings cause into Damage."""
    try:
        yield
    except (struct.error, ValueError, KeyError, TypeError, IndexError) as error:
        raise DatabaseDamage(f"its content is invalid ({type(error).__name__}: {error})") from error


def _no_page(number: int) -> Damage:
    return DatabaseDamage(f"page {number} is not a page of the tree")


def _wrong_layout(number: int) -> Damage:
    return DatabaseDamage(f"the elements of page {number} do not match their headers")


def _wrong_order(number: int) -> Damage:
    return DatabaseDamage(f"the keys of page {number} are out of order")


def newest_meta(head: bytes) -> Meta | None:
    """Return the meta page of the newest transaction in a file's first `HEAD_BYTES`, or None if neither is valid."""
    # The second meta page lies one page into the file. The first names the page size, but may be damaged. So every
    # possible size is tried.
    metas = (_meta_at(head, 0), *(_meta_at(head, size) for size in PAGE_SIZES))
    return max((meta for meta in metas if meta is not None), key=lambda meta: meta.txid, default=None)


def _meta_at(head: bytes, offset: int) -> Meta | None:
    """Return the meta page at this offset, or None if there is no valid one."""
    begin = offset + PAGE.size
    if len(head) < begin + META.size:
        return None
    magic, version, size, _, root, _, _, pages, txid, checksum = META.unpack_from(head, begin)
    # The offset was a guess at the page size. A second meta page counts only if it names that very size.
    if (magic, version) != (MAGIC, VERSION) or size not in PAGE_SIZES or offset not in (0, size):
        return None

    # The checksum is the last 8 bytes, and covers the fields before it.
    return Meta(txid, size, root, pages) if fnv(head[begin : begin + META.size - 8]) == checksum else None


def fnv(content: bytes) -> int:
    """Return the 64-bit FNV-1a hash."""
    digest = 0xCBF29CE484222325
    for byte in content:
        digest = ((digest ^ byte) * 0x100000001B3) & 0xFFFFFFFFFFFFFFFF
    return digest
