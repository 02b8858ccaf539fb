"""What an agent remembers of how clients reach the cluster: DNS records and target groups."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from agent.model.aws.dns import RecordSet
from agent.model.aws.targets import TargetGroup
from agent.model.copying import replace
from agent.model.decision.actions import DeregisterTarget, Outcome, PublishRecords, RegisterTarget
from agent.model.known import Unknown
from agent.model.memory.attempts import Attempt
from agent.model.observation import Observation
from agent.model.policy import Policy


@dataclass(frozen=True)
class RoutingMemory:
    """DNS records and target groups as last read. None: they must be read, as after a change."""

    published: frozenset[RecordSet] | None = None
    """Kept only by the leader's agent: a follower's copy would be stale by the time its member becomes leader."""
    dns_checked_at: datetime | None = None
    """When the DNS records were last seen to include this voter's address and no former voter's."""
    targets: tuple[TargetGroup, ...] | None = None  # the configured target groups, with their targets' health
    targets_read_at: datetime | None = None

    def after(self, observed: Observation, policy: Policy) -> RoutingMemory:
        updated = self
        if not isinstance(observed.targets, Unknown):
            updated = replace(updated, targets=observed.targets, targets_read_at=observed.now)
        if policy.dns is None or isinstance(observed.local, Unknown) or isinstance(observed.membership, Unknown):
            return updated
        if not isinstance(observed.dns, Unknown):
            correction = policy.dns.correction(observed.dns, observed.membership, observed.local.member_id)
            updated = replace(updated, published=observed.dns, dns_checked_at=None if correction else observed.now)
        return updated if observed.local_is_leader else replace(updated, published=None)

    def after_attempt(self, attempt: Attempt) -> RoutingMemory:
        if isinstance(attempt.action, RegisterTarget | DeregisterTarget):
            return replace(self, targets=None)
        if isinstance(attempt.action, PublishRecords) and self.is_outdated_by(attempt):
            return replace(self, published=None)
        return self

    def is_outdated_by(self, publishing: Attempt) -> bool:
        """Return whether the DNS records are to be read at once after this attempt to change them.

        After a success they always are. After a write without a reply, only the leader's agent reads them at once. A
        follower's keeps its polling interval, because several followers may be trying.
        """
        may_have_landed = publishing.outcome is not Outcome.REFUSED
        is_leaders_agent = self.published is not None  # no other agent keeps the records
        return publishing.done or (may_have_landed and is_leaders_agent)
