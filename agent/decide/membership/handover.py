"""Keeps an instance out of the cluster while a handover needs that.

In a handover, `adopt` takes over a cluster that runs without agents, or `release` gives this one away. The command
writes each phase to the bucket as a numbered entry. `s.handover` is the last known one, or None if there is none.
Before its first phase, `adopt` writes a generation record that is marked as adopted.

    the state of the handover                       an instance without a member
    an adopted record, and no phase yet             waits: `adopt` stores a snapshot before any member changes
    HANDING_OVER or HANDED_OVER (`bars_agents`)     waits, and removes its own learner if it has added one meanwhile
    SHARED in a `release` (`needs_learner_slot`)    joins only if a voter is missing
    any other                                       joins as usual

etcd allows one learner at a time. During a `release`, the unmanaged members join as learners, so a standby learner of
the fleet would keep them out.

The loop reads the handover again before each action on members.
"""

from agent.decide.recovery.outage import alert_if_it_blocks_recovery
from agent.decide.shared.voters import has_enough_voters
from agent.decide.situation import Situation, do, wait
from agent.model.bucket.handover import Phase
from agent.model.decision.actions import Decision, RemoveMember
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Member, Membership
from agent.model.known import Unknown


def stay_out(s: Situation) -> Decision | None:
    """Wait instead of joining, and take this instance's learner out of a cluster that is being handed over."""
    membership = s.observed.membership
    handover = s.handover
    # This instance may have added its learner just before the handover barred the agents.
    learner = None if isinstance(membership, Unknown) else _own_learner(s, membership)
    if learner is not None and handover is not None and handover.bars_agents:
        return do(RemoveMember(learner.id), f"the cluster is being handed over, and {learner} is only a learner")

    why = why_not_join(s)
    if why is None:
        return None

    # This wait hides the rule `join`, which would alert if an invalid document or a missing kept volume blocks a
    # recovery. So ask for that alert here. The agents do not recover a cluster that has been handed over.
    may_recover = handover is not None and handover.phase is not Phase.HANDED_OVER
    return (alert_if_it_blocks_recovery(s) if may_recover else None) or wait(Blocker.HANDOVER, f"not joining: {why}")


def why_not_join(s: Situation) -> str | None:
    """Return why a handover keeps this instance from joining. None if none does, or if it has a member already."""
    handover = s.handover
    record = s.record
    if s.running or s.holds_data or record is None:
        return None
    if handover is None:
        return "`adopt` has not stored its snapshot yet; if it has stopped, run it again" if record.is_adopted else None
    if handover.bars_agents:
        done = "has been" if handover.phase is Phase.HANDED_OVER else "is being"
        return f"the cluster {done} handed over to members without an agent"
    if handover.needs_learner_slot and _would_be_standby(s):
        return "`release` needs etcd's only learner slot, and no voter is missing"

    return None


def _own_learner(s: Situation, membership: Membership) -> Member | None:
    """Return this instance's learner, or None. A learner has the name "" until it starts, so its address finds it."""
    here = (member for member in membership.at(s.me.peer_url) if member.name in ("", s.me.instance))
    return next((member for member in here if member.is_learner and not member.is_unmanaged), None)


def _would_be_standby(s: Situation) -> bool:
    """Return whether this instance would only become a standby learner, because the cluster has enough voters.

    False while the member list has this instance's name or address: `join` must first start or remove that member.
    Also False without a member list, in which case `join` itself waits, and if EC2 has never described the fleet.
    """
    membership = s.observed.membership
    fleet = s.recent_listing or s.memory.ec2.known_fleet
    if isinstance(membership, Unknown) or fleet is None:
        return False
    is_listed = membership.named(s.me.instance) or membership.at(s.me.peer_url)
    return not is_listed and has_enough_voters(membership, fleet)
