"""Notices when backups vanish from the bucket. It compares each new listing with what this agent has seen before.

A backup is a snapshot or a chunk. It has *vanished* if it is gone although the *retention*, the number of snapshots
that the settings keep, allows no agent to expire it. `agent.summary.problems.vanished` has the judgments. This file has
their state, and makes their requests:

- The snapshots cost no request, because the rounds list them anyway.
- The chunks are too many to list. So one request looks for the oldest chunk that this agent has seen and that retention
  must keep, at most every `CHECK_EVERY`. The newest chunks are listed only when the shipper finds that some are gone.

The loop's thread calls `note`. The summary's thread calls the other methods, so no round waits for a request.
Each refresh of the summary calls them in this order:

1. `news` takes what was read since the last refresh. The refresh then asks the other agents for their views.
2. `judge` looks for losses in the news, under the retention that those views state.
3. `check_chunks` may begin a check of the chunks on another thread. Its result is in the news of a later refresh.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from itertools import islice, zip_longest

from agent.archive.continuation import MOST_LISTED, PAGE
from agent.interfaces import Bucket, ChunkStore
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, UnknownReason
from agent.model.policy import Policy
from agent.model.round import Round
from agent.summary.problems import vanished
from agent.summary.problems.vanished import Listing, Place, SeenChunks
from agent.summary.values import Vanished
from agent.summary.views import Retention

CHECK_EVERY = timedelta(minutes=5)

MOST_PENDING = 32
"""The most listings that wait for the next refresh. Without a quorum, every round makes one.

Dropping the oldest is safe: a listing can be compared with any earlier one, and not only with the one just before it.
"""


@dataclass(frozen=True, slots=True)
class ChunkCheck:
    """The result of one check of the log archive."""

    at: datetime  # the wall time at which the check began
    seen: SeenChunks  # what the agent then knew of the chunks
    missing: Place | None  # a chunk that should be there, and is not
    listed: Sequence[ListedSnapshot]  # the snapshots, listed after that miss; they show if the chunk has only expired


@dataclass(frozen=True, slots=True)
class News:
    """What was read since the last refresh."""

    listings: Sequence[Listing]  # of the snapshots, by the rounds, oldest first
    check: ChunkCheck | None  # None: no check of the chunks has ended, or it has failed


Start = Callable[[Callable[[], ChunkCheck]], Future[ChunkCheck | None]]
"""Begins a read on another thread. Its result is None if it fails."""


class BackupCheck:
    """One agent's memory of the backups. A restarted agent has none, but learns earlier losses from the others."""

    def __init__(self, policy: Policy) -> None:
        self._policy = policy
        # The highest generation that a round has seen. It never falls, because the records may be deleted too.
        self._generation = 0

        # Both threads change these, under the lock.
        self._lock = threading.Lock()
        self._pending: deque[Listing] = deque(maxlen=MOST_PENDING)
        self._chunks = SeenChunks()  # the few chunks that this agent knows must exist

        # A missing backup counts only if no agent may have expired it, and the agents' retention can differ and change.
        # So two listings are compared under the least retention that any agent has had between them.
        self._last_listing: Listing | None = None  # the next listing is compared with this one
        self._least_retention = vanished.retention_of(policy)  # the least since before `_last_listing` was made
        self._previous_retention = self._least_retention  # the fleet's least at the previous refresh

        self._check: Future[ChunkCheck | None] | None = None  # the check of the chunks that is under way
        self._checked_at: datetime | None = None  # monotonic; `CHECK_EVERY` counts from this listing's time
        self._is_listed = False  # whether the last attempt to list the snapshots succeeded
        self._check_failed = False  # whether the last check of the chunks that has ended failed
        self.found: Vanished | None = None  # the loss that this agent or another has noticed within a day

    @property
    def is_blind(self) -> bool:
        """Whether a loss could be unnoticed: the last listing or check of the chunks failed, or none was made."""
        return not self._is_listed or self._check_failed

    def note(self, round_: Round) -> None:
        """Take in what a round has seen of the snapshots and of the log archive."""
        observed = round_.observation
        head = round_.memory.bucket.head
        self._generation = max(self._generation, 0 if head is None else head.generation)

        with self._lock:
            self._chunks = self._chunks.after(round_)
            if not isinstance(observed.snapshots, Unknown):
                listing = Listing(
                    snapshots=observed.snapshots,
                    began=observed.now,
                    ended=observed.now + round_.took,
                    wall=observed.wall,
                    generation=self._generation,
                )
                self._pending.append(listing)
                self._is_listed = True
            elif observed.snapshots.why is not UnknownReason.NOT_ASKED:  # a round that did not list is no failure
                self._is_listed = False

    def news(self) -> News:
        """Return what was read since the last call.

        Call this before the agents are asked for their retention. Otherwise an agent could lower its retention and
        expire a snapshot in between, and that snapshot would look lost.
        """
        check = None
        if self._check is not None and self._check.done():
            check, self._check = self._check.result(), None
            self._check_failed = check is None

        with self._lock:
            listings = tuple(self._pending)
            self._pending.clear()
        return News(listings, check)

    def judge(self, news: News, retention: Retention, heard: Sequence[Vanished | None], now: datetime) -> None:
        """Update `found` with the news, and with what the other agents have found (`heard`).

        `retention` is the least that any agent applies at this refresh.
        """
        self._least_retention = vanished.least(self._least_retention, retention)
        policy = vanished.with_retention(self._policy, self._least_retention)
        own = (self._lost_chunk(news.check, policy, now), *self._lost_snapshots(news.listings, policy, now))
        self.found = vanished.merged((self.found, *own, *heard), now)

        # Let `_least_retention` rise again, or one low value would hide losses for ever. The next comparison begins at
        # the newest listing, which was made between the previous refresh and this one. So only those two count.
        # A check of the chunks that is still under way began earlier, and needs the lower value until it has ended.
        if news.listings and self._check is None:
            self._least_retention = vanished.least(self._previous_retention, retention)
        self._previous_retention = retention

    def _lost_snapshots(self, listings: Sequence[Listing], policy: Policy, now: datetime) -> Iterator[Vanished]:
        """Compare each listing with the one before, and keep the last. A finding names the oldest lost snapshot."""
        for listing in listings:
            before, self._last_listing = self._last_listing, listing
            if before is not None and (lost := vanished.lost_snapshots(before, listing, policy)):
                # The fields: an example, a time at which the bucket still had it (for `--as-of`), and when the loss was
                # first and last noticed.
                yield Vanished(str(lost[0]), vanished.whole_at(before, lost[0], policy), now, now)

    def _lost_chunk(self, check: ChunkCheck | None, policy: Policy, now: datetime) -> Vanished | None:
        """Return the loss that a finished check shows, if any, and remember that the check was made."""
        if check is None:
            return None

        # `lost` returns None if retention may have expired the missing chunk. After a loss, the known chunks are
        # forgotten, so that one deletion is found only once. Otherwise the check's time is noted for `--as-of`.
        found = None if check.missing is None else check.seen.lost(check.missing, check.listed, policy, now)
        with self._lock:
            self._chunks = self._chunks.after_loss() if found else self._chunks.after_check(check.seen, check.at)
        return found

    def check_chunks(self, news: News, store: ChunkStore, bucket: Bucket, start: Start, now: datetime) -> None:
        """Begin a check of the chunks if one is due.

        A check needs a new listing of the snapshots, because they determine which chunks retention must keep. An idle
        cluster's rounds list them once an hour, so it checks only that often.
        """
        if not news.listings or self._check is not None:
            return

        listing = news.listings[-1]
        seen = self._chunks
        self._checked_at = self._checked_at or listing.began  # the first check waits for a whole interval too

        # `is_doubted` means that the shipper has found chunks missing. That check does not wait for `CHECK_EVERY`.
        if not seen.is_doubted and listing.began - self._checked_at < CHECK_EVERY:
            return

        policy = vanished.with_retention(self._policy, self._least_retention)
        if needed := seen.needed(listing.snapshots, policy):
            self._checked_at = listing.began
            self._check = start(partial(_checked, store, bucket, seen, needed, now))


