"""`etcd-asg-agent recover`: manual recovery, for when the agents cannot prove that the cluster is lost.

- `plan/` makes the plan, and `procedure` runs the steps. The operator sees the plan before being asked to confirm.
- The plan is made again from a fresh report right before it is carried out, and refused if it has become riskier.
- Replacing a cluster that may be alive requires typing its name, or `--replace-living-cluster`.
- With `--at`, a living cluster is stopped first (see `write_stop`).
- Locks need not go back with the data (see `locks/`).
- With `--as-of`, the source is the bucket as it was, and the live bucket is not trusted (see `as_of`).
- With `--from-copy`, the source is a copy of another site's bucket, and that site is fenced (see `sites/`).
- Nothing is deleted, except the snapshots that `--as-of` finds impossible.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from agent.cli.recover.confirmation import is_confirmed
from agent.cli.recover.locks.steps import LockReader, add_keep_arguments, keep_of
from agent.cli.recover.output import (
    say,
)
from agent.cli.recover.plan.access_changes import Replaced
from agent.cli.recover.plan.choice import Source, unmanaged_to_check
from agent.cli.recover.plan.report import Elsewhere, RecoveryReport
from agent.cli.recover.plan.source_checks import Access
from agent.cli.recover.procedure import recover
from agent.cli.recover.request import Operator, Request, Rewind
from agent.cli.recover.sites.arguments import add_copy_arguments, check_copy_arguments
from agent.cli.recover.write_stop import WriteStopper
from agent.cli.shared.backups import Backups, add_as_of_argument, backups_as_of
from agent.cli.shared.etcd_arguments import add_tls_arguments, check_tls_arguments, tls_files
from agent.cli.shared.operator_input import name_subject, prompt
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.snapshot_names import parse_name
from agent.cli.shared.whoami import whoami
from agent.cli.snapshot.point_argument import HELP, METAVAR, Selector, is_point, point_argument, selector_argument
from agent.model.aws.credentials import Expiring
from agent.model.bucket.sites import OLD_SITE
from agent.model.ids import InstanceId
from agent.model.observation import OPERATOR
from agent.settings.schema import AwsOptions

if TYPE_CHECKING:
    from agent.cli.recover.locks.databases import Databases
    from agent.cli.recover.sites.opening import TwoSites
    from agent.cli.recover.sites.restore import FromCopy
    from agent.cli.recover.sources import Sources
    from agent.cli.snapshot.point_replay import ReplayedPoint
    from agent.model.aws.fleet import Fleet
    from agent.model.bucket.log_archive import Point
    from agent.settings.schema import Settings
    from agent.summary.views import AgentAnswer
    from agent.wiring.clients import Wiring


DESCRIPTION = """\
The agents recover a cluster automatically once they can prove that it will never have a leader again. Without that
proof they wait, and `status` shows for which instances. Use this command to decide in their place. It shows what is
known, what it would do and what would be lost, and asks for confirmation.

--from survivor (the default if an instance reports data): name each instance that will never return with --exclude.
Name a kept volume in the same way. The agents then recover from the best disk, snapshot or log archive.

The other sources start the next generation. If the old one still runs, it stops when its agents read the new record.
  latest           the newest snapshot, without the later writes that the log archive or a disk has
  MANIFEST         the snapshot with this name or key (see `snapshot list`)
  TIME, REVISION   as --at; where the log archive does not reach a time, the newest snapshot before it
  PATH             a data directory or an entry of quarantine/, with its whole raft log; it is only read
  FILE             a file from `etcdctl snapshot save`, or a copy of member/snap/db
  s3://BUCKET/KEY  such a file in S3
  URL              the running member at this client URL; one without an agent is saved first, and then you stop it
  empty            no data

--at starts the next generation at a point in the past, which it replays from the log archive with this machine's etcd.
A living cluster first stops taking writes, and its last entry is archived, so another --at can reach what is undone.

--as-of reads the bucket as it was, after backups were deleted or forged. Alone, it takes the newest state of that
time, with the log archive. --at, or --from with a snapshot or a point, chooses an earlier state of it.

