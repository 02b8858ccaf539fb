"""`etcd-asg-agent space`: shows what fills the database, from a snapshot. It needs only the bucket.

The command reads up to three states of the database:

- The chosen snapshot, `report.now`, gives the sizes and the tree of prefixes. It may be hours old.
- An earlier snapshot, `report.earlier`, gives the growth, and so the forecast of when the quota is reached.
- The live database, `present`, shows whether the chosen snapshot is outdated. It is known only if an agent answers.

`report.py` computes the figures. This module has the arguments, chooses the snapshots, and prints text or JSON.
"""

import argparse
import os
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import asdict
from datetime import datetime
from typing import Any

from agent.cli.keys.download import NamedSnapshot, Snapshots, add_base64_argument, key_bytes, starting_with
from agent.cli.past.point_argument import SELECTOR_HELP, SELECTOR_METAVAR, Selector, selector_argument
from agent.cli.past.states import stored
from agent.cli.shared import console
from agent.cli.shared.operator_input import number_up_to
from agent.cli.shared.quota import QUOTA, quota_in_force
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.space import pace
from agent.cli.space.present_size import Present, compared, present_in
from agent.cli.space.report import Measured, SpaceReport, space_report
from agent.cli.space.usage import Node, Shape, Usage
from agent.model.bucket.snapshot import SnapshotName
from agent.model.faults import Refused
from agent.model.units import counted, duration, size, timestamp
from agent.system.clock import SystemClock
from agent.system.layout import labelled, table
from agent.system.quoting import abridged, as_json
lazy from agent.cli.shared.remote_cluster import read_any_summary
lazy from agent.wiring.clients import Wiring

DESCRIPTION = """\
Shows which prefixes fill the database and how they have grown, what compaction
and defragmentation would free, and when the quota is reached at the current
pace. It reads snapshots from the bucket, so it puts no load on the cluster. If
an agent answers, it says whether the database has changed since. For the state
of this minute, run `snapshot take` first. A time or a revision stands for the
newest snapshot up to that point."""

NONE = "none"  # the value of --since that compares with no earlier snapshot
MOST_LEVELS = 100
MOST_ROWS = 1_000_000


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    add = parser.add_argument
    add(
        "--snapshot",
        type=selector_argument,
        default="latest",
        metavar=SELECTOR_METAVAR,
        help=f"{SELECTOR_HELP} (default: latest)",
    )
    add(
        "--since",
        type=selector_argument,
        metavar=SELECTOR_METAVAR,
        help=f"the earlier snapshot, or `{NONE}` (default: a day older, or else the oldest)",
    )
    add(
        "--depth",
        type=number_up_to(MOST_LEVELS),
        default=2,
        metavar="N",
        help="levels of the tree (default: %(default)s)",
    )
    add(
        "--top",
        type=number_up_to(MOST_ROWS),
        default=10,
        metavar="N",
        help="rows below each prefix (default: %(default)s)",
    )
    add("--prefix", default="", metavar="P", help="begin the tree at this prefix")
    add("--separator", type=_separator, default="/", metavar="TEXT", help="what ends a level (default: %(default)s)")
    add("--json", action="store_true", help="print JSON")
    add_base64_argument(parser)
    add_settings_arguments(parser)
    parser.set_defaults(command=_space)


def _separator(text: str) -> bytes:
    if not text:
        raise argparse.ArgumentTypeError("expected at least one character")
    return os.fsencode(text)


def _space(args: argparse.Namespace) -> int:
    """Print the report on one snapshot, with the growth since an earlier one if there is one."""
    prefix = key_bytes(args.prefix, args)

    settings = load_settings(args, needs=(QUOTA,))
    clients = Wiring(settings, reads_once=True)
    snapshots = Snapshots(clients)

    # Choose the snapshot, and the earlier one: by default a day older, or the operator's, or none.
    name = _name(clients, snapshots, args.snapshot)
    if args.since is None:
        since = pace.earlier_than(name, snapshots.listed)
    else:
        since = None if args.since == NamedSnapshot(NONE) else _name(clients, snapshots, args.since)

    with ExitStack() as stack:
        # The estimates for the whole database need all keys. The earlier snapshot is compared only below the prefix.
        index = stack.enter_context(snapshots.open(NamedSnapshot(str(name)), wanted=lambda _: True))
        earlier_index = (
            None
            if since is None
            else stack.enter_context(snapshots.open(NamedSnapshot(str(since)), starting_with(prefix)))
        )
        # Growth needs the earlier snapshot to be the older one. If both have the same time, their names decide.
        if earlier_index is not None and (earlier_index.as_of, earlier_index.name) >= (index.as_of, index.name):
            raise Refused(
                f"{earlier_index.name} is not earlier than {index.name}: pass --since with an older one, or `{NONE}`"
            )

        shape = Shape(args.depth, args.top, args.separator)
        # If an agent answers, its summary has the quota that the members really run with. Otherwise, or if the quota
        # is given with `--set`, the setting counts.
        summary = read_any_summary(clients)
        quota = quota_in_force(summary, settings)
        report = space_report(index, earlier_index, prefix, shape, quota)

    present = None if summary is None else present_in(summary, quota)
    if args.json:
        console.result(_document(report, present))
    else:
        shown = lines(report, SystemClock().wall(), present, was_chosen=args.snapshot != NamedSnapshot("latest"))
        console.say(*shown, *separator_hint(report.tree, shape.separator))

    return 0


