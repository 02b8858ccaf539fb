"""Passes the leadership to another voter, and the vote to a standby learner, before this instance goes down."""

from agent.decide.lifecycle.termination.deadlines import awaits_fleet_read, deadline_is_near
from agent.decide.lifecycle.termination.voter_counts import is_leaving
from agent.decide.membership.learner_health import why_not_serving
from agent.decide.membership.promotion import promotable_learners
from agent.decide.shared.fitness import Fitness
from agent.decide.situation import Situation, do, wait
from agent.model.aws.spot import LONGEST_NOTICE, SpotNotice
from agent.model.aws.standing import Grade
from agent.model.decision import actions
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.known import Unknown


def transfer_leadership(s: Situation, others: list[Member]) -> actions.Decision:
    """Transfer leadership to a voter that is not terminating, or wait until there is one.

    Two terminating voters would pass the leadership back and forth forever.
    """
    if awaits_fleet_read(s) and not deadline_is_near(s):
        return wait(Blocker.UNKNOWN_FACT, "cannot transfer leadership yet: other voters may be terminating too")
    best = best_next_leader(s, others)
    if best is None:
        which = "the other voters with the right data" if s.differing else "the other voters"
        return wait(Blocker.TERMINATING, f"the leader leaves last: {which} are terminating too")
    return do(actions.MoveLeader(best.id), f"this instance is terminating: leadership goes to {best}")


def transfer_leadership_before_stop(s: Situation) -> actions.Decision | None:
    """Transfer leadership when EC2 is about to stop or hibernate this spot instance. The member stays in the cluster.

    This happens once per notice: two members that both have a notice would pass the leadership back and forth.
    """
    notice = s.observed.spot
    transferred_at = s.memory.attempts.last_at(actions.MoveLeader, actions.Outcome.DONE, actions.Outcome.MAYBE)
    if not isinstance(notice, SpotNotice) or s.terminating:
        return None

    local = s.observed.local
    if not isinstance(local, MemberStatus) or not s.observed.local_is_leader:
        return None
    if isinstance(s.observed.membership, Unknown):
        return None
    if transferred_at is not None and s.observed.now - transferred_at < LONGEST_NOTICE:
        return None

    others = [voter for voter in s.observed.membership.voters if voter.id != local.member_id]
    best = best_next_leader(s, others)
    if best is None:
        return None

    return do(actions.MoveLeader(best.id), f"EC2 is about to {notice.action} this instance: leadership goes to {best}")


def best_next_leader(s: Situation, others: list[Member]) -> Member | None:
    """Return the working voter of `others` that stays and has the highest applied index, or None if there is none.

    A voter may lag, but must not be terminating or about to reboot. Near a spot deadline, such a voter will do too.
    """
    return Fitness.seen_in(s).next_leader(others, Grade.GOES if deadline_is_near(s) else Grade.LAGS)


def standby_in_sync(s: Situation, membership: Membership) -> Member | None:
    """Return a learner that works, may be promoted and is not terminating itself, or None."""
    fleet = s.recent_listing
    learners = promotable_learners(s, membership)
    stay = [learner for learner in learners if fleet is None or not is_leaving(fleet, learner)]
    return next((member for member in stay if s.observed.answers.works(member.id)), None)


def promote_standby(s: Situation, standby: Member) -> actions.Decision:
    """Promote the standby learner, or wait until it serves."""
    if (why := why_not_serving(standby.id, s.observed.answers, s.memory.cluster.tracks)) is not None:
        return wait(Blocker.TERMINATING, f"waiting to promote {standby}, which {why}")
    because = f"{standby} is in sync, and replaces this terminating instance as a voter"
    return do(actions.PromoteMember(standby.id), because)
