"""Decides when this agent checks the bucket copy (`copy_check.py`). The other agents learn the result from its view.

One agent is enough: of those that see a quorum, the one with the lowest instance ID. The leader's agent is not chosen,
because after each election another agent would have to ask S3 about every object again. If the chosen agent's check
fails, the agent with the next ID takes over. Once all have failed, all keep trying.

A check has two steps: it finds out whether the bucket has a replication rule, and if so, measures the copy's lag.
Its result is a `Copy`, in which `is_on` says that there is such a rule. `known` is the last `Copy` that any agent has
found, or None. Times are wall times, so `abs` keeps a clock that is set back from delaying a check.
"""

from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import NamedTuple

from agent.daemon.summary.copy_check import CopyCheck
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import SnapshotName
from agent.model.faults import try_read
from agent.model.known import Unknown
from agent.summary.evidence import Evidence
from agent.summary.values import Copy, Summary
from agent.summary.views import Facts

# How often a copy is measured. The shorter interval applies while an operator is looking.
CHECK_EVERY = timedelta(minutes=1)
WATCHED_EVERY = timedelta(seconds=15)

RULE_EVERY = timedelta(hours=1)
"""How often the bucket's replication rule is read."""
RETRY_AFTER = timedelta(minutes=5)
"""The pause after a failed check, while no replication rule is known to exist."""

Start = Callable[[Callable[[], Facts]], Future[Facts]]
"""Begins a read on another thread."""


class _WholeCopy(NamedTuple):
    """A measurement which found that every needed object had arrived."""

    backups: object  # identifies the record, the snapshot and the chunk that were the newest then; it is only compared
    result: Copy


class CopySchedule:
    """The summary's thread calls `begin`. The check runs on another thread, and only one at a time."""

    def __init__(self, check: CopyCheck) -> None:
        self._check = check
        self._read: Future[Facts] | None = None  # the last check, which may still run
        self._had_failed = False  # the outcome of the check before `_read`, which counts until `_read` has a result
        self._began_at: datetime | None = None  # of `_read`
        self._rule_seen_at: datetime | None = None  # when this agent last found a replication rule; None: it knows none
        self._whole: _WholeCopy | None = None  # the last measurement, if it found the copy whole

    @property
    def facts(self) -> Facts:
        """The result of the last check, in the field `copy`. It is empty while that check runs, or without one."""
        return self._read.result() if self._read is not None and self._read.done() else Facts()

    @property
    def has_failed(self) -> bool:
        """Whether the last check that had a result left the lag unknown. If so, this agent lets another take over."""
        found = self.facts.copy
        return self._had_failed if found is None else bool(found.why_unknown)

    def begin(
        self, summary: Summary, evidence: Evidence, head: GenerationRecord | None, start: Start, *, watched: bool
    ) -> None:
        """Begin a check if one is due, and this agent is the one to make it.

        `evidence` is what `summary` was made from, including the agents' views. `watched`: an operator is looking.
        """
        known = evidence.facts.copy
        is_replicated = known is not None and known.is_on
        is_under_way = self._read is not None and not self._read.done()
        if head is None or is_under_way or not _is_checker(evidence, is_replicated=is_replicated, watched=watched):
            return

        if self._is_due(known, evidence.now, is_replicated=is_replicated, watched=watched):
            self._had_failed = self.has_failed
            self._began_at, self._read = evidence.now, start(partial(self._checked, summary, head, known))

    def _is_due(self, known: Copy | None, now: datetime, *, is_replicated: bool, watched: bool) -> bool:
        """Return whether no agent has a fresh result, and this agent's last attempt was long enough ago."""
        # `fresh_for` is how long any agent's result is good enough. `pause` is the least time between two attempts of
        # this agent. While no copy is known, a check only looks for a replication rule, and so is needed less often.
        fresh_for, pause = (CHECK_EVERY, CHECK_EVERY) if is_replicated else (RULE_EVERY, RETRY_AFTER)
        if watched:
            fresh_for = pause = WATCHED_EVERY if is_replicated else CHECK_EVERY

        is_fresh = known is not None and not known.why_unknown and abs(now - known.read_at) < fresh_for
        return not is_fresh and (self._began_at is None or abs(now - self._began_at) >= pause)

    def _checked(self, summary: Summary, head: GenerationRecord, known: Copy | None) -> Facts:
        """Check the copy, and return the result as a fact. After a failure, the lag is unknown."""
        found = try_read(partial(self._state_of_copy, summary, head, known))
        if not isinstance(found, Unknown):
            return Facts(copy=found)

        # Most clusters have no copy. A failed check must not make `status` speak of one.
        if self._rule_seen_at is None and not (known and known.is_on):
            return Facts()
        # The lag is None. A known gap is kept, because a failed check does not show that it has closed.
        return Facts(copy=Copy(summary.at, None, gap=known.gap if known else None, why_unknown=found.cause))

    def _state_of_copy(self, summary: Summary, head: GenerationRecord, known: Copy | None) -> Copy:
        """Return the state of the copy, and skip the requests that are not needed. Raise a CallError on a failure."""
        newest = summary.backups.snapshots.newest if summary.backups.snapshots else None
        name = None if newest is None else SnapshotName.parse(newest.name)

        # Read the replication rule now and then. A gap calls for that too, because the rule may have been removed.
        replication_works = known is not None and known.is_on and known.gap is None
        is_rule_recent = self._rule_seen_at is not None and abs(summary.at - self._rule_seen_at) < RULE_EVERY
        if not (replication_works and is_rule_recent):
            self._whole = None
            if not self._check.is_replicated(name, summary.at):
                self._rule_seen_at = None
                return Copy(summary.at, None, is_on=False)
            self._rule_seen_at = summary.at

        # If the copy had everything and nothing was stored since, it still has. So an idle cluster measures nothing.
        # Idle means that the newest record, snapshot and chunk are the same, and that no write waits to be stored.
        backups = head.nonce, name, summary.backups.log_archive and summary.backups.log_archive.chunk
        if self._whole is not None and self._whole.backups == backups and summary.backups.unsaved_seconds == 0:
            return replace(self._whole.result, read_at=summary.at)

        found = self._check.measure(head, summary.at)
        self._whole = _WholeCopy(backups, found) if found.is_whole else None
        return found


def _is_checker(evidence: Evidence, *, is_replicated: bool, watched: bool) -> bool:
    """Return whether this agent is the one to check the copy."""
    # Only an agent that sees a quorum checks. `checks_copy` is False if an agent's last check has failed, or if its
    # release has no such check. Only recent views count, so that an agent whose loop is stuck is passed over.
    is_able = {view.instance: view.checks_copy for view in evidence.recent_views if view.quorum}
    sees_a_quorum = evidence.instance in is_able

    # If no agent is able, each takes itself for the checker.
    checker = min((instance for instance in is_able if is_able[instance]), default=evidence.instance)

    # While an operator looks, any agent may look for a replication rule that has just been added.
    any_agent_may = watched and not is_replicated
    return sees_a_quorum and (evidence.instance == checker or any_agent_may)
