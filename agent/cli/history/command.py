"""`etcd-asg-agent history`: prints one timeline from the bucket and from the agents' records of changes."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime

from agent.bucket.client import S3Bucket
from agent.cli.history import phases, timeline
from agent.cli.history.changes import agents_changes
from agent.cli.history.phases import Recovery
from agent.cli.history.timeline import Entry
from agent.cli.shared import console
from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.times import EXAMPLES, read_time
from agent.host import history_file
from agent.model.bucket.generation import GenerationRecord
from agent.model.change import GENERATION, REPLAY, UNUSED_DATA, Change
from agent.model.faults import try_read
from agent.model.known import Unknown, known_or
from agent.model.units import timestamp
from agent.system.clock import SystemClock
from agent.system.layout import table
from agent.telemetry.json_values import plain
from agent.wiring.clients import Wiring

DEFAULT_LINES = 30
RESTORE_TESTS = 200
"""The most records to read. Each is one request, and they never expire."""

DESCRIPTION = f"""\
Shows what changed, oldest first, with times in UTC.

From the bucket: generations and their replays, the kept snapshots, and the newest {RESTORE_TESTS} restore tests.
From {history_file.NAME} in etcd.data_root: the newest {history_file.KEPT} changes that this instance's agent saw,
such as those of members, the leader and the hold. Off an instance, the cluster's agents are asked for them.

The phases of the last recovery follow; in the text, only if its generation is shown. A ? stands for unknown.

Valid snapshots and passed restore tests that follow each other share a line. A source that cannot be read is named on
standard error. The exit code is 1 only if no source could be read."""

Read = Sequence[Entry | GenerationRecord | Unknown]
"""What one source has, with an Unknown for each part that could not be read."""


@dataclass
class History:
    """The entries of all sources, and what is missing from them."""

    entries: list[Entry] = field(default_factory=list)
    last_recovery: Recovery | None = None
    unread: list[tuple[str, Unknown]] = field(default_factory=list)
    any_read: bool = False

    def add(self, what: str, found: Read) -> None:
        entries = [each for each in found if isinstance(each, Entry)]
        self.entries += entries
        self.unread += [(what, each) for each in found if isinstance(each, Unknown)]
        self.any_read = self.any_read or bool(entries) or not found


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    text = f"show the newest N lines (default: {DEFAULT_LINES}, or all with --since or --all)"
    parser.add_argument("-n", "--lines", type=_count, metavar="N", help=text)
    text = f"start at a time such as {EXAMPLES}; without a zone, 2026-03-01 and 2026-03-01T14:30 are UTC"
    parser.add_argument("--since", type=_moment, metavar="WHEN", help=text)
    parser.add_argument("--all", action="store_true", help="give every snapshot and restore test its own line")
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=show_history)


def _count(text: str) -> int:
    with suppress(ValueError):
        if int(text) > 0:
            return int(text)
    raise argparse.ArgumentTypeError(f"{text!r} is not a number of at least 1")


def _moment(text: str) -> datetime:
    now = SystemClock().wall()
    try:
        reading = read_time(text, now, iso_is_utc=True)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    console.note(reading.echo(now))
    if reading.moment > now:
        console.note("warning: nothing can have changed since a time in the future: check the zone")
    return reading.moment


def show_history(args: argparse.Namespace) -> int:
    """Print the newest entries and name the sources that were not read. Fail only if none was read."""
    wiring = Wiring(load_settings(args))
    history = _read(try_read(lambda: wiring.bucket), agents_changes(wiring))
    entries = sorted((e for e in history.entries if args.since is None or e.at >= args.since), key=lambda e: e.at)
    entries = entries if args.all else timeline.folded(entries)
    most = args.lines or (len(entries) if args.since or args.all else DEFAULT_LINES)
    older = max(0, len(entries) - most)
    if args.json:
        unread = [{"what": what, "why": why.why, "detail": plain(why.detail)} for what, why in history.unread]
        shown = {"changes": plain(entries[older:]), "older": older, "last_recovery": plain(history.last_recovery)}
        console.result({**shown, "unread": unread})
    elif history.any_read:
        _print_table(entries[older:], older)
        if (recovery := history.last_recovery) is not None:
            is_narrowed = args.lines or args.since
            if not is_narrowed or any(each.at <= recovery.at for each in entries[older:]):
                _print_phases(recovery)
    for what, why in history.unread:
        console.note(f"etcd-asg-agent: not shown: {what}: {why.detail}")
    return 0 if history.any_read else EXIT_FAILED


def _print_table(entries: Sequence[Entry], older: int) -> None:
    if older:
        console.say(f"Older lines are left out ({older}): use -n or --since.")
    rows = [(timestamp(each.at), each.text) for each in entries]
    console.rows(table([("time", "change"), *rows]) if rows else ["No change is recorded."])


def _print_phases(recovery: Recovery) -> None:
    heading = ("began", "took", f"phase of the recovery into generation {recovery.generation}")
    console.say("", *table([heading, *map(phases.row, recovery.phases)]))


def _read(bucket: S3Bucket | Unknown, changes: Sequence[Change | Unknown]) -> History:
    """Merge the bucket's history with the changes that the agents recorded."""
    history = _read_bucket(bucket)

    # The bucket has generations and replays too. The agents' entries stand in only if those could not be read.
    generations_read = all(name not in ("the bucket", "generations") for name, _ in history.unread)
    duplicates = (GENERATION, REPLAY, UNUSED_DATA) if generations_read else ()
    found = (each for each in changes if isinstance(each, Unknown) or each.subject not in duplicates)
    entries = [each if isinstance(each, Unknown) else timeline.of_change(each) for each in found]
    history.add("changes of members, leader and hold", entries)
    return history


def _read_bucket(bucket: S3Bucket | Unknown) -> History:
    """Read all sources in the bucket at once, so that an unreachable bucket takes one timeout."""
    history = History()
    if isinstance(bucket, Unknown):
        history.add("the bucket", [bucket])
        return history
    with ThreadPoolExecutor() as pool:
        futures = {source: pool.submit(_or_unknown, read, bucket) for source, read in FROM_THE_BUCKET.items()}
    for source, future in futures.items():
        history.add(source, future.result())
    records = [each for each in futures["generations"].result() if not isinstance(each, Entry)]
    if (record := phases.last_recovered(records)) is not None:
        stored = try_read(lambda: bucket.stored_at(record))
        history.add("the last phase of the recovery", [stored] if isinstance(stored, Unknown) else [])
        history.last_recovery = phases.recovery_into(record, known_or(stored, None))
    return history


def _or_unknown(read: Callable[[S3Bucket], Read], bucket: S3Bucket) -> Read:
    found = try_read(lambda: read(bucket))
    return [found] if isinstance(found, Unknown) else found


def _generations(bucket: S3Bucket) -> Read:
    found = bucket.generations()
    records = [each for each in found if isinstance(each, GenerationRecord)]
    return [*found, *(entry for each in records for entry in (timeline.of_generation(each), *timeline.of_replay(each)))]


def _snapshots(bucket: S3Bucket) -> Read:
    return list(timeline.of_snapshots(bucket.snapshots()))


def _restore_tests(bucket: S3Bucket) -> Read:
    now = SystemClock().wall()
    records = bucket.restore_tests(RESTORE_TESTS)
    return [each if isinstance(each, Unknown) else timeline.of_restore_test(each, now) for each in records]


FROM_THE_BUCKET = {"generations": _generations, "snapshots": _snapshots, "restore tests": _restore_tests}