def _name(clients: Wiring, snapshots: Snapshots, selector: Selector) -> SnapshotName:
    """Return the snapshot that the selector names, or else the newest up to its point."""
    # A size belongs to a whole snapshot, so NAME@REVISION must be refused. `str` keeps "@REVISION" in the name, and
    # `resolve` then finds no such snapshot.
    return snapshots.resolve(NamedSnapshot(str(stored(clients, selector))))


# ---- text ------------------------------------------------------------------------------------------------------------


def lines(
    report: SpaceReport, now: datetime, present: Present | None = None, *, was_chosen: bool = False
) -> Iterator[str]:
    """Yield the report as text: the facts about the database, the tree, and the keys with the most versions."""
    for label, facts in _facts(report, now, present, was_chosen=was_chosen):
        yield from labelled(label, facts)

    # `_cells` ends with the two cells about growth. Without an earlier snapshot, they have no heading and are cut off.
    with_growth = report.earlier is not None
    heading = ("stored", "history", "keys", "versions", "per key", *(("growth", "new keys") if with_growth else ()))
    rows = ((*_cells(usage)[: len(heading)], name) for usage, name in _rows(report.tree, 0))
    yield ""
    yield from table([(*heading, "prefix or key"), *rows])

    if report.most_versions:
        rows = (
            (f"{version.versions:,}", size(version.all_bytes), abridged(version.key))
            for version in report.most_versions
        )
        yield ""
        yield from table([("versions", "stored", "the keys with the most versions"), *rows])


def separator_hint(tree: Node, separator: bytes) -> Iterator[str]:
    """Yield the advice to use another separator, if this one fails to group the keys.

    With keys such as user:1 and user:2, the separator / gives a row for each key, and hides most of them in "others".
    """
    # The keys directly below the root are those that the separator has not grouped. Take the first punctuation mark in
    # each, and find the most common. A mark at the very start of a key would divide nothing, and is skipped.
    keys = [child.path.removeprefix(tree.path) for child in tree.children if child.is_key]
    marks = (re.search(rb"[:/.|_-]", key[1:]) for key in keys)
    common = Counter(mark[0] for mark in marks if mark and mark[0] != separator).most_common(1)

    # Advise only if more than half of the bytes are hidden in the row "others".
    if common and 2 * tree.others_usage.stored_bytes > tree.usage.stored_bytes:
        better, _ = common[0]
        yield ""
        yield f"Most of it is in keys that are not shown. To group them, add --separator '{better.decode()}'."


def _facts(
    report: SpaceReport, now: datetime, present: Present | None, *, was_chosen: bool
) -> Iterator[tuple[str, list[str]]]:
    """Yield each label with its lines.

    `now` is the time, `present` is the live database, and `report.now` is the chosen snapshot, which may be older.
    """
    database = report.now.size
    compacted = report.now.compact_revision
    history = f"compacted up to {compacted}" if compacted else "never compacted"
    yield (
        "snapshot",
        [f"{report.now.name}, {duration(now - database.at)} old", f"revision {report.now.revision}, {history}"],
    )
    yield "now", compared(present, database, report.quota_bytes, was_chosen=was_chosen)

    share = f"{database.size_bytes / report.quota_bytes:.0%} of the quota ({size(report.quota_bytes)})"
    yield "database", [f"{size(database.size_bytes)}, {share}; {size(database.in_use_bytes)} in use"]
    yield (
        "compaction",
        [f"would free about {size(report.compaction_frees_bytes)} for new writes; the file does not shrink"],
    )

    alone = size(report.defragmentation_frees_bytes)
    both = size(report.both_free_bytes)
    yield "defragmentation", [f"would shrink the file by about {alone}, or by {both} after a compaction"]

    if report.earlier is not None:
        grown = database.in_use_bytes - report.earlier.size.in_use_bytes
        period = duration(database.at - report.earlier.size.at)
        yield "growth", [f"{_signed(grown)} in use within {period}, since {report.earlier.name}"]

    yield "quota", [_forecast(report, now, present)]


