"""`etcd-asg-agent recover`: manual recovery, for when the agents cannot prove that the cluster is lost.

- `agent.cli.recover.plan.choice` makes the plan. The operator sees it before being asked to confirm.
- The plan is made again from a fresh report right before it is carried out, and refused if it has become riskier.
- Replacing a cluster that may be alive requires typing its name, or `--replace-living-cluster`.
- With `--at`, a living cluster is stopped first (see `stop_writes`).
- Locks need not go back with the data (see `keep_locks`).
- Nothing is deleted.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, TextIO

from agent.cli.recover.evidence import evidence_lines
from agent.cli.recover.locks.steps import LockDatabases, LockReader, Locks, add_keep_arguments, keep_of
from agent.cli.recover.plan import suggestions
from agent.cli.recover.plan.access_changes import Replaced
from agent.cli.recover.plan.choice import (
    FromNothing,
    FromPoint,
    FromSnapshot,
    FromSurvivor,
    FromUrl,
    RecoveryPlan,
    Refusal,
    Source,
    describe_outlook,
    plan_recovery,
    why_a_source_is_needed,
)
from agent.cli.recover.plan.points import DELETES_GO_ON, revisions_after
from agent.cli.recover.plan.records.without_quorum import lacks_records
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of, without_fresh_report
from agent.cli.recover.plan.source_checks import Access, check_backup
from agent.cli.recover.write_stop import WriteStopper
from agent.cli.shared.etcd_arguments import add_tls_arguments, check_tls_arguments, tls_files
from agent.cli.shared.operator_input import NO_TERMINAL, prompt
from agent.cli.shared.progress import OnBytes, progress
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.snapshot_names import is_outside_the_bucket, resolve_name
from agent.cli.shared.whoami import whoami
from agent.cli.snapshot.point_argument import HELP, METAVAR, point_argument
from agent.cli.snapshot.points import Reached
from agent.decide.formation.first_generation import record_of
from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.loss import Lost, known_log_end
from agent.decide.recovery.revisions import NOT_RAISED
from agent.etcd.files.empty_database import empty_snapshot
from agent.model.bucket.generation import Cause, Exclusion, FiledReport, GenerationRecord, SourceSnapshot
from agent.model.bucket.snapshot import (
    IMPORTED_GENERATION,
    UNKNOWN_VERSION,
    BackupInspection,
    Imported,
    Manifest,
    Origin,
    SnapshotName,
)
from agent.model.etcd.cluster import Membership
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.hold import Hold, in_force
from agent.model.ids import ClientUrl, InstanceId
from agent.model.known import UnknownReason
from agent.model.observation import OPERATOR, Me
from agent.system.terminal import one_line
from agent.telemetry.recovery import is_outdated, report_line, verdict

if TYPE_CHECKING:
    from pathlib import Path

    from agent.bucket.snapshot_stream import Uploaded
    from agent.cli.recover.plan.records.with_quorum import Records
    from agent.cli.recover.reading import RecoveryBucket
    from agent.cli.recover.sources import OpenedSource
    from agent.cli.snapshot.point_replay import ReplayedPoint
    from agent.model.bucket.log_archive import Point
    from agent.settings.schema import Settings
    from agent.summary.views import AgentAnswer
    from agent.wiring.clients import OperatorClients


EXIT_FAILED = 1
STARTS_LATER = "the next generation starts only after `hold off`"

DESCRIPTION = """\
The agents recover a cluster automatically once they can prove that it will never have a leader again. Without that
proof they wait, and `status` shows for which instances. Use this command to decide in their place. It shows what is
known, what it would do and what would be lost, and asks for confirmation.

--from survivor (the default if an instance reports data): name each instance that will never return with --exclude.
Name a kept volume in the same way. The agents then recover from the best disk, snapshot or log archive.

The other sources start the next generation. If the old one still runs, it stops when its agents read the new record.
  latest           the newest snapshot, without the later writes that the log archive or a disk has
  MANIFEST         the snapshot with this name or key (see `snapshot list`)
  PATH             a data directory or an entry of quarantine/, with its whole raft log; it is only read
  FILE             a file from `etcdctl snapshot save`, or a copy of member/snap/db
  s3://BUCKET/KEY  such a file in S3
  URL              the running member at this client URL; one without an agent is saved first, and then you stop it
  empty            no data

--at starts the next generation at a point in the past, which it replays from the log archive with this machine's etcd.
A living cluster first stops taking writes, and its last entry is archived, so another --at can reach what is undone.