def _checked(store: ChunkStore, bucket: Bucket, seen: SeenChunks, needed: Sequence[Place], now: datetime) -> ChunkCheck:
    """Look for the newest chunks if the shipper has missed some, and for the oldest needed one.

    `needed` has chunks that retention must keep, oldest first, and is not empty. A `Place` is a chunk's generation and
    number. `seen.newest` is the place of the newest chunk that the shipper knows.
    """
    missing = _last_missing(store, needed, *seen.newest) if seen.is_doubted else None
    if missing is None and store.header(*needed[0]) is None:
        missing = needed[0]
    # List the snapshots only after the miss, so that the listing has any newer snapshot that let the chunk expire.
    return ChunkCheck(now, seen, missing, () if missing is None else bucket.snapshots())


def _last_missing(store: ChunkStore, needed: Sequence[Place], generation: GenerationNumber, last: int) -> Place | None:
    """Return the newest chunk that is missing between `last` and the generation's oldest needed one, or None."""
    # If no chunk of this generation is needed, the default makes `wanted` empty.
    first = min((number for its_generation, number in needed if its_generation == generation), default=last + 1)
    wanted = range(last, first - 1, -1)[:MOST_LISTED]

    # The store lists the newest chunk first, so a complete listing counts down as `wanted` does. The first number that
    # differs is a missing chunk.
    listed = islice(store.listed(generation, last, min(len(wanted), PAGE)), len(wanted)) if wanted else ()
    pairs = zip_longest(wanted, (chunk.number for chunk in listed))
    return next(((generation, number) for number, listed_number in pairs if number != listed_number), None)
