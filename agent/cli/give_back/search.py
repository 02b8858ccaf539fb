"""Searches the snapshots and the log archive, newest first, for the moment before a namespace's deletion began.

Kubernetes first gives the Namespace object a deletionTimestamp, and then deletes the objects in the namespace. So
`give-back --namespace` wants the last revision at which the Namespace was *active*: it existed without that timestamp.

The search opens one database after another, each a snapshot or a replay, and reads the Namespace's versions in it:

- A `Moment` with `is_exact` is the revision just before the deletion began.
- A `Moment` without `is_exact` means that the Namespace is still active at the last revision that was read.
- `Unreadable` means that the Namespace is encrypted, so its versions do not show whether it is active.
- None means that the database has no revision with an active Namespace. The search then goes further back.

A database has the Namespace's versions only since its last compaction, and opening one is slow. So `places` reads the
archive's entries first, and picks only the states that can show a change of the Namespace. It walks by *stretches*:
each is a snapshot, with the archived entries up to the next snapshot. `listing.py` uses `places` too, for any keys.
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
from agent.cli.keys.download import NamedSnapshot
from agent.cli.shared import console
from agent.cli.snapshot.states import Copy
from agent.etcd.files.key_requests import is_compaction, key_requests
from agent.model.bucket.log_archive import Point
from agent.model.faults import CallError, NothingChanged, Refused
from agent.model.units import timestamp
from agent.system.quoting import abridged

TAKE = "if it was deleted in the last five minutes, run `snapshot take` at once, and then this command again"
"""Kubernetes' API server compacts every five minutes. Until then, a new snapshot's history has the deletion."""


class Found(NamedTuple):
    """The state to give back."""

    copy: Copy  # the open database that has the state
    revision: int | None  # None: the copy's newest
    is_as_named: bool  # it is the very state that `--from` or `--at` names, and not one that the search has found
    notes: list[str]  # for the operator


def stops_in(entries: Iterable[tuple[int, bytes]], is_wanted: Callable[[bytes], bool]) -> tuple[list[int], int | None]:
    """Return the *stops* among these raft entries, and the index of the last entry, or None if there are no entries.

    A stop is an index to which a replay must go, so that its database shows the wanted entries. A database shows all
    entries since its last compaction, so the last wanted entry before each compaction is enough. With wanted entries
    3, 5 and 9, and a compaction at 7, the stops are 5 and 9.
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

    Each item is a pair: the state, and `before_gap`. That is the last state which the log archive reaches from there,
    before its next gap or its end. It is None if no scanned stretch is that new. A caller can fall back on it if the
    wanted entry is not in the archive.

    `last_in` returns the last revision of a generation that is to be searched, or 0 to skip that generation.
    """
    # A snapshot's history shows the end of the stretch before it. Whether the snapshot is worth opening is known only
    # after that older stretch has been scanned. Until then, it waits in `next_snapshot`.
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
    """Return `stops_in` of the stretch's entries. The scan ends with the first chunk that reaches `revision`."""
    if stretch.end is not None:
        console.note(f"searching the log archive after {timestamp(stretch.base.name.taken_at)} ...")
    entries = stretch.entries(past.chunks, revision=revision)
    return stops_in(((index, entry) for index, entry, _ in entries), is_wanted)


