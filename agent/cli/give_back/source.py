"""Lists and opens the earlier states that `give-back` can take keys from.

A state is a snapshot, or a replay of the log archive on a snapshot. The past is divided into *stretches*: each is one
snapshot, with the archived raft entries up to the next snapshot. A `Place` names a state within a stretch.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property, partial
from itertools import groupby
from typing import NamedTuple

from agent.archive.search import last_rollback
from agent.cli.give_back.stretches import Stretch, Stretches
from agent.cli.give_back.undone_past import last_revisions
from agent.cli.give_back.unsearched import Period, Unsearched, Why
from agent.cli.past.states import Copy, States
from agent.cli.shared import console
from agent.model.bucket.rollback import present_since
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Manifest, SnapshotName
from agent.model.faults import try_read
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown
from agent.wiring.clients import Wiring

UNKNOWN_SOURCE = (
    "warning: the record of generation {} or the manifest of its source cannot be read, or names no earlier state. "
    "If a recovery undid writes there, this command may offer them: check the keys with --dry-run."
)
UNKNOWN_ROLLBACK = (
    "warning: whether generation {} was rolled back is unknown ({}). "
    "If it was, this command may offer abandoned writes: check the keys with --dry-run."
)


class Place(NamedTuple):
    """A state in the cluster's past."""

    stretch: Stretch
    entry: int | None = None  # the raft index up to which to replay; None: the state is the stretch's snapshot itself


class Past(States):
    """The cluster's past in the bucket. `States` opens a state that an operator names; this adds what searches need."""

    def __init__(self, clients: Wiring) -> None:
        super().__init__(clients, warn=console.say)
        self._warned_of: set[int] = set()  # the generations for which `UNKNOWN_SOURCE` was printed
        self._unknown_rollbacks: set[int] = set()  # and those for which `UNKNOWN_ROLLBACK` was
        self.rolled_back: list[Unsearched] = []  # the times that `stretches` has left out

    @cached_property
    def stretches(self) -> Stretches:
        """The stretches of this cluster's readable snapshots.

        Imported snapshots have none. Nor have those from before a rollback: a search must not offer abandoned writes.
        """
        head = self.snapshots.head
        listed = self.snapshots.listed
        # `sound` means valid. An `archived` snapshot is in a storage class that cannot be read at once.
        names = sorted(snapshot.name for snapshot in listed if snapshot.sound and not snapshot.archived)
        # An import belongs to no generation, so no log archive follows it. A snapshot of a generation after the newest
        # record may be another cluster's.
        own = [
            name
            for name in names
            if name.generation != IMPORTED_GENERATION and (head is None or name.generation <= head.generation)
        ]
        return Stretches(self.chunks, self.snapshots.bucket, self._since_rollbacks(own), console.say)

    def _since_rollbacks(self, names: list[SnapshotName]) -> Iterator[SnapshotName]:
        """Yield the snapshots that follow their generation's last rollback, and note the others in `rolled_back`."""
        listed = self.snapshots.listed
        for generation, of_generation in groupby(names, lambda name: name.generation):
            rollback = try_read(partial(last_rollback, self.chunks, listed, generation))
            if isinstance(rollback, Unknown):
                console.say(UNKNOWN_ROLLBACK.format(generation, rollback.detail))
                self._unknown_rollbacks.add(generation)
                rollback = present_since(listed, generation, None)  # the snapshots' marks may still show one

            own = list(of_generation)
            present = [name for name in own if rollback is None or name.taken_at >= rollback]
            if present != own:
                oldest = min(name.taken_at for name in own)
                self.rolled_back.append(Unsearched(Period.around([oldest, rollback]), Why.ROLLBACK))
            yield from present

    def ends(self, newest: int = sys.maxsize) -> dict[int, int]:
        """Return the last revision that was not undone, for each generation of which an operator undid writes.

        Say `recover --at` began generation 3 from revision 70 of generation 1. The result is then {1: 70, 2: 0}.
        Only the recoveries up to generation `newest` count.

        If it is unknown from which state a recovery began, it counts as having undone nothing. This method then prints
        a warning, once for each such generation.
        """
        newest = min(newest, self.snapshots.head.generation if self.snapshots.head else 0)
        numbers = [GenerationNumber(number) for number in range(1, newest + 1)]
        bucket = self.snapshots.bucket
        records = bucket.records(numbers) if newest > 1 else ()  # the first generation has undone nothing
        ends, unknown = last_revisions(records, newest, bucket.manifest)

        for number in sorted({*unknown} - self._warned_of):
            console.say(UNKNOWN_SOURCE.format(number))
        self._warned_of.update(unknown)
        return ends

    def may_be_abandoned(self, generation: int) -> bool:
        """Return whether a search could not rule out that a rollback or a recovery undid writes of this generation."""
        return generation in self._unknown_rollbacks or any(later > generation for later in self._warned_of)

    @contextmanager
    def download(self, snapshot: Manifest) -> Iterator[Copy]:
        with self.snapshots.download(snapshot.name) as (_, file):
            yield Copy(snapshot, file, snapshot.end.index)

    @contextmanager
    def open(self, place: Place) -> Iterator[Copy]:
        """Provide this state as a database: by a download, or by a replay, which needs etcd on this machine."""
        base = place.stretch.base
        end = place.stretch.end
        entry = place.entry
        if end is None or entry is None:  # no chunk follows the snapshot, or the snapshot itself is wanted
            console.note(f"reading {base.name} ...")
            with self.download(base) as copy:
                yield copy
        else:
            console.note(f"replaying the log archive on {base.name} ...")
            with self._replayed(lambda _, replayer: replayer.to_entry(base, end, entry)) as copy:
                yield copy
