"""Opens the source that `--from` or `--at` names, and returns it as an `OpenedSource`.

To open a source is to find its data and to describe it for the plan. Nothing is written to the bucket yet. Besides that
description (`Source`), an `OpenedSource` has two functions for later steps: `inspect` reads its users and size, and
`store` makes it a snapshot in the bucket. Data from outside the bucket is uploaded then, which is an *import*.

`KINDS`, at the end, lists what `--from` accepts. Later steps do not ask for the kind, but read the fields of `Source`.
`here` is the machine that runs the command. Its `sources` opens files, folders and running members.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import TYPE_CHECKING

from agent.cli.keys.download import NamedSnapshot
from agent.cli.past.point_argument import Selector, is_point, point_argument
from agent.cli.past.states import choose
from agent.cli.recover.opened import OpenedSource, commit_import, import_manifest, store_import
from agent.cli.recover.plan import better_data, choice, suggestions
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of, living_cluster
from agent.cli.recover.plan.source import EMPTY, Source
from agent.cli.recover.request import Request
from agent.cli.shared import console
from agent.cli.shared.backups import Backups
from agent.cli.shared.on_an_instance import how_to_log_in
from agent.cli.shared.progress import progress
from agent.cli.shared.snapshot_names import parse_name, resolve_name
from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.revisions import NOT_RAISED
from agent.etcd.files.empty_database import empty_snapshot
from agent.model.bucket.catalogue import newest_readable
from agent.model.bucket.log_archive import Point
from agent.model.bucket.snapshot import BackupInspection, Manifest, SnapshotName
from agent.model.commands import advised
from agent.model.faults import CallError, Refused
from agent.model.known import Unknown
from agent.system.temporary_folder import NoRoom
from agent.wiring.place import may_be_an_instance
lazy from agent.cli.recover.backup_states import BackupStates
lazy from agent.cli.recover.operators_data import find_path
lazy from agent.wiring.clients import Wiring

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from agent.cli.recover.machine import ThisMachine


def source_or_point(clients: Wiring, text: str) -> tuple[str | None, Point | None]:
    """Return the values of `--from` and `--at` that `--from TEXT` stands for. One of the two is None.

    A text such as "812" may be both a path and a revision. If that path exists, it wins.
    """
    if not is_point(text):
        settings = clients.settings
        # `PATH` accepts every text that no other kind does, also "survivor" and a mistyped URL.
        is_path = text != "survivor" and kind_of(text) is PATH and "://" not in text
        # Off an instance, a path that does not exist probably means an instance's data. Say so before any plan.
        if is_path and not may_be_an_instance(settings) and find_path(text, clients.data_root) is None:
            raise Refused(
                f"{text!r} is not a snapshot name, a time, a revision, or a file or folder on this machine: see "
                f"`snapshot list`. For an instance's data or quarantine/, run this there: {how_to_log_in(settings)}"
            )
        return text, None

    # The text looks like a time or a revision.
    if (path := find_path(text, clients.data_root)) is not None:
        console.note(f"{text!r} is the path {path}: for a time or a revision, use --at")
        return text, None

    # `choose` returns a snapshot if one has the wanted state, and otherwise the point to replay the log archive to.
    # A restore takes a database at its newest revision, so an older revision in a snapshot's history does not count.
    chosen = choose(clients, point_argument(text), in_history=False)
    return (chosen.name, None) if isinstance(chosen, NamedSnapshot) else (None, chosen)


def open_source(here: ThisMachine, request: Request, report: RecoveryReport) -> OpenedSource | None:
    """Return the source, or None if the agents are to recover from the surviving members.

    `--from survivor` asks for None, and so does a command without a source if an instance reports data. If none does,
    the operator must usually name a source, and this raises Refused.
    """
    if request.at is not None:
        return _open_point(request.at, here, report, request.operator.name)
    if request.source is not None:
        return None if request.source == "survivor" else kind_of(request.source).open(request.source, here, report)

    # Three cases go on without a source even if no instance reports data. With `--exclude`, the plan writes the
    # exclusions. With an invalid document or a cluster that serves, the plan refuses, and gives the better reason.
    if report.with_data or report.invalid_documents or request.exclude or liveness_of(report).state is Liveness.SERVES:
        return None
    raise Refused(choice.why_a_source_is_needed(report))


def open_old_versions(
    here: ThisMachine, past: Backups, wanted: Selector | None, report: RecoveryReport
) -> OpenedSource:
    """Open this snapshot or point in the bucket as it was, or else its newest state."""
    state = BackupStates(past, report.observed, here.clients, here.cleanup).open(wanted)
    return replace(state, source=state.source.from_old_versions())


def _open_point(point: Point, here: ThisMachine, report: RecoveryReport, who: str) -> OpenedSource:
    """Replay the log archive up to this point, and return the result."""
    if report.invalid:
        raise Refused(f"record {max(report.invalid)} is invalid: run `recover` without --at first, to supersede it")

    here.stopper(who).operators_hold()  # raises if another `recover` runs, before the replay takes its time
    replayed = here.replay(point)

    # If the point's generation still serves, the plan shows its number of keys at that point and now. `members.via` is
    # the member that has answered, and revision 0 means the current one. Since a rollback, the members have other data
    # at the same revision.
    members = living_cluster(report)
    head = report.head
    reached = replayed.reached
    is_of_the_members = head is not None and head.generation == reached.generation and not reached.is_before_rollback
    if members is not None and is_of_the_members:
        with suppress(CallError):  # etcd may have compacted that revision
            count = partial(here.clients.etcd.count_keys, members.via)
            reached = replace(reached, keys=(count(reached.revision), count(0)))

    return OpenedSource(Source.of_point(reached), lambda: replayed.contents, replayed.store, replayed.database)


def _open_snapshot(text: str, here: ThisMachine, report: RecoveryReport) -> OpenedSource:
    """Open a snapshot in the cluster's bucket. It is stored already."""
    name = resolve_name(text, report.head, report.listed)
    # A snapshot in a storage class such as Glacier cannot be read at once.
    archived = archived_snapshot.find(name, report.listed)
    if archived is not None:
        advice = archived_snapshot.what_to_do(archived) + _older_hint(report, name)
        raise Refused(f"{archived_snapshot.because(archived)}; {advice}")

    manifest = here.clients.bucket.manifest(name)
    if manifest is None:
        raise Refused(f"{name} has no manifest, so it is not a snapshot: see {advised('snapshot', 'list')}")
    # A snapshot that is marked as bad is not refused: the plan warns, and it is verified before a record names it.
    is_bad = any(snapshot.bad for snapshot in report.listed if snapshot.name == name)
    source = replace(Source.of_snapshot(manifest), marked_bad=is_bad)
    return OpenedSource(source, partial(here.inspect, manifest), lambda: manifest)


