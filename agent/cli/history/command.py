"""`etcd-asg-agent history`: prints one timeline of what has happened to the cluster.

The timeline has four kinds of sources:

- The bucket's generation records, snapshots, restore tests and published settings (`FROM_THE_BUCKET`).
- The *recorded changes* in the bucket. A `Change` is a dated sentence, such as "i-0abc is the leader". Agents upload
  what they saw, and commands what they did, in small objects called *batches*.
- The agents' own files of changes (`changes.py`), which also have what was not uploaded.
- Auto Scaling's activities, which say why an instance was terminated (`departures.py`).

A source may fail without hiding the others. This module reads the sources and prints the result. `timeline.py` turns
each fact into an `Entry`, `merging.py` drops duplicates, and `downtime.py` finds the outages. `phases.py` and
`outage.py` time the last recovery.
"""

import argparse
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial

from agent.bucket.client import S3Bucket
from agent.bucket.recorded_changes import Recorded
from agent.cli.history import departures, downtime, merging, phases, restores, settings, timeline
from agent.cli.history.changes import agents_changes
from agent.cli.history.lost_instances import all_lost_by
from agent.cli.history.outage import begin_of
from agent.cli.history.phases import Recovery
from agent.cli.history.timeline import Entry
from agent.cli.shared import console
from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.times import EXAMPLES, read_time
from agent.host import history_file
from agent.model.aws.departure import Departure
from agent.model.bucket.generation import GenerationRecord, StoredAt
from agent.model.bucket.recorded_changes import EXPIRES_AFTER, FOLDER
from agent.model.change import GENERATION, IN_THE_RECORD, Change
from agent.model.faults import try_read
from agent.model.known import Unknown, UnknownReason
from agent.model.units import timestamp
from agent.system.clock import SystemClock
from agent.system.layout import table
from agent.telemetry.json_values import plain
from agent.wiring.clients import Wiring

DEFAULT_LINES = 30

RESTORE_TESTS = 200
"""How many results of restore tests are read at most. Each takes one request, and they never expire."""

USUAL_OBJECTS = 300
"""How many of the bucket's objects with recorded changes are read at most, for the default screen."""

MOST_OBJECTS = 2000
"""The same limit if the operator asks for more lines."""

BEFORE_SINCE = timedelta(hours=1)
"""Recorded changes are read from this long before `--since`.

Several agents record one event, at different times. If the first of those changes were not read, a later one would show
as a new event after `--since`. The earlier changes may also show when an outage began.
"""

DESCRIPTION = f"""\
Shows what changed, oldest first, with times in UTC.

From the bucket: generations and their replays, the kept snapshots, the newest
{RESTORE_TESTS} restore tests, and the names of changed settings. Also what the agents saw,
such as changes of members, their versions, the leader and the hold, and when
each problem began and ended that degrades the cluster or raises an alarm. And
what commands changed, with the operator. The Terraform module keeps those for
{EXPIRES_AFTER.days} days. They are in small objects, of which the newest {USUAL_OBJECTS} are read, or
{MOST_OBJECTS} with --since, --all, --brief or more lines.

From {history_file.NAME} in etcd.data_root: the newest {history_file.KEPT} changes that this instance's
agent saw, also those that the bucket lacks. Off an instance, the cluster's
agents are asked for them.

From Auto Scaling: why each instance was terminated or put in Standby.

A restore has one line, with its reason, how long it stopped the writes, what
it undid, and how to undo it. Any other outage has one line, with bounds for
its time, and what was lost. The phases of the last recovery follow; in the
text, only if its generation is shown. A ? stands for unknown.

Valid snapshots and passed restore tests that follow each other share a line. A
source that cannot be read is named on standard error. The exit code is 1 only
if no source could be read."""

Read = Sequence[Entry | GenerationRecord | Unknown]
"""What was read from one source: its entries, and an Unknown for each part that could not be read.

The source "generations" also returns the records themselves, from which `_read` finds the last recovery.
"""


