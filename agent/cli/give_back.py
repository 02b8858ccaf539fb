"""`etcd-asg-agent give-back`: writes the keys of one prefix from a snapshot back to the running cluster."""

from __future__ import annotations

import argparse
import signal
import sys
import threading
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Any

from agent.cli.config import add_settings_arguments, load_settings
from agent.cli.etcd_arguments import add_tls_arguments, check_tls_arguments, is_client_url, tls_files
from agent.cli.give_back_target import Target, find_target
from agent.cli.main import EXIT_INTERRUPTED
from agent.cli.open_snapshot import NAME_HELP, Snapshots, add_base64_argument, key_bytes, source_argument, starting_with
from agent.cli.operator_input import confirm, number_up_to, prompt
from agent.cli.progress import KEYS, print_above, progress
from agent.daemon.wiring import client_tls_files, login
from agent.etcd.key_client import KeyClient
from agent.keyspace.comparison import Choice, Compared, Comparison, Leases, State
from agent.keyspace.deletions import Deletions
from agent.keyspace.index import KeyIndex
from agent.keyspace.writing import Outcome, Writer
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.summary.wording import counted, size
from agent.system.clock import SystemClock
from agent.system.quoting import abridged
from agent.system.terminal import one_line

DESCRIPTION = """\
Compares the keys of one prefix in a snapshot with the running cluster, shows what would change, asks, and writes.
It never deletes a key that only the cluster has, and leaves out any key that a client changes after the comparison.
Ctrl-C stops it after the current transaction, and another run with the same snapshot does the rest.

It reads the bucket, and needs etcd's client port with the login of [auth] or a certificate. Exit code 0 if it went
through all keys, even if it left some to other clients; otherwise 1."""

LEASE_CHOICES = {
    Leases.SKIP: "leave them out; right for locks and sessions, which their clients write again",
    Leases.KEEP: "attach them to their old lease, and leave them out if it has ended",
    Leases.RENEW: "attach them to a new lease of the same length; no client keeps it alive, so they expire",
    Leases.DROP: "write them without a lease; they never expire",
}

KUBERNETES = """\
warning: Kubernetes owns these keys. Its API server checks none of these writes, and its caches and those of its
controllers may not match them. Restart the API servers, controller managers and schedulers afterwards. Objects whose
owner is missing are deleted again. If you can, apply the objects with kubectl instead."""

SHOWN = 20
"""The most keys in a list, except with --dry-run."""
DEFAULT_RATE, MOST_RATE = 500, 100_000


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    add = parser.add_argument
    add("--prefix", required=True, metavar="P", help="the keys that begin with this")
    add("--from", dest="source", required=True, type=source_argument, metavar="NAME", help=NAME_HELP)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--only-missing", action="store_true", help="write only keys that the cluster lacks (default)")
    mode.add_argument("--overwrite", action="store_true", help="also replace values that differ; they are lost")
    choices = ". ".join(f"{each}: {text}" for each, text in LEASE_CHOICES.items())
    add(
        "--leases", choices=[each.value for each in Leases], help=f"for keys that had a lease (default: ask). {choices}"
    )
    rate = "keys a second at most; each 8 KiB of a large one counts as a key (default: %(default)s)"
    add("--rate", type=number_up_to(MOST_RATE), default=DEFAULT_RATE, metavar="N", help=rate)
    add("--dry-run", action="store_true", help="list every key that would be written, and write nothing")
    add("--yes", action="store_true", help="do not ask")
    endpoint = "etcd's client URL; repeatable (default: the members, found through EC2)"
    add("--endpoint", action="append", default=[], type=_endpoint, metavar="URL", help=endpoint)
    add_tls_arguments(parser, "etcd (default: as in [tls])")
    add_base64_argument(parser)
    add_settings_arguments(parser)
    parser.set_defaults(command=partial(_give_back, parser))


def _endpoint(text: str) -> ClientUrl:
    if not is_client_url(text):
        raise argparse.ArgumentTypeError(f"expected a URL such as https://10.0.1.5:2379, got {text!r}")
    return ClientUrl(text.removesuffix("/"))


