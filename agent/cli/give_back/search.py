"""Searches the snapshots and the log archive, newest first, for the moment before a namespace's deletion began.

A database has the Namespace's versions only since its last compaction. So the search reads the archive's entries first,
and replays to the last entry about the Namespace before each compaction. It downloads no snapshot in between.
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


class Found(NamedTuple):
    copy: Copy
    revision: int | None  # None: the copy's newest
    is_as_named: bool  # by `--from` or `--at`
    notes: list[str]


def stops_in(entries: Iterable[tuple[int, bytes]], is_wanted: Callable[[bytes], bool]) -> tuple[list[int], int | None]:
    """Return the index of the last wanted entry before each compaction and the end, and the last of all."""
    stops = list[int]()
    index = None
    is_compacted = True
    for index, entry in entries:
        if is_wanted(entry):
            stops[len(stops) if is_compacted else -1 :] = [index]
            is_compacted = False
        is_compacted |= is_compaction(entry)
    return stops, index


def places(
    past: Past, is_wanted: Callable[[bytes], bool], last_in: Callable[[int], int]
) -> Iterator[tuple[Place, Place | None]]:
    """Yield the states that may show a wanted raft entry, newest first, each with the last before a gap.

    `last_in` returns the last revision of a generation that counts, or 0 if none does.
    """
    later: Place | None = None
    end: Place | None = None
    for stretch in reversed(past.stretches):
        name = stretch.base.name
        if not last_in(name.generation):
            continue
        if later is not None and later.stretch.base.name.generation != name.generation:
            yield later, end
            later = None
        if name.revision <= last_in(name.generation):
            stops, reached = _scan(past, stretch, is_wanted, last_in(name.generation))
            has_gap = stretch.has_gap(reached)
            if later is not None and (stops or has_gap):
                yield later, end
            end = Place(stretch, reached) if has_gap else end
            yield from ((Place(stretch, stop), end) for stop in reversed(stops))
        later = Place(stretch)
    if later is not None:
        yield later, end


def _scan(
    past: Past, stretch: Stretch, is_wanted: Callable[[bytes], bool], revision: int
) -> tuple[list[int], int | None]:
    if stretch.end is not None:
        console.note(f"searching the log archive after {timestamp(stretch.base.name.taken_at)} ...")
    entries = stretch.entries(past.chunks, revision=revision)
    return stops_in(((index, entry) for index, entry, _ in entries), is_wanted)


@dataclass(slots=True)
class Search:
    past: Past
    namespace: Namespace
    _last_revision: int = sys.maxsize
    _last_generation: int = sys.maxsize
    _ends: dict[int, int] = field(default_factory=dict)  # see `Past.ends`

    @contextmanager
    def find(self, source: Source | Point | None, created_at: int | None) -> Iterator[Found]:
        """Provide the state to give back. Raise Refused if there is none.

        A named state counts if the Namespace is active in it. Otherwise the search goes back from there. Without one
        it goes back from the revision `created_at` of the Namespace that the cluster has, if any.
        """
        with ExitStack() as stack:
            found = None if source is None else self._in_named(source, stack)
            if source is None:
                self._last_revision, self._ends = (created_at or sys.maxsize) - 1, self.past.ends()
            found = found or self._in_the_past(stack)
            if found is None:
                raise Refused(f"nothing was changed: {self._why_not(source is not None, created_at is not None)}")
            yield found

    def _in_named(self, source: Source | Point, stack: ExitStack) -> Found | None:
        with ExitStack() as opened:
            copy, revision = opened.enter_context(self.past.named(source))
            last, moment = self._look(copy, revision)
            self._last_revision, self._last_generation = last, copy.generation
            self._ends = self.past.ends(copy.generation)
            if moment is None:
                return None
            stack.enter_context(opened.pop_all())
        if isinstance(moment, Unreadable) and moment.exists:
            note = "warning: the Namespace is encrypted. If it was Terminating by then, Kubernetes deletes it again."
            return Found(copy, last, is_as_named=True, notes=[note])
        if isinstance(moment, Moment) and not moment.is_exact:
            return Found(copy, last, is_as_named=True, notes=[])

        return self._found(copy, moment)

    def _in_the_past(self, stack: ExitStack) -> Found | None:
        console.note(
            f"searching for the deletion of {self.namespace}, newest first. If the name is wrong, this reads all "
            "snapshots and the whole log archive. Ctrl-C is safe: the search changes nothing."
        )
        for place, end in places(self.past, self._is_about_it, self._last_in):
            with ExitStack() as opened:
                copy = self._open(place, opened)
                _, moment = self._look(copy)
                if isinstance(moment, Moment) and not moment.is_exact and end is not None and end != place:
                    later = self._open(end, opened)
                    if (at_the_end := self._look(later)[1]) is not None:
                        copy, moment = later, at_the_end
                if moment is not None:
                    stack.enter_context(opened.pop_all())
                    return self._found(copy, moment)

        return None

    def _is_about_it(self, entry: bytes) -> bool:
        return any(each.covers(self.namespace.key) for each in key_requests(entry, [self.namespace.key]))

    def _last_in(self, generation: int) -> int:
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
        """Return the copy's revision, and what its versions of the Namespace show."""
        with copy.index(revision, self.namespace.key.__eq__) as index:
            versions = ((at, pair) for at, _, pair in index.history())
            last = min(index.revision, self._last_in(copy.generation))
            return index.revision, moment_in(versions, index.database.compact_revision, last)

    def _found(self, copy: Copy, moment: Moment | Unreadable) -> Found:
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
        """Return the option for a state from before this Namespace was created, if the bucket has one."""
        if moment.has_before:
            return copy.option(moment.before)
        for stretch in reversed(self.past.stretches):
            name = stretch.base.name
            if name.generation <= copy.generation and name.revision <= min(
                moment.before, self._last_in(name.generation)
            ):
                return f"--from {name}" if stretch.end is None else f"--at {moment.before}"
        return None

    def _why_not(self, is_named: bool, exists: bool) -> str:
        undone = ". What `recover` undid was not searched: name such a state with --at or --from" * bool(self._ends)
        if exists and not is_named:
            todo = "to give back objects that were deleted from it, name an earlier state with --at or --from"
            return f"{self.namespace} exists, and the bucket shows no earlier one that was deleted: {todo}{undone}"
        where = "up to that point: leave out --from or --at" if is_named else f"at any time: {TAKE}"
        spelling = "check the name, and pass the API server's --etcd-prefix as --prefix"
        return (
            f"the bucket does not show an active {abridged(self.namespace.key)} {where}. Otherwise {spelling}{undone}"
        )
