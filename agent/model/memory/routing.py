"""What an agent remembers of how clients reach the cluster: DNS records and target groups.

The leader's agent keeps the DNS records up to date. After a change of the member list, the followers' agents check
them too, and correct them if the leader's agent has not. Each agent registers its own instance in the target groups.
"""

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
    """The DNS records. Only the leader's agent keeps them: a follower's copy would be stale by the time its member
    becomes leader."""
    dns_checked_at: datetime | None = None
    """When the DNS records were last seen to include this voter's address and no former voter's. None: the last read
    did not show that. A follower's agent stops checking once this is later than the last change of the member list."""
    targets: tuple[TargetGroup, ...] | None = None  # the configured target groups, with their targets' health
    targets_read_at: datetime | None = None

    def after(self, observed: Observation, policy: Policy) -> RoutingMemory:
        updated = self
        if not isinstance(observed.targets, Unknown):
            updated = replace(updated, targets=observed.targets, targets_read_at=observed.now)

        # The DNS records can be judged only with the member list and the local member's ID. `correction` is what a
        # follower's agent would have to write, and is empty if the records need no change.
        if policy.dns is None or isinstance(observed.local, Unknown) or isinstance(observed.membership, Unknown):
            return updated
        if not isinstance(observed.dns, Unknown):
            correction = policy.dns.correction(observed.dns, observed.membership, observed.local.member_id)
            updated = replace(updated, published=observed.dns, dns_checked_at=None if correction else observed.now)
        return updated if observed.local_is_leader else replace(updated, published=None)

    def after_attempt(self, attempt: Attempt) -> RoutingMemory:
        """Return the memory after an action, without the value that the action may have made outdated."""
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
