"""Tells S3's time from the Date header of its last response, without a request of its own."""

import time
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from functools import partial
from typing import Any

SLOWEST_SECONDS = 2.0
"""A slower response tells the time too vaguely, and is ignored."""
VALID_SECONDS = 900.0
"""How long one response's time is used. A serving member's agent reads the bucket every 5 minutes by default."""

_SENT_AT = "etcd_asg_agent_sent"  # a key in botocore's context of one request

# CLOCK_BOOTTIME goes on during a hibernation. macOS lacks it.
_SINCE_BOOT = partial(time.clock_gettime, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class S3Clock:
    """S3's time, counted on from its last response.

    `sending` and `answered` handle botocore's events. `elapsed` returns seconds, and must go on during a hibernation.
    """

    def __init__(self, elapsed: Callable[[], float] = _SINCE_BOOT) -> None:
        self._elapsed = elapsed
        self._last: tuple[datetime, float] | None = None  # S3's time in the last response, and `elapsed` at that time

    def sending(self, **event: Any) -> None:
        event["context"][_SENT_AT] = self._elapsed()

    def answered(self, **event: Any) -> None:
        at = self._elapsed()
        with suppress(KeyError, ValueError, OverflowError):
            if at - event["context"][_SENT_AT] <= SLOWEST_SECONDS:
                date = parsedate_to_datetime(event["parsed"]["ResponseMetadata"]["HTTPHeaders"]["date"])
                # The header has whole seconds. The middle of that second is off by at most half a second.
                self._last = date.replace(tzinfo=date.tzinfo or UTC, microsecond=500_000), at

    def now(self) -> datetime | None:
        """Return S3's time, or None without a recent response."""
        if self._last is None:
            return None
        date, at = self._last
        age = self._elapsed() - at
        return date + timedelta(seconds=age) if age <= VALID_SECONDS else None
