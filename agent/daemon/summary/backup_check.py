"""Keeps what this agent has seen of the backups, and checks it against each new listing (`problems/vanished.py`).

The snapshots cost no request, because the rounds list them anyway. The chunks are too many to list. So after a round's
listing, and at most every `CHECK_EVERY`, one request looks for the oldest needed chunk that this agent has seen. The
newest are listed only when the shipper misses some.

The loop's thread calls `note`. The summary's thread calls the other methods, so no round waits for a request.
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
"""Listings between two refreshes. Without a quorum every round lists, and any two listings can be compared."""


@dataclass(frozen=True, slots=True)
class ChunkCheck:
    """The result of a look at the log archive."""

    at: datetime  # the wall time before it
    seen: SeenChunks  # what it relied on
    missing: Place | None
    listed: Sequence[ListedSnapshot]  # after a chunk was missed, so they show whether it has only expired


@dataclass(frozen=True, slots=True)
class News:
    """What was read since the last refresh."""

    listings: Sequence[Listing]
    check: ChunkCheck | None


Start = Callable[[Callable[[], ChunkCheck]], Future[ChunkCheck | None]]
"""Begins a read on another thread. Its result is None if it fails."""


class BackupCheck:
    """One agent's memory of the backups. It is lost with the process; `found` then returns in the others' views."""

    def __init__(self, policy: Policy) -> None:
        self._policy = policy
        self._generation = 0
        self._lock = threading.Lock()  # for the next two
        self._pending: deque[Listing] = deque(maxlen=MOST_PENDING)
        self._chunks = SeenChunks()
        self._last: Listing | None = None
        self._retention = self._least = vanished.retention_of(policy)  # at the last refresh; since before `_last`
        self._check: Future[ChunkCheck | None] | None = None
        self._checked_at: datetime | None = None
        self._is_listed = False  # by the last round that tried
        self._check_failed = False
        self.found: Vanished | None = None

    @property
    def is_blind(self) -> bool:
        """Whether a loss could be unnoticed: the last listing or check of the chunks failed, or none was made."""
        return not self._is_listed or self._check_failed

    def note(self, round_: Round) -> None:
        observed = round_.observation
        head = round_.memory.bucket.head
        self._generation = max(self._generation, 0 if head is None else head.generation)
        with self._lock:
            self._chunks = self._chunks.after(round_)
            if not isinstance(observed.snapshots, Unknown):
                self._pending.append(
                    Listing(
                        observed.snapshots, observed.now, observed.now + round_.took, observed.wall, self._generation
                    )
                )
                self._is_listed = True
            elif observed.snapshots.why is not UnknownReason.NOT_ASKED:
                self._is_listed = False

    def news(self) -> News:
        """Return the new reads, once. Take them before the agents are asked: an agent's retention may be new too."""
        check = None
        if self._check is not None and self._check.done():
            check, self._check = self._check.result(), None
            self._check_failed = check is None
        with self._lock:
            listings = tuple(self._pending)
            self._pending.clear()
        return News(listings, check)

    def judge(self, news: News, retention: Retention, heard: Sequence[Vanished | None], now: datetime) -> None:
        """Update `found` with the news and with what the other agents have found."""
        self._least = vanished.least(self._least, retention)
        policy = vanished.with_retention(self._policy, self._least)
        own = (self._lost_chunk(news.check, policy, now), *self._lost_snapshots(news.listings, policy, now))
        self.found = vanished.merged((self.found, *own, *heard), now)
        if news.listings and self._check is None:
            self._least = vanished.least(self._retention, retention)
        self._retention = retention

    def _lost_snapshots(self, listings: Sequence[Listing], policy: Policy, now: datetime) -> Iterator[Vanished]:
        for listing in listings:
            before, self._last = self._last, listing
            if before is not None and (lost := vanished.lost_snapshots(before, listing, policy)):
                yield Vanished(str(lost[0]), vanished.whole_at(before, lost[0], policy), now, now)

    def _lost_chunk(self, check: ChunkCheck | None, policy: Policy, now: datetime) -> Vanished | None:
        if check is None:
            return None
        found = check.missing and check.seen.lost(check.missing, check.listed, policy, now)
        with self._lock:
            self._chunks = self._chunks.after_loss() if found else self._chunks.after_check(check.seen, check.at)
        return found

    def check_chunks(self, news: News, store: ChunkStore, bucket: Bucket, start: Start, now: datetime) -> None:
        """Begin a check if one is due. It follows only a round's listing, so an idle cluster makes one an hour."""
        if not news.listings or self._check is not None:
            return
        listing = news.listings[-1]
        seen = self._chunks
        self._checked_at = self._checked_at or listing.began
        if not seen.is_doubted and listing.began - self._checked_at < CHECK_EVERY:
            return
        if needed := seen.needed(listing.snapshots, vanished.with_retention(self._policy, self._least)):
            self._checked_at = listing.began
            self._check = start(partial(_checked, store, bucket, seen, needed, now))


def _checked(store: ChunkStore, bucket: Bucket, seen: SeenChunks, needed: Sequence[Place], now: datetime) -> ChunkCheck:
    """Look for the newest chunks if the shipper has missed some, and for the oldest needed one."""
    missing = _last_missing(store, needed, *seen.newest) if seen.is_doubted else None
    if missing is None and store.header(*needed[0]) is None:
        missing = needed[0]
    return ChunkCheck(now, seen, missing, () if missing is None else bucket.snapshots())


def _last_missing(store: ChunkStore, needed: Sequence[Place], generation: GenerationNumber, last: int) -> Place | None:
    first = min((number for of, number in needed if of == generation), default=last + 1)
    wanted = range(last, first - 1, -1)[:MOST_LISTED]
    listed = islice(store.listed(generation, last, min(len(wanted), PAGE)), len(wanted)) if wanted else ()
    pairs = zip_longest(wanted, (chunk.number for chunk in listed))
    return next(((generation, number) for number, found in pairs if number != found), None)
