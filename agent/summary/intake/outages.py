"""Finds the services of AWS that an agent keeps failing to read: the bucket and EC2.

Most repairs need them (`NEEDED_TO`), so the agent's view names each outage, and `status` reports it. The memory has
the unbroken series of failed reads of each service. This module decides whether such a series counts as an outage.
"""

from __future__ import annotations

from datetime import timedelta

from agent.model.known import UnknownReason
from agent.model.memory import Memory
from agent.model.memory.outages import LONGEST_GAP
from agent.model.observation import Observation
from agent.summary.intake.causes import CONFIRMED_AFTER
from agent.summary.views import Outage

LASTING = timedelta(minutes=1)
"""How long the reads must have failed to be an outage, unless `SOONER` has their reason."""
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
"""What an agent cannot do without each service. It completes "which it needs to" in the problem's sentence."""


def outages_in(observed: Observation, memory: Memory) -> tuple[Outage, ...]:
    """Return the services that this agent keeps failing to read."""
    outages = []
    for service, failed_reads in ((BUCKET, memory.outages.bucket), (EC2, memory.outages.ec2)):
        if failed_reads is None:
            continue  # the last read has succeeded, or there was none

        trouble = failed_reads.why  # the `Unknown` of the last read; its own `why` is the reason
        # An agent may not read a service for minutes. So an old failure says nothing about the present.
        is_current = observed.now - failed_reads.last_at <= LONGEST_GAP
        has_lasted = failed_reads.last_at - failed_reads.first_at >= SOONER.get(trouble.why, LASTING)
        # A malformed answer of the bucket means that the newest record is invalid, which has an alert of its own.
        is_invalid_record = (service, trouble.why) == (BUCKET, UnknownReason.MALFORMED)
        if is_current and has_lasted and not is_invalid_record:
            seconds = (observed.now - failed_reads.first_at) // SECOND
            outages.append(Outage(service, trouble.why.value, trouble.detail, seconds))

    return tuple(outages)
