"""Backoff for reads that AWS throttles: their quota is the account's, so asking again soon harms other callers, too.

S3 is not among them: its limits are per prefix, and reports must stay fresh (see `agent.aws.retries`).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.observation import Observation
from agent.model.policy import Policy

READS = ("fleet", "dns", "targets", "authorities")
"""Fields of the Observation."""


@dataclass(frozen=True, slots=True)
class Backoff:
    """A read was throttled at `since`, and is not made again before `until`."""

    since: datetime
    until: datetime


def backoffs_after(before: Mapping[str, Backoff], o: Observation, policy: Policy) -> dict[str, Backoff]:
    """Each throttle in a row doubles that read's pause; any other outcome ends it.

    The longest pause is 30 s by default. A proof that needs an answer in every minute overrides it.
    """
    after = {name: each for name, each in before.items() if getattr(o, name) == NOT_ASKED}
    for name in READS:
        read = getattr(o, name)
        if isinstance(read, Unknown) and read.why is UnknownReason.THROTTLED:
            last = before[name].until - before[name].since if name in before else policy.trouble_interval
            after[name] = Backoff(o.now, o.now + 2 * min(last, policy.patient_trouble_interval))
    return after
