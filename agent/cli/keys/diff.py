"""Compares the keys of two snapshots."""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum
from typing import NamedTuple

from agent.cli.keys.index import KeyIndex, Version
from agent.etcd.key_value import KeyValue

ABSENT: Version = (0, b"", None)


class Kind(StrEnum):
    ADDED = "added"
    CHANGED = "changed"  # its value or its lease
    DELETED = "deleted"
    REWRITTEN = "rewritten"  # written again with the same value and lease
    UNCHANGED = "unchanged"


class Difference(NamedTuple):
    """One key in both snapshots. None means that it does not exist there."""

    kind: Kind
    key: bytes
    before: KeyValue | None
    after: KeyValue | None
    deleted_at: int | None = None  # None: it is not deleted, or the second snapshot does not have the deletion


def differences(first: KeyIndex, second: KeyIndex) -> Iterator[Difference]:
    """Yield each key that exists in either snapshot, in order.

    Values are always compared: after a recovery, the same revision can stand for another write.
    """
    for key, (written_at, _, before), (revision, _, after) in _side_by_side(first.newest(), second.newest()):
        if after is not None:
            yield Difference(_kind_of_write(before, after), key, before, after)
        elif before is not None:
            yield Difference(Kind.DELETED, key, before, None, revision if revision > written_at else None)


def _kind_of_write(before: KeyValue | None, after: KeyValue) -> Kind:
    if before is None:
        return Kind.ADDED
    if before.value != after.value or before.lease != after.lease:
        return Kind.CHANGED
    return Kind.UNCHANGED if before.mod_revision == after.mod_revision else Kind.REWRITTEN


def _side_by_side(first: Iterator[Version], second: Iterator[Version]) -> Iterator[tuple[bytes, Version, Version]]:
    """Yield each key with its version on both sides. Both streams are in the order of keys."""
    other = next(second, None)
    for one in first:
        key = one[1]
        while other is not None and other[1] < key:
            yield other[1], ABSENT, other
            other = next(second, None)
        if other is not None and other[1] == key:
            yield key, one, other
            other = next(second, None)
        else:
            yield key, one, ABSENT

    while other is not None:
        yield other[1], ABSENT, other
        other = next(second, None)
