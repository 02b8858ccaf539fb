"""`etcd-asg-agent give-back`: writes keys from a snapshot or the log archive back to the running cluster.

Unlike `recover`, it stops nothing and leaves all other keys alone. Clients go on writing meanwhile, so the hard part is
never to overwrite or revive what a client changes during the run. `_give_back` has the steps. `writer.py` has the rules
that protect the clients' changes.

The *source* is the earlier state whose keys are given back. The operator names it with `--from` or `--at`, or the
command searches for it (`--namespace`). It is read from a *copy*: a temporary database on this machine, which is a
downloaded snapshot or the result of a replay. A copy has a history, so the source is a copy at one of its revisions.
"""

import argparse
import os
import re
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import datetime
from functools import partial

from agent.cli.give_back.candidates import Allowance
from agent.cli.give_back.comparison import Choice, Comparison, Leases
from agent.cli.give_back.deletions import Deletions
from agent.cli.give_back.key_client import KeyClient
from agent.cli.give_back.kubernetes import ROOT, Namespace
from agent.cli.give_back.listing import archived_at, list_deletions
from agent.cli.give_back.members import Members
from agent.cli.give_back.namespace import Plan, current_namespace
from agent.cli.give_back.newer_state import Newer
from agent.cli.give_back.newer_warning import NewerCheck, Selection
from agent.cli.give_back.order import Order
from agent.cli.give_back.preview import LEASE_CHOICES, choose
from agent.cli.give_back.search import Found, Wanted, from_named, last_deleted
from agent.cli.give_back.source import Past
from agent.cli.give_back.target import find_target
from agent.cli.give_back.unsearched import Period
from agent.cli.give_back.writer import Outcome, Writer
from agent.cli.keys.download import NamedSnapshot, add_base64_argument, key_bytes
from agent.cli.keys.index import Entry, KeyIndex
from agent.cli.past import states
from agent.cli.past.point_argument import (
    HELP,
    HISTORY_HELP,
    METAVAR,
    SELECTOR_METAVAR,
    point_argument,
    selector_argument,
)
from agent.cli.past.states import Copy
from agent.cli.shared import console
from agent.cli.shared.etcd_arguments import add_tls_arguments, check_tls_arguments, is_client_url, tls_files
from agent.cli.shared.exit_codes import EXIT_INTERRUPTED
from agent.cli.shared.operator_input import number_up_to
from agent.cli.shared.progress import KEYS, print_above, progress
from agent.cli.shared.reachability import require_members
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings, same_cluster
from agent.cli.shared.times import EXAMPLES
from agent.model.bucket.log_archive import AtTime, Point
from agent.model.commands import PROGRAM, command_line
from agent.model.faults import CallError, NothingChanged, Refused, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.model.units import counted, timestamp
from agent.system import signals
from agent.system.clock import SystemClock
from agent.system.quoting import abridged, quoted
from agent.wiring.clients import Wiring
from agent.wiring.credentials import login

DESCRIPTION = """\
Compares the keys of an earlier state with the running cluster, shows what would
change, asks, and writes. It never deletes a key that only the cluster has, and
leaves out any key that a client changes after the comparison. Ctrl-C stops it
after the current transaction, and another run with the same source does the
rest. If its member fails, it goes on through another one of the same cluster.

With --prefix alone, it lists the recent deletions that the backups show, each
with the command that undoes it.

With --namespace, it finds the moment before the deletion of that Kubernetes
namespace began, and gives back its objects, owners first. If the namespace is
active in the state that --from or --at names, it uses that state instead.

Each search is bounded. It names the times that it has not searched, and the
command with --since that searches them.

It reads the bucket, and needs etcd's client port with the login of [auth] or a
certificate. The log archive also needs etcd on this machine. Exit code 0 if it
knows the outcome for all keys, even if it left some to other clients; 130 if it
was stopped; otherwise 1."""

# In keys a second.
DEFAULT_RATE = 500
MOST_RATE = 100_000

