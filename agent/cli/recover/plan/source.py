"""What a plan knows of the data that the next generation begins with. Each kind of source fills this in once. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial

from agent.cli.recover.plan import better_data, copies, imports, other_backups, own_data, points, suggestions
from agent.cli.recover.plan.copies import Copy, OldSiteIs
from agent.cli.recover.plan.other_backups import LiveBucket
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of
from agent.cli.shared.holds import cluster_holds
from agent.cli.snapshot.points import Reached
from agent.decide.recovery import archived_snapshot
from agent.model.bucket.catalogue import best_snapshot
from agent.model.bucket.generation import FIRST_GENERATION, GenerationRecord
from agent.model.bucket.provenance import Provenance
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Imported, Manifest, SnapshotName
from agent.model.etcd.cluster import Membership
from agent.model.ids import ClientUrl, GenerationNumber
from agent.model.known import known_or
from agent.model.units import counted, duration, timestamp


@dataclass(frozen=True, slots=True)
class Terms:
    """All that differs in a plan by the kind of its source, or by the site of its backups."""

    losses: tuple[str, ...] = ()  # what the generation begins with, and lacks
    warnings: tuple[str, ...] = ()
    compares_with_bucket: bool = True  # the plan also warns of better data that the live bucket shows
    bucket_obstacle: str | None = None  # these three refuse the plan, in this order
    obstacle: str | None = None
    better_way: str | None = None
    stops: Membership | None = None
    risk: str = ""  # to another site
    is_first: bool = False  # no client has seen a revision
    revision_elsewhere: int = 0  # the highest that another site's clients have seen
    has_unread_revisions: bool = False
    has_old_members: bool = True
    may_delete: bool = False
    is_new_site: bool = False  # a cluster here is only a standby
    fences: bool = False  # another site
    is_lossless: bool = False
    is_move_ahead: bool = False  # the old site has yet to be stopped and fenced
    holds: tuple[object, ...] = ()  # that forbid that stop
    provenance: Provenance = field(default_factory=Provenance)  # for the record
    copy_as_json: Callable[[Manifest], object] = lambda _: None  # a move has its last state only after the plan


@dataclass(frozen=True, slots=True)
class Source:
    terms: Callable[[RecoveryReport, GenerationNumber], Terms]
    option: str  # of `recover`, which names it
    manifest: Manifest | None = None  # as it was opened; None: it gets one only when it is stored
    stored: Manifest | None = None  # of its snapshot in the live bucket; None: there is none yet
    place: SnapshotName | None = None  # has its own generation and revision, unlike an import's name; None: unknown
    etcd_version: str = ""  # that can read it; "": unknown
    needs_archive: bool = False  # a stop must keep a way to the writes that this source undoes
    is_empty: bool = False
    marked_bad: bool = False
    still_running: tuple[ClientUrl, ...] = ()  # the members without an agent that it was imported from, if they run
    warnings: tuple[str, ...] = ()  # from making its database

    @property
    def imported(self) -> Imported | None:
        return None if self.manifest is None else self.manifest.imported

    @property
    def revision(self) -> int:
        """0: unknown."""
        if self.place is not None:
            return self.place.revision
        return 0 if self.stored is None else self.stored.name.revision

    @property
    def size_bytes(self) -> int:
        """0: unknown."""
        known = self.stored or self.manifest
        return 0 if known is None else known.size_bytes

    @staticmethod
    def of_snapshot(manifest: Manifest, *, is_stored: bool = True) -> Source:
        name = manifest.name
        replayed = manifest.replayed
        place = name if replayed is None else replace(name, generation=replayed.base.generation)
        losses = partial(_snapshot_losses, manifest, place.generation)
        stored = manifest if is_stored else None
        return Source(
            lambda facts, _: Terms(tuple(losses(facts))),
            f"--from {name}",
            manifest,
            stored,
            place,
            manifest.etcd_version,
        )

    @staticmethod
    def of_point(point: Reached) -> Source:
        terms = partial(_point_terms, point)
        place = replace(point.base, revision=point.revision)
        return Source(terms, f"--at {point.revision}", place=place, etcd_version=point.etcd_version, needs_archive=True)

    @staticmethod
    def of_unread_file(url: str) -> Source:
        return Source(lambda *_: Terms((f"COMES BACK: what is in {url}", "LOST: every later write")), f"--from {url}")


def _empty_terms(facts: RecoveryReport, number: GenerationNumber) -> Terms:
    is_first = number == FIRST_GENERATION and not facts.answers
    return Terms((f"LOST: every key, because generation {number} begins EMPTY",), is_first=is_first)


EMPTY = Source(_empty_terms, "--from empty", is_empty=True)


def _point_terms(point: Reached, facts: RecoveryReport, _: GenerationNumber) -> Terms:
    stops = points.living_cluster(facts)
    return Terms(
        tuple(points.describe_return(facts, point)),
        tuple(points.point_warnings(facts, point, stops)),
        obstacle=points.why_refused(facts, point, stops),
        stops=stops,
        provenance=Provenance(source="log archive", point=points.point_as_json(facts, point)),
    )


def _snapshot_losses(manifest: Manifest, own: GenerationNumber, facts: RecoveryReport) -> Iterator[str]:
    name = manifest.name
    head = facts.head
    lost = f"LOST: what was written after revision {name.revision}"
    if manifest.imported is not None:
        yield from (f"COMES BACK: {imports.describe(manifest.imported, name.revision)}", lost)
        return

    age = duration(facts.observed.now - name.taken_at)
    yield f"COMES BACK: {name}, taken {age} ago by {manifest.instance}"
    if manifest.replayed is not None:
        yield f"it is a replay of the log archive, as of {timestamp(manifest.replayed.at)}"

    more = points.last_known_revision(facts, own) - name.revision
    yield f"{lost}: at least {counted(more, 'revision')}" if more > 0 else lost
    if head is not None and IMPORTED_GENERATION < own < head.generation:
        yield f"LOST: all that was written in later generations, up to generation {head.generation}"

    newest = None if head is None else archived_snapshot.find(best_snapshot(head, facts.listed), facts.listed)
    if newest is not None and newest.name > name:
        yield f"{suggestions.lost_by(name, newest.name)}; to keep it, {archived_snapshot.what_to_do(newest)}"


def terms_of(facts: RecoveryReport, source: Source, number: GenerationNumber, exclude: frozenset[str]) -> Terms:
    """Return the source's own terms, or those of the other backups that it is from."""
    if facts.live is not None:
        return _as_of_terms(facts.live, facts, source, number, exclude)
    own = source.terms(facts, number) if facts.copy is None else _copy_terms(facts.copy, facts, source, number, exclude)
    return replace(own, bucket_obstacle=_why_gone(source, (snapshot.name for snapshot in facts.listed)))


