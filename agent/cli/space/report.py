"""What fills the database of a snapshot, and what would free space."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from agent.cli.keys.index import Entry, KeyIndex
from agent.cli.space import pace
from agent.cli.space.pace import Size
from agent.cli.space.usage import Node, Shape, tree


@dataclass(frozen=True, slots=True)
class Measured:
    """A snapshot's database."""

    name: str
    revision: int
    compact_revision: int
    size: Size


@dataclass(frozen=True, slots=True)
class SpaceReport:
    now: Measured
    earlier: Measured | None
    quota_bytes: int
    compaction_frees_bytes: int  # within the file. All three are estimates, for the whole database
    defragmentation_frees_bytes: int
    both_free_bytes: int
    tree: Node
    most_versions: tuple[Entry, ...]

    @property
    def bytes_per_day(self) -> int | None:
        return None if self.earlier is None else pace.bytes_per_day(self.earlier.size, self.now.size)

    @property
    def full_at(self) -> datetime | None:
        return pace.full_at(self.now.size, self.bytes_per_day, self.quota_bytes)


def space_report(
    index: KeyIndex, earlier: KeyIndex | None, prefix: bytes, shape: Shape, quota_bytes: int
) -> SpaceReport:
    """Return the report for a snapshot. Its index has all keys; the prefix limits the lists."""
    size_bytes = index.database.size_bytes
    packed, compacted = (min(size_bytes, index.defragmented_bytes(compacted=each)) for each in (False, True))
    return SpaceReport(
        now=_measured(index),
        earlier=None if earlier is None else _measured(earlier),
        quota_bytes=quota_bytes,
        compaction_frees_bytes=max(0, packed - compacted),
        defragmentation_frees_bytes=size_bytes - packed,
        both_free_bytes=size_bytes - compacted,
        tree=tree(prefix, index.sizes(), () if earlier is None else earlier.sizes(), shape),
        most_versions=tuple(index.most_versions(prefix, shape.top)),
    )


def _measured(index: KeyIndex) -> Measured:
    database = index.database
    size = Size(index.as_of, database.size_bytes, database.in_use_bytes, database.has_nospace)
    return Measured(str(index.name), index.revision, database.compact_revision, size)