@dataclass
class History:
    """The entries of all sources, and what is missing from them."""

    entries: list[Entry] = field(default_factory=list)
    outages: list[downtime.Outage] = field(default_factory=list)
    last_recovery: Recovery | None = None
    of_restores: set[Entry] = field(default_factory=set)  # those that a restore's own entry stands for
    commanded_at: set[datetime] = field(default_factory=set)  # when an operator's command created a generation
    unread: list[tuple[str, Unknown]] = field(default_factory=list)  # what is missing, and why
    any_read: bool = False  # whether any source could be read; otherwise the command fails
    cut_off_at: datetime | None = None  # set if a limit on reading was reached: changes up to then may be missing

    def add(self, what: str, read: Read) -> None:
        """Add one source's entries and failures. `what` names the source in the message about a failure."""
        entries = [item for item in read if isinstance(item, Entry)]
        self.entries += entries
        self.unread += [(what, item) for item in read if isinstance(item, Unknown)]

        # A source counts as read if it gave any entry, or if it is empty and nothing failed.
        if entries or not read:
            self.any_read = True

    def is_outage_or_command(self, entry: Entry) -> bool:
        is_commanded_generation = entry.subject == GENERATION and entry.at in self.commanded_at
        return entry.subject == downtime.OUTAGE or entry.source == "command" or is_commanded_generation

    def note_cut_off(self, shown_from: datetime | None, *, has_read_most: bool) -> None:
        """Add to `unread` that the oldest batches were not read, unless their changes would not be shown anyway.

        `shown_from` is the time at which the printed timeline begins, or None if no line is left out of it.
        `has_read_most` says that the limit was `MOST_OBJECTS`, so that no option would read more.
        """
        until = self.cut_off_at
        if until is None or (shown_from is not None and until < shown_from):
            return

        remedy = f"the others are below {FOLDER} in the bucket" if has_read_most else "--since and --all read more"
        why = Unknown(UnknownReason.OURS, f"one run reads only the newest objects; {remedy}")
        self.unread.append((f"some changes until {timestamp(until)}", why))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    text = f"show the newest N lines (default: {DEFAULT_LINES}, or all with --since or --all)"
    parser.add_argument("-n", "--lines", type=_count, metavar="N", help=text)
    text = f"start at a time such as {EXAMPLES}; without a zone, 2026-03-01 and 2026-03-01T14:30 are UTC"
    parser.add_argument("--since", type=_moment, metavar="WHEN", help=text)
    parser.add_argument(
        "--all", action="store_true", help="give every snapshot, restore test and step of a restore its own line"
    )
    parser.add_argument("--brief", action="store_true", help="show only the outages and the operators' commands")
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=show_history)


def _count(text: str) -> int:
    with suppress(ValueError):
        if int(text) > 0:
            return int(text)
    raise argparse.ArgumentTypeError(f"{text!r} is not a number of at least 1")


def _moment(text: str) -> datetime:
    """Parse the value of `--since`, and say on standard error how it was understood."""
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

    # 1. Read. Each object with recorded changes takes a request, so the default screen reads fewer of them.
    wants_more = args.since is not None or args.all or args.brief or (args.lines or 0) > DEFAULT_LINES
    history = _read(wiring, MOST_OBJECTS if wants_more else USUAL_OBJECTS, args.since)

    # 2. Make the lines: each event once, with its operator's name (`signed`), and from `--since` on. Of a run of valid
    # snapshots and passed restore tests, only the newest of each kind is kept (`folded`).
    entries = [entry for entry in history.entries if args.all or entry not in history.of_restores]
    entries = merging.signed(merging.once(entries))
    if args.since is not None:
        entries = [entry for entry in entries if entry.at >= args.since]
    if args.brief:
        entries = [entry for entry in entries if history.is_outage_or_command(entry)]
    if not args.all:
        entries = timeline.folded(entries)

    # 3. Keep the newest lines. With `--since` or `--all`, only `-n` limits them.
    default_lines = len(entries) if args.since or args.all else DEFAULT_LINES
    older_count = max(0, len(entries) - (args.lines or default_lines))
    shown = entries[older_count:]
    shown_from = shown[0].at if older_count else args.since
    history.note_cut_off(shown_from, has_read_most=wants_more)

    # 4. Print them, and then what is missing.
    if args.json:
        unread = [{"what": what, "why": why.why, "detail": plain(why.detail)} for what, why in history.unread]
        document = {"changes": plain(shown), "older": older_count, "last_recovery": plain(history.last_recovery)}
        outages = [outage for outage in history.outages if shown_from is None or outage.at >= shown_from]
        console.result({**document, "outages": plain(outages), "unread": unread})
    elif history.any_read:
        _print_table(shown, older_count, "outage or command" if args.brief else "change")
        # If the operator has chosen a range, print the recovery's phases only if the lines reach back to it.
        if (recovery := history.last_recovery) is not None and not args.brief:
            is_narrowed = args.lines or args.since
            if not is_narrowed or any(entry.at <= recovery.at for entry in shown):
                _print_phases(recovery)

    for what, why in history.unread:
        console.note(f"etcd-asg-agent: not shown: {what}: {why.detail}")

    return 0 if history.any_read else EXIT_FAILED


