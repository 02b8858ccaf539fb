"""Extracts from a round the agents' starts and reboots of instances: those that were tried, and those to come."""

from dataclasses import replace

from agent.decide.lifecycle.revival.candidates import boots_wanted
from agent.decide.lifecycle.revival.hindrances import Delay
from agent.decide.lifecycle.revival.hooks import ending_disks, heartbeat_for
from agent.decide.lifecycle.revival.progress import revival_states
from agent.decide.situation import Situation
from agent.decide.table import build_situation
from agent.model.aws.fleet import InstanceState
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.summary.views import BootAttempt, Revivals


def revivals_fact(observed: Observation, memory: Memory, policy: Policy) -> Revivals | None:
    """Return what has come of each attempt, or None if this round has not read all that shows it."""
    head = known_or(observed.head, memory.bucket.head)
    if head is None or isinstance(observed.revivals, Unknown) or isinstance(observed.reports, Unknown):
        return None

    attempts = tuple(
        BootAttempt(
            instance=state.revival.instance,
            boot=state.revival.boot.value,
            progress=state.progress.value,
            since=state.since + observed.clock_step,
            until=state.until + observed.clock_step,
            error=state.revival.detail,
        )
        for state in revival_states(observed, memory)
    )
    planned = _starts_ahead(observed, memory, policy) - {attempt.instance for attempt in attempts}
    return Revivals(observed.wall, head.generation, attempts, tuple(sorted(planned)))


def kept_hooks(s: Situation) -> dict[str, Delay]:
    """Return the instances whose hooks this agent keeps waiting for a boot, each with what delays that boot."""
    kept: dict[str, Delay] = {}
    for instance, hindrance in ending_disks(s).items():
        # An instance that was not last listed as terminating may have no hook. And the heartbeat must have arrived.
        heartbeat = s.memory.attempts.last(heartbeat_for(instance))
        if isinstance(hindrance, Delay) and instance.awaits_its_end and heartbeat is not None and heartbeat.done:
            kept[instance.id] = hindrance
    return kept


def _starts_ahead(observed: Observation, memory: Memory, policy: Policy) -> set[str]:
    """Return the stopped instances that the rule will start, once they wait in their terminating hooks."""
    fleet = known_or(observed.fleet, memory.ec2.fleet)
    if fleet is None:
        return set()

    # Ask the rule about a later round, which has just read EC2 and the groups, and finds those instances in the hook.
    ending = {instance.id for instance in fleet.live if instance.is_stopped and fleet.is_to_end(instance)}
    instances = tuple(
        replace(instance, state=InstanceState.STOPPED, lifecycle="Terminating:Wait")
        if instance.id in ending
        else instance
        for instance in fleet.instances
    )
    later = replace(
        observed, fleet=replace(fleet, instances=instances), head=known_or(observed.head, memory.bucket.head)
    )
    situation = build_situation(later, replace(memory, ec2=replace(memory.ec2, groups_read_at=observed.now)), policy)
    return set() if situation is None else {name for name in boots_wanted(situation) if name in ending}
