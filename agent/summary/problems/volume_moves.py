"""Finds who ends the move of a kept volume beside a quorum, and promises only what one of those agents can do.

the volume is     the move ends when                    if no agent can
on an instance    the agent there starts the member     the member is replaced
on no instance    a new instance in its zone takes it   the member is replaced
to be given up    another member's agent retires it     an operator removes the member, or launches an instance

Only in a handover can a quorum lack such an agent.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from agent.model.aws.lifecycle import RETAINED
from agent.model.decision.advice import Advice, Step, launch, repair, terminate
from agent.model.units import duration
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.problems.ending_disks import longest_hook
from agent.summary.problems.handover import stays_out
from agent.summary.values import AgentState, Problem, Row, Summary, Volume
from agent.summary.views import AgentView
from agent.summary.volumes import awaits_hook_timeout, is_booting


@dataclass(frozen=True, slots=True)
class Worker:
    """An agent that can end a wait, if its last round shows what the work needs."""

    instance: str
    is_able: Callable[[AgentView], bool]


def of_move(row: Row, volume: Volume, summary: Summary, evidence: Evidence) -> Problem:
    """Return the problem of the member in `row`, which moves with `volume`."""
    state, advice = (
        _unattached(volume, summary, evidence)
        if volume.instance is None
        else _arrived(volume, volume.instance, summary, evidence)
    )
    if awaits_hook_timeout(volume, summary) and evidence.may_be_retained(row.instance):
        advice = _with_release(advice, row, summary)
    what = f"the member of {row.instance} is moving with {volume.volume} {state}"
    return Kind.VOLUME_MOVES.problem(what, since=row.silent_since).advising(*advice)


def _with_release(advice: Advice, row: Row, summary: Summary) -> Advice:
    """Starting a retained instance ends no move: until it is terminated, no agent may replace its member."""
    if holds := steps.cluster_holds(summary):
        return tuple(map(steps.release, holds))
    effect = f"that releases {row.volume}, with its data"
    if row.lifecycle == RETAINED:
        return (terminate(row.instance, effect=f"its group has retained it, and only {effect}"),)
    return *advice, terminate(row.instance, effect=effect, only_if="its group retains it")


def _unattached(volume: Volume, summary: Summary, evidence: Evidence) -> tuple[str, Advice]:
    attach = f"attach {volume.volume} to the next instance in {volume.zone}"
    limit = evidence.policy.volume_wait
    if awaits_hook_timeout(volume, summary):
        attach += f" once {volume.last_instance} is terminated"
        limit += longest_hook(volume.last_instance, evidence)
    either = (
        f"{attach}, or replace the member if none comes within {duration(evidence.policy.volume_wait)} "
        "or the group fills up without one"
    )
    ends = steps.wait(steps.AGENTS, either, evidence.policy, plus=limit)
    if advice := _relying_on([*_retirers(summary), *_takers(volume, summary)], ends, summary, evidence):
        return f"in {volume.zone}, silent", advice
    takes = launch(volume.zone, f"it takes {volume.volume}. If need be, raise the group's desired capacity")
    return f"in {volume.zone}, and no agent has a member with which to replace it; silent", (takes,)


def _arrived(volume: Volume, host: str, summary: Summary, evidence: Evidence) -> tuple[str, Advice]:
    starts = steps.wait(f"the agent on {host}", "start the member at its new address", evidence.policy, host)
    if advice := _relying_on([Worker(host, _may_have_data)], starts, summary, evidence):
        return f"to {host}, silent", advice
    replaces = steps.wait(steps.AGENTS, "replace the member", evidence.policy, host, plus=evidence.policy.volume_wait)
    remove = repair(f"remove it with `etcd-asg-agent etcdctl member remove {volume.member}`")
    return f"to {host}, but has lost its data; silent", _relying_on(
        _retirers(summary), replaces, summary, evidence
    ) or (remove,)


def _retirers(summary: Summary) -> list[Worker]:
    """Return the agents that have a member, or have just got one with its volume."""
    in_place = [row.instance for row in summary.members if row.member and not row.moving]
    arrived = [volume.instance for volume in summary.moving if volume.instance is not None]
    return [Worker(name, _may_have_data) for name in (*in_place, *arrived)]


def _takers(volume: Volume, summary: Summary) -> list[Worker]:
    """An instance chooses its disk before its agent starts."""
    free = (row for row in summary.members if row.zone == volume.zone and row.member is None)
    return [Worker(row.instance, lambda view: view.volume == volume.volume) for row in free]


def _may_have_data(view: AgentView) -> bool:
    return view.may_serve != 0 and not stays_out(view)


def _relying_on(workers: list[Worker], wait: Step, summary: Summary, evidence: Evidence) -> Advice:
    """Return the wait if a worker may end it, else the step that makes one run, else nothing.

    An agent that is older or unheard is unknown, not unable. The wait's own end covers that.
    """
    views = {view.instance: view for view in evidence.views}
    able = {
        worker.instance for worker in workers if worker.instance not in views or worker.is_able(views[worker.instance])
    }
    able -= {row.instance for row in summary.members if row.unmanaged or row.is_gone}
    revivals = {
        row.instance: step
        for row in summary.members
        if row.instance in able and (step := _revival(row, summary, evidence))
    }
    return (wait,) if able - revivals.keys() else tuple(revivals.values())[:1]


def _revival(row: Row, summary: Summary, evidence: Evidence) -> Step | None:
    """Return the step without which this agent does nothing, if one is known."""
    if row.agent is AgentState.STUCK:
        return steps.restart_agent(row.instance)
    boots = any(
        is_booting(machine, row, summary, evidence) for machine in evidence.machines if machine.instance == row.instance
    )
    return steps.start_agent(row.instance) if row.agent is AgentState.DOWN and not boots else None
