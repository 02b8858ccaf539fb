"""Drops NOSPACE alarms from a private copy of a database, so that a cluster restored from it takes puts at once.

etcd decides whether to refuse a put when it applies the entry. So two databases must never get the same entries if
only one has an alarm:

- An initial member drops none. Another one may have an older agent.
- A snapshot of a generation keeps its alarms, because the log archive may be replayed on it.

Functions raise Damage or OSError.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from agent.etcd.files import bolt
from agent.etcd.files.btree import Tree, errors_as_damage
from agent.etcd.files.btree_writer import replace_buckets
from agent.etcd.files.key_versions import ALARMS, NOSPACE
from agent.etcd.protobuf_fields import int_fields
from agent.model.ids import MemberId


def drop(database: Path, only_of: MemberId | None = None) -> None:
    """Drop the alarms of all members, or of one. A file that has none stays as it is."""
    with database.open("r+b") as file, errors_as_damage():
        tree = Tree(file.fileno())
        alarms = list(tree.pairs(tree.buckets().get(ALARMS)))
        kept = [(alarm, value) for alarm, value in alarms if not _is_dropped(alarm, only_of)]
        if kept != alarms:
            replace_buckets(file, {ALARMS: kept})


def as_import(database: Path) -> Iterator[bytes]:
    """Drop the alarms, and yield the database as a snapshot. If it is still full, the first put raises a new one."""
    drop(database)
    yield from bolt.as_snapshot(database)


def _is_dropped(alarm: bytes, only_of: MemberId | None) -> bool:
    """Parse an AlarmMember (1: the member, 2: the type)."""
    fields = int_fields(alarm)
    return fields.get(2) == NOSPACE and only_of in (None, fields.get(1))