def _forecast(report: SpaceReport, now: datetime, present: Present | None) -> str:
    """Return when the quota is reached, or why that cannot be said. `now` is the time; `report.now` is the snapshot."""
    # The live database decides if it is known, because the snapshot may be outdated.
    is_full = report.now.size.is_full(report.quota_bytes) if present is None else present.is_full
    if is_full:
        return "reached: see `etcd-asg-agent runbook database-full`"
    if present is not None and present.differs_from(report.now.size, report.quota_bytes):
        return "not reached now; a forecast needs a new snapshot"
    if report.earlier is None or report.bytes_per_day is None:
        return "the pace is unknown without an earlier snapshot"

    speed = f"at {_signed(report.bytes_per_day)} a day"
    if report.now.size.at - report.earlier.size.at < pace.PERIOD:
        speed += " (a rough pace: the snapshots are less than a day apart)"
    if report.full_at is None:
        return f"not reached within ten years {speed}"

    left = f"in {duration(report.full_at - now)}" if report.full_at > now else "which has passed"
    return f"reached about {timestamp(report.full_at)}, {left}, {speed}"


def _rows(node: Node, level: int) -> Iterator[tuple[Usage, str]]:
    """Yield the sums and the indented label of this node and of all below it."""
    yield node.usage, "  " * level + (abridged(node.path) if node.path else "(all keys)")
    for child in node.children:
        if child.path == node.path:  # a key that is equal to the prefix, such as /app/ beside /app/config
            yield child.usage, f"{'  ' * (level + 1)}(the key of that name)"
        else:
            yield from _rows(child, level + 1)
    if node.others:
        yield node.others_usage, f"{'  ' * (level + 1)}({counted(node.others, 'other')})"


def _cells(usage: Usage) -> tuple[str | None, ...]:
    """Return a row's cells: stored, history, keys, versions, versions per key, growth in bytes, and new keys."""
    per_key = f"{usage.versions / usage.keys:,.1f}" if usage.keys else None
    growth = (_signed(usage.stored_bytes - usage.earlier_stored_bytes), f"{usage.keys - usage.earlier_keys:+,}")
    return (
        size(usage.stored_bytes),
        size(usage.history_bytes),
        f"{usage.keys:,}",
        f"{usage.versions:,}",
        per_key,
        *growth,
    )


def _signed(count: int) -> str:
    return f"{'-' if count < 0 else '+'}{size(abs(count))}"


# ---- JSON ------------------------------------------------------------------------------------------------------------


def _document(report: SpaceReport, present: Present | None) -> dict[str, Any]:
    """Return the output of `--json`. Its top level describes the chosen snapshot, and its "now" the live database."""
    return {
        **_snapshot_as_json(report.now),
        "now": present and {**asdict(present), "differs": present.differs_from(report.now.size, report.quota_bytes)},
        "earlier": report.earlier and _snapshot_as_json(report.earlier),
        "compaction_frees_bytes": report.compaction_frees_bytes,
        "defragmentation_frees_bytes": report.defragmentation_frees_bytes,
        "both_free_bytes": report.both_free_bytes,
        "quota_bytes": report.quota_bytes,
        "growth_bytes_per_day": report.bytes_per_day,
        "quota_reached_at": report.full_at and report.full_at.isoformat(),
        "tree": _node_as_json(report.tree, with_growth=report.earlier is not None),
        "most_versions": [
            {**as_json("key", version.key), "versions": version.versions, "stored_bytes": version.all_bytes}
            for version in report.most_versions
        ],
    }


def _snapshot_as_json(measured: Measured) -> dict[str, Any]:
    return {
        "snapshot": measured.name,
        "as_of": measured.size.at.isoformat(),
        "revision": measured.revision,
        "compact_revision": measured.compact_revision,
        "size_bytes": measured.size.size_bytes,
        "in_use_bytes": measured.size.in_use_bytes,
    }


def _node_as_json(node: Node, *, with_growth: bool) -> dict[str, Any]:
    def sums(usage: Usage) -> dict[str, int | None]:
        """Return the usage as JSON, with the growth in place of the fields that have the earlier snapshot's sums."""
        return {
            **{name: value for name, value in usage._asdict().items() if not name.startswith("earlier")},
            "growth_keys": usage.keys - usage.earlier_keys if with_growth else None,
            "growth_bytes": usage.stored_bytes - usage.earlier_stored_bytes if with_growth else None,
        }

    return {
        **as_json("path", node.path),
        "is_key": node.is_key,
        **sums(node.usage),
        "children": [_node_as_json(child, with_growth=with_growth) for child in node.children],
        "others": {"count": node.others, **sums(node.others_usage)} if node.others else None,
    }
