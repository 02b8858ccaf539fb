"""Completes the terminating hook of a silent member for it, so that its replacement need not wait for the timeout.

A stopped or hung instance cannot complete its hook, and etcd adds no member while a voter is silent. The replacement
acts, because it is the one that is kept out, and it reads the groups anyway. All of these must hold:

- `autoscaling.replace_unhealthy` is on, and there is no hold and no handover.
- The group is in `Terminating:Wait` for the instance, by this round's listing. So its end is decided, and only delayed.
- Its agent does not answer. Its etcd has not answered for `SILENT_FOR`, or EC2 says that the instance is stopped.
- After a probe, the other voters that are fit and listed as healthy are a quorum of all voters. They have every write.
- Its data is on no kept volume, and its group does not retain instances: CONTINUE would defeat that policy.

Without a quorum no agent does this. A silent majority may only be cut off, and its hooks then protect its writes.
"""

from __future__ import annotations

from datetime import timedelta

from agent.decide.shared.fitness import Fitness
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import Fleet, Instance, InstanceState
from agent.model.decision.actions import CompleteHookOf, Decision
from agent.model.etcd.cluster import Member, Membership, MemberStatus, quorum_of
from agent.model.hold import in_force
from agent.model.host.disk import Data, Disk
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.observation import Observation
from agent.model.policy import Policy

SILENT_FOR = timedelta(minutes=1)
"""Longer than a restart of etcd. A member that returns leaves by itself, and drains its clients first."""


def silent_in_their_hooks(o: Observation, policy: Policy) -> dict[Member, Instance]:
    """Return the silent members whose terminating hook waits, if this is an instance without data that may end it."""
    membership, fleet = o.membership, o.fleet
    is_empty = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    if not policy.replace_unhealthy or not is_empty or isinstance(membership, Unknown) or isinstance(fleet, Unknown):
        return {}
    waiting = {str(instance.id): instance for instance in fleet.live if instance.lifecycle == "Terminating:Wait"}
    silent = (member for member in membership.members if _is_silent(o.answers.of.get(member.id)))
    return {member: waiting[member.name] for member in silent if member.name in waiting}


def _is_silent(answer: MemberStatus | Unknown | None) -> bool:
    """An etcd with which a handshake fails is running."""
    return isinstance(answer, Unknown) and answer.why is not UnknownReason.OURS


def complete_hook_of_silent_member(s: Situation) -> Decision | None:
    """Let the group end a silent member's instance now, if it is ending it anyway and a quorum does without it."""
    membership, fleet = s.o.membership, s.o.fleet
    if isinstance(membership, Unknown) or isinstance(fleet, Unknown) or not _may_act(s, membership, fleet):
        return None
    for member, instance in silent_in_their_hooks(s.o, s.policy).items():
        action = CompleteHookOf(member.id, instance.id, instance.group or "")
        is_unneeded = _others_are_a_quorum(s, membership, fleet) and not _is_to_be_kept(s, instance, fleet)
        if is_unneeded and _stays_silent(s, member, instance) and s.may_try(action):
            return do(action, f"{member} is silent in its terminating hook, and the other voters are a quorum")
    return None


def _may_act(s: Situation, membership: Membership, fleet: Fleet) -> bool:
    """Return whether this is a replacement in this cluster, with fresh lifecycle states and no operator at work."""
    formed = s.memory.bucket.formed
    is_this_cluster = formed is not None and formed.cluster_id == membership.cluster_id
    stays = not s.terminating and any(instance.id == s.me.instance for instance in fleet.staying_with_agent)
    in_handover = membership.has_unmanaged or (s.handover is not None and s.handover.is_open)
    has_hold_tag = bool(in_force(*(instance.hold for instance in fleet.live), has_generation=True))
    may_be_held = s.o.hold not in (None, NOT_ASKED)  # the round reads it before it acts
    has_read_groups = s.memory.ec2.groups_read_at == s.o.now
    return is_this_cluster and stays and has_read_groups and not (in_handover or has_hold_tag or may_be_held)


def _stays_silent(s: Situation, member: Member, instance: Instance) -> bool:
    agent_is_silent = not isinstance(s.o.silent_agents, Unknown) and instance.id in s.o.silent_agents
    silent_for = s.o.now - s.memory.cluster.silent_since.get(member.id, s.o.now)
    return agent_is_silent and (instance.state is InstanceState.STOPPED or silent_for >= SILENT_FOR)


def _others_are_a_quorum(s: Situation, membership: Membership, fleet: Fleet) -> bool:
    """A voter that is terminating or unhealthy does not count: its group ends it next."""
    fitness = Fitness.seen_in(s)
    healthy = {str(instance.id) for instance in fleet.instances if instance.healthy or instance.group is None}
    reliable = [voter for voter in membership.voters if voter.name in healthy and not fitness.why_unfit(voter)]
    return len(reliable) >= quorum_of(len(membership.voters))


def _is_to_be_kept(s: Situation, instance: Instance, fleet: Fleet) -> bool:
    """Return whether the instance or its volume may be meant to outlast the hook."""
    ledger = s.o.volumes
    if isinstance(ledger, Unknown):
        return True
    has_kept_volume = any(entry.instance == instance.id and not entry.retired for entry in ledger)
    lets_it_go = any(group.name == instance.group and not group.retains for group in fleet.groups)
    return has_kept_volume or not lets_it_go
