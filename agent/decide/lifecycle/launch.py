"""Completes the launching hook once the cluster can rely on this instance, and tells why a launch is delayed.

A new instance waits at that hook in the state `Pending:Wait`. Once the hook is completed, the instance is in service,
and an instance refresh may terminate the next old member. In each round of the wait, one of three things happens:

- `complete_launch` completes the hook.
- `why_launch_is_delayed` gives a reason, and the module `heartbeat` then keeps the hook from timing out.
- Neither applies. If that lasts, the hook times out.
"""

from datetime import timedelta

from agent.decide.alerts.settings import alert_on_skipped_tls_step, alert_on_wrong_settings
from agent.decide.membership.failed_join import alert_on_failed_join
from agent.decide.membership.handover import why_not_join
from agent.decide.shared.differences import differing_leader
from agent.decide.shared.hold import current_hold
from agent.decide.shared.hooks import pending_hook, was_just_completed
from agent.decide.shared.voters import has_enough_voters
from agent.decide.situation import Situation, do
from agent.decide.upgrade.installed_version import check_join_version
from agent.model.aws.fleet import Transition
from agent.model.aws.lifecycle import IN_WARM_POOL, LifecyclePhase, awaits_a_hook, phase_of
from agent.model.decision.actions import CompleteHook, Decision
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.known import Unknown
from agent.model.memory.local_etcd import STABLE_AFTER

LAUNCH_TIMEOUT = timedelta(hours=1)
"""How long a launching hook is kept alive without progress. After that the instance is suspect, and is replaced."""

LAUNCHED = frozenset({"InService", "Pending:Proceed"})
"""Lifecycle states past the launching hook. For each such instance the group may terminate another one."""


def complete_launch(s: Situation) -> Decision | None:
    """Complete the launching hook once this instance is a voter or a standby learner in sync.

    This keeps an instance refresh from outrunning the quorum. Two kinds of instance do not wait for that:
    - one that is moving to the warm pool, where it does not join;
    - one that cannot join, because another standby learner occupies etcd's only learner slot.
    """
    # EC2's last answer is used even if it is partial, so that a launch can complete while a zone is impaired.
    fleet, _ = s.memory.ec2.last_described
    membership = s.observed.membership
    state = None if fleet is None else fleet.lifecycle_of(s.me.instance)
    if state is None or was_just_completed(s, Transition.LAUNCHING):
        return None

    # An instance that enters the warm pool with data has a member. The rules of `termination` make that leave first.
    if phase_of(state) in IN_WARM_POOL and awaits_a_hook(state) and not s.holds_data:
        return _complete_warm_pool_hook(s, state)
    if state != "Pending:Wait" or isinstance(membership, Unknown):
        return None

    # No etcd runs here. The hook is completed only if a standby learner keeps this instance from joining. If this
    # instance could not join anyway, after a failed join or because of its etcd version, that decision is returned.
    if not s.running:
        standby = _blocking_standby(s, membership)
        if standby is None:
            return None
        why = f"the cluster has all its voters and the standby learner {standby}: this instance joins when one leaves"
        return alert_on_failed_join(s) or check_join_version(s) or do(CompleteHook(Transition.LAUNCHING), why)

    # etcd runs here. It must be in the member list and know a leader. A learner must also be a standby learner in sync.
    entry = s.own_entry(membership)
    if entry is None or not isinstance(s.observed.local, MemberStatus) or s.observed.local.leader is None:
        return None
    if entry.is_learner and not (_is_in_sync(s.observed.local) and _is_known_standby(s, membership)):
        return None

    return do(CompleteHook(Transition.LAUNCHING), f"{entry} serves")


