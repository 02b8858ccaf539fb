"""Finds the data that has more than the source of a manual recovery, or may have. Pure.

The source is the data that the operator has chosen for the next generation. It may be a snapshot, for example, while a
disk, a running member or the log archive has later writes. The plan then names that data, and the option of `recover`
that would keep it. Nothing here refuses a plan or changes its source.

1. `holdings` finds the best data of the newest generation in each kind of place. Such data is called a *holding*.
2. `given_up` selects the holdings that have more than the source, and whose later writes the plan would lose.
3. The functions under "in words" make warnings of those, and of the places that cannot be read.
"""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto

from agent.cli.past.points import reach_of
from agent.cli.recover.plan import suggestions
from agent.cli.recover.plan.report import RecoveryReport
from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.replay import archive_beyond
from agent.decide.recovery.source import holds_all_of
from agent.model.bucket.generation import Formed
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.members import LogEnd
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.units import all_of


class Place(Enum):
    """Where data of the newest generation can be."""

    DISK = auto()  # a surviving member's raft log, as its agent reports it
    MEMBER = auto()  # a running etcd, which gives a snapshot only until it is stopped
    ARCHIVE = auto()
    SNAPSHOT = auto()


@dataclass(frozen=True, slots=True)
class Holding:
    """The best data of the newest generation in one kind of place, and how `recover` would use it."""

    place: Place
    what: str  # its name in a message
    option: str | None  # the option of `recover` that restores it; None: no option is known to work
    revision: int
    end: LogEnd | None = None  # its last raft entry; None: it is compared only by its revision
    condition: str = ""  # what the option needs first, to append to a message, such as ", after an S3 restore"
    takes_the_best: bool = False  # the option lets the agents choose among all sources, so it loses no better one

    def has_more_than(self, end: LogEnd, revision: int) -> bool:
        """Return whether this has more than data that ends with this raft entry and revision."""
        # An `end` in term 0 is that of a database of etcd 3.4, which has no term and an index that lags. Only the
        # revisions can be compared then.
        return self.revision > revision or (self.end is not None and end.term > 0 and self.end > end)

    def is_behind(self, other: Holding) -> bool:
        """Return whether the other has more: by raft position if both have one, and otherwise by revision."""
        if self.end is not None and other.end is not None:
            return self.end < other.end
        return self.revision < other.revision


def holdings(facts: RecoveryReport) -> Iterator[Holding]:
    """Yield the best data in each `Place` that has any, in the order of that enum."""
    # No disk is usable while the cluster serves, and an excluded disk never is.
    survivor = suggestions.usable_survivor(facts)
    if survivor is not None and survivor.position is not None:
        option, condition = suggestions.how_to_keep(facts, survivor)
        yield Holding(
            place=Place.DISK,
            what=survivor.instance,
            option=option,
            revision=survivor.revision or 0,
            end=survivor.position.end,
            condition=condition,
            # The agents cannot recover while a document is invalid. The option then names only this disk's data.
            takes_the_best=not facts.invalid_documents,
        )
    # Without a record there is no newest generation that a member, a chunk or a snapshot could belong to.
    if facts.head is None:
        return

    # The member with the highest revision. Only members of the newest generation count, so none does if that
    # generation's cluster ID is not known.
    cluster = facts.observed.formed.cluster_id if isinstance(facts.observed.formed, Formed) else None
    if revisions := {name: status.revision for name, status in facts.answers.items() if status.cluster_id == cluster}:
        name = max(sorted(revisions), key=revisions.__getitem__)
        option = shlex.join(("--from", facts.client_urls.get(name, name)))
        yield Holding(Place.MEMBER, f"the running member {name}", option, revisions[name])

    # The end of the log archive, unless a rollback has undone it.
    if (last := facts.current_chunk) is not None:
        archive_option = suggestions.option_to_reach(facts, last)
        yield Holding(Place.ARCHIVE, "the log archive", archive_option, last.revision, last.end)

    # The newest snapshot, unless it is still an earlier generation's.
    newest = facts.observed.manifest
    if isinstance(newest, Manifest) and newest.name.generation == facts.head.generation:
        option = suggestions.replacing(facts, f"--from {newest.name}")
        condition = ", after an S3 restore" if archived_snapshot.find(newest.name, facts.listed) else ""
        yield Holding(Place.SNAPSHOT, str(newest.name), option, newest.name.revision, newest.end, condition)


def given_up(facts: RecoveryReport, source: Manifest | None) -> dict[Place, Holding]:
    """Return the data that has more than this source, by its place.

    `source` is None if it has no manifest, as with `--from empty`. Nothing can be compared then, so all is returned.
    """
    return {holding.place: holding for holding in holdings(facts) if source is None or _adds_to(facts, source, holding)}


