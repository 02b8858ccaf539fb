"""Checks the local clock against AWS's clock, and checks the time service. Pure.

AWS refuses requests that are signed more than 5 minutes off (Signature Version 4; 15 for S3). The agent takes ages from
S3's clock and durations from a monotonic clock. Certificates, logs and records use the wall clock.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.cli.doctor.finding import Finding, failure, ok, unknown, warning
from agent.model.known import Unknown

REFUSED_FROM = timedelta(minutes=5)
TOLERABLE = timedelta(seconds=5)
DATE_RESOLUTION = timedelta(seconds=1)
"""The resolution of a Date header, which drops the fraction of a second."""

ENABLE_CHRONY = "enable chronyd with Amazon's time service: `server 169.254.169.123 prefer iburst` in chrony.conf"


@dataclass(frozen=True, slots=True)
class ClockComparison:
    """A request to `source`: its start and end by the local clock, and the Date header of the response."""

    source: str
    asked_at: datetime
    answered_at: datetime
    date: datetime

    @property
    def bounds(self) -> tuple[timedelta, timedelta]:
        """The least and the most that the local clock can be ahead of the source."""
        return self.asked_at - self.date - DATE_RESOLUTION, self.answered_at - self.date


@dataclass(frozen=True, slots=True)
class TimeService:
    """The state that the local time service reports."""

    by: str
    synchronised: bool
    bound: timedelta | None = None
    """The maximum error of the clock, as the service estimates it."""


def judge(comparison: ClockComparison | Unknown, service: TimeService | Unknown) -> Iterator[Finding]:
    yield from _against_aws(comparison)
    yield from _service(service)


def _against_aws(found: ClockComparison | Unknown) -> Iterator[Finding]:
    """Judge the clock by the smallest offset that the measurement allows."""
    check = "clock"
    if isinstance(found, Unknown):
        impact = "AWS refuses requests if the clock is more than 5 minutes off"
        yield unknown(check, found, impact, "compare `date -u` with another machine's")
        return
    least, most = found.bounds
    summary = f"{_seconds(least)} to {_seconds(most)} ahead of {found.source} (1 s resolution, plus the round trip)"
    least_offset = max(least, -most, timedelta(0))
    if least_offset >= REFUSED_FROM:
        impact = "AWS refuses this machine's requests, so the agent cannot read the fleet or the bucket"
        yield failure(check, summary, impact, ENABLE_CHRONY)
    elif least_offset >= TOLERABLE:
        impact = "certificate checks, logs and records use the wrong time, and the offset may grow"
        yield warning(check, summary, impact, ENABLE_CHRONY)
    else:
        yield ok(check, summary)


def _service(service: TimeService | Unknown) -> Iterator[Finding]:
    check = "clock-service"
    impact = "nothing corrects the clock's drift"
    if isinstance(service, Unknown):
        yield unknown(check, service, "the clock may drift unnoticed", ENABLE_CHRONY)
    elif not service.synchronised:
        yield warning(check, f"{service.by} reports that the clock is not synchronised", impact, ENABLE_CHRONY)
    else:
        within = "" if service.bound is None else f", off by {service.bound.total_seconds() * 1000:.1f} ms at most"
        yield ok(check, f"{service.by}: synchronised{within}")


def _seconds(span: timedelta) -> str:
    return f"{span.total_seconds():+.1f} s"
