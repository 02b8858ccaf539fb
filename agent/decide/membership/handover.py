"""Keeps an instance out of the cluster while a handover needs that.

In a handover, `adopt` takes over a cluster that runs without agents, or `release` gives this one away. The command
writes its phase as an entry in the bucket. Before its first entry, `adopt` writes a generation record that is marked
as adopted.

    the handover                           an instance without a member
    an adopted record, and no entry yet    waits: `adopt` stores a snapshot before any member changes
    handing over, or handed over           waits, and removes its own learner if it has added one meanwhile
    a release, and no voter is missing     waits: the unmanaged members join through etcd's only learner slot
    any other                              joins as usual
"""

from __future__ import annotations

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
    learner = None if isinstance(membership, Unknown) else _own_learner(s, membership)
    if learner is not None and handover is not None and handover.bars_agents:
        return do(RemoveMember(learner.id), f"the cluster is being handed over, and {learner} is only a learner")

    why = why_not_join(s)
    if why is None:
        return None

    # An open handover blocks the proof of a loss, so without a quorum the operator may be needed. A cluster that has
    # been handed over needs no such alert, because the agents do not recover it any more.
    may_recover = handover is not None and handover.phase is not Phase.HANDED_OVER
    return (alert_if_it_blocks_recovery(s) if may_recover else None) or wait(Blocker.HANDOVER, f"not joining: {why}")


def why_not_join(s: Situation) -> str | None:
    """Return why this instance may not become a member now. None if it may, or is one."""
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
    """Return the agents' learner at this instance's address, whether or not it has started."""
    here = (member for member in membership.at(s.me.peer_url) if member.name in ("", s.me.instance))
    return next((member for member in here if member.is_learner and not member.is_unmanaged), None)


def _would_be_standby(s: Situation) -> bool:
    """Return whether the cluster has enough voters without this instance.

    False while the member list has an entry with its name or address: `join` must first start or remove that entry.
    """
    membership = s.observed.membership
    fleet = s.recent_listing or s.memory.ec2.known_fleet
    if isinstance(membership, Unknown) or fleet is None:
        return False
    is_listed = membership.named(s.me.instance) or membership.at(s.me.peer_url)
    return not is_listed and has_enough_voters(membership, fleet)