Older data has older locks: Patroni's former primary would promote itself. The plan lists the locks that differ, and a
prompt offers to keep them as they are now. With --yes, only --keep-locks does that.

--records replaces nothing, and is the default while the bucket's newest record is missing or invalid. It writes the
records anew from the quorum or the disks. The cluster then goes on, or the agents recover it from its best data."""

EPILOG = """\
examples:
  etcd-asg-agent recover --dry-run
  etcd-asg-agent recover --exclude i-0abc123 --why "its volume is gone, ticket 4711"
  etcd-asg-agent recover --from s3://backups/prod/2026-11-22.db
  etcd-asg-agent recover --from 20261122T070000Z-g000001-generation-1-fenced --dry-run
  etcd-asg-agent recover --from /mnt/old/etcd --exclude unmanaged
  etcd-asg-agent recover --at "2026-12-18 14:03 Europe/Berlin" --dry-run
  etcd-asg-agent recover --at 812 --keep-locks --yes --replace-living-cluster
  etcd-asg-agent recover --records

See docs/recovery.md for what each source can lose."""


class SourceStore(Protocol):
    """The snapshot operations for a manual recovery. Implemented by `SnapshotStore`."""

    def verify(self, manifest: Manifest, on_bytes: OnBytes) -> None: ...

    def inspect(self, backup: Manifest | str, on_bytes: OnBytes) -> BackupInspection: ...

    def adopt(self, url: str, name: SnapshotName, on_bytes: OnBytes) -> Uploaded: ...

    def upload(self, name: SnapshotName, blobs: Iterable[bytes], on_bytes: OnBytes) -> Uploaded: ...

    def commit(self, manifest: Manifest) -> None: ...


class OtherSources(Protocol):
    """The sources outside the bucket's snapshots. Implemented by `agent.cli.recover.sources.Sources`."""

    def open(self, text: str, report: RecoveryReport) -> OpenedSource | None: ...

    def still_running(self, imported: Imported) -> tuple[ClientUrl, ...]: ...


class RecoveryTarget(Protocol):
    """The bucket that the recovery writes to, and the identity of this machine."""

    @property
    def bucket(self) -> RecoveryBucket: ...

    @property
    def me(self) -> Me: ...


@dataclass(frozen=True, slots=True)
class Operator:
    """The operator and how they confirm. `prompt` is None if standard input is not a terminal."""

    name: str
    prompt: Callable[[str], str] | None
    yes: bool = False
    replace_living: bool = False


@dataclass(frozen=True, slots=True)
class Request:
    """The options of the command. If `source` is None, the recovery report decides it."""

    source: str | None = None
    exclude: tuple[InstanceId, ...] = ()
    why: str = ""
    dry_run: bool = False
    as_json: bool = False
    access: Access = field(default_factory=Access)  # from the settings
    at: Rewind | None = None
    stopper: WriteStopper | None = None  # for a plan that stops writes
    read_locks: Callable[[RecoveryReport, Source, Path | None], Locks] = lambda *_: Locks()
    read_replaced: Callable[[RecoveryReport], Replaced | None] = lambda _: None
    sources: OtherSources | None = None
    write_records: Callable[[Mapping[str, object] | None], int] | None = None  # as `--records` does


@dataclass(frozen=True, slots=True)
class Rewind:
    """What `--at` needs beyond the other sources."""

    replay: Callable[[], ReplayedPoint]
    count_keys: Callable[[ClientUrl, int], int]


@dataclass(frozen=True, slots=True)
class ThisMachine:
    """What the command takes from the settings, the disk and the programs of the machine that it runs on."""

    access: Access
    keeps_volumes: bool
    ask_agent: Callable[[str], AgentAnswer]  # at this address
    read_replaced: Callable[[RecoveryReport], Replaced | None]
    replay: Callable[[Point], AbstractContextManager[ReplayedPoint]]
    sources: Callable[[], AbstractContextManager[OtherSources]]
    databases: Callable[[], AbstractContextManager[LockDatabases]]


