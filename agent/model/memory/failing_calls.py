"""Which of the reads and writes that a boot needs are failing, and whether that lasts. It is kept without a quorum.

A boot needs a round in which all of them work. So the failures of different calls form one series, which ends only when
none is left. Not every round makes every call, so a failure stays until that call has worked:

    second   the round                                failing         since   lasts
    0        fails to read the fleet                  fleet           0       no
    1        reads all but the fleet                  fleet           0       no
    5        reads the fleet                          -               -       no
    10       fails to write its report                FileReport      10      no
    15       writes it, and fails to read the head    head            10      no
    30       fails to read the head                   head            10      yes
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.decision.actions import Action, ClaimRevival, FileReport, NoteRevival, Outcome
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.memory.attempts import Attempt
from agent.model.memory.failed_reads import LONGEST_GAP
from agent.model.observation import Observation

NEEDED_FOR_A_BOOT = frozenset(
    {
        *("head", "formed", "fleet", "reports", "revivals", "volumes"),
        *("snapshots", "manifest", "log_archive"),  # whether members still store backups
        *("exclusions", "hold", "handover"),  # whether an operator is at work
    }
)
"""The facts of which no read may have failed in the round of a boot."""

LASTS_AFTER = timedelta(seconds=20)
"""A series lasts once it has failures this far apart. The shortest hook that AWS allows waits for 30 s."""

type Call = str | type[Action]
"""A read, by the name of its fact, or a write, by the class of its action."""


def failed_reads_for_a_boot(observed: Observation) -> dict[str, Unknown]:
    """Return this round's failed reads that keep an agent from booting an instance."""
    failed = {name: why for name, why in observed.failed_reads().items() if name in NEEDED_FOR_A_BOOT}

    # A boot does without a manifest that is invalid, or that S3 has archived. Only a recovery would deal with those,
    # and it cannot begin while the disks are kept.
    if (manifest := failed.get("manifest")) is not None:
        any_is_archived = any(snapshot.manifest_archived for snapshot in known_or(observed.snapshots, ()))
        if manifest.why is UnknownReason.MALFORMED or (manifest.why is UnknownReason.OURS and any_is_archived):
            del failed["manifest"]
    return failed


@dataclass(frozen=True, slots=True)
class FailedCall:
    at: datetime
    error: str


@dataclass(frozen=True, slots=True)
class FailingCalls:
    """The last failure of each call that has not worked since."""

    calls: Mapping[Call, FailedCall] = frozendict()
    since: datetime | None = None  # the first failure of the series; None: no call is failing

    @property
    def lasts(self) -> bool:
        return self.since is not None and any(call.at - self.since >= LASTS_AFTER for call in self.calls.values())

    def after(self, observed: Observation) -> FailingCalls:
        """Return the failures after these reads. It may be called again if the round reads more."""
        failed = failed_reads_for_a_boot(observed)
        answered = {name for name in NEEDED_FOR_A_BOOT - failed.keys() if _was_read(getattr(observed, name))}

        # A call that is no longer made would otherwise stay for the whole outage.
        recent = {call: last for call, last in self.calls.items() if observed.now - last.at < LONGEST_GAP}
        since = self.since if recent else None

        calls = {call: last for call, last in recent.items() if call not in answered}
        calls |= {name: FailedCall(observed.now, why.detail or why.cause) for name, why in failed.items()}
        return FailingCalls(calls, (since or observed.now) if calls else None)

    def after_attempt(self, attempt: Attempt) -> FailingCalls:
        if not isinstance(attempt.action, FileReport | ClaimRevival | NoteRevival):
            return self

        calls = {call: last for call, last in self.calls.items() if call is not type(attempt.action)}
        # A write is STALE if another agent's came first, which is no failure.
        if attempt.outcome in (Outcome.REFUSED, Outcome.MAYBE):
            error = "" if attempt.trouble is None else attempt.trouble.detail
            calls[type(attempt.action)] = FailedCall(attempt.at, error)
        return FailingCalls(calls, (self.since or attempt.at) if calls else None)


def _was_read(fact: object) -> bool:
    return not isinstance(fact, Unknown) or fact.why is not UnknownReason.NOT_ASKED
