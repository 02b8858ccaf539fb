"""Finds the beginning of the outage that a recovery has ended, for the phases in `history`. It reads nothing.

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
    """When an outage began."""

    at: datetime
    was_seen: bool  # True: a member saw the loss at this time. False: the cluster last served then, and was lost later


def begin_of(record: GenerationRecord, records: Sequence[GenerationRecord], changes: Sequence[Change]) -> Begin | None:
    """Return when the outage began that ended with `record`, or None if nothing shows that.

    `records` are all of the bucket's records. `changes` are those that the agents saw.
    """
    # The outage began before the loss was proven, or at the latest before the record was written.
    until = record.provenance.proven_at or record.created_at
    before = [change for change in changes if change.at <= until]

    # 1. Find the last time at which the old cluster is known to have served: by a change that needs a quorum, by an
    # older generation's record, or by the last write of the restored backup.
    signs_of_life = [change.at for change in before if shows_a_quorum(change)]
    signs_of_life += (other.created_at for other in records if other.generation < record.generation)
    if (backed_up_at := backup_at(record)) is not None:
        signs_of_life.append(backed_up_at)
    served_at = max((at for at in signs_of_life if at <= until), default=None)

    # 2. If members saw the loss, the first of those times is the beginning.
    losses_seen = [at for at in _losses_seen(record, before, served_at) if at <= until]
    if losses_seen:
        return Begin(min(losses_seen), was_seen=True)

    # 3. Otherwise the last sign of life is a bound, but only if the agents proved a loss. An operator's `recover` may
    # have replaced a cluster that still served.
    is_proven = record.cause.kind == "quorum-lost"
    return Begin(served_at, was_seen=False) if is_proven and served_at is not None else None


def _losses_seen(record: GenerationRecord, changes: Sequence[Change], served_at: datetime | None) -> Iterator[datetime]:
    """Yield the times at which members saw that the quorum was lost."""
    # A kept volume may have brought its member to a new instance long after the loss, so that instance's times say
    # nothing. An instance was there before if an earlier change, such as "i-0abc is the leader", names it.
    reports = record.provenance.reports or {}
    while_serving = [change for change in changes if served_at is not None and change.at <= served_at]
    with_volume = (name for name, report in reports.items() if report.volume)
    came_later = {name for name in with_volume if not any(name in change.text for change in while_serving)}

    # The agents' changes count only since the last sign of life. Earlier ones belong to an outage that has passed.
    for change in changes:
        is_of_this_outage = served_at is not None and change.at >= served_at
        if shows_no_quorum(change) and is_of_this_outage and change.instance not in came_later:
            yield change.at

    # Each survivor's report says since when it has had no leader. Only the latest of those times counts, because a
    # member may have been cut off earlier from a quorum that went on serving.
    survivors = (report for name, report in reports.items() if report.member_id and name not in came_later)
    last = max((survivor.leaderless_since for survivor in survivors if survivor.leaderless_since), default=None)
    if last is not None:
        yield last