# ---- the command line -----------------------------------------------------------------------------------------------


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.epilog = EPILOG
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    add_settings_arguments(parser)
    source = parser.add_mutually_exclusive_group()
    source.add_argument(
        "--from", dest="source", metavar="SOURCE", help="survivor, latest, MANIFEST, a path, a URL, empty"
    )
    source.add_argument("--at", type=point_argument, metavar=METAVAR, help=HELP)
    source.add_argument("--records", action="store_true", help="write lost or invalid records anew; stop nothing")
    parser.add_argument(
        "--exclude",
        action="append",
        default=[],
        metavar="INSTANCE",
        help="an instance or kept volume that will never serve again, the ID of a member without a name, "
        "or `unmanaged` for all members without an agent; repeatable",
    )
    add_keep_arguments(parser)
    parser.add_argument("--why", default="", metavar="TEXT", help="the reason, recorded in the bucket")
    parser.add_argument("--dry-run", action="store_true", help="show the report and the plan, and change nothing")
    parser.add_argument("--yes", action="store_true", help="skip confirmation, unless the cluster may be alive")
    parser.add_argument(
        "--replace-living-cluster", action="store_true", help="with --yes: proceed even if the cluster may be alive"
    )
    parser.add_argument("--json", action="store_true", help="print JSON")
    add_tls_arguments(parser, "--from URL, instead of the settings'")
    parser.set_defaults(command=partial(_recover, parser))


def _recover(parser: argparse.ArgumentParser, args: argparse.Namespace) -> int:
    from agent.cli.recover.locks.databases import databases_with
    from agent.cli.recover.replaced_cluster import AccountReader
    from agent.cli.recover.sources import sources_with
    from agent.cli.snapshot.point_replay import replay_with
    from agent.wiring.clients import operator_clients
    from agent.wiring.status_client import ask_for_view

    check_tls_arguments(parser, args)
    settings = load_settings(args)
    clients = operator_clients(settings)
    database = settings.etcd.data_root / "data" / "member" / "snap" / "db"
    here = ThisMachine(
        access=access_of_the_agents(args, settings, on_an_instance=clients.me is not OPERATOR),
        keeps_volumes=settings.volumes.kept,
        ask_agent=partial(ask_for_view, settings, own_address=clients.me.private_ip),
        read_replaced=AccountReader(database, clients.etcd.snapshot, clients.store.inspect),
        replay=partial(replay_with, settings),
        sources=lambda: sources_with(settings, clients, tls_files(args)),
        databases=partial(databases_with, settings, clients.etcd.snapshot),
    )
    return recover_with(args, clients, here, whoami(), prompt if sys.stdin.isatty() else None)


def recover_with(
    args: argparse.Namespace, clients: OperatorClients, here: ThisMachine, who: str, asks: Callable[[str], str] | None
) -> int:
    """Build the request from the arguments, and run `recover`."""
    from agent.cli.recover.reading import read_recovery_report
    from agent.cli.recover.records import RecordClients, recover_records
    from agent.cli.recover.replaced_cluster import with_agents, with_rescues

    exclude, keep = tuple(map(InstanceId, dict.fromkeys(args.exclude))), keep_of(args)
    request = Request(args.source, exclude, args.why, dry_run=args.dry_run, as_json=args.json, access=here.access)
    operator = Operator(who, asks, yes=args.yes, replace_living=args.replace_living_cluster)
    reading = RecordClients(clients, clients.bucket, clients.ebs.listed, here.keeps_volumes)
    confirmed = None if args.dry_run else partial(_confirmed, operator=operator, cluster=clients.policy.cluster)
    write_records = partial(recover_records, reading, operator.name, args.why, confirmed, exclude)
    if args.records:
        return write_records({} if args.json else None)
    request = replace(request, write_records=write_records, read_replaced=here.read_replaced)
    read_report = partial(with_agents, partial(read_recovery_report, clients), here.ask_agent)
    read_report = partial(with_rescues, read_report, here.ask_agent, exclude)
    with ExitStack() as scratch:
        parts = (clients.bucket, clients.chunks, clients.etcd, clients.clock, clients.policy)
        stopper = WriteStopper(*parts, operator.name, _say)
        locks = LockReader(here.databases, scratch, keep, yes=args.yes)
        request = replace(request, stopper=stopper, read_locks=locks.read)
        if args.at is not None:
            replay = partial(scratch.enter_context, here.replay(args.at))
            request = replace(request, at=Rewind(replay, clients.etcd.count_keys))
        elif args.source is not None:
            request = replace(request, sources=scratch.enter_context(here.sources()))
        return recover(clients, clients.store, read_report, clients.can_bump_revisions, request, operator)


