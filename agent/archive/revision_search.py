"""Chooses the entries that a replay applies on its way to a revision, so that it stops exactly at that revision.

The raft log has requests, and only etcd knows which of them raise the revision. Applied entries cannot be taken back,
except by repeating the *stage*: one run of a temporary etcd, which loads the whole database (`stages.py`). So a stage
sends its entries in *steps*, which take milliseconds, and gets etcd's revision after each step.

- An entry raises the revision by at most one. So if 50 revisions are missing, a step of 50 entries is *exact*: it can
  reach the revision only with its last entry.
- Exact steps are slow if few entries raise the revision. A longer step is a *guess*. One kind of guess takes whole
  chunks, because their headers name a lower revision than the wanted one. The other kind takes a growing number of
  entries, when exact steps have taken too long.
- A guess that reaches the revision may have applied entries after it. That is a *miss*, and the stage is made again.

So a wrong guess costs only time.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from agent.archive.chunk_maker import CHUNK_BYTES
from agent.archive.cursor import Cursor

EXACT_STEPS = 1000
"""So many steps take about as long as another stage. After them, a guess is worth the risk of a miss."""

MOST_MISSES = 2
"""After so many misses, the revisions in the chunks' headers are no longer believed."""


@dataclass(slots=True)
class RevisionSearch:
    """The search for one revision, across all stages of a replay. Each index is the raft index of an entry.

    The replay calls `step` until the stage ends, and then `has_passed`. If that is true, it calls `note_miss`, and
    repeats the stage.
    """

    revision: int  # the wanted one
    _steps: int = 0  # counted over all stages
    _misses: int = 0

    # The last step.
    _step_after: int = 0  # it began after this index
    _exact_until: int = 0  # it was a guess if it went beyond this index

    # The last miss. The entry that gives the revision lies between these two.
    _too_early: int = 0  # at this index, etcd had a lower revision
    _too_far: int | None = None  # at this index, it had the revision or a higher one; None: there was no miss

    def step(self, cursor: Cursor, limit_bytes: int, reached: int) -> Iterable[bytes] | None:
        """Return the next entries to apply, or None to end the stage.

        `reached` is etcd's present revision. The stage also ends once `cursor.taken_bytes` reaches `limit_bytes`.
        """
        missing = self.revision - reached
        if missing <= 0 or cursor.taken_bytes >= limit_bytes or not cursor.has_more():
            return None

        self._steps += 1
        self._step_after = cursor.index
        self._exact_until = cursor.index + missing

        # Take whole chunks if their headers allow it. Otherwise take an exact step, or a guess if its stride is longer.
        if self._entries_before_revision(cursor, reached):
            return self._chunks_before_revision(cursor, limit_bytes, reached)
        return cursor.take(max(missing, self._stride(cursor.index)), limit_bytes - cursor.taken_bytes)

    def has_passed(self, index: int, reached: int) -> bool:
        """Return whether the stage missed: its last step was a guess, and reached the revision.

        `index` is the stage's last entry, and `reached` is etcd's revision after it.
        """
        return reached >= self.revision and index > self._exact_until

    def note_miss(self, index: int) -> None:
        """Note that the last step, which ended at this index, may have passed the revision."""
        self._misses += 1
        self._too_early = self._step_after
        self._too_far = index

    def _stride(self, index: int) -> int:
        """Return the least number of entries for a step from this index, if no header helps."""
        # Before any miss, the stride is 1 for `EXACT_STEPS` steps, which leaves them exact. Then it doubles each step.
        if self._too_far is None:
            return 1 << max(0, self._steps - EXACT_STEPS)

        # After a miss, go straight to where the missed step began. From there take a thousandth of the rest at a
        # time: a miss over a million entries is followed by steps of at most 1,000.
        return max(self._too_early - index, (self._too_far - index) // EXACT_STEPS)

    def _chunks_before_revision(self, cursor: Cursor, limit_bytes: int, reached: int) -> Iterator[bytes]:
        """Yield the entries of the next chunks, as long as their headers suggest that the revision comes later."""
        while (
            cursor.taken_bytes < limit_bytes
            and cursor.has_more()
            and (count := self._entries_before_revision(cursor, reached))
        ):
            yield from cursor.take(count, limit_bytes - cursor.taken_bytes)

            # The step has so far taken exactly as many entries as revisions were missing. If the header is one too low,
            # the revision is reached. So end the step and ask etcd before the next chunk is downloaded: that chunk may
            # be unreadable, and not needed.
            assert cursor.header is not None
            if cursor.index == self._exact_until and cursor.header.revision >= self.revision - 1:
                return

    def _entries_before_revision(self, cursor: Cursor, reached: int) -> int:
        """Return how many entries the loaded chunk has left, if it seems to end before the revision. Otherwise 0.

        `cursor.has_more()` must just have returned True, so that the loaded chunk is the one with the next entry.
        """
        assert cursor.chunk is not None
        header = cursor.chunk.header

        # A header's revision is only a lower bound. It is often one too low, because the shipper subtracts one while
        # etcd is applying entries. So in a search for revision 100, a chunk whose header says 98 counts as earlier. One
        # that says 99 does not, unless it seems to have no write at all: none of its entries is taken yet, and etcd
        # has its revision already.
        changes_nothing = header.revision <= reached and header.first_index > cursor.index
        is_earlier = header.revision < self.revision - 1 or changes_nothing

        # After a miss, the revision is known to be reached by the entry `_too_far`. A chunk that goes that far does not
        # end before the revision, whatever its header says. After several misses, no header is believed.
        is_doubted = self._too_far is not None and (header.end.index >= self._too_far or self._misses >= MOST_MISSES)
        if not is_earlier or is_doubted:
            return 0

        # A large chunk may be one of several in which the shipper caught up with a backlog. Such a chunk's header only
        # repeats the revision of the chunk before it, which may be far too low.
        if sum(map(len, cursor.chunk.entries)) >= CHUNK_BYTES // 2:
            return 0
        return header.end.index - cursor.index
