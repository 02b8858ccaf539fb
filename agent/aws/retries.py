"""Retries failed S3 requests with exponential backoff, jitter, a time limit and a budget.

A decision needs a dozen responses in one round. If half of all requests fail, only one round in 2^12 = 4,096 gets them
all, so repeating whole rounds does not help. Writes are retried too: each is either conditional and read back after a
412, or stores the same bytes again.

Retries spend the budget and responses refill it, so in a complete S3 outage each call makes one attempt. An agent
retries no timeout, because that has used up the call's time, and the next round follows. A command has no next round,
so it uses `CommandRetries`.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from functools import partial
from threading import Lock
from typing import TypeVar

from tenacity import RetryCallState, Retrying, retry_if_exception, stop_after_attempt

from agent.aws.errors import AlreadyExists
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason

T = TypeVar("T")

TRANSIENT = frozenset({UnknownReason.THROTTLED, UnknownReason.FAILED, UnknownReason.UNREACHABLE})

FIRST_PAUSE_SECONDS = 0.01
LONGEST_PAUSE_SECONDS = 0.5
GROWTH = 1.5
"""The backoff factor. It is below 2, so that long pauses add little to the average call.

If half of all requests fail, each further pause is half as likely as the one before. With a factor of 2, it would also
be twice as long, so each would cost as much on average as the first.
"""

RETRY_WITHIN = timedelta(seconds=2)
"""The latest start of a retry after the first attempt, and so the most that retries add to the slowest call."""

ATTEMPTS = 20
"""The most attempts per request.

If half of all requests fail, a part fails 20 times with a chance of 1 in a million. An 8 GB snapshot has 1,600 parts,
so 1 in 650 such uploads fails.
"""

BUDGET = 30
"""The most retries that can be made in a row without a response."""

REFILL = 3
"""The retries that one response adds to the budget. So the budget lasts while fewer than 3 in 4 requests fail."""

SLOW_READ_ATTEMPTS = 3
"""How often a command tries a read that times out."""


def is_transient(error: BaseException) -> bool:
    """Return whether the same request may succeed a moment later."""
    return isinstance(error, Unavailable) and error.unknown.why in TRANSIENT


class Retries:
    """One process's retry budget. Thread-safe. `elapsed` returns monotonic seconds, `jitter` a number from 0 to 1."""

    def __init__(
        self, sleep: Callable[[timedelta], None], elapsed: Callable[[], float], jitter: Callable[[], float]
    ) -> None:
        self._sleep = sleep
        self._elapsed = elapsed
        self._jitter = jitter
        self._left = BUDGET
        self._lock = Lock()

    def call(self, request: Callable[[], T], *, is_write: bool = False) -> T:
        """Return the request's result, or raise the error of its last attempt.

        Refused tells a writer that nothing was written. But an earlier attempt without a reply may have taken effect,
        so a retried write that is refused raises Unavailable instead. `AlreadyExists` passes unchanged, because its
        caller reads the object back anyway.
        """
        deadline = self._elapsed() + RETRY_WITHIN.total_seconds()

        def stop(state: RetryCallState) -> bool:
            # If this allows a retry, it has also taken that retry from the budget.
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
        except Refused as refused:  # a refusal such as "no such key" shows that S3 works
            self.answered()
            if is_write and retrying.statistics["attempt_number"] > 1 and not isinstance(refused, AlreadyExists):
                why = f"an earlier attempt may have taken effect, and {refused}"
                raise Unavailable(refused.unknown.why, why, refused.unknown.denial) from refused
            raise

        self.answered()
        return answer

    def transfer_retry_delay(self, attempts: int) -> float | None:
        """Return the seconds until a snapshot transfer tries a request again, or None to stop.

        A transfer blocks no round, so `RETRY_WITHIN` does not apply.
        """
        return self._pause_seconds(attempts) if self._spend(attempts) else None

    def answered(self) -> None:
        """Refill the budget after a response."""
        with self._lock:
            self._left = min(BUDGET, self._left + REFILL)

    def _spend(self, attempts: int) -> bool:
        """Take one retry from the budget. Return False if there is none, or the request has used all its attempts."""
        with self._lock:
            if attempts >= ATTEMPTS or self._left == 0:
                return False
            self._left -= 1
            return True

    def _pause_seconds(self, attempts: int) -> float:
        return self._jitter() * min(LONGEST_PAUSE_SECONDS, FIRST_PAUSE_SECONDS * GROWTH ** (attempts - 1))


class CommandRetries(Retries):
    """Also repeats a read that timed out, so that one slow answer among thousands does not end a command.

    Once a read has used all its attempts, none is repeated until S3 answers. So an outage delays a command only once.
    """

    _is_s3_silent = False

    def call(self, request: Callable[[], T], *, is_write: bool = False) -> T:
        attempts = 1 if is_write or self._is_s3_silent else SLOW_READ_ATTEMPTS
        retrying = Retrying(retry=retry_if_exception(_is_timeout), stop=stop_after_attempt(attempts), reraise=True)
        try:
            return retrying(partial(super().call, request, is_write=is_write))
        except Unavailable as error:
            if _is_timeout(error) and not is_write:
                self._is_s3_silent = True
            raise

    def answered(self) -> None:
        super().answered()
        self._is_s3_silent = False


def _is_timeout(error: BaseException) -> bool:
    return isinstance(error, Unavailable) and error.unknown.why is UnknownReason.TIMEOUT
