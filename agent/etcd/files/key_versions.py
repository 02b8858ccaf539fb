"""Reads the keys in etcd's database (mvcc/kvstore.go, lease/lessor.go). The format is the same from 3.4 to 3.7.

The bucket `key` has one *record* for each write or deletion that no compaction has dropped, in the order of revisions.
A record's *name* is its key in that bucket: 8 bytes for the revision, `_`, and 8 bytes for its place within the
revision. The name of a deletion has a further `t`. A record's *content* is a protobuf `KeyValue`; that of a deletion
has only the key. A restore that bumps the revision adds a record without content.

`KeyVersions` reads all records of a snapshot, for the commands that index its keys.
"""

import os
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from agent.etcd.files import bolt
from agent.etcd.files.btree import LEAF, META_PAGES, Page, Tree, errors_as_damage, packed_bytes
from agent.etcd.files.damage import DatabaseDamage
from agent.etcd.key_value import KeyValue
from agent.etcd.protobuf_fields import int_fields, varint

# The names of buckets.
KEYS = b"key"
LEASES = b"lease"
ALARMS = b"alarm"

NOSPACE = 1
"""The value of that alarm in etcd's AlarmType, which is field 2 of an AlarmMember."""
NAME_BYTES = 17
"""The length of a record's name, without the mark of a deletion."""

KEY_TAG = 0x0A
"""The first byte of a `KeyValue`: the tag of its key."""
UP_TO_THE_VALUE = re.compile(rb"(?:[\x10\x18\x20][\x80-\xff]*[\x00-\x7f])*\x2a")
"""Matches what lies between a record's key and the length of its value. That is several times as fast as decoding.

The tags 0x10, 0x18 and 0x20 begin the create revision, the mod revision and the version. 0x2a is the value's tag.
"""


Record = tuple[bytes, int, int, int, int, int, int]
"""The summary of one record, without its value. It is a plain tuple, because a named one takes too long to create.

The fields are:

0. the key
1. the revision
2. 1 for a deletion, or else 0
3. the length of the value
4. all bytes that the record takes in its page
5. the offset of its `KeyValue` in the file, or in the bucket's only page if that is inline (see `btree`)
6. the length of its `KeyValue`
"""

# The positions of the fields that are read by index.
KEY: Final = 0
REVISION: Final = 1
STORED_BYTES: Final = 4


class KeyVersions:
    """The keys of a database that does not change, such as a snapshot. Methods raise Damage or OSError."""

    def __init__(self, descriptor: int) -> None:
        self._file = descriptor
        self._tree = Tree(descriptor)
        contents = bolt.contents(self._tree)
        self.revision = contents.revision
        self.compact_revision = contents.compact_revision
        self.size_bytes = self._tree.meta.size_bytes  # etcd's dbSize

        with errors_as_damage():
            buckets = self._tree.buckets()
            self._keys = buckets.pop(KEYS, None)  # so `buckets` keeps only the others
            self._leases = buckets.get(LEASES)

            # The bytes of all pages that do not belong to the bucket of the keys.
            others = (page for bucket in (self._tree.root, *buckets.values()) for page in self._tree.pages(bucket))
            self._other_bytes = META_PAGES * self._tree.meta.page_size + sum(map(_own_bytes, others))
            self.has_nospace = any(
                int_fields(alarm).get(2) == NOSPACE for alarm, _ in self._tree.pairs(buckets.get(ALARMS))
            )
            top = next(self._tree.pages(self._keys), None)

        # A small bucket has no page of its own in the file, so `read` takes its records from this copy.
        self._inline = top.content if top is not None and not top.offset else None
        self.in_use_bytes = 0
        """The size of the pages that are not free. It is complete once `records` has ended."""

    def records(self, on_bytes: Callable[[int], None] = lambda _: None) -> Iterator[Record]:
        """Yield all records, oldest first, and count `in_use_bytes`. `on_bytes` gets that count as progress."""
        self.in_use_bytes = self._other_bytes
        with errors_as_damage():
            for page in self._tree.pages(self._keys):
                self.in_use_bytes += _own_bytes(page)
                # The pages in use cannot add up to more than the file, unless two branches point to the same page.
                if self.in_use_bytes > self.size_bytes:
                    raise DatabaseDamage("its tree has a page more than once")
                if page.is_branch:
                    on_bytes(self.in_use_bytes)
                else:
                    yield from _records_of(page)

    def read(self, offset: int, length: int) -> KeyValue:
        """Return the content of a record, given the last two fields of its `Record`."""
        message = os.pread(self._file, length, offset) if self._inline is None else self._inline[offset:][:length]
        try:
            return KeyValue.decode(message)
        except ValueError, IndexError:
            with errors_as_damage():  # entered only on an error, because entering takes as long as decoding
                raise

    def lease_ttl(self, lease: int) -> int | None:
        """Return the seconds for which a lease was granted, or None if it has ended."""
        if self._leases is None:
            return None
        with errors_as_damage():
            name = lease.to_bytes(8, "big", signed=True)
            page = self._tree.leaf_of(self._leases, name)
            leases = (page.content[begin:end] for _, key, begin, end in page.elements() if key == name)
            return next((int_fields(granted).get(2) for granted in leases), None)  # field 2 of a Lease is its TTL

    def defragmented_bytes(self, stored: Iterable[int]) -> int:
        """Estimate the database's size after a defragmentation, if it had only records with these `STORED_BYTES`."""
        return self._other_bytes + packed_bytes(stored, NAME_BYTES, self._tree.meta.page_size)


def _own_bytes(page: Page) -> int:
    """Return the bytes that the page takes in the file. An inline page takes none beyond its parent's."""
    return len(page.content) if page.offset else 0


def _records_of(leaf: Page) -> Iterator[Record]:
    """Yield the writes and deletions in one leaf of the key bucket. Raise Damage for a record without a key."""
    offset, content = leaf
    for _, name, begin, end in leaf.elements():
        if begin == end:  # the record of a revision bump
            continue
        # The key has `length` bytes from `at` on. The tuple below has the fields of `Record`, in their order.
        length, at = varint(content, begin + 1)
        if content[begin] != KEY_TAG or at + length > end:
            raise DatabaseDamage("a record has no key")
        value = UP_TO_THE_VALUE.match(content, at + length, end)
        yield (
            content[at : at + length],
            int.from_bytes(name[:8]),
            1 if len(name) > NAME_BYTES else 0,
            varint(content, value.end())[0] if value else 0,
            LEAF.size + len(name) + end - begin,
            offset + begin,
            end - begin,
        )
