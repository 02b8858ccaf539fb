"""Reads a time as an operator types or pastes it. Every option that takes a time uses `read_time`.

A *form* is one way to write a time, as a regular expression. A text must match a form in full, and have one meaning.
docs/reference/times.md lists the forms. `_read` tries Unix time, then dates and times of day, then relative times such
as "10m". For a date or a time of day, `_from_parts` fills in what the text leaves out, such as the year or the zone,
and notes each assumption for the operator. The module reads no clock: the caller passes `now`.
"""

import re
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, time, timedelta, tzinfo

from agent.cli.shared.time_zones import in_zone, with_zone
from agent.model.documents import YEARS
from agent.model.quantities import NotAQuantity, read_duration
from agent.model.units import duration, timestamp

EXAMPLES = '"10m", "yesterday 14:00", "2026-12-18 14:03 Europe/Berlin", 2026-12-18T13:03:30Z'
# The assumptions that `Reading.echo` tells the operator.
LOCAL = "it has no zone, so it is this machine's local time"
ISO_IN_UTC = "it has no zone, and this option reads that form as UTC"

MONTHS = "january february march april may june july august september october november december".split()  # noqa: SIM905
WEEKDAYS = "monday tuesday wednesday thursday friday saturday sunday".split()  # noqa: SIM905
AHEAD = timedelta(days=2)
"""How far in the future a date without a year may be. A later one is read as last year's.

On 18 December, "Dec 19" is probably a mistake in the zone or the day, and must not be read as a year ago.
"""


# ---- the forms, as regular expressions that ignore case --------------------------------------------------------------
def _names(names: list[str]) -> str:
    """Return a pattern that matches each name in full, and by its first three letters."""
    return "|".join(f"{name[:3]}(?:{name[3:]})?" for name in names)


_WEEKDAY = rf"(?:(?P<weekday>{_names(WEEKDAYS)}),? )?"
_MONTH = rf"(?P<month>{_names(MONTHS)})"
_DAY = r"(?P<day>\d\d?)"
_YEAR = r"(?P<year>\d{4})"
_SECOND = r"(?::(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?"  # optional: ":30", ":30.25"
# "14:03", "2:03:30 pm", "2pm". An hour without minutes needs am or pm.
_CLOCK = rf"(?P<hour>\d\d?)(?::(?P<minute>\d\d){_SECOND}|(?= ?[ap]m\b))(?: ?(?P<half>[ap]m)\b)?"
_NAMED_DAY = r"(?P<named_day>today|yesterday)"
# "+01", "+0100", "UTC+01:00". "UTC+2" without minutes is ambiguous, because POSIX reads it as two hours behind UTC.
_OFFSET = r"(?:(?:UTC|GMT)(?=.\d\d:?\d\d))?[+-]\d\d(?::?[0-5]\d)?"
# Optional: an offset, or a name such as "CET" or "Europe/Berlin". am, pm, today and yesterday are no such names. Nor is
# a Z with more behind it, as in the quarantine entry "20261122T070000Z-g000001-fenced", which must not pass for a time.
_ZONE = rf"(?: ?(?P<zone>{_OFFSET}|(?!Z[_\d-]|(?:[ap]m|today|yesterday)\b)[a-z][\w/+-]*))?"
_ISO_DATE = rf"{_YEAR}-(?P<month>\d\d)-(?P<day>\d\d)"
_STAMP = rf"{_YEAR}(?P<month>\d\d)(?P<day>\d\d)T(?P<hour>\d\d)(?P<minute>\d\d)(?P<second>\d\d)"  # "20261218T130330"
_DATES = (rf"{_WEEKDAY}{_MONTH} {_DAY}", rf"{_WEEKDAY}{_DAY} {_MONTH}")  # "Fri Dec 18", "Fri, 18 Dec"

