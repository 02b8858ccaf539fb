"""Promotes a learner while the cluster needs more voters. Otherwise it stays a standby learner.

A learner's own agent promotes it (`promote_local_learner`). If that agent does not, the leader's agent does after a
delay (`promote_waiting_learner`). A promotion needs all of this:

- The cluster has fewer voters than the fleet's desired capacity calls for. Terminating voters are not counted.
- No handover forbids it (`may_promote`).
- The learner *serves*: it answers, has caught up, and has not failed lately (`why_not_serving`).
- Neither its data nor the leader's differs from the majority's (`withhold_vote` returns a wait otherwise).

etcd allows one learner at a time, so two promotions cannot overshoot the target together.
"""

from agent.decide.membership.learner_health import why_not_serving
from agent.decide.shared.differences import withhold_vote
from agent.decide.shared.failover import may_stand_in
from agent.decide.shared.voters import has_enough_voters, has_no_room, remaining_voters, standby_listing, voters_wanted
from agent.decide.situation import Situation, do, wait
from agent.model.aws.partial_listing import described
from agent.model.decision.actions import Decision, NoAction, PromoteMember
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import MOST_VOTERS, Member, Membership
from agent.model.hold import in_force
from agent.model.host.disk import Stage
from agent.model.known import Unknown
from agent.model.memory.local_etcd import STABLE_AFTER
from agent.model.units import counted


def promotable_learners(s: Situation, membership: Membership) -> list[Member]:
    """Return the learners whose promotion no handover and no differing data forbids. They may not serve yet."""
    allowed = (learner for learner in membership.learners if may_promote(s, learner, membership))
    return [member for member in allowed if withhold_vote(s, member, membership) is None]


def may_promote(s: Situation, learner: Member, membership: Membership) -> bool:
    """Return whether a handover, if there is one, lets an agent promote this learner.

    It does not if the learner is unmanaged, if the fleet's members are being removed (`bars_agents`), or if the cluster
    has `MOST_VOTERS` voters and an unmanaged one must leave first (`has_no_room`).
    """
    is_barred = s.handover is not None and s.handover.bars_agents
    return not (learner.is_unmanaged or has_no_room(membership) or is_barred)


def promote_local_learner(s: Situation) -> Decision | None:
    """Promote the local learner when the cluster needs another voter. Otherwise keep it as a standby learner."""
    identity = s.identity
    membership = s.observed.membership
    if identity is None or not s.running or isinstance(membership, Unknown):
        return None
    if identity.stage not in (Stage.JOINING, Stage.MEMBER) or membership.cluster_id != identity.cluster_id:
        return None

    entry = s.own_entry(membership)
    if entry is None or not entry.is_learner:
        return None

    # `may_promote` tests `has_no_room` too. It is tested first here only because it has a message of its own.
    if has_no_room(membership):
        return do(NoAction(), f"standby learner: the cluster has {MOST_VOTERS} voters until an unmanaged one leaves")
    if not may_promote(s, entry, membership):
        return do(NoAction(), f"standby learner: during this handover, no agent promotes {entry}")

    # A standby learner lists the fleet rarely, so it often has no recent listing. Staying a standby learner changes
    # nothing, so an older listing is enough for that. It is a normal state, and therefore `NoAction` and not a wait.
    recent = s.recent_listing
    fleet = recent or standby_listing(s.observed, s.memory, s.policy)
    if fleet is not None and has_enough_voters(membership, fleet):
        present = counted(len(remaining_voters(membership, fleet)), "voter")
        if fleet.uncounted is not None:
            return do(NoAction(), f"standby learner: {present}; the number wanted is not known: {fleet.uncounted}")
        return do(NoAction(), f"standby learner: {present} for a desired capacity of {fleet.desired_capacity}")

    # No voter is ever demoted, so a promotion needs the desired capacity from a recent listing.
    if recent is None:
        return wait(Blocker.UNKNOWN_FACT, "cannot promote: no recent EC2 listing gives the desired capacity")
    if (why := why_not_serving(entry.id, s.observed.answers, s.memory.cluster.tracks)) is not None:
        return wait(Blocker.SYNC, f"not promoting yet: this learner {why}")

    target = voters_wanted(membership, recent)
    voters = len(remaining_voters(membership, recent))
    because = f"{voters} of {target} voters, and this member is a learner"
    return withhold_vote(s, entry, membership) or do(PromoteMember(entry.id), because)


def promote_waiting_learner(s: Situation) -> Decision | None:
    """On the leader, promote a learner that serves when a voter is missing and its own agent has not done so."""
    membership = s.observed.membership
    fleet = described(s.observed.fleet)  # only this round's answer of EC2, complete or partial
    if isinstance(membership, Unknown) or fleet is None or not s.observed.local_is_leader:
        return None
    # The learner's own agent goes first: this one stands in only once the member list has been unchanged for a while.
    if has_enough_voters(membership, fleet) or not may_stand_in(s.memory.cluster.members_since, s.observed):
        return None

    # The learner's own agent may have a reason not to promote it: its instance is leaving, or has a hold tag. A cluster
    # exists here, so `has_generation` is True, which makes the tag value `adopt` lapse.
    in_service = (instance for instance in fleet.up if instance.lifecycle == "InService")
    eligible = {str(instance.id) for instance in in_service if not in_force(instance.hold, has_generation=True)}
    for learner in promotable_learners(s, membership):
        if learner.name in eligible and _has_served_for_long(s, learner):
            return do(PromoteMember(learner.id), f"a voter is missing, and the agent of {learner} has not promoted it")

    return None


def _has_served_for_long(s: Situation, learner: Member) -> bool:
    """Return whether the learner serves, and has answered this agent for `STABLE_AFTER`.

    After a learner's crash, its own agent delays the promotion for that long. The leader's agent may not have seen the
    crash, so it waits that long for every learner.
    """
    tracks = s.memory.cluster.tracks
    since = tracks[learner.id].answers_since if learner.id in tracks else None
    has_answered_for_long = since is not None and s.observed.now - since >= STABLE_AFTER
    return has_answered_for_long and why_not_serving(learner.id, s.observed.answers, tracks) is None
