"""Tells the operator which times a search of `give-back` has left out, and how to search them."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from enum import StrEnum
from typing import NamedTuple

from agent.cli.shared import console
from agent.model.units import time_argument, timestamp


class Period(NamedTuple):
    """A time in the cluster's past, by the clocks that have dated its snapshots and chunks."""

    since: datetime
    until: datetime | None  # None: up to the present

    @classmethod
    def around(cls, times: Iterable[datetime | None]) -> Period:
        """Return the shortest period of whole seconds that has all these times. None stands for the present.

        Clocks differ, so the earliest time need not come first in the cluster's history.
        """
        times = list(times)
        known = [time for time in times if time is not None]
        until = (max(known) + timedelta(microseconds=999_999)).replace(microsecond=0)
        return cls(min(known).replace(microsecond=0), None if None in times else until)

    def overlaps(self, other: Period) -> bool:
        ends_before = self.until is not None and self.until < other.since
        begins_after = other.until is not None and other.until < self.since
        return not ends_before and not begins_after

    def __str__(self) -> str:
        return f"{timestamp(self.since)} to {'now' if self.until is None else timestamp(self.until)}"

    @property
    def options(self) -> str:
        """The options that search this period."""
        since = f"--since {time_argument(self.since)}"
        return since if self.until is None else f"{since} --until {time_argument(self.until)}"


class Why(StrEnum):
    """Why a period was not searched. The values appear in the JSON result."""

    LIMIT = "limit"  # the search had ended before
    SKIPPED = "skipped"  # it lies after the namespace that was found, and the snapshots suggested no other
    EARLIER = "earlier"  # it lies before the namespace that was found
    UNREAD = "unread"
    GAP = "gap"
    RECOVERY = "recovery"
    ROLLBACK = "rollback"
    UNDONE = "undone"


ADVICE = frozendict(
    {
        Why.LIMIT: "To search that too, which takes minutes for each day of writes:",
        Why.SKIPPED: "A LATER NAMESPACE of that name may have come and gone in that time. To rule that out:",
        Why.EARLIER: "If an earlier namespace of that name was deleted too, and you want that one:",
        Why.UNREAD: "A backup of that time could not be read. Fix that, and search again.",
        Why.RECOVERY: "A generation began then. For a state from before its oldest snapshot, pass --at with a time.",
        Why.GAP: "The log archive lacks writes of that time. Only the snapshots' own history was searched for those.",
        Why.ROLLBACK: "All disks were rolled back. To use such a backup, pass --from with a time or a snapshot.",
        Why.UNDONE: "`recover` undid writes of that time. To use such a state, name it with --at or --from.",
    }
)


class Unsearched(NamedTuple):
    period: Period
    why: Why
    command: str | None = None  # searches that period; None: no search can, or none offers such writes


def record(parts: Iterable[Unsearched]) -> None:
    """Put these into the JSON result."""
    entries = [
        {"since": since.isoformat(), "until": until and until.isoformat(), "why": why, "command": command}
        for (since, until), why, command in parts
    ]
    console.record(not_searched=entries)


def lines(parts: Iterable[Unsearched]) -> Iterator[str]:
    for period, why, command in parts:
        yield f"Not searched: {period}. {ADVICE[why]}"
        if command is not None:
            yield f"  {command}"


def report(parts: Sequence[Unsearched]) -> list[str]:
    """Put these into the JSON result, and return the lines for the operator."""
    record(parts)
    return list(lines(parts))
