"""What a plan knows of the data that the next generation begins with. Pure.

One planner, `plan.replacement`, serves all kinds of source: a snapshot, an import, a point in time, nothing at all,
the bucket's old versions, and a bucket copy. `Source` says whose data it is. Its `terms` say what that data brings back
and loses. The planner asks for them twice: for the plan that the operator confirms, and again on fresh facts.
"""

import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial

from agent.cli.past.points import Reached
from agent.cli.recover.plan import better_data, copies, imports, other_backups, own_data, points, suggestions
from agent.cli.recover.plan.copies import Copy, OldSiteIs
from agent.cli.recover.plan.report import RecoveryReport, living_cluster
from agent.decide.recovery import archived_snapshot
from agent.model.bucket.catalogue import best_snapshot, is_in_history, undone_names
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.provenance import Provenance
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Imported, Manifest, SnapshotName
from agent.model.etcd.cluster import Membership
from agent.model.ids import ClientUrl, GenerationNumber
from agent.model.known import known_or
from agent.model.units import counted, duration, timestamp


@dataclass(frozen=True, slots=True)
class Terms:
    """The conditions of a recovery that depend on its source. They have nothing to do with raft's terms."""

    losses: tuple[str, ...] = ()  # the lines on what comes back, and on what is lost
    warnings: tuple[str, ...] = ()
    obstacle: str | None = None  # why this source cannot be used safely
    better_way: str | None = None  # why it is refused although it could be used: another command would lose less
    old_site: OldSiteIs = OldSiteIs.THIS_ONE  # what happens to the site that the data comes from
    risk: str = ""  # why the plan endangers that site; "": it does not
    concerns: tuple[tuple[str, str], ...] = ()  # further losses that the operator accepts, as in `plan.concerns`
    deletes: bool = False  # it may delete objects in the bucket

    # For the record, and for `--json`.
    provenance: Provenance = field(default_factory=Provenance)
    copy_as_json: Callable[[Manifest], object] = lambda _: None
    """Returns the `copy` field of `--json` for the manifest of the restored state.

    The manifest is a parameter because a planned move learns its final state only after planning, when it has stopped
    the old site.
    """