LEASE_CHOICES_HELP = ". ".join(f"{choice}: {text}" for choice, text in LEASE_CHOICES.items())


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION

    # Which keys, and from which state.
    parser.add_argument(
        "--prefix",
        action="append",
        default=[],
        metavar="P",
        help="the keys that begin with this; repeatable. With --namespace: --etcd-prefix, if it is not /registry",
    )
    parser.add_argument(
        "--namespace", type=_namespace_name, metavar="NAME", help="the objects of this Kubernetes namespace"
    )
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--from", dest="source", type=selector_argument, metavar=SELECTOR_METAVAR, help=HISTORY_HELP)
    source.add_argument("--at", type=point_argument, metavar=METAVAR, help=HELP)
    parser.add_argument(
        "--since", type=_time, metavar="TIME", help="search all backups back to this time, however long"
    )
    parser.add_argument(
        "--until", type=_time, metavar="TIME", help="with --prefix and --since: and only up to this time"
    )

    # What is written. `--only-missing` only names the default, so no code reads it.
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--only-missing", action="store_true", help="write only keys that the cluster lacks (default)")
    mode.add_argument("--overwrite", action="store_true", help="also replace values that differ; they are lost")
    parser.add_argument(
        "--leases",
        choices=[lease.value for lease in Leases],
        help=f"for keys that had a lease (default: ask; with --namespace: skip). {LEASE_CHOICES_HELP}",
    )
    parser.add_argument(
        "--rate",
        type=number_up_to(MOST_RATE),
        default=DEFAULT_RATE,
        metavar="N",
        help="keys a second at most; each 8 KiB of a large one counts as a key (default: %(default)s)",
    )

    parser.add_argument(
        "--dry-run", action="store_true", help="list every key that would be written, and write nothing"
    )
    parser.add_argument("--yes", action="store_true", help="do not ask")

    # Where it is written.
    parser.add_argument(
        "--endpoint",
        action="append",
        default=[],
        type=_endpoint,
        metavar="URL",
        help="etcd's client URL; repeatable (default: the members, found through EC2)",
    )
    add_tls_arguments(parser, "etcd (default: as in [tls])")
    add_base64_argument(parser)
    add_settings_arguments(parser)

    # `elapsed` is the clock for the time limit of `NewerCheck`. It is among the arguments so that tests can replace it.
    parser.set_defaults(command=partial(_give_back, parser), elapsed=SystemClock().elapsed)
    console.add_recorded_json(parser)


def _endpoint(text: str) -> ClientUrl:
    if not is_client_url(text):
        raise argparse.ArgumentTypeError(f"expected a URL such as https://10.0.1.5:2379, got {text!r}")
    return ClientUrl(text.removesuffix("/"))


def _time(text: str) -> datetime:
    point = point_argument(text)
    if not isinstance(point, AtTime):
        raise argparse.ArgumentTypeError(f"expected a time such as {EXAMPLES}, got a revision")
    return point.time


