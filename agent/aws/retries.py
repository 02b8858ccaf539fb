"""Retries failed S3 requests with exponential backoff, jitter, a time limit and a budget.

A decision needs a dozen successful requests in one round. If half of all requests fail, only one round in 2^12 = 4,096
gets them all. So repeating whole rounds does not help, and each request is retried by itself. That is also safe for a
write: either it is conditional, and its caller reads the object back after a 412, or it stores the same bytes again.

Three limits end the retries of a request: `RETRY_WITHIN`, `ATTEMPTS` and the budget of its `Retries`.
Each retry spends from it, and each *response* refills it. A response is a result or a refusal, such as "no such key",
but not a transient error. So in a complete outage of S3 the budget runs out, and each call then makes only one attempt.

An agent does not retry a timeout, because that has used up the call's time, and the next round follows. A command has
no next round, so it uses `CommandRetries`.
"""

from collections.abc import Callable
from datetime import timedelta
from functools import partial
from threading import Lock

from tenacity import RetryCallState, Retrying, retry_if_exception, stop_after_attempt

from agent.aws.errors import AlreadyExists
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason

TRANSIENT = frozenset({UnknownReason.THROTTLED, UnknownReason.FAILED, UnknownReason.UNREACHABLE})
"""The failures that are retried. `TIMEOUT` is left out on purpose."""

FIRST_PAUSE_SECONDS = 0.01
LONGEST_PAUSE_SECONDS = 0.5
GROWTH = 1.5
"""The backoff factor. It is below 2, so that long pauses add little to the average call.

If half of all requests fail, each further pause is half as likely as the one before. With a factor of 2, it would also
be twice as long, so each would cost as much on average as the first.
"""

RETRY_WITHIN = timedelta(seconds=2)
"""No retry starts later than this after the start of the first attempt. So retries add at most this to a slow call."""

ATTEMPTS = 20
"""The most attempts per request.

It is so high for the sake of snapshot uploads, which fail if one of their parts does. If half of all requests fail, a
part fails 20 times with a chance of 1 in a million. An 8 GB snapshot has 1,600 parts, so 1 in 650 such uploads fails.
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
    """Retries requests within one budget. Thread-safe.

    Work that must not use up another's retries, such as a background thread beside the loop, gets its own instance.
    `elapsed` returns monotonic seconds, and `jitter` a random number from 0 to 1.
    """

    def __init__(
        self, sleep: Callable[[timedelta], None], elapsed: Callable[[], float], jitter: Callable[[], float]
    ) -> None:
        self._sleep = sleep
        self._elapsed = elapsed
        self._jitter = jitter
        self._left = BUDGET
        self._lock = Lock()

    def call[T](self, request: Callable[[], T], *, is_write: bool = False) -> T:
        """Return the request's result, or raise the error of its last attempt.

        Refused tells a writer that nothing was written. But an earlier attempt without a reply may have taken effect,
        so a retried write that is refused raises Unavailable instead. `AlreadyExists` passes unchanged, because its
        caller reads the object back anyway.
        """
        deadline = self._elapsed() + RETRY_WITHIN.total_seconds()

        def stop(state: RetryCallState) -> bool:
            # The time is tested first, so that the budget is spent only on a retry that is really made.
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
        """Return the seconds to wait before a snapshot transfer repeats a request, or None if no retry is left.

        A transfer does not use `call`: botocore repeats its requests, and asks here for the delay (`Aws.bulk_s3`).
        `attempts` counts the attempts so far. A transfer blocks no round, so `RETRY_WITHIN` does not apply.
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

    Each repetition is a whole `Retries.call`. A write that timed out is not repeated.

    Once a read has timed out in all its attempts, S3 counts as silent, and no timeout is repeated until the next
    response. So an outage delays a command only once.
    """

    _is_s3_silent = False

    def call[T](self, request: Callable[[], T], *, is_write: bool = False) -> T:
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
