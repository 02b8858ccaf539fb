"""Writes a bbolt file from sorted pairs, in one pass and in constant memory. `btree` describes the format.

The agent uses this to change a copy of a database without etcd, for example to merge in the kept keys or to drop an
alarm. `write_database` writes a new file. `replace_buckets` and `append_to_bucket` change a file, and avoid rewriting
all the keys. None of them is a transaction: after an error or a crash, the file must be discarded.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain, islice
from math import ceil
from typing import IO

from agent.etcd.files import btree

# The flags of the pages that `btree` does not read.
IS_META = 0x04
IS_FREELIST = 0x10

FREELIST = btree.META_PAGES
"""The number of the page that lists the free pages. It follows the meta pages, and in a new file its list is empty."""
NO_FREELIST = (1 << 64) - 1
"""In place of that number, it makes bbolt find the free pages when it opens the file. etcd's own files have it."""

Pair = tuple[bytes, bytes]
"""A key and its value."""


def write_database(file: IO[bytes], buckets: Mapping[bytes, Iterable[Pair]], page_size: int) -> None:
    """Write the buckets to an empty file. The keys of each must ascend. Raise OSError."""
    # The first three pages name the root page and the number of pages, so they are left free and written last.
    pages = _Pages(file, page_size, count=FREELIST + 1)
    root = pages.write_root(buckets, {})
    file.seek(0)
    file.write(first_pages(page_size, root, pages.count))


def replace_buckets(file: IO[bytes], buckets: Mapping[bytes, Iterable[Pair]]) -> None:
    """Replace or add these buckets, and leave the other buckets' pages as they are. Raise Damage or OSError.

    The file must be a copy that no etcd has open. The keys of each bucket must ascend.
    """
    tree = btree.Tree(file.fileno())
    pages = _Pages(file, tree.meta.page_size, tree.meta.pages)
    pages.switch_to(pages.write_root(buckets, tree.buckets()))


def append_to_bucket(file: IO[bytes], name: bytes, pairs: list[Pair]) -> None:
    """Add a few pairs to the end of an existing bucket, in a copy that no etcd has open. Raise Damage or OSError.

    Their keys must ascend, beginning after the bucket's last key. At most one page of each level is written.
    """
    tree = btree.Tree(file.fileno())
    buckets = tree.buckets()
    pages = _Pages(file, tree.meta.page_size, tree.meta.pages)
    longer = pages.write_longer_bucket(tree.last_pages(buckets[name]), pairs)
    pages.switch_to(pages.write_root({}, {**buckets, name: longer}))


def first_pages(page_size: int, root: int, count: int, freelist: int = FREELIST) -> bytes:
    """Return the meta pages and the empty freelist of a file with this root page and this many pages."""

    def meta(number: int) -> bytes:
        # The page's number, 0 or 1, is also its transaction ID. The checksum covers all fields before itself.
        fields = (btree.MAGIC, btree.VERSION, page_size, 0, root, 0, freelist, count, number)
        checksum = btree.fnv(btree.META.pack(*fields, 0)[:-8])
        return btree.PAGE.pack(number, IS_META, 0, 0) + btree.META.pack(*fields, checksum)

    pages = (*map(meta, range(btree.META_PAGES)), btree.PAGE.pack(FREELIST, IS_FREELIST, 0, 0))
    return b"".join(page.ljust(page_size, b"\0") for page in pages)


def _children_of(branch: btree.Page) -> list[Pair]:
    """Return the elements of an existing branch, in the form that `_Pages` writes."""
    return [(key, number.to_bytes(8)) for key, number in branch.children()]


