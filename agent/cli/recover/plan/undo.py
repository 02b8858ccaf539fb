"""How an operator gets back the data that a manual recovery gives up. Pure.

A record cannot be taken back, so each undo is another recovery. Only a way that the facts support is offered.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.cli.recover.plan import suggestions
from agent.cli.recover.plan.better_data import Holding, Place, holdings
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of
from agent.model.bucket.catalogue import newest_first
from agent.model.bucket.snapshot import SnapshotName
from agent.model.ids import InstanceId
from agent.model.known import Unknown, UnknownReason
from agent.model.units import time_argument

RECOVER = "etcd-asg-agent recover"
LOSES = "That loses what the new cluster has written by then"
FROM_QUARANTINE = (
    "run `quarantine list` once `status` says Healthy, "
    "and pass the first name that is dated after this command to `recover --from`, as root"
)
"""The newest name may be that of an earlier recovery, until the agent has moved the data, or that of a later one."""


@dataclass(frozen=True, slots=True)
class Undo:
    """The ways back. The log archive works from any machine, so it comes first unless a disk may have more."""

    archived_at: datetime | None = None  # the end of the log archive; None: that is no way back
    way: str = ""  # without the log archive; "": none is known
    why_not: str = ""  # if there is no way
    also_lost: str = ""  # a suffix with what `way` lacks of the replaced data
    way_has_more: bool = False  # than the log archive, unless the writes are stopped and archived
    unread: str = ""  # why it is unknown whether the log archive is a way back

    def without_archive(self) -> Undo:
        return replace(self, archived_at=None)

    def line(self, *, archives_all: bool) -> str:
        """Return the line of the plan. `archives_all`: the last write is archived before the record."""
        if self.archived_at is not None and (archives_all or not self.way_has_more):
            lacks = "" if archives_all else ", and the writes that the log archive lacks now"
            way = "run the `recover --at` command that this one prints at its end, while `snapshot list` has that time"
            return f"TO UNDO: {way}. {LOSES}{lacks}"
        doubt = f"whether the log archive offers one is unknown ({self.unread}): run this again once that can be read"
        if not self.way:
            return (
                f"UNDO UNKNOWN: no other way back is known, and {doubt}" if self.unread else f"NO UNDO: {self.why_not}"
            )
        line = f"TO UNDO: {self.way}. {LOSES}{self.also_lost}"
        return f"{line}. There may be a better way, but {doubt}" if self.unread else line

    def notes(self, recorded_at: datetime) -> tuple[str, ...]:
        """Return the way back once a record of this time is written. From its second on, `--at` means the new data."""
        if self.archived_at is None or self.way_has_more:
            return (f"to undo this, {self.way}. {LOSES}{self.also_lost}",) if self.way else ()
        last = min(self.archived_at, recorded_at.replace(microsecond=0) - timedelta(microseconds=1))
        way = by_archive(f"--at {time_argument(last, exact=True)}")
        return (f"{way}. {LOSES}, and any writes of the old cluster after that time",)


FENCED = Undo(why_not="the old site stays fenced. To return there, set it up as a new site, with a new bucket")
OF_AN_EXCLUSION = Undo(
    why_not="no command withdraws an exclusion. If an excluded instance returns after the recovery, "
    f"you can restore its data on that instance: {FROM_QUARANTINE}. "
    f"For a volume, or a member without an agent, pass etcd's data directory instead. {LOSES}"
)


def by_archive(option: str) -> str:
    return f"to undo this, run `{RECOVER} {option}` once `status` says Healthy"


def of_a_replacement(facts: RecoveryReport, source: SnapshotName | None, exclude: Collection[InstanceId]) -> Undo:
    """Return the ways back to the newest generation's data. `exclude`: the instances that this command gives up."""
    archived_at = _archived_at(facts)
    disk = _best_disk(_without(facts, {*exclude, *facts.excluded_ids}))
    ahead = set() if disk is None else _backups_ahead(facts, disk)
    if disk is None or Place.SNAPSHOT in ahead:
        why_not = "no usable disk or backup is known to have more of the data that this replaces"
        return Undo(archived_at, _from_a_snapshot(facts, source), why_not, unread=_unread(facts))

    way = f"on {disk.what}, {FROM_QUARANTINE}"
    unread = "" if _serves(facts) else _unread(facts)
    if Place.ARCHIVE in ahead:
        return Undo(archived_at, way, also_lost=", and the later writes that the log archive has", unread=unread)

    also_lost = ", and any writes that only another disk has"
    return Undo(archived_at, way, also_lost=also_lost, way_has_more=True, unread=unread)


def _serves(facts: RecoveryReport) -> bool:
    return liveness_of(facts)[0] is Liveness.SERVES


def _without(facts: RecoveryReport, names: Collection[str]) -> RecoveryReport:
    filed = tuple(each for each in facts.filed if each.report.instance not in names)
    answers = {name: status for name, status in facts.answers.items() if name not in names}
    return replace(facts, filed=filed, answers=answers)


def _backups_ahead(facts: RecoveryReport, disk: Holding) -> set[Place]:
    """Return the backups that have more than this disk. A serving member only seems behind, if it was asked first."""
    if _serves(facts):
        return set()
    backups = (holding for holding in holdings(facts) if holding.place in (Place.ARCHIVE, Place.SNAPSHOT))
    return {backup.place for backup in backups if disk.is_behind(backup)}


def _archived_at(facts: RecoveryReport) -> datetime | None:
    last = facts.current_chunk
    if facts.live is not None or last is None or suggestions.option_to_reach(facts, last) is None:
        return None
    return last.at


def _unread(facts: RecoveryReport) -> str:
    """Return the failed read that may hide a way back, or "". An invalid document hides none."""
    if facts.live is not None or facts.invalid:
        return ""
    needed = (facts.observed.log_archive, None if facts.last_chunk is None else facts.observed.manifest)
    unknown = (fact for fact in needed if isinstance(fact, Unknown))
    return next((fact.cause for fact in unknown if fact.why is not UnknownReason.MALFORMED), "")


def _best_disk(facts: RecoveryReport) -> Holding | None:
    """Return the best survivor, the leader, or the member with the most entries. Only an agent quarantines data."""
    survivor = next((holding for holding in holdings(facts) if holding.place is Place.DISK), None)
    own = {name: each for name, each in facts.answers.items() if facts.fleet.mentions(name)}
    if survivor is not None or not own:
        return survivor
    best = max(sorted(own), key=lambda name: (own[name].leads, own[name].committed_index))
    return Holding(Place.MEMBER, best, None, own[best].revision)


def _from_a_snapshot(facts: RecoveryReport, source: SnapshotName | None) -> str:
    """Retention keeps the newest valid snapshot of each generation. With `--as-of`, only past ones are listed."""
    if facts.live is not None or facts.head is None:
        return ""
    newest = next(iter(newest_first(facts.listed, facts.head.generation)), None)
    if newest is None or newest.name == source:
        return ""
    return f"run `{RECOVER} --from {newest.name}`, which lacks all writes after that snapshot"
