"""Decides which changes an agent copies to the bucket, and when.

An incident's changes go out within seconds, because the instance may be gone soon. The longer they keep coming, the
more of them share an upload:

    uploads in the last 6 hours   pause before the next
    fewer than 30                 2 s
    fewer than 60                 1 min
    more                          10 min

A request for a replacement, and the stop of the agent, wait for no pause until there are 100.

So an agent uploads fewer than 300 times a day while etcd crashes all day. A cent buys 2,000 uploads.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.model.bucket.recorded_changes import EXPIRES_AFTER, LARGEST_SKEW, for_viewers
from agent.model.change import IN_THE_RECORD, MOST_KEPT, Change

WINDOW = timedelta(hours=6)
SHORTEST_PAUSE = timedelta(seconds=2)
LONGEST_PAUSE = timedelta(minutes=10)
PAUSES = ((30, SHORTEST_PAUSE), (60, timedelta(minutes=1)))
MOST_IN_A_HURRY = 100
LONGEST_RETRY = timedelta(minutes=5)


def unsaved(changes: Iterable[Change], saved: Collection[Change], wall: datetime) -> tuple[Change, ...]:
    """Return what the bucket should have and lacks, oldest first, and in the form that it stores.

    An expired change must not come back. One from the future would make readers reject its whole object.
    """
    wanted = (change for change in changes if change.subject not in IN_THE_RECORD)
    current = (change for change in wanted if -LARGEST_SKEW / 2 <= wall - change.at < EXPIRES_AFTER)
    lacking = (change for change in dict.fromkeys(map(for_viewers, current)) if change not in saved)
    return tuple(sorted(lacking, key=lambda each: each.at))[-MOST_KEPT:]


@dataclass(frozen=True, slots=True)
class Pace:
    """One agent's recent attempts, by a monotonic clock."""

    uploads: tuple[datetime, ...] = ()
    failures: int = 0  # in a row
    failed_at: datetime | None = None

    def allows(self, now: datetime, *, in_a_hurry: bool) -> bool:
        """Return whether an upload may begin. `in_a_hurry`: the instance or its agent is about to end."""
        recent = self._recent(now)
        attempts = [*recent, *filter(None, [self.failed_at])]
        if not attempts:
            return True
        if in_a_hurry and len(recent) < MOST_IN_A_HURRY:
            return True
        pause = next((pause for below, pause in PAUSES if len(recent) < below), LONGEST_PAUSE)
        retry = min(SHORTEST_PAUSE * (1 << min(self.failures, 10)), LONGEST_RETRY)
        return now - max(attempts) >= max(pause, retry)

    def after_upload(self, now: datetime) -> Pace:
        return Pace((*self._recent(now), now))

    def after_failure(self, now: datetime) -> Pace:
        return replace(self, failures=self.failures + 1, failed_at=now)

    def _recent(self, now: datetime) -> list[datetime]:
        return [upload for upload in self.uploads if now - upload < WINDOW]