def _namespace_name(text: str) -> bytes:
    if not re.fullmatch(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?", text):
        raise argparse.ArgumentTypeError(f"expected a name of lower-case letters, digits and hyphens, got {text!r}")
    return text.encode()


def _selection(parser: argparse.ArgumentParser, args: argparse.Namespace) -> Selection:
    """Return the keys that `--prefix` and `--namespace` name."""
    named = {key_bytes(text, args) for text in args.prefix}
    if args.namespace is None:
        if not named:
            parser.error("pass --prefix P to list the recent deletions below it, or pass --namespace")
        # Without a source the command only lists deletions, and exits with 0. A script that passes `--yes` or
        # `--dry-run` would mistake that for a successful restore or rehearsal.
        if (args.yes or args.dry_run) and args.source is None and args.at is None:
            parser.error("--yes and --dry-run need --from or --at. Leave them out to list the recent deletions")
        # A prefix below another one adds no key, and is dropped.
        return Selection(sorted(prefix for prefix in named if not prefix.startswith(tuple(named - {prefix}))))
    if len(named) > 1:
        parser.error("with --namespace, --prefix is the API server's --etcd-prefix: pass only one")

    # The root gets exactly one slash at each end: "registry" and "/registry//" both become "/registry/".
    levels = filter(None, next(iter(named), ROOT).split(b"/"))
    root = b"/".join([b"", *levels, b""])
    return Selection([root], Namespace(args.namespace, root))


def _period(parser: argparse.ArgumentParser, args: argparse.Namespace) -> Period | None:
    """Return the period that `--since` and `--until` name, or None without them."""
    if args.until is not None and args.namespace is not None:
        parser.error("--until is for the list of deletions. To search for a namespace back from a time, pass --at")
    if args.until is not None and (args.since is None or args.since > args.until):
        parser.error("--until needs --since with an earlier time, as in --since 26h --until 24h")
    if args.since is None:
        return None
    if args.namespace is None and (args.source is not None or args.at is not None):
        parser.error("--since lists deletions, and --from or --at gives keys back: leave one of them out")
    return Period(args.since, args.until)


def _give_back(parser: argparse.ArgumentParser, args: argparse.Namespace) -> int:
    """Compare an earlier state with the cluster, and write the keys that the operator chooses."""
    check_tls_arguments(parser, args)
    selection = _selection(parser, args)
    period = _period(parser, args)
    command = partial(_command, args)
    settings = load_settings(args, needs=("etcd.quota_backend_bytes",))  # to check that the keys fit into the database
    clients = Wiring(settings, reads_once=True)

    # Without a source, the command only lists the deletions that could be undone.
    if selection.namespace is None and args.source is None and args.at is None:
        list_deletions(Past(clients), selection.prefixes, command, period, Allowance())
        return 0

    # Fail early if this machine cannot reach the members. That test does not log in, because the operator's own etcd
    # user need not be an administrator.
    if not args.endpoint:
        require_members(clients, "`give-back`", logs_in=False)

    # `past` opens earlier states from the bucket. `source` is a snapshot, a point to which the log archive
    # is replayed (`Point`), or None if the state of a namespace is to be searched for.
    past = Past(clients)
    source = args.at if args.source is None else states.choose(clients, args.source)
    with ExitStack() as stack:
        # 1. Find a member that serves. This comes first, so that a failure costs no download. A member is tested by a
        # read below a selected prefix, because the user's role may allow no other read.
        tls = tls_files(args) or clients.client_tls
        etcd = stack.enter_context(closing(KeyClient(tls, login=login(settings))))
        target = find_target(etcd, args.endpoint, selection.prefixes[0], clients)
        members = target.members  # reads and writes the running cluster, and changes the member if that fails

        # 2. Open the source, and index its selected keys. If it is the very state that the operator has named, and not
        # the result of a search, warn if the bucket has newer values of those keys. `notes` are shown in step 5.
        found = stack.enter_context(_source(past, selection, source, period, members, args))
        index = stack.enter_context(found.copy.index(found.revision, selection.has))
        notes = found.notes + _without_keys(index, selection)
        with_leases = args.leases not in (None, Leases.SKIP)  # for the warning and for a namespace; step 5 may yet ask
        if found.is_as_named:
            newer = Newer(members.get, overwrite=args.overwrite, with_leases=with_leases)
            is_latest = args.source == NamedSnapshot("latest")
            with closing(newer):
                notes += NewerCheck(past, found.copy, index, selection, command, args.elapsed, is_latest).run(newer)

        # 3. Watch for deletions before the comparison begins. A key that a client deletes from now on must stay
        # deleted. `serving` also brings `members.revision` up to date, so the watch begins at the present revision.
        url = members.serving()
        revision = members.revision
        deletions = stack.enter_context(closing(Deletions(members, selection.prefixes, revision)))
        deletions.follow()

        # 4. The objects of a namespace are written in an order that Kubernetes accepts, and some are left out.
        # `entries` yields the keys in that order, and `family` says which of them belong into one transaction. For
        # plain prefixes all three variables stay None: all keys are then compared, and no key depends on another.
        plan = entries = family = None
        if selection.namespace is not None:
            plan = Plan(selection.namespace, index, members.get, members.below, args.overwrite, with_leases)
            order = stack.enter_context(closing(plan.order()))
            entries = partial(_entries_in_order, index, order)
            family = order.family
            notes += plan.notes

        # 5. Compare with the cluster, show the result, and ask.
        with progress("comparing", 0, unit=KEYS) as on_keys:
            comparison = Comparison(index, members.get, on_keys, entries)
        console.say(f"from {found.copy.describe(index.revision)}")
        console.say(f"  to cluster {etcd.cluster_id} at {url}, revision {revision}")
        console.record(source_revision=index.revision, cluster_id=str(etcd.cluster_id), written=0)
        choice = choose(comparison, target, args, notes, settings, plan)
        if choice is None:  # a dry run, or there is nothing to write; a refusal at the prompt raises
            return 0

        # 6. Write. Ctrl-C only sets `members.stop`, so that the outcome of the current batch is still found out.
        origin = _origin(past, found.copy, index.revision)
        writer = Writer(index, members, deletions, compared_at=revision, leases=choice.leases, family=family)
        with signals.set_by_signals(members.stop):
            outcomes = writer.run(filter(choice.selects, comparison), args.rate, members.clock, members.stop.is_set)
            repeat = _how_to_repeat(found.copy.option(index.revision), choice)
            return _write_and_report(outcomes, sum(map(choice.selects, comparison)), repeat, members.stop, origin)


@contextmanager
def _source(
    past: Past,
    selection: Selection,
    source: NamedSnapshot | Point | None,
    period: Period | None,
    members: Members,
    args: argparse.Namespace,
) -> Iterator[Found]:
    """Provide the state to give back: the named one or, for a namespace, the one that the search finds."""
    if selection.namespace is None:
        assert source is not None  # without a namespace or a source, `_give_back` only lists deletions
        with past.named(source) as (copy, revision):
            yield Found(copy, revision, is_as_named=True, notes=[])
        return

    current = current_namespace(selection.namespace, members.get)  # refuses while it is Terminating
    wanted = Wanted(selection.namespace, partial(_command, args), period, Allowance())
    if source is not None:
        search = from_named(past, wanted, source)
    else:
        search = last_deleted(past, wanted, current.create_revision if current else None)

    with search as found:
        # The search warns of what it could not read or has skipped, but with `--yes` no operator reads that in time.
        if args.yes and not args.dry_run:
            _require_certainty(found, may_be_abandoned=source is None and past.may_be_abandoned(found.copy.generation))
        yield found


def _require_certainty(found: Found, *, may_be_abandoned: bool) -> None:
    """Raise Refused if the state that a search has found may not be the last one of that namespace."""
    assert found.revision is not None  # a search names the revision that it has found
    state = found.copy.describe(found.revision)
    if may_be_abandoned:
        why = f"the cluster may have abandoned {state}: see the warning above"
    elif found.skipped is not None:
        console.say(*found.notes)
        why = f"a later namespace than that in {state} may have existed: see above what was not searched"
    else:
        return
    raise NothingChanged(f"{why}. If you want that state, pass {found.copy.option(found.revision)}")


def _entries_in_order(index: KeyIndex, order: Order) -> Iterator[Entry]:
    return index.these(order.keys())


def _without_keys(index: KeyIndex, selection: Selection) -> list[str]:
    """Return a warning for each prefix without a key, which may be mistyped."""
    empty = [
        prefix for prefix in selection.prefixes if not any(entry.key.startswith(prefix) for entry in index.existing())
    ]
    return [f"warning: the source has no key with the prefix {abridged(prefix)}." for prefix in empty]


def _command(args: argparse.Namespace, source: str) -> str:
    """Return a command line to suggest: the same keys, target and settings, from another source.

    `source` is the whole option, such as "--at 812". `--yes` is left out, so the suggested command asks first.
    """
    single = {name: getattr(args, name) for name in ("namespace", "leases", "cacert", "cert", "key")}
    given = [(name, value) for name, value in single.items() if value is not None]
    given += [(name, value) for name in ("prefix", "endpoint") for value in getattr(args, name)]
    words = [f"--{name}={quoted(os.fsencode(value))}" for name, value in given]
    flags = [flag for flag, is_given in (("--base64", args.base64), ("--overwrite", args.overwrite)) if is_given]
    return " ".join([command_line(PROGRAM, "give-back", options=same_cluster(args)), *words, *flags, source])


def _origin(past: Past, copy: Copy, revision: int) -> str:
    """Describe the source for `history`, with the time at which the keys were lost if the log archive knows it."""
    next_write_at = None
    with suppress(CallError):  # the time is not worth a failure
        # After a rollback, the log archive's revisions stand for other writes than those that followed this state.
        is_undone = any(listed.undone for listed in past.snapshots.listed if listed.name == copy.base.name)
        if not is_undone and not copy.is_before_rollback:
            next_write_at = archived_at(past.chunks, copy, revision + 1)

    # The searches give the state just before the deletion. An operator may name an earlier one.
    when = "" if next_write_at is None else f"; they were lost at about {timestamp(next_write_at)}, or later"
    return copy.describe(revision) + when


def _how_to_repeat(source: str, choice: Choice) -> str:
    loses = "; --overwrite then also replaces what clients have written since" if choice.overwrite else ""
    return f"to do the rest, run it again with {source}{loses}"


def _write_and_report(
    outcomes: Iterator[tuple[bytes, Outcome]], total: int, repeat: str, stop: threading.Event, origin: str
) -> int:
    """Run the writes with a progress bar, and name each key that is not written.

    Return 0, or `EXIT_INTERRUPTED` if Ctrl-C left keys untried. Raise a CallError if the writes failed, or if a key's
    outcome is unknown, or a key is too large. A key that was left out because a client changed it is no failure.

    `outcomes` writes as it is iterated. `repeat` says how to go on after a stop, and `origin` describes the source.
    """
    counts = Counter[Outcome]()
    try:
        with progress("writing", total, unit=KEYS) as on_keys:
            for done, (key, outcome) in enumerate(outcomes, start=1):
                counts[outcome] += 1
                if outcome is not Outcome.WRITTEN:
                    print_above(f"  {abridged(key)}  {outcome}")
                on_keys(done)
    except CallError as trouble:
        # Ctrl-C also ends the search for a serving member, with an error. That is reported as a stop, below.
        if not stop.is_set():
            raise Unavailable(UnknownReason.FAILED, f"{trouble}. Once that is fixed: {repeat}") from trouble
        console.say(str(trouble))
    finally:  # the totals are printed after a failure too
        _record(counts, total, origin)
        not_written = [kind for kind in Outcome if kind is not Outcome.WRITTEN]
        left_out = {kind.name.lower(): counts[kind] for kind in not_written}
        console.record(written=counts[Outcome.WRITTEN], not_written=left_out)
        others = (f"; {counts[kind]:,} {kind}" for kind in not_written if counts[kind])
        console.say(f"{counts[Outcome.WRITTEN]:,} of {counted(total, 'key')} written{''.join(others)}.")
    if counts.total() < total:
        console.say(f"Stopped: {repeat}.")
        return EXIT_INTERRUPTED
    if counts[Outcome.UNKNOWN]:
        what = "a write got no reply. Check the unknown keys: each may be missing, or back although a client deleted it"
        raise Unavailable(UnknownReason.FAILED, f"{what}. Delete such a key yourself; {repeat}")
    if counts[Outcome.TOO_LARGE]:
        raise Refused("some keys exceed etcd's max-request-bytes: raise it, or write them from `snapshot get --raw`")

    return 0


def _record(counts: Counter[Outcome], total: int, origin: str) -> None:
    """Note the change for `history`. Its readers may have no access to keys, so no prefix or namespace is named."""
    written = counts[Outcome.WRITTEN]
    unknown = counts[Outcome.UNKNOWN]
    if written or unknown:
        perhaps = f", and perhaps {unknown:,} more," if unknown else ""
        changed("give-back", f"`give-back` wrote {written:,} of {counted(total, 'key')} back{perhaps} from {origin}")
