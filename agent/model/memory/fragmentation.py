"""What the leader's agent remembers of the fragmented databases, if there is a maintenance window."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from agent.model.etcd.cluster import MemberStatus
from agent.model.host.space import Space
from agent.model.ids import MemberId
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation
from agent.model.policy import Policy


@dataclass(frozen=True)
class FragmentationMemory:
    """The voters that are to be defragmented. It is empty without a window, and on a follower."""

    fragmented_since: Mapping[MemberId, datetime] = frozendict()
    spaces: Mapping[MemberId, Space] = frozendict()  # what their agents answered at the last read

    def after(self, observed: Observation, policy: Policy) -> FragmentationMemory:
        """Return the memory after this round. A member that does not answer stays as it was."""
        if policy.maintenance_window is None or not policy.defragment:
            return FragmentationMemory()
        if isinstance(observed.local, Unknown) or isinstance(observed.membership, Unknown):
            return self
        # A follower's agent does not ask the other members, so it would miss their defragmentation.
        if not observed.local_is_leader:
            return FragmentationMemory()

        since = {}
        for voter in observed.membership.voters:
            status = observed.answers.of.get(voter.id)
            was_fragmented = voter.id in self.fragmented_since
            is_fragmented = policy.is_fragmented(status) if isinstance(status, MemberStatus) else was_fragmented
            if is_fragmented:
                since[voter.id] = self.fragmented_since.get(voter.id, observed.now)

        spaces = known_or(observed.spaces, self.spaces)
        return FragmentationMemory(since, {member: spaces[member] for member in since if member in spaces})