def _older_hint(report: RecoveryReport, name: SnapshotName) -> str:
    """Return a suffix that offers the newest readable snapshot in place of this archived one, or ""."""
    older = None if report.head is None else newest_readable(report.head, report.listed)
    # The message offers "an older one", so a readable snapshot that is newer than the named one is not offered.
    if older is None or older.name > name:
        return ""
    lost = suggestions.lost_by(older.name, name) + better_data.also_lost(report)
    return f"; or use an older one, --from {older.name}: {lost}"


def _open_s3(url: str, here: ThisMachine, report: RecoveryReport) -> OpenedSource:
    """Open a file in S3. If it does not fit on this machine, it is imported as a stream instead."""
    store = here.clients.store
    me = here.clients.me.instance
    with suppress(NoRoom), store.open_url(url) as pieces:
        return here.sources.open_stream(url, pieces, report)

    # Only `NoRoom` gets here. Without a local file, the inspection reads from S3, and `cache` makes it do so once.
    here.sources.cleanup.close()  # deletes the part that was downloaded
    inspect = cache(partial(here.inspect, url))

    def stream() -> Manifest:
        manifest = import_manifest(report.policy, me, report.observed.now, inspect().revision, like=None)
        with progress("importing the file", 0) as on_bytes:
            stored = commit_import(store, manifest, store.adopt(url, manifest.name, on_bytes))
        # Its size is known now, so its pages can be checked on the data disk. That raises if they are damaged.
        if isinstance(inspect().users, Unknown):
            here.inspect(stored)
        return stored

    # The stream's digest is checked on its way, so the stored snapshot is not read again.
    return OpenedSource(Source.of_unread_file(url), inspect, stream, verify=lambda _, stored: stored)


