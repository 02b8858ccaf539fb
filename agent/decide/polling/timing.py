"""Says whether the interval of a read has passed, and lets an interval grow with a wait."""

from datetime import datetime, timedelta

from agent.model.memory import Memory
from agent.model.observation import Observation

EVERY_ROUND = timedelta(0)

SHARE_OF_THE_WAIT = 1 / 50
"""The polling interval as a share of the wait so far: 1.2 s after a minute, 12 s after ten, within policy limits."""


def is_due(fact: str, every: timedelta | None, observed: Observation, memory: Memory) -> bool:
    """Return whether `every` has passed since the last read of `fact`, and so has any backoff after throttling.

    `fact` is the name of the Observation's field, such as "fleet". The memory keeps the times of reads under those
    names. A fact without such a time is due at once, so an action makes a fact due by deleting its time.
    """
    last = memory.polling.asked_at.get(fact)
    backoff = memory.polling.backoffs.get(fact)
    if every is None or (backoff is not None and observed.now < backoff.until):
        return False
    return last is None or observed.now - last >= every


def growing_interval(since: datetime | None, now: datetime, least: timedelta, most: timedelta) -> timedelta:
    """Return a fixed share of the time elapsed since `since`, clamped to `least` and `most`."""
    waited = timedelta(0) if since is None else now - since
    return max(least, min(most, waited * SHARE_OF_THE_WAIT))