def access_of_the_agents(args: argparse.Namespace, settings: Settings, *, on_an_instance: bool) -> Access:
    """On an instance the agents' login is in its settings. One from `--set` is only this command's, as for a source."""
    from agent.wiring.credentials import credentials_of

    shared = [each for each in args.settings if not (on_an_instance and each.startswith("auth."))]
    if shared != args.settings:  # only a second load shows the values that those flags replaced
        settings = load_settings(argparse.Namespace(config=args.config, settings=shared))
    logs_in = settings.auth.password_file is not None or settings.tls.mode in ("ca", "files")
    return Access(logs_in, settings.storage.kms_key_id, credentials_of(settings) if on_an_instance else None)


def _say(line: str) -> None:
    with suppress(OSError):  # a closed terminal must not leave the cluster stopped
        print(one_line(line), file=sys.stderr, flush=True)


# ---- planning -------------------------------------------------------------------------------------------------------


def recover(
    clients: RecoveryTarget,
    store: SourceStore,
    read_report: Callable[[], RecoveryReport],
    can_bump_revisions: Callable[[], bool],
    request: Request,
    operator: Operator,
) -> int:
    """Show the report and the plan, ask for confirmation, check again, and write. Return the exit code."""
    report, output = read_report(), _output_for(request, operator)
    output.write(evidence_lines(report))
    exclude = tuple(
        Exclusion(each, request.why, operator.name, report.o.now, known_log_end(report.o)) for each in request.exclude
    )
    bumps = can_bump_revisions() if report.fleet.find(clients.me.instance) is not None else None
    try:
        if (code := _records_first(report, request, output)) is not None:
            return code
        source, prepared, hold = _prepare(clients, report, request)
        plan = _plan_or_raise(plan_recovery(report, source, exclude, bumps))
        found = _inspect(store, source) if prepared is None else prepared.contents
        if found is not None:
            request = replace(request, access=replace(request.access, replaced=request.read_replaced(report)))
        plan = _plan_or_raise(check_backup(plan, found, report.policy.quota_bytes, request.access))
        database = None if prepared is None else prepared.database
        locks = Locks() if plan.stop_first else request.read_locks(report, source, database)
    except Refused as refused:
        _print_refusal(clients, report, request, output, refused)
        raise
    held = () if plan.stop_first else _holds(report, hold, tags_too=not plan.initial_members)
    asks = None if operator.yes or request.dry_run else operator.prompt
    plan, locks = _show_plan(replace(plan, warnings=(*plan.warnings, *held)), report, locks, asks, output)

    if request.dry_run or plan.idle:
        return _print_result(report, plan, request, (), "nothing was done" if request.dry_run else "nothing to do")
    if not _confirmed(plan, operator, report.policy.cluster):
        _print_result(report, plan, request, wrote=(), message="nothing was done: it was not confirmed")
        return EXIT_FAILED

    if prepared is not None:
        source = _with_manifest(source, prepared.store())
    if isinstance(source, FromNothing) and plan.bump_revision:
        source = FromNothing(_import_empty_snapshot(clients, store, report, plan))
        bumps = False if source.manifest is None else bumps
    source = _verified_source(clients, store, report, source, 0 if found is None else found.revision)
    if isinstance(source, FromSnapshot) and plan.stop_first:
        message = f"the data is saved, but NOTHING IS RECOVERED YET: {plan.stop_first}"
        _print_result(report, plan, request, (source.manifest.name.manifest_key,), message)
        return EXIT_FAILED
    if plan.stops is None and locks.keep:  # it may take minutes, so it comes before the last check
        locks = locks.stored(source, read_report().last_chunk)
    if (with_size := _with_measured_size(found, source)) is not None:
        found = with_size
        sized = _plan_or_raise(check_backup(plan, found, report.policy.quota_bytes, request.access))
        output.write(f"  ! {line}" for line in sized.warnings if line not in plan.warnings)

    report = read_report()  # the cluster may have changed during the confirmation and the verification
    fresh = plan_recovery(report, _with_running(source, request), exclude, bumps)
    plan = _unchanged(plan, fresh if isinstance(fresh, Refusal) else locks.in_plan(fresh, report))
    plan = _plan_or_raise(check_backup(plan, found, report.policy.quota_bytes, request.access))
    if plan.idle or plan.exclusions:
        return _print_result(report, plan, request, _write_exclusions(clients, plan), _after_exclusions(plan, held))
    record = _record(report, plan, source, request, operator)
    notes = _write_record(clients, report.head, record, plan, request.stopper, locks, source)
    what_next = held or ("watch it form with `members` and `status`",)
    message = "; ".join((f"generation {record.generation} is written", *notes, *what_next))
    return _print_result(report, plan, request, (f"generations/{record.generation:06d}.json",), message=message)