def _print_table(entries: Sequence[Entry], older_count: int, sought: str) -> None:
    if older_count:
        console.say(f"Older lines are left out ({older_count}): use -n or --since.")
    rows = [(timestamp(entry.at), entry.text) for entry in entries]
    console.rows(table([("time", "change"), *rows]) if rows else [f"No {sought} is recorded."])


def _print_phases(recovery: Recovery) -> None:
    heading = ("began", "took", f"phase of the recovery into generation {recovery.generation}")
    console.say("", *table([heading, *map(phases.row, recovery.phases)]))


def _read(wiring: Wiring, most_objects: int, since: datetime | None) -> History:
    """Read all sources, and return their entries, unsorted.

    Of the batches, only the newest `most_objects` are read, and `since` limits them further. The caller must still
    drop the entries before `since`.
    """
    on_instances = agents_changes(wiring)
    history = History()
    bucket = try_read(lambda: wiring.bucket)
    if isinstance(bucket, Unknown):  # not even its client could be built, so only the agents' files remain
        history.add("the bucket", [bucket])
        _add_changes(history, on_instances, Recorded(), [], has_generations=False)
        return history

    with ThreadPoolExecutor() as pool:  # all at once, so that an unreachable bucket takes one timeout
        futures = {source: pool.submit(_or_unknown, read, wiring) for source, read in FROM_THE_BUCKET.items()}
        oldest_departure = since or SystemClock().wall() - EXPIRES_AFTER
        departed = pool.submit(try_read, partial(departures.read, wiring, oldest_departure))
        earliest = None if since is None else since - BEFORE_SINCE
        recorded = try_read(partial(wiring.recorded.newest, most_objects, earliest))

    for source, future in futures.items():
        history.add(source, future.result())
    if isinstance(recorded, Unknown):
        recorded = Recorded(unread=(recorded,))

    # Besides its entries, the source "generations" has given the records, with an Unknown for each unreadable one.
    records = [item for item in futures["generations"].result() if not isinstance(item, Entry)]
    readable = [record for record in records if isinstance(record, GenerationRecord)]
    history.commanded_at = {record.created_at for record in readable if not record.cause.is_automatic}
    changes = _add_changes(history, on_instances, recorded, readable, has_generations=readable == records)
    _add_losses(history, readable, changes)
    _add_departures(history, departed.result(), readable, changes)
    _add_recoveries(history, bucket, records, changes)
    return history


def _add_changes(
    history: History,
    on_instances: Sequence[Change | Unknown],
    recorded: Recorded,
    records: Sequence[GenerationRecord],
    *,
    has_generations: bool,
) -> list[Change]:
    """Add what agents and commands have recorded, and return the agents' changes.

    `on_instances` comes from the agents' own files, and `recorded` from the bucket. `has_generations` says that all
    generation records could be read.
    """
    in_files = (change for change in on_instances if isinstance(change, Change))
    changes = merging.of_agents(in_files, recorded.batches, filter(None, map(all_lost_by, records)))

    # `IN_THE_RECORD` are the subjects that a generation's record describes better, such as its creation. The agents'
    # changes on these subjects are shown only if a generation's record could not be read.
    shown = (change for change in changes if not (has_generations and change.subject in IN_THE_RECORD))
    entries = [*map(timeline.of_change, shown), *merging.of_commands(recorded.batches)]

    if recorded.unread:
        history.add("changes that the bucket keeps", recorded.unread)

    # `what` completes the message "not shown: …" for each agent whose file could not be read. If the bucket has
    # batches, only the changes that the agent never uploaded can be missing.
    unanswered = [change for change in on_instances if isinstance(change, Unknown)]
    what = "any change that only the instances have" if recorded.batches else "changes of members, leader and hold"
    history.add(what, [*entries, *unanswered])
    history.cut_off_at = recorded.cut_off_at
    return changes


