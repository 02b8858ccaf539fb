"""`etcd-asg-agent recover`: manual recovery, for when the agents cannot prove that the cluster is lost.

The command either excludes instances, so that the agents can finish their proof, or itself writes the record of the
next generation. This module has the flags, and finds the source that they name. `procedure.recover` has the steps,
which are the same for every source. `--records` restores nothing, and has steps of its own (`records`).

The safeguards:

- The plan is made again from fresh facts before it is carried out, and refused if its loss or risk has grown.
- Replacing a cluster that may be alive requires typing its name, or `--replace-living-cluster`.
- If a quorum answers, its writes are stopped first (`write_stop`). `plan.stop` has the one exception.
- By default, locks and etcd's accounts stay as they are while all other data goes back (`keeping/`).
- Nothing is deleted, except that `--as-of` deletes snapshots that must be forged.
"""

import argparse
import textwrap
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

from agent.cli.past.point_argument import HELP, METAVAR, Selector, is_point, point_argument, selector_argument
from agent.cli.recover.keeping.accounts import add_accounts_arguments
from agent.cli.recover.keeping.locks import add_keep_arguments
from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.request import Operator, Request
from agent.cli.recover.sites.arguments import add_copy_arguments, check_copy_arguments
from agent.cli.recover.source_option import KINDS, open_old_versions, open_source, source_or_point
from agent.cli.shared import console
from agent.cli.shared.backups import Backups, add_as_of_argument, backups_as_of, require_newest_state
from agent.cli.shared.etcd_arguments import add_tls_arguments, check_tls_arguments
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.snapshot_names import parse_name
from agent.cli.shared.whoami import caller
from agent.model.bucket.sites import OLD_SITE
from agent.model.faults import Refused
from agent.model.ids import InstanceId
from agent.system.signals import interrupted_by_signals
lazy from agent.cli.recover.backup_states import chosen_in
lazy from agent.cli.recover.machine import ThisMachine
lazy from agent.cli.recover.procedure import recover
lazy from agent.cli.recover.records import recover_records
lazy from agent.cli.recover.sites.opening import TwoSites
lazy from agent.cli.recover.sites.rerun import settle_again
lazy from agent.wiring.clients import Wiring

SOURCES_HELP = "\n".join(
    textwrap.fill(text, 80, initial_indent=f"  {name:<17}", subsequent_indent=" " * 19)
    for kind in KINDS
    for name, text in kind.help.items()
)

DESCRIPTION = """\
Recovers the cluster when the agents cannot, or takes it back to older data. It
shows what would be lost, and asks. Add --dry-run to see only the plan.

common situations:
  recover --dry-run             no quorum: see what the agents wait for
  recover --exclude i-0abc123   they wait for an instance that is gone
  recover --at 10m              undo all writes of the last 10 minutes
  recover --from latest         go back to the newest snapshot
  recover --from ./backup.db    restore a backup file or a data directory
  recover --from empty          start again without any data
  recover --records             the bucket was emptied, but disks have data
  recover --as-of 2h            backups were deleted within the last 2 hours
  recover --from-copy s3://acme-etcd-copy/etcd/prod
                                the region is lost: restore its bucket copy here

To undo a deletion and keep all other writes, use `give-back` instead."""

EPILOG = f"""\
sources for --from:
  survivor         the best disk, snapshot or log archive; the default if an
                   instance reports data
{SOURCES_HELP}
  TIME, REVISION   as --at; where the log archive does not reach a time, the
                   newest snapshot before it

--at and every source but `survivor` REPLACE a cluster that still runs. With
older locks, Patroni's former primary would promote itself. So if the source is
this cluster's own past, the locks stay as they are now, also with --yes.
If authentication is on, so do etcd's users, roles and passwords.

See docs/tasks/recovery.md for a lost quorum, docs/tasks/restore.md for what
each source can lose, and docs/tasks/second-site.md for --from-copy."""

