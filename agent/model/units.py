"""Prints counts, lists, durations, sizes and times for people.

A printed duration, size or time is also a valid value of an option or a setting, so keep it readable by those.
JSON, metrics and stored documents have formats of their own.
"""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta


def counted(count: int, one: str, several: str = "") -> str:
    """Return the number with the words that agree with it. By default, `several` is `one` with an s."""
    return f"{count:,} {one if count == 1 else several or one + 's'}"


def all_of(words: Iterable[str]) -> str:
    """Return "a", "a and b" or "a, b and c", or "" for no words."""
    return _listed(list(words), "and")


def one_of(words: Iterable[str]) -> str:
    """Return "a", "a or b" or "a, b or c", or "" for no words."""
    return _listed(list(words), "or")


def _listed(words: list[str], conjunction: str) -> str:
    return f"{', '.join(words[:-1])} {conjunction} {words[-1]}" if len(words) > 1 else "".join(words)


def duration(length: timedelta) -> str:
    """Return the length, rounded down, in the largest unit of which it has at least 2."""
    seconds = max(0, length // timedelta(seconds=1))
    for scale, unit in ((86400, "days"), (3600, "h"), (60, "min")):
        if seconds >= 2 * scale:
            return f"{seconds // scale} {unit}"
    return f"{seconds} s"


def size(count: int) -> str:
    """Return the number of bytes in the largest binary unit that it reaches, such as "1.5 GiB" or "12 GiB"."""
    for scale, unit in ((1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB")):
        if count >= scale:
            decimals = 1 if count < 10 * scale else 0
            return f"{count / scale:.{decimals}f}".removesuffix(".0") + f" {unit}"

    if count >= 1 << 10:
        return f"{count >> 10} KiB"
    return "1 byte" if count == 1 else f"{count} bytes"


def timestamp(moment: datetime, now: datetime | None = None) -> str:
    """Return the time in UTC, with its zone. With `now`, today's date is left out."""
    moment = moment.astimezone(UTC)
    is_today = now is not None and moment.date() == now.astimezone(UTC).date()
    return f"{moment:%T} UTC" if is_today else f"{moment:%F %T} UTC"


def time_argument(moment: datetime, *, exact: bool = False) -> str:
    """Return the time as one word for a command line. Unless `exact`, it is rounded down to a second."""
    return moment.astimezone(UTC).strftime("%FT%T.%fZ" if exact else "%FT%TZ")


def timestamp_in(field: object) -> str:
    """Return a JSON field's ISO time as `timestamp` prints it. A field that is no time is returned as its text."""
    try:
        return timestamp(datetime.fromisoformat(str(field)))
    except ValueError, OverflowError:
        return str(field)
