"""Gives each outage one line in `history`: when no write was possible, and what was lost. It reads nothing.

No agent sees the first and the last moment of an outage, so a line states bounds. The outage began after the last
*sign of life*, a time at which a quorum is known to have answered. It ended before the next one.

An outage ends in one of two ways: the same members regain their quorum, or a new generation forms. The agents' changes
show the first kind. The records show the second, even if no agent has survived.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from agent.cli.history.timeline import Entry, chosen_snapshot_of
from agent.model.bucket.generation import FIRST_GENERATION, GenerationRecord
from agent.model.bucket.snapshot import IMPORTED_GENERATION
from agent.model.change import Change, Event, Turn
from agent.model.units import timestamp
from agent.summary.changes import shows_a_quorum
from agent.summary.intake.lost_writes import archived_at, backup_at, began_empty, had_every_volume, wholly_lost
from agent.summary.problem_kinds import Kind

OUTAGE = "outage"

MARGIN = timedelta(seconds=5)
"""Widens both bounds. Clocks differ, an agent dates a sign of life seconds after the answer, and clients reconnect."""


@dataclass(frozen=True, slots=True)
class Outage:
    """A time in which no write was possible. The bounds are whole seconds, and include `MARGIN`."""

    at: datetime  # its place in the timeline: its end, or else when it was noticed
    began_after: datetime | None  # None: unknown
    ended_by: datetime | None  # None: no end is recorded
    lost: str  # which acknowledged writes it has cost, in words
    only_seen_by: str | None = None  # this instance may merely have been cut off from a quorum that went on


@dataclass(slots=True)
class _Gap:
    """A time in which agents saw no quorum."""

    noticed_at: datetime
    last_sign: datetime | None  # among the changes before it
    served_at: datetime | None = None  # when a quorum last answered, if an agent has recorded that
    witnesses: set[str] = field(default_factory=set)  # the first word of the subject of each change that tells of it
    ended_by: Change | None = None

    @property
    def began_after(self) -> datetime | None:
        return _latest(self.last_sign, self.served_at)


def outages_in(
    records: Sequence[GenerationRecord], formed_at: Mapping[int, datetime], changes: Sequence[Change]
) -> list[Outage]:
    """Return the outages, oldest first. `records` and `changes` are oldest first too.

    `formed_at` says by generation when S3 stored `formed.json`, and lacks the generations that have not formed.
    """
    gaps = list(_gaps_in(changes))
    signs = [*(change.at for change in changes if shows_a_quorum(change)), *formed_at.values()]

    # A generation that never formed has ended no outage. Its successor's line covers that time.
    outages = []
    for record in records:
        formed = formed_at.get(record.generation)
        if formed is None and record is not records[-1]:
            continue
        its_gaps = [gap for gap in gaps if _leads_to(gap, record, formed)]
        gaps = [gap for gap in gaps if gap not in its_gaps]
        if record.is_recovery and record.generation > FIRST_GENERATION:
            ended_at = None if formed is None else max(formed, record.created_at)  # S3 rounds its time down
            began_after = _last_write_before(record, its_gaps, signs)
            outages.append(_outage(record.created_at, began_after, ended_at, _lost_by(record)))

    return sorted([*outages, *map(_without_a_recovery, gaps)], key=lambda outage: outage.at)


def _gaps_in(changes: Sequence[Change]) -> Iterator[_Gap]:
    """Yield each time without a quorum, unless only an instance that was cut off has seen it."""
    gap: _Gap | None = None
    last_sign = None
    silent = set[str]()  # the instances that did not answer while a quorum did

    for change in changes:
        if change.event == Event.SILENT:
            silent.add(change.instance)
        elif change.event in (Event.ANSWERS, Event.QUORUM):
            silent.discard(change.instance)

        if _begins_a_gap(change) and change.instance not in silent:
            gap = gap or _Gap(change.at, last_sign)
            gap.witnesses.add(change.instance)
            gap.served_at = _latest(gap.served_at, change.served_at)
        elif gap is not None and change.event == Event.SILENT and gap.witnesses == {change.instance}:
            gap = None  # the only witness was cut off
        elif gap is not None and _ends(gap, change):
            gap.ended_by = change
            yield gap
            gap = None
            silent.clear()  # no agent records an answer that comes while there is no quorum

        if gap is None and shows_a_quorum(change):
            last_sign = change.at

    if gap is not None:
        yield gap


def _begins_a_gap(change: Change) -> bool:
    # An agent that starts during an outage has not seen the quorum go, so it records a problem instead.
    return change.event == Event.NO_QUORUM or _is_turn_of_no_quorum(change, Turn.BEGAN, Turn.RECURS)


def _ends(gap: _Gap, change: Change) -> bool:
    if change.event in (Event.QUORUM, Event.QUORUM_ELSEWHERE) or _is_turn_of_no_quorum(change, Turn.ENDED):
        return True
    # A sign of life just after the loss may rest on answers from before it.
    return shows_a_quorum(change) and change.at - gap.noticed_at > MARGIN


def _is_turn_of_no_quorum(change: Change, *turns: Turn) -> bool:
    return change.turn in turns and change.aspect == Kind.NO_QUORUM.label


def _leads_to(gap: _Gap, record: GenerationRecord, formed_at: datetime | None) -> bool:
    """Return whether the gap is part of the time until this record's generation formed."""
    replaced_at = record.provenance.stopped_at or record.created_at
    had_ended = gap.ended_by is not None and gap.ended_by.at < replaced_at
    # An agent may notice the loss of the old members only after the new ones have formed.
    began_later = formed_at is not None and (gap.served_at or gap.noticed_at) > formed_at
    return not had_ended and not began_later


