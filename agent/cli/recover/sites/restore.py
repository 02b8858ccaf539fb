"""The steps of `recover` that differ if the source is a copy. The plan's other facts are those of this site.

The old site is fenced after the record, so that an unreachable region does not delay the restore.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import astuple, dataclass, replace
from functools import cached_property, partial
from itertools import islice
from typing import TYPE_CHECKING

from agent.archive.search import archive_end, newest_manifests, valid_manifests
from agent.bucket.client import S3Bucket
from agent.bucket.read_only import ReadOnlyObjects
from agent.cli.keys.download import Source
from agent.cli.recover.backup_states import BackupStates
from agent.cli.recover.output import say
from agent.cli.recover.plan import copies
from agent.cli.recover.plan.copies import ClientTls, Copy, LastData, OldSiteIs
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.reading import read_recovery_report
from agent.cli.recover.request import Written
from agent.cli.recover.sites.old_bucket import OldBucket, marks_of, serving_record
from agent.cli.recover.sites.planned_move import PlannedMove
from agent.cli.recover.sites.settling import settle
from agent.cli.recover.sources import OpenedSource
from agent.cli.shared.backups import Backups
from agent.cli.shared.snapshot_names import resolve_name
from agent.model.bucket.generation import FROM_SITE, Cause, GenerationRecord
from agent.model.bucket.log_archive import Point
from agent.model.bucket.publication import Publication
from agent.model.bucket.sites import FIRST, OLD_SITE, OldSite, Settlement
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, SnapshotName
from agent.model.faults import Refused, Unavailable, Unusable, try_read
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.observation import Observation
from agent.system.threads import on_a_thread
from agent.tls.pem import PEM_CERTIFICATE

if TYPE_CHECKING:
    from agent.wiring.clients import Wiring

GAVE_UP = "gave_up"
"""In a record's evidence: the value of `--give-up`."""


