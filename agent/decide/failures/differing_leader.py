"""Takes the leadership from a member whose data differs from the majority's.

Raft compares only logs, so it may elect such a member. As the leader, it sends its database to each member that joins
or has fallen far behind. Every agent that remembers the finding acts at once, because the leader's may not know of it.
"""

from agent.decide.shared.fitness import Fitness
from agent.decide.shared.voters import own_cluster
from agent.decide.situation import Situation, do
from agent.model.aws.standing import Grade
from agent.model.decision.actions import Decision, MoveLeader
from agent.model.known import Unknown


def move_lead_from_differing_member(s: Situation) -> Decision | None:
    """Transfer leadership away from a voter that this agent has found to differ."""
    membership = own_cluster(s.observed)
    if membership is None or isinstance(s.observed.local, Unknown) or not s.may_try(MoveLeader):
        return None

    # Only this agent's own findings count here: the other agents are asked only before a learner is admitted.
    leader = membership.find(s.observed.local.leader)
    if leader is None or leader.id not in s.memory.cluster.differing:
        return None

    # If no other voter stays, one that waits at its hook will do. It may be waiting for its replacement, which cannot
    # join while the leader differs.
    fitness = Fitness.seen_in(s)
    staying = fitness.next_leader(membership.voters, Grade.LAGS)
    best = staying or fitness.next_leader(membership.voters, Grade.AWAITS_HOOK)
    if best is None:
        return None

    url = None if s.observed.local_is_leader else s.policy.client_url_of(leader)
    return do(MoveLeader(best.id, url), f"the leader {leader} has other data than the majority: {best} takes over")
