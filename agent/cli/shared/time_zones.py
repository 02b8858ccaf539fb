"""Finds the moment at which the clocks of a time zone showed a given time, for `times.py`.

`shown` is always that time as the operator typed it, without a zone. A moment is a datetime with a zone or an offset.
When daylight saving begins or ends, clocks skip or repeat an hour, so they may have shown a time never or twice. The
public functions raise ValueError unless there is exactly one such moment.
"""

import re
from datetime import UTC, datetime, timezone, tzinfo
from zoneinfo import ZoneInfo, available_timezones

from agent.model.units import all_of, one_of

HINT = "write a name such as Europe/Berlin, or an offset such as +01:00"


def in_zone(shown: datetime, zone: tzinfo | None) -> datetime:
    """Return the moment for a text that names no zone, and so is read in `zone`. None is this machine's zone."""
    return _only(shown, _moments(shown, zone))


def with_zone(shown: datetime, name: str, local: tzinfo | None, *, prefer_zone: bool) -> datetime:
    """Return the moment for a text that has a zone. `name` is an offset, the name of a zone, or an abbreviation.

    An abbreviation counts if the `local` zone uses it at that time, or if it has one meaning in the world. If `local`
    is None, it is this machine's zone.

    A few abbreviations are also names of zones, and can then have two meanings. On a machine in Algiers, "CET" is
    +01:00 all year, but the zone CET has +02:00 in July. Such a name means the zone if `prefer_zone` is set, and
    otherwise the local abbreviation.
    """
    # 1. A fixed offset.
    if name.upper() in ("UTC", "GMT", "Z"):  # these need no zone database
        return shown.replace(tzinfo=UTC)
    if offset := re.fullmatch(r"(?:UTC|GMT)?([+-]\d\d(:?\d\d)?)", name, re.IGNORECASE):
        # `fromisoformat` parses the offset. It needs a date for that, and any date will do.
        return shown.replace(tzinfo=datetime.fromisoformat(f"2000-01-01T00:00{offset[1]}").tzinfo)

    # 2. The name of a zone.
    zone = _zone(name)
    local_moments = _with_abbreviation(name, _moments(shown, local))
    if zone is not None and (prefer_zone or not local_moments):
        moments = _moments(shown, zone)
        if len(moments) > 1:
            # In the repeated hour, a name such as CET also says which moment is meant: the other one is called CEST.
            moments = _with_abbreviation(name, moments) or moments
        return _only(shown, moments)

    # 3. An abbreviation: the local zone's, or else any zone's.
    return _only(shown, local_moments) if local_moments else _abbreviated(shown, name)


def _zone(name: str) -> ZoneInfo | None:
    """Return the zone of this name, or None if this machine does not know it."""
    try:
        return ZoneInfo(name)
    except LookupError, ValueError, OSError:
        return None


def _moments(shown: datetime, zone: tzinfo | None) -> list[datetime]:
    """Return when the zone's clocks showed this time: never, once or twice."""
    # `fold` chooses between the two readings of a time near a change of the clocks. At other times both are the same.
    # A timestamp is a float. So the microseconds are left out of it, and put back afterwards without any rounding.
    timestamps = sorted({shown.replace(tzinfo=zone, microsecond=0, fold=fold).timestamp() for fold in (0, 1)})
    candidates = (datetime.fromtimestamp(seconds, UTC).astimezone(zone) for seconds in timestamps)
    exact = (moment.replace(microsecond=shown.microsecond) for moment in candidates)

    # A time in a skipped hour converts back to another time, and is dropped.
    return [moment for moment in exact if moment.replace(tzinfo=None) == shown]


def _with_abbreviation(name: str, moments: list[datetime]) -> list[datetime]:
    """Return the moments whose zone has this abbreviation at that moment, each with its offset in place of the zone."""
    fitting = (moment for moment in moments if str(moment.tzname()).upper() == name.upper())
    return [moment.replace(tzinfo=timezone(offset)) for moment in fitting if (offset := moment.utcoffset()) is not None]


def _only(shown: datetime, moments: list[datetime]) -> datetime:
    """Return the single moment. Raise ValueError if there is none, or if there are two."""
    if not moments:
        raise ValueError(f"{shown} does not exist in that zone, because the clocks were put forward: give it in UTC")
    if len(moments) > 1:
        either = one_of(moment.isoformat() for moment in moments)
        raise ValueError(f"{shown} occurs twice in that zone, because the clocks were put back: write {either}")
    return moments[0]


def _abbreviated(shown: datetime, name: str) -> datetime:
    """Return the moment if some zone has this abbreviation at that time, and none uses it for another offset."""
    zones = [zone for zone in map(_zone, available_timezones()) if zone is not None]

    def uses_at(day: datetime) -> list[datetime]:
        """Return a moment for each zone that has this abbreviation on that day."""
        return _with_abbreviation(name, [moment for zone in zones for moment in _moments(day, zone)])

    # An abbreviation is also ambiguous if a zone uses it for another offset in another season. So look at January
    # and July too.
    then = uses_at(shown)
    winter = uses_at(shown.replace(month=1, day=15))
    summer = uses_at(shown.replace(month=7, day=15))

    offsets = sorted({f"{moment:%z}" for moment in (*then, *winter, *summer)})
    if len(offsets) > 1:
        raise ValueError(f"{name} is ambiguous, because it stands for {all_of(offsets)}: {HINT}")
    if not then:
        why = f"{name} is not in use on that date" if offsets else f"this machine does not know the time zone {name!r}"
        raise ValueError(f"{why}: {HINT}")
    return then[0]  # all have the same offset, so they are the same moment
