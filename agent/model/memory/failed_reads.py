"""Since when this agent has failed to read the bucket, EC2 or its own certificates.

Without the bucket and EC2 the agent changes no member, so `status` reports it if either fails. The failed reads of
the certificates serve `agent.decide.shared.root_keys`, which stops waiting for them after a while.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.aws.partial_listing import Unlisted
from agent.model.known import NOT_ASKED, Unknown
from agent.model.observation import Observation

LONGEST_GAP = timedelta(seconds=90)
"""The longest time between two failed reads of one series. An agent that needs a service reads it again within this
time. After a longer gap, the service may have worked in between, so a new series begins."""


@dataclass(frozen=True, slots=True)
class FailedReads:
    """An unbroken series of failed reads of one fact."""

    first_at: datetime
    last_at: datetime
    why: Unknown  # the result of the last one


@dataclass(frozen=True)
class FailedReadsMemory:
    """The failing reads. For each, None means that the last read succeeded, or that there was none."""

    bucket: FailedReads | None = None  # reads of the newest generation
    ec2: FailedReads | None = None  # reads of the fleet
    certificates: FailedReads | None = None  # reads of the certificates that this agent has issued
    bucket_test: FailedReads | None = None  # the test of the bucket's conditional writes

    def after(self, observed: Observation) -> FailedReadsMemory:
        return FailedReadsMemory(
            _after(self.bucket, observed.head, observed.now),
            _after(self.ec2, observed.fleet, observed.now),
            _after(self.certificates, observed.issued, observed.now),
            _after(self.bucket_test, observed.bucket, observed.now),
        )


def _after(before: FailedReads | None, fact: object, now: datetime) -> FailedReads | None:
    """Return the series of failures after this round's read of the fact, or None if the read has succeeded."""
    # `Unlisted` is an Unknown, but no failure: EC2 has answered, and only could not list an impaired zone.
    if not isinstance(fact, Unknown) or isinstance(fact, Unlisted):
        return None
    if fact == NOT_ASKED:
        return before

    first_at = before.first_at if before and now - before.last_at <= LONGEST_GAP else now
    return FailedReads(first_at=first_at, last_at=now, why=fact)
