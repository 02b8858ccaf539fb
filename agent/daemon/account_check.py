"""Reads from time to time what in the AWS account could harm the cluster. It affects no decision.

That is the settings that can terminate several members at once, and what a new instance needs: its image, subnets,
hooks and so on. It takes about fifteen AWS calls. The thread `lookout` makes them every hour, and the summary's thread
while an operator is looking (`watched`). The summary makes its problems from the last result.
"""

import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from agent.model.aws.fleet import Group
from agent.model.aws.hazards import AwsSettings, found
from agent.model.aws.healing import findings
from agent.model.aws.prerequisites import Attachments, Prerequisites
from agent.model.containment import OnException, Where, attempt
from agent.model.known import NOT_ASKED, Unknown, UnknownReason

TICK = timedelta(minutes=1)
"""How often the thread looks for a due check. It begins with this pause: forming the cluster comes first."""
INTERVAL = timedelta(hours=1)
WATCHED_INTERVAL = timedelta(seconds=15)
AFTER_A_CHANGE = timedelta(minutes=5)
"""The interval after the findings have changed. It then grows again, up to `INTERVAL`.

A finding may be brief, as when an operator suspends a group's processes for some minutes. An early second read sees it
end before it raises an alert. Such a read also ends an alert soon after a prompt repair.
"""
KEPT_FOR = 2 * INTERVAL
"""How long a result stands in for reads that fail. After that, `status` says what is unknown instead."""


def look_out(checks: Sequence[Callable[[], None]], stop: threading.Event, on_exception: OnException) -> None:
    """Call the checks at each tick, until `stop` is set. Each has a schedule of its own."""
    while not stop.wait(TICK.total_seconds()):
        for check in checks:
            attempt(Where.OTHER, check, on_exception)


class AccountCheck:
    """The last result, and its schedule.

    `groups` returns the fleet's Auto Scaling groups, or None while they are unknown. `read` asks AWS what the groups
    with the given names need, and `look` for the settings that the hazards are judged by. `report` is called with each
    result. `now` is monotonic, and `jitter` is between 0 and 1.
    """

    def __init__(
        self,
        groups: Callable[[], Collection[Group] | None],
        read: Callable[[Collection[str]], Prerequisites],
        report: Callable[[Prerequisites], None],
        now: Callable[[], datetime],
        *,
        look: Callable[[Collection[Group]], AwsSettings | Unknown] = lambda _: NOT_ASKED,
        jitter: float = 0,
    ) -> None:
        self._groups = groups
        self._read = read
        self._look = look
        self._report = report
        self._now = now
        # A group's instances start together. Up to a tenth of jitter keeps them from calling AWS together.
        self._longest = INTERVAL * (1 + jitter / 10)

        self._reading = threading.Lock()
        self._read_at: datetime | None = None  # when the last read began; None: there was none
        self._looked_at: datetime | None = None  # the same for the last read that included the settings
        self._taken_at: datetime | None = None  # the same for the read that gave `seen`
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
                present = self._read([group.name for group in groups if not group.agentless])
                present = replace(present, settings=self._settings(groups))
                present = present.after(self._attachments)  # adds what each group has lost
                if not self._may_have_missed_a_finding(present):
                    self._take(present)
        finally:
            self._reading.release()

    def _is_due(self, watched: bool) -> bool:
        if self._read_at is None:
            return True

        # The next read waits as long as the findings had been unchanged at the last read, within two limits. So the
        # reads come 5, 10, 20, 40 and 80 minutes after a change, and then hourly.
        unchanged_for = self._longest if self._changed_at is None else self._read_at - self._changed_at
        # Each agent raises the alarm by its own result, so all must soon see the repair of a severe finding.
        longest = AFTER_A_CHANGE if any(finding.severe for finding in findings(self.seen)) else self._longest
        interval = WATCHED_INTERVAL if watched else min(max(unchanged_for, AFTER_A_CHANGE), longest)
        return self._now() - self._read_at >= interval

    def _settings(self, groups: Collection[Group]) -> AwsSettings | Unknown:
        """Return the settings. They cost five calls, so `status --watch` renews them only each minute, or for a fix."""
        awaits_a_fix = any(hazard.severe for hazard in found(self.seen.settings))
        if self._looked_at is not None and self._now() - self._looked_at < TICK and not awaits_a_fix:
            return self.seen.settings
        self._looked_at = self._now()
        return self._look(groups)

    def _may_have_missed_a_finding(self, present: Prerequisites) -> bool:
        """Return whether a finding seems to have ended while a read has newly failed. That must not end its alarm."""
        newly_failed = (why for part, why in present.all_unread.items() if part not in self.seen.all_unread)
        may_pass = any(failure.why is not UnknownReason.DENIED for failure in newly_failed)
        seems_ended = not set(_checks(self.seen)) <= set(_checks(present))
        return may_pass and seems_ended and self._taken_at is not None and self._now() - self._taken_at < KEPT_FOR

    def _take(self, seen: Prerequisites) -> None:
        """Keep and report the result of a read."""
        if _checks(seen) != _checks(self.seen):
            self._changed_at = self._read_at
        # Merge, so that a group which this read says nothing about keeps its remembered attachments.
        self._attachments = {**self._attachments, **seen.attachments}
        self.seen, self._taken_at = seen, self._read_at
        self._report(seen)


def _checks(seen: Prerequisites) -> list[str]:
    """Return the kind of each finding that is a problem, for a comparison. Its text may quote a request's ID."""
    return [finding.check for finding in findings(seen)]
