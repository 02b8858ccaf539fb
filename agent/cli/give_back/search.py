"""Searches the snapshots and the log archive, newest first, for the moment before a namespace's deletion began.

A database has the Namespace's versions only since its last compaction. So the search reads the archive's entries first,
and replays to the last entry about the Namespace before each compaction. It downloads no snapshot in between.

`listing` uses the same walk through the past, `places`, to find deletions of any keys.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

from agent.cli.give_back.kubernetes import Namespace
from agent.cli.give_back.moment import Moment, Unreadable, moment_in
from agent.cli.give_back.source import Past, Place
from agent.cli.give_back.stretches import Stretch
from agent.cli.keys.download import Source
from agent.cli.shared import console
from agent.cli.snapshot.states import Copy
from agent.etcd.files.key_requests import is_compaction, key_requests
from agent.model.bucket.log_archive import Point
from agent.model.faults import CallError, Refused
from agent.model.units import timestamp
from agent.system.quoting import abridged

TAKE = "if it was deleted in the last five minutes, run `snapshot take` at once, and then this command again"
"""Kubernetes' API server compacts every five minutes. Until then, a new snapshot's history has the deletion."""


class Found(NamedTuple):
    """The state to give back."""

    copy: Copy
    revision: int | None  # None: the copy's newest
    is_as_named: bool  # it is the very state that `--from` or `--at` names, and not one that the search has found
    notes: list[str]  # for the operator


def stops_in(entries: Iterable[tuple[int, bytes]], is_wanted: Callable[[bytes], bool]) -> tuple[list[int], int | None]:
    """Return the indexes to which a replay must go to see every wanted entry, and that of the last entry of all.

    A database shows all entries since its last compaction, so the last wanted one before each compaction is enough.
    With wanted entries 3, 5 and 9, and a compaction at 7, the stops are 5 and 9. Without entries, the last is None.
    """
    stops = list[int]()
    index = None
    needs_new_stop = True
    for index, entry in entries:
        if is_wanted(entry):
            if needs_new_stop:
                stops.append(index)
            else:
                stops[-1] = index
            needs_new_stop = False
        needs_new_stop |= is_compaction(entry)
    return stops, index


def places(
    past: Past, is_wanted: Callable[[bytes], bool], last_in: Callable[[int], int]
) -> Iterator[tuple[Place, Place | None]]:
    """Yield the states whose history may show a wanted raft entry, newest first.

    Say there are snapshots A, B and C, and only the entries between A and B have a wanted one. The states are then B,
    which may show that entry without a replay; the replay from A to that entry; and A, the oldest snapshot. C is not
    among them, unless the log archive has a gap between B and C.

    Each state comes with a second one, or None: the last state that the log archive has before its next gap or its end.
    `last_in` returns the last revision of a generation that is to be searched, or 0 to skip that generation.
    """
    # A snapshot's history shows the stretch before it. So a snapshot waits here until that stretch has been scanned.
    next_snapshot: Place | None = None
    before_gap: Place | None = None
    for stretch in reversed(past.stretches):
        name = stretch.base.name
        if not last_in(name.generation):
            continue

        # No entries lead up to a generation's oldest snapshot, so only its own history can show what came before.
        if next_snapshot is not None and next_snapshot.stretch.base.name.generation != name.generation:
            yield next_snapshot, before_gap
            next_snapshot = None

        if name.revision <= last_in(name.generation):
            stops, reached = _scan(past, stretch, is_wanted, last_in(name.generation))
            has_gap = stretch.has_gap(reached)
            # The next snapshot may show the wanted entries without a replay, and also some that the archive lacks.
            if next_snapshot is not None and (stops or has_gap):
                yield next_snapshot, before_gap
            if has_gap:
                before_gap = Place(stretch, reached)
            yield from ((Place(stretch, stop), before_gap) for stop in reversed(stops))
        next_snapshot = Place(stretch)

    if next_snapshot is not None:  # the oldest of all
        yield next_snapshot, before_gap


def _scan(
    past: Past, stretch: Stretch, is_wanted: Callable[[bytes], bool], revision: int
) -> tuple[list[int], int | None]:
    """Read the stretch's entries up to about this revision, and return their `stops_in`."""
    if stretch.end is not None:
        console.note(f"searching the log archive after {timestamp(stretch.base.name.taken_at)} ...")
    entries = stretch.entries(past.chunks, revision=revision)
    return stops_in(((index, entry) for index, entry, _ in entries), is_wanted)


