"""Reads what the launch and the termination of instances depend on."""

from functools import partial

from agent.decide.lifecycle.hung_instances.launching_hook import group_awaits_launch
from agent.decide.lifecycle.hung_instances.with_quorum import terminating_members
from agent.decide.lifecycle.silent_termination import silent_in_their_hooks
from agent.interfaces import Clients
from agent.loop.facts import Reads
from agent.loop.reads.operator import with_hold
from agent.model.aws.fleet import Fleet
from agent.model.copying import replace
from agent.model.faults import try_read
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.model.policy import Policy


def with_metadata(clients: Clients, observed: Observation, due: frozenset[Reads]) -> Observation:
    """Add what IMDS announces for this instance."""
    if Reads.LIFECYCLE in due:
        observed = replace(observed, lifecycle_target=try_read(clients.metadata.target_lifecycle_state))
        observed = replace(observed, spot=try_read(clients.metadata.spot_notice))
    if Reads.REBALANCE in due:
        observed = replace(observed, rebalance=try_read(clients.metadata.rebalance_recommended))
    return observed


def with_aws_settings(clients: Clients, observed: Observation) -> Observation:
    """Add the groups' settings while the group waits for this instance to replace an unhealthy one.

    This instance may then complete its launching hook without a member. The settings show whether the group could go
    on to terminate more than the unhealthy instance (`agent.decide.lifecycle.hung_instances`).
    """
    if (
        clients.hazards is None
        or not isinstance(observed.fleet, Fleet)
        or not group_awaits_launch(observed.fleet, observed.me.instance)
    ):
        return observed
    return replace(observed, aws_settings=try_read(partial(clients.hazards.look, observed.fleet.groups)))


def with_silent_terminations(clients: Clients, observed: Observation, policy: Policy) -> Observation:
    """Add what is needed to complete the terminating hook of a silent member: its agent's state, and the hold.

    See `agent.decide.lifecycle.silent_termination`.
    """
    instances = list(silent_in_their_hooks(observed, policy).values())
    if not instances or clients.agents is None:
        return observed

    observed = replace(observed, silent_agents=try_read(partial(clients.agents.silent, instances)))
    return with_hold(clients, observed)


def with_terminating_agents(clients: Clients, observed: Observation) -> Observation:
    """While the group waits for this launch, add which terminating members have an agent to hold their hooks."""
    instances = terminating_members(observed)
    if not instances or clients.agents is None:
        return observed

    silent = try_read(partial(clients.agents.silent, instances))
    asked = frozenset(instance.id for instance in instances)
    return replace(observed, terminating_agents=silent if isinstance(silent, Unknown) else asked - silent)