def _prepare(
    clients: RecoveryTarget, report: RecoveryReport, request: Request
) -> tuple[Source, OpenedSource | ReplayedPoint | None, Hold | None]:
    """Return the source, its database if that is made on this machine, and the operator's hold."""
    if request.at is None:
        opened = _open(report, request)
        return _with_running(_source(clients, report, request, opened), request), opened, clients.bucket.hold()
    assert request.stopper is not None
    hold, replayed = request.stopper.operators_hold(), request.at.replay()
    return FromPoint(_counted(replayed.reached, report, request.at)), replayed, hold


def _show_plan(
    plan: RecoveryPlan, report: RecoveryReport, asked: Locks, asks: Callable[[str], str] | None, output: _Output
) -> tuple[RecoveryPlan, Locks]:
    """Show the plan, and return it with what is kept. At a prompt, it is shown with the safe way."""
    locks = asked if asks is None else asked.by_default()
    output.write(_plan_lines(locks.in_plan(plan, report)))
    locks = locks if asks is None else locks.chosen(asked, asks, output.write)
    return locks.in_plan(plan, report), locks


def _holds(report: RecoveryReport, hold: Hold | None, *, tags_too: bool) -> tuple[str, ...]:
    """Return what keeps the agents from going on. A plan with initial members names the tags itself."""
    tags = in_force(*(each.hold for each in report.fleet.groups if tags_too), has_generation=report.head is not None)
    return (
        *(() if hold is None else (f"{STARTS_LATER}: the cluster is {hold}",)),
        *(f"the agents recover only once this tag is removed: {tag}" for tag in tags),
    )


def _after_exclusions(plan: RecoveryPlan, held: tuple[str, ...]) -> str:
    waits = ("the agents still wait: `recover --dry-run` says for what",) if plan.awaits_more else ()
    return "; ".join((*waits, *held)) or "the agents take it from here"


def _records_first(report: RecoveryReport, request: Request, output: _Output) -> int | None:
    """Write the records that the agents need to choose the data, and return the exit code. None: they lack none."""
    if report.invalid and request.at is not None:
        raise Refused(f"record {max(report.invalid)} is invalid: run `recover` without --at first, to supersede it")
    agents_choose = request.at is None and request.source in (None, "survivor")
    if request.write_records is None or not agents_choose or not lacks_records(report):
        return None
    output.write(("",))
    return request.write_records(_as_json(report, None, (), "") if request.as_json else None)


def _plan_or_raise(plan: RecoveryPlan | Refusal) -> RecoveryPlan:
    if isinstance(plan, Refusal):
        raise Refused(plan.why)
    return plan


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


def _with_running(source: Source, request: Request) -> Source:
    """Add which of the members that a snapshot was imported from run now."""
    if isinstance(source, FromSnapshot) and source.manifest.imported is not None and request.sources is not None:
        return replace(source, still_running=request.sources.still_running(source.manifest.imported))
    return source


def _source(clients: RecoveryTarget, report: RecoveryReport, request: Request, opened: OpenedSource | None) -> Source:
    """Return the source that `--from` names. The default is the surviving members, if any may exist."""
    text = request.source
    if opened is not None:
        return FromSnapshot(opened.manifest, is_stored=False)
    if text is None:
        if report.with_data or report.invalid_documents or request.exclude or liveness_of(report)[0] is Liveness.SERVES:
            return FromSurvivor()
        raise Refused(why_a_source_is_needed(report))
    if text == "survivor":
        return FromSurvivor()
    if text == "empty":
        return FromNothing()
    if text.startswith("s3://"):
        return FromUrl(text)
    if is_outside_the_bucket(text):
        kinds = "a snapshot name, a file or folder on this machine, or an entry of its quarantine/"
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
    return FromSnapshot(manifest, marked_bad=any(each.bad for each in report.listed if each.name == name))


def _inspect(store: SourceStore, source: Source) -> BackupInspection | None:
    if not isinstance(source, FromSnapshot | FromUrl):
        return BackupInspection() if isinstance(source, FromNothing) else None
    with progress("reading the backup", 0, sys.stderr) as on_bytes:
        return store.inspect(source.url if isinstance(source, FromUrl) else source.manifest, on_bytes)