@dataclass(frozen=True, slots=True)
class Source:
    """The data that the next generation begins with. It may not be in the bucket yet.

    For a snapshot in the bucket, `manifest` and `stored` are the same. A file has a `manifest` once it is opened, and
    `stored` once it is uploaded. A point in time has no `manifest`.
    """

    terms: Callable[[Source, RecoveryReport, frozenset[str]], Terms]
    """Returns its `Terms`, given this source, fresh facts, and the names from `--exclude`."""
    option: str  # the option of `recover` that names it, such as "--at 812"
    manifest: Manifest | None = None  # describes the data as it was opened; None: see above
    stored: Manifest | None = None  # describes its snapshot in the live bucket; None: there is none yet
    place: SnapshotName | None = None
    """Where it lies in the cluster's history: its generation and revision. None: that is unknown.

    This need not be the name of a stored snapshot. A replay is stored as an import, of generation 0, but its place has
    the generation of the snapshot that it was replayed on.
    """
    etcd_version: str = ""  # the version that can read it; "": unknown
    needs_archive: bool = False  # a live cluster's last writes must be archived before it is replaced, as for `--at`
    is_empty: bool = False
    is_of_another_site: bool = False  # it continues another site's cluster, and so brings that cluster's own locks
    # What the bucket that it comes from shows, if that is not the live one. The next generation must exceed both.
    highest_generation: int = 0
    highest_revision: int = 0
    marked_bad: bool = False  # its snapshot has the mark of a bad one in the bucket
    still_running: tuple[ClientUrl, ...] = ()  # the members without an agent that it was imported from, if they run
    warnings: tuple[str, ...] = ()  # those that arose while its database was made

    @property
    def imported(self) -> Imported | None:
        return None if self.manifest is None else self.manifest.imported

    @property
    def revision(self) -> int:
        """Its revision, or 0 if that is unknown."""
        if self.place is not None:
            return self.place.revision
        return 0 if self.stored is None else self.stored.name.revision

    @property
    def size_bytes(self) -> int:
        """The size of its database, or 0 if that is unknown."""
        known = self.stored or self.manifest
        return 0 if known is None else known.size_bytes

    @staticmethod
    def of_snapshot(manifest: Manifest, *, is_stored: bool = True) -> Source:
        """Return the source for a snapshot in the live bucket or, without `is_stored`, for one still to upload."""
        name = manifest.name
        replayed = manifest.replayed
        return Source(
            terms=_snapshot_terms,
            option=f"--from {name}",
            manifest=manifest,
            stored=manifest if is_stored else None,
            place=name if replayed is None else replace(name, generation=replayed.base.generation),
            etcd_version=manifest.etcd_version,
        )

    @staticmethod
    def of_point(point: Reached) -> Source:
        """Return the source for `--at`: the state that a replay of the log archive on `point.base` has reached."""
        terms = partial(_point_terms, point)
        place = replace(point.base, revision=point.revision)
        return Source(terms, point.option, place=place, etcd_version=point.etcd_version, needs_archive=True)

    @staticmethod
    def of_unread_file(url: str) -> Source:
        """Return the source for a file in S3 that does not fit on this machine, so that its contents are unknown."""
        return Source(partial(_unread_file_terms, url), shlex.join(("--from", url)))

    def from_old_versions(self) -> Source:
        """Return this state as one that `--as-of` has made of the bucket's old versions."""
        return replace(self, terms=_as_of_terms)

    def from_copy(self, copy: Copy) -> Source:
        """Return this state as one that `--from-copy` has made of these backups."""
        return replace(
            self,
            terms=partial(_copy_terms, copy),
            is_of_another_site=not copy.is_own,
            highest_generation=copy.highest_generation,
            highest_revision=copy.highest_revision,
        )

    def next_generation(self, facts: RecoveryReport) -> GenerationNumber:
        """Return the number of the generation that would begin with it, which is above every known one.

        If the bucket has no record, imported data may be the only trace of its generation. So its number counts then.
        """
        own = self.imported.generation if self.imported is not None and facts.head is None else None
        return GenerationNumber(max(facts.highest_generation, self.highest_generation, own or 0) + 1)


# ---- the terms of a source that is compared with the live bucket -----------------------------------------------------


def _empty_terms(source: Source, facts: RecoveryReport, _: frozenset[str]) -> Terms:
    lost = f"LOST: every key, because generation {source.next_generation(facts)} begins EMPTY"
    return Terms((lost,), tuple(_bucket_warnings(source, facts)))


EMPTY = Source(_empty_terms, "--from empty", is_empty=True)


def _point_terms(point: Reached, source: Source, facts: RecoveryReport, _: frozenset[str]) -> Terms:
    return Terms(
        losses=tuple(points.describe_return(facts, point)),
        warnings=(*_bucket_warnings(source, facts), *points.point_warnings(facts, point)),
        obstacle=points.why_refused(facts, point),
        provenance=Provenance(source="log archive", point=points.point_as_json(facts, point)),
    )


def _unread_file_terms(url: str, source: Source, facts: RecoveryReport, _: frozenset[str]) -> Terms:
    comes_back = f"COMES BACK: what is in {url}"
    # The file may be another cluster's.
    losses = (_all_is_lost(facts), comes_back) if _has_had_a_cluster(facts) else (comes_back, "LOST: every later write")
    return Terms(losses, tuple(_bucket_warnings(source, facts)))


