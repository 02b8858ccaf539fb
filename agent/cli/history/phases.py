"""Divides a recovery into phases, from its generation's record and from S3's time stamps. It reads nothing.

Each phase but the first is measured on one clock, because the clocks of instances may differ:

    phase        ends when                                        clock
    detection    the record's writer first sees no leader         several: another instance may have seen the loss
    proof        the writer proves the loss                       the writer's
    source       the writer writes the record                     the writer's
    restore      `formed.json` says that a quorum answers         S3's

The *writer* is the agent that wrote the record. The first phase begins with the outage, whose time `outage.py` finds.
Each other phase begins where the one before it ends.

A record of an earlier release may lack the time of the proof, and the second and third phase are then shown as one.
After an operator's `recover`, one phase takes the place of the first three.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.cli.history.outage import Begin
from agent.model.bucket.generation import GenerationRecord, StoredAt
from agent.model.bucket.recorded_changes import LARGEST_SKEW
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown
from agent.model.units import duration, timestamp

S3_CLOCK = "s3"
SEVERAL_CLOCKS = "several"


@dataclass(frozen=True, slots=True)
class Phase:
    """One phase of a recovery. None means unknown."""

    name: str  # for `--json`, such as "detection"
    text: str  # for the table
    began: datetime | None = None
    seconds: float | None = None
    clock: str | None = None  # of `began` and `seconds`: an instance's ID, `S3_CLOCK` or `SEVERAL_CLOCKS`
    at_most: bool = False  # it may have begun later, and so be shorter


@dataclass(frozen=True, slots=True)
class Recovery:
    """The phases of the recovery that created a generation, in their order."""

    generation: GenerationNumber
    at: datetime  # when its record was created, which is also the time of that generation's line in `history`
    phases: tuple[Phase, ...]


def last_recovered(records: Sequence[GenerationRecord | Unknown]) -> GenerationRecord | None:
    """Return the newest record that a recovery wrote, or None. `records` are oldest first."""
    for record in reversed(records):
        # An unreadable record may be a recovery's. So may a lost one that `recover --records` has written again. An
        # older recovery could then be shown as the last one by mistake, so show none.
        if isinstance(record, Unknown) or record.is_rewritten:
            return None
        if record.is_recovery:
            return record
    return None


def recovery_into(record: GenerationRecord, stored: StoredAt | None, begin: Begin | None = None) -> Recovery:
    """Return the phases of the recovery that wrote this record.

    `stored` is None if S3's time stamps could not be read. `begin` is None if nothing shows when the outage began.
    """
    is_manual = record.cause.kind == "operator"
    before = (_by_operator(record, begin),) if is_manual else _before_the_record(record, begin)
    return Recovery(record.generation, record.created_at, (*before, _restore(record, stored)))


def _by_operator(record: GenerationRecord, begin: Begin | None) -> Phase:
    """Return the one phase of a manual recovery before its record. Without `begin`, its times are unknown."""
    text = "until an operator's `recover` wrote the record"
    if begin is None:
        return Phase("operator", text)
    since = "the loss" if record.provenance.stopped_at is None else "the stop of the writes"
    return _phase("operator", f"from {since} {text}", begin.at, record.created_at, SEVERAL_CLOCKS)


def _detection(writer: str, noticed_at: datetime | None, begin: Begin | None) -> Phase:
    """Return the phase from the loss until the writer first saw no leader, which was at `noticed_at`."""
    text = f"from the loss until the agent of {writer} noticed it"
    if begin is None:
        return Phase("detection", text)
    if begin.was_seen:
        # Another member's clock may be ahead of the writer's. The phase must not begin after its end.
        began = begin.at if noticed_at is None else min(begin.at, noticed_at)
        return _phase("detection", text, began, noticed_at, SEVERAL_CLOCKS)

    # No member saw the loss. `begin.at` is only the last time at which the cluster served, so the length is a maximum.
    text = f"from the old cluster's last sign of life until the agent of {writer} noticed the loss"
    return replace(_phase("detection", text, begin.at, noticed_at, SEVERAL_CLOCKS), at_most=True)


def _before_the_record(record: GenerationRecord, begin: Begin | None) -> tuple[Phase, ...]:
    """Return the phases of an automatic recovery up to the writing of its record."""
    writer = record.created_by
    written = record.created_at

    # The record keeps the writer's own report, which says since when the writer had seen no leader.
    writers_report = (record.provenance.reports or {}).get(writer)
    leaderless = None if writers_report is None else writers_report.leaderless_since
    proven = record.provenance.proven_at

    detection = _detection(writer, leaderless, begin)
    proof = "proving the loss"
    source = "saving or fetching the data, and any wait after the proof"
    if proven is None or proven > written:  # the record lacks the time of the proof, or the clock was set back
        return detection, _phase("proof-and-source", f"{proof}, and {source}", leaderless, written, writer)
    return (
        detection,
        _phase("proof", proof, leaderless, proven, writer),
        _phase("source", source, proven, written, writer),
    )


def _restore(record: GenerationRecord, stored: StoredAt | None) -> Phase:
    """Return the phase from the record to the first quorum, by the times at which S3 stored the two documents."""
    text = "restoring and starting the members, until a quorum answered"

    # S3 normally stores a record at once. If S3's time is much later than the record's own, the object is a later copy
    # of the record, and its time does not show when the restore began.
    if stored is None or stored.record is None or stored.record - record.created_at > LARGEST_SKEW:
        return Phase("restore", text)
    if stored.formed is None:
        text = "restoring and starting the members; no quorum is recorded"
    return _phase("restore", text, stored.record, stored.formed, S3_CLOCK)


def _phase(name: str, text: str, began: datetime | None, ended: datetime | None, clock: str) -> Phase:
    """Return the phase between two times. If it ends before it began, a clock was set back: its length is unknown."""
    if began is None:
        return Phase(name, text)
    seconds = None if ended is None or ended < began else round((ended - began).total_seconds(), 1)
    return Phase(name, text, began, seconds, clock)


def row(phase: Phase) -> tuple[str, str, str]:
    """Return when the phase began, how long it took, and what it is."""
    began = "?" if phase.began is None else timestamp(phase.began)
    if phase.seconds is None:
        return began, "?", phase.text
    return began, f"{'at most ' if phase.at_most else ''}{_length(phase.seconds)}", phase.text


def _length(seconds: float) -> str:
    """Return the length in seconds, or in larger units from ten minutes on."""
    return f"{seconds:g} s" if seconds < 600 else duration(timedelta(seconds=seconds))
