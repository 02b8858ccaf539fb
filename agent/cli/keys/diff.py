"""Compares the keys of two snapshots, for `snapshot diff` and for the warning of `give-back` about newer data.

A snapshot may not fit in memory, so both are read in the order of their keys, side by side. Each gives the newest
`Version` of a key: the tuple (revision, key, content). If the key was deleted, the content is None and the revision is
that of the deletion. After a compaction, a snapshot has no trace of such a key.
"""

from collections.abc import Iterator
from enum import StrEnum
from typing import Final, NamedTuple

from agent.cli.keys.index import KeyIndex, Version
from agent.etcd.key_value import KeyValue

ABSENT: Version = (0, b"", None)
"""Stands in for a key of which a snapshot has no trace: like a deletion, but at revision 0."""

_KEY: Final = 1
"""The position of the key in a `Version`."""


class Kind(StrEnum):
    """What has happened to a key from the first snapshot to the second."""

    ADDED = "added"
    CHANGED = "changed"  # its value or its lease
    DELETED = "deleted"
    REWRITTEN = "rewritten"  # written again with the same value and lease
    UNCHANGED = "unchanged"


class Difference(NamedTuple):
    """One key, as the first snapshot has it (`before`) and as the second does (`after`). None: it does not exist."""

    kind: Kind
    key: bytes
    before: KeyValue | None
    after: KeyValue | None
    deleted_at: int | None = None  # the revision of the deletion; None unless the second snapshot shows that deletion


def differences(first: KeyIndex, second: KeyIndex) -> Iterator[Difference]:
    """Yield a Difference for each key that exists in either snapshot, sorted by key, and also if it is unchanged.

    Equal revisions do not prove equal values: after a recovery, the same revision can stand for another write. So the
    values are always compared.
    """
    for key, (written_at, _, before), (revision, _, after) in _side_by_side(first.newest(), second.newest()):
        if after is not None:
            yield Difference(_kind_of_write(before, after), key, before, after)
        elif before is not None:
            # The key is gone. `revision` is that of its deletion only if it follows the first snapshot's write. It is 0
            # if the second snapshot has no trace of the key, and may be earlier if that snapshot is the older one.
            deleted_at = revision if revision > written_at else None
            yield Difference(Kind.DELETED, key, before, None, deleted_at)


def _kind_of_write(before: KeyValue | None, after: KeyValue) -> Kind:
    """Return what has happened to a key that exists in the second snapshot."""
    if before is None:
        return Kind.ADDED
    if before.value != after.value or before.lease != after.lease:
        return Kind.CHANGED
    return Kind.UNCHANGED if before.mod_revision == after.mod_revision else Kind.REWRITTEN


def _side_by_side(first: Iterator[Version], second: Iterator[Version]) -> Iterator[tuple[bytes, Version, Version]]:
    """Merge two streams that are sorted by key. Yield each key with its version on each side, or `ABSENT`."""
    pending = next(second, None)  # the next version of the second stream
    for version in first:
        key = version[_KEY]
        while pending is not None and pending[_KEY] < key:
            yield pending[_KEY], ABSENT, pending
            pending = next(second, None)
        if pending is not None and pending[_KEY] == key:
            yield key, version, pending
            pending = next(second, None)
        else:
            yield key, version, ABSENT

    # The first stream has ended, so the remaining keys are only in the second.
    while pending is not None:
        yield pending[_KEY], ABSENT, pending
        pending = next(second, None)