--from-copy restores another site's cluster here, from the copy of its bucket, and then FENCES that site. --as-of, --at
and --from choose an earlier state of the copy. With --planned, no write is lost. Run again, it only fences.
To restore again, or to fence an excluded site, it needs --give-up.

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
  etcd-asg-agent recover --as-of 2026-12-18T13:03:30Z --dry-run
  etcd-asg-agent recover --from-copy s3://acme-etcd-copy/etcd/prod --dry-run
  etcd-asg-agent recover --records

See docs/tasks/recovery.md for what each source can lose."""

NEEDED = (
    "snapshots.bump_revision", "snapshots.archive_interval", "etcd.quota_backend_bytes", "volumes.kept", "auth.user",
    "timing.report_max_age", "timing.leaderless_grace", "timing.head_interval", "timing.volume_wait",
)  # fmt: skip
"""The settings that a plan or a record depends on."""


@dataclass(frozen=True, slots=True)
class ThisMachine:
    """What the command takes from the settings, the disk and the programs of the machine that it runs on."""

    access: Access
    ask_agent: Callable[[str], AgentAnswer]  # at this address
    read_replaced: Callable[[RecoveryReport], Replaced | None]
    replay: Callable[[Point], AbstractContextManager[ReplayedPoint]]
    sources: Callable[[], AbstractContextManager[Sources]]
    databases: Callable[[], AbstractContextManager[Databases]]
    why_unreachable: Callable[[Fleet], str] = lambda _: ""
    elsewhere: Callable[[RecoveryReport, Source], Elsewhere | None] = lambda *_: None
    name_subject: Callable[[], None] = lambda: None
    announce: Callable[[Sequence[str]], None] = lambda _: None  # a new record, to the agents at these addresses
    expiring: Callable[[], Sequence[Expiring]] = tuple


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.epilog = EPILOG
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    add_settings_arguments(parser)
    source = parser.add_mutually_exclusive_group()
    source.add_argument(
        "--from",
        dest="source",
        metavar="SOURCE",
        help="survivor, latest, MANIFEST, a time, a revision, a path, a URL, empty",
    )
    source.add_argument("--at", type=point_argument, metavar=METAVAR, help=HELP)
    source.add_argument("--records", action="store_true", help="write lost or invalid records anew; stop nothing")
    add_as_of_argument(parser)
    parser.add_argument(
        "--exclude",
        action="append",
        default=[],
        metavar="INSTANCE",
        help="an instance or kept volume that will never serve again, the ID of a member without a name, "
        "`unmanaged` for all members without an agent, or `old-site`; repeatable",
    )
    add_keep_arguments(parser)
    parser.add_argument("--why", default="", metavar="TEXT", help="the reason, recorded in the bucket")
    parser.add_argument("--dry-run", action="store_true", help="show the report and the plan, and change nothing")
    parser.add_argument("--yes", action="store_true", help="skip confirmation, unless the cluster may be alive")
    parser.add_argument(
        "--replace-living-cluster", action="store_true", help="with --yes: proceed even if the cluster may be alive"
    )
    parser.add_argument("--json", action="store_true", help="print JSON")
    add_copy_arguments(parser)
    add_tls_arguments(parser, "--from URL, instead of the settings'")
    parser.set_defaults(command=partial(_recover, parser))


def _recover(parser: argparse.ArgumentParser, args: argparse.Namespace) -> int:
    from agent.cli.recover.locks.databases import databases_with
    from agent.cli.recover.replaced_cluster import AccountReader
    from agent.cli.recover.sites.opening import TwoSites
    from agent.cli.recover.source_option import source_or_point
    from agent.cli.recover.sources import sources_with
    from agent.cli.snapshot.point_replay import replay_with
    from agent.wiring.clients import Wiring
    from agent.wiring.status_client import announce_record, ask_for_view

    check_tls_arguments(parser, args)
    check_copy_arguments(parser, args)
    wanted = _wanted_in_backups(parser, args) if args.as_of or args.from_copy else None
    settings = load_settings(args, needs=NEEDED, as_of=None if args.from_copy else args.as_of)
    clients = Wiring(settings).require_discovery()
    backups = None if args.from_copy else backups_as_of(clients, args.as_of, wanted)
    try:
        if not (backups or args.from_copy) and args.source:
            args.source, args.at = source_or_point(clients, args.source)
    except argparse.ArgumentTypeError as error:
        parser.error(f"argument --from: {error}")
    database = settings.etcd.data_root / "data" / "member" / "snap" / "db"
    here = ThisMachine(
        access=access_of_the_agents(args, settings, on_an_instance=clients.me is not OPERATOR),
        ask_agent=partial(ask_for_view, settings, own_address=clients.me.private_ip),
        read_replaced=AccountReader(
            database, clients.etcd.snapshot, (backups.clients if backups else clients).store.inspect
        ),
        replay=partial(replay_with, clients),
        sources=lambda: sources_with(clients, tls_files(args)),
        databases=partial(databases_with, clients),
        why_unreachable=partial(_why_unreachable, clients),
        elsewhere=partial(_elsewhere, clients, accepts_loss=args.replace_living_cluster and settings.named is None),
        name_subject=partial(name_subject, settings),
        announce=partial(announce_record, settings, own_address=clients.me.private_ip),
        expiring=partial(_expiring, clients, args.old_profile if args.planned else ""),
    )
    asks = prompt if sys.stdin.isatty() else None
    if backups is None and not args.from_copy:
        return recover_with(args, clients, here, whoami(), asks)
    return recover_from_backups(backups, wanted, TwoSites(args, clients, NEEDED), here, whoami(), asks)


def _wanted_in_backups(parser: argparse.ArgumentParser, args: argparse.Namespace) -> Selector | None:
    """Return what `--at` or `--from` chooses in a copy or in the bucket as it was, or None for the newest state."""
    option = "--from-copy" if args.from_copy else "--as-of"
    if args.keep_locks or args.keep:
        save = "snapshot save --cluster URL" if args.from_copy else "snapshot save --as-of"
        parser.error(
            f"{option} keeps no present keys. To keep some, write a file with `{save}`, and name that with --from"
        )
    text = args.source
    if args.records or not (text in (None, "latest") or parse_name(text) or is_point(text)):
        parser.error(f"{option} reads backups: use it alone, with --at, or with --from and a snapshot")
    try:
        return args.at or (None if text is None else selector_argument(text))
    except argparse.ArgumentTypeError as error:
        parser.error(f"argument --from: {error}")


def recover_from_backups(
    past: Backups | None,
    wanted: Selector | None,
    sites: TwoSites,
    here: ThisMachine,
    who: str,
    asks: Callable[[str], str] | None,
) -> int:
    """Run `recover` with a source in the bucket as it was, or without `past` in a copy."""
    from agent.cli.recover.as_of import AsOf
    from agent.cli.recover.backup_states import chosen_in
    from agent.cli.recover.replaced_cluster import with_agents, with_reach
    from agent.cli.recover.sites.rerun import settle_again

    args, clients = sites.args, sites.clients
    request, operator = _request(args, here), _operator(args, here, who, asks)
    if past is None and (restored := sites.restored()) is not None:
        return settle_again(sites, restored, request, operator)
    with ExitStack() as scratch:
        other: AsOf | FromCopy
        if past is None:
            other = sites.source(wanted, operator.name, scratch)
        else:
            other = AsOf(past, chosen_in(past, wanted, is_exact=bool(args.at)), clients, scratch)
        request = replace(request, source=other.backups.name, other=other)
        read_report = partial(with_agents, partial(with_reach, other.read_report, here.why_unreachable), here.ask_agent)
        return recover(clients, clients.store, read_report, clients.can_bump_revisions, request, operator)


def _request(args: argparse.Namespace, here: ThisMachine) -> Request:
    exclude = tuple(InstanceId(each) for each in dict.fromkeys(args.exclude) if each != OLD_SITE)
    request = Request(args.source, exclude, args.why, dry_run=args.dry_run, as_json=args.json, access=here.access)
    request = replace(request, announce=here.announce)
    return replace(request, read_replaced=here.read_replaced, elsewhere=here.elsewhere, expiring=here.expiring)


def _operator(args: argparse.Namespace, here: ThisMachine, who: str, asks: Callable[[str], str] | None) -> Operator:
    return Operator(who, asks, args.yes, args.replace_living_cluster, here.name_subject)


def _expiring(clients: Wiring, old_profile: str) -> list[Expiring]:
    sessions = [clients.aws]
    if old_profile and old_profile != clients.settings.aws.profile:
        sessions.append(clients.session_elsewhere(AwsOptions(old_profile, clients.aws.region)))
    return [found for each in sessions if (found := each.expiring(clients.clock.sleep))]


def _why_unreachable(clients: Wiring, fleet: Fleet) -> str:
    from agent.cli.shared.reachability import run_it_there, why_unreachable
    from agent.cli.shared.remote_cluster import is_outside

    why = why_unreachable(clients, fleet) if is_outside(clients) else ""
    return why and f"{why}. {run_it_there(clients, 'To ask the members, run')}"


def _elsewhere(clients: Wiring, report: RecoveryReport, source: Source, *, accepts_loss: bool) -> Elsewhere | None:
    from agent.cli.shared.reachability import listens, run_it_there

    if report.own_fleet.find(clients.me.instance) is not None:
        return None
    urls = filter(None, unmanaged_to_check(report, source).values())
    refusing = frozenset(url for url in urls if listens(url, clients.settings) is False)
    return Elsewhere(run_it_there(clients), refusing, accepts_loss)


def recover_with(
    args: argparse.Namespace, clients: Wiring, here: ThisMachine, who: str, asks: Callable[[str], str] | None
) -> int:
    """Build the request from the arguments, and run `recover`."""
    from agent.cli.recover.reading import read_recovery_report
    from agent.cli.recover.records import recover_records
    from agent.cli.recover.replaced_cluster import with_agents, with_reach, with_rescues

    request, operator = _request(args, here), _operator(args, here, who, asks)
    exclude, keep = request.exclude, keep_of(args)
    confirmed = None if args.dry_run else partial(is_confirmed, operator=operator, cluster=clients.policy.cluster)
    write_records = partial(
        recover_records, clients, operator.name, args.why, confirmed, exclude, why_unreachable=here.why_unreachable
    )
    if args.records:
        return write_records({} if args.json else None)
    request = replace(request, write_records=write_records)
    read_report = partial(with_reach, partial(read_recovery_report, clients), here.why_unreachable)
    read_report = partial(with_agents, read_report, here.ask_agent)
    read_report = partial(with_rescues, read_report, here.ask_agent, exclude)
    with ExitStack() as scratch:
        parts = (clients.bucket, clients.chunks, clients.etcd, clients.clock, clients.policy)
        stopper = WriteStopper(*parts, operator.name, say)
        locks = LockReader(here.databases, scratch, keep, yes=args.yes)
        request = replace(request, stopper=stopper, read_locks=locks.read)
        if args.at is not None:
            replay = partial(scratch.enter_context, here.replay(args.at))
            request = replace(request, at=Rewind(replay, clients.etcd.count_keys))
        elif args.source is not None:
            request = replace(request, sources=scratch.enter_context(here.sources()))
        return recover(clients, clients.store, read_report, clients.can_bump_revisions, request, operator)


def access_of_the_agents(args: argparse.Namespace, settings: Settings, *, on_an_instance: bool) -> Access:
    """On an instance, a login from `--set` is only this command's. With `--from-copy` it is the old site's."""
    from agent.wiring.credentials import credentials_of

    is_own = on_an_instance or getattr(args, "from_copy", None)
    shared = [each for each in args.settings if not (is_own and each.startswith("auth."))]
    if shared != args.settings:  # only a second load shows the values that those flags replaced
        again = {key: value for key, value in vars(args).items() if key in ("config", "cluster", "profile", "region")}
        settings = load_settings(argparse.Namespace(**{**again, "settings": shared}))
    logs_in = bool(settings.auth.user) or settings.tls.mode in ("ca", "files")
    return Access(logs_in, settings.storage.kms_key_id, credentials_of(settings) if on_an_instance else None)