def _snapshot_terms(source: Source, facts: RecoveryReport, _: frozenset[str]) -> Terms:
    """Return the terms for a snapshot, or for imported data."""
    assert source.manifest is not None
    assert source.place is not None
    warnings = tuple(_bucket_warnings(source, facts))
    imported = source.imported
    if imported is None:
        return Terms(tuple(_snapshot_losses(source.manifest, source.place.generation, facts)), warnings)

    # An import's revision limits the loss only if it is of the newest generation.
    comes_back = f"COMES BACK: {imports.describe(imported, source.revision)}"
    is_of_newest = facts.head is not None and imported.generation == facts.head.generation
    if is_of_newest or not _has_had_a_cluster(facts):
        return Terms((comes_back, f"LOST: what was written after revision {source.revision}"), warnings)
    return Terms((_all_is_lost(facts), comes_back), warnings, provenance=Provenance(is_other_data=True))


def _has_had_a_cluster(facts: RecoveryReport) -> bool:
    return facts.head is not None or bool(facts.answers)


def _all_is_lost(facts: RecoveryReport) -> str:
    """Return the first line of a plan whose data may have nothing in common with the cluster's, as in a clone."""
    return f"LOST: ALL keys that {facts.policy.cluster} has now; only what this data has takes their place"


def _snapshot_losses(manifest: Manifest, generation: GenerationNumber, facts: RecoveryReport) -> Iterator[str]:
    """Yield what comes back with this snapshot, and what is lost. `generation` is the one that it is a state of."""
    name = manifest.name
    head = facts.head
    lost = f"LOST: what was written after revision {name.revision}"
    age = duration(facts.observed.now - name.taken_at)
    yield f"COMES BACK: {name}, taken {age} ago by {manifest.instance}"
    if manifest.replayed is not None:
        yield f"it is a replay of the log archive, as of {timestamp(manifest.replayed.at)}"

    lost_revisions = points.last_known_revision(facts, generation) - name.revision
    yield f"{lost}: at least {counted(lost_revisions, 'revision')}" if lost_revisions > 0 else lost
    # An older generation's snapshot also loses all later generations. Generation 0, an import, has no such order.
    if head is not None and IMPORTED_GENERATION < generation < head.generation:
        yield f"LOST: all that was written in later generations, up to generation {head.generation}"

    # A newer snapshot may be in an archive storage class, from which the operator could still get it.
    newest = None if head is None else archived_snapshot.find(best_snapshot(head, facts.listed), facts.listed)
    if newest is not None and newest.name > name:
        yield f"{suggestions.lost_by(name, newest.name)}; to keep it, {archived_snapshot.what_to_do(newest)}"


def _bucket_warnings(source: Source, facts: RecoveryReport) -> Iterator[str]:
    """Warn of newer data that the source may lack, and of a doubtful snapshot."""
    # Data that the source may lack.
    yield from moved_warning(facts.head)
    imported = source.imported
    if imported is not None:
        yield from imports.import_warnings(facts, imported, source.revision)
    elif facts.has_unmanaged_members:
        yield from imports.exclusion_warnings(facts)
    if imported is None or facts.head is None:  # otherwise `import_warnings` has compared the import with the disks
        yield from better_data.survivor_warning(facts, source.manifest)

    yield from record_warnings(facts)

    # What only applies to a source whose generation and revision are known.
    if source.manifest is not None and source.place is not None:
        if source.manifest.name in undone_names(facts.listed):
            yield "this snapshot was undone when the disks were rolled back: everything written since then is lost"
        elif source.marked_bad:
            yield "this snapshot is marked as bad; it is verified again before anything is written"
        if imported is None and facts.head is not None and not is_in_history(source.place, facts.head):
            yield f"this snapshot is not in the history of generation {facts.head.generation}: check its contents"
        if imported is None:
            yield from better_data.archive_warning(facts, source.manifest)
        yield from better_data.unread_log_archive(facts)


