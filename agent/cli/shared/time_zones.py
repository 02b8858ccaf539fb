"""Finds the one moment at which the clocks of a zone showed a time. Functions raise ValueError if there is not one."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timezone, tzinfo
from zoneinfo import ZoneInfo, available_timezones

HINT = "write a name such as Europe/Berlin, or an offset such as +01:00"


def in_zone(shown: datetime, zone: tzinfo | None) -> datetime:
    """Return the moment in this zone. None is this machine's."""
    return _only(shown, _moments(shown, zone))


def with_zone(shown: datetime, name: str, local: tzinfo | None, *, prefer_zone: bool) -> datetime:
    """Return the moment for an offset, the name of a zone, or an abbreviation.

    An abbreviation counts if it is this machine's own, or has one meaning in the world. A few, such as CET, also name a
    zone, which has summer time. With `prefer_zone`, that comes before this machine's own.
    """
    if name.upper() in ("UTC", "GMT", "Z"):  # these need no zone database
        return shown.replace(tzinfo=UTC)
    if offset := re.fullmatch(r"(?:UTC|GMT)?([+-]\d\d(:?\d\d)?)", name, re.IGNORECASE):
        return shown.replace(tzinfo=datetime.fromisoformat(f"2000-01-01T00:00{offset[1]}").tzinfo)
    zone = _zone(name)
    own = _called(name, _moments(shown, local))
    if zone is not None and (prefer_zone or not own):
        moments = _moments(shown, zone)
        return _only(shown, (len(moments) > 1 and _called(name, moments)) or moments)
    return _only(shown, own) if own else _abbreviated(shown, name)


def _zone(name: str) -> ZoneInfo | None:
    try:
        return ZoneInfo(name)
    except (LookupError, ValueError, OSError):
        return None


def _moments(shown: datetime, zone: tzinfo | None) -> list[datetime]:
    """Return when the zone's clocks showed this time: never, once or twice."""
    seconds = sorted({shown.replace(tzinfo=zone, microsecond=0, fold=fold).timestamp() for fold in (0, 1)})
    found = (datetime.fromtimestamp(each, UTC).astimezone(zone) for each in seconds)
    exact = (each.replace(microsecond=shown.microsecond) for each in found)
    return [each for each in exact if each.replace(tzinfo=None) == shown]


def _called(name: str, moments: list[datetime]) -> list[datetime]:
    """Return the moments that have this abbreviation, each with a fixed offset."""
    fitting = (moment for moment in moments if str(moment.tzname()).upper() == name.upper())
    return [each.replace(tzinfo=timezone(offset)) for each in fitting if (offset := each.utcoffset()) is not None]


def _only(shown: datetime, moments: list[datetime]) -> datetime:
    if not moments:
        raise ValueError(f"{shown} does not exist in that zone, because the clocks were put forward: give it in UTC")
    if len(moments) > 1:
        either = " or ".join(moment.isoformat() for moment in moments)
        raise ValueError(f"{shown} occurs twice in that zone, because the clocks were put back: write {either}")
    return moments[0]


def _abbreviated(shown: datetime, name: str) -> datetime:
    """Return the moment if some zone has this abbreviation at that time, and none uses it for another offset."""
    zones = [zone for zone in map(_zone, available_timezones()) if zone is not None]
    then, winter, summer = (
        _called(name, [moment for zone in zones for moment in _moments(day, zone)])
        for day in (shown, shown.replace(month=1, day=15), shown.replace(month=7, day=15))
    )
    offsets = sorted({f"{each:%z}" for each in (*then, *winter, *summer)})
    if len(offsets) > 1:
        raise ValueError(f"{name} is ambiguous, because it stands for {' and '.join(offsets)}: {HINT}")
    if not then:
        why = f"{name} is not in use on that date" if offsets else f"this machine does not know the time zone {name!r}"
        raise ValueError(f"{why}: {HINT}")
    return then[0]
