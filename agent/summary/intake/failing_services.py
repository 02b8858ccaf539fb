"""Finds the services of AWS that an agent keeps failing to read: the bucket and EC2.

Most repairs need them (`NEEDED_TO`), so the agent's view names each, and `status` reports it. The memory has
the unbroken series of failed reads of each service. This module decides whether such a series is long enough for that.
"""

from collections.abc import Iterator
from datetime import timedelta

from agent.model.known import UnknownReason
from agent.model.memory import Memory
from agent.model.memory.failed_reads import LONGEST_GAP, FailedReads
from agent.model.observation import Observation
from agent.summary.intake.causes import CONFIRMED_AFTER
from agent.summary.views import FailingService

LASTING = timedelta(minutes=1)
"""How long the reads must have failed to be reported, unless `SOONER` has their reason."""
SOONER = {UnknownReason.DENIED: timedelta(0), UnknownReason.OURS: CONFIRMED_AFTER}
"""The shorter times for the reasons that only an operator can end.

A denial counts at once. A fault of this instance (`OURS`) must be seen twice, because it may be a passing one.
"""

SECOND = timedelta(seconds=1)

BUCKET = "the bucket"
EC2 = "EC2"
NEEDED_TO = {
    BUCKET: "join, recover a lost quorum or store a backup",
    EC2: "join, recover a lost quorum or remove a terminated member",
}
"""What an agent cannot do without each service. It completes "an agent needs EC2 to" in the problem's detail."""


def failing_services_in(observed: Observation, memory: Memory) -> tuple[FailingService, ...]:
    """Return the services that this agent keeps failing to read."""
    return tuple(
        FailingService(
            service, reads.why.why.value, reads.why.detail, seconds=(observed.now - reads.first_at) // SECOND
        )
        for service, reads in _failing(observed, memory)
        if _has_lasted(reads)
    )


def retried_in(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Return the services whose last read has failed, but which have not failed for long enough to be reported."""
    return tuple(service for service, reads in _failing(observed, memory) if not _has_lasted(reads))


def _failing(observed: Observation, memory: Memory) -> Iterator[tuple[str, FailedReads]]:
    """Yield each service whose last read has failed. `FailedReads.why` is that read's `Unknown`."""
    for service, reads in ((BUCKET, memory.failed_reads.bucket), (EC2, memory.failed_reads.ec2)):
        if reads is None:
            continue  # the last read has succeeded, or there was none

        # An agent may not read a service for minutes. So an old failure says nothing about the present.
        is_current = observed.now - reads.last_at <= LONGEST_GAP
        # A malformed answer of the bucket means that the newest record is invalid, which has an alert of its own.
        is_invalid_record = (service, reads.why.why) == (BUCKET, UnknownReason.MALFORMED)
        if is_current and not is_invalid_record:
            yield service, reads


def _has_lasted(reads: FailedReads) -> bool:
    return reads.last_at - reads.first_at >= SOONER.get(reads.why.why, LASTING)
