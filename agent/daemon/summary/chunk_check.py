"""Notices when chunks vanish from the log archive. They are too many to list, so the agent notes a few that must exist.

- A *check*, made here, asks for the oldest noted chunk that retention must keep, at most every `CHECK_EVERY`.
- A *test* is the shipper's own look at the chunks after the newest snapshot (`Continuation`). If one fails, the next
  check does not wait, and lists the newest chunks too.

A finding needs a time at which no chunk was missing, for `--as-of`. All times are wall times unless marked.
"""

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from itertools import islice, zip_longest

from agent.archive.continuation import MOST_LISTED, PAGE
from agent.interfaces import Bucket, ChunkStore
from agent.model.bucket.log_archive import ArchiveMap, Continuation
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.known import Unknown
from agent.model.policy import Policy
from agent.model.round import Round
from agent.summary.problems.vanished.chunks import (
    ChunkId,
    FirstChunks,
    must_exist,
    needed_chunks,
    time_before_failed_test,
    without_expirable,
)
from agent.summary.problems.vanished.snapshots import Listing
from agent.summary.values import Vanished

CHECK_EVERY = timedelta(minutes=5)


@dataclass(frozen=True, slots=True)
class _Question:
    """What the agent knew when a check began."""

    at: datetime
    first_chunks: FirstChunks
    needed: Sequence[ChunkId]  # those of `first_chunks` that retention must keep, oldest first; not empty
    newest: ChunkId
    failed_tests: int  # those that this check follows up
    intact_at: datetime  # the time for `--as-of` if the check finds a loss


@dataclass(frozen=True, slots=True)
class NoneMissing:
    question: _Question


@dataclass(frozen=True, slots=True)
class OneMissing:
    question: _Question
    chunk: ChunkId
    listed: Sequence[ListedSnapshot]  # listed after the miss, so it has any newer snapshot that let the chunk expire


Checked = NoneMissing | OneMissing

Start = Callable[[Callable[[], Checked]], Future[Checked | None]]
"""Begins a read on another thread. Its result is None if it fails."""


@dataclass(slots=True)
class _Noted:
    """The chunks that the agent has seen since its start, or since the last loss."""

    first_chunks: FirstChunks
    newest: ChunkId  # the newest that the shipper knows
    checked_at: datetime  # when the last check that passed began, or else when the first chunk was noted


@dataclass(slots=True)
class _ShipperTests:
    """What the shipper's tests have shown."""

    failed: int = 0  # how many failures no check has followed up yet
    passed_at: datetime | None = None  # shortly before the last test that passed, and before those failures
    _previous_result: Continuation | None = None
    _previous_round_at: datetime | None = None

    def note(self, result: Continuation | None, round_at: datetime) -> None:
        # Two results may be equal, but each test makes a new object: hence `is not`.
        if result is not None and result is not self._previous_result:
            if not result.is_whole:
                self.failed += 1
            elif not self.failed:
                self.passed_at = self._previous_round_at  # the test ran after that round
        self._previous_result = result
        self._previous_round_at = round_at


