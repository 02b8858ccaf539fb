"""The steps of `recover` that differ if the source is a copy. The plan's other facts are those of this site.

The old site is fenced after the record, so that an unreachable region does not delay the restore.
"""

from __future__ import annotations

from dataclasses import astuple, dataclass, replace
from functools import cached_property, partial
from itertools import islice

from agent.archive.search import archive_end, newest_manifests
from agent.bucket.client import S3Bucket
from agent.bucket.read_only import ReadOnlyObjects
from agent.cli.recover.backup_states import BackupStates
from agent.cli.recover.opened import OpenedSource
from agent.cli.recover.plan import copies
from agent.cli.recover.plan.choice import RecoveryPlan
from agent.cli.recover.plan.copies import ClientTls, Copy, LastData, OldSiteIs
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.source import Source
from agent.cli.recover.site import Create, Site, Written
from agent.cli.recover.sites.old_bucket import OldBucket, marks_of, serving_record
from agent.cli.recover.sites.planned_move import PlannedMove
from agent.cli.recover.sites.settling import settle
from agent.cli.shared import console
from agent.cli.shared.backups import Backups
from agent.cli.snapshot.point_argument import Selector
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.provenance import Provenance
from agent.model.bucket.publication import Publication
from agent.model.bucket.sites import FIRST, OLD_SITE, OldSite, Settlement
from agent.model.bucket.snapshot import SnapshotName
from agent.model.faults import Refused, try_read
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.observation import Observation
from agent.system.threads import on_a_thread
from agent.tls.pem import PEM_CERTIFICATE


class _CopyStates(BackupStates):
    """A copy's records arrive late, so its snapshots say which generation is the newest."""

    def resolve(self, text: str) -> SnapshotName:
        if text != "latest":
            return super().resolve(text)
        name = copies.newest_snapshot(known_or(self.observed.head, None), known_or(self.observed.snapshots, ()))
        if name is None:
            raise Refused(
                f"{self.backups.name} has no usable snapshot. Check the URL. S3 replicates only new objects: see "
                "docs/tasks/second-site.md#older-objects. If the backups were deleted, add --as-of",
                UnknownReason.OURS,
            )
        return name

    def _with_log_after(self, base: SnapshotName, /) -> Observation:
        generation = copies.generation_of(known_or(self.observed.head, None), base)
        return replace(
            self.observed, log_archive=try_read(partial(archive_end, self.backups.clients.chunks, generation))
        )