@dataclass(frozen=True)
class FromCopy:
    """Implements `request.OtherSource`. Its files last until `cleanup` is closed."""

    url: str  # of the copy
    backups: Backups
    wanted: Source | Point | None  # None: the newest state, with the log archive
    way: OldSiteIs
    old: OldBucket | None  # None: excluded, or this site
    move: PlannedMove | None
    is_past: bool
    live: Wiring
    cleanup: ExitStack
    gives_up: str = ""

    # ---- reading -----------------------------------------------------------------------------------------------------

    def read_report(self) -> RecoveryReport:
        report, move = read_recovery_report(self.live), None if self.move is None else self.move.fenced_by
        return replace(report, copy=replace(self._copy, hold=self.live.bucket.hold(), move=move or self._copy.move))

    @cached_property
    def _copy(self) -> Copy:
        """Read once, so that the plan is about the state that was replayed."""
        clients, old = self.backups.clients, self.old
        is_probed = old is not None and self.move is None
        reaches = on_a_thread(partial(try_read, old.last_data)) if old is not None and is_probed else None
        head, move = serving_record(clients.bucket)
        if self.move is not None and (fence := self.move.decided_fence()) is not None:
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

    def or_old_bucket(self) -> FromCopy:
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
            say(f"warning: only the copy is used, because the state in the old site's own bucket is {theirs}")
            return self
        is_later = own is None or astuple(theirs) > astuple(own)  # a new user or lease has no new revision
        return other if is_later else self

    def _from_old_bucket(self) -> FromCopy:
        """The policy for a fence allows no snapshot. With it, the old site's log continues the copy's snapshot."""
        old = self.old
        assert old is not None
        head, move = serving_record(old.bucket)
        if move is None or move.to != self.live.objects.url:
            old.require_marks(OldSite(self.url, FIRST, *self._marks))
        view, name = ReadOnlyObjects(old.objects), "the old site's own bucket"
        newest = copies.newest_snapshot(head, old.bucket.snapshots())
        clients = self.live.reading(view)
        if newest is None or isinstance(try_read(partial(old.bucket.manifest, newest)), Unknown):
            name, clients = f"{self.backups.name} and {name}", self.live.reading(self.backups.clients.objects, log=view)
        doubts = () if move else ("the old site may have still later writes: if it serves, --planned loses nothing",)
        return replace(self, backups=Backups(name, clients, doubts=doubts))

    def _reached(self) -> LastData:
        return LastData.of(self._last_state.manifest, self._copy.head)

    def open(self, report: RecoveryReport) -> OpenedSource:  # noqa: ARG002
        _ = self._marks  # a failed read must end the command before it changes anything
        if self.move is not None:
            return self.move.open()
        wanted, copy = self.wanted, self._copy
        if wanted is not None and not isinstance(wanted, Source):
            return self._states(copy.listed, None).at_point(wanted)
        if wanted is not None:
            name = (
                self._newest(copy.listed) if wanted.name == "latest" else resolve_name(wanted.name, None, copy.listed)
            )
            return self._states(copy.listed, name).of_snapshot(name)
        return self._last_state

    @cached_property
    def _last_state(self) -> OpenedSource:
        return self._newest_state(self._copy.listed)

    def _newest_state(self, listed: tuple[ListedSnapshot, ...]) -> OpenedSource:
        """A damaged snapshot is passed over, because its mark may not have arrived."""
        name = self._newest(listed)
        try:
            return self._states(listed, name).newest_after(name)
        except (Unusable, Unavailable) as proof:
            if not isinstance(proof, Unusable) and any(valid_manifests(self.backups.clients.bucket.manifest, [name])):
                raise
            older = self._newest_state(tuple(each for each in listed if each.name != name))
            return replace(older, warnings=(f"{name} is passed over: {proof}", *older.warnings))

    def _newest(self, listed: tuple[ListedSnapshot, ...]) -> SnapshotName:
        name = copies.newest_snapshot(self._copy.head, listed)
        if name is None:
            raise Refused(
                f"{self.backups.name} has no usable snapshot. Check the URL. S3 replicates only new objects: see "
                "docs/tasks/second-site.md#older-objects. If the backups were deleted, add --as-of",
                UnknownReason.OURS,
            )
        return name

    def _states(self, listed: tuple[ListedSnapshot, ...], base: SnapshotName | None) -> BackupStates:
        live, head = self.live, self._copy.head
        o = Observation(live.clock.wall(), live.clock.nonce(), live.me, head=head, snapshots=listed)
        if base is not None:
            end = try_read(partial(archive_end, self.backups.clients.chunks, copies.generation_of(head, base)))
            o = replace(o, log_archive=end)
        return BackupStates(self.backups, o, live, self.cleanup)

    def is_copy_of(self, bucket: S3Bucket) -> bool:
        generation, marks = self._marks
        return not marks_of(bucket, generation).isdisjoint(marks)

    @cached_property
    def _marks(self) -> tuple[GenerationNumber, tuple[str, ...]]:
        """The old site's newest generation in these backups, and the marks by which its bucket is recognised."""
        bucket, copy = self.backups.clients.bucket, self._copy
        generation = copies.generation_of(copy.head, self._newest(copy.listed))
        manifests = islice(newest_manifests(bucket.manifest, copy.listed, generation), 1)
        marks = marks_of(bucket, generation) | {str(each.cluster_id) for each in manifests if each.cluster_id}
        return generation, tuple(sorted(marks))

    # ---- writing -----------------------------------------------------------------------------------------------------

    def write(
        self,
        report: RecoveryReport,
        record: GenerationRecord,
        source: Manifest,
        who: str,
        create: Callable[[GenerationRecord], tuple[str, ...]],
    ) -> Written:
        began = f"it begins with {copies.describe_state(source, report.o.wall)}"
        if self.way is OldSiteIs.THIS_ONE:
            return Written((began, *create(record)))
        site = OldSite(self.url, record.generation, *self._marks)
        evidence = {**record.cause.evidence, FROM_SITE: site.to_document()}
        if self.way is OldSiteIs.EXCLUDED:
            evidence["excluded"] = [*evidence["excluded"], OLD_SITE]
        if self.gives_up:
            evidence[GAVE_UP] = self.gives_up
        notes = create(replace(record, cause=Cause(record.cause.kind, evidence)))
        why = str(record.cause.evidence.get("why", ""))
        settled = settle(self.live, site, self.old, who, why, is_fenced=self.way is OldSiteIs.STOPPED)
        return replace(settled, notes=(began, *notes, *settled.notes))


def _tls_of(published: Publication | Unknown | None) -> ClientTls | None:
    if not isinstance(published, Publication):
        return None
    certificates = frozenset("".join(each.split()) for each in PEM_CERTIFICATE.findall(published.authorities))
    return ClientTls(str(published.values.get("tls.mode", "")), certificates)
