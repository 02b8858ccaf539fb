"""Chooses the past states that are worth opening, in a search for certain raft entries.

Only a database shows what an entry has changed, and only since its last compaction. Opening one is slow: it takes a
download, and perhaps a replay. So the log archive is scanned first, from its newest chunk back.

Say there are snapshots A, B and C, and only the entries between A and B have a wanted one. The candidates are then B,
which may show that entry without a replay; the replay from A to that entry; and A, the oldest snapshot. C is not among
them, unless the log archive has a gap between B and C.
"""

import sys
from collections import defaultdict
from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from itertools import takewhile
from typing import NamedTuple

from agent.cli.give_back.scope import Scope
from agent.cli.give_back.source import Past, Place
from agent.cli.give_back.stretches import Stretch
from agent.cli.give_back.unsearched import Period, Unsearched, Why
from agent.cli.shared import console
from agent.etcd.files.key_requests import is_compaction
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.faults import CallError, Refused
from agent.model.known import UnknownReason
from agent.model.units import timestamp


@dataclass(slots=True)
class Allowance:
    """What a search may still read. It counts work, so no clock matters, and a quiet past is searched further."""

    chunks: int = 7200  # two hours, if clients write in each second
    states: int = 5  # each costs the download of a snapshot, and perhaps a replay

    @classmethod
    def unlimited(cls) -> Allowance:
        return cls(sys.maxsize, sys.maxsize)


class Candidate(NamedTuple):
    """A state whose history may show a wanted entry."""

    place: Place
    before_gap: Place  # the last state that the log archive is known to reach from `place`; it may be `place` itself


