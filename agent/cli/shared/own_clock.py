"""Compares this machine's clock with S3's, for a command that was given a time."""

from collections.abc import Callable
from datetime import datetime, timedelta

TOLERANCE = timedelta(seconds=5)


def own_clock_warnings(own: Callable[[], datetime], of_s3: Callable[[], datetime]) -> tuple[str, ...]:
    """Return one warning if the two clocks differ by more than `TOLERANCE`, and otherwise none."""
    # Read this machine's clock on both sides of the request, so that a slow request is no difference.
    before = own()
    by_s3 = of_s3()
    after = own()
    if before - TOLERANCE <= by_s3 <= after + TOLERANCE:
        return ()

    how = f"{in_seconds(before - by_s3)} {'ahead of' if before > by_s3 else 'behind'}"
    return (f"this machine's clock is {how} S3's. An age such as 10m is wrong by as much: correct the clock",)


def in_seconds(difference: timedelta) -> str:
    return f"{abs(difference.total_seconds()):.0f} s"
