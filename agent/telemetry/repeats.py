"""Distinguishes a new event from a repetition of an ongoing one."""

from collections.abc import Hashable
from dataclasses import dataclass
from datetime import datetime, timedelta


@dataclass
class _Series:
    began: datetime
    ends: datetime  # unless the event recurs before
    count: int = 0  # of the calls of `is_first`


class Repeats:
    """Series of equal events. A series that has ended takes no memory."""

    def __init__(self) -> None:
        self._series: dict[Hashable, _Series] = {}

    def is_first(self, event: Hashable, now: datetime, gap: timedelta, *, times: int = 1) -> bool:
        """Record the event and return True for the first `times` of a series. A `gap` without it ends the series."""
        series = self._note(event, now, gap)
        series.count += 1
        return series.count <= times

    def lasted(self, event: Hashable, now: datetime, gap: timedelta) -> timedelta:
        """Record the event without counting it, and return the age of its series."""
        return now - self._note(event, now, gap).began

    def _note(self, event: Hashable, now: datetime, gap: timedelta) -> _Series:
        """Forget the series that have ended, and return this event's series, extended by `gap`."""
        self._series = {key: series for key, series in self._series.items() if now < series.ends}
        series = self._series.setdefault(event, _Series(now, now))
        series.ends = now + gap
        return series
