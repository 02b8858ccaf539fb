"""Notices when backups vanish from the bucket. It compares each new listing with what this agent has seen before.

A backup is a snapshot or a chunk. It has *vanished* if it is gone although the *retention*, the number of snapshots
that the settings keep, allows no agent to expire it. The snapshots cost no request, because the rounds list them
anyway. The chunks are left to `chunk_check.py`. `agent.summary.problems.vanished` has the judgments.

The loop's thread calls `note`. The summary's thread calls the other methods, so no round waits for a request.
Each refresh of the summary calls them in this order:

1. `news` takes what was read since the last refresh. The refresh then asks the other agents for their views.
2. `judge` looks for losses in the news, under the retention that those views state.
3. `check_chunks` may begin a check of the chunks on another thread. Its result is in the news of a later refresh.
"""

import threading
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.daemon.summary.chunk_check import Checked, ChunkCheck, Start
from agent.interfaces import Bucket, ChunkStore
from agent.model.known import Unknown, UnknownReason
from agent.model.policy import Policy
from agent.model.round import Round
from agent.summary.problems.vanished.retention import least, retention_of, with_retention
from agent.summary.problems.vanished.snapshots import Listing, lost_snapshots, time_before_loss
from agent.summary.values import Vanished
from agent.summary.views import LEAST_POSSIBLE, Retention

STATED_FOR = timedelta(days=1)
"""How long the problem lasts after the last finding. New snapshots do not end it: they bring no earlier state back."""

MOST_PENDING = 32
"""The most listings that wait for the next refresh. Without a quorum, every round makes one.

Dropping the oldest is safe: a listing can be compared with any earlier one, and not only with the one just before it.
"""


@dataclass(frozen=True, slots=True)
class News:
    """What was read since the last refresh."""

    listings: Sequence[Listing]  # of the snapshots, by the rounds, oldest first
    checked: Checked | None  # the result of a check of the chunks, if there is a new one


class BackupCheck:
    """One agent's memory of the backups. A restarted agent has none, but learns earlier losses from the others."""

    def __init__(self, policy: Policy) -> None:
        self._policy = policy
        # The highest generation that a round has seen. It never falls, because the records may be deleted too.
        self._generation = 0

        self._chunks = ChunkCheck()
        self._lock = threading.Lock()
        self._pending: deque[Listing] = deque(maxlen=MOST_PENDING)  # both threads change it, under the lock

        # A missing backup counts only if no agent may have expired it, and the agents' retention can differ and change.
        # So two listings are compared under the least retention that any agent has had between them.
        self._last_listing: Listing | None = None  # the next listing is compared with this one
        self._least_retention = retention_of(policy)  # the least since before `_last_listing` was made
        self._previous_retention = self._least_retention  # the fleet's least at the previous refresh

        self._is_listed = False  # whether the last attempt to list the snapshots succeeded
        self.found: Vanished | None = None  # the loss that this agent or another has noticed within a day

    @property
    def is_blind(self) -> bool:
        """Whether a loss could be unnoticed: the last listing or check of the chunks failed, or none was made."""
        return not self._is_listed or self._chunks.has_failed

    def note(self, round_: Round) -> None:
        """Take in what a round has seen of the snapshots and of the log archive."""
        observed = round_.observation
        head = round_.memory.bucket.head
        self._generation = max(self._generation, 0 if head is None else head.generation)

        self._chunks.note(round_)
        with self._lock:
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
        checked = self._chunks.collect()
        with self._lock:
            listings = tuple(self._pending)
            self._pending.clear()
        return News(listings, checked)

    def judge(self, news: News, retention: Retention, heard: Sequence[Vanished | None], now: datetime) -> None:
        """Update `found` with the news, and with what the other agents have found (`heard`).

        `retention` is the least that any agent applies at this refresh.
        """
        self._least_retention = least(self._least_retention, retention)
        policy = with_retention(self._policy, self._least_retention)
        of_chunks = None if news.checked is None else self._chunks.judge(news.checked, policy, now)
        of_snapshots = self._lost_snapshots(news.listings, policy, now)
        self.found = _merged((self.found, of_chunks, *of_snapshots, *heard), now)

        # `LEAST_POSSIBLE` stands for an agent that has not answered. A mere restart must not end the watch of chunks.
        if news.listings and retention != LEAST_POSSIBLE:
            self._chunks.forget_expirable(news.listings[-1], with_retention(self._policy, retention))

        # Let `_least_retention` rise again, or one low value would hide losses for ever. The next comparison begins at
        # the newest listing, which was made between the previous refresh and this one. So only those two count.
        # A check of the chunks that is still under way began earlier, and needs the lower value until it has ended.
        if news.listings and not self._chunks.is_running:
            self._least_retention = least(self._previous_retention, retention)
        self._previous_retention = retention

    def _lost_snapshots(self, listings: Sequence[Listing], policy: Policy, now: datetime) -> Iterator[Vanished]:
        """Compare each listing with the one before, and keep the last. A finding names the oldest lost snapshot."""
        for listing in listings:
            before, self._last_listing = self._last_listing, listing
            if before is not None and (lost := lost_snapshots(before, listing, policy)):
                whole_at = time_before_loss(before, lost[0], policy)
                yield Vanished(str(lost[0]), whole_at=whole_at, noticed_at=now, last_noticed_at=now)

    def check_chunks(self, news: News, store: ChunkStore, bucket: Bucket, start: Start, now: datetime) -> None:
        """Begin a check of the chunks if one is due. It needs a new listing, which an idle cluster makes hourly."""
        if news.listings:
            policy = with_retention(self._policy, self._least_retention)
            self._chunks.begin_if_due(news.listings[-1], policy, store, bucket, start, now)


def _merged(findings: Iterable[Vanished | None], now: datetime) -> Vanished | None:
    """Return the findings that were noticed within `STATED_FOR` as one, or None if there is none."""
    recent = [found for found in findings if found is not None and abs(now - found.last_noticed_at) < STATED_FOR]
    if not recent:
        return None

    # The first finding stands, so that its time for `--as-of` precedes the later deletions too.
    first = min(recent, key=lambda finding: (finding.noticed_at, finding.whole_at, finding.example))
    return replace(first, last_noticed_at=max(finding.last_noticed_at for finding in recent))
