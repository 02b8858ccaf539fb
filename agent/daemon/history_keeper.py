"""Uploads the changes that this agent records to the bucket, so that `history` outlives the instance.

A *change* is one event in the cluster's history, such as a new leader. The agent keeps its recent changes in memory and
on the disk. Each upload is one new object, with the changes that the bucket lacks.

The keeper runs on a thread of its own, so no round or hook waits for it. The more often it has uploaded lately, the
longer it pauses before the next upload. It also pauses after a failure. These pauses are the *pace*.
"""

import logging
import threading
from collections.abc import Callable
from datetime import timedelta
from functools import partial

from agent.bucket.recorded_changes import RecordedChanges
from agent.interfaces import Clock
from agent.model.bucket.recorded_changes import Batch, for_viewers
from agent.model.change import Change, Turn
from agent.model.containment import OnException, Where, attempt
from agent.model.faults import CallError
from agent.summary.changes import asks_for_replacement
from agent.summary.keeping import Pace, unsaved
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

CHECK_SECONDS = 1.0
AFTER_EXCEPTION_SECONDS = 300.0
STOP_WITHIN_SECONDS = 2.0
"""The longest wait for the last upload: an absent S3 must not hold up a shutdown."""


class HistoryKeeper:
    """Knows which changes the bucket has. `current` returns all changes that this agent knows."""

    def __init__(
        self, instance: str, current: Callable[[], tuple[Change, ...]], store: RecordedChanges, clock: Clock
    ) -> None:
        self._instance = instance
        self._current = current
        self._store = store
        self._clock = clock

        # The changes that an earlier run of the agent left on the disk. The bucket may have some of them already.
        # `_resume` finds out which, before the first upload, and then sets this to None.
        self._inherited: tuple[Change, ...] | None = current()
        self._known: tuple[Change, ...] = ()  # the last answer of `current`

        # These changes have the form that the bucket stores: shortened, and without clients' data (`for_viewers`).
        self._unsaved: tuple[Change, ...] = ()  # what the next upload will have
        self._saved = frozenset[Change]()  # what the bucket is known to have
        self._tried = frozenset[Change]()  # what the last failed attempt should have uploaded
        self._pace = Pace()

    def run(self, stop: threading.Event, on_exception: OnException) -> None:
        """Upload new changes until `stop` is set. Then upload the rest."""
        pause_seconds = CHECK_SECONDS
        while not stop.wait(pause_seconds):
            raised = attempt(Where.TELEMETRY, self.once, on_exception)
            pause_seconds = CHECK_SECONDS if raised is None else AFTER_EXCEPTION_SECONDS
        attempt(Where.TELEMETRY, partial(self.once, is_last=True), on_exception)

    def once(self, *, is_last: bool = False) -> None:
        """Upload what the bucket lacks, if the pace allows that. `is_last` says that the agent is stopping."""
        if (current := self._current()) != self._known:
            self._note(current)
        if not self._is_due(is_last=is_last):
            return

        try:
            if self._inherited is not None:
                self._resume(self._inherited)
            # Ask again: `_resume` may have found that nothing is left to upload, or that a pause is due.
            if self._is_due(is_last=is_last):
                self._upload()
        except CallError as trouble:
            if not self._pace.failures:  # log only the first failure of a series
                log.info("the history is not in the bucket yet", extra=facts(because=str(trouble)))
            self._tried = frozenset(self._unsaved)
            self._pace = self._pace.after_failure(self._clock.now())

    def _note(self, current: tuple[Change, ...]) -> None:
        """Take in the agent's changes, and work out which of them the bucket lacks."""
        self._known = current
        self._saved &= frozenset(map(for_viewers, current))  # forget the changes that the agent has dropped
        self._unsaved = unsaved(current, self._saved, self._clock.wall())

    def _is_due(self, *, is_last: bool) -> bool:
        if not self._unsaved:
            return False

        # Two kinds of change are uploaded in a hurry. Each gets only one such attempt: otherwise a failing S3 would be
        # called every second.
        untried = [change for change in self._unsaved if change not in self._tried]
        # An instance that asks to be replaced is about to be terminated.
        is_leaving = any(asks_for_replacement(change) and change.instance == self._instance for change in untried)
        # The problem that has ended may be what made the uploads fail, and their pause has grown to minutes.
        may_work_again = self._pace.failures > 0 and any(change.turn is Turn.ENDED for change in untried)

        # A hurry skips the pause, unless there have been very many uploads lately.
        return self._pace.allows(self._clock.now(), in_a_hurry=is_last or is_leaving or may_work_again)

    def _resume(self, inherited: tuple[Change, ...]) -> None:
        """Learn what earlier runs have uploaded, so that a restart repeats nothing and does not reset the pace."""
        # This instance's objects in the bucket, each as its name and its age.
        written = self._store.written_by(self._instance)
        now = self._clock.now()
        uploaded_at = tuple(now - timedelta(seconds=age_seconds) for _, age_seconds in written)
        self._pace = Pace(uploads=uploaded_at)

        # An object's name has the time of its newest change. Changes are uploaded oldest first, so the bucket has all
        # inherited changes up to the latest of these times. This run has uploaded nothing yet.
        if written:
            until = max(name.newest_at for name, _ in written)
            self._saved = frozenset(for_viewers(change) for change in inherited if change.at <= until)

        self._inherited = None
        self._note(self._known)

    def _upload(self) -> None:
        self._store.add(Batch(self._unsaved), self._instance)
        self._saved |= frozenset(self._unsaved)
        self._unsaved = ()
        self._pace = self._pace.after_upload(self._clock.now())