NEEDED_SETTINGS = (
    "snapshots.bump_revision", "snapshots.archive_interval", "etcd.quota_backend_bytes", "volumes.kept", "auth.user",
    "timing.report_max_age", "timing.leaderless_grace", "timing.head_interval", "timing.volume_wait",
)  # fmt: skip
"""The settings that a plan or a record depends on.

With `--cluster`, the agents must have published each of them. This version's default may not be the cluster's value.
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s [-h] [OPTIONS]"
    parser.description = DESCRIPTION
    parser.epilog = EPILOG
    add_settings_arguments(parser)

    # Which data to restore.
    source = parser.add_mutually_exclusive_group()
    source.add_argument(
        "--from",
        dest="source",
        metavar="SOURCE",
        help="survivor, latest, MANIFEST, a time, a revision, a path, a URL, empty",
    )
    source.add_argument("--at", type=point_argument, metavar=METAVAR, help=HELP)
    source.add_argument("--records", action="store_true", help="write lost or invalid records again; stop nothing")
    add_as_of_argument(parser)

    # What to give up, and what to keep.
    parser.add_argument(
        "--exclude",
        action="append",
        default=[],
        metavar="INSTANCE",
        help="an instance or kept volume that will never serve again, the ID of a member without a name, "
        "`unmanaged` for all members without an agent, or `old-site`; repeatable",
    )
    add_keep_arguments(parser)
    add_accounts_arguments(parser)

    # The confirmation and the output.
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
    """Check the arguments, build the clients, and run the command. Return the exit code."""
    check_tls_arguments(parser, args)
    check_copy_arguments(parser, args)
    wanted = _wanted_in_backups(parser, args) if args.as_of or args.from_copy else None

    # `past` is the cluster's own bucket at the time of `--as-of`, or None. The published settings are read as of that
    # time too, because later ones may be forged.
    # With `--from-copy`, that time applies to the copy instead, and this site's own bucket is read as it is now.
    settings = load_settings(args, needs=NEEDED_SETTINGS, as_of=None if args.from_copy else args.as_of)
    clients = Wiring(settings).require_discovery()
    past = None if args.from_copy else backups_as_of(clients, args.as_of, wanted)
    require_newest_state(past, args.as_of, wanted)

    # `--from` also takes a time or a revision. That becomes either a snapshot's name, or a point as if from `--at`.
    # With `--as-of` or `--from-copy`, it is left in `wanted`, to be looked up in those backups.
    try:
        if not (past or args.from_copy) and args.source:
            args.source, args.at = source_or_point(clients, args.source)
    except argparse.ArgumentTypeError as error:
        parser.error(f"argument --from: {error}")

    request = request_of(args, caller(clients), console.ask if console.can_ask() else None)
    with interrupted_by_signals(), ExitStack() as cleanup:
        here = ThisMachine(args, clients, cleanup)
        sites = TwoSites(args, clients, NEEDED_SETTINGS) if args.from_copy else None
        return recover_with(here, request, past, sites, wanted)


def _wanted_in_backups(parser: argparse.ArgumentParser, args: argparse.Namespace) -> Selector | None:
    """Return what `--at` or `--from` chooses in a copy or in the bucket as it was, or None for the newest state."""
    option = "--from-copy" if args.from_copy else "--as-of"

    # These backups have only snapshots and a log archive. So `--from` cannot name a path, a URL, `survivor` or `empty`.
    text = args.source
    if args.records or not (text in (None, "latest") or parse_name(text) or is_point(text)):
        parser.error(f"{option} reads backups: use it alone, with --at, or with --from and a snapshot")
    try:
        return args.at or (None if text is None else selector_argument(text))
    except argparse.ArgumentTypeError as error:
        parser.error(f"argument --from: {error}")


def request_of(args: argparse.Namespace, who: str, prompt: Callable[[str], str] | None) -> Request:
    """Return the options that all kinds of recovery share. Those about two sites stay in `args`, for `TwoSites`.

    `who` is the operator's name. `prompt` asks the operator a question, and is None without a terminal.
    """
    operator = Operator(who, prompt, args.yes, args.replace_living_cluster)
    # `old-site` names no instance: `TwoSites.old_bucket` handles it.
    exclude = tuple(InstanceId(name) for name in dict.fromkeys(args.exclude) if name != OLD_SITE)
    request = Request(
        operator=operator,
        source=args.source,
        at=args.at,
        has_other_backups=bool(args.as_of or args.from_copy),
        exclude=exclude,
        locks=args.locks,
        accounts=args.accounts,
        prefixes=tuple(dict.fromkeys(args.keep)),
        as_of=args.as_of is not None,
        why=args.why,
        dry_run=args.dry_run,
        as_json=args.json,
    )
    _require_data_to_keep_in(request)
    return request


def _require_data_to_keep_in(request: Request) -> None:
    """Raise Refused if a flag asks to keep something, and the command has no data to merge it into."""
    # A survivor, which is also the default, has the newest data. An empty source has no database to merge keys into.
    if request.keep and (request.leaves_it_to_the_agents or request.source == "empty"):
        raise Refused("--keep-locks and --keep need older data: name it with --at, or with --from and a backup")
    if request.accounts is KeepChoice.KEEP and request.leaves_it_to_the_agents:
        raise Refused("--keep-accounts needs other data: name it with --at or --from")


def recover_with(
    here: ThisMachine, request: Request, past: Backups | None, sites: TwoSites | None, wanted: Selector | None = None
) -> int:
    """Choose how the source is opened, and run the command. Return the exit code.

    `past` is set for `--as-of` alone, and `sites` for `--from-copy`, so never both. `wanted` is the snapshot or the
    point to restore from either of them, or None for their newest state.
    """
    if here.args.records:
        return recover_records(here, request, more_json={})
    if past is not None:
        chosen = chosen_in(past, wanted, is_exact=bool(request.at))
        return recover(here, request, partial(open_old_versions, here, past, chosen), past)
    if sites is None:
        return recover(here, request, partial(open_source, here, request))

    # If an earlier run has restored this copy here, a repeat must not replace that data. `settle_again` then only does
    # what is left to do about the old site, such as fencing it.
    if (restored := sites.restored()) is not None:
        return settle_again(sites, restored, here, request)

    return recover(here, request, lambda _: sites.open(request, wanted, here.cleanup))
