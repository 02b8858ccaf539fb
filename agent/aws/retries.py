"""When a request that S3 has failed is sent again: exponential backoff with jitter, a time limit and a budget.

A decision needs a dozen answers of one round. Where half of all requests fail, one round in 4,000 has them all, so
repeating whole rounds does not help. Writes are repeated, too: each is conditional and read back after a 412, or stores
the same bytes again.

Retries spend the budget and answers refill it. An S3 that is down altogether is therefore asked once per call. A
timeout is not retried: it has used up the call's time.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from threading import Lock
from typing import TypeVar

from tenacity import RetryCallState, Retrying, retry_if_exception

from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason

T = TypeVar("T")

TRANSIENT = frozenset({UnknownReason.THROTTLED, UnknownReason.FAILED, UnknownReason.UNREACHABLE})

FIRST_PAUSE_SECONDS = 0.01
LONGEST_PAUSE_SECONDS = 0.5
GROWTH = 1.5
"""Less than 2: where half of all requests fail, each doubling would add as much to a round as the first pause."""

RETRY_WITHIN = timedelta(seconds=2)
"""No retry begins later after the first attempt, so this is the most that retries add to the slowest call."""

ATTEMPTS = 20
"""Of one request. Where half fail, a snapshot of 8 GB in 1,600 parts is lost once in 650 uploads."""

BUDGET = 30
REFILL = 3
"""Retries in store, and those that one answer earns: the budget lasts while fewer than three requests in four fail."""


def is_transient(error: BaseException) -> bool:
    """Whether the same request may succeed a moment later."""
    return isinstance(error, Unavailable) and error.unknown.why in TRANSIENT


class Retries:
    """One process's budget. May be used from several threads. `elapsed` is monotonic seconds, `jitter` 0 to 1."""

    def __init__(
        self, sleep: Callable[[timedelta], None], elapsed: Callable[[], float], jitter: Callable[[], float]
    ) -> None:
        self._sleep, self._elapsed, self._jitter = sleep, elapsed, jitter
        self._left = BUDGET
        self._lock = Lock()

    def call(self, request: Callable[[], T]) -> T:
        """The request's answer, or the error of its last attempt."""
        deadline = self._elapsed() + RETRY_WITHIN.total_seconds()

        def stop(state: RetryCallState) -> bool:
            return self._elapsed() + state.upcoming_sleep > deadline or not self._spend(state.attempt_number)

        retrying = Retrying(
            retry=retry_if_exception(is_transient),
            wait=lambda state: self._pause_seconds(state.attempt_number),
            stop=stop,
            sleep=lambda seconds: self._sleep(timedelta(seconds=seconds)),
            reraise=True,
        )
        try:
            answer = retrying(request)
        except Refused:  # "no such key" is an answer
            self.answered()
            raise
        self.answered()
        return answer

    def pause_in_a_transfer(self, attempts: int) -> float | None:
        """Seconds until the next attempt; None: there is none. No round waits for a transfer: it has no time limit."""
        return self._pause_seconds(attempts) if self._spend(attempts) else None

    def answered(self) -> None:
        """Refills the budget."""
        with self._lock:
            self._left = min(BUDGET, self._left + REFILL)

    def _spend(self, attempts: int) -> bool:
        with self._lock:
            if attempts >= ATTEMPTS or self._left == 0:
                return False
            self._left -= 1
            return True

    def _pause_seconds(self, attempts: int) -> float:
        return self._jitter() * min(LONGEST_PAUSE_SECONDS, FIRST_PAUSE_SECONDS * GROWTH ** (attempts - 1))
