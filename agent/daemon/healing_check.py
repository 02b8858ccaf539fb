"""Reads from time to time whether the groups could still replace an instance: its image, subnets, hooks and so on.

It takes about ten AWS calls. The hazard watch's thread makes them every hour, and the summary's thread while an
operator is looking (`watched`). The last result is kept for `status`.

A result (`Prerequisites`) has what AWS has answered. A *finding* is something in it that would hinder a replacement.
"""

import threading
from collections.abc import Callable, Collection, Mapping
from datetime import datetime, timedelta

from agent.daemon.hazard_watch import INTERVAL
from agent.model.aws.fleet import Group
from agent.model.aws.healing import findings
from agent.model.aws.prerequisites import Attachments, Prerequisites

WATCHED_INTERVAL = timedelta(seconds=15)
AFTER_A_CHANGE = timedelta(minutes=5)
"""The interval after the findings have changed. It then grows again, up to the hazard watch's `INTERVAL`.

A finding may be brief, as when an operator suspends a group's processes for some minutes. An early second read sees it
end before it raises an alert. Such a read also ends an alert soon after a prompt repair.
"""


class HealingCheck:
    """The last result, and its schedule.

    `groups` returns the fleet's Auto Scaling groups, or None while they are unknown. `read` asks AWS about the groups
    with the given names. `report` is called with each result. `now` is monotonic.
    """

    def __init__(
        self,
        groups: Callable[[], Collection[Group] | None],
        read: Callable[[Collection[str]], Prerequisites],
        report: Callable[[Prerequisites], None],
        now: Callable[[], datetime],
    ) -> None:
        self._groups = groups
        self._read = read
        self._report = report
        self._now = now

        self._reading = threading.Lock()
        self._read_at: datetime | None = None  # when the last read began; None: there was none
        self._changed_at: datetime | None = None  # the last read whose findings differed from those before
        # The hooks and target groups that each group has had, by group name. AWS keeps no trace of a removed one, so
        # only this memory shows the loss. It is kept apart from `seen`, because it must outlast a failed read.
        self._attachments: Mapping[str, Attachments] = {}
        self.seen = Prerequisites()  # the last result; empty before the first read

    def read_if_due(self, *, watched: bool = False) -> None:
        """Read if that is due. Skip it while another thread reads: behind a slow AWS, threads would pile up."""
        groups = self._groups()
        if groups is None or not self._reading.acquire(blocking=False):
            return

        try:
            if self._is_due(watched):
                self._read_at = self._now()  # set first, so that a read that raises waits for its interval too
                with_agent = [group.name for group in groups if not group.agentless]
                present = self._read(with_agent)
                self._take(present.after(self._attachments))  # `after` adds what each group has lost
        finally:
            self._reading.release()

    def _is_due(self, watched: bool) -> bool:
        if self._read_at is None:
            return True

        # The next read waits as long as the findings had been unchanged at the last read, within two limits. So the
        # reads come 5, 10, 20, 40 and 80 minutes after a change, and then hourly.
        unchanged_for = INTERVAL if self._changed_at is None else self._read_at - self._changed_at
        interval = WATCHED_INTERVAL if watched else min(max(unchanged_for, AFTER_A_CHANGE), INTERVAL)
        return self._now() - self._read_at >= interval

    def _take(self, seen: Prerequisites) -> None:
        """Keep and report the result of a read."""
        if _needs(seen) != _needs(self.seen):
            self._changed_at = self._read_at
        # Merge, so that a group which this read says nothing about keeps its remembered attachments.
        self._attachments = {**self._attachments, **seen.attachments}
        self.seen = seen
        self._report(seen)


def _needs(seen: Prerequisites) -> list[str]:
    """Return the kind of each finding (`need`), for a comparison. A finding's text may quote a request's ID."""
    return [finding.need for finding in findings(seen)]