def _older_hint(report: RecoveryReport, name: SnapshotName) -> str:
    older = None if report.head is None else archived_snapshot.newest_readable(report.head, report.listed)
    if older is None or older.name > name:
        return ""
    lost = archived_snapshot.lost_by(older.name, name) + suggestions.also_lost(report)
    return f"; or use an older one, --from {older.name}: {lost}"


# ---- confirming -----------------------------------------------------------------------------------------------------


def _confirmed(plan: RecoveryPlan | Records, operator: Operator, cluster: str) -> bool:
    """Return whether the operator confirms. Raise Refused if there is neither a terminal nor the needed flag."""
    if plan.risk and not (operator.yes and operator.replace_living):
        return _confirmed_by_name(plan, operator, cluster)
    return _said_yes(operator)


def _said_yes(operator: Operator) -> bool:
    if operator.yes:
        return True
    if operator.prompt is None:
        raise Refused(NO_TERMINAL)
    return operator.prompt("Type yes to go on: ") == "yes"


def _confirmed_by_name(plan: RecoveryPlan | Records, operator: Operator, cluster: str) -> bool:
    if operator.yes or operator.prompt is None:
        message = "pass --yes and --replace-living-cluster to do it anyway"
        raise Refused(f"this may replace a live cluster ({plan.risk}): {message}")
    what = "EXCLUDE INSTANCES OF" if plan.exclusions else "REPLACE"
    print(f"\nYOU ARE ABOUT TO {what} A CLUSTER THAT MAY BE ALIVE: {plan.risk}.", file=sys.stderr)
    print("ITS FUTURE WRITES, AND ALL DATA THAT THE NEW CLUSTER LACKS, WILL BE LOST.", file=sys.stderr)
    return operator.prompt("Type the cluster's name to go on: ") == cluster


# ---- writing --------------------------------------------------------------------------------------------------------


def _write_record(
    clients: RecoveryTarget,
    before: GenerationRecord | None,
    record: GenerationRecord,
    plan: RecoveryPlan,
    stopper: WriteStopper | None,
    locks: Locks,
    source: Source,
) -> tuple[str, ...]:
    """Write the record, after stopping the cluster if the plan says so. Return what the operator should know of it."""
    notes: tuple[str, ...] = ()
    if plan.stops is None:
        created = clients.bucket.create_generation(locks.in_record(record))
    else:
        assert before is not None
        assert stopper is not None
        old = before.generation
        is_point, prepare = plan.point is not None, partial(locks.stored, source)
        stopping = stopper.stopped(old, plan.stops, prepare, archives=is_point or locks.from_archive, is_point=is_point)
        with stopping as (stopped, kept):
            created_at = stopped.earliest_record(stopper.clock.wall())
            created = clients.bucket.create_generation(replace(kept.in_record(record), created_at=created_at))
        notes = (
            (f"`recover {stopped.end_option}` returns to the end of generation {old}",) if stopped.is_archived else ()
        )
        notes += (f"it kept its quorum, and such a cluster {DELETES_GO_ON}",) if stopped.takes_deletes else ()
    if not created:
        first = f"another record of generation {record.generation} was written first: run this command again"
        raise Unavailable(UnknownReason.FAILED, first)
    return notes


def _write_exclusions(clients: RecoveryTarget, plan: RecoveryPlan) -> tuple[str, ...]:
    for each in plan.exclusions:
        clients.bucket.exclude(plan.generation, each)  # False means that the exclusion already exists
    return tuple(f"generations/{plan.generation:06d}/excluded/{each.key}" for each in plan.exclusions)


def _with_manifest(source: Source, stored: Manifest) -> Source:
    """Return the source once the database that this command has prepared is in the bucket."""
    return replace(source, manifest=stored) if isinstance(source, FromPoint) else FromSnapshot(stored)


def _verified_source(
    clients: RecoveryTarget, store: SourceStore, report: RecoveryReport, source: Source, revision: int
) -> Source:
    """Return the source after verifying its snapshot, before any record names it. An external file is imported."""
    if isinstance(source, FromUrl):
        manifest = import_snapshot(clients, store, report, source.url, revision)
        return FromSnapshot(manifest)
    if isinstance(source, FromSnapshot | FromPoint) and source.manifest is not None:
        with progress("verifying the snapshot", source.manifest.size_bytes, sys.stderr) as on_bytes:
            store.verify(source.manifest, on_bytes)
    return source


