"""The actions that this agent has tried, and how they ended. Rules read from this when to try again.

Every round adds its action, even a wait. Attempts are kept by *kind*, which is usually the action's class. An action
that is `tracked_by_value` is a kind of its own for each value of its fields, so that each target group, for example,
has its own pause.

An attempt has *failed* if its outcome is anything but DONE. That includes MAYBE, after which it may have taken effect.
"""

from dataclasses import dataclass, field
from datetime import datetime
from types import UnionType

from agent.model.bucket.generation import Report
from agent.model.decision.actions import (
    Action,
    Compact,
    FileReport,
    IssueCertificates,
    Outcome,
    PutInPlace,
    Quarantine,
    StampIdentity,
    StartEtcd,
)
from agent.model.known import Unknown

Wanted = Action | type[Action] | UnionType
"""Selects attempts: those of an equal action, of a class of actions, or of a union of classes such as `A | B`."""


@dataclass(frozen=True, slots=True)
class Attempt:
    """An action, its outcome, and when it ended."""

    action: Action
    outcome: Outcome
    at: datetime
    trouble: Unknown | None = field(default=None, compare=False)  # the client's error, if it raised one

    @property
    def done(self) -> bool:
        return self.outcome is Outcome.DONE

    @property
    def may_have_changed_member(self) -> bool:
        """Whether a member may now be in another state, so that the next round must read the facts again.

        A refused action has had no effect. A compaction that has succeeded leaves the members as they were.
        """
        compacted = isinstance(self.action, Compact) and self.done
        return self.action.changes_member and self.outcome is not Outcome.REFUSED and not compacted


@dataclass(frozen=True, slots=True)
class Attempts:
    """The last attempt for each kind of action and each outcome, oldest first.

    Each outcome is kept separately, so that a failure does not erase the last success, which `filed_report` needs.
    """

    entries: tuple[Attempt, ...] = ()

    def after(self, attempt: Attempt) -> Attempts:
        """Add the attempt, and drop the earlier one of the same kind with the same outcome."""
        kind = _kind(attempt.action)
        kept = (entry for entry in self.entries if entry.outcome is not attempt.outcome or _kind(entry.action) != kind)
        return Attempts((*kept, attempt))

    def last(self, wanted: Wanted, *outcomes: Outcome) -> Attempt | None:
        """Return the last attempt that ended with one of `outcomes`, or with any outcome if none is given."""
        for attempt in reversed(self.entries):
            if isinstance(wanted, type | UnionType):
                matches = isinstance(attempt.action, wanted)
            else:
                matches = attempt.action == wanted
            if matches and (not outcomes or attempt.outcome in outcomes):
                return attempt
        return None

    def last_at(self, wanted: Wanted, *outcomes: Outcome) -> datetime | None:
        """Return the time of `last`."""
        attempt = self.last(wanted, *outcomes)
        return None if attempt is None else attempt.at

    def failed_at(self, wanted: Wanted) -> datetime | None:
        """Return the time of the last attempt if it failed. None if it succeeded, or if there was none."""
        attempt = self.last(wanted)
        return None if attempt is None or attempt.done else attempt.at

    def is_paused(self, action: Action | type[Action], now: datetime) -> bool:
        """Return whether it is too early to try this action again.

        An action's `pause` has a `duration`, and in `after` the outcomes that begin it. Pass the action itself if it is
        `tracked_by_value`. With its class, an attempt with any fields counts.
        """
        if action.pause is None:
            return False

        # Look for a success too, even if it causes no pause: it ends the pause of an earlier failure.
        wanted = action if isinstance(action, type) else _kind(action)
        last = self.last(wanted, Outcome.DONE, *action.pause.after)
        return last is not None and last.outcome in action.pause.after and now - last.at < action.pause.duration

    def just_failed(self, kind: type[Action]) -> bool:
        """Return whether the previous round tried such an action, and failed.

        A rule that then does not apply leaves one round to the later rules, so that a failing action cannot block them.
        """
        return bool(self.entries) and isinstance(self.entries[-1].action, kind) and not self.entries[-1].done

    @property
    def disk_failed_at(self) -> datetime | None:
        """When the newest of the actions that write to the local disk ended, if it failed.

        A later success of any of these actions makes this None. After a failure, the round inspects a stopped member's
        data and host for the cause.
        """
        return self.failed_at(StampIdentity | Quarantine | PutInPlace | StartEtcd | IssueCertificates)

    @property
    def filed_report(self) -> Report | None:
        """The last report that this agent wrote to the bucket."""
        attempt = self.last(FileReport, Outcome.DONE)
        return attempt.action.report if attempt is not None and isinstance(attempt.action, FileReport) else None

    @property
    def compacted_revision(self) -> int | None:
        """The revision to which this agent last compacted."""
        attempt = self.last(Compact, Outcome.DONE)
        return attempt.action.revision if attempt is not None and isinstance(attempt.action, Compact) else None


def _kind(action: Action) -> Wanted:
    """Return what an attempt is remembered under: the action's class, or the action itself with its fields."""
    return action if action.tracked_by_value else type(action)