@dataclass(slots=True)
class Search:
    """One search for one namespace."""

    past: Past
    namespace: Namespace

    # Where the search begins. It only goes back from there.
    _last_revision: int = sys.maxsize
    _last_generation: int = sys.maxsize
    _ends: dict[int, int] = field(default_factory=dict)  # by generation, the last revision that no `recover` undid

    @contextmanager
    def find(self, source: Source | Point | None, created_revision: int | None) -> Iterator[Found]:
        """Provide the state to give back. Raise Refused if there is none.

        A named `source` counts if the Namespace is active in it. Otherwise the search goes back from there.

        Without a source, it goes back from the newest state. But if the cluster has a Namespace of that name, it goes
        back from before that one's `created_revision`, to find the one that was deleted.
        """
        with ExitStack() as stack:
            found = None if source is None else self._in_named(source, stack)
            if source is None:
                self._last_revision = (created_revision or sys.maxsize) - 1  # no limit if the cluster has no Namespace
                self._ends = self.past.ends()

            found = found or self._in_the_past(stack)
            if found is None:
                raise Refused(f"nothing was changed: {self._why_not(source is not None, created_revision is not None)}")
            yield found

    def _in_named(self, source: Source | Point, stack: ExitStack) -> Found | None:
        """Return the state to give back if the named one's database has it, or None. `stack` then keeps that open."""
        with ExitStack() as opened:
            copy, revision = opened.enter_context(self.past.named(source))
            last, moment = self._look(copy, revision)
            self._last_revision = last
            self._last_generation = copy.generation
            self._ends = self.past.ends(copy.generation)
            if moment is None:
                return None
            stack.enter_context(opened.pop_all())

        if isinstance(moment, Unreadable) and moment.exists:
            note = "warning: the Namespace is encrypted. If it was Terminating by then, Kubernetes deletes it again."
            return Found(copy, last, is_as_named=True, notes=[note])
        if isinstance(moment, Moment) and not moment.is_exact:  # the Namespace is active in the named state
            return Found(copy, last, is_as_named=True, notes=[])

        return self._found(copy, moment)

    def _in_the_past(self, stack: ExitStack) -> Found | None:
        """Return the newest state in the bucket in which the Namespace is active, or None. `stack` keeps it open."""
        console.note(
            f"searching for the deletion of {self.namespace}, newest first. If the name is wrong, this reads all "
            "snapshots and the whole log archive. Ctrl-C is safe: the search changes nothing."
        )
        for place, before_gap in places(self.past, self._is_about_it, self._last_in):
            with ExitStack() as opened:
                copy = self._open(place, opened)
                _, moment = self._look(copy)

                # If the Namespace is still active here, the archive does not show its deletion. Its objects may have
                # changed since this state, so the last one before the archive's gap is better.
                is_still_active = isinstance(moment, Moment) and not moment.is_exact
                if is_still_active and before_gap is not None and before_gap != place:
                    last_known = self._open(before_gap, opened)
                    if (at_the_end := self._look(last_known)[1]) is not None:
                        copy, moment = last_known, at_the_end
                if moment is not None:
                    stack.enter_context(opened.pop_all())
                    return self._found(copy, moment)

        return None

    def _is_about_it(self, entry: bytes) -> bool:
        """Return whether this raft entry may write or delete the Namespace."""
        return any(request.covers(self.namespace.key) for request in key_requests(entry, [self.namespace.key]))

    def _last_in(self, generation: int) -> int:
        """Return the last revision of this generation that is searched, or 0 if none is."""
        if generation > self._last_generation:
            return 0
        return min(self._last_revision, self._ends.get(generation, sys.maxsize))

    def _open(self, place: Place, stack: ExitStack) -> Copy:
        try:
            return stack.enter_context(self.past.open(place))
        except CallError as trouble:
            todo = (
                "name another state with --from"
                if place.entry is None
                else f"a replay needs etcd on this machine, as on an instance; or, {TAKE}"
            )
            raise Refused(f"the search for {self.namespace} stops: {trouble}; {todo}") from trouble

    def _look(self, copy: Copy, revision: int | None = None) -> tuple[int, Moment | Unreadable | None]:
        """Return the revision at which the copy is read, and what its versions of the Namespace show up to there."""
        with copy.index(revision, self.namespace.key.__eq__) as index:
            versions = ((at, pair) for at, _, pair in index.history())
            last = min(index.revision, self._last_in(copy.generation))
            return index.revision, moment_in(versions, index.database.compact_revision, last)

    def _found(self, copy: Copy, moment: Moment | Unreadable) -> Found:
        """Return the state at this moment, with its notes. Raise Refused if the Namespace is encrypted."""
        if isinstance(moment, Unreadable):
            why = f"{self.namespace} is encrypted, so its versions do not show when the deletion began"
            written = f"It was last written at revision {', '.join(map(str, moment.written_at))}"
            raise Refused(
                f"nothing was changed: {why}. {written}. Name a state from before the deletion with --at or --from"
            )

        when = "" if moment.deleted_at is None else f", at {timestamp(moment.deleted_at)}"
        notes = [f"The deletion of {self.namespace} began with revision {moment.revision + 1}{when}."]
        if not moment.is_exact:
            lacks = "The bucket does not show its deletion, so later changes are missing"
            notes = [f"warning: this is the last known state of {self.namespace}. {lacks}: {TAKE}."]
        if earlier := self._option_before(copy, moment):
            notes.append(
                f"If an earlier namespace of that name was deleted too, and you want that one, pass {earlier}."
            )

        return Found(copy, moment.revision, is_as_named=False, notes=notes)

    def _option_before(self, copy: Copy, moment: Moment) -> str | None:
        """Return the option for a state from before this Namespace was created, or None if the bucket has none."""
        if moment.has_before:
            return copy.option(moment.before)

        # Otherwise use the newest snapshot from before then: replayed if the log archive continues it, or as it is.
        for stretch in reversed(self.past.stretches):
            name = stretch.base.name
            last = min(moment.before, self._last_in(name.generation))
            if name.generation <= copy.generation and name.revision <= last:
                return f"--from {name}" if stretch.end is None else f"--at {moment.before}"
        return None

    def _why_not(self, is_named: bool, exists: bool) -> str:
        """Return why nothing was found. `is_named`: the operator named a source. `exists`: the Namespace does now."""
        undone = ". What `recover` undid was not searched: name such a state with --at or --from" if self._ends else ""
        if exists and not is_named:
            todo = "to give back objects that were deleted from it, name an earlier state with --at or --from"
            return f"{self.namespace} exists, and the bucket shows no earlier one that was deleted: {todo}{undone}"
        where = "up to that point: leave out --from or --at" if is_named else f"at any time: {TAKE}"
        spelling = "check the name, and pass the API server's --etcd-prefix as --prefix"
        return (
            f"the bucket does not show an active {abridged(self.namespace.key)} {where}. Otherwise {spelling}{undone}"
        )
