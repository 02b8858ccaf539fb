"""Decides when this agent checks the bucket copy (`copy_check.py`). The other agents learn the result from its view.

One agent is enough: the one with the lowest instance ID. It is not the leader's, because after each election another
agent would have to ask S3 about every object again. If that agent's check fails, the next one takes over. Once all have
failed, all keep trying.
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
"""How often the bucket's replication rule is read."""
RETRY_AFTER = timedelta(minutes=5)
"""The pause after a failed check, while no replication rule is known to exist."""

Start = Callable[[Callable[[], Facts]], Future[Facts]]
"""Begins a read on another thread."""


class CopySchedule:
    """The summary's thread calls `begin`. The check runs on another, one at a time."""

    def __init__(self, check: CopyCheck) -> None:
        self._check = check
        self._read: Future[Facts] | None = None  # the last check, which may still run
        self._had_failed = False  # the outcome of the check before that one, which counts meanwhile
        self._began_at: datetime | None = None
        self._rule_seen_at: datetime | None = None
        self._whole: tuple[object, Copy] | None = None  # the newest backups, and the result that found all arrived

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
        """Begin a check if one is due, and this agent is the one to make it."""
        known = evidence.facts.copy
        now = evidence.now

        # Only an agent that sees a quorum checks.
        serving = {view.instance: view.checks_copy for view in evidence.recent_views if view.quorum}
        checker = min((name for name, is_able in serving.items() if is_able), default=evidence.instance)
        is_replicated = known is not None and known.is_on
        if head is None or evidence.instance not in serving or (self._read is not None and not self._read.done()):
            return

        # While an operator looks, any agent may look for a replication rule that has just been added.
        if evidence.instance != checker and (is_replicated or not watched):
            return

        # A result counts as fresh for `every`. After an attempt without a result, the next follows after `pause`.
        every, pause = (CHECK_EVERY, CHECK_EVERY) if is_replicated else (RULE_EVERY, RETRY_AFTER)
        if watched:
            every = pause = WATCHED_EVERY if is_replicated else CHECK_EVERY

        is_fresh = known is not None and not known.why_unknown and abs(now - known.read_at) < every
        if not is_fresh and (self._began_at is None or abs(now - self._began_at) >= pause):
            self._had_failed = self.has_failed
            self._began_at, self._read = now, start(partial(self._checked, summary, head, known))

    def _checked(self, summary: Summary, head: GenerationRecord, known: Copy | None) -> Facts:
        """Check the copy, and return the result as a fact. After a failure, the lag is unknown."""
        found = try_read(partial(self._copy, summary, head, known))
        if not isinstance(found, Unknown):
            return Facts(copy=found)

        # Most clusters have no copy. A failed check must not make `status` speak of one.
        if self._rule_seen_at is None and not (known and known.is_on):
            return Facts()
        return Facts(copy=Copy(summary.at, None, gap=known.gap if known else None, why_unknown=found.cause))

    def _copy(self, summary: Summary, head: GenerationRecord, known: Copy | None) -> Copy:
        """Return the state of the copy. `known` is the last state that any agent has found."""
        newest = summary.backups.snapshots.newest if summary.backups.snapshots else None
        name = None if newest is None else SnapshotName.parse(newest.name)

        # Read the replication rule now and then. A gap calls for that too, because the rule may have been removed.
        is_sure = known is not None and known.is_on and known.gap is None
        if not is_sure or self._rule_seen_at is None or abs(summary.at - self._rule_seen_at) >= RULE_EVERY:
            self._whole = None
            if not self._check.is_replicated(name, summary.at):
                self._rule_seen_at = None
                return Copy(summary.at, None, is_on=False)
            self._rule_seen_at = summary.at

        # If the copy had everything and nothing was stored since, it still has. So an idle cluster measures nothing.
        backups = head.nonce, name, summary.backups.log_archive and summary.backups.log_archive.chunk
        if self._whole is not None and self._whole[0] == backups and summary.backups.unsaved_seconds == 0:
            return replace(self._whole[1], read_at=summary.at)

        found = self._check.measure(head, summary.at)
        self._whole = (backups, found) if found.is_whole else None
        return found