@dataclass(slots=True)
class Search:
    """One search for one namespace."""

    past: Past
    namespace: Namespace

    # The newest point that is searched. `find` or `_in_named` sets these limits, and `_last_in` combines them.
    _last_revision: int = sys.maxsize
    _last_generation: int = sys.maxsize
    _ends: dict[int, int] = field(default_factory=dict)  # by generation, the last revision that no `recover` undid

    @contextmanager
    def find(self, source: NamedSnapshot | Point | None, created_revision: int | None) -> Iterator[Found]:
        """Provide the state to give back. Raise Refused if there is none.

        `source` is the state that the operator has named with `--from` or `--at`. If the Namespace is active in that
        state, it is the result. Otherwise the search goes back from there.

        `created_revision` is when the running cluster's Namespace of that name was created, or None if it has none.
        Without a source, the search goes back from just before that revision, to find the Namespace that was deleted.
        Without either, it goes back from the newest state in the bucket.
        """
        with ExitStack() as stack:
            found = None if source is None else self._in_named(source, stack)
            if source is None:
                self._last_revision = (created_revision or sys.maxsize) - 1  # no limit if the cluster has no Namespace
                self._ends = self.past.ends()

            found = found or self._in_the_past(stack)
            if found is None:
                raise NothingChanged(self._why_not(source is not None, created_revision is not None))
            yield found

    def _in_named(self, source: NamedSnapshot | Point, stack: ExitStack) -> Found | None:
        """Return the state to give back if the database of the named source has it. `stack` then keeps that open.

        Otherwise return None. In both cases, limit any further search to the past of the named source.
        """
        with ExitStack() as opened:
            copy, revision = opened.enter_context(self.past.named(source))
            last, moment = self._look(copy, revision)
            self._last_revision = last
            self._last_generation = copy.generation
            # Recoveries after the source's generation are ignored: the operator may have named a state that one undid.
            self._ends = self.past.ends(copy.generation)
            if moment is None:
                return None
            stack.enter_context(opened.pop_all())

        # Nothing shows whether an encrypted Namespace is active, so the operator's choice is trusted.
        if isinstance(moment, Unreadable) and moment.exists:
            note = "warning: the Namespace is encrypted. If it was Terminating by then, Kubernetes deletes it again."
            return Found(copy, last, is_as_named=True, notes=[note])
        if isinstance(moment, Moment) and not moment.is_exact:  # the Namespace is active in the named state
            return Found(copy, last, is_as_named=True, notes=[])

        # The Namespace's deletion had begun by the named state. Use the moment before it, in the same database.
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

                # If the Namespace is still active here, the archive does not show its deletion, which may lie in a gap.
                # The objects in the namespace may have changed since this state, so the last state before that gap is
                # better.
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
        """Download or replay this state, and keep it open in `stack`. Raise Refused with advice if that fails."""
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
        """Return the revision at which the copy is read, and what the Namespace's versions show (see the module).

        That revision is `revision`, or else the copy's newest. Versions beyond the search's limit are ignored.
        """
        with copy.index(revision, self.namespace.key.__eq__) as index:
            versions = ((at, pair) for at, _, pair in index.history())
            last = min(index.revision, self._last_in(copy.generation))
            return index.revision, moment_in(versions, index.database.compact_revision, last)

    def _found(self, copy: Copy, moment: Moment | Unreadable) -> Found:
        """Return the state at this moment, with its notes. Raise Refused if the Namespace is encrypted."""
        if isinstance(moment, Unreadable):
            why = f"{self.namespace} is encrypted, so its versions do not show when the deletion began"
            written = f"It was last written at revision {', '.join(map(str, moment.written_at))}"
            raise NothingChanged(f"{why}. {written}. Name a state from before the deletion with --at or --from")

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
        if copy.is_before_rollback:
            return None  # a revision would mean the present history's

        # `moment.before` is the last revision before the creation. With `has_before`, this copy's history has it.
        if moment.has_before:
            return copy.option(moment.before)

        # Otherwise use the newest snapshot from before then: replayed if the log archive continues it, or as it is.
        # The replay ends at `last`, because a `recover` may have undone the revisions from there to `moment.before`.
        for stretch in reversed(self.past.stretches):
            name = stretch.base.name
            last = min(moment.before, self._last_in(name.generation))
            if name.generation <= copy.generation and name.revision <= last:
                return f"--from {name}" if stretch.end is None else f"--at {last}"
        return None

    def _why_not(self, is_named: bool, exists: bool) -> str:
        """Return why nothing was found, and what to try.

        `is_named`: the operator has named a source. `exists`: the running cluster has a Namespace of that name.
        """
        undone = ". What `recover` undid was not searched: name such a state with --at or --from" if self._ends else ""
        if exists and not is_named:
            todo = "to give back objects that were deleted from it, name an earlier state with --at or --from"
            return f"{self.namespace} exists, and the bucket shows no earlier one that was deleted: {todo}{undone}"
        where = "up to that point: leave out --from or --at" if is_named else f"at any time: {TAKE}"
        spelling = "check the name, and pass the API server's --etcd-prefix as --prefix"
        return (
            f"the bucket does not show an active {abridged(self.namespace.key)} {where}. Otherwise {spelling}{undone}"
        )
