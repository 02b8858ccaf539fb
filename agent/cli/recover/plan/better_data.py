"""Finds the data that has more than the source of a manual recovery, or may have. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto

from agent.cli.recover.plan import suggestions
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.snapshot.points import reach_of
from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.replay import archive_beyond
from agent.decide.recovery.source import holds_all_of
from agent.model.bucket.generation import Formed
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.members import LogEnd
from agent.model.known import NOT_ASKED, Unknown, known_or


class Place(Enum):
    DISK = auto()
    MEMBER = auto()  # it gives a snapshot only until it is stopped
    ARCHIVE = auto()
    SNAPSHOT = auto()


@dataclass(frozen=True, slots=True)
class Holding:
    """The best data of the newest generation in one kind of place, and how `recover` would use it."""

    place: Place
    what: str
    option: str | None  # None: none is accepted now
    revision: int
    end: LogEnd | None = None  # None: its revision says all
    condition: str = ""  # a suffix with what the option needs first
    takes_the_best: bool = False  # the agents choose among all sources

    def has_more_than(self, end: LogEnd, revision: int) -> bool:
        """A database of etcd 3.4 has no term, and an index that lags. Only its revision can be compared."""
        return self.revision > revision or (self.end is not None and end.term > 0 and self.end > end)

    def is_behind(self, other: Holding) -> bool:
        if self.end is not None and other.end is not None:
            return self.end < other.end
        return self.revision < other.revision


def holdings(facts: RecoveryReport) -> Iterator[Holding]:
    survivor = suggestions.usable_survivor(facts)
    if survivor is not None and survivor.position is not None:
        option, condition = suggestions.how_to_keep(facts, survivor)
        revision = survivor.revision or 0
        end = survivor.position.end
        yield Holding(Place.DISK, survivor.instance, option, revision, end, condition, not facts.invalid_documents)
    if facts.head is None:
        return

    cluster = facts.observed.formed.cluster_id if isinstance(facts.observed.formed, Formed) else None
    if own := {name: status.revision for name, status in facts.answers.items() if status.cluster_id == cluster}:
        name = max(sorted(own), key=own.__getitem__)
        option = f"--from {facts.client_urls.get(name, name)}"
        yield Holding(Place.MEMBER, f"the running member {name}", option, own[name])
    if (last := facts.current_chunk) is not None:
        at = suggestions.option_to_reach(facts, last)
        yield Holding(Place.ARCHIVE, "the log archive", at, last.revision, last.end)

    newest = facts.observed.manifest
    if isinstance(newest, Manifest) and newest.name.generation == facts.head.generation:
        option = suggestions.replacing(facts, f"--from {newest.name}")
        condition = ", after an S3 restore" if archived_snapshot.find(newest.name, facts.listed) else ""
        yield Holding(Place.SNAPSHOT, str(newest.name), option, newest.name.revision, newest.end, condition)


def given_up(facts: RecoveryReport, source: Manifest | None) -> dict[Place, Holding]:
    """Return the data that has more than this source. None: a source that cannot be compared, which gives up all."""
    return {holding.place: holding for holding in holdings(facts) if source is None or _adds_to(facts, source, holding)}


def _adds_to(facts: RecoveryReport, source: Manifest, holding: Holding) -> bool:
    """Revisions and raft indexes are comparable only within a generation."""
    generation = source.name.generation if source.imported is None else source.imported.generation
    is_own = facts.head is not None and generation == facts.head.generation
    if is_own and source.imported is not None:
        return holding.has_more_than(source.imported.end, source.name.revision)
    if holding.place is Place.DISK and (survivor := suggestions.usable_survivor(facts)) is not None:
        return not holds_all_of(source, survivor)
    if holding.place is Place.ARCHIVE:  # it continues only a snapshot of its own generation
        newest = known_or(facts.observed.manifest, None) or source
        base = newest if source.name.generation < newest.name.generation else source
        return isinstance(archive_beyond(facts.observed, base, ()), ChunkHeader)

    return not is_own or holding.revision > source.name.revision


# ---- in words --------------------------------------------------------------------------------------------------------


def survivor_warning(facts: RecoveryReport, source: Manifest | None) -> Iterator[str]:
    if (disk := given_up(facts, source).get(Place.DISK)) is not None and disk.end is not None:
        data = f"{disk.what} reports data to term {disk.end.term}, index {disk.end.index}"
        yield f"{data}: {disk.option} would keep it{disk.condition}"


def also_lost(facts: RecoveryReport) -> str:
    """Return a suffix that names what has more than the newest snapshot, for the suggestion of an older one."""
    more = given_up(facts, known_or(facts.observed.manifest, None))
    sources = ["in the log archive"] if Place.ARCHIVE in more or any(unread_log_archive(facts)) else []
    sources += [f"on {more[Place.DISK].what}"] if Place.DISK in more else []
    return f"; any later writes {' and '.join(sources)} are lost too" if sources else ""


def archive_warning(facts: RecoveryReport, source: Manifest) -> Iterator[str]:
    """Warn if the log archive has more. It continues only a snapshot of its own generation."""
    newest = facts.observed.manifest
    base = newest if isinstance(newest, Manifest) and source.name.generation < newest.name.generation else source
    end = archive_beyond(facts.observed, base, ())
    if isinstance(end, ChunkHeader):
        option = suggestions.option_to_reach(facts, end)
        way = "" if option is None else f": `recover {option}` would keep it"
        yield f"the log archive has more than this snapshot, {reach_of(end)}{way}"


def unread_sources(facts: RecoveryReport) -> Iterator[str]:
    """Warn of each disk and backup of the group that could not be compared with a member's snapshot."""
    yield from suggestions.unseen_data_warnings(facts)
    unheard = {*(instance.id for instance in facts.own_fleet.up), *facts.unlisted} - {
        report.instance for report in facts.fresh
    }
    uninspected = {report.instance for report in facts.with_data if report.position is None}
    for name in sorted((unheard | uninspected) - facts.excluded_ids):
        yield f"{name} reports no end of its data, and may have later writes: check `status` there"
    if isinstance(facts.observed.manifest, Unknown) and facts.observed.manifest != NOT_ASKED:
        yield f"the newest snapshot may have later writes: its manifest is {facts.observed.manifest}"
    yield from unread_log_archive(facts)


def unread_log_archive(facts: RecoveryReport) -> Iterator[str]:
    if isinstance(facts.observed.log_archive, Unknown) and facts.observed.log_archive != NOT_ASKED:
        yield f"the log archive may have later writes: its end is {facts.observed.log_archive}"
    elif isinstance(facts.observed.log_archive, ArchiveEnd) and facts.observed.log_archive.last is None:
        state = (
            "need an S3 restore, as the agents' alert says"
            if facts.observed.log_archive.has_archived
            else "are damaged"
        )
        yield f"the log archive may have later writes: its newest chunks {state}"