def _open_member(url: str, here: ThisMachine, report: RecoveryReport) -> OpenedSource:
    return here.sources.open_member(url, report)


def _open_empty(_: str, here: ThisMachine, report: RecoveryReport) -> OpenedSource:
    """Open `--from empty`, which begins the next generation without any data."""

    def store() -> Manifest | None:
        """Store an empty snapshot, whose restore raises the revisions. Return None if the recovery must do without.

        If the old cluster may be alive, a refused upload ends the command. Otherwise this last resort must work even if
        S3 refuses snapshots, so the operator is only warned that the revisions are not raised.
        """
        manifest = import_manifest(report.policy, here.clients.me.instance, report.observed.now, 0, like=None)
        try:
            return store_import(here.clients.store, manifest, empty_snapshot())
        except Refused as refused:
            if liveness_of(report).state in (Liveness.SERVES, Liveness.UNKNOWN):
                raise
            console.note(f"  ! {NOT_RAISED}. That needs an empty snapshot, and {refused}")
            return None

    # An empty source has no users and no alarms, which is what a default `BackupInspection()` says.
    return OpenedSource(EMPTY, inspect=BackupInspection, store=store)


def _open_path(text: str, here: ThisMachine, report: RecoveryReport) -> OpenedSource:
    if (opened := here.sources.open_path(text, report)) is not None:
        return opened
    kinds = "a snapshot name, a time, a revision, a file or folder on this machine, or an entry of its quarantine/"
    hint = "see `snapshot list` and `quarantine list`; a member's URL begins with http:// or https://"
    raise Refused(f"{text!r} is not {kinds}: {hint}")


# ---- the kinds -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Kind:
    """One kind of value of `--from`."""

    accepts: Callable[[str], object]  # true if the text after `--from` is of this kind
    open: Callable[[str, ThisMachine, RecoveryReport], OpenedSource]  # raises CallError
    help: Mapping[str, str]  # its lines in `recover --help`


# `kind_of` tries `KINDS` in their order. `PATH` accepts any text, so it must be the last.
PATH = Kind(lambda _: True, _open_path, {
    "PATH": "a data directory or an entry of quarantine/, with its whole raft log; it is only read",
    "FILE": "a file from `etcdctl snapshot save`, or a member/snap/db file"})  # fmt: skip
KINDS = (
    Kind(lambda text: text == "latest" or parse_name(text), _open_snapshot, {
        "latest": "the newest snapshot, without the later writes that the log archive or a disk has",
        "MANIFEST": "the snapshot with this name or key (see `snapshot list`)"}),
    Kind(lambda text: text.lower().startswith(("http://", "https://")), _open_member, {
        "URL": "the running member at this client URL; one without an agent is saved first, and then you stop it"}),
    Kind(lambda text: text.startswith("s3://"), _open_s3, {"s3://BUCKET/KEY": "a FILE in S3"}),
    Kind(lambda text: text == "empty", _open_empty, {"empty": "no data"}),
    PATH,
)  # fmt: skip


def kind_of(text: str) -> Kind:
    """Return the first kind that accepts the text. `./` makes any name a path."""
    return next(kind for kind in KINDS if kind.accepts(text))