# The whole forms. They are two lists only because they read a zone such as "CET" differently (see `_from_parts`).
ISO_FORMS = (
    rf"{_ISO_DATE}[T ](?P<hour>\d\d):(?P<minute>\d\d){_SECOND}{_ZONE}",  # RFC 3339, journalctl's short-iso
    rf"(?:snapshots/\d+/\d+-)?{_STAMP}{_ZONE}",  # as in the names of snapshots
)
OTHER_FORMS = (
    rf"{_ISO_DATE}(?: (?=[a-z]){_ZONE})?",  # a whole day: "2026-12-18", "2026-12-18 UTC"
    rf"{_ISO_DATE}T(?P<hour>\d\d)(?=[Z+-]){_ZONE}",  # date -Ihours
    rf"{_WEEKDAY}{_YEAR}[/-](?P<month>\d\d?)[/-]{_DAY},? {_CLOCK}{_ZONE}",  # journalctl's short-full, Go's log
    *(rf"{day} {_CLOCK}{_ZONE}(?: {_YEAR})?" for day in _DATES),  # date, journalctl's short and short-precise
    *(rf"{day},? {_YEAR},? {_CLOCK}{_ZONE}" for day in _DATES),  # date -R, date in some locales
    rf"{_DATES[0]} {_CLOCK} {_YEAR}{_ZONE}",  # openssl, git
    rf"(?:{_NAMED_DAY},? (?:at )?)?{_CLOCK}{_ZONE}",  # "14:00", "yesterday at 14:00"
    rf"{_CLOCK}{_ZONE},? {_NAMED_DAY}",  # "2pm yesterday"
    _NAMED_DAY,
)
SPELLINGS = (
    # Go prints the offset, the zone's name, and maybe its monotonic clock: "10:45:00 +0100 CET m=+12.5".
    (r"(:\d\d(?:\.\d+)? [+-]\d{4}) (?:[a-z]{3,5}|[+-]\d{2,4})(?: m=[+-][\d.]+)?$", r"\1"),
    (r" \(((?:UTC|GMT)(?:[+-][\d:]+)?)\)$", r" \1"),  # the AWS console: "14:03:30 (UTC+01:00)"
    (r"^(in )?an? (?=[a-z]{3,}(?: ago)?$)", r"\g<1>1 "),  # "an hour ago" becomes "1 hour ago"
)
"""Pairs of a pattern and its replacement, which simplify a text before the forms are tried."""

UNIX = r"@(\d{1,19}(?:\.\d+)?)|(\d{10}\.\d+)"  # "@1798364700", or journalctl's short-unix: "1798364700.25"
RELATIVE = r"(?:-|(?P<ahead>\+|in ))?(?P<length>\d.*?[a-z])(?P<ago> ago| old)?"
"""A distance from now. "10m", "-10m" and "10m ago" all mean the past. Only "+10m" and "in 10m" mean the future."""


# ---- reading a text --------------------------------------------------------------------------------------------------


class NotATime(ValueError):
    """The text has none of the forms, so it may be something else, such as a name."""


@dataclass(frozen=True, slots=True)
class Reading:
    """What a text was understood as."""

    text: str
    moment: datetime  # in the zone that it was read in
    assumed: str = ""  # what was assumed because the text left it open, in words for the operator; "": nothing
    is_whole_day: bool = False  # the text has no time of day, and `moment` is the day's start

    def echo(self, now: datetime) -> str:
        """Return the line that tells the operator how the text was read."""
        age = duration(abs(now - self.moment))
        when = f"{age} ago" if self.moment <= now else f"{age} in the future"
        return f"{self.text!r} is {describe_time(self.moment)}, {when}{f': {self.assumed}' if self.assumed else ''}"


def describe_time(moment: datetime) -> str:
    """Return the time with its own offset, and in UTC if that differs. It names no zone, which could be ambiguous."""
    if not moment.utcoffset():
        return timestamp(moment)
    offset = f"{moment:%z}"
    return f"{moment:%F %T} {offset[:3]}:{offset[3:]} ({timestamp(moment)})"


