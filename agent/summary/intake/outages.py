"""Finds the services of AWS that an agent keeps failing to read."""

from __future__ import annotations

from datetime import timedelta

from agent.model.known import UnknownReason
from agent.model.memory import Memory
from agent.model.memory.outages import LONGEST_GAP
from agent.model.observation import Observation
from agent.summary.intake.causes import CONFIRMED_AFTER
from agent.summary.views import Outage

LASTING = timedelta(minutes=1)
"""Reads must have failed for this long, unless the reason needs an operator."""
SOONER = {UnknownReason.DENIED: timedelta(0), UnknownReason.OURS: CONFIRMED_AFTER}

SECOND = timedelta(seconds=1)

BUCKET = "the bucket"
EC2 = "EC2"
NEEDED_TO = {
    BUCKET: "join, recover a lost quorum or store a backup",
    EC2: "join, recover a lost quorum or remove a terminated member",
}


def outages_in(observed: Observation, memory: Memory) -> tuple[Outage, ...]:
    """Return the services that this agent keeps failing to read. An invalid record has an alert of its own."""
    failed = ((BUCKET, memory.outages.bucket), (EC2, memory.outages.ec2))
    return tuple(
        Outage(service, each.why.why.value, each.why.detail, (observed.now - each.first_at) // SECOND)
        for service, each in failed
        if each is not None and observed.now - each.last_at <= LONGEST_GAP
        if each.last_at - each.first_at >= SOONER.get(each.why.why, LASTING)
        if (service, each.why.why) != (BUCKET, UnknownReason.MALFORMED)
    )
