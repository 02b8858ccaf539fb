"""Repeats a write as an application would, and measures the time in which none was acknowledged.

The write goes to Kubernetes or PostgreSQL, not to etcd. Load on etcd comes from `tests.kit.load`.
"""

import itertools
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field


class NotWritten(Exception):
    """The write was not acknowledged."""


@dataclass
class Probe:
    """Calls `write` with 0, 1, 2, … Each number is tried once."""

    write: Callable[[int], object]
    acknowledged: dict[int, float] = field(default_factory=dict)
    """When each write was acknowledged, by its number."""
    last_error: str = ""
    _numbers: Iterator[int] = field(default_factory=itertools.count)

    def attempt(self) -> None:
        number = next(self._numbers)
        try:
            self.write(number)
        except NotWritten as error:
            self.last_error = str(error)
        else:
            self.acknowledged[number] = time.monotonic()

    def times(self) -> list[float]:
        return list(self.acknowledged.values())

    def count_since(self, moment: float) -> int:
        return sum(each > moment for each in self.times())


def longest_pause_s(times: Sequence[float], begin: float, end: float) -> float:
    """Return the longest part of a period in which none of the times lies."""
    inside = sorted(each for each in times if begin < each < end)
    return max(later - earlier for earlier, later in itertools.pairwise([begin, *inside, end]))


def table(pauses_s: Mapping[str, Mapping[str, float]]) -> str:
    """Return a Markdown table with a row for each event, and a column for each client."""
    clients = list(next(iter(pauses_s.values())))
    rows = [[event, *(f"{row[each]:.0f}" for each in clients)] for event, row in pauses_s.items()]
    head, *body = (f"| {' | '.join(cells)} |" for cells in (["event", *clients], *rows))
    return "\n".join([head, "|---|" + "--:|" * len(clients), *body])