def read_time(text: str, now: datetime, local: tzinfo | None = None, *, iso_is_utc: bool = False) -> Reading:
    """Return the one moment that the text means.

    Raise NotATime if the text has no known form. Raise a plain ValueError if it has a form but no single valid
    meaning, such as 30 February.

    A time without a zone is in `local`, by default this machine's zone. `iso_is_utc` is the exception of
    `history --since`: an ISO 8601 time without a zone, such as "2026-12-18 14:03", is then in UTC.
    """
    text = " ".join(text.split())
    try:
        if iso_is_utc and (reading := _iso_in_utc(text, now)):
            return reading
        return _read(text, now, local)
    except NotATime:  # a ValueError too, but callers must be able to tell it from the others
        raise
    except (ValueError, OverflowError) as error:
        raise ValueError(f"{text!r} is not a valid time: {error}") from error


def _iso_in_utc(text: str, now: datetime) -> Reading | None:
    """Return the reading of an ISO 8601 time, which is in UTC unless it has an offset. None for any other form."""
    with suppress(ValueError):
        moment = datetime.fromisoformat(text)
        if moment.year in YEARS:  # with any other year, later arithmetic could overflow
            return Reading(text, moment) if moment.tzinfo else Reading(text, moment.replace(tzinfo=UTC), ISO_IN_UTC)

    # `fromisoformat` rejects "2026-12-18 9:03". That must be in UTC as well, or it would differ from "… 09:03".
    if _match(rf"{_ISO_DATE} {_CLOCK}", text):
        return replace(_read(text, now, UTC), assumed=ISO_IN_UTC)
    return None


def _read(text: str, now: datetime, local: tzinfo | None) -> Reading:
    """Return the reading by the first form that matches. Raise ValueError, or NotATime if no form matches."""
    if match := _match(UNIX, text):
        return Reading(text, _unix_time(match[1] or match[2]))

    plain = text
    for spelling, meant in SPELLINGS:
        plain = re.sub(spelling, meant, plain, flags=re.ASCII | re.IGNORECASE)

    for form in (*ISO_FORMS, *OTHER_FORMS):
        if match := _match(form, plain):
            parts = {name: value for name, value in match.groupdict().items() if value is not None}
            return _from_parts(text, parts, now, local, is_iso=form in ISO_FORMS)

    if (offset := _from_now(plain)) is not None:
        return Reading(text, now.astimezone(UTC) + offset)

    # A time that was pasted from `describe_time` has the same moment twice: with its offset, and in UTC. If the
    # operator has edited only one of them, it is unclear which is meant.
    if match := _match(r"([^()]+) \(([^()]+ UTC)\)", text):
        first, second = (_read(part, now, local) for part in match.groups())
        if first.moment.astimezone(UTC) != second.moment:
            raise ValueError("its two times differ: give one of them")
        return replace(first, text=text)

    # No form matches. Two common mistakes, such as "03/04/2026" and "10", get a message of their own. The first is
    # clearly meant as a date. The second raises NotATime, because a number may be something else, such as a revision.
    if _match(r"\d\d?([/.-])\d\d?\1\d\d(\d\d)?\b.*", text):
        raise ValueError("countries order the day and the month differently: write the date as YYYY-MM-DD")
    if _match(r"\d+", text):
        raise NotATime(f"{text!r} is only a number: add a unit, as in 10m, or write @{text} for Unix time")

    raise NotATime(f"{text!r} is not a time: write one such as {EXAMPLES}")


def _from_now(text: str) -> timedelta | None:
    """Return how far a relative time is ahead, or None for another form. A plain duration is in the past."""
    if text.lower() == "now":
        return timedelta(0)
    match = _match(RELATIVE, text)
    if match is None or (match["ahead"] and match["ago"]):
        return None

    try:
        return read_duration(match["length"]) * (1 if match["ahead"] else -1)
    except NotAQuantity as cause:
        # The exception has a message only if it can explain the mistake, as for "3 months". Report that only if the
        # text ends with "ago" or "old". Without such a word the text need not be a time: it may be a name.
        if match["ago"] and str(cause):
            raise
        return None


