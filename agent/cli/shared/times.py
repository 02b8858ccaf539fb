"""Reads a time as an operator types or pastes it. Every option that takes a time uses `read_time`.

A text must match one of the forms in full, and have one meaning. The module reads no clock.
"""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, time, timedelta, tzinfo

from agent.cli.shared.time_zones import in_zone, with_zone
from agent.model.documents import YEARS
from agent.model.quantities import NotAQuantity, read_duration
from agent.model.units import duration, timestamp

EXAMPLES = '"10m", "yesterday 14:00", "2026-12-18 14:03 Europe/Berlin", 2026-12-18T13:03:30Z'
LOCAL = "it has no zone, so it is this machine's local time"
ISO_IN_UTC = "it has no zone, and this option reads that form as UTC"

MONTHS = "january february march april may june july august september october november december".split()  # noqa: SIM905
WEEKDAYS = "monday tuesday wednesday thursday friday saturday sunday".split()  # noqa: SIM905
AHEAD = timedelta(days=2)
"""A date without a year that is up to this far ahead is a mistake in the zone or the day, not one of last year."""


def _names(names: list[str]) -> str:
    return "|".join(f"{name[:3]}(?:{name[3:]})?" for name in names)


_WEEKDAY = rf"(?:(?P<weekday>{_names(WEEKDAYS)}),? )?"
_MONTH = rf"(?P<month>{_names(MONTHS)})"
_DAY = r"(?P<day>\d\d?)"
_YEAR = r"(?P<year>\d{4})"
_SECOND = r"(?::(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?"
_CLOCK = rf"(?P<hour>\d\d?)(?::(?P<minute>\d\d){_SECOND}|(?= ?[ap]m\b))(?: ?(?P<half>[ap]m)\b)?"
_NAMED_DAY = r"(?P<named_day>today|yesterday)"
_OFFSET = r"(?:(?:UTC|GMT)(?=.\d\d:?\d\d))?[+-]\d\d(?::?[0-5]\d)?"
_ZONE = rf"(?: ?(?P<zone>{_OFFSET}|(?!Z[_\d-]|(?:[ap]m|today|yesterday)\b)[a-z][\w/+-]*))?"
_ISO_DATE = rf"{_YEAR}-(?P<month>\d\d)-(?P<day>\d\d)"
_STAMP = rf"{_YEAR}(?P<month>\d\d)(?P<day>\d\d)T(?P<hour>\d\d)(?P<minute>\d\d)(?P<second>\d\d)"
_DATES = (rf"{_WEEKDAY}{_MONTH} {_DAY}", rf"{_WEEKDAY}{_DAY} {_MONTH}")

ISO_FORMS = (
    rf"{_ISO_DATE}[T ](?P<hour>\d\d):(?P<minute>\d\d){_SECOND}{_ZONE}",  # RFC 3339, journalctl's short-iso
    rf"(?:snapshots/\d+/\d+-)?{_STAMP}{_ZONE}",  # as in the names of snapshots
)
OTHER_FORMS = (
    rf"{_ISO_DATE}(?: (?=[a-z]){_ZONE})?",
    rf"{_ISO_DATE}T(?P<hour>\d\d)(?=[Z+-]){_ZONE}",  # date -Ihours
    rf"{_WEEKDAY}{_YEAR}[/-](?P<month>\d\d?)[/-]{_DAY},? {_CLOCK}{_ZONE}",  # journalctl's short-full, Go's log
    *(rf"{each} {_CLOCK}{_ZONE}(?: {_YEAR})?" for each in _DATES),  # date, journalctl's short and short-precise
    *(rf"{each},? {_YEAR},? {_CLOCK}{_ZONE}" for each in _DATES),  # date -R, date in some locales
    rf"{_DATES[0]} {_CLOCK} {_YEAR}{_ZONE}",  # openssl, git
    rf"(?:{_NAMED_DAY},? (?:at )?)?{_CLOCK}{_ZONE}",
    rf"{_CLOCK}{_ZONE},? {_NAMED_DAY}",
    _NAMED_DAY,
)
SPELLINGS = (
    (r"(:\d\d(?:\.\d+)? [+-]\d{4}) (?:[a-z]{3,5}|[+-]\d{2,4})(?: m=[+-][\d.]+)?$", r"\1"),  # Go: offset, then name
    (r" \(((?:UTC|GMT)(?:[+-][\d:]+)?)\)$", r" \1"),  # the AWS console
    (r"^(in )?an? (?=[a-z]{3,}(?: ago)?$)", r"\g<1>1 "),  # an hour ago
)
"""Each is replaced before the forms are tried."""
UNIX = r"@(\d{1,19}(?:\.\d+)?)|(\d{10}\.\d+)"  # the latter is journalctl's short-unix
RELATIVE = r"(?:-|(?P<ahead>\+|in ))?(?P<length>\d.*?[a-z])(?P<ago> ago| old)?"


class NotATime(ValueError):
    """The text has none of the forms, so it may be something else, such as a name."""


@dataclass(frozen=True, slots=True)
class Reading:
    """What a text was understood as."""

    text: str
    moment: datetime  # in the zone that it was read in
    assumed: str = ""  # what the text left open
    is_whole_day: bool = False  # the text has no time of day, and `moment` is the day's start

    def echo(self, now: datetime) -> str:
        """Return the line that tells the operator how the text was read."""
        age = duration(abs(now - self.moment))
        when = f"{age} ago" if self.moment <= now else f"{age} in the future"
        return f"{self.text!r} is {describe_time(self.moment)}, {when}{f': {self.assumed}' if self.assumed else ''}"


