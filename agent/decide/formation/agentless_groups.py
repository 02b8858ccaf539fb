"""Finds Auto Scaling groups that carry the cluster's tags and run no agent, such as web servers tagged by mistake.

A first cluster needs reports from a majority of the fleet's desired capacity, which such a group can make impossible.
So its capacity is *left out* of the count. This is decided once, if the first cluster cannot form otherwise, and stored
in every generation record. If an agent later appears in one of the recorded groups, those groups were only slow to
boot. All of them then count again.

A group whose agents use another bucket or prefix files no reports here either. If each side left the other out, two
clusters would form. So a group is left out only if none of its instances accepts a connection on the agent's port, and
only after it has had time to form its own cluster, whose etcd would then be found. The search for a running etcd and
the proof of a loss still cover every instance.
"""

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
    # A fleet of one group has no agentless group, because this agent runs in it.
    fleet = observed.fleet
    if not isinstance(fleet, Fleet) or len(fleet.groups) < 2:
        return observed

    # A group seems agentless if it has had time to boot, and no agent of it has reported or accepts a connection.
    # `agent_ports` has the instances that accept one. If it could not be read, `_cannot_form` leaves no group out.
    known_agents = _instances_with_an_agent(observed, memory)
    listening = frozenset() if isinstance(observed.agent_ports, Unknown) else observed.agent_ports
    groups_with_agent = {instance.group for instance in fleet.instances if instance.id in known_agents | listening}
    seem_agentless = _long_running_groups(fleet, observed, policy) - groups_with_agent

    # `head` is None if the bucket has no record yet, and Unknown if this round has not read it.
    if observed.head is None:
        # Leave groups out only as a last resort: one may just boot slowly, and the cluster would lack its voters.
        agentless = seem_agentless if _cannot_form(fleet, known_agents, observed, memory, policy) else set()
    else:
        # Once a cluster exists, only the groups in its record can be left out. One agent in any of them ends that.
        recorded = agentless_groups_in(memory.bucket.head if isinstance(observed.head, Unknown) else observed.head)
        agentless = seem_agentless.intersection(recorded) if groups_with_agent.isdisjoint(recorded) else set()

    groups = tuple(replace(group, agentless=group.name in agentless) for group in fleet.groups)
    return replace(observed, fleet=replace(fleet, groups=groups))


def _instances_with_an_agent(observed: Observation, memory: Memory) -> set[str]:
    """Return this instance, the members, and every instance that has filed a report, however old."""
    membership = observed.membership if isinstance(observed.membership, Membership) else memory.cluster.membership
    members = () if membership is None else membership.members
    reports = () if isinstance(observed.reports, Unknown) else observed.reports
    return {observed.me.instance, *(member.name for member in members), *(filed.report.instance for filed in reports)}


def _long_running_groups(fleet: Fleet, observed: Observation, policy: Policy) -> set[str | None]:
    """Return the groups with an instance on which an agent would have started etcd by now."""
    # Before the first generation the wait is staggered by group name, so that two groups that were launched together
    # do not leave each other out at once. The first by name forms its cluster, and the second then finds that etcd.
    here = fleet.find(observed.me.instance)
    own_group = (here and here.group) or ""
    groups_before = sum(group.name < own_group for group in fleet.groups) if observed.head is None else 0

    # An agent may itself wait one `founding_grace` before it forms a cluster, so this waits for two. With the default,
    # that is 4 min in the first group, 5 min in the second, and so on.
    patience = (2 + groups_before / 2) * policy.founding_grace

    running = (
        instance
        for instance in fleet.up
        if instance.state is InstanceState.RUNNING and not instance.terminating_or_in_warm_pool
    )
    return {instance.group for instance in running if observed.wall - instance.launched_at >= patience}


def _cannot_form(fleet: Fleet, agents: set[str], observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether `founding_grace` is over, and the instances with an agent are no majority of the total capacity.

    `agents` are the instances with an agent. If a group's capacity is not a number of instances (`uncounted`), there
    can be no such majority. While a needed fact is unknown the answer is False, so that no group is left out.
    """
    since = memory.bucket.no_generation_since
    if isinstance(observed.reports, Unknown) or since is None or observed.now - since < policy.founding_grace:
        return False

    # If trying the agents' ports failed, any group may have agents. NOT_ASKED is no failure: the loop was built without
    # a client for other agents, and the reports alone decide.
    if isinstance(observed.agent_ports, Unknown) and observed.agent_ports != NOT_ASKED:
        return False

    reported = sum(instance.id in agents for instance in fleet.up)
    return fleet.uncounted is not None or reported < quorum_of(fleet.desired_capacity)
