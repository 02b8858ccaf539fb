"""Says which defragmentations wait for `maintenance.window`. The rule and the forecast of `status` both ask here.

A routine defragmentation begins only while the window is open. It may end after the window has closed, and a member
whose turn has not come by then waits for the next window. A member does not wait if it is short of room: its database
has reached 80% of its quota, or its disk is low.

Only the leader's agent defragments, so only its setting and its wall clock count. Each round asks the clock again, and
nothing is scheduled. So a clock that jumps can miss or repeat a window, but leaves no wrong plan behind.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.host.space import FILLING, Space
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.window import Window

SPACES_EVERY = timedelta(seconds=30)
"""How often the agents of the waiting members are asked for their room. EtcdDiskLow fires after two minutes."""


@dataclass(frozen=True, slots=True)
class Postponed:
    """The defragmentations that wait for the window."""

    members: tuple[Member, ...]
    window: Window
    opens_at: datetime  # a wall time
    has_missed_a_window: bool  # one of these members has been fragmented throughout a whole window
    others_are_due: bool  # a further member is fragmented, and is too short of room to wait


def closed_window(observed: Observation, policy: Policy) -> Window | None:
    """Return the window while it is closed. None if it is open, or if there is none."""
    window = policy.maintenance_window
    return None if window is None or window.is_open(observed.wall) else window


def why_it_cannot_wait(status: MemberStatus, observed: Observation, memory: Memory, policy: Policy) -> str | None:
    """Return how this member is short of room, or None if nothing shows that it is."""
    own_quota = observed.quota_in_force(policy)
    is_local = isinstance(observed.local, MemberStatus) and observed.local.member_id == status.member_id
    if is_local and not isinstance(observed.installation, Unknown):
        space = Space.of(observed.installation, own_quota)
    else:
        # If the member's agent has not answered, its disk is unknown, and the leader's quota stands in for its own.
        space = memory.fragmentation.spaces.get(status.member_id, Space(own_quota))

    if status.db_size_bytes >= FILLING * space.quota_bytes:
        return f"its database has reached {FILLING:.0%} of its quota"
    if space.disk_is_low(status.db_size_bytes):
        return "its disk is getting full"
    return None


def postponed(observed: Observation, memory: Memory, policy: Policy) -> Postponed | None:
    """Return what waits for the window. None if nothing does, or if this agent is not the leader's."""
    window = closed_window(observed, policy)
    if window is None or isinstance(observed.membership, Unknown):
        return None

    since = memory.fragmentation.fragmented_since
    fragmented = {
        voter: status
        for voter in observed.membership.voters
        if voter.id in since and isinstance(status := observed.answers.of.get(voter.id), MemberStatus)
    }
    waiting = [voter for voter in fragmented if not why_it_cannot_wait(fragmented[voter], observed, memory, policy)]
    if not waiting:
        return None

    # The window is closed. So if it has opened since the wait began, a whole window has passed.
    wait_began = min(since[voter.id] for voter in waiting) + observed.clock_step
    return Postponed(
        members=tuple(waiting),
        window=window,
        opens_at=window.next_opening(observed.wall),
        has_missed_a_window=window.next_opening(wait_began) <= observed.wall,
        others_are_due=len(waiting) < len(fragmented),
    )


def spaces_wanted(observed: Observation, memory: Memory, policy: Policy) -> list[Member]:
    """Return the followers whose agents are asked for their room: those that are fragmented outside the window."""
    if closed_window(observed, policy) is None or isinstance(observed.membership, Unknown):
        return []

    # Asking the agent of a silent voter would only cost a timeout.
    others = (voter for voter in observed.membership.managed_voters if voter.name != observed.me.instance)
    fragmented = memory.fragmentation.fragmented_since
    return [voter for voter in others if voter.id in fragmented and observed.answers.answered(voter.id)]