def why_launch_is_delayed(s: Situation) -> str | None:
    """Return why the launch is delayed, or None if no heartbeat is to keep the launching hook alive.

    In general, a delay counts if a replacement instance would meet the same delay. With None, either the hook is about
    to be completed, or it should time out because another instance may do better.
    """
    hold = current_hold(s.observed, s.memory)
    since = s.memory.etcd.unsettled_since
    if hold is not None:
        return f"{hold}"
    if (kept_out := why_not_join(s)) is not None:
        return kept_out

    # A hook that times out with CONTINUE puts this instance in service. The group would then terminate a member for it.
    if (alert_on_wrong_settings(s) or alert_on_skipped_tls_step(s)) is not None:
        return "its settings do not fit"
    if s.policy.tls_also and s.observed.issued is None:
        return "the TLS mode changes, and it has no certificates yet"  # their CA may not have been created yet

    # `since` is when the local etcd began its present wait to become a working voter.
    if isinstance(s.observed.membership, Unknown):
        return "no quorum answers" if since is None or s.observed.now - since < LAUNCH_TIMEOUT else None

    # The last two reasons count only while `complete_launch` has nothing to do: a completed hook needs no heartbeat.
    if not s.running and differing_leader(s, s.observed.membership) is not None:
        return "the leader has other data than the majority"
    if not s.running and _blocking_learners(s, s.observed.membership) and complete_launch(s) is None:
        return "another instance joins first"
    if s.running and not _launch_hangs(s) and complete_launch(s) is None:
        return "its member is catching up"

    return None


def _launch_hangs(s: Situation) -> bool:
    """Return whether etcd has exited for a cause that may last, or the launch has taken `LAUNCH_TIMEOUT`."""
    since = s.memory.lifecycle.launching_since
    etcd = s.memory.etcd

    # `quick_exits` counts the exits in a row that came soon after a start. `unexplained_exits` is the part of them
    # since a cause on the host was last found, or the version changed. If that is zero and etcd has now run for a
    # while, the earlier exits are forgiven.
    is_repaired = not etcd.unexplained_exits and s.observed.now - (etcd.running_since or s.observed.now) >= STABLE_AFTER
    keeps_exiting = etcd.quick_exits > 0 and not is_repaired
    return keeps_exiting or (since is not None and s.observed.now - since >= LAUNCH_TIMEOUT)


def _complete_warm_pool_hook(s: Situation, state: str) -> Decision | None:
    """Complete the hook of an instance without data that enters the warm pool, or is terminated there."""
    # `pending_hook` alternates between the terminating and the launching hook, because either may be waiting.
    if phase_of(state) is LifecyclePhase.WARMED:
        return do(CompleteHook(pending_hook(s)), "this instance is moving to the warm pool, and does not join yet")
    if was_just_completed(s, Transition.TERMINATING):
        return None
    return do(CompleteHook(Transition.TERMINATING), "this instance is terminating in the warm pool, and has no member")


def _blocking_learners(s: Situation, membership: Membership) -> list[Member]:
    """Return the other instances' learners, which keep this one from joining. etcd allows one learner at a time.

    An instance with data restarts its member and does not join, so no learner blocks it.
    """
    if s.holds_data:
        return []
    return [learner for learner in membership.learners if s.me.peer_url not in learner.peer_urls]


def _blocking_standby(s: Situation, membership: Membership) -> Member | None:
    """Return the standby learner that keeps this instance out, if this launch may complete without a member now.

    The group may terminate a voter for each completed launch. So the cluster must have all its voters, and every member
    must work.
    """
    fleet = s.observed.fleet
    learners = _blocking_learners(s, membership)
    if isinstance(fleet, Unknown) or not learners or not has_enough_voters(membership, fleet):
        return None
    if not all(s.observed.answers.works(member.id) for member in membership.members):
        return None

    # Each completed launch may cost a voter. So of the waiting instances without a member only one goes at a time, and
    # none while more instances are in service than desired. The listing is sorted: the lowest instance ID goes first.
    up = fleet.up_with_agent
    waiting = [
        instance.id for instance in up if instance.lifecycle == "Pending:Wait" and not membership.named(instance.id)
    ]
    in_service = [instance for instance in up if instance.lifecycle in LAUNCHED]
    # A desired capacity in weights, vCPUs or memory is `uncounted`. The number of members then stands in for it.
    wanted = fleet.desired_capacity if fleet.uncounted is None else len(membership.members)
    is_next = waiting[:1] == [s.me.instance] and len(in_service) <= wanted
    return learners[0] if is_next else None


def _is_known_standby(s: Situation, membership: Membership) -> bool:
    """Return whether a recent listing shows enough voters, so that this learner is a standby learner.

    Otherwise this learner's vote may be needed, and the hook waits for its promotion.
    """
    return s.recent_listing is not None and has_enough_voters(membership, s.recent_listing)


def _is_in_sync(status: MemberStatus) -> bool:
    return status.leader is not None and status.applied_index >= status.committed_index
