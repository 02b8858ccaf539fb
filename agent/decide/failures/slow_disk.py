"""Heals a cluster in which a voter's disk is slow or hangs, while its etcd keeps running.

    voter      condition                                             agent                    action
    leader     its syncs stay slow, and another voter's are fast     its own                  transfer leadership
    leader     stalled                                               any other voter's        transfer leadership
    follower   stalled for longer than `learner_timeout`             the leader's, then any   mark it unhealthy

A *sync* is an fsync of the raft log, as etcd's metrics time it. A voter is *stalled* if it answers, but applies nothing
although it is behind.

If a leader's raft log hangs, it sends no heartbeats, and etcd elects another leader by itself. If only its database
hangs, it keeps leading, so an agent has to move the leadership.

A stalled voter's agent may hang on the same disk. So another agent acts for it, once the work is overdue
(`may_stand_in`). No rule here removes a member. Auto Scaling terminates an instance that is marked unhealthy, with the
usual hooks. The agents mark one only with `autoscaling.replace_unhealthy`.
"""

from datetime import timedelta

from agent.decide.lifecycle.termination.successors import best_next_leader
from agent.decide.membership.removal import learner_timeout
from agent.decide.shared.failover import may_stand_in
from agent.decide.shared.fitness import STOP, why_needed
from agent.decide.shared.voters import own_cluster
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import Instance
from agent.model.aws.lifecycle import LifecyclePhase, awaits_a_hook, phase_of
from agent.model.decision.actions import Decision, MarkUnhealthy, MoveLeader, Outcome
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.hold import in_force
from agent.model.ids import InstanceId
from agent.model.known import Unknown
from agent.model.memory.health import KEPT_MEANS

FASTER_BY = 5
"""The new leader's syncs must be this many times as fast. If all disks are slow, a transfer gains nothing."""

TRANSFER_EVERY = timedelta(minutes=5)
"""The shortest time between two transfers by one agent. Each fails the writes that are in flight."""

CHANGING = (LifecyclePhase.LAUNCHING, LifecyclePhase.TERMINATING, LifecyclePhase.REPLACING)
"""The phases of an instance that is being replaced or restarted. While any instance is in one, no stalled voter is
replaced. `_waits_as_working_voter` has the exception."""


def move_lead_from_sick_disk(s: Situation) -> Decision | None:
    """Transfer leadership away from a voter whose disk is slow or hangs."""
    membership = own_cluster(s.observed)
    local = s.observed.local
    moved_at = s.memory.attempts.last_at(MoveLeader, Outcome.DONE)
    if membership is None or isinstance(local, Unknown) or not s.may_try(MoveLeader):
        return None

    # Pause after a transfer. A disk that is slow only under a leader's load would otherwise make the leadership go from
    # voter to voter for ever.
    leader = membership.find(local.leader)
    if leader is None or (moved_at is not None and s.observed.now - moved_at < TRANSFER_EVERY):
        return None

    others = [voter for voter in membership.voters if voter != leader]
    if s.observed.local_is_leader:
        return _move_lead_from_slow_disk(s, local, others)
    return _move_lead_from_stalled_leader(s, leader, others)


def _move_lead_from_slow_disk(s: Situation, local: MemberStatus, others: list[Member]) -> Decision | None:
    """On the leader, transfer leadership if its syncs stay slow, and another voter's are much faster."""
    health = s.memory.health
    if not health.is_slow(local.member_id, KEPT_MEANS):
        return None

    # Each mean is a member's average sync time between two reads of its metrics, and the last `KEPT_MEANS` are kept.
    # The others' metrics are read only once the leader's syncs are slow, so they have one mean less. A voter is fast
    # only if even its worst mean is `FASTER_BY` times as fast as the leader's best.
    own_best = min(health.syncs[local.member_id].means)
    means_of = {member: health.syncs[member.id].means for member in others if member.id in health.syncs}
    fast = [
        member
        for member, means in means_of.items()
        if len(means) >= KEPT_MEANS - 1 and FASTER_BY * max(means) <= own_best
    ]
    best = best_next_leader(s, fast)
    if best is None:
        return None

    here_ms = own_best // timedelta(milliseconds=1)
    there_ms = max(means_of[best]) // timedelta(milliseconds=1)
    why = f"this disk is slow: a sync takes {here_ms} ms on {s.me.instance}, and {there_ms} ms on {best}"
    return do(MoveLeader(best.id), why)


def _move_lead_from_stalled_leader(s: Situation, leader: Member, others: list[Member]) -> Decision | None:
    """On a follower, transfer leadership if the leader has been stalled for long. Its own agent may hang too."""
    since = s.memory.health.stalled_since(s.observed.now).get(leader.id)  # None: the leader is not stalled
    best = best_next_leader(s, others)
    if best is None or not may_stand_in(since, s.observed):
        return None
    # etcd accepts a transfer only at the leader, so the action has the leader's URL.
    return do(MoveLeader(best.id, s.policy.client_url_of(leader)), f"the leader {leader} is stalled: {best} takes over")


def replace_stalled_voter(s: Situation) -> Decision | None:
    """Mark the instance of a voter unhealthy that stays stalled while the others commit, one instance at a time."""
    membership = own_cluster(s.observed)
    fleet = s.recent_fleet
    if not s.policy.replace_unhealthy or membership is None or fleet is None or not s.may_try(MarkUnhealthy):
        return None

    # Wait while another instance arrives or leaves. That includes the termination of an instance that was marked
    # before, and the launch of its replacement. So the stalled voters are replaced one at a time.
    changing = (instance for instance in fleet.up_with_agent if phase_of(instance.lifecycle) in CHANGING)
    if not all(_waits_as_working_voter(s, instance, membership) for instance in changing):
        return None

    # An operator's hold tag on an instance protects its voter. `has_generation=True` leaves out the tag value `adopt`,
    # which has lapsed in a running cluster.
    stalled = s.memory.health.stalled_since(s.observed.now)
    held = {str(instance.id) for instance in fleet.instances if in_force(instance.hold, has_generation=True)}
    in_service = (member for member in membership.voters if fleet.lifecycle_of(member.name) == "InService")
    candidates = (member for member in in_service if member.id in stalled and member.name not in held)
    for voter in candidates:
        # Skip this agent's own voter, and a voter without which the others are no working quorum: the group would
        # terminate a disk that the quorum may need.
        if voter.name == s.me.instance or why_needed(s, voter, STOP):
            continue

        # A voter that receives the leader's snapshot looks stalled too, so it gets as much time as a learner. After
        # that time the leader's agent acts. Another agent does so only if the leader's has not.
        due = stalled[voter.id] + learner_timeout(s)
        if s.observed.now >= due and (s.observed.local_is_leader or may_stand_in(due, s.observed)):
            since = s.observed.timestamp(stalled[voter.id])
            because = f"{voter} has applied nothing since {since}, while the others commit"
            return do(MarkUnhealthy(voter.id, InstanceId(voter.name)), because)

    return None


def _waits_as_working_voter(s: Situation, instance: Instance, membership: Membership) -> bool:
    """Return whether the instance has a working voter, and waits at a lifecycle hook.

    Such an instance does not delay `replace_stalled_voter`. For example, a terminating voter stays in its hook until
    the cluster can spare it, which the stalled voter prevents. If the replacement of the stalled voter waited for that
    termination in turn, neither wait would end.
    """
    works = any(
        not member.is_learner and s.observed.answers.works(member.id) for member in membership.named(instance.id)
    )
    return works and awaits_a_hook(instance.lifecycle)