def record_warnings(facts: RecoveryReport) -> Iterator[str]:
    """Warn of lost or invalid records and documents, and name the way that loses less.

    `facts.invalid` has the newest records if they cannot be parsed. `facts.invalid_documents` has the other objects
    that cannot, such as a report.
    """
    if isinstance(facts.observed.membership, Membership) and facts.head is None and not facts.invalid:
        yield own_data.serves(facts.observed.membership.via, lacks_records=True)
    if facts.has_unrecorded_generation and not facts.invalid:
        lost = f"generation {facts.highest_generation} may have run, and has no record"
        yield f"{lost}: a kept volume that no instance has attached may have later writes"
    if (later := facts.unrecorded_snapshot) is not None:
        yield f"after `recover --records` the agents would use {later}, its log archive and the disks"

    for invalid in facts.invalid_documents:
        yield f"this plan lacks what an invalid document says: {invalid.detail}"
    if facts.invalid and not facts.invalid_documents:
        yield "without --from, `recover` supersedes the invalid record and keeps the cluster's data, if it can"


# ---- the terms of a state in other backups ---------------------------------------------------------------------------


def _as_of_terms(source: Source, facts: RecoveryReport, exclude: frozenset[str]) -> Terms:
    """Return the terms for `--as-of`. The live bucket may be forged, so it only adds warnings and refusals."""
    live = facts.live
    assert live is not None
    assert source.manifest is not None  # a state from other backups always has one

    # The cluster may have moved after the backups' time. Only the live bucket's newest record would show that.
    warnings = list(moved_warning(known_or(live.other_head, None) or facts.head))
    if (members := living_cluster(facts)) is not None:
        warnings.append(own_data.serves(members.via, lacks_records=live.lacks_records))
    warnings += other_backups.warnings(live, facts.newest_record, facts.invalid)
    warnings += imports.exclusion_warnings(facts) if facts.has_unmanaged_members else ()

    number = source.next_generation(facts)
    return Terms(
        losses=tuple(other_backups.consequences(live, source.manifest, number, facts.observed.now)),
        warnings=tuple(warnings),
        obstacle=other_backups.why_refused(live, facts.newest_record, exclude),
        concerns=other_backups.concerns(live),
        deletes=True,
        provenance=Provenance(source=live.backups),
    )


def _copy_terms(copy: Copy, source: Source, facts: RecoveryReport, exclude: frozenset[str]) -> Terms:
    """Return the terms for `--from-copy`."""
    state = source.manifest
    assert state is not None  # a state from other backups always has a manifest

    losses = tuple(copies.consequences(copy, state, source.next_generation(facts), facts.observed.wall))
    if facts.head is not None and copy.way is not OldSiteIs.THIS_ONE:
        replaced = f"this site's generation {facts.head.generation} is REPLACED: all that was written here is lost"
        losses = (replaced, *losses)

    # Warn of data at this site that may be newer than the copy. That includes the disks that `--exclude` gives up.
    # If no data is newer, `survivor_warning` still names the best disk here, whose data is replaced.
    better = tuple(own_data.better_than_copy(facts, copy, state, exclude=frozenset()))
    return Terms(
        losses=losses,
        warnings=(
            *moved_warning(facts.head, copy.old_site),
            *copies.warnings(copy, state),
            *(better or better_data.survivor_warning(facts, source=None)),
        ),
        better_way=copies.why_refused(copy, state, facts.listed) or own_data.why_refused(facts, copy, state, exclude),
        old_site=copy.way,
        risk=copies.risk(copy),
        provenance=Provenance(source=copy.name),
        copy_as_json=partial(copies.as_json, copy, facts.observed.wall),
    )


def moved_warning(head: GenerationRecord | None, old_site: str | None = None) -> Iterator[str]:
    """Warn if this site was fenced by a move to another, unless the data comes back from there (`old_site`)."""
    if head is not None and head.move is not None and head.move.to != old_site:
        second = "this starts a SECOND CLUSTER without that site's writes, and nothing fences that site"
        yield f"THE CLUSTER HAS MOVED to {head.move.to}, and may serve there: {second}"