class Scan:
    """Goes back through the stretches (`stretches.py`), and knows at each moment what it has not searched.

    The caller may narrow `scope` between two candidates. It must call `close`.
    """

    def __init__(self, past: Past, is_wanted: Callable[[bytes], bool], scope: Scope, period: Period | None) -> None:
        """Prepare to scan the stretches that overlap `period`. None: all."""
        self._past = past
        self._stretches = past.stretches
        self._is_wanted = is_wanted
        self._scope = scope
        self._not_undone = Scope(scope.ends)  # a copy that the caller does not narrow

        count = len(self._stretches.names)
        positions = range(count) if period is None else self._stretches.within(period)
        self._lowest = positions.start  # the scan ends after this stretch
        self._position = count - 1  # the stretch that is being scanned. All later ones are done, or `skipped`
        self._time: datetime | None = None  # what follows this time in that stretch is done; None: nothing is
        self._chunk: ChunkHeader | None = None  # the last one that is done
        self.skipped: Period | None = None
        self._left_out = defaultdict[Why, list[datetime | None]](list)  # the times that begin and end such periods
        self._before_gap: Place | None = None  # the last state before the oldest gap that was passed
        self._steps = self._go_back()
        self._skip_to(positions.stop - 1)

    def close(self) -> None:
        self._steps.close()

    def candidates(self, allowance: Allowance) -> Iterator[Candidate]:
        """Yield the next candidates, newest first, until the allowance is used up. A further call goes on."""
        while allowance.chunks > 0 and allowance.states > 0 and (step := next(self._steps, None)) is not None:
            if isinstance(step, ChunkHeader):
                allowance.chunks -= 1
                self._chunk = step
            else:
                allowance.states -= 1
                yield Candidate(step, self._before_gap or step)

    def is_cut_off(self, place: Place, trouble: CallError) -> bool:
        """Return whether a candidate could not be opened because an entry before it is lost, and note that as a gap.

        No replay gets beyond a lost entry, so the gap lasts up to the candidate. The scan offers the states before it.
        """
        entry = place.entry
        if entry is None or not isinstance(trouble, Refused) or trouble.unknown.why is not UnknownReason.FAILED:
            return False

        reached_at = place.stretch.base.name.taken_at
        with closing(place.stretch.entries(self._past.chunks)) as entries:
            for index, _, chunk in entries:
                if index == entry:
                    return False
                reached_at = chunk.at
        self._left_out[Why.GAP] += (reached_at, self._time)
        return True

    # ---- what is left ------------------------------------------------------------------------------------------------

    def remaining(self) -> list[int]:
        """Return the positions of the stretches that are not done, and may show something in scope. Oldest first."""
        return [position for position in range(self._position + 1) if self._is_in_scope(position)]

    def rest(self, lowest: int = 0) -> Period | None:
        """Return the period of the `remaining` stretches from this one on, or None if there is none."""
        positions = [position for position in self.remaining() if position >= lowest]
        if not positions:
            return None
        end = self._time if positions[-1] == self._position else self._stretches.ends_at(positions[-1])
        return Period.around([*(self._stretches.names[position].taken_at for position in positions), end])

    def has_passed(self, generation: int, revision: int) -> bool:
        """Return whether the scan has gone back beyond this revision, as far as the chunks' headers show."""
        chunk = self._chunk
        return not self.remaining() or (
            chunk is not None and (chunk.generation, chunk.revision) < (generation, revision)
        )

    def out_of_reach(self) -> list[Unsearched]:
        """Return what no search can cover, or may offer, as far as the scan has seen it."""
        passed = (Unsearched(Period.around(self._left_out[why]), why) for why in Why if why in self._left_out)
        return [*passed, *self._past.rolled_back]

    def end_with(self, position: int) -> None:
        """End the scan after this `remaining` stretch. Its snapshot is then the last candidate."""
        self._lowest = position

    def skip_to_last(self) -> None:
        """Go on with the stretch of `end_with`, and leave out those before it in the scan."""
        self._skip_to(self._lowest)

    def _skip_to(self, position: int) -> None:
        if position < self._position:
            self.skipped = self.rest(position + 1)
            self.close()
            self._position = position
            self._time = self._stretches.ends_at(position)
            self._before_gap = None  # the log archive is not known to lead up to it
            self._steps = self._go_back()

    def _is_in_scope(self, position: int) -> bool:
        """Return whether the stretch's entries, or the history of a generation's oldest snapshot, may be in scope."""
        names = self._stretches.names
        name = names[position]
        is_oldest = position == 0 or names[position - 1].generation != name.generation
        return self._scope.has_any_of(name.generation) and (is_oldest or self._scope.has(name))

    # ---- the scan ----------------------------------------------------------------------------------------------------

    def _go_back(self) -> Generator[Place | ChunkHeader]:
        """Yield the place of each candidate, and each chunk once all its candidates have been yielded."""
        while self._position >= self._lowest:
            name = self._stretches.names[self._position]
            self._note_undone()
            stretch = self._stretches.at(self._position) if self._is_in_scope(self._position) else None
            if stretch is not None and self._scope.has(name):
                yield from self._scan(stretch)

            # No entries that the scan reads lead up to this snapshot, so only its own history shows what came before.
            self._time = name.taken_at
            if stretch is not None and self._is_last_of_its_generation() and self._is_in_scope(self._position):
                yield Place(stretch)
            self._position -= 1

    def _is_last_of_its_generation(self) -> bool:
        """Return whether the scan reads no further stretch of the present one's generation."""
        names = self._stretches.names
        earlier = range(self._position - 1, self._lowest - 1, -1)
        of_generation = takewhile(lambda at: names[at].generation == names[self._position].generation, earlier)
        return not any(map(self._stretches.manifest, of_generation))

    def _note_undone(self) -> None:
        """Note the present stretch if the next snapshot lies beyond a state that `recover` went back to."""
        name, *later = self._stretches.names[self._position : self._position + 2]
        is_whole = any(each.generation == name.generation and self._not_undone.has(each) for each in later)
        if name.generation in self._not_undone.ends and not is_whole:
            self._left_out[Why.UNDONE] += (name.taken_at, self._stretches.ends_at(self._position))

    def _scan(self, stretch: Stretch) -> Generator[Place | ChunkHeader]:
        """Do what `_go_back` does, for the entries of one stretch.

        A replay need only go to the last wanted entry before each compaction, because its history has the others. With
        wanted entries 3, 5 and 9, and a compaction at 7, the candidates are 9 and 5.
        """
        name = stretch.base.name
        if stretch.end is not None:
            console.note(f"searching the log archive after {timestamp(name.taken_at)} ...")

        # The next snapshot may show the wanted entries without a replay, and also some that the archive lacks. So it
        # comes before the first replay or gap. It is an iterator, so that it is yielded only once.
        next_snapshot = iter([] if stretch.following is None else [Place(Stretch(stretch.following))])
        expected = stretch.joins_at  # the index of the next entry, unless there is a gap
        is_shown = False  # a candidate has been yielded whose history has the next entry

        with closing(stretch.newest_first(self._past.chunks, self._scope.revisions(name.generation))) as chunks:
            for chunk, entries in chunks:
                for index, entry in entries:
                    if index != expected:
                        yield from next_snapshot
                        self._note_gap(Place(stretch, index), chunk, is_at_the_end=expected == stretch.joins_at)
                        is_shown = False
                    expected = index - 1
                    self._time = chunk.at

                    if is_compaction(entry):
                        is_shown = False
                    elif not is_shown and self._is_wanted(entry):
                        yield from next_snapshot
                        if self._may_be_in_scope(chunk, index):
                            yield Place(stretch, index)
                            is_shown = True

                if not self._scope.has(name):  # a candidate's history has shown all the rest
                    return
                yield chunk

        if expected is None or expected > stretch.base.raft_index:
            yield from next_snapshot
            self._note_gap(Place(stretch), None, is_at_the_end=expected == stretch.joins_at)

    def _may_be_in_scope(self, chunk: ChunkHeader, index: int) -> bool:
        # An entry raises the revision by at most one, and a header's revision is a lower bound.
        least_revision = chunk.revision - (chunk.end.index - index)
        return least_revision <= self._scope.revisions(chunk.generation)

    def _note_gap(self, before: Place, chunk: ChunkHeader | None, *, is_at_the_end: bool) -> None:
        """Note that the entries after this state were not read. `is_at_the_end`: nor were any later in its stretch.

        `chunk` has the state's last entry. None: the state is the stretch's snapshot.
        """
        self._before_gap = before
        name = before.stretch.base.name
        since, revision = (name.taken_at, name.revision) if chunk is None else (chunk.at, chunk.revision)
        why = self._why_left_out_after(before.stretch, revision) if is_at_the_end else Why.GAP
        if why is not None:
            self._left_out[why] += (since, self._time)

    def _why_left_out_after(self, stretch: Stretch, revision: int) -> Why | None:
        """Return why writes in scope may be missing after this revision, where the stretch's entries end, or None."""
        generation = stretch.base.name.generation
        # The next snapshot's history may have narrowed the scope. What lies before its compaction is still in it.
        is_in_scope = revision < self._scope.revisions(generation)
        if is_in_scope and generation in self._stretches.unread:
            return Why.UNREAD
        if stretch.following is not None:
            return Why.GAP if is_in_scope else None

        # The next generation's stretches begin only with its oldest snapshot, and it may have none yet.
        head = self._past.snapshots.head
        if head is not None and generation < head.generation:
            is_noted = generation in self._not_undone.ends  # by `_note_undone`
            return Why.RECOVERY if self._scope.has_any_of(head.generation) and not is_noted else None

        # A generation's archive ends with its last write. But without an archive, the newest writes are unknown.
        return Why.GAP if is_in_scope and stretch.end is None else None
