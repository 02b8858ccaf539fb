"""Completes the terminating hook of a silent member for it, so that the cluster need not wait for the timeout.

A stopped or hung instance cannot complete its hook. Meanwhile its vote is missing, and etcd usually adds no member.
Any other agent may act, because a second completion does nothing. All of these must hold:

- `autoscaling.replace_unhealthy` is on, and there is no hold and no handover.
- A replacement runs. Until then an earlier termination gains nothing, and the disk may still be of use.
- This round's listing shows the instance in `Terminating:Wait`. So its termination is decided, and only delayed.
- Its agent does not answer. Its etcd has not answered for `LONG_SILENT`, or EC2 says that the instance is stopped.
- After a probe, the other voters that are fit and listed as healthy are a quorum of all voters. They have every write.
- Its group does not retain an instance whose hook times out, because completing the hook would defeat that policy.

A kept volume outlasts the termination, as it would after the timeout. It then moves to the replacement, or is retired
if it may hang (`agent.decide.volumes.retirement`).

Without a quorum no agent does this. A silent majority may only be cut off, and its hooks then protect its writes.
"""

from agent.decide.shared.fitness import Fitness
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import Fleet, Instance, InstanceState
from agent.model.decision.actions import CompleteHookOf, Decision
from agent.model.etcd.cluster import Member, Membership, MemberStatus, quorum_of
from agent.model.hold import in_force
from agent.model.known import Unknown, UnknownReason
from agent.model.memory.cluster import LONG_SILENT
from agent.model.observation import Observation
from agent.model.policy import Policy


def silent_in_their_hooks(observed: Observation, policy: Policy) -> dict[Member, Instance]:
    """Return each silent member whose instance waits at its terminating hook, with that instance.

    The result is empty unless `autoscaling.replace_unhealthy` is on. The loop calls this too, to learn which agents it
    must ask for `observed.silent_agents`.
    """
    membership = observed.membership
    fleet = observed.fleet
    if not policy.replace_unhealthy or isinstance(membership, Unknown) or isinstance(fleet, Unknown):
        return {}
    waiting = {str(instance.id): instance for instance in fleet.live if instance.lifecycle == "Terminating:Wait"}
    silent = (member for member in membership.members if _is_silent(observed.answers.of.get(member.id)))
    return {member: waiting[member.name] for member in silent if member.name in waiting}


def _is_silent(answer: MemberStatus | Unknown | None) -> bool:
    """Return whether a member was asked and gave no answer.

    OURS means that a handshake or this agent's login failed, or that its own TLS files are unusable. The member's etcd
    may be healthy then, so it does not count as silent.
    """
    return isinstance(answer, Unknown) and answer.why is not UnknownReason.OURS


def complete_hook_of_silent_member(s: Situation) -> Decision | None:
    """Complete the terminating hook of a silent member's instance, if all of the module's conditions hold."""
    membership = s.observed.membership
    fleet = s.observed.fleet
    if isinstance(membership, Unknown) or isinstance(fleet, Unknown) or not _may_act(s, membership, fleet):
        return None
    if not _a_replacement_runs(s, fleet):
        return None

    for member, instance in silent_in_their_hooks(s.observed, s.policy).items():
        action = CompleteHookOf(member.id, instance.id, instance.group or "")
        # The silent member is not fit, so the voters that `_others_are_a_quorum` counts never include it.
        is_unneeded = _others_are_a_quorum(s, membership, fleet) and not _may_be_retained(instance, fleet)
        if is_unneeded and _stays_silent(s, member, instance) and s.may_try(action):
            return do(action, f"{member} is silent in its terminating hook, and the other voters are a quorum")

    return None


def _may_act(s: Situation, membership: Membership, fleet: Fleet) -> bool:
    """Return whether this agent may complete another instance's hook at all."""
    # This instance belongs to the cluster that answers, and is not leaving it.
    formed = s.memory.bucket.formed
    is_this_cluster = formed is not None and formed.cluster_id == membership.cluster_id
    stays = not s.terminating and any(instance.id == s.me.instance for instance in fleet.staying_with_agent)

    # No operator is at work. A hold tag on any instance counts: an operator may be examining the silent one's disk.
    # `has_generation` leaves out the tag value `adopt`, which lapses once there is a cluster, as there is here.
    in_handover = membership.has_unmanaged or (s.handover is not None and s.handover.is_open)
    has_hold_tag = bool(in_force(*(instance.hold for instance in fleet.live), has_generation=True))
    # Only None means that the bucket has no hold. A hold that could not be read is Unknown, and stops this rule too.
    may_be_held = s.observed.hold is not None or isinstance(s.observed.handover, Unknown)

    # A completion cannot be undone, so this round must have read the groups, and not only EC2's instances.
    has_read_groups = s.memory.ec2.groups_read_at == s.observed.now
    return is_this_cluster and stays and has_read_groups and not (in_handover or has_hold_tag or may_be_held)


def _a_replacement_runs(s: Situation, fleet: Fleet) -> bool:
    """Return whether the groups have all the running instances that they want, or this instance is without data.

    An instance without data counts as the replacement, because it waits to join. It is the only one that can tell if
    the desired capacity is `uncounted`, that is, in weights, vCPUs or memory.
    """
    running = sum(instance.state is InstanceState.RUNNING for instance in fleet.staying_with_agent)
    return not s.holds_data or (fleet.uncounted is None and running >= fleet.desired_capacity)


def _stays_silent(s: Situation, member: Member, instance: Instance) -> bool:
    """Return whether the member will stay silent: its agent is silent too, and it is stopped or has been silent long.

    An agent that answers may be restarting etcd or saving data, so its hook is left alone.
    """
    agent_is_silent = not isinstance(s.observed.silent_agents, Unknown) and instance.id in s.observed.silent_agents
    silent_for = s.observed.now - s.memory.cluster.silent_since.get(member.id, s.observed.now)
    return agent_is_silent and (instance.state is InstanceState.STOPPED or silent_for >= LONG_SILENT)


def _others_are_a_quorum(s: Situation, membership: Membership, fleet: Fleet) -> bool:
    """Return whether the fit voters on healthy instances are a quorum of all voters.

    A voter that is terminating or unhealthy does not count: its group terminates it next. An instance outside any group
    has no health status, and counts.
    """
    fitness = Fitness.seen_in(s)
    healthy = {str(instance.id) for instance in fleet.instances if instance.healthy or instance.group is None}
    reliable = [voter for voter in membership.voters if voter.name in healthy and not fitness.why_unfit(voter)]
    return len(reliable) >= quorum_of(len(membership.voters))


def _may_be_retained(instance: Instance, fleet: Fleet) -> bool:
    """Return whether the instance's group may keep it when its hook times out. A group that is not listed may."""
    return not any(group.name == instance.group and not group.retains for group in fleet.groups)
