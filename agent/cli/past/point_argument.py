"""Parses the options that name a state in the past.

A *point* is a time or a revision, as `--at` takes it. A *selector*, as `--from` takes it, is a point or the name of a
snapshot. A text such as "812" or "14:00" could be misread, so parsing a point prints on standard error how it was read.
"""

import argparse
import re
from datetime import datetime, timedelta, tzinfo

from agent.cli.keys.download import NamedSnapshot
from agent.cli.shared import console
from agent.cli.shared.snapshot_names import parse_name
from agent.cli.shared.times import EXAMPLES, NotATime, describe_time, read_time
from agent.model.bucket.log_archive import AtRevision, AtTime, Point
from agent.model.faults import Refused
from agent.model.units import timestamp
from agent.system.clock import SystemClock

Selector = NamedSnapshot | Point
"""A `NamedSnapshot`, or a point. `states.choose` and `states.stored` find its state in the bucket."""

# For the commands' options: `METAVAR` and `HELP` go with `point_argument`, and the others with `selector_argument`.
METAVAR = "TIME|REVISION"
SELECTOR_METAVAR = "NAME|TIME|REVISION"
FORMS = f"{EXAMPLES}, or a revision such as 812"
HELP = f"a point in the past: {FORMS}; a time without a zone is local time"
SELECTOR_HELP = 'a name from `snapshot list`, `latest`, a time such as "10m" or "yesterday 14:00", or a revision'
HISTORY_HELP = f"{SELECTOR_HELP}; NAME@REVISION reads an earlier revision in a snapshot's history"
NEWEST_BY_DEFAULT = "(default: the newest state, with the log archive)"  # for a selector: see `newest_state`

YEAR = timedelta(days=365)


def point_argument(text: str) -> Point:
    """Parse the value of `--at`, for argparse, and say how it was read."""
    try:
        point, echo = parse_point(text, SystemClock().wall())
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    console.note(echo)
    return point


def selector_argument(text: str) -> Selector:
    """Parse a point, NAME or NAME@REVISION, for argparse. Only the bucket can show whether a name is wrong."""
    if is_point(text):
        return point_argument(text)

    name, at, revision = text.partition("@")
    if at and not re.fullmatch(r"[1-9][0-9]{0,17}", revision):  # a positive number that fits etcd's 64 bits
        raise argparse.ArgumentTypeError(f"expected a revision after the @, as in latest@812, got {text!r}")
    return NamedSnapshot(name, int(revision) if at else None)


def is_point(text: str) -> bool:
    """Return whether the text has the form of a time or a revision, valid or not, and is no snapshot's name."""
    try:
        parse_point(text, SystemClock().wall())
    except NotATime:
        return False
    except ValueError:
        pass  # it has the form of a point, but a wrong value, such as revision 0
    # A snapshot's name ends with a time, and so has the form of a time too. As a selector it means the snapshot.
    return parse_name(text) is None


def parse_point(text: str, now: datetime, local: tzinfo | None = None) -> tuple[Point, str]:
    """Return the point, and the line that says how it was read. Raise ValueError, or NotATime for an unknown form."""
    # A bare whole number is always a revision. As a Unix time it needs an @.
    if re.fullmatch(r"[0-9]{1,19}", text.strip()):
        revision = int(text)
        if revision == 0:
            raise ValueError("there is no revision 0: an empty etcd has revision 1")
        return AtRevision(revision), f"{text!r} is revision {revision}{_unix_hint(revision, now)}"

    try:
        reading = read_time(text, now, local)
    except NotATime:
        raise NotATime(f"{text!r} is neither a time nor a revision: write {FORMS}") from None
    if reading.is_whole_day:
        raise ValueError(f'{text!r} is a whole day: add the time of day in quotes, as in "{reading.moment:%F} 14:00"')
    if reading.moment.year < 2000:
        raise ValueError(f"{text!r} is {timestamp(reading.moment)}, which no bucket reaches: check the year")

    return AtTime(reading.moment), reading.echo(now)


def _unix_hint(number: int, now: datetime) -> str:
    """Return a hint if the revision could be meant as a Unix time, in seconds or in milliseconds. Otherwise "".

    A revision bump can make real revisions as large as a Unix time. So only a time near the present gets the hint.
    """
    for seconds in (number, number // 1000):
        if (now - 5 * YEAR).timestamp() <= seconds <= (now + YEAR).timestamp():
            return f": a bare number is a revision, so write @{seconds} if you mean Unix time"
    return ""


def reject_future_time(point: Point, now: datetime, doubts: tuple[str, ...] = ()) -> None:
    """Raise Refused for a time after `now`. `doubts` say why `now` may be wrong."""
    if isinstance(point, AtTime) and point.time > now:
        raise Refused("; ".join((f"{describe_point(point)} is in the future: it is {timestamp(now)} now", *doubts)))


def describe_point(point: Point) -> str:
    return f"revision {point.revision}" if isinstance(point, AtRevision) else describe_time(point.time)