def _give_back(parser: argparse.ArgumentParser, args: argparse.Namespace) -> int:
    check_tls_arguments(parser, args)
    prefix, settings = key_bytes(args.prefix, args), load_settings(args)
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
        choice = _choose(comparison, target, args)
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


# ---- before any write -----------------------------------------------------------------------------------------------


def _choose(comparison: Comparison, target: Target, args: argparse.Namespace) -> Choice | None:
    """Show what would change, and ask. Return None if there is nothing to write. Raise Refused without consent."""
    choice = Choice(args.overwrite, args.leases and Leases(args.leases))
    states, most = Counter(each.state for each in comparison), None if args.dry_run else SHOWN
    if not states:
        raise Refused("the snapshot has no key with this prefix: check it with `space`, or use an older snapshot")
    differing = "the cluster's values will be lost" if choice.overwrite else "not written without --overwrite"
    for state, text in (
        (State.MISSING, "missing in the cluster"),
        (State.DIFFERS, f"with another value ({differing})"),
    ):
        _list(text, (each for each in comparison if each.state is state), states[state], most)
    print(f"{counted(states[State.SAME], 'key')} with the same value")
    if count := sum(1 for _ in _leased(comparison, replace(choice, leases=None))):
        _list("of these had a lease", _leased(comparison, replace(choice, leases=None)), count, most)
        choice = replace(choice, leases=choice.leases or _ask_about_leases(args))
        print("" if choice.leases is None else f"--leases {choice.leases}: {LEASE_CHOICES[choice.leases]}")
    count = sum(map(choice.selects, comparison))
    if not count:
        print("Nothing to write.")
        return None
    stored_bytes = sum(each.entry.stored_bytes for each in comparison if choice.selects(each))
    print(f"To write: {counted(count, 'key')}, {size(stored_bytes)}, at most {counted(args.rate, 'key')} a second.")
    for warning in (*map(one_line, target.warnings(stored_bytes)), *[KUBERNETES] * comparison.is_of_kubernetes):
        print(warning)
    if args.dry_run:
        print("Dry run: nothing was changed.")
        return None
    confirm("overwrite" if choice.overwrite and states[State.DIFFERS] else "yes", yes=args.yes)
    target.warnings(stored_bytes)  # the database may have grown meanwhile
    return choice


def _leased(comparison: Comparison, choice: Choice) -> Iterator[Compared]:
    return (each for each in comparison if each.lease and choice.selects(each))


def _list(text: str, keys: Iterable[Compared], count: int, most: int | None) -> None:
    print(f"{counted(count, 'key')} {text}")
    for each in islice(keys, min(count, most or count)):
        lease = f", lease {each.lease:016x}" if each.lease else ""
        print(f"  {abridged(each.entry.key)}  {size(each.entry.value_bytes)}{lease}")
    if most is not None and count > most:
        print(f"  and {count - most:,} more, which --dry-run lists")


def _ask_about_leases(args: argparse.Namespace) -> Leases | None:
    """Return the operator's choice, or None in a dry run."""
    print("Choose what to do with them:", *(f"  {each:<5}  {text}" for each, text in LEASE_CHOICES.items()), sep="\n")
    if args.dry_run:
        return None
    names = " or ".join(Leases)
    answer = prompt(f"Type {names}: ") if sys.stdin.isatty() and not args.yes else ""
    if answer not in list(Leases):
        raise Refused(f"nothing was changed: some keys had a lease, so pass --leases with {names}")
    return Leases(answer)


# ---- writing --------------------------------------------------------------------------------------------------------


@contextmanager
def _stop_on_signals() -> Iterator[threading.Event]:
    """Provide an event that Ctrl-C, SIGTERM and a closed terminal set, so that the current batch can be settled."""
    stop = threading.Event()
    caught = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    before: dict[signal.Signals, Any] = {
        each: signal.signal(each, lambda *_: stop.set()) for each in caught if signal.getsignal(each) != signal.SIG_IGN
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
