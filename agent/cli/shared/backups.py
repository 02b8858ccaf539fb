"""Opens backups that are not the live bucket's: `--as-of TIME` reads the bucket as it was.

That helps after the backups were deleted or overwritten, because a bucket with versioning still has the old objects.
A *view* (`PastObjects`) is a read-only bucket that shows each object in the version that was current at that time.
Old versions may have expired, so this module also warns of what the view may lack.
"""

import argparse
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from agent.cli.shared import console
from agent.cli.shared.own_clock import own_clock_warnings
from agent.cli.shared.progress import counting, progress
from agent.cli.shared.times import EXAMPLES, describe_time, read_time
from agent.model.bucket.catalogue import newest_first
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import AtTime
from agent.model.faults import NothingChanged, Refused, try_read
from agent.model.known import Unknown, UnknownReason
from agent.model.units import counted, time_argument, timestamp
from agent.system.clock import SystemClock
lazy from agent.bucket.chunk_store import chunk_folder
lazy from agent.bucket.past_objects import PastObjects

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from agent.wiring.clients import Wiring


HELP = (
    f"read the bucket as it was just before this time, from its object versions: {EXAMPLES}; "
    "needs an operator's credentials"
)
NEEDS = "--as-of needs s3:ListBucketVersions and s3:GetObjectVersion, which only the operator's policy has"
FOLDERS = {"snapshots/": "snapshots", "log/": "chunks of the log archive"}
"""The bucket's folders that hold backups, each with its name in a warning."""

SAME_MOMENT = timedelta(seconds=2)
"""How far a chosen point may be after `--as-of`, and still count as the same time.

`--as-of 10m --at 10m` must be accepted, although the two times differ slightly: the options are parsed one after the
other, and `--as-of` drops the fraction of a second.
"""


@dataclass(frozen=True, slots=True)
class Backups:
    """Snapshots, a log archive and their records outside the live bucket: its past state, or a bucket copy.

    A command reads data from them. The current generation and the hold are still those of the live bucket.
    """

    name: str  # such as "the bucket as of …"
    clients: Wiring  # its `bucket`, `store` and `chunks` read these backups, and refuse every write
    changed_at: Callable[[str], datetime | None] = lambda _: None
    """For a past state, returns when the object of this key was later deleted or overwritten. Otherwise None."""
    doubts: tuple[str, ...] = ()  # why they may be incomplete


def add_as_of_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--as-of", type=_past_time, metavar="TIME", help=HELP)


def _past_time(text: str) -> datetime:
    """Parse the value of `--as-of`, and say on standard error how it was understood."""
    now = SystemClock().wall()
    try:
        reading = read_time(text, now)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error

    if reading.is_whole_day:
        example = f'"{reading.moment:%F} 14:00"'
        raise argparse.ArgumentTypeError(f"{text!r} is a whole day: add the time of day in quotes, as in {example}")
    if reading.moment > now:
        raise argparse.ArgumentTypeError(
            f"{describe_time(reading.moment)} is in the future: it is {timestamp(now)} now"
        )

    console.note(reading.echo(now))
    return reading.moment


def backups_as_of(
    clients: Wiring, time: datetime | None, wanted: object = None, name: str = "the bucket"
) -> Backups | None:
    """Return the bucket as it was at `time`, or None if `time` is None, as it is without `--as-of`.

    `wanted` is the parsed value of the option that chooses a snapshot or a point, such as `--at` or `--from`. If that
    is a time, it must not be after `time`. Any other value is ignored. `name` is what messages call the bucket.

    Warnings that the backups may be incomplete go to standard error. Raise Refused if the bucket's versions cannot be
    read, or if it had no snapshot at that time.
    """
    if time is None:
        return None

    if isinstance(wanted, AtTime) and wanted.time > time + SAME_MOMENT:
        why = f"{describe_time(wanted.time)} is after --as-of, and the bucket had no later writes then"
        raise Refused(f"{why}: name an earlier point, or a later --as-of", UnknownReason.OURS)

    # The first listing also shows whether these credentials may read old versions.
    view = PastObjects(
        clients.objects,
        time,
        lambda folder: progress(f"listing {folder}", 0, unit=counting("versions")),
        name,
    )
    try:
        is_empty = not any(view.listed("snapshots/"))
    except Refused as refused:
        if refused.unknown.why is not UnknownReason.DENIED:
            raise
        raise Refused(f"{NEEDS}: {refused}") from refused

    # Warn before refusing an empty view, because a warning may explain why it is empty.
    past = clients.reading(view)  # the same clients, but with the view in place of the bucket
    doubts = (*_why_incomplete(clients, time), *_deleted_earlier(view, past))
    for warning in (*doubts, *own_clock_warnings(clients.clock.wall, clients.objects.now)):
        console.note(f"warning: {warning}")
    if is_empty:
        why = "that is before the first one, or after their deletion, or their versions are gone"
        raise Refused(f"{view} has no snapshot: {why}. Try another time", UnknownReason.OURS)

    return Backups(str(view), past, view.changed_at, doubts)


