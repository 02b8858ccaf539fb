"""Recovers from the bucket as it was, and clears the way for the generation in the bucket as it is.

The plan's facts come from those backups, EC2 and the members. `plan.other_backups` says what counts of the live bucket.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from agent.cli.recover.backup_states import BackupStates
from agent.cli.recover.opened import OpenedSource
from agent.cli.recover.output import STARTS_LATER
from agent.cli.recover.plan.other_backups import LiveBucket
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.source import Source
from agent.cli.recover.reading import read_recovery_report
from agent.cli.recover.site import REPEAT_UNLESS_IT_STARTS, Create, Site, Written
from agent.cli.shared.hold_changes import change_hold, discard_unreadable_hold
from agent.cli.snapshot.point_argument import Selector
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.handover import Direction, Handover, Phase
from agent.model.bucket.stored_hold import StoredHold
from agent.model.faults import CallError, Refused, try_read
from agent.model.hold import Hold
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, UnknownReason, known_or

if TYPE_CHECKING:
    from agent.cli.shared.backups import Backups
    from agent.wiring.clients import Wiring


@dataclass(frozen=True)
class AsOf(Site):
    backups: Backups
    wanted: Selector | None  # None: their newest state, with the log archive

    # ---- reading -----------------------------------------------------------------------------------------------------

    @property
    def trusted(self) -> Wiring:
        return self.backups.clients

    def read_report(self) -> RecoveryReport:
        report = read_recovery_report(self.trusted, with_reports=False)
        bucket = self.live.bucket
        records, traces = bucket.used_numbers()
        ledger = try_read(bucket.volumes)
        handover = try_read(bucket.handover)
        hold = try_read(bucket.hold)
        snapshots = tuple(snapshot.name for snapshot in bucket.snapshots())
        head = try_read(lambda: bucket.newest_records()[0])
        live = LiveBucket(
            self.backups.name,
            self.backups.doubts,
            max(records, default=0),
            frozenset({*traces, *(entry.generation for entry in known_or(ledger, ()))}),
            snapshots,
            revision_in_backups=max((snapshot.name.revision for snapshot in report.listed), default=0),
            other_head=None if head == report.head else head,
            other_handover=None if _is_the_same(handover, try_read(self.backups.clients.bucket.handover)) else handover,
            handover_number=bucket.last_handover_number(),
            unread_ledger=ledger.detail if isinstance(ledger, Unknown) else "",
            hold="" if hold is None else str(hold),
            lacks_records=head is None or (not isinstance(head, Unknown) and head.number < report.newest_record),
        )
        return replace(report, live=live)

    def open(self, report: RecoveryReport) -> OpenedSource:
        return BackupStates(self.backups, report.observed, self.live, self.here.cleanup).open(self.wanted)

    def lasting_hold(self) -> None:
        """`write` releases it."""

    # ---- writing -----------------------------------------------------------------------------------------------------

    def write(self, report: RecoveryReport, record: GenerationRecord, source: Source, create: Create) -> Written:  # noqa: ARG002
        """Clear the way for the record. What pauses the agents ends only once that exists."""
        assert report.live is not None
        bucket = self.live.bucket
        number = record.generation
        now = report.observed.now.replace(microsecond=0)
        bucket.expire(report.live.impossible(number, report.observed.now))
        notes = create(record)
        who = self.request.operator.name
        try:
            if report.live.hold:
                notes += self._release(report.live.hold, Hold(who, f"`recover` has begun generation {number}", now))
            if report.live.other_handover is not None:
                entry, old = report.live.handover_number + 1, GenerationNumber(number - 1)
                if not bucket.write_handover(Handover(entry, old, Direction.ADOPT, Phase.TAKEN_OVER, (), who, now)):
                    raise Refused(f"another entry {entry} was written meanwhile")
        except CallError as trouble:
            why = f"generation {number} is written, but a hold or an entry about a handover may still pause the agents"
            raise Refused(f"{why} ({trouble}). {REPEAT_UNLESS_IT_STARTS}") from trouble

        return Written(notes)

    def _release(self, shown: str, by: Hold) -> tuple[str, ...]:
        """Release the hold that the plan has shown, even if it has a record, which may be forged. Another one stays."""
        bucket = self.live.bucket
        release = StoredHold(released_by=by)
        if discard_unreadable_hold(bucket, release):
            return ()
        hold = change_hold(bucket, lambda found: release if str(found.hold) == shown else None).hold
        return () if hold is None or str(hold) == shown else (f"{STARTS_LATER}: the cluster is {hold}",)


def _is_the_same(now: Handover | Unknown | None, then: Handover | Unknown | None) -> bool:
    """Two failed reads show nothing, unless both name the same invalid object."""
    return now == then and (not isinstance(now, Unknown) or now.why is UnknownReason.MALFORMED)
