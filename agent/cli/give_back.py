"""`etcd-asg-agent give-back`: writes the keys of one prefix from a snapshot back to the running cluster."""

from __future__ import annotations

import argparse
import signal
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import Any

from agent.cli.config import add_settings_arguments, load_settings
from agent.cli.etcd_arguments import add_tls_arguments, check_tls_arguments, is_client_url, tls_files
from agent.cli.give_back_preview import LEASE_CHOICES, choose
from agent.cli.give_back_target import find_target
from agent.cli.main import EXIT_INTERRUPTED
from agent.cli.open_snapshot import NAME_HELP, Snapshots, add_base64_argument, key_bytes, source_argument, starting_with
from agent.cli.operator_input import number_up_to
from agent.cli.progress import KEYS, print_above, progress
from agent.daemon.wiring import client_tls_files, login
from agent.etcd.key_client import KeyClient
from agent.keyspace.comparison import Choice, Comparison, Leases
from agent.keyspace.deletions import Deletions
from agent.keyspace.index import KeyIndex
from agent.keyspace.writing import Outcome, Writer
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.summary.wording import counted
from agent.system import signals
from agent.system.clock import SystemClock
from agent.system.quoting import abridged

DESCRIPTION = """\
Compares the keys of one prefix in a snapshot with the running cluster, shows what would change, asks, and writes.
It never deletes a key that only the cluster has, and leaves out any key that a client changes after the comparison.
Ctrl-C stops it after the current transaction, and another run with the same snapshot does the rest.

It reads the bucket, and needs etcd's client port with the login of [auth] or a certificate. Exit code 0 if it went
through all keys, even if it left some to other clients; 130 if it was stopped; otherwise 1."""

DEFAULT_RATE, MOST_RATE = 500, 100_000
LEASE_CHOICES_HELP = ". ".join(f"{each}: {text}" for each, text in LEASE_CHOICES.items())


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.formatter_class = argparse.RawDescriptionHelpFormatter

    parser.add_argument("--prefix", required=True, metavar="P", help="the keys that begin with this")
    parser.add_argument("--from", dest="source", required=True, type=source_argument, metavar="NAME", help=NAME_HELP)

    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--only-missing", action="store_true", help="write only keys that the cluster lacks (default)")
    mode.add_argument("--overwrite", action="store_true", help="also replace values that differ; they are lost")
    parser.add_argument(
        "--leases",
        choices=[each.value for each in Leases],
        help=f"for keys that had a lease (default: ask). {LEASE_CHOICES_HELP}",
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
    parser.set_defaults(command=partial(_give_back, parser))


def _endpoint(text: str) -> ClientUrl:
    if not is_client_url(text):
        raise argparse.ArgumentTypeError(f"expected a URL such as https://10.0.1.5:2379, got {text!r}")
    return ClientUrl(text.removesuffix("/"))


def _give_back(parser: argparse.ArgumentParser, args: argparse.Namespace) -> int:
    """Compare the snapshot with the cluster, and write the keys that the operator chooses."""
    check_tls_arguments(parser, args)
    prefix = key_bytes(args.prefix, args)
    settings = load_settings(args)
    snapshots = Snapshots(settings)
    with ExitStack() as stack:
        tls = tls_files(args) or client_tls_files(settings)
        etcd = stack.enter_context(closing(KeyClient(tls, login=login(settings))))
        find = partial(find_target, etcd, args.endpoint, prefix, settings, snapshots.bucket)
        find()  # fails before the download, which may take minutes
        index = stack.enter_context(snapshots.open(args.source, starting_with(prefix)))
        target = find()
        url, revision = target.endpoint, target.revision
        deletions = stack.enter_context(_watching(etcd, url, prefix, revision))
        with progress("comparing", 0, sys.stderr, unit=KEYS) as on_keys:
            comparison = Comparison(index, partial(etcd.get, url), on_keys)
        print(f"from {index}", f"  to cluster {target.cluster_id} at {url}, revision {revision}", sep="\n")
        choice = choose(comparison, target, args)
        if choice is None:
            return 0
        write, grant = partial(etcd.write, url), partial(etcd.grant_lease, url)
        writer = Writer(index, write, grant, deletions, revision, choice.leases)
        with _stop_on_signals() as stop:
            outcomes = writer.run(filter(choice.selects, comparison), args.rate, SystemClock(stop), stop.is_set)
            return _follow(outcomes, sum(map(choice.selects, comparison)), _how_to_repeat(index, choice))


@contextmanager
def _watching(etcd: KeyClient, endpoint: ClientUrl, prefix: bytes, after: int) -> Iterator[Deletions]:
    with ExitStack() as after_the_watch, etcd.watch(endpoint, prefix, after) as events:
        deletions = after_the_watch.enter_context(closing(Deletions(events)))
        deletions.require_watch()
        yield deletions


@contextmanager
def _stop_on_signals() -> Iterator[threading.Event]:
    """Provide an event that Ctrl-C, SIGTERM and a closed terminal set, so that the current batch can be settled."""
    stop = threading.Event()
    caught = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    before: dict[signal.Signals, Any] = {
        each: signal.signal(each, signals.setting(stop)) for each in caught if signal.getsignal(each) != signal.SIG_IGN
    }
    try:
        yield stop
    finally:
        for each, handler in before.items():
            signal.signal(each, handler)


def _how_to_repeat(index: KeyIndex, choice: Choice) -> str:
    """`latest` may by then be a snapshot that lacks the keys."""
    loses = "; --overwrite then also replaces what clients have written since" if choice.overwrite else ""
    return f"to do the rest, run it again with --from {index.name}@{index.revision}{loses}"


def _follow(outcomes: Iterator[tuple[bytes, Outcome]], total: int, repeat: str) -> int:
    """Run the writes with a progress bar, name each key that is not written, and return the exit code."""
    counts = Counter[Outcome]()
    try:
        with progress("writing", total, sys.stderr, unit=KEYS) as on_keys:
            for done, (key, outcome) in enumerate(outcomes, start=1):
                counts[outcome] += 1
                if outcome is not Outcome.WRITTEN:
                    print_above(f"  {abridged(key)}  {outcome}")
                on_keys(done)
    except CallError as trouble:
        raise Unavailable(UnknownReason.FAILED, f"{trouble}. Once that is fixed: {repeat}") from trouble
    finally:
        others = (f"; {counts[each]:,} {each}" for each in Outcome if each is not Outcome.WRITTEN and counts[each])
        print(f"{counts[Outcome.WRITTEN]:,} of {counted(total, 'key')} written{''.join(others)}.", flush=True)
    if counts.total() < total:
        print(f"Stopped: {repeat}.")
        return EXIT_INTERRUPTED
    if counts[Outcome.TOO_LARGE]:
        raise Refused("some keys exceed etcd's max-request-bytes: raise it, or write them from `snapshot get --raw`")
    return 0