def _match(form: str, text: str) -> re.Match[str] | None:
    return re.fullmatch(form, text, re.ASCII | re.IGNORECASE)


def _unix_time(number: str) -> datetime:
    seconds, _, fraction = number.partition(".")
    if len(seconds) > 11:  # a present time has 10 digits in seconds, and 13 in milliseconds
        raise ValueError("Unix time counts seconds, not milliseconds or less")
    return datetime.fromtimestamp(int(seconds), UTC).replace(microsecond=_microseconds(fraction))


def _microseconds(fraction: str) -> int:
    return int(fraction[:6].ljust(6, "0"))


def _from_parts(text: str, parts: dict[str, str], now: datetime, local: tzinfo | None, *, is_iso: bool) -> Reading:
    """Return the reading of a form's named groups, which are `parts`. `is_iso`: the form is one of `ISO_FORMS`."""
    clock = _time_of_day(parts)
    zone = parts.get("zone")

    def place(shown: datetime) -> datetime:
        """Return the moment at which the clocks of the text's zone, or else of the local zone, showed this time."""
        if shown.year not in YEARS:  # with any other year, applying a zone could overflow
            raise ValueError("check the year")
        # "CET" can be the local zone's abbreviation, or the name of a zone with daylight saving. Programs such as
        # `date` print the local abbreviation, so that meaning comes first. Only after an ISO time does the zone.
        return in_zone(shown, local) if zone is None else with_zone(shown, zone, local, prefer_zone=is_iso)

    # Find the day. The text may lack the year, or the whole date.
    if "year" in parts:
        day = date(int(parts["year"]), _month(parts["month"]), int(parts["day"]))
        assumed = []
    elif "month" in parts:
        day = _last_date(_month(parts["month"]), int(parts["day"]), (now + AHEAD).date())
        assumed = [f"it has no year, so it is in {day.year}"]
    else:
        # Which day is today depends on the zone. Only `place` can resolve the text's zone, and it needs a time. So
        # place today's noon, only to get its `tzinfo`.
        noon = place(datetime.combine(now.date(), time(12)))
        today = now.astimezone(local if zone is None else noon.tzinfo).date()
        is_yesterday = parts.get("named_day", "").lower() == "yesterday"
        day = today - timedelta(days=1 if is_yesterday else 0)
        assumed = [] if "named_day" in parts else ["it has no date, so it is today"]

    # A weekday in the text must agree with that day. Without one, the test passes: every name starts with "".
    weekday = WEEKDAYS[day.weekday()]
    if not weekday.startswith(parts.get("weekday", "").lower()):
        raise ValueError(f"{day} is a {weekday.title()}: correct the date or the weekday")

    if zone is None:
        assumed.append(LOCAL)
    return Reading(text, place(datetime.combine(day, clock)), "; ".join(assumed), is_whole_day="hour" not in parts)


def _time_of_day(parts: dict[str, str]) -> time:
    hour, minute, second = (int(parts.get(unit, 0)) for unit in ("hour", "minute", "second"))
    if "half" in parts:  # am or pm
        if not 1 <= hour <= 12:
            raise ValueError(f"with {parts['half']}, the hour must be in 1..12")
        hour = hour % 12 + (12 if parts["half"].lower() == "pm" else 0)
    return time(hour, minute, second, _microseconds(parts.get("fraction", "")))


def _month(text: str) -> int:
    return int(text) if text.isdigit() else [month[:3] for month in MONTHS].index(text[:3].lower()) + 1


def _last_date(month: int, day: int, limit: date) -> date:
    """Return the latest date with this month and day that is not after `limit`.

    Only the twelve months up to `limit` count. Raise ValueError if they have no such day, as with 29 February.
    """
    is_after_limit = (month, day) > (limit.month, limit.day)
    return date(limit.year - 1 if is_after_limit else limit.year, month, day)
