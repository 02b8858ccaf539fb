"""Applies the entries of one series to one loaded snapshot. Each *stage* starts a temporary etcd, and sends it some.

- In a replay to the end, a stage takes as much of the log as the disk allows, which is usually all.
- A replay to a point has short stages. It goes back to the previous stage's copy if a stage fails or passes the wanted
  revision (see `revision_search`).
- A replay that cannot go on returns the result of its last good stage, and says why it stopped.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from agent.archive.cursor import Cursor
from agent.archive.revision_search import RevisionSearch
from agent.interfaces import ChunkStore, Database
from agent.model.bucket.log_archive import AtRevision, ChunkHeader, Point
from agent.model.bucket.snapshot import Manifest, Replayed
from agent.model.faults import NEEDS_REPAIR, Refused
from agent.model.known import UnknownReason
from agent.model.limits import clipped


class TooFewRevisions(Refused):
    """A stage has ended below a revision that the cluster had at that entry."""


@dataclass(frozen=True, slots=True)
class Replay[D: Database]:
    """The result of a replay."""

    database: D
    base: Manifest  # of the snapshot that the entries were applied to
    index: int  # of the last entry that the database has
    header: ChunkHeader | None  # of the chunk with that entry; None: the result adds nothing to the stored snapshots
    wanted: ChunkHeader  # the last chunk that the replay was allowed to read
    stopped: str = ""  # why the replay ended before its goal; "": it did not
    lacks_a_chunk: bool = False  # a replay to the end stopped at a missing chunk or at a gap, and not at damage
    failure: Refused | None = None  # the error of the stage that stopped it, which proves nothing about the archive
    doubt: str = ""  # why the result may differ from the cluster's data; "": no reason is known
    is_before_rollback: bool = False  # a time was asked for, and its revision may since stand for other data

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings that a command prints before it uses the result. Empty unless the result is in doubt."""
        return (f"THE REPLAY MAY DIFFER FROM THE CLUSTER: {self.doubt}",) if self.doubt else ()

    @property
    def facts(self) -> Replayed:
        """The description of this replay for a manifest."""
        at = self.base.name.taken_at if self.header is None else self.header.at
        facts = Replayed(self.base.name, self.wanted.number, at, clipped(self.stopped), self.doubt)
        # A header describes the end of its chunk, which a replay may not have reached.
        was_behind = self.header.is_behind if self.header is not None and self.header.end.index == self.index else None
        return replace(facts, is_on_start=self.base.start is not None, was_behind=was_behind)


class Stages[D: Database]:
    """Applies a series' entries to one loaded snapshot, stage by stage. `start` is that snapshot without entries."""

    def __init__(self, store: ChunkStore, start: Replay[D], on_entries: Callable[[int], None] = lambda _: None) -> None:
        self._store = store
        self._on_index = lambda index: on_entries(index - start.index)
        self._done = start  # the result of the last good stage
        self._cursor = Cursor(store, start.wanted, start.index, self._on_index)

    def close(self) -> None:
        self._cursor.close()

    def fits_the_snapshot(self) -> bool:
        """Return False if the archive and the snapshot have different entries at the snapshot's last index.

        If nothing can be compared, the snapshot counts as fitting. That is so if the archive lacks that entry. It is
        also so if the database's own index is below its manifest's: a database knows only the term at its own index.
        """
        entry = self._cursor.entry
        database = self._done.database
        return entry is None or database.index != self._done.index or database.ends_with(entry)

    def run(self, point: Point | None) -> Replay[D]:
        """Apply the entries, and return the result of the last good stage. Its `stopped` says why it fell short.

        For an `AtRevision`, stop right after the entry that gives the revision. Otherwise go to the end of `wanted`,
        which the caller has chosen by the time for an `AtTime`.
        """
        revision = point.revision if isinstance(point, AtRevision) else None
        search = None if revision is None else RevisionSearch(revision)

        while (revision is None or self._done.database.revision < revision) and self._cursor.has_more():
            done = self._done
            try:
                stage = self._stage(search, done.database.stage_bytes(short=point is not None))
            except Refused as refused:
                # A full disk or a denied call needs a repair, so raise that error instead of giving a shorter result.
                if refused.unknown.why in NEEDS_REPAIR:
                    raise
                why = f"the entries after {done.index} cannot be applied: {refused}"
                return replace(done, stopped=why, failure=refused)

            # If the stage may have gone beyond the revision, make it again with shorter steps.
            if search is not None and search.has_passed(stage.index, stage.database.revision):
                search.note_miss(stage.index)
                self._undo(stage)
            else:
                done.database.discard()
                self._done = stage

        if revision is None:
            return replace(self._done, stopped=self._cursor.stopped, lacks_a_chunk=self._cursor.lacks_a_chunk)

        reached = self._done.database.revision
        stopped = self._cursor.stopped or f"the archive has no entry after revision {reached}"
        return replace(self._done, stopped=stopped if reached < revision else "")

    def _stage(self, search: RevisionSearch | None, most_bytes: int) -> Replay[D]:
        """Apply the next entries, and return the result. Raise Refused if it has an impossible revision."""
        done = self._done
        cursor = self._cursor
        if search is None:
            remaining = done.wanted.end.index - done.index
            database = done.database.with_entries(cursor.take(remaining, most_bytes))
        else:
            # No entries are given in advance: the search chooses each step by the revision that etcd has reached.
            next_step = partial(search.step, cursor, cursor.taken_bytes + most_bytes)
            database = done.database.with_entries((), next_step)

        # An etcd that skipped entries looks healthy, and only its revision shows the fault. The chunks' headers give a
        # lower bound. The upper bound holds because an entry raises the revision by at most one.
        most = done.database.revision + cursor.index - done.index
        if not cursor.least_revision <= database.revision <= most:
            database.discard()
            why = f"etcd reached revision {database.revision}, expected {cursor.least_revision} to {most}"
            refusal = TooFewRevisions if database.revision < cursor.least_revision else Refused
            raise refusal(why, UnknownReason.FAILED)

        return replace(done, database=database, index=cursor.index, header=cursor.header)

    def _undo(self, stage: Replay[D]) -> None:
        """Discard the stage, and move the cursor back to the last good one."""
        stage.database.discard()
        self._cursor.close()
        self._cursor = Cursor(self._store, self._done.wanted, self._done.index, self._on_index)
