"""Gives each outage one line in `history`: when no write was possible, and what was lost. It reads nothing.

No agent sees the first and the last moment of an outage, so a line states bounds. The outage began after the last
*sign of life*, a time at which a quorum is known to have answered. It ended before the next one.

An outage ends in one of two ways: the same members regain their quorum, or a new generation forms. The agents' changes
show the first kind: what they saw, or else which voters were down at once (`absences.py`). The records show the second,
even if no agent has survived.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from agent.cli.history.absences import Overlap, overlaps_in
from agent.cli.history.timeline import Entry, chosen_snapshot_of
from agent.model.bucket.generation import FIRST_GENERATION, GenerationRecord
from agent.model.bucket.snapshot import IMPORTED_GENERATION
from agent.model.change import PROBLEM, ROLE, Change, Event, Turn
from agent.model.etcd.cluster import quorum_of
from agent.model.units import timestamp
from agent.summary.changes import memberships_in, shows_a_quorum
from agent.summary.intake.lost_writes import (
    archived_at,
    backup_at,
    had_every_volume,
    outage_at,
    wholly_lost,
)
from agent.summary.problem_kinds import Kind
from agent.summary.wording import listed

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
    only_seen_by: tuple[str, ...] | None = None
    """The voters that saw it or were certainly down, if they are a minority. A quorum may have gone on without them."""
    restored_into: int | None = None  # the generation, if the outage is only the stop of the `recover` that began it

    @property
    def length(self) -> str:
        """Its longest possible length in words, or "" if a bound is unknown."""
        began, ended = self.began_after, self.ended_by
        return "" if began is None or ended is None else _rounded_up(ended - began)


@dataclass(slots=True)
class _Gap:
    """A time in which agents saw no quorum, or their members were down."""

    noticed_at: datetime
    last_sign: datetime | None  # among the changes before it
    served_at: datetime | None = None  # when a quorum last answered, if an agent has recorded that
    witnesses: set[str] = field(default_factory=set)  # the members' instances; a problem's line names none
    ended_by: Change | None = None
    voters: int | None = None  # how many the cluster had, if an agent has recorded that

    @property
    def began_after(self) -> datetime | None:
        return _latest(self.last_sign, self.served_at)

    def is_during(self, overlap: Overlap) -> bool:
        had_ended = self.ended_by is not None and self.ended_by.at <= overlap.began_after
        return not had_ended and (self.began_after or self.noticed_at) < overlap.ended_by.at


def outages_in(
    records: Sequence[GenerationRecord], formed_at: Mapping[int, datetime], changes: Sequence[Change]
) -> list[Outage]:
    """Return the outages, oldest first. `records` and `changes` are oldest first too.

    `formed_at` says by generation when S3 stored `formed.json`, and lacks the generations that have not formed.
    """
    gaps = _with_absences(list(_gaps_in(changes)), changes)
    signs = [*(change.at for change in changes if shows_a_quorum(change)), *formed_at.values()]

    # A generation that never formed has ended no outage. Its successor's line covers that time.
    outages = []
    unformed: list[GenerationRecord] = []  # the recoveries since the last generation that formed
    for record in records:
        formed = formed_at.get(record.generation)
        if formed is None and record is not records[-1]:
            unformed += [record] if record.is_recovery else []
            continue
        attempts, unformed = [*unformed, record], []
        its_gaps = [gap for gap in gaps if _leads_to(gap, attempts[0], formed)]
        gaps = [gap for gap in gaps if gap not in its_gaps]
        if record.is_recovery and record.generation > FIRST_GENERATION:
            ended_at = None if formed is None else max(formed, record.created_at)  # S3 rounds its time down
            began_after = _last_write_before(attempts[0], its_gaps, signs)
            outage = _outage(record.created_at, began_after, ended_at, _lost_by_all(attempts))
            is_only_a_stop = record.provenance.stopped_at is not None and len(attempts) == 1 and bool(outage.length)
            outages.append(replace(outage, restored_into=record.generation) if is_only_a_stop else outage)

    outages += (_without_a_recovery(gap, records, changes) for gap in gaps)
    return sorted(outages, key=lambda outage: outage.at)


def _with_absences(witnessed: Sequence[_Gap], changes: Sequence[Change]) -> list[_Gap]:
    """Return the gaps that agents saw, and those that only the voters' absences show, oldest first."""
    gaps = list(witnessed)
    for overlap in overlaps_in(changes):
        gap = next((gap for gap in witnessed if gap.is_during(overlap)), None)
        if gap is None and overlap.suggests_an_outage:
            gap = _Gap(overlap.noticed_at, last_sign=None, ended_by=overlap.ended_by)
            gaps.append(gap)
        # A voter that was down counts like one that saw no quorum.
        if gap is not None:
            gap.witnesses |= overlap.down
            gap.served_at = _latest(gap.served_at, overlap.began_after)
            gap.voters = overlap.voters
    return sorted(gaps, key=lambda gap: gap.noticed_at)


