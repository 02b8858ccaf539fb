"""Finds Auto Scaling groups that carry the cluster's tags and run no agent, such as web servers tagged by mistake.

The desired capacity of such a group does not count. This is decided once, if the first cluster cannot form otherwise,
and stored in every generation record. As soon as one recorded group shows an agent, all count again: they were late.

A group whose agents use another bucket or prefix files no reports here either, and both sides could form a cluster. So
the agent's port is probed on every instance, and a group without reports gets time to form its own cluster first. The
search for a running etcd and the proof of a loss still cover every instance.
"""

from __future__ import annotations

from dataclasses import replace

from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.bucket.generation import GenerationRecord
from agent.model.etcd.cluster import Membership, quorum_of
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


def agentless_groups_in(record: GenerationRecord | Unknown | None) -> list[str]:
    """Return the groups that did not count when the first cluster formed."""
    return list(record.provenance.agentless_groups or ()) if isinstance(record, GenerationRecord) else []


def with_agentless_groups(observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Return the observation with the agentless groups marked in its fleet."""
    fleet = observed.fleet
    if not isinstance(fleet, Fleet) or len(fleet.groups) < 2:
        return observed

    agents = _instances_with_an_agent(observed, memory)
    heard = frozenset() if isinstance(observed.agent_ports, Unknown) else observed.agent_ports
    with_agent = {instance.group for instance in fleet.instances if instance.id in agents | heard}
    silent = _long_running_groups(fleet, observed, policy) - with_agent
    if observed.head is None:
        found = silent if _cannot_form(fleet, agents, observed, memory, policy) else set()
    else:
        noted = agentless_groups_in(memory.bucket.head if isinstance(observed.head, Unknown) else observed.head)
        found = silent.intersection(noted) if with_agent.isdisjoint(noted) else set()

    groups = tuple(replace(group, agentless=group.name in found) for group in fleet.groups)
    return replace(observed, fleet=replace(fleet, groups=groups))


def _instances_with_an_agent(observed: Observation, memory: Memory) -> set[str]:
    """Return this instance, the members, and every instance that has filed a report, however old."""
    membership = observed.membership if isinstance(observed.membership, Membership) else memory.cluster.membership
    members = () if membership is None else membership.members
    reports = () if isinstance(observed.reports, Unknown) else observed.reports
    return {observed.me.instance, *(member.name for member in members), *(filed.report.instance for filed in reports)}


def _long_running_groups(fleet: Fleet, observed: Observation, policy: Policy) -> set[str | None]:
    """Return the groups with an instance on which an agent would have started etcd by now.

    The wait is staggered by group name, so that two groups launched together do not discount each other at once.
    """
    here = fleet.find(observed.me.instance)
    turn = sum(group.name < ((here and here.group) or "") for group in fleet.groups) if observed.head is None else 0
    running = (
        instance
        for instance in fleet.up
        if instance.state is InstanceState.RUNNING and not instance.terminating_or_in_warm_pool
    )
    return {
        instance.group
        for instance in running
        if observed.wall - instance.launched_at >= (2 + turn / 2) * policy.founding_grace
    }


def _cannot_form(fleet: Fleet, agents: set[str], observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether `founding_grace` is over and the instances with an agent are no majority of the total capacity."""
    since = memory.bucket.no_generation_since
    if isinstance(observed.reports, Unknown) or since is None or observed.now - since < policy.founding_grace:
        return False
    if isinstance(observed.agent_ports, Unknown) and observed.agent_ports != NOT_ASKED:
        return False
    reported = sum(instance.id in agents for instance in fleet.up)
    return fleet.uncounted is not None or reported < quorum_of(fleet.desired_capacity)
