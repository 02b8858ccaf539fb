"""Reads what an operator has set or asked for: a hold, a handover, or a restart."""

from agent.interfaces import Clients
from agent.loop.reads.cluster import with_groups
from agent.loop.reads.other_members import with_others
from agent.model.copying import replace
from agent.model.faults import try_read
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


def with_hold(clients: Clients, observed: Observation) -> Observation:
    """Return the observation with a fresh read of the operator's hold and handover.

    A hold or a handover can forbid an action. So if there is no hold but the handover cannot be read, `hold` is
    Unknown too. A hold that exists is reported as it is, whatever the handover's read gave.
    """
    hold = try_read(clients.bucket.hold)
    if isinstance(hold, Unknown):
        return replace(observed, hold=hold, handover=hold)  # the handover is not read, and unknown for the same reason

    handover = try_read(clients.bucket.handover)
    if hold is None and isinstance(handover, Unknown):
        return replace(observed, hold=handover, handover=handover)
    return replace(observed, hold=hold, handover=handover)


def with_restart_request(clients: Clients, observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the request of `restart`. If it names the local etcd, add the facts that say whether that may stop."""
    observed = replace(observed, restart=try_read(clients.bucket.restart_request))
    if observed.requested_restart is None:
        return observed

    # Would etcd start again, is there a hold, and can the others spare this member? A follower's agent reads the
    # groups rarely, so it may not have seen a hold tag on them.
    observed = replace(observed, obstacle=try_read(clients.host.restart_failure))
    observed = with_groups(clients, observed, memory)
    were_members_asked = bool(observed.answers.of)
    return observed if were_members_asked else with_others(clients, observed, memory, policy)


def with_confirmed_request(clients: Clients, observed: Observation) -> Observation:
    """Read the request for this etcd's restart again, if there is one. It may since have passed to another member."""
    if observed.requested_restart is None:
        return observed
    return replace(observed, restart=try_read(clients.bucket.restart_request))