class ChunkCheck:
    """One agent's checks, one at a time. The loop's thread calls `note`, and the summary's thread the other methods."""

    def __init__(self) -> None:
        # Both threads change these, under the lock.
        self._lock = threading.Lock()
        self._noted: _Noted | None = None
        self._newest_at_loss: ChunkId | None = None
        self._tests = _ShipperTests()

        self._running: Future[Checked | None] | None = None
        self._interval_began: datetime | None = None  # monotonic; `CHECK_EVERY` counts from here
        self.has_failed = False  # the last check that has ended could not read the bucket

    @property
    def is_running(self) -> bool:
        return self._running is not None

    def note(self, round_: Round) -> None:
        observed = round_.observation
        base = round_.memory.snapshots.manifest  # of the newest snapshot that the agent knows
        header = observed.shipping.newest
        with self._lock:
            self._tests.note(observed.shipping.continuation, observed.wall)

            # Note the shipper's newest chunk for that snapshot, if a replay on the snapshot can end with it. After a
            # loss, that chunk may be gone too, so wait for a different one. It need not be a higher one, because the
            # numbers begin again if all chunks are gone.
            if header is not None:
                newest = ChunkId(header.generation, header.number)
                if base is not None and newest != self._newest_at_loss and ArchiveMap([header]).can_replay_on(base):
                    self._noted = self._noted or _Noted({}, newest, checked_at=observed.wall)
                    self._noted.first_chunks = {base.name: newest, **self._noted.first_chunks}  # an earlier one stays
                if self._noted is not None:
                    self._noted.newest = newest

            # Forget the snapshots that are no longer valid.
            if self._noted is not None and not isinstance(observed.snapshots, Unknown):
                valid = {snapshot.name for snapshot in observed.snapshots if snapshot.sound}
                first_chunks = self._noted.first_chunks
                self._noted.first_chunks = {name: chunk for name, chunk in first_chunks.items() if name in valid}

    def forget_expirable(self, listing: Listing, policy: Policy) -> None:
        with self._lock:
            if self._noted is not None:
                self._noted.first_chunks = without_expirable(self._noted.first_chunks, listing.snapshots, policy)

    def begin_if_due(
        self, listing: Listing, policy: Policy, store: ChunkStore, bucket: Bucket, start: Start, now: datetime
    ) -> None:
        """`listing` must be a new one, because the snapshots determine which chunks retention must keep."""
        self._interval_began = self._interval_began or listing.began  # the first check waits for a whole interval too
        is_due = self._tests.failed > 0 or listing.began - self._interval_began >= CHECK_EVERY
        if is_due and not self.is_running and (question := self._question(listing, policy, now)):
            self._interval_began = listing.began
            self._running = start(partial(_check, store, bucket, question))

    def _question(self, listing: Listing, policy: Policy, now: datetime) -> _Question | None:
        """Return what a check must look for, or None if no chunk is known that must exist."""
        with self._lock:
            noted, tests = self._noted, self._tests
            if noted is None or not (needed := needed_chunks(noted.first_chunks, listing.snapshots, policy)):
                return None
            intact_at = noted.checked_at
            if tests.failed and tests.passed_at is not None:
                intact_at = time_before_failed_test(noted.checked_at, tests.passed_at)
            return _Question(now, noted.first_chunks, needed, noted.newest, tests.failed, intact_at)

    def collect(self) -> Checked | None:
        """Return the result of the running check, or None if there is no result to judge."""
        if self._running is None or not self._running.done():
            return None
        checked = self._running.result()
        self._running = None
        self.has_failed = checked is None
        return checked

    def judge(self, checked: Checked, policy: Policy, now: datetime) -> Vanished | None:
        """Return the loss that this result shows, if any."""
        question = checked.question
        found = None
        if isinstance(checked, OneMissing):
            chunk = checked.chunk
            if must_exist(chunk, needed_chunks(question.first_chunks, checked.listed, policy)):
                example = f"chunk {chunk.number} of generation {chunk.generation}"
                found = Vanished(example, whole_at=question.intact_at, noticed_at=now, last_noticed_at=now)

        with self._lock:
            assert self._noted is not None  # a check needs noted chunks, and only its own result forgets them
            if found is None:
                self._noted.checked_at = question.at
                self._tests.failed -= question.failed_tests  # a test that has failed since is left to the next check
            else:  # forget all, so that one deletion is found only once
                self._newest_at_loss = self._noted.newest
                self._noted = None
                self._tests.failed = 0
        return found


def _check(store: ChunkStore, bucket: Bucket, question: _Question) -> Checked:
    """Look for the newest chunks if the shipper has missed some, and for the oldest needed one."""
    missing = _newest_missing(store, question.needed, question.newest) if question.failed_tests else None
    oldest = question.needed[0]
    if missing is None and store.header(oldest.generation, oldest.number) is None:
        missing = oldest
    return NoneMissing(question) if missing is None else OneMissing(question, missing, bucket.snapshots())


def _newest_missing(store: ChunkStore, needed: Sequence[ChunkId], newest: ChunkId) -> ChunkId | None:
    """Return the newest chunk that is missing between `newest` and its generation's oldest needed one, or None."""
    generation, last = newest
    firsts = [chunk.number for chunk in needed if chunk.generation == generation and chunk.number <= last]
    if not firsts:
        return None
    wanted = range(last, min(firsts) - 1, -1)[:MOST_LISTED]

    # The store lists the newest chunk first, so a complete listing counts down as `wanted` does. The first number that
    # differs is a missing chunk.
    listed = islice(store.listed(generation, last, min(len(wanted), PAGE)), len(wanted))
    pairs = zip_longest(wanted, (chunk.number for chunk in listed))
    return next((ChunkId(generation, number) for number, listed_number in pairs if number != listed_number), None)