@dataclass(frozen=True)
class CopySite(Site):
    url: str  # of the copy
    backups: Backups
    wanted: Selector | None  # None: the newest state, with the log archive
    way: OldSiteIs
    old: OldBucket | None  # None: excluded, or this site
    move: PlannedMove | None
    is_past: bool
    gives_up: str = ""

    # ---- reading -----------------------------------------------------------------------------------------------------

    def read_report(self) -> RecoveryReport:
        return replace(super().read_report(), copy=replace(self._copy, hold=self.live.bucket.hold()))

    @cached_property
    def _copy(self) -> Copy:
        """Read once, so that the plan is about the state that was replayed."""
        clients = self.backups.clients
        old = self.old
        is_probed = old is not None and self.move is None
        reaches = on_a_thread(partial(try_read, old.last_data)) if old is not None and is_probed else None
        head, move = serving_record(clients.bucket)
        if self.move is not None and (fence := self.move.decided_fence) is not None:
            move = fence.move  # it may be only in the hold so far, and cannot be undone either

        earlier = None if head is None else head.old_site
        is_settled = earlier is None or isinstance(
            try_read(partial(clients.bucket.settlement, earlier.generation)), Settlement
        )
        new_tls = _tls_of(try_read(self.live.publications.newest)) or ClientTls("")
        listed = clients.bucket.snapshots()
        newest = copies.newest_snapshot(head, listed)
        end = newest and known_or(try_read(partial(archive_end, clients.chunks, newest.generation)), None)
        return Copy(
            self.backups.name,
            "" if old is None else old.objects.url,
            self.way,
            head,
            listed,
            new_tls=replace(new_tls, mode=self.live.settings.tls.mode),
            old_tls=_tls_of(try_read(clients.publications.newest)),
            move=move,
            old_reaches=None if reaches is None else reaches.result(),
            unfenced=None if is_settled else earlier,
            is_past=self.is_past,
            doubts=self.backups.doubts,
            is_chosen=self.is_past or self.wanted is not None or bool(self.gives_up),
            log_end=end.last.end if end and end.last else None,
            here=self.live.objects.url,
        )

    def or_old_bucket(self) -> CopySite:
        """Return the source with the later state: the copy, or the old site's own bucket.

        The copy is replayed first, so a region that fails meanwhile does not prevent the restore.
        """
        reaches = self._copy.old_reaches
        if not isinstance(reaches, LastData):
            return self

        own = known_or(try_read(self._reached), None)
        if own is not None and not reaches.is_after(own):
            return self

        other = try_read(self._from_old_bucket)
        theirs = other if isinstance(other, Unknown) else try_read(other._reached)  # noqa: SLF001 - same class
        if isinstance(other, Unknown) or isinstance(theirs, Unknown):
            console.note(f"warning: only the copy is used, because the state in the old site's own bucket is {theirs}")
            return self

        is_later = own is None or astuple(theirs) > astuple(own)  # a new user or lease has no new revision
        return other if is_later else self

    def _from_old_bucket(self) -> CopySite:
        """The policy for a fence allows no snapshot. With it, the old site's log continues the copy's snapshot."""
        old = self.old
        assert old is not None
        head, move = serving_record(old.bucket)
        if move is None or move.to != self.live.objects.url:
            old.require_marks(OldSite(self.url, FIRST, *self._marks))

        view = ReadOnlyObjects(old.objects)
        name = "the old site's own bucket"
        newest = copies.newest_snapshot(head, old.bucket.snapshots())
        clients = self.live.reading(view)
        if newest is None or isinstance(try_read(partial(old.bucket.manifest, newest)), Unknown):
            name, clients = f"{self.backups.name} and {name}", self.live.reading(self.backups.clients.objects, log=view)

        doubts = () if move else ("the old site may have still later writes: if it serves, --planned loses nothing",)
        return replace(self, request=replace(self.request, source=name), backups=Backups(name, clients, doubts=doubts))

    def _reached(self) -> LastData:
        assert self._state.source.manifest is not None
        return LastData.of(self._state.source.manifest, self._copy.head)

    def open(self, report: RecoveryReport) -> OpenedSource:  # noqa: ARG002
        _ = self._marks  # a failed read must end the command before it changes anything
        return self._state if self.move is None else self.move.open()

    @cached_property
    def _state(self) -> OpenedSource:
        return self._states.open(self.wanted)

    @property
    def _states(self) -> BackupStates:
        live = self.live
        copy = self._copy
        observed = Observation(live.clock.wall(), live.clock.nonce(), live.me, head=copy.head, snapshots=copy.listed)
        return _CopyStates(self.backups, observed, live, self.here.cleanup)

    def is_copy_of(self, bucket: S3Bucket) -> bool:
        generation, marks = self._marks
        return not marks_of(bucket, generation).isdisjoint(marks)

    @cached_property
    def _marks(self) -> tuple[GenerationNumber, tuple[str, ...]]:
        """The old site's newest generation in these backups, and the marks by which its bucket is recognised."""
        bucket = self.backups.clients.bucket
        copy = self._copy
        generation = copies.generation_of(copy.head, self._states.resolve("latest"))
        manifests = islice(newest_manifests(bucket.manifest, copy.listed, generation), 1)
        marks = marks_of(bucket, generation) | {
            str(manifest.cluster_id) for manifest in manifests if manifest.cluster_id
        }
        return generation, tuple(sorted(marks))

    # ---- writing -----------------------------------------------------------------------------------------------------

    def final_state(self, source: Source) -> Source:
        return source if self.move is None else self.move.fence(source)

    def write(self, report: RecoveryReport, record: GenerationRecord, source: Source, create: Create) -> Written:  # noqa: ARG002
        assert source.stored is not None
        record = replace(record, created_at=self.live.clock.wall())  # a move takes its time after the last report
        began = f"it begins with {copies.describe_state(source.stored, record.created_at)}"
        if self.way is OldSiteIs.THIS_ONE:
            return Written((began, *create(record)))

        site = OldSite(self.url, record.generation, *self._marks)
        excluded = (*(record.provenance.excluded or ()), OLD_SITE) if self.way is OldSiteIs.EXCLUDED else None
        noted = Provenance(old_site=site, excluded=excluded, gave_up=self.gives_up or None)
        notes = create(replace(record, cause=record.cause.noting(noted)))
        who = self.request.operator.name
        why = self.request.why
        settled = settle(self.live, site, self.old, who, why, is_fenced=self.way is OldSiteIs.STOPPED)
        return replace(settled, notes=(began, *notes, *settled.notes))

    def say_may_be_written(self, plan: RecoveryPlan) -> None:
        if self.way is OldSiteIs.FENCED:
            way = "Run this command again: it does only what is missing"
            console.note(f"GENERATION {plan.generation} MAY BE WRITTEN, AND BOTH SITES MAY SERVE. {way}")
        elif self.move is None:  # a move says how to complete it
            super().say_may_be_written(plan)


def _tls_of(published: Publication | Unknown | None) -> ClientTls | None:
    if not isinstance(published, Publication):
        return None
    certificates = frozenset("".join(each.split()) for each in PEM_CERTIFICATE.findall(published.authorities))
    return ClientTls(str(published.values.get("tls.mode", "")), certificates)
