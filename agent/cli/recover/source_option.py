"""Turns `--from` or `--at` into the source of a recovery, and inspects it."""

from __future__ import annotations

import sys
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from agent.cli.keys.download import Source
from agent.cli.recover.plan import better_data, choice
from agent.cli.recover.plan.older_snapshot import lost_by
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of
from agent.cli.recover.request import Request, Rewind
from agent.cli.shared.on_an_instance import session_line
from agent.cli.shared.progress import progress
from agent.cli.shared.snapshot_names import is_outside_the_bucket, resolve_name
from agent.cli.snapshot.point_argument import is_point, point_argument
from agent.cli.snapshot.points import Reached
from agent.cli.snapshot.states import choose
from agent.decide.recovery import archived_snapshot
from agent.model.bucket.catalogue import newest_readable
from agent.model.bucket.log_archive import Point
from agent.model.bucket.snapshot import BackupInspection, SnapshotName
from agent.model.etcd.cluster import Membership
from agent.model.faults import CallError, Refused
from agent.model.hold import Hold
from agent.system.terminal import one_line
from agent.wiring.place import may_be_an_instance

if TYPE_CHECKING:
    from agent.bucket.snapshot_store import SnapshotStore
    from agent.cli.recover.sources import OpenedSource
    from agent.cli.snapshot.point_replay import ReplayedPoint
    from agent.wiring.clients import Wiring


def source_or_point(clients: Wiring, text: str) -> tuple[str | None, Point | None]:
    """Return the values of `--from` and `--at` that `--from TEXT` stands for. A path comes before a point."""
    from agent.cli.recover.operators_data import find_path

    if not is_point(text):
        settings, is_path = clients.settings, is_outside_the_bucket(text) and "://" not in text
        if is_path and not may_be_an_instance(settings) and find_path(text, clients.data_root) is None:
            raise Refused(
                f"{text!r} is not a snapshot name, a time, a revision, or a file or folder on this machine: see "
                f"`snapshot list`. For an instance's data or quarantine/, run this there: {session_line(settings)}"
            )
        return text, None
    if (path := find_path(text, clients.data_root)) is not None:
        print(one_line(f"{text!r} is the path {path}: for a time or a revision, use --at"), file=sys.stderr)
        return text, None
    chosen = choose(clients, point_argument(text), in_history=False)
    return (chosen.name, None) if isinstance(chosen, Source) else (None, chosen)


def prepare_source(
    clients: Wiring, report: RecoveryReport, request: Request
) -> tuple[choice.Source, OpenedSource | ReplayedPoint | None, Hold | None]:
    """Return the source, its database if that is made on this machine, and the operator's hold."""
    if request.other is not None:
        made, hold = request.other.open(report), None if report.copy is None else report.copy.hold
        return choice.FromSnapshot(made.manifest, is_stored=False, warnings=made.warnings), made, hold
    if request.at is None:
        opened = _open(report, request)
        return with_running(_source(clients, report, request, opened), request), opened, clients.bucket.hold()
    assert request.stopper is not None
    hold, replayed = request.stopper.operators_hold(), request.at.replay()
    return choice.FromPoint(_counted(replayed.reached, report, request.at)), replayed, hold


def _counted(reached: Reached, report: RecoveryReport, at: Rewind) -> Reached:
    """Add the numbers of keys, if the point's generation serves and has not compacted that revision."""
    members = report.o.membership
    if isinstance(members, Membership) and report.head is not None and report.head.generation == reached.generation:
        with suppress(CallError):
            return replace(reached, keys=(at.count_keys(members.via, reached.revision), at.count_keys(members.via, 0)))
    return reached


def _open(report: RecoveryReport, request: Request) -> OpenedSource | None:
    """Open a source outside the bucket's snapshots. Their names and the keywords come first, unless `./` begins it."""
    text = request.source
    if text is None or request.sources is None or not is_outside_the_bucket(text):
        return None
    return request.sources.open(text, report)


def with_running(source: choice.Source, request: Request) -> choice.Source:
    """Add which of the members that a snapshot was imported from run now."""
    if isinstance(source, choice.FromSnapshot) and source.manifest.imported is not None and request.sources is not None:
        return replace(source, still_running=request.sources.still_running(source.manifest.imported))
    return source


def _source(clients: Wiring, report: RecoveryReport, request: Request, opened: OpenedSource | None) -> choice.Source:
    """Return the source that `--from` names. The default is the surviving members, if any may exist."""
    text = request.source
    if opened is not None:
        return choice.FromSnapshot(opened.manifest, is_stored=False)
    if text is None:
        if report.with_data or report.invalid_documents or request.exclude or liveness_of(report)[0] is Liveness.SERVES:
            return choice.FromSurvivor()
        raise Refused(choice.why_a_source_is_needed(report))
    if text == "survivor":
        return choice.FromSurvivor()
    if text == "empty":
        return choice.FromNothing()
    if text.startswith("s3://"):
        return choice.FromUrl(text)
    if is_outside_the_bucket(text):
        kinds = "a snapshot name, a time, a revision, a file or folder on this machine, or an entry of its quarantine/"
        hint = "see `snapshot list` and `quarantine list`; a member's URL begins with http:// or https://"
        raise Refused(f"{text!r} is not {kinds}: {hint}")
    name = resolve_name(text, report.head, report.listed)
    archived = archived_snapshot.find(name, report.listed)
    if archived is not None:
        advice = archived_snapshot.what_to_do(archived) + _older_hint(report, name)
        raise Refused(f"{archived_snapshot.because(archived)}; {advice}")
    manifest = clients.bucket.manifest(name)
    if manifest is None:
        raise Refused(f"{name} has no manifest, so it is not a snapshot: see `etcd-asg-agent snapshot list`")
    return choice.FromSnapshot(manifest, marked_bad=any(each.bad for each in report.listed if each.name == name))


def inspect_source(store: SnapshotStore, source: choice.Source) -> BackupInspection | None:
    if not isinstance(source, choice.FromSnapshot | choice.FromUrl):
        return BackupInspection() if isinstance(source, choice.FromNothing) else None
    with progress("reading the backup", 0, sys.stderr) as on_bytes:
        return store.inspect(source.url if isinstance(source, choice.FromUrl) else source.manifest, on_bytes)


def _older_hint(report: RecoveryReport, name: SnapshotName) -> str:
    older = None if report.head is None else newest_readable(report.head, report.listed)
    if older is None or older.name > name:
        return ""
    lost = lost_by(older.name, name) + better_data.also_lost(report)
    return f"; or use an older one, --from {older.name}: {lost}"
