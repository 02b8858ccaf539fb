"""Divides a recovery into phases, from its generation's record and from S3's time stamps. It reads nothing.

Each phase but the first is measured on one clock, because the clocks of instances may differ:

    phase        ends when                                        clock
    detection    the record's writer first sees no leader         several: `outage.py` finds its begin
    proof        it proves the loss                               the writer's
    source       it writes the record                             the writer's
    restore      `formed.json` says that a quorum answers         S3's

The *writer* is the agent that wrote the record. Agents of older releases do not record the time of the proof, so their
second and third phase are shown as one. After an operator's `recover`, one phase takes the place of the first three.
"""

from __future__ import annotations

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

    name: str
    text: str
    began: datetime | None = None
    seconds: float | None = None
    clock: str | None = None  # of `began` and `seconds`: an instance's ID, `S3_CLOCK` or `SEVERAL_CLOCKS`
    at_most: bool = False  # it may have begun later, and so be shorter


@dataclass(frozen=True, slots=True)
class Recovery:
    """The phases of the recovery that created a generation, in their order."""

    generation: GenerationNumber
    at: datetime  # of its record, as in the line of that generation
    phases: tuple[Phase, ...]


def last_recovered(records: Sequence[GenerationRecord | Unknown]) -> GenerationRecord | None:
    """Return the newest record that a recovery wrote, or None. `records` are oldest first."""
    for record in reversed(records):
        # The last recovery is unknown if a newer record cannot be read, or was lost and then written again by
        # `recover --records`. Either may have been a recovery's.
        if isinstance(record, Unknown) or record.is_rewritten:
            return None
        if record.cause.kind in ("quorum-lost", "operator"):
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
    text = "until an operator's `recover` wrote the record"
    if begin is None:
        return Phase("operator", text)
    return _phase("operator", f"from the loss {text}", begin.at, record.created_at, SEVERAL_CLOCKS)


def _detection(writer: str, noticed_at: datetime | None, begin: Begin | None) -> Phase:
    """Return the phase from the loss until the writer first saw no leader, which was at `noticed_at`."""
    text = f"from the loss until the agent of {writer} noticed it"
    if begin is None:
        return Phase("detection", text)
    if begin.was_seen:
        # Another member's clock may be ahead of the writer's. The phase must not begin after its end.
        began = begin.at if noticed_at is None else min(begin.at, noticed_at)
        return _phase("detection", text, began, noticed_at, SEVERAL_CLOCKS)
    text = f"from the old cluster's last sign of life until the agent of {writer} noticed the loss"
    return replace(_phase("detection", text, begin.at, noticed_at, SEVERAL_CLOCKS), at_most=True)


def _before_the_record(record: GenerationRecord, begin: Begin | None) -> tuple[Phase, ...]:
    """Return the phases of an automatic recovery up to the writing of its record."""
    writer = record.created_by
    written = record.created_at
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

    # If S3's date is much later than the record's own, the object was copied later, and its date says nothing.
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
    return f"{seconds:g} s" if seconds < 600 else duration(timedelta(seconds=seconds))
