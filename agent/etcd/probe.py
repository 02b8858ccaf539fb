"""Waits for the members to apply an entry that was just committed."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from time import perf_counter

from agent.model.etcd.cluster import MemberStatus
from agent.model.ids import ClientUrl
from agent.model.known import Unknown
from agent.system.clock import SystemClock

Statuses = Mapping[ClientUrl, MemberStatus | Unknown]

POLL_EVERY = timedelta(milliseconds=50)


def await_applied(
    index: int, endpoints: Sequence[ClientUrl], ask: Callable[[Sequence[ClientUrl]], Statuses], within: timedelta
) -> Statuses:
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
