"""Decides whether clients should use this member. `/readyz` and the target group rules both rely on it.

There are two tests, and each returns None if it has no objection:

- `why_to_avoid` needs evidence against the member. `/readyz` fails on such a reason, and otherwise asks etcd itself. So
  a round that could not read something does not send clients away from a healthy member.
- `why_not_ready` also needs evidence for the member, from this round. It decides whether to register with a target
  group, and answers `/readyz` if etcd itself cannot tell.
"""

from agent.decide.shared.hold import current_hold
from agent.model.etcd.cluster import MemberStatus
from agent.model.host.disk import Disk, Stage
from agent.model.host.tls import LocalTls, Port
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


def why_to_avoid(observed: Observation, memory: Memory) -> str | None:
    """Return a lasting reason why clients should go elsewhere, even if etcd serves reads, or None.

    A fact that this round could not read is no such reason.
    """
    # New TLS connections to the client port fail. The refusal only chooses the wording: it may concern the agent's own
    # certificate alone, and a client with another one may then still connect.
    if fault := observed.tls_fault(Port.CLIENT):
        refusal = observed.tls.unexplained_client_refusal(observed.wall) if isinstance(observed.tls, LocalTls) else None
        who = "the agent" if refusal is not None and refusal.is_of_agent else "a new client"
        return f"{who} cannot connect: {fault}"

    if isinstance(observed.local, MemberStatus) and observed.local.is_learner:
        return "the local etcd is a learner: it serves no linearizable reads"

    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    if identity is not None and identity.stage is Stage.FENCED:
        return "this member is fenced: its data must not be served"
    if memory.lifecycle.terminating_since is not None:
        return "this instance is terminating: clients are drained before its member leaves"
    if _has_leftover_alarm(observed, memory):
        return "this member refuses writes until the leader's agent disarms the alarm that `recover` has left behind"

    return None


def _has_leftover_alarm(observed: Observation, memory: Memory) -> bool:
    """Return whether the member still has the alarm with which `recover` stops puts, although no hold is in force.

    Without a hold, the leader's agent disarms the alarm, so the member is unready only until then. Under a hold the
    alarm may last, so the member stays ready and clients keep their reads.
    """
    has_alarm = isinstance(observed.local, MemberStatus) and observed.local.refuses_puts_for_recovery

    # A new `recover` may just have set a hold, so a remembered answer is not enough. `observed.hold` is None only if
    # this round has found no hold in the bucket. `current_hold` also covers a hold that a tag sets.
    return has_alarm and observed.hold is None and current_hold(observed, memory) is None


def why_not_ready(observed: Observation, memory: Memory, policy: Policy) -> str | None:
    """Return why clients should go elsewhere, or None if this voter served a linearizable read in this round."""
    if why := why_to_avoid(observed, memory):
        return why
    if not isinstance(observed.local, MemberStatus):
        return f"the local etcd's status is {observed.local}"

    # The round's read of the member list through a quorum is the linearizable read. It shows that this member serves
    # only if it went through the local etcd (`via`).
    if isinstance(observed.membership, Unknown):
        return f"no quorum answered through the local etcd: {observed.membership}"
    if observed.membership.via != policy.client_url(observed.me.private_ip):
        return f"a quorum answered, but not through the local etcd: only through {observed.membership.via}"

    if not any(voter.id == observed.local.member_id for voter in observed.membership.voters):
        return "this member is not a voter in the current member list"
    if observed.local.is_corrupt:
        return "etcd raised a CORRUPT alarm: what this member serves may be wrong"

    return None
