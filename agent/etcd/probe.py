"""Finds out which members apply new entries.

A member whose disk hangs still answers, and in an idle cluster it looks healthy. So the probe commits entries, and
waits for each member to apply them. Each status gets the index that is *due* from that member, and its `works` then
says whether the member has reached that index.
"""

from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from time import perf_counter

from agent.model.etcd.cluster import MemberStatus
from agent.model.ids import ClientUrl
from agent.model.known import Unknown
from agent.system.clock import SystemClock

Statuses = Mapping[ClientUrl, MemberStatus | Unknown]
Ask = Callable[[Sequence[ClientUrl]], Statuses]

POLL_EVERY = timedelta(milliseconds=50)


def probe_members(commit: Callable[[], int], endpoints: Sequence[ClientUrl], ask: Ask, within: timedelta) -> Statuses:
    """Return each endpoint's status after the probe. `commit` commits an entry, and returns its index."""
    first = _await_applied(commit(), endpoints, ask, within)
    passed = [url for url, status in first.items() if isinstance(status, MemberStatus) and status.works]
    if not passed:
        return first

    # One entry proves too little. A member that learns of an entry and of its commit at once applies it before its own
    # sync, even if that hangs. It takes no further entry until the sync ends, so the probe demands a second one.
    return {**first, **_await_applied(commit(), passed, ask, within)}


def _await_applied(index: int, endpoints: Sequence[ClientUrl], ask: Ask, within: timedelta) -> Statuses:
    """Return each endpoint's status, with `index` due. Ask again while a member lacks it, for at most `within`."""
    end = perf_counter() + within.total_seconds()
    statuses: dict[ClientUrl, MemberStatus | Unknown] = {}
    while True:
        for url, status in ask(endpoints).items():
            statuses[url] = status if isinstance(status, Unknown) else status.with_due(index)
        endpoints = [url for url, latest in statuses.items() if isinstance(latest, MemberStatus) and not latest.works]
        if not endpoints or perf_counter() >= end:
            return statuses
        SystemClock().sleep(POLL_EVERY)