def describe_time(moment: datetime) -> str:
    """Return the time with its own offset, and in UTC if that differs. A zone's name can be ambiguous."""
    if not moment.utcoffset():
        return timestamp(moment)
    offset = f"{moment:%z}"
    return f"{moment:%F %T} {offset[:3]}:{offset[3:]} ({timestamp(moment)})"


def read_time(text: str, now: datetime, local: tzinfo | None = None, *, iso_is_utc: bool = False) -> Reading:
    """Return the one moment that the text means. Raise ValueError with the reason, or NotATime.

    A time without a zone is in `local`, by default this machine's zone. With `iso_is_utc`, one in ISO 8601 is in UTC.
    """
    text = " ".join(text.split())
    try:
        return (_iso_in_utc(text, now) if iso_is_utc else None) or _read(text, now, local)
    except NotATime:
        raise
    except (ValueError, OverflowError) as error:
        raise ValueError(f"{text!r} is not a valid time: {error}") from error


def _iso_in_utc(text: str, now: datetime) -> Reading | None:
    with suppress(ValueError):
        moment = datetime.fromisoformat(text)
        if moment.year in YEARS:
            return Reading(text, moment) if moment.tzinfo else Reading(text, moment.replace(tzinfo=UTC), ISO_IN_UTC)
    if _match(rf"{_ISO_DATE} {_CLOCK}", text):  # 9:03 means the same as 09:03
        return replace(_read(text, now, UTC), assumed=ISO_IN_UTC)
    return None


def _read(text: str, now: datetime, local: tzinfo | None) -> Reading:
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
    if match := _match(r"([^()]+) \(([^()]+ UTC)\)", text):  # as `describe_time` prints it
        first, second = (_read(each, now, local) for each in match.groups())
        if first.moment.astimezone(UTC) != second.moment:
            raise ValueError("its two times differ: give one of them")
        return replace(first, text=text)
    if _match(r"\d\d?([/.-])\d\d?\1\d\d(\d\d)?\b.*", text):
        raise ValueError("countries order the day and the month differently: write the date as YYYY-MM-DD")
    if _match(r"\d+", text):
        raise NotATime(f"{text!r} is only a number: add a unit, as in 10m, or write @{text} for Unix time")

    raise NotATime(f"{text!r} is not a time: write one such as {EXAMPLES}")


def _from_now(text: str) -> timedelta | None:
    """Return how far a relative time is ahead, or None for another form. A plain duration is in the past."""
    match = _match(RELATIVE, text)
    if match is None or (match["ahead"] and match["ago"]):
        return timedelta(0) if text.lower() == "now" else None
    try:
        return read_duration(match["length"]) * (1 if match["ahead"] else -1)
    except NotAQuantity as cause:
        if match["ago"] and str(cause):  # without that word it may be a name
            raise
        return None


def _match(form: str, text: str) -> re.Match[str] | None:
    return re.fullmatch(form, text, re.ASCII | re.IGNORECASE)


def _unix_time(number: str) -> datetime:
    seconds, _, fraction = number.partition(".")
    if len(seconds) > 11:
        raise ValueError("Unix time counts seconds, not milliseconds or less")
    return datetime.fromtimestamp(int(seconds), UTC).replace(microsecond=_microseconds(fraction))


def _microseconds(fraction: str) -> int:
    return int(fraction[:6].ljust(6, "0"))


def _from_parts(text: str, parts: dict[str, str], now: datetime, local: tzinfo | None, *, is_iso: bool) -> Reading:
    """Return the moment of a form's named groups."""
    clock = _time_of_day(parts)
    zone = parts.get("zone")

    def place(shown: datetime) -> datetime:
        if shown.year not in YEARS:
            raise ValueError("check the year")
        return in_zone(shown, local) if zone is None else with_zone(shown, zone, local, prefer_zone=is_iso)

    if "year" in parts:
        day = date(int(parts["year"]), _month(parts["month"]), int(parts["day"]))
        assumed = []
    elif "month" in parts:
        day = _last_date(_month(parts["month"]), int(parts["day"]), (now + AHEAD).date())
        assumed = [f"it has no year, so it is in {day.year}"]
    else:
        noon = place(datetime.combine(now.date(), time(12)))  # only to learn the zone
        today = now.astimezone(local if zone is None else noon.tzinfo).date()
        day = today - timedelta(days=parts.get("named_day", "").lower() == "yesterday")
        assumed = [] if "named_day" in parts else ["it has no date, so it is today"]

    weekday = WEEKDAYS[day.weekday()]
    if not weekday.startswith(parts.get("weekday", "").lower()):
        raise ValueError(f"{day} is a {weekday.title()}: correct the date or the weekday")

    assumed += [LOCAL] * (zone is None)
    return Reading(text, place(datetime.combine(day, clock)), "; ".join(assumed), is_whole_day="hour" not in parts)


def _time_of_day(parts: dict[str, str]) -> time:
    hour, minute, second = (int(parts.get(each, 0)) for each in ("hour", "minute", "second"))
    if "half" in parts:
        if not 1 <= hour <= 12:
            raise ValueError(f"with {parts['half']}, the hour must be in 1..12")
        hour = hour % 12 + 12 * (parts["half"].lower() == "pm")
    return time(hour, minute, second, _microseconds(parts.get("fraction", "")))


def _month(text: str) -> int:
    return int(text) if text.isdigit() else [month[:3] for month in MONTHS].index(text[:3].lower()) + 1


def _last_date(month: int, day: int, limit: date) -> date:
    """Return the last date up to `limit` with this month and day."""
    return date(limit.year - ((month, day) > (limit.month, limit.day)), month, day)