@dataclass(slots=True)
class _Pages:
    """Appends pages to the file.

    A method that writes a page returns the `Pair` that stands for it in its parent branch: the page's first key, and
    the page's number as 8 bytes. So the same code can group the elements of leaves and those of branches.
    """

    file: IO[bytes]
    size: int  # of a page, in bytes
    count: int  # of the pages so far, and so the number of the next one

    def write_root(self, new: Mapping[bytes, Iterable[Pair]], old: Mapping[bytes, bytes]) -> int:
        """Write the new buckets and the root bucket, and return the number of the root's top page.

        `old` has the buckets that are in the file already, as `Tree.buckets` returns them. The root keeps each of them
        that `new` does not replace.
        """
        self.file.seek(self.count * self.size)
        # A bucket's value is its top page and its sequence number, which is 0 here.
        written = {name: btree.BUCKET.pack(self._write_tree(new[name], 0), 0) for name in sorted(new)}
        return self._write_tree(sorted({**old, **written}.items()), btree.IS_BUCKET)

    def write_longer_bucket(self, last_pages: list[btree.Page], pairs: list[Pair]) -> bytes:
        """Add these pairs after a bucket's last leaf, and return the bucket's new value.

        `last_pages` leads from the bucket's top page to that leaf. A page that becomes too full overflows into further
        ones, and bbolt splits it when etcd next writes to it.
        """
        self.file.seek(self.count * self.size)
        *branches, leaf = last_pages

        # The lowest branch gets a new leaf. A bucket without branches is only one leaf, which is written again.
        if branches:
            _, number = self._branch([*_children_of(branches.pop()), self._leaf(pairs, 0)])
        else:
            _, number = self._leaf(leaf.pairs() + pairs, 0)

        # From the bottom up, each further branch gets the page that was just written in place of its last child.
        for branch in reversed(branches):
            *earlier, (last_key, _) = _children_of(branch)
            _, number = self._branch([*earlier, (last_key, number)])

        return btree.BUCKET.pack(int.from_bytes(number), 0)

    def switch_to(self, root: int) -> None:
        """Let an existing file use this root bucket, and cut off what follows the last page, such as etcd's trailer."""
        self.file.truncate(self.count * self.size)

        # Overwrite only the meta pages: the page after them may be in use. bbolt finds the pages that have become free.
        self.file.seek(0)
        self.file.write(first_pages(self.size, root, self.count, NO_FREELIST)[: btree.META_PAGES * self.size])
        self.file.flush()  # a `Tree` reads past the file object's buffer

    def _write_tree(self, pairs: Iterable[Pair], flags: int) -> int:
        """Write the leaves and the branches above them, and return the number of the top page.

        Each element of a leaf gets `flags`: IS_BUCKET in the root bucket, and 0 in any other.
        """
        # A level is a lazy iterator that writes each of its pages when that is consumed, so no level is kept in memory.
        # While a level has more than one page, a level of branches is put on top. Writing the single top page then
        # consumes all levels below it.
        level: Iterator[Pair] = (self._leaf(group, flags) for group in self._groups(pairs))
        while len(first := list(islice(level, 2))) > 1:
            level = map(self._branch, self._groups(chain(first, level)))
        return int.from_bytes(first[0][1])  # `first` has only the top page's pair, whose value is the page's number

    def _groups(self, pairs: Iterable[Pair]) -> Iterator[list[Pair]]:
        """Divide the pairs into pages, and yield the pairs of each. An empty bucket gets one page without elements."""
        # A full page is held back as `previous` until the next is full too: the last element may have to join it.
        previous: list[Pair] = []
        group: list[Pair] = []
        used = btree.PAGE.size
        for pair in pairs:
            size = btree.LEAF.size + len(pair[0]) + len(pair[1])  # for a branch this is a little too much
            if len(group) >= btree.FEWEST_ELEMENTS and used + size > btree.FILL * self.size:
                yield from filter(None, [previous])  # unless there is none yet
                previous, group, used = group, [], btree.PAGE.size
            group.append(pair)
            used += size

        # bbolt panics at a branch with an only child, so a single last element joins the page before it.
        if len(group) >= btree.FEWEST_ELEMENTS:
            yield from filter(None, (previous, group))
        else:
            yield previous + group

    def _leaf(self, pairs: list[Pair], flags: int) -> Pair:
        """Write a leaf, which has all headers and then all keys and values. Return its element for a branch."""
        headers, offset = [], len(pairs) * btree.LEAF.size  # from a header to its key
        for key, value in pairs:
            headers.append(btree.LEAF.pack(flags, offset, len(key), len(value)))
            # The next key lies after this key and value, and the next header is one header closer to it.
            offset += len(key) + len(value) - btree.LEAF.size
        return self._append(btree.IS_LEAF, pairs, b"".join(chain(headers, *pairs)))

    def _branch(self, children: list[Pair]) -> Pair:
        """Write a branch, which has all headers and then all keys. Return its element for the branch above it."""
        headers = []
        offset = len(children) * btree.BRANCH.size  # from a header to its key
        for key, number in children:
            headers.append(btree.BRANCH.pack(offset, len(key), int.from_bytes(number)))
            offset += len(key) - btree.BRANCH.size
        return self._append(btree.IS_BRANCH, children, b"".join((*headers, *(key for key, _ in children))))

    def _append(self, kind: int, elements: list[Pair], content: bytes) -> Pair:
        """Write a page with the overflow that it needs. Return its first key and its number."""
        number = self.count
        span = ceil((btree.PAGE.size + len(content)) / self.size)  # in pages
        self.file.write(
            (btree.PAGE.pack(number, kind, len(elements), span - 1) + content).ljust(span * self.size, b"\0")
        )
        self.count += span
        return elements[0][0] if elements else b"", number.to_bytes(8)
