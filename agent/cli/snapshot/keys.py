"""`etcd-asg-agent snapshot get | export | diff`: prints the newest backed-up keys, or those of an earlier state.

The commands read the bucket, and do not touch the cluster. A replay of the log archive also needs etcd's programs on
this machine.

`choose` turns the operator's selector into a *state*: a `NamedSnapshot`, or a point to replay to (`Point`). `States`
downloads or replays that state, or refuses. Without a selector, `newest_state` opens the newest, or refuses
too. A `KeyIndex` then has its keys, and prints in a message as a description of the state.
"""

import argparse
import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

from agent.cli.keys.diff import Difference, Kind, differences
from agent.cli.keys.download import NamedSnapshot, Snapshots, add_base64_argument, key_bytes, starting_with
from agent.cli.keys.index import Entry, KeyIndex
from agent.cli.keys.json_lines import difference_line, pair_line
from agent.cli.past.newest_state import newest_state
from agent.cli.past.point_argument import HISTORY_HELP, NEWEST_BY_DEFAULT, SELECTOR_METAVAR, Selector, selector_argument
from agent.cli.past.states import Copy, States, choose
from agent.cli.shared import console
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.etcd.key_value import KeyValue, lease_text
from agent.model.bucket.catalogue import newest_first
from agent.model.faults import Refused
from agent.model.units import counted, duration
from agent.system import durable_files
from agent.system.clock import SystemClock
from agent.system.layout import labelled
from agent.system.quoting import abridged, quoted
lazy from agent.wiring.clients import Wiring

_BY_DEFAULT = """\
By default it reads the newest state, which `snapshot save` would write. If this
machine cannot replay all of the log archive, as without etcd, it prints no key,
and exits with 1. --from latest reads the newest snapshot, and needs no etcd."""
_GET = f"""\
Prints a key's value and revisions, quoted as for a shell. If the state lacks
the key, it says when the key was deleted, as far as compaction has left that,
and exits with code 1.

{_BY_DEFAULT}"""
_EXPORT = f"""\
Prints one line of JSON for each key, in order. `key_base64` and `value_base64`
always have the exact bytes. `key` and `value` have them as text, or are null if
they are not UTF-8.

{_BY_DEFAULT}"""
_DIFF = """\
Lists the keys that were added, changed or deleted from snapshot A to snapshot
B, with their revisions. A key has changed if its value or its lease differs.
Compaction drops the revision of a deletion; a range is then shown."""

_LISTED = (Kind.ADDED, Kind.CHANGED, Kind.DELETED)
"""The kinds of difference that get a line in `diff`. Unchanged keys, even if written again, are only counted."""


