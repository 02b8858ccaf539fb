"""Finds when the outage began that a recovery has ended. It reads nothing.

A member that survives sees the loss of the quorum within seconds. If all are lost at once, none can record it, and a
quiet cluster writes nothing. Then only the last sign that the cluster served is known, and the outage began later.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime

from agent.model.bucket.generation import GenerationRecord
from agent.model.change import Change
from agent.summary.changes import shows_a_quorum, shows_no_quorum
from agent.summary.intake.lost_writes import backup_at


@dataclass(frozen=True, slots=True)
class Begin:
    at: datetime
    was_seen: bool  # by a member; otherwise the outage began at this time or later


def begin_of(record: GenerationRecord, earlier: Sequence[GenerationRecord], changes: Sequence[Change]) -> Begin | None:
    """Return None if nothing shows it. An operator may also have replaced a cluster that served."""
    until = record.provenance.proven_at or record.created_at
    before = [change for change in changes if change.at <= until]
    signs = [change.at for change in before if shows_a_quorum(change)]
    signs += (each.created_at for each in earlier if each.generation < record.generation)
    signs += filter(None, [backup_at(record)])
    served_at = max((each for each in signs if each <= until), default=None)

    sightings = [each for each in _sightings(record, before, served_at) if each <= until]
    if sightings:
        return Begin(min(sightings), was_seen=True)

    is_proven = record.cause.kind == "quorum-lost"
    return Begin(served_at, was_seen=False) if is_proven and served_at is not None else None


def _sightings(record: GenerationRecord, changes: Sequence[Change], served_at: datetime | None) -> Iterator[datetime]:
    """Yield when members saw the loss. A kept volume may have brought its member to an instance long afterwards."""
    reports = record.provenance.reports or {}
    while_serving = [each for each in changes if served_at is not None and each.at <= served_at]
    with_volume = (name for name, report in reports.items() if report.volume)
    came_later = {name for name in with_volume if not any(name in each.text for each in while_serving)}

    for change in changes:
        is_of_this_outage = served_at is not None and change.at >= served_at
        if shows_no_quorum(change) and is_of_this_outage and change.instance not in came_later:
            yield change.at

    # One of them may have been cut off from a quorum that went on serving.
    survivors = (report for name, report in reports.items() if report.member_id and name not in came_later)
    last = max((survivor.leaderless_since for survivor in survivors if survivor.leaderless_since), default=None)
    if last is not None:
        yield last