def _gaps_in(changes: Sequence[Change]) -> Iterator[_Gap]:
    """Yield each time without a quorum, unless only instances that were cut off have seen it."""
    gap: _Gap | None = None
    last_sign = None
    silent = set[str]()  # the instances that did not answer while a quorum did

    for change in changes:
        if change.event == Event.SILENT:
            silent.add(change.instance)
        elif change.event in (Event.ANSWERS, Event.QUORUM, Event.BACK):
            silent.discard(change.instance)

        if _begins_a_gap(change) and change.instance not in silent:
            gap = gap or _Gap(change.at, last_sign)
            gap.witnesses |= {change.instance} - {PROBLEM}
            gap.served_at = _latest(gap.served_at, change.served_at)
        elif gap is not None and change.event == Event.SILENT and change.instance in gap.witnesses:
            gap.witnesses.remove(change.instance)  # it was cut off
            gap = gap if gap.witnesses else None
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

    # No change dates the last answer. The backups' end is a sign of life too, unless a survivor shipped it leaderless.
    noticed = (record.provenance.proven_at or record.created_at, outage_at(record), *(gap.noticed_at for gap in gaps))
    until = min(filter(None, noticed))
    times = (*signs, backup_at(record), archived_at(record))
    return _latest(*(at for at in times if at is not None and at <= until))


def _lost_by_all(attempts: Sequence[GenerationRecord]) -> str:
    """Return what these successive recoveries have lost. None but the last has formed."""
    *earlier, last = attempts
    # An operator chooses the data anew. The agents go on from the attempt before, so its loss stands.
    if not earlier or last.cause.kind == "operator":
        return _lost_by(last)
    return f"{_lost_by_all(earlier)}, and any write to generation {earlier[-1].generation}"


def _lost_by(record: GenerationRecord) -> str:
    """Return which acknowledged writes this recovery has lost. The first case that applies counts."""
    chosen = chosen_snapshot_of(record)
    if record.began_empty:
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
    later_writes = f"any write after revision {chosen.revision}"
    if saved_at is None:
        return later_writes

    # A chunk has the time at which it was shipped. If it was part of a backlog, its last write may be much older.
    is_of_a_chunk = saved_at in (record.provenance.replayed_until, archived_at(record))
    is_late = is_of_a_chunk and record.provenance.archive_was_behind
    return f"{later_writes}, of {'some time before ' if is_late else ''}{timestamp(saved_at)}"


def _is_proven(gap: _Gap, records: Sequence[GenerationRecord], changes: Sequence[Change]) -> bool:
    """Return whether the gap's witnesses are a majority of the voters of that time."""
    at = gap.noticed_at
    record = next((record for record in reversed(records) if record.created_at <= at), None)
    meanwhile = [change for change in changes if (record is None or record.created_at < change.at) and change.at <= at]
    last_roles = {change.value: change.event for change in meanwhile if change.aspect == ROLE}
    learners = {name for name, role in last_roles.items() if role == Event.IS_LEARNER}

    # If no agent has recorded their number, the generation's record and the changes since then show it roughly.
    joined = {name for name, is_member in memberships_in(meanwhile).items() if is_member} - learners
    voters = gap.voters or max(0 if record is None else len(record.founders), len(joined))
    return len(gap.witnesses - learners) >= quorum_of(voters)


def _without_a_recovery(gap: _Gap, records: Sequence[GenerationRecord], changes: Sequence[Change]) -> Outage:
    if gap.ended_by is None:
        outage = _outage(gap.noticed_at, gap.began_after, None, "not known yet")
    else:
        outage = _outage(gap.noticed_at, gap.began_after, gap.ended_by.at, "nothing that the members' disks had")

    return outage if _is_proven(gap, records, changes) else replace(outage, only_seen_by=tuple(sorted(gap.witnesses)))


def _outage(noticed_at: datetime, began_after: datetime | None, ended_at: datetime | None, lost: str) -> Outage:
    """Return the outage with its bounds widened, and rounded outwards."""
    if began_after is not None and ended_at is not None and began_after > ended_at + MARGIN:
        began_after = None  # a clock is wrong
    earliest = None if began_after is None else (began_after - MARGIN).replace(microsecond=0)
    latest = None if ended_at is None else (ended_at + MARGIN + timedelta(seconds=1)).replace(microsecond=0)
    return Outage(ended_at or noticed_at, earliest, latest, lost)


def _latest(*times: datetime | None) -> datetime | None:
    return max(filter(None, times), default=None)


def entries(outages: Sequence[Outage]) -> list[Entry]:
    """Return a line for each of these outages, which are oldest first."""
    return list(map(entry, outages, (None, *outages), strict=False))


def entry(outage: Outage, previous: Outage | None = None) -> Entry:
    """Return the outage's line. `previous` is the outage before it."""
    began, ended = outage.began_after, outage.ended_by
    stopped = "at an unknown time" if began is None else f"some time after {timestamp(began, outage.at)}"
    resumed = "no end is recorded" if ended is None else f"worked again before {timestamp(ended, outage.at)}"
    length = outage.length and f" of at most {outage.length}"
    doubt = "" if outage.only_seen_by is None else f", unless only {_were(outage.only_seen_by)} cut off or down"

    # Bounds are wider than their outages, so two outages in quick succession may look like one.
    previous_ended = None if previous is None else previous.ended_by
    overlaps = began is not None and previous_ended is not None and began < previous_ended
    apart = " The previous outage had ended before this one began: only their bounds overlap." if overlaps else ""

    text = f"OUTAGE{length}: writes stopped {stopped}, and {resumed}{doubt}.{apart} Lost: {outage.lost}"
    return Entry(outage.at, OUTAGE, text)


def _were(witnesses: Sequence[str]) -> str:
    return f"{listed(witnesses) if witnesses else 'the agents that saw it'} {'was' if len(witnesses) == 1 else 'were'}"


def _rounded_up(length: timedelta) -> str:
    seconds = length.total_seconds()
    return f"{seconds:.0f} s" if seconds < 600 else f"{math.ceil(seconds / 60)} min"