def _with_measured_size(found: BackupInspection | None, source: Source) -> BackupInspection | None:
    """Return the inspection with the size from the verified manifest, or None if that adds nothing."""
    if found is None or found.size_bytes is not None or not isinstance(source, FromSnapshot):
        return None
    return replace(found, size_bytes=source.manifest.size_bytes)


def import_snapshot(
    clients: RecoveryTarget, store: SourceStore, report: RecoveryReport, url: str, revision: int
) -> Manifest:
    """Upload and verify a file from `etcdctl snapshot save`, and write a manifest for it."""
    name = SnapshotName(IMPORTED_GENERATION, revision, report.o.now.replace(microsecond=0))
    with progress("importing the file", 0, sys.stderr) as on_bytes:
        uploaded = store.adopt(url, name, on_bytes)
    return _commit_import(clients, store, report, name, uploaded)


def _import_empty_snapshot(
    clients: RecoveryTarget, store: SourceStore, report: RecoveryReport, plan: RecoveryPlan
) -> Manifest | None:
    """Return None if S3 refuses it and no cluster may be alive: this last resort must work without snapshots."""
    name = SnapshotName(IMPORTED_GENERATION, 0, report.o.now.replace(microsecond=0))
    try:
        return _commit_import(clients, store, report, name, store.upload(name, empty_snapshot(), lambda _: None))
    except Refused as refused:
        if plan.risk:
            raise
        _say(f"  ! {NOT_RAISED}. That needs an empty snapshot, and {refused}")
        return None


def _commit_import(
    clients: RecoveryTarget, store: SourceStore, report: RecoveryReport, name: SnapshotName, uploaded: Uploaded
) -> Manifest:
    manifest = Manifest(
        name=name,
        cluster=report.policy.cluster,
        origin=Origin.IMPORT,
        instance=clients.me.instance,
        agent=report.policy.agent_version,
        etcd_version=UNKNOWN_VERSION,
        size_bytes=uploaded.size_bytes,
        sha256=uploaded.sha256,
        stored_bytes=uploaded.stored_bytes,
    )
    store.commit(manifest)
    return manifest


def _unchanged(plan: RecoveryPlan, fresh: RecoveryPlan | Refusal) -> RecoveryPlan:
    """Return the fresh plan. Raise Refused if it is for another generation or riskier than the confirmed one."""
    if isinstance(fresh, Refusal):
        raise Refused(f"things changed meanwhile: {fresh.why}")
    if plan.stops is not None and fresh.stops is None:
        raise Refused(
            "things changed meanwhile (no quorum answers, so writes cannot be stopped): run this command again"
        )
    if returned := ", ".join(sorted(fresh.left_out - plan.left_out)):
        raise Refused(f"things changed meanwhile ({returned} reports data): run this command again and review the plan")
    if fresh.idle and fresh.left_out:
        raise Refused(f"things changed meanwhile: {fresh.warnings[0]}")
    riskier = (fresh.risk and not plan.risk) or (fresh.serves and not plan.serves)
    if fresh.generation != plan.generation or riskier:
        why = fresh.risk or f"record {fresh.generation - 1} was written"
        raise Refused(f"things changed meanwhile ({why}): run this command again and review the plan")
    return fresh


def _record(
    report: RecoveryReport, plan: RecoveryPlan, source: Source, request: Request, operator: Operator
) -> GenerationRecord:
    snapshot, replay = None, {}
    if isinstance(source, FromSnapshot | FromPoint | FromNothing) and source.manifest is not None:
        name, digest = source.manifest.name, source.manifest.sha256
        snapshot = SourceSnapshot(name.manifest_key, name.revision, digest, "operator", plan.bump_revision)
        if (made := source.manifest.replayed) is not None:
            replay = {"log_archive": {"replayed_until": made.at.isoformat(), "stopped": made.stopped}}
    point = {} if plan.point is None else {"from": "log archive", "point": _point_as_json(report, plan.point)}
    cause = Cause("operator", _evidence(report, request, operator) | point | replay)
    return record_of(report.o, report.policy, plan.generation, plan.initial_members, cause, snapshot)


def _evidence(report: RecoveryReport, request: Request, operator: Operator) -> dict[str, Any]:
    """Return the facts that the operator saw, for the generation record."""
    life, why = liveness_of(report)
    judged = report.verdict
    return {
        "by": operator.name,
        "why": request.why,
        "from": request.source or "survivor",
        "excluded": sorted(request.exclude),
        "life": life.value,
        "because": why,
        "reports": {each.report.instance: report_line(each, report.policy) for each in report.filed},
        **({"proof": judged.evidence} if isinstance(judged, Lost) else verdict(judged)),
    }


