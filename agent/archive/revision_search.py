"""Chooses the entries that a replay applies on its way to a revision. It never looks into an entry.

The log has requests, and only etcd knows which of them raise the revision. So a stage sends its entries in steps, and
gets etcd's revision after each. A step takes milliseconds, while a stage loads the whole database.

- An entry raises the revision by at most one. So a step of as many entries as revisions are missing is exact: it
  reaches the revision only with its last entry.
- A longer step is a guess. If a guess reaches the revision, it may have passed it, and the stage is made again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from agent.archive.cursor import Cursor
from agent.archive.shipper import CHUNK_BYTES

EXACT_STEPS = 1000
"""So many steps take about as long as another stage. Then the steps grow, although no header supports them."""

MOST_MISSES = 2
"""After so many wrong guesses, headers no longer count."""


@dataclass(slots=True)
class RevisionSearch:
    """What the steps so far have shown. Each index is that of an entry."""

    revision: int
    _steps: int = 0
    _misses: int = 0
    _step_after: int = 0  # the last step began after this index
    _exact_until: int = 0  # and is a guess if it went beyond this one
    _too_early: int = 0  # after a miss: an index that lacks the revision
    _too_far: int | None = None  # and one that has it, or a later one

    def step(self, cursor: Cursor, limit: int, reached: int) -> Iterable[bytes] | None:
        """Return the entries to apply at the revision `reached`, or None to end the stage. `limit` is in bytes."""
        missing = self.revision - reached
        if missing <= 0 or cursor.taken_bytes >= limit or not cursor.has_more():
            return None
        self._steps += 1
        self._step_after, self._exact_until = cursor.index, cursor.index + missing
        if self._earlier_entries(cursor, reached):
            return self._earlier_chunks(cursor, limit, reached)
        return cursor.take(max(missing, self._stride(cursor.index)), limit - cursor.taken_bytes)

    def has_passed(self, index: int, reached: int) -> bool:
        """Return whether a stage that ended here may have entries after the one that gave the revision."""
        return reached >= self.revision and index > self._exact_until

    def note_miss(self, index: int) -> None:
        self._misses += 1
        self._too_early, self._too_far = self._step_after, index

    def _stride(self, index: int) -> int:
        """Return the length of a step without headers. A miss leaves a thousandth of the entries in doubt."""
        if self._too_far is None:
            return 1 << max(0, self._steps - EXACT_STEPS)
        return max(self._too_early - index, (self._too_far - index) // EXACT_STEPS)

    def _earlier_chunks(self, cursor: Cursor, limit: int, reached: int) -> Iterator[bytes]:
        while cursor.taken_bytes < limit and cursor.has_more() and (count := self._earlier_entries(cursor, reached)):
            yield from cursor.take(count, limit - cursor.taken_bytes)
            assert cursor.header is not None
            if cursor.index == self._exact_until and cursor.header.revision >= self.revision - 1:
                return  # this may be the revision, and the next chunk may be unreadable

    def _earlier_entries(self, cursor: Cursor, reached: int) -> int:
        """Return how many entries the next chunk has left, if its header suggests that it ends before the revision.

        A header's revision is only a lower bound. It is often one too low, and a full chunk repeats the one before it.
        """
        assert cursor.chunk is not None
        header = cursor.chunk.header
        changes_nothing = header.revision <= reached and header.first_index > cursor.index
        is_earlier = header.revision < self.revision - 1 or changes_nothing
        is_doubted = self._too_far is not None and (header.end.index >= self._too_far or self._misses >= MOST_MISSES)
        if not is_earlier or is_doubted or sum(map(len, cursor.chunk.entries)) >= CHUNK_BYTES // 2:
            return 0
        return header.end.index - cursor.index