def require_newest_state(backups: Backups | None, time: datetime | None, wanted: object) -> None:
    """Raise Refused if the newest state as of `time` is to be restored, and the backups may lack a part of it.

    The arguments are the result and the arguments of `backups_as_of`. A state that the operator has named passes.
    """
    if backups is None or time is None or wanted is not None or not backups.doubts:
        return
    raise NothingChanged(
        f"{backups.name} may lack writes. If a warning above names an earlier --as-of, "
        f"try that. To restore what is left, add --from {time_argument(time)}, or a point from `snapshot list --as-of`",
        UnknownReason.OURS,
    )


def _deleted_earlier(view: PastObjects, past: Wiring) -> Iterator[str]:
    """Yield a warning if chunks that follow the newest snapshot were deleted before the view's time.

    Retention never deletes those chunks, so something else has, and an earlier `--as-of` would keep their writes.
    This is typical of `aws s3 rm --recursive`, which deletes `log/` before it reaches the snapshots.

    `past` are the clients that read through `view`.
    """
    newest = next((snapshot.name for snapshot in newest_first(past.bucket.snapshots())), None)
    if newest is None:
        return

    # The time in the name is by an instance's clock. If that was ahead, S3's date of the upload is the earlier one.
    taken_at = min(newest.taken_at, view.stored_at(newest.data_key) or newest.taken_at)
    deletions = [view.first_deletion(chunk_folder(newest.generation), stored_since=taken_at)]

    # A later generation without a snapshot has all its writes in its own chunks. An unreadable record gives no warning
    # here, because a command that restores the newest state must read that record too.
    head = try_read(lambda: past.bucket.newest_records().valid)
    if isinstance(head, GenerationRecord) and head.generation > newest.generation:
        deletions.append(view.first_deletion(chunk_folder(head.generation), datetime.min.replace(tzinfo=UTC)))

    if deletion_began := min(filter(None, deletions), default=None):
        why = "chunks of the log archive that follow the newest snapshot were deleted before that time"
        yield f"WRITES MAY BE MISSING: {why}. To keep them, use --as-of {time_argument(deletion_began)}"


def _why_incomplete(clients: Wiring, time: datetime) -> Iterator[str]:
    """Yield the reasons why the bucket's settings may have let object versions of that time vanish.

    An expired version leaves no trace, so only the settings can show the risk. Raise Refused if the bucket has never
    kept versions.
    """
    bucket = clients.bucket
    versioning = try_read(bucket.versioning)
    if versioning == "":  # otherwise "Enabled", "Suspended" or Unknown
        raise Refused(
            f"bucket {clients.objects.bucket} has never had versioning, so what was deleted or overwritten in it is "
            "gone, and --as-of cannot show it. Use the members' data or a backup file (`recover --help`)",
            UnknownReason.OURS,
        )
    if versioning != "Enabled":
        yield f"any object of that time MAY BE MISSING: the bucket's versioning is {versioning}"

    kept_for = try_read(lambda: bucket.versions_kept_for(FOLDERS))
    if isinstance(kept_for, Unknown):
        yield f"versions of that time may have expired: the bucket's lifecycle rules are {kept_for}"
        return

    # A version that was current at `time` was deleted or overwritten after it. So it can have expired only if the
    # rule's whole period has passed since `time`.
    for folder, period in kept_for.items():
        if clients.clock.wall() - time >= period:
            why = f"a lifecycle rule expires their versions {counted(period.days, 'day')} after a deletion"
            yield f"{FOLDERS[folder]} of that time MAY BE MISSING, the newest too: {why}"
