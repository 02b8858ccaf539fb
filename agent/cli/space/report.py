"""Measures a snapshot for `space`: what fills its database, and what would free space."""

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
    """All figures that `space` prints."""

    now: Measured  # the chosen snapshot, which may be older than the present
    earlier: Measured | None  # the snapshot that the growth is measured from
    quota_bytes: int

    # Estimates for the whole database, whatever the prefix is.
    compaction_frees_bytes: int  # for new writes within the file, which does not shrink
    defragmentation_frees_bytes: int  # by which the file would shrink
    both_free_bytes: int  # by which it would shrink after a compaction and then a defragmentation

    # Of the keys below the prefix.
    tree: Node
    most_versions: tuple[Entry, ...]  # the keys with the most versions in the history

    @property
    def bytes_per_day(self) -> int | None:
        return None if self.earlier is None else pace.bytes_per_day(self.earlier.size, self.now.size)

    @property
    def full_at(self) -> datetime | None:
        return pace.full_at(self.now.size, self.bytes_per_day, self.quota_bytes)


def space_report(
    index: KeyIndex, earlier: KeyIndex | None, prefix: bytes, shape: Shape, quota_bytes: int
) -> SpaceReport:
    """Return the report for a snapshot. `index` must have all keys; the prefix limits only the tree and the list."""
    # Estimate the file's size after a defragmentation alone, and after a compaction and a defragmentation. Their
    # difference is the size of the history, which a compaction frees. An estimate may exceed the file's real size, so
    # it is capped: no saving may come out negative.
    size_bytes = index.database.size_bytes
    defragmented = min(size_bytes, index.defragmented_bytes(compacted=False))
    compacted = min(size_bytes, index.defragmented_bytes(compacted=True))

    return SpaceReport(
        now=_measured(index),
        earlier=None if earlier is None else _measured(earlier),
        quota_bytes=quota_bytes,
        compaction_frees_bytes=max(0, defragmented - compacted),
        defragmentation_frees_bytes=size_bytes - defragmented,
        both_free_bytes=size_bytes - compacted,
        tree=tree(prefix, index.sizes(), () if earlier is None else earlier.sizes(), shape),
        most_versions=tuple(index.most_versions(prefix, shape.top)),
    )


def _measured(index: KeyIndex) -> Measured:
    database = index.database
    size = Size(index.as_of, database.size_bytes, database.in_use_bytes, database.has_nospace)
    return Measured(str(index.name), index.revision, database.compact_revision, size)
