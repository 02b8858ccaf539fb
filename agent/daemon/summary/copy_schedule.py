"""Decides when this agent checks the copy (`copy_check`). The result is a fact, which the other agents hear of.

One agent checks: that of the lowest instance ID which can. So no election makes another one ask everything again.
After a failed check of a copy the next agent takes over. Once all have failed, all keep trying.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial

from agent.daemon.summary.copy_check import CopyCheck
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import SnapshotName
from agent.model.faults import try_read
from agent.model.known import Unknown
from agent.summary.evidence import Evidence
from agent.summary.values import Copy, Summary
from agent.summary.views import Facts

CHECK_EVERY = timedelta(minutes=1)
WATCHED_EVERY = timedelta(seconds=15)
RULE_EVERY = timedelta(hours=1)
RETRY_AFTER = timedelta(minutes=5)
"""While no rule is known to exist."""

Start = Callable[[Callable[[], Facts]], Future[Facts]]


class CopySchedule:
    """The summary's thread calls `begin`. The check runs on another, one at a time."""

    def __init__(self, check: CopyCheck) -> None:
        self._check = check
        self._read: Future[Facts] | None = None
        self._had_failed = False
        self._began_at: datetime | None = None
        self._rule_seen_at: datetime | None = None
        self._whole: tuple[object, Copy] | None = None  # the newest backups when the copy last had everything

    @property
    def facts(self) -> Facts:
        """The result of the last check, once it has ended."""
        return self._read.result() if self._read is not None and self._read.done() else Facts()

    @property
    def has_failed(self) -> bool:
        """Whether the last check that has ended left the lag unknown."""
        found = self.facts.copy
        return self._had_failed if found is None else bool(found.why_unknown)

    def begin(
        self, summary: Summary, evidence: Evidence, head: GenerationRecord | None, start: Start, *, watched: bool
    ) -> None:
        """Begin a check if one is due. While an operator looks, any agent looks for a new rule."""
        known = evidence.facts.copy
        now = evidence.now
        serving = {view.instance: view.checks_copy for view in evidence.recent_views if view.quorum}
        checker = min((name for name, can in serving.items() if can), default=evidence.instance)
        is_on = known is not None and known.is_on
        if head is None or evidence.instance not in serving or (self._read is not None and not self._read.done()):
            return
        if evidence.instance != checker and (is_on or not watched):
            return

        every, pause = (CHECK_EVERY, CHECK_EVERY) if is_on else (RULE_EVERY, RETRY_AFTER)
        if watched:
            every = pause = WATCHED_EVERY if is_on else CHECK_EVERY

        is_fresh = known is not None and not known.why_unknown and abs(now - known.read_at) < every
        if not is_fresh and (self._began_at is None or abs(now - self._began_at) >= pause):
            self._had_failed = self.has_failed
            self._began_at, self._read = now, start(partial(self._checked, summary, head, known))

    def _checked(self, summary: Summary, head: GenerationRecord, known: Copy | None) -> Facts:
        """A failure makes the lag unknown. It shows nothing in a cluster that is not known to have a copy."""
        found = try_read(partial(self._copy, summary, head, known))
        if not isinstance(found, Unknown):
            return Facts(copy=found)
        if self._rule_seen_at is None and not (known and known.is_on):
            return Facts()
        return Facts(copy=Copy(summary.at, None, gap=known.gap if known else None, why_unknown=found.cause))

    def _copy(self, summary: Summary, head: GenerationRecord, known: Copy | None) -> Copy:
        newest = summary.backups.snapshots.newest if summary.backups.snapshots else None
        name = None if newest is None else SnapshotName.parse(newest.name)
        is_sure = known is not None and known.is_on and known.gap is None  # a gap may mean that the rule has gone
        if not is_sure or self._rule_seen_at is None or abs(summary.at - self._rule_seen_at) >= RULE_EVERY:
            self._whole = None
            if not self._check.is_replicated(name, summary.at):
                self._rule_seen_at = None
                return Copy(summary.at, None, is_on=False)
            self._rule_seen_at = summary.at

        backups = head.nonce, name, summary.backups.log_archive and summary.backups.log_archive.chunk
        if self._whole is not None and self._whole[0] == backups and summary.backups.unsaved_seconds == 0:
            return replace(self._whole[1], read_at=summary.at)  # an idle cluster pays nothing

        found = self._check.measure(head, summary.at)
        self._whole = (backups, found) if found.is_whole else None
        return found