def _add_losses(history: History, records: Sequence[GenerationRecord], changes: Sequence[Change]) -> None:
    """Add the entry of each proven loss, which needs both the records and the agents' changes."""
    losses = [entry for record in records for entry in timeline.of_loss(record, records, changes)]
    # Entries with the same time keep their order, and a loss may have the time of the next generation's creation.
    history.entries[:0] = losses


def _add_departures(
    history: History,
    departed: Sequence[Departure] | Unknown,
    records: Sequence[GenerationRecord],
    changes: Sequence[Change],
) -> None:
    """Add Auto Scaling's causes. They only explain the other sources, so they do not count for `any_read`."""
    if isinstance(departed, Unknown):
        history.unread.append(("why instances were terminated", departed))
    else:
        history.entries += departures.entries(departed, records, changes)


def _add_recoveries(
    history: History, bucket: S3Bucket, records: Sequence[GenerationRecord | Unknown], changes: Sequence[Change]
) -> None:
    """Add the outages, and the phases of the last recovery. Both end when S3 stored a generation's `formed.json`."""
    readable = [record for record in records if isinstance(record, GenerationRecord)]
    stored = try_read(partial(_stored_times, bucket, readable))
    if isinstance(stored, Unknown):
        history.add("the outages, and the last phase of the recovery", [stored])

    # Without all records, an outage that a recovery has ended would seem to have lost nothing.
    elif readable == records:
        formed_at = {generation: times.formed for generation, times in stored.items() if times.formed is not None}
        history.outages = downtime.outages_in(readable, formed_at, changes)
        history.entries += downtime.entries(history.outages)
        history.of_restores.update(map(timeline.of_change, restores.steps_of_stops(readable, formed_at, changes)))
        for record in readable:
            _fold_restore(history, record)

    if (last := phases.last_recovered(records)) is not None:
        times = None if isinstance(stored, Unknown) else stored[last.generation]
        history.last_recovery = phases.recovery_into(last, times, begin_of(last, readable, changes))


def _fold_restore(history: History, record: GenerationRecord) -> None:
    """If `recover` wrote this record, let its entry stand for its imports, its replay and the outage of its stop."""
    history.of_restores.update(timeline.details_of_restore(record, history.entries))
    for outage, entry in zip(history.outages, downtime.entries(history.outages), strict=True):
        if outage.restored_into == record.generation:
            history.of_restores.add(entry)
            place = history.entries.index(timeline.of_generation(record))
            history.entries[place] = timeline.of_generation(record, stopped_for=outage.length)


def _stored_times(bucket: S3Bucket, records: Sequence[GenerationRecord]) -> dict[int, StoredAt]:
    with ThreadPoolExecutor() as pool:
        return dict(zip((record.generation for record in records), pool.map(bucket.stored_at, records), strict=True))


def _or_unknown(read: Callable[[Wiring], Read], wiring: Wiring) -> Read:
    """Return what `read` finds. If it fails as a whole, return that failure as the only item."""
    items = try_read(lambda: read(wiring))
    return [items] if isinstance(items, Unknown) else items


def _generations(wiring: Wiring) -> Read:
    """Return the generation records, with an Unknown for each unreadable one, and then the entries that they give."""
    stored = wiring.bucket.generations()
    records = [record for record in stored if isinstance(record, GenerationRecord)]
    entries: list[Entry] = []
    for record in records:
        entries += (*timeline.of_last_backup(record), timeline.of_generation(record), *timeline.of_replay(record))
    return [*stored, *entries]


def _snapshots(wiring: Wiring) -> Read:
    return list(timeline.of_snapshots(wiring.bucket.snapshots()))


def _restore_tests(wiring: Wiring) -> Read:
    now = SystemClock().wall()
    records = wiring.bucket.restore_tests(RESTORE_TESTS)
    return [record if isinstance(record, Unknown) else timeline.of_restore_test(record, now) for record in records]


def _settings(wiring: Wiring) -> Read:
    return list(settings.entries(wiring.publications.last(settings.PUBLICATIONS)))


FROM_THE_BUCKET = {
    "generations": _generations,
    "snapshots": _snapshots,
    "restore tests": _restore_tests,
    "settings": _settings,
}
"""The readers of the bucket's sources, by the name that a message about a failure gives the source."""
