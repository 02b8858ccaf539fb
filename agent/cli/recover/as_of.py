"""Reads and clears the live bucket for `recover --as-of`, which restores that bucket as it was at an earlier time.

An operator uses it after the backups were deleted or forged. So there are two views of one bucket:

- The *backups* are a read-only view of that earlier time.
- The *live bucket* is the bucket as it is now.

The plan trusts only the backups, EC2 and the members. But the new record must go into the live bucket, where forged
objects could block it or pause the agents. So the command also deletes the *impossible* snapshots, releases the hold,
and ends a handover that the backups do not show. A snapshot is impossible if it claims a generation, a time or a
revision that has not been reached. `plan.other_backups` makes these judgements.
"""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial

from agent.bucket.client import S3Bucket
from agent.cli.recover.output import REPEAT_UNLESS_IT_STARTS, STARTS_LATER
from agent.cli.recover.plan.other_backups import LiveBucket
from agent.cli.recover.plan.report import RecoveryReport, quorum_is_of_head
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.reading import read_recovery_report
from agent.cli.shared.backups import Backups
from agent.cli.shared.hold_changes import change_hold, discard_unreadable_hold
from agent.model.bucket.generation import NewestRecords
from agent.model.bucket.handover import Direction, Handover, Phase
from agent.model.bucket.newest_generation import NewestGeneration
from agent.model.bucket.stored_hold import StoredHold
from agent.model.etcd.cluster import Membership
from agent.model.faults import CallError, Refused, try_read
from agent.model.hold import Hold
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, UnknownReason, known_or
from agent.wiring.clients import Wiring


def read_report_as_of(clients: Wiring, backups: Backups) -> RecoveryReport:
    """Return the facts of the bucket as it was. The result's field `live` describes the bucket as it is now."""
    # Without the agents' reports, because a compromised instance may have forged them.
    report = read_recovery_report(backups.clients, with_reports=False)

    # The live bucket is read only to warn, and to find what could block the record or pause the agents.
    # A forged document may be invalid, and must not end the command here. So documents are read with `try_read`.
    # The other reads only list keys.
    bucket = clients.bucket
    record_numbers, folder_numbers = bucket.used_numbers()
    ledger = try_read(bucket.volumes)
    handover = try_read(bucket.handover)
    hold = try_read(bucket.hold)
    snapshots = tuple(snapshot.name for snapshot in bucket.snapshots())
    records = try_read(bucket.newest_records)
    head = records if isinstance(records, Unknown) else records.valid

    live = LiveBucket(
        backups=backups.name,
        doubts=backups.doubts,
        newest_record=max(record_numbers, default=0),
        # The new generation skips these numbers, so that it finds no forged object under its own number.
        traces=frozenset({*folder_numbers, *(entry.generation for entry in known_or(ledger, ()))}),
        snapshots=snapshots,
        revision_in_backups=max((snapshot.name.revision for snapshot in report.listed), default=0),
        serving_generation=_serving_generation(bucket, report, record_numbers),
        followed_generation=_followed_generation(records),
        # These two are set only where the live bucket differs from the backups.
        other_head=None if head == report.head else head,
        other_handover=None if _is_the_same(handover, try_read(backups.clients.bucket.handover)) else handover,
        handover_number=bucket.last_handover_number(),
        unread_ledger=ledger.detail if isinstance(ledger, Unknown) else "",
        hold=hold,  # an unreadable hold counts too: `_release` overwrites it
        lacks_records=head is None or (not isinstance(head, Unknown) and head.number < report.newest_record),
    )
    return replace(report, live=live)


def _serving_generation(
    bucket: S3Bucket, report: RecoveryReport, record_numbers: Iterable[int]
) -> GenerationNumber | None:
    """Return the generation that has the cluster ID of the quorum that answers, or None if no record shows that."""
    quorum = report.observed.membership
    if not isinstance(quorum, Membership) or quorum_is_of_head(report):
        return None

    # The oldest record wins, because a forged copy under a later number gives the same ID.
    numbers = [GenerationNumber(number) for number in record_numbers if number >= report.newest_record]
    for record in known_or(try_read(partial(bucket.records, numbers)), ()):
        formed = known_or(try_read(partial(bucket.formed, record.generation)), None)
        if not NewestGeneration(record, formed).why_not(quorum.cluster_id):
            return record.generation
    return None