# ---- printing -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _Output:
    """The stream for readable text. With `--json` it is standard error, and silent without a terminal."""

    to: TextIO
    silent: bool

    def write(self, lines: Iterable[str]) -> None:
        for line in () if self.silent else lines:
            print(one_line(line), file=self.to)


def _output_for(request: Request, operator: Operator) -> _Output:
    if request.as_json:
        return _Output(sys.stderr, silent=not operator.prompt)
    return _Output(sys.stdout, silent=False)


def _plan_lines(plan: RecoveryPlan) -> Iterator[str]:
    yield from ("", "what this does:")
    yield from (f"  - {line}" for line in plan.consequences)
    yield from (f"  ! {line}" for line in plan.warnings)


def _print_refusal(
    clients: RecoveryTarget, report: RecoveryReport, request: Request, output: _Output, refused: Refused
) -> None:
    """Print the outlook of a lost cluster if no source was named, and the JSON. `main` prints the error itself."""
    names_no_source = request.source is None and request.at is None
    liveness = liveness_of(report)[0]
    held: tuple[str, ...] = ()
    if names_no_source and liveness is Liveness.LOST:
        output.write(("", "without this command:", *(f"  - {line}" for line in describe_outlook(report))))
    if names_no_source and liveness in (Liveness.LOST, Liveness.LEADERLESS):
        held = _holds(report, clients.bucket.hold(), tags_too=True)
        output.write(f"  ! {line}" for line in held)
    if request.as_json:
        _print_json(report, None, (), "; ".join((str(refused), *held)))


def _print_result(
    report: RecoveryReport, plan: RecoveryPlan, request: Request, wrote: tuple[str, ...], message: str
) -> int:
    if request.as_json:
        _print_json(report, plan, wrote, message)
        return 0
    print()
    for key in wrote:
        print(f"wrote {key}")
    print(f"{message[0].upper()}{message[1:]}.")
    return 0


def _print_json(report: RecoveryReport, plan: RecoveryPlan | None, wrote: tuple[str, ...], message: str) -> None:
    print(json.dumps(_as_json(report, plan, wrote, message), indent=2))


def _as_json(report: RecoveryReport, plan: RecoveryPlan | None, wrote: tuple[str, ...], message: str) -> dict[str, Any]:
    life, why = liveness_of(report)
    return {
        "cluster": report.policy.cluster,
        "head": None if report.head is None else report.head.generation,
        "life": life.value,
        "because": why,
        "verdict": verdict(report.verdict),
        "reports": [_report_as_json(each, report) for each in report.filed],
        "unheard": list(without_fresh_report(report)),
        "excluded": sorted(report.excluded_ids),
        "snapshots": [str(each.name) for each in report.listed if each.sound],
        "log_archive": None if report.last_chunk is None else json.loads(report.last_chunk.to_json()),
        "point": None if plan is None or plan.point is None else _point_as_json(report, plan.point),
        "plan": None if plan is None else _plan_as_json(plan),
        "wrote": list(wrote),
        "said": message,
    }


def _report_as_json(filed: FiledReport, report: RecoveryReport) -> dict[str, Any]:
    outdated = is_outdated(filed, report.policy)
    return {"age_seconds": filed.age_seconds, "outdated": outdated, **json.loads(filed.report.to_json())}


def _plan_as_json(plan: RecoveryPlan) -> dict[str, Any]:
    return {
        "generation": plan.generation,
        "founders": dict(plan.initial_members),
        "exclude": [each.instance for each in plan.exclusions],
        "bump_revision": plan.bump_revision,
        "consequences": list(plan.consequences),
        "warnings": list(plan.warnings),
        "grave": plan.risk,
        "stops_writes": plan.stops is not None,
        "only_saves": bool(plan.stop_first),
        "locks": plan.locks,
    }


def _point_as_json(report: RecoveryReport, point: Reached) -> dict[str, Any]:
    return {
        "asked": point.asked,
        "generation": point.generation,
        "revision": point.revision,
        "at": point.at.isoformat(),
        "undone_revisions": revisions_after(report, point),
        "keys": None if point.keys is None else {"then": point.keys[0], "now": point.keys[1]},
    }
