"""A maintenance window: a time of each day or of each week, in UTC, written as Amazon RDS writes its windows.

    03:00-04:00            every day
    sun:23:30-mon:00:30    every week

A window includes its start, but not its end. An end before the start lies in the next day or week.
"""

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

DAY = timedelta(days=1)
WEEK = timedelta(weeks=1)
DAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")

SHORTEST = timedelta(minutes=30)
"""As in RDS. The members take turns, and each turn may have to wait for a snapshot or a restore test."""

_A_MONDAY = datetime(2024, 1, 1, tzinfo=UTC)
"""A moment at which both a day and a week begin."""

_TIME = re.compile(rf"(?:({'|'.join(DAYS)}):)?([01]?[0-9]|2[0-3]):([0-5][0-9])")


class NotAWindow(ValueError):
    """A text that names no window. `str()` is the cause, or "" if the text does not have a window's form at all."""


@dataclass(frozen=True, slots=True)
class Window:
    """A span of time that recurs. Its methods take wall times."""

    start: timedelta  # after midnight, or after the beginning of Monday
    length: timedelta
    period: timedelta  # `DAY` or `WEEK`

    @classmethod
    def read(cls, text: str) -> Window:
        """Return the window that the text names, or raise NotAWindow."""
        first, _, second = text.lower().partition("-")
        start, period = _read_time(first.strip())
        end, period_of_end = _read_time(second.strip())
        if period != period_of_end:
            raise NotAWindow("name a day at both ends, or at neither")

        length = (end - start) % period
        if length < SHORTEST:
            raise NotAWindow("a window must last at least 30 minutes")
        return cls(start, length, period)

    def is_open(self, moment: datetime) -> bool:
        return self._since_opening(moment) < self.length

    def next_opening(self, moment: datetime) -> datetime:
        """Return the first start of the window after this moment."""
        return moment + self.period - self._since_opening(moment)

    def _since_opening(self, moment: datetime) -> timedelta:
        return (moment - _A_MONDAY - self.start) % self.period

    def __str__(self) -> str:
        return f"{self._time_text(self.start)}-{self._time_text(self.start + self.length)}"

    def _time_text(self, offset: timedelta) -> str:
        moment = _A_MONDAY + offset
        day = f"{DAYS[moment.weekday()]}:" if self.period == WEEK else ""
        return f"{day}{moment:%H:%M}"


def _read_time(text: str) -> tuple[timedelta, timedelta]:
    """Return how far a time such as "sun:03:00" lies into its period, and that period."""
    parts = _TIME.fullmatch(text)
    if parts is None:
        raise NotAWindow

    day, hours, minutes = parts.groups()
    time_of_day = timedelta(hours=int(hours), minutes=int(minutes))
    return (time_of_day, DAY) if day is None else (DAYS.index(day) * DAY + time_of_day, WEEK)
