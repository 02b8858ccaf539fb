"""Chooses the past states that are worth opening, in a search for certain raft entries.

Only a database shows what an entry has changed, and only since its last compaction. Opening one is slow: it takes a
download, and perhaps a replay. So the log archive is scanned first, one stretch (`stretches.py`) at a time.
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from agent.cli.give_back.scope import Scope
from agent.cli.give_back.source import Past, Place
from agent.cli.give_back.stretches import Stretch
from agent.cli.shared import console
from agent.etcd.files.key_requests import is_compaction
from agent.model.units import timestamp


class Candidate(NamedTuple):
    """A state whose history may show a wanted entry."""

    place: Place
    before_gap: Place  # the last state that the log archive is known to reach from `place`; it may be `place` itself


def candidates(past: Past, is_wanted: Callable[[bytes], bool], scope: Scope) -> Iterator[Candidate]:
    """Yield the candidates, newest first. A stretch is scanned only when it is needed, and if it is then in `scope`.

    Say there are snapshots A, B and C, and only the entries between A and B have a wanted one. The candidates are then
    B, which may show that entry without a replay; the replay from A to that entry; and A, the oldest snapshot. C is not
    among them, unless the log archive has a gap between B and C.
    """
    before_gap: Place | None = None  # None until a stretch with a gap was scanned

    def candidate(place: Place) -> Candidate:
        return Candidate(place, before_gap or place)

    # A snapshot's history shows the end of the stretch before it. Whether the snapshot is worth opening is known only
    # after that older stretch has been scanned. Until then, it waits in `next_snapshot`.
    next_snapshot: Place | None = None
    for stretch in reversed(past.stretches):
        name = stretch.base.name
        if not scope.has_any_of(name.generation):
            continue

        # No entries lead up to a generation's oldest snapshot, so only its own history can show what came before.
        if next_snapshot is not None and next_snapshot.stretch.base.name.generation != name.generation:
            yield candidate(next_snapshot)
            next_snapshot = None

        if scope.has(name):
            stops, reached = _scan(past, stretch, is_wanted, scope)
            has_gap = stretch.has_gap(reached.entry)
            # The next snapshot may show the wanted entries without a replay, and also some that the archive lacks.
            if next_snapshot is not None and (stops or has_gap):
                yield candidate(next_snapshot)
            if has_gap:
                before_gap = reached
            yield from map(candidate, reversed(stops))
        next_snapshot = Place(stretch)

    if next_snapshot is not None:  # the oldest of all
        yield candidate(next_snapshot)


def _scan(past: Past, stretch: Stretch, is_wanted: Callable[[bytes], bool], scope: Scope) -> tuple[list[Place], Place]:
    """Return the stretch's *stops*, oldest first, and the last state that its entries reach.

    A stop is a state to which a replay must go, so that its database shows the wanted entries. The last wanted entry
    before each compaction is enough. With wanted entries 3, 5 and 9, and a compaction at 7, the stops are 5 and 9.
    """
    name = stretch.base.name
    if stretch.end is not None:
        console.note(f"searching the log archive after {timestamp(name.taken_at)} ...")

    stops: dict[int, Place] = {}  # by the number of compactions before them
    compactions = 0
    reached = Place(stretch)
    for index, entry, _ in stretch.entries(past.chunks, revision=scope.revisions(name.generation)):
        reached = Place(stretch, index)
        if is_wanted(entry):
            stops[compactions] = reached
        if is_compaction(entry):
            compactions += 1
    return list(stops.values()), reached
