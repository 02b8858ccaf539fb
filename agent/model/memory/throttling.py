"""Backoff for reads that AWS throttles. The quota is per account, so an early retry also harms other callers.

S3 reads have no backoff here: S3's limits are per prefix, and reports must stay fresh (see `agent.aws.retries`).
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.observation import FACTS, Observation, Service
from agent.model.policy import Policy

SHARED_QUOTAS: frozenset[Service] = frozenset({"ec2", "route53", "elbv2", "ssm"})
READS = tuple(name for name, service in FACTS.items() if service in SHARED_QUOTAS)
"""The fields of the Observation whose reads back off."""


@dataclass(frozen=True, slots=True)
class Backoff:
    """A read was throttled at `since`, and is not repeated before `until`."""

    since: datetime
    until: datetime


def backoffs_after(before: Mapping[str, Backoff], observed: Observation, policy: Policy) -> dict[str, Backoff]:
    """Return the backoffs after this round. Each throttle in a row doubles the pause; any other outcome ends it.

    With the defaults, the pauses are 4, 8, 16 and then 30 s. `agent.decide.polling` overrides them where the cluster
    depends on EC2's answer, as for the proof that an instance is gone.
    """
    after = {name: backoff for name, backoff in before.items() if getattr(observed, name) == NOT_ASKED}
    for name in READS:
        read = getattr(observed, name)
        if isinstance(read, Unknown) and read.why is UnknownReason.THROTTLED:
            last_pause = before[name].until - before[name].since if name in before else policy.trouble_interval
            after[name] = Backoff(observed.now, observed.now + 2 * min(last_pause, policy.patient_trouble_interval))
    return after