def _last_write_before(record: GenerationRecord, gaps: Sequence[_Gap], signs: Sequence[datetime]) -> datetime | None:
    """Return the last time at which the cluster that this record replaces is known to have taken writes."""
    # The members still answer after `recover` has stopped their writes, so their signs of life prove nothing.
    if record.provenance.stopped_at is not None:
        return record.provenance.stopped_at
    if gaps and gaps[0].served_at is not None:
        return gaps[0].began_after

    # No member saw the loss. The backups' end is then a sign of life too.
    until = min([record.provenance.proven_at or record.created_at, *(gap.noticed_at for gap in gaps)])
    times = (*signs, backup_at(record), archived_at(record))
    return _latest(*(at for at in times if at is not None and at <= until))


def _lost_by(record: GenerationRecord) -> str:
    """Return which acknowledged writes this recovery has lost. The first case that applies counts."""
    chosen = chosen_snapshot_of(record)
    if began_empty(record):
        return "every key"
    if generation := wholly_lost(record):
        return f"every write to generation {generation}"
    if had_every_volume(record):
        return "nothing"
    if record.provenance.point_revision is not None:
        return f"the writes after revision {record.provenance.point_revision}, as requested"
    if chosen is None or chosen.generation == IMPORTED_GENERATION:  # its revision may be another cluster's
        return "any write that the restored data lacks"

    saved_at = _latest(backup_at(record), archived_at(record))
    return f"any write after revision {chosen.revision}" + (f", of {timestamp(saved_at)}" if saved_at else "")


def _without_a_recovery(gap: _Gap) -> Outage:
    end = gap.ended_by
    if end is None:
        return _outage(gap.noticed_at, gap.began_after, None, "not known yet")

    may_be_cut_off = end.event == Event.QUORUM_ELSEWHERE and gap.witnesses == {end.instance}
    lost = "nothing that the members' disks had"
    return _outage(gap.noticed_at, gap.began_after, end.at, lost, end.instance if may_be_cut_off else None)


def _outage(
    noticed_at: datetime, began_after: datetime | None, ended_at: datetime | None, lost: str, witness: str | None = None
) -> Outage:
    """Return the outage with its bounds widened, and rounded outwards."""
    earliest = None if began_after is None else (began_after - MARGIN).replace(microsecond=0)
    latest = None if ended_at is None else (ended_at + MARGIN + timedelta(seconds=1)).replace(microsecond=0)
    return Outage(ended_at or noticed_at, earliest, latest, lost, witness)


def _latest(*times: datetime | None) -> datetime | None:
    return max(filter(None, times), default=None)


def entry(outage: Outage) -> Entry:
    """Return the outage's line."""
    began, ended = outage.began_after, outage.ended_by
    since = "an unknown time" if began is None else f"{timestamp(began, outage.at)} at the earliest"
    until = ", and no end is recorded" if ended is None else f" until {timestamp(ended, outage.at)} at the latest"
    length = "" if began is None or ended is None else f" of at most {_rounded_up(ended - began)}"
    doubt = f", unless only {outage.only_seen_by} was cut off" if outage.only_seen_by else ""
    text = f"OUTAGE{length}: no write was possible from {since}{until}{doubt}. Lost: {outage.lost}"
    return Entry(outage.at, OUTAGE, text)


def _rounded_up(length: timedelta) -> str:
    seconds = length.total_seconds()
    return f"{seconds:.0f} s" if seconds < 600 else f"{math.ceil(seconds / 60)} min"