def _as_of_terms(
    live: LiveBucket, facts: RecoveryReport, source: Source, number: GenerationNumber, exclude: frozenset[str]
) -> Terms:
    assert source.manifest is not None
    warnings = list(moved_warning(known_or(live.other_head, None) or facts.head))
    if (members := points.living_cluster(facts)) is not None:
        warnings.append(own_data.serves(members.via, lacks_records=live.lacks_records))
    warnings += other_backups.warnings(live, facts.newest_record, facts.invalid)
    warnings += imports.exclusion_warnings(facts) if facts.has_unmanaged_members else ()
    forged = other_backups.why_refused(live, facts.newest_record, exclude)
    return Terms(
        tuple(other_backups.consequences(live, source.manifest, number, facts.observed.now)),
        (*warnings, *suggestions.unseen_data_warnings(facts)),
        compares_with_bucket=False,
        bucket_obstacle=forged or _why_gone(source, live.snapshots),
        has_unread_revisions=live.newest_record > facts.newest_record and not facts.answers,
        may_delete=True,
    )


def _copy_terms(
    copy: Copy, facts: RecoveryReport, source: Source, number: GenerationNumber, exclude: frozenset[str]
) -> Terms:
    state = source.manifest
    is_new_site = copy.way is not OldSiteIs.THIS_ONE
    is_move = copy.way is OldSiteIs.STOPPED
    assert state is not None
    losses = tuple(copies.consequences(copy, state, number, facts.observed.wall))
    if facts.head is not None and is_new_site:
        losses += (f"this site's generation {facts.head.generation} is REPLACED: all that was written here is lost",)
    warnings = [*moved_warning(facts.head, copy.old_site), *copies.warnings(copy, state)]
    better = tuple(own_data.better_than_copy(facts, copy, state, frozenset()))
    return Terms(
        losses,
        (*warnings, *(better or better_data.survivor_warning(facts, None)), *suggestions.unseen_data_warnings(facts)),
        compares_with_bucket=False,
        better_way=copies.why_refused(copy, state, facts.listed) or own_data.why_refused(facts, copy, state, exclude),
        risk=copies.risk(copy),
        revision_elsewhere=copy.highest_revision,
        has_old_members=liveness_of(facts)[0] is not Liveness.NONE,
        is_new_site=is_new_site,
        fences=is_move or copy.way is OldSiteIs.FENCED,
        is_lossless=is_move,
        is_move_ahead=is_move and copy.move is None,
        holds=(*filter(None, [copy.hold]), *cluster_holds(facts.fleet, has_generation=True)),
        copy_as_json=partial(copies.as_json, copy, facts.observed.wall),
    )


def _why_gone(source: Source, in_bucket: Iterable[SnapshotName]) -> str | None:
    if source.stored is None or source.stored.name in in_bucket:
        return None
    return f"{source.stored.name} is not in the bucket any more: see `etcd-asg-agent snapshot list`"


def moved_warning(head: GenerationRecord | None, old_site: str | None = None) -> Iterator[str]:
    if head is not None and head.move is not None and head.move.to != old_site:
        second = "this starts a SECOND CLUSTER without that site's writes, and nothing fences that site"
        yield f"THE CLUSTER HAS MOVED to {head.move.to}, and may serve there: {second}"
