"""Keeps this instance registered in the configured target groups for as long as its member serves.

    this member                      registered   another healthy target   action
    serves, by `why_not_ready`       no           -                        register
    serves                           yes          -                        none
    is briefly not serving           -            -                        none: health checks handle it
    is terminating                   yes          yes, and it remains      deregister before the member leaves
    has a spot notice                yes          yes                      deregister after the member has left
    is a standby learner             yes          yes                      deregister
    is gone for NO_MEMBER_TIMEOUT    yes          yes                      deregister
    any of the last four             yes          no                       none: one target is better than none
    any of the last four             no           -                        none
    any                              never read   -                        none

This is for target groups that are not attached to the Auto Scaling group. Auto Scaling itself keeps the attached ones.
In this file, `group` is a target group. The rules use its last read. That is None until a read has succeeded, and again
after each attempt to register or deregister.

- Brief outages are left to the health checks, which poll `/readyz`. A Network Load Balancer takes minutes to register a
  target, which is too long to repeat at every election.
- An agent deregisters only its own instance. One that dies fails the health checks, and AWS drops a terminated one.
- If several instances terminate at once, the last serving target must stay. Auto Scaling reports which ones terminate;
  without an answer from EC2, none is known to remain.
- A spot notice is visible only on its own instance, and every instance may have one. So such a target is deregistered
  only after its member has left, which the last voter never does.
- AWS has no conditional deregistration. An agent that is stopped between its decision and its request may therefore
  remove the last target. That target is then a terminating instance, or one without a vote.
- Deregistration never blocks a termination. The agent makes one attempt per target group and minute (`may_try`), and
  the later rules act in between.
"""

from datetime import timedelta

from agent.decide.clients.readiness import why_not_ready
from agent.decide.shared.voters import is_standby
from agent.decide.situation import Situation, do
from agent.model.aws.targets import TargetGroup
from agent.model.decision.actions import Decision, DeregisterTarget, RegisterTarget
from agent.model.etcd.cluster import Membership
from agent.model.known import Unknown

NO_MEMBER_TIMEOUT = timedelta(minutes=5)
"""How long an instance stays registered without a member. A member that rejoins is back within seconds, but an instance
may wait for the learner slot for days."""


def deregister(s: Situation) -> Decision | None:
    """Deregister this instance when it is terminating or has no voter, and the target group has another healthy one."""
    groups = s.memory.routing.targets
    why = _why_deregister(s)
    if groups is None or why is None:
        return None

    for group in groups:
        action = DeregisterTarget(group.arn)
        if _has_another_healthy_target(s, group) and s.may_try(action):
            return do(action, why)
    return None


def register(s: Situation) -> Decision | None:
    """Register this instance when its member serves and a target group lacks it."""
    groups = s.memory.routing.targets
    if groups is None or why_not_ready(s.observed, s.memory, s.policy) is not None:
        return None

    for group in groups:
        action = RegisterTarget(group.arn)
        if s.me.instance not in group.registered and s.may_try(action):
            return do(action, "the local etcd serves, and is not a registered target yet")
    return None


def _why_deregister(s: Situation) -> str | None:
    """Return why this instance should leave its target groups now, or None if it should stay.

    It stays while no quorum gives the member list. The caller checks that another target remains.
    """
    since = s.memory.lifecycle.terminating_since
    read_at = s.memory.routing.targets_read_at
    if isinstance(s.observed.membership, Unknown):
        return None
    if is_standby(s.observed, s.memory):
        return "this member is a standby learner: it serves no clients"
    if _has_no_member(s, s.observed.membership):
        return "this instance has no member"

    # The last case is a terminating instance whose etcd still answers. `s.terminating` is this round's view, and
    # `since` is when the termination was first seen. A reboot or a spot stop does not count: health checks handle it.
    if not s.terminating or since is None or isinstance(s.observed.local, Unknown):
        return None

    # The other targets' health must come from a read since the termination began. An older read may count on a target
    # that has left meanwhile.
    if read_at is None or read_at < since:
        return None

    # `time_left` is set only under a spot notice. All other instances may have one too, so the target stays until its
    # member has left, and `_has_no_member` applies.
    if s.time_left is not None:
        return None

    return "this instance is terminating: clients are drained before its member leaves"


def _has_no_member(s: Situation, membership: Membership) -> bool:
    """Return whether this instance has had no member for `NO_MEMBER_TIMEOUT`, or has none and is terminating."""
    waits_since = s.memory.etcd.unsettled_since  # since when the local etcd has not been a working voter

    # A running etcd, data on the disk, or an entry in the member list each count as a member.
    if s.running or s.holds_data or membership.named(s.me.instance) or waits_since is None:
        return False
    return s.terminating or s.observed.now - waits_since >= NO_MEMBER_TIMEOUT


def _has_another_healthy_target(s: Situation, group: TargetGroup) -> bool:
    """Return whether this instance is registered, and another target is healthy and known to remain."""
    fleet = s.recent_fleet  # None without a recent and complete listing; then no other target is known to remain
    if fleet is None or s.me.instance not in group.registered:
        return False

    # The target group may be an older read than the fleet, so a healthy target may have begun to terminate since.
    staying = {instance.id for instance in fleet.up if not instance.terminating_or_in_warm_pool}
    other_staying = staying - {s.me.instance}
    return bool(group.healthy & other_staying)
