"""Finds the beginning of the outage that a recovery has ended, for the phases in `history`. It reads nothing.

A member that survives sees the loss of the quorum within seconds, and its agent records that time. If all members are
lost at once, no agent can record it. Then only the last *sign of life* is known: the last time at which the cluster
is known to have served. A quiet cluster leaves few such signs, so the outage may have begun much later.
"""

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

    `record` is the one that the recovery wrote, and `records` are all readable records of the bucket. `changes` are the
    events that the agents saw, such as a new leader or a lost quorum.
    """
    if record.provenance.stopped_at is not None:  # `recover` has stopped a cluster that served
        return Begin(record.provenance.stopped_at, was_seen=True)

    # The outage began before the loss was proven, or at the latest before the record was written.
    until = record.provenance.proven_at or record.created_at
    before = [change for change in changes if change.at <= until]

    # 1. Find the old cluster's last sign of life. That is a change that proves a quorum, the creation of an older
    # generation, or the time up to which the restored backup has the writes.
    signs_of_life = [change.at for change in before if shows_a_quorum(change)]
    signs_of_life += (other.created_at for other in records if other.generation < record.generation)
    if (backed_up_at := backup_at(record)) is not None:
        signs_of_life.append(backed_up_at)
    served_at = max((at for at in signs_of_life if at <= until), default=None)

    # 2. If members saw the loss, the first of those times is the beginning.
    losses_seen = [at for at in _losses_seen(record, before, served_at) if at <= until]
    if losses_seen:
        return Begin(min(losses_seen), was_seen=True)

    # 3. Otherwise the outage began at some time after the last sign of life. That is so only if the agents proved a
    # loss. An operator's `recover` may have replaced a cluster that still served, so there may have been no outage.
    is_proven = record.cause.kind == "quorum-lost"
    return Begin(served_at, was_seen=False) if is_proven and served_at is not None else None


def _losses_seen(record: GenerationRecord, changes: Sequence[Change], served_at: datetime | None) -> Iterator[datetime]:
    """Yield the times at which members saw that the quorum was lost. `served_at` is the last sign of life, if any."""
    # A member may have moved with its kept volume to an instance that was launched long after the loss. That instance's
    # agent noticed the outage only when it started, so its times must not count. An instance with a kept volume counts
    # only if a change names it from when the cluster still served, such as "i-0abc is the leader".
    reports = record.provenance.reports or {}
    while_serving = [change for change in changes if served_at is not None and change.at <= served_at]
    with_volume = (name for name, report in reports.items() if report.volume)
    came_later = {name for name in with_volume if not any(name in change.names for change in while_serving)}

    # The agents' changes count only since the last sign of life. Earlier ones belong to an outage that has passed.
    # Without any sign of life the two cannot be told apart, so no change counts.
    for change in changes:
        is_of_this_outage = served_at is not None and change.at >= served_at
        if shows_no_quorum(change) and is_of_this_outage and change.instance not in came_later:
            yield change.at

    # The record keeps the reports that proved the loss. A report with a member ID is a surviving member's, and says
    # since when that member has had no leader. Only the latest of those times counts, because one member may have been
    # cut off earlier from a quorum that went on serving.
    survivors = (report for name, report in reports.items() if report.member_id and name not in came_later)
    last = max((survivor.leaderless_since for survivor in survivors if survivor.leaderless_since), default=None)
    if last is not None:
        yield last