def _adds_to(facts: RecoveryReport, source: Manifest, holding: Holding) -> bool:
    """Return whether the holding has more than the source.

    Revisions and raft indexes are comparable only within a generation, and every holding is of the newest one.
    """
    generation = source.name.generation if source.imported is None else source.imported.generation
    is_own = facts.head is not None and generation == facts.head.generation

    # An import is data that `--from` has taken from a file, a directory or a member. If it is of the newest
    # generation, it has a raft position that can be compared directly.
    if is_own and source.imported is not None:
        return holding.has_more_than(source.imported.end, source.name.revision)

    # A disk and the log archive are judged as the agents judge them when they choose a source.
    if holding.place is Place.DISK and (survivor := suggestions.usable_survivor(facts)) is not None:
        return not holds_all_of(source, survivor)
    if holding.place is Place.ARCHIVE:
        return _archive_end_beyond(facts, source) is not None

    # A running member, or the newest snapshot. A source of another generation lacks all of the newest one's writes.
    return not is_own or holding.revision > source.name.revision


def _archive_end_beyond(facts: RecoveryReport, source: Manifest) -> ChunkHeader | None:
    """Return the log archive's last chunk if it is known to have more than the source, or None."""
    # The log archive can be compared only with a snapshot of its own generation. So a source of an older generation is
    # replaced by the archive's own base here: what that base lacks, the older source lacks too.
    newest = facts.replay_base
    base = newest if newest is not None and source.name.generation < newest.name.generation else source
    end = archive_beyond(facts.observed, base, with_data=())
    # If the end cannot be read, `unread_log_archive` has the warning.
    return end if isinstance(end, ChunkHeader) else None


# ---- in words --------------------------------------------------------------------------------------------------------


def survivor_warning(facts: RecoveryReport, source: Manifest | None) -> Iterator[str]:
    """Warn if a surviving member's disk has more than the source, and name the option that keeps it."""
    if (disk := given_up(facts, source).get(Place.DISK)) is not None and disk.end is not None:
        data = f"{disk.what} reports data to term {disk.end.term}, index {disk.end.index}"
        yield f"{data}: {disk.option} would keep it{disk.condition}"


def also_lost(facts: RecoveryReport) -> str:
    """Return a suffix that names what has more than the newest snapshot, or "" if nothing has.

    It follows the suggestion of an older snapshot, whose own text counts only the writes up to the newest snapshot.
    """
    more = given_up(facts, known_or(facts.observed.manifest, None))
    has_unread_archive = any(unread_log_archive(facts))
    sources = ["in the log archive"] if Place.ARCHIVE in more or has_unread_archive else []
    sources += [f"on {more[Place.DISK].what}"] if Place.DISK in more else []
    return f"; any later writes {all_of(sources)} are lost too" if sources else ""


def archive_warning(facts: RecoveryReport, source: Manifest) -> Iterator[str]:
    """Warn if the log archive has more than the source, and name the option that keeps it."""
    if (end := _archive_end_beyond(facts, source)) is not None:
        option = suggestions.option_to_reach(facts, end)
        way = "" if option is None else f": `recover {option}` would keep it"
        yield f"the log archive has more than this snapshot, {reach_of(end)}{way}"


def unread_sources(facts: RecoveryReport) -> Iterator[str]:
    """Warn of each disk and backup of the fleet that cannot be read, and so may have more than a member's snapshot."""
    # Stopped instances, and kept volumes without an instance.
    yield from suggestions.unseen_data_warnings(facts)

    # Instances that may be up, but have no fresh report or report no raft position. `unlisted` are the instances that a
    # group or a report names, but EC2 does not list.
    may_be_up = {*(instance.id for instance in facts.own_fleet.up), *facts.unlisted}
    unreported = may_be_up - {report.instance for report in facts.fresh}
    uninspected = {report.instance for report in facts.with_data if report.position is None}
    for name in sorted((unreported | uninspected) - facts.excluded_ids):
        yield f"{name} reports no end of its data, and may have later writes: check `status` there"

    # The backups. `NOT_ASKED` is an Unknown too, but no read has failed then.
    if isinstance(facts.observed.manifest, Unknown) and facts.observed.manifest != NOT_ASKED:
        yield f"the newest snapshot may have later writes: its manifest is {facts.observed.manifest}"
    yield from unread_log_archive(facts)


def unread_log_archive(facts: RecoveryReport) -> Iterator[str]:
    """Warn if the end of the log archive cannot be read. Yield nothing otherwise."""
    archive = facts.observed.log_archive
    if isinstance(archive, Unknown) and archive != NOT_ASKED:
        yield f"the log archive may have later writes: its end is {archive}"
    elif isinstance(archive, ArchiveEnd) and archive.last is None:
        state = "need an S3 restore, as the agents' alert says" if archive.has_archived else "are damaged"
        yield f"the log archive may have later writes: its newest chunks {state}"
