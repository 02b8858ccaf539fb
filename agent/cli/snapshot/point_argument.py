"""Reads the value of `--at`: a revision, or a time with or without a zone. It never guesses which time is meant."""

from __future__ import annotations

import argparse
import re
from datetime import UTC, datetime, tzinfo
from zoneinfo import ZoneInfo

from agent.model.bucket.log_archive import AtRevision, AtTime, Point
from agent.model.faults import Refused

METAVAR = "TIME|REVISION"
FORMS = '"2026-12-18 14:03", "2026-12-18 14:03:30 Europe/Berlin", 2026-12-18T13:03:30Z, or a revision such as 812'
HELP = f"a point in the past: {FORMS}; a time without a zone is local time"

REVISION = re.compile(r"[0-9]{1,19}")
TIME = re.compile(
    r"(?P<time>\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d([.,]\d+)?)?|\d{8}T\d{6})"
    r" ?((?P<offset>Z|[+-]\d\d(:?[0-5]\d)?)|(?P<zone>[A-Za-z][\w/+-]*))?",
    re.ASCII,
)


def point_argument(text: str) -> Point:
    """`parse_point` for argparse."""
    try:
        return parse_point(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def parse_point(text: str, local: tzinfo | None = None) -> Point:
    """Return the point, or raise ValueError. A time without a zone is in `local`, by default this machine's zone."""
    text = " ".join(text.split())
    if REVISION.fullmatch(text):
        if int(text) == 0:
            raise ValueError("there is no revision 0: an empty etcd has revision 1")
        return AtRevision(int(text))
    match = TIME.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is neither a date with a time nor a revision: write {FORMS}")
    try:
        time = datetime.fromisoformat(match["time"] + (match["offset"] or ""))
    except ValueError as error:
        raise ValueError(f"{text!r} is not a valid time: {error}") from error
    if not 2000 <= time.year < 9999:  # zones cannot be applied near the limits of `datetime`
        raise ValueError(f"{text!r} cannot be in a log archive: check the year")
    if time.tzinfo is not None:
        return AtTime(time)
    return AtTime(_in_zone(time, _zone(match["zone"]) if match["zone"] else local))


def _zone(name: str) -> tzinfo:
    if name.upper() in ("UTC", "Z"):  # these need no zone database
        return UTC
    try:
        return ZoneInfo(name)
    except (LookupError, ValueError, OSError) as error:
        hint = "write a name such as Europe/Berlin, or an offset such as +01:00"
        raise ValueError(f"this machine does not know the time zone {name!r}: {hint}") from error


def _in_zone(time: datetime, zone: tzinfo | None) -> datetime:
    """Return the one moment at which the zone's clocks showed this time."""
    moments = sorted({time.replace(tzinfo=zone, fold=fold).timestamp() for fold in (0, 1)})
    readings = [datetime.fromtimestamp(each, UTC).astimezone(zone) for each in moments]
    if len(readings) == 1:
        return readings[0]
    if readings[0].replace(tzinfo=None) != time:
        raise ValueError(f"{time} does not exist in that zone, because the clocks were put forward: give it in UTC")
    either = " or ".join(each.isoformat() for each in readings)
    raise ValueError(f"{time} occurs twice in that zone, because the clocks were put back: write {either}")


def reject_future_time(point: Point, now: datetime) -> None:
    """Raise Refused for a time after `now`."""
    if isinstance(point, AtTime) and point.time > now:
        raise Refused(f"{describe_point(point)} is in the future: it is {now.astimezone(UTC):%F %X} UTC now")


def describe_point(point: Point) -> str:
    """Return the point in words. A time names its zone, and is repeated in UTC."""
    if isinstance(point, AtRevision):
        return f"revision {point.revision}"
    time = point.time
    in_utc = f"{point.time.astimezone(UTC):%F %X} UTC"
    if not time.utcoffset():
        return in_utc
    return f"{time:%F %X} {time.tzinfo if isinstance(time.tzinfo, ZoneInfo) else time.tzname()} ({in_utc})"
