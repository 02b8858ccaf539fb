"""Finds out which members apply new entries."""

from __future__ import annotations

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
    """Return each endpoint's status, with a new entry due. `commit` commits one, and returns its index.

    A member that learns of an entry and of its commit at once applies it before its own sync, even if that hangs.
    It takes no further entry until the sync ends. So those that have applied one entry must apply a second.
    """
    first = _await_applied(commit(), endpoints, ask, within)
    passed = [url for url, each in first.items() if isinstance(each, MemberStatus) and each.works]
    return {**first, **_await_applied(commit(), passed, ask, within)} if passed else first


def _await_applied(index: int, endpoints: Sequence[ClientUrl], ask: Ask, within: timedelta) -> Statuses:
    """Return each endpoint's status, with `index` due. Those that answer and lack it are asked again until the end."""
    end = perf_counter() + within.total_seconds()
    found: dict[ClientUrl, MemberStatus | Unknown] = {}
    while True:
        for url, status in ask(endpoints).items():
            found[url] = status if isinstance(status, Unknown) else status.with_due(index)
        endpoints = [url for url, each in found.items() if isinstance(each, MemberStatus) and not each.works]
        if not endpoints or perf_counter() >= end:
            return found
        SystemClock().sleep(POLL_EVERY)
