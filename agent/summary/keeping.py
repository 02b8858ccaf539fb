"""Decides which of the recorded changes an agent copies to the bucket for `history`, and when.

A *change* is one line of that history, such as an exit of etcd. `unsaved` says which changes to upload, and `Pace`
says when. `agent.daemon.history_keeper` makes the uploads.

An incident's changes go out within seconds, because the instance may be gone soon. The longer they keep coming, the
more of them share an upload:

    uploads in the last 6 hours   pause before the next
    fewer than 30                 2 s
    fewer than 60                 1 min
    more                          10 min

An agent is *in a hurry* when it stops, when it has just asked for its own instance to be replaced, and when a problem
ends while its uploads fail. It then uploads without a pause, unless it has made 100 uploads in those 6 hours already.

So an agent uploads fewer than 300 times a day while etcd crashes all day. A cent buys 2,000 uploads.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.model.bucket.recorded_changes import EXPIRES_AFTER, LARGEST_SKEW, for_viewers
from agent.model.change import IN_THE_RECORD, MOST_KEPT, Change

WINDOW = timedelta(hours=6)
SHORTEST_PAUSE = timedelta(seconds=2)
LONGEST_PAUSE = timedelta(minutes=10)
PAUSES = ((30, SHORTEST_PAUSE), (60, timedelta(minutes=1)))
"""The table above: each pause applies while there were fewer than so many uploads within `WINDOW`."""
MOST_IN_A_HURRY = 100
"""From this many uploads within `WINDOW`, even an agent that is about to end keeps the pause."""
LONGEST_RETRY = timedelta(minutes=5)
"""The pause after a failed upload doubles with each failure, up to this."""


def unsaved(changes: Iterable[Change], saved: Collection[Change], wall: datetime) -> tuple[Change, ...]:
    """Return the changes that the bucket should have and lacks, oldest first, and at most the newest `MOST_KEPT`.

    Both `saved` and the result have the form that the bucket stores: shortened, and without clients' data.
    """
    # `history` reads some subjects, such as a recovery, from the generation's record, which is in the bucket already.
    wanted = (change for change in changes if change.subject not in IN_THE_RECORD)

    # The bucket deletes a change after `EXPIRES_AFTER`, and it must not be uploaded again then. A change from the
    # future is left out too: `history` rejects a whole object if a change in it is more than `LARGEST_SKEW` ahead of
    # S3's clock. Only half of that is allowed here, because this instance's own clock may be ahead as well.
    current = (change for change in wanted if -LARGEST_SKEW / 2 <= wall - change.at < EXPIRES_AFTER)

    # `for_viewers` gives the stored form. Two changes may be equal in that form, and `fromkeys` keeps only one.
    lacking = (change for change in dict.fromkeys(map(for_viewers, current)) if change not in saved)
    return tuple(sorted(lacking, key=lambda change: change.at))[-MOST_KEPT:]


@dataclass(frozen=True, slots=True)
class Pace:
    """One agent's recent uploads and failures, which set the pause before the next upload. Times are monotonic."""

    uploads: tuple[datetime, ...] = ()  # those that succeeded
    failures: int = 0  # in a row
    failed_at: datetime | None = None  # of the last of those failures

    def allows(self, now: datetime, *, in_a_hurry: bool) -> bool:
        """Return whether an upload may begin. `in_a_hurry`: the instance or its agent is about to end."""
        recent = self._recent(now)
        attempts = [*recent, *filter(None, [self.failed_at])]
        if not attempts:
            return True
        if in_a_hurry and len(recent) < MOST_IN_A_HURRY:
            return True

        # Wait for the table's pause or for the retry's, whichever is longer, counted from the last attempt.
        pause = next((pause for below, pause in PAUSES if len(recent) < below), LONGEST_PAUSE)
        doublings = min(self.failures, 10)  # ten exceed `LONGEST_RETRY` already, and many more would overflow
        retry = min(SHORTEST_PAUSE * (1 << doublings), LONGEST_RETRY)
        return now - max(attempts) >= max(pause, retry)

    def after_upload(self, now: datetime) -> Pace:
        """Return the pace after a successful upload, which ends a series of failures."""
        return Pace((*self._recent(now), now))

    def after_failure(self, now: datetime) -> Pace:
        return replace(self, failures=self.failures + 1, failed_at=now)

    def _recent(self, now: datetime) -> list[datetime]:
        return [upload for upload in self.uploads if now - upload < WINDOW]
