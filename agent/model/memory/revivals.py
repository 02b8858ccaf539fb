"""What an agent remembers in an outage in order to keep a stopped or hung member's disk while the bucket fails.

A boot needs facts of its own round. These older ones only say whose terminating hook is worth a heartbeat meanwhile
(`agent.decide.lifecycle.revival.hooks`). A quorum or a new generation clears them.
"""

from dataclasses import dataclass, field, replace
from datetime import datetime

from agent.model.bucket.generation import Exclusion
from agent.model.bucket.revival import Revival
from agent.model.known import Unknown, known_or
from agent.model.memory.attempts import Attempt
from agent.model.memory.failing_calls import FailingCalls
from agent.model.observation import Observation


@dataclass(frozen=True)
class RevivalMemory:
    """The last answers. Each is empty if there has been none."""

    exclusions: tuple[Exclusion, ...] = ()
    revivals: tuple[Revival, ...] = ()  # with their ages at `revivals_read_at`
    revivals_read_at: datetime | None = None
    failing: FailingCalls = field(default_factory=FailingCalls)

    def after(self, observed: Observation) -> RevivalMemory:
        if not isinstance(observed.membership, Unknown):
            return RevivalMemory()

        return RevivalMemory(
            exclusions=known_or(observed.exclusions, self.exclusions),
            revivals=known_or(observed.revivals, self.revivals),
            revivals_read_at=self.revivals_read_at if isinstance(observed.revivals, Unknown) else observed.now,
            failing=self.failing.after(observed),
        )

    def after_attempt(self, attempt: Attempt) -> RevivalMemory:
        return replace(self, failing=self.failing.after_attempt(attempt))

    def revivals_at(self, now: datetime) -> tuple[Revival, ...]:
        """Return the revivals with the ages that they have by now, unless an agent has replaced them."""
        passed = (now - (self.revivals_read_at or now)).total_seconds()
        return tuple(replace(revival, age_seconds=revival.age_seconds + passed) for revival in self.revivals)