def add_verbs(verbs: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    get = verbs.add_parser("get", help="print one key from the backups", description=_GET)
    get.add_argument("key", metavar="KEY", help="the key to print")
    form = get.add_mutually_exclusive_group()
    form.add_argument("--json", action="store_true", help="print JSON, as `export` does")
    form.add_argument("--raw", action="store_true", help="write only the value's bytes, to a file or a pipe")
    export = verbs.add_parser("export", help="print backed-up keys as lines of JSON", description=_EXPORT)
    for verb in (get, export):
        verb.add_argument(
            "--from",
            dest="source",
            type=selector_argument,
            metavar=SELECTOR_METAVAR,
            help=f"{HISTORY_HELP} {NEWEST_BY_DEFAULT}",
        )

    export.add_argument("--json", action="store_true", help="print lines of JSON, as without it")
    diff = verbs.add_parser("diff", help="list the keys that differ between two snapshots", description=_DIFF)
    diff.add_argument("first", type=selector_argument, metavar="A", help=HISTORY_HELP)
    diff.add_argument("second", type=selector_argument, metavar="B", help="the same, usually for a later snapshot")
    diff.add_argument("--json", action="store_true", help="print one line of JSON for each key, with both values")
    for verb in (export, diff):
        verb.add_argument("--prefix", default="", metavar="P", help="only keys that begin with this (default: all)")

    for verb, command in ((get, _get), (export, _export), (diff, _diff)):
        add_base64_argument(verb)
        add_settings_arguments(verb)
        verb.set_defaults(command=command)


@contextmanager
def _opened(
    clients: Wiring, states: States, source: Selector | None, wanted: Callable[[bytes], bool]
) -> Iterator[tuple[Copy, KeyIndex]]:
    """Provide the state that `--from` names, or else the newest, and an index of its wanted keys."""
    if source is not None:
        with states.named(choose(clients, source)) as (copy, revision), copy.index(revision, wanted) as index:
            yield copy, index
        return

    # The operator expects the present. So say before any answer, even "not found", if the bucket ends earlier.
    with newest_state(states) as copy, copy.index(None, wanted) as index:
        if not index.is_replayed:  # the cluster is idle, or the log archive is off, or has stopped
            console.note(f"the bucket has no later writes than its newest snapshot, which is {_age(index)}")
        yield copy, index


def _age(index: KeyIndex) -> str:
    return f"{duration(SystemClock().wall() - index.as_of)} old"


# ---- get -------------------------------------------------------------------------------------------------------------


def _get(args: argparse.Namespace) -> int:
    """Print one key. If it is absent, raise Refused with the reason."""
    key = key_bytes(args.key, args)
    raw = console.raw_output() if args.raw else None
    if args.raw and raw is None:
        raise Refused("a terminal would interpret the bytes: redirect --raw to a file or a pipe, or leave it out")

    clients = Wiring(load_settings(args), reads_once=True)
    states = States(clients)
    with _opened(clients, states, args.source, key.__eq__) as (copy, index):
        entry = next(index.entries(), None)  # the index has only this key: its last version, or its deletion
        if entry is None or entry.deleted:
            why = _why_absent(entry, copy, index, states.snapshots, was_named=args.source is not None)
            raise Refused(f"{abridged(key)} is not in {index}: {why}")

        pair = index.read(entry)
        if raw is not None:
            durable_files.write_fully(raw, pair.value)
        elif args.json:
            console.result(json.loads(pair_line(pair)))
        else:
            for label, text in _labelled_fields(pair, index).items():
                console.rows(labelled(label, [text]))

    return 0


def _why_absent(deletion: Entry | None, copy: Copy, index: KeyIndex, snapshots: Snapshots, *, was_named: bool) -> str:
    """Return when the key was deleted, if that is known, and where its last value may be.

    `deletion` is the key's deletion, or None if this state has no trace of the key. `was_named`: by `--from`.
    """
    # Deleted after the last compaction: the same history still has the value, one revision earlier. NAME@REVISION
    # reads that from a stored snapshot. A replay has no name, so a bare revision selects it.
    compacted = index.database.compact_revision  # 0: never compacted
    if deletion is not None and deletion.revision > compacted:
        if copy.is_before_rollback:  # a bare revision would mean the present history's
            return f"it was deleted at revision {deletion.revision}, before a rollback; try an earlier time"
        selector = deletion.revision - 1 if index.is_replayed else f"{index.name}@{deletion.revision - 1}"
        return f"it was deleted at revision {deletion.revision}; --from {selector} has its last value"

    # Never compacted: the history is complete, so the key can only have been written later. After a snapshot that
    # the operator has named, the bucket may have such a write.
    later = "; for later writes, leave out --from" if was_named and not index.is_replayed else ""
    if not compacted:
        return f"it was never written up to that revision{later}"

    # Compaction may have dropped the value. Suggest the newest earlier snapshot from before the compacted revision.
    # In a replay, `index.name` is the snapshot that it began with, which is an earlier state too.
    earlier = (
        snapshot.name
        for snapshot in newest_first(snapshots.listed)
        if snapshot.name < index.name or (index.is_replayed and snapshot.name == index.name)
    )
    older = max((name for name in earlier if name.revision < compacted), default=None)
    hint = "the bucket has no snapshot from before that" if older is None else f"try --from {older}"
    if deletion is not None:
        return f"it was deleted at revision {deletion.revision}, and compaction has dropped its last value; {hint}"

    deleted = f"was deleted by revision {compacted}, up to which the history is compacted"
    return f"it was not written yet, or {deleted}; {hint}{later}"


def _labelled_fields(pair: KeyValue, index: KeyIndex) -> dict[str, str]:
    """Return the rows that `get` prints, by their labels."""
    ttl = index.lease_ttl(pair.lease)
    granted = "which has expired or was revoked" if ttl is None else f"granted for {ttl} s"
    return {
        "snapshot": f"{index}, {_age(index)}",
        "key": quoted(pair.key),
        "created": f"at revision {pair.create_revision}",
        "written": f"at revision {pair.mod_revision}, as version {pair.version}",
        "lease": f"{lease_text(pair.lease)}, {granted}" if pair.lease else "none",
        "size": counted(len(pair.value), "byte"),
        "value": quoted(pair.value),
    }


# ---- export and diff -------------------------------------------------------------------------------------------------


def _export(args: argparse.Namespace) -> int:
    """Print each key below the prefix as a line of JSON."""
    prefix = key_bytes(args.prefix, args)
    clients = Wiring(load_settings(args), reads_once=True)
    with _opened(clients, States(clients), args.source, starting_with(prefix)) as (_, index):
        count = console.encoded(map(pair_line, index.pairs()))
        console.note(f"{counted(count, 'key')} of {index}")
    return 0


def _diff(args: argparse.Namespace) -> int:
    """Print each key that was added, changed or deleted between two snapshots, then the counts."""
    wanted = starting_with(key_bytes(args.prefix, args))
    clients = Wiring(load_settings(args), reads_once=True)
    states = States(clients)
    first_state = choose(clients, args.first)
    second_state = choose(clients, args.second)

    # `resolve` raises for a wrong name. Do that now, so that a mistake in the second name costs no download.
    if isinstance(second_state, NamedSnapshot):
        states.snapshots.resolve(second_state)

    counts = Counter[Kind]()
    with states.keys(first_state, wanted) as first, states.keys(second_state, wanted) as second:
        # The second state may have compacted revisions that the first has not reached. If the first is at 100 and the
        # second is compacted up to 150, a compacted deletion can only be placed within `dropped`, (101, 150).
        # Across generations, a recovery may also have lost the key.
        compacted = second.database.compact_revision
        dropped = (first.revision + 1, compacted) if first.revision < compacted else None
        spans_recovery = first.name.generation != second.name.generation

        listed = _counted_and_listed(differences(first, second), counts)
        if args.json:
            console.encoded(difference_line(difference, dropped) for difference in listed)
        else:
            console.rows(_line(difference, dropped, spans_recovery=spans_recovery) for difference in listed)
        console.note(f"from {first} to {second}: {', '.join(f'{counts[kind]:,} {kind}' for kind in Kind)}")

    return 0


def _counted_and_listed(all_keys: Iterable[Difference], counts: Counter[Kind]) -> Iterator[Difference]:
    """Yield the differences that get a line, and add every difference to `counts`.

    `counts` is complete only once the caller has read the last one.
    """
    for difference in all_keys:
        counts[difference.kind] += 1
        if difference.kind in _LISTED:
            yield difference


def _line(difference: Difference, dropped: tuple[int, int] | None, *, spans_recovery: bool) -> str:
    """Return one key's line. `dropped` is the first and the last revision that neither state's history has, or None."""
    if difference.after is not None:
        when = f"at revision {difference.after.mod_revision}"
    # In the other cases the key is gone. `deleted_at` is known only if the second state's history has the deletion.
    elif difference.deleted_at is not None:
        when = f"at revision {difference.deleted_at}"
    elif dropped is None:
        when = "without a deletion: B is older, or of another history"
    else:
        when = f"at a revision from {dropped[0]} to {dropped[1]}{', or lost in a recovery' if spans_recovery else ''}"
    before = "" if difference.before is None else f", written before at {difference.before.mod_revision}"
    return f"{difference.kind:<7}  {abridged(difference.key)}  {when}{before}"
