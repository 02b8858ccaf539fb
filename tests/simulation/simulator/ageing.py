"""Lets a simulated cluster live for months, at the cost of a few virtual minutes.

The real agents do every replacement, file every report and take every snapshot. Only the calm between two events is
skipped, so the bucket has a snapshot for each calm, and not for each hour and day.
"""

import random
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

from agent.model.decision.tasks import TaskRunning
from agent.model.ids import InstanceId
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.sim import Sim

REPORTS_EXPIRE_AFTER = timedelta(days=30)
"""In the Terraform module's bucket. A user's own may keep them for ever."""

WITHIN = 900
"""Seconds for the agents to heal one event."""

Life = tuple[tuple[Callable[[Sim], None], float], ...]
"""Events, each with the days of calm that follow it."""


def refresh(sim: Sim) -> None:
    """Replace every instance, one at a time, as an instance refresh does."""
    for old in sim.live():
        new = _launch_for(sim, old)
        if sim.health.launches_first:
            _await_service(sim, new)
        leave(sim, old)
        sim.run_until(sim.whole, WITHIN)


def leave(sim: Sim, *names: InstanceId) -> None:
    """Terminate the instances with their hooks, and skip the time in which they drain their clients."""
    agents = [sim.agents[name] for name in names]
    for name in names:
        sim.terminate_with_hook(name)
    sim.run_until(lambda: all(agent.memory.lifecycle.terminating_since for agent in agents), WITHIN)
    sim.skip(max(agent.policy.drain for agent in agents).total_seconds())
    sim.run_until(lambda: all(agent.machine.may_go for agent in agents), WITHIN)
    for name in names:
        if sim.machines[name].exists:
            sim.terminate(name)


def cut_one_off(sim: Sim) -> None:
    """Isolate a voter until it has filed a report. A single voter has no other to miss."""
    name, *others = map(InstanceId, sim.voters())
    if others:
        sim.isolate(name)
        sim.run_until(lambda: sim.agents[name].rule == "file-report", WITHIN)
        sim.heal(name)


def lose_one(sim: Sim) -> None:
    """Terminate a voter without notice, if the quorum can spare it, and launch another."""
    name, *others = map(InstanceId, sim.voters())
    if len(others) >= 2:
        sim.terminate(name)
        _launch_for(sim, name)


def _launch_for(sim: Sim, old: InstanceId) -> Machine:
    gone, new = sim.machines[old], sim.machines[sim.launch()]
    new.group, new.zone = gone.group, gone.zone
    return new


def _await_service(sim: Sim, new: Machine) -> None:
    """Run until the agent has completed the launching hook. No kept volume is free meanwhile, so it gets a new one."""
    sim.health.await_launch(new)
    sim.run_until(lambda: new.lifecycle == "InService", WITHIN)


USUAL_LIFE: Life = ((refresh, 40), (cut_one_off, 20), (refresh, 30), (lose_one, 14))
"""104 days. AWS has forgotten the initial members, and those of the report. The group still names one termination."""


def draw_life(chance: random.Random) -> Life:
    """Return a life of two to eight months. What its later events have left may be hours or months old."""
    later = chance.sample((refresh, cut_one_off, lose_one), 3)
    return (refresh, 60), *((event, chance.choice((0.1, 10, 60))) for event in later)


def age(sim: Sim, life: Life = USUAL_LIFE, *, reports_expire: bool = True) -> None:
    """Let the cluster form, and live through these events. It is then whole, and has a fresh snapshot."""
    sim.run_until(sim.whole, WITHIN)
    for event, days in life:
        event(sim)
        pass_days(sim, days, reports_expire=reports_expire)


def pass_days(sim: Sim, days: float, *, reports_expire: bool = True) -> None:
    """Skip calm days, and let the agents do what is due then. The group may also be empty."""
    sim.run_until(lambda: _is_at_rest(sim), WITHIN)
    calm = timedelta(days=days)
    sim.skip(calm.total_seconds())
    _renew_certificates(sim, calm)
    if reports_expire:
        _expire_reports(sim)
    if sim.agents and not sim.raft.idle:
        earlier = set(sim.snapshot_names())
        sim.run_until(lambda: _is_at_rest(sim) and not earlier.issuperset(sim.snapshot_names()), WITHIN)


def _is_at_rest(sim: Sim) -> bool:
    works = any(isinstance(agent.task_runner.work, TaskRunning) for agent in sim.agents.values())
    return not sim.live() or (not works and sim.whole())


def _renew_certificates(sim: Sim, calm: timedelta) -> None:
    """Leave each agent's certificates as young as they were. It would have renewed them every few days."""
    for machine in (agent.machine for agent in sim.agents.values()):
        if (issued := machine.issued) is not None:
            machine.issued = replace(issued, issued_at=issued.issued_at + calm, expires_at=issued.expires_at + calm)


def _expire_reports(sim: Sim) -> None:
    for key, (_, written_at) in list(sim.objects.items()):
        if key.startswith("assembly/") and sim.now - written_at > REPORTS_EXPIRE_AFTER:
            del sim.objects[key]
