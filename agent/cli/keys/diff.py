"""Compares the keys of two snapshots."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from itertools import groupby

from agent.cli.keys.index import KeyIndex
from agent.etcd.key_value import KeyValue


class Kind(StrEnum):
    ADDED = "added"
    CHANGED = "changed"  # its value or its lease
    DELETED = "deleted"
    REWRITTEN = "rewritten"  # written again with the same value and lease
    UNCHANGED = "unchanged"


@dataclass(frozen=True, slots=True)
class Difference:
    """One key in both snapshots. None means that it does not exist there."""

    key: bytes
    before: KeyValue | None
    after: KeyValue | None
    deleted_at: int | None = None  # None: it is not deleted, or the second snapshot does not have the deletion

    @property
    def kind(self) -> Kind:
        if self.before is None or self.after is None:
            return Kind.ADDED if self.before is None else Kind.DELETED
        if (self.before.value, self.before.lease) != (self.after.value, self.after.lease):
            return Kind.CHANGED
        return Kind.UNCHANGED if self.before.mod_revision == self.after.mod_revision else Kind.REWRITTEN


def differences(first: KeyIndex, second: KeyIndex) -> Iterator[Difference]:
    """Yield each key that exists in either snapshot, in order.

    Values are always compared: after a recovery, the same revision can stand for another write.
    """
    existing = ((each, False) for each in first.entries() if not each.deleted)
    both = heapq.merge(existing, ((each, True) for each in second.entries()), key=lambda each: each[0].key)
    for key, group in groupby(both, lambda each: each[0].key):
        found = {is_second: entry for entry, is_second in group}
        old, new = found.get(False), found.get(True)
        before = None if old is None else first.read(old)
        if new is not None and not new.deleted:
            yield Difference(key, before, second.read(new))
        elif old is not None:
            yield Difference(key, before, None, new.revision if new and new.revision > old.revision else None)