def _followed_generation(records: NewestRecords | Unknown) -> int:
    """Return the newest record's generation, or 0 if the agents cannot follow that record."""
    if isinstance(records, Unknown) or records.invalid or records.valid is None:
        return 0
    return records.valid.generation


def _is_the_same(now: Handover | Unknown | None, then: Handover | Unknown | None) -> bool:
    """Return whether the live bucket and the backups have the same last entry about a handover.

    Two failed reads do not prove that, unless both complain of the same invalid object.
    """
    return now == then and (not isinstance(now, Unknown) or now.why is UnknownReason.MALFORMED)


def clear_before_the_record(bucket: S3Bucket, report: RecoveryReport, plan: RecoveryPlan, who: str) -> None:
    """Delete the impossible snapshots, and make way for the stop of the writes."""
    live = report.live
    assert live is not None

    # A forged snapshot of the new generation must be gone before that generation exists, or it would pass for one of
    # its own. The deletion can be undone, because S3 keeps the old version.
    bucket.expire(live.impossible(plan.generation, report.observed.now))

    # The stop gives way to a hold that it cannot read, or that claims to be another stop. Either may be forged, so an
    # ordinary hold takes its place. To release it would let the agents begin a recovery from forged backups.
    if plan.stops is not None and live.hold is not None:
        ordinary = StoredHold(_own_hold(report, plan, who))
        if not discard_unreadable_hold(bucket, ordinary):
            change_hold(bucket, lambda stored: ordinary if stored.is_stop and stored.hold == live.hold else None)


def clear_after_the_record(bucket: S3Bucket, report: RecoveryReport, plan: RecoveryPlan, who: str) -> tuple[str, ...]:
    """End the hold and any untrusted handover, which pause the agents. Return notes for the operator.

    That must wait for the record. Otherwise the agents could begin a recovery of their own, from forged backups.
    """
    live = report.live
    assert live is not None
    own = _own_hold(report, plan, who)
    try:
        notes = () if live.hold is None else _release(bucket, live.hold, own)
        if live.other_handover is not None:
            # Agents read only the last entry about a handover. So append one that says that the previous generation
            # was taken over completely. To the agents, that means that no handover is under way.
            number = live.handover_number + 1
            earlier = GenerationNumber(plan.generation - 1)
            now = report.observed.now.replace(microsecond=0)
            if not bucket.write_handover(Handover(number, earlier, Direction.ADOPT, Phase.TAKEN_OVER, (), who, now)):
                raise Refused(f"another entry {number} was written meanwhile")
    except CallError as trouble:
        why = "a hold or an entry about a handover may still pause the agents"
        written = f"generation {plan.generation} is written"
        raise Refused(f"{written}, but {why} ({trouble}). {REPEAT_UNLESS_IT_STARTS}") from trouble

    return notes


def _own_hold(report: RecoveryReport, plan: RecoveryPlan, who: str) -> Hold:
    return Hold(
        who, f"`recover --as-of` begins generation {plan.generation}", report.observed.now.replace(microsecond=0)
    )


def _release(bucket: S3Bucket, shown: Hold | Unknown, own: Hold) -> tuple[str, ...]:
    """Release the hold, if the plan has shown it or this command has set it. Return notes for the operator.

    A readable hold that someone has set since then stays, and the only note says so.

    An interrupted `recover` can leave its next record inside the hold (`StoredHold.decided`), and `hold off` would
    write that record. This function drops it, because it may be forged.
    """
    release = StoredHold(released_by=own)
    if discard_unreadable_hold(bucket, release):
        return ()

    # The stop of the writes puts a hold back with a time, even if it had none. That is still the shown one.
    def is_expected(hold: Hold | None) -> bool:
        return hold is not None and (hold in (shown, own) or replace(hold, since=None) == shown)

    # `change_hold` returns the hold that it has found. One that was not expected is still in force.
    hold = change_hold(bucket, lambda stored: release if is_expected(stored.hold) else None).hold
    return () if hold is None or is_expected(hold) else (f"{STARTS_LATER}: the cluster is {hold}",)
