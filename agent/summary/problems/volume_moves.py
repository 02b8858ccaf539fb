"""Gives the advice for a member that moves with its kept volume, while the cluster has a quorum.

The advice is to wait only if some agent can end the move:

- The volume is on no instance. An agent takes it on a new instance, or retires it and replaces the member. If no agent
  can do either, the operator must launch an instance.
- The volume has arrived on an instance. That instance's agent starts the member.
- The volume has arrived, but without its data. An agent retires it and replaces the member. If no agent can, the
  operator must remove the member.

Only the agent of a member can retire a volume. A cluster with a quorum usually has such an agent, but in a handover the
quorum may consist of unmanaged members.
"""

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
from agent.summary.volumes import awaits_hook_timeout


@dataclass(frozen=True, slots=True)
class Worker:
    """An agent that might end the move, by taking the volume, by starting its member, or by retiring it."""

    instance: str
    is_able: Callable[[AgentView], bool]  # says from the agent's view whether it can do its part


def of_move(row: Row, volume: Volume, summary: Summary, evidence: Evidence) -> Problem:
    """Return the problem of the member in `row`, which moves with `volume`."""
    if volume.instance is None:
        state, advice = _unattached(volume, summary, evidence)
    else:
        state, advice = _arrived(volume, volume.instance, summary, evidence)

    # `awaits_hook_timeout`: the volume is on a terminating instance whose agent does not complete the hook. At the
    # timeout, a group may retain that instance instead of terminating it, and the volume would then never move.
    if awaits_hook_timeout(volume, summary) and evidence.may_be_retained(row.instance):
        advice = _if_retained(advice, row)
    what = f"the member of {row.instance} is moving with {volume.volume} {state}"
    return Kind.VOLUME_MOVES.problem(what, instances=[row.instance], since=row.silent_since).advising(*advice)


def _if_retained(advice: Advice, row: Row) -> Advice:
    """Return the advice for a volume whose old instance has no agent, and is retained by its group or may be.

    The volume stays on that instance until an operator terminates it. If the group has retained the instance, the
    termination replaces `advice`. If it only may do so, the termination is added with that condition.
    """
    effect = f"that releases {row.volume}, with its data"
    if row.lifecycle == RETAINED:
        return (terminate(row.instance, effect=f"its group has retained it, and only {effect}"),)
    return *advice, terminate(row.instance, effect=effect, only_if="its group retains it")


def _unattached(volume: Volume, summary: Summary, evidence: Evidence) -> tuple[str, Advice]:
    """Return the end of the problem's sentence, and the advice, for a volume that no instance has taken."""
    attach = f"attach {volume.volume} to the next instance in {volume.zone}"
    limit = evidence.policy.volume_wait  # after this long without a new instance, the agents retire the volume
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
    """Return the end of the problem's sentence, and the advice, for a volume that the instance `host` has taken."""
    starts = steps.wait(f"the agent on {host}", "start the member at its new address", evidence.policy, host)
    if advice := _relying_on([Worker(host, _may_have_data)], starts, summary, evidence):
        return f"to {host}, silent", advice

    # No step was returned, so the volume has arrived without data that can serve. The member must be replaced.
    replaces = steps.wait(steps.AGENTS, "replace the member", evidence.policy, host, plus=evidence.policy.volume_wait)
    remove = repair("remove it", by_hand=steps.remove_member(volume.member))
    advice = _relying_on(_retirers(summary), replaces, summary, evidence)
    return f"to {host}, but has lost its data; silent", advice or (remove,)


def _retirers(summary: Summary) -> list[Worker]:
    """Return the agents that could retire a volume: those that have a member, or have just got one with its volume."""
    in_place = [row.instance for row in summary.members if row.member and not row.moving]
    arrived = [volume.instance for volume in summary.moving if volume.instance is not None]
    return [Worker(name, _may_have_data) for name in (*in_place, *arrived)]


def _takers(volume: Volume, summary: Summary) -> list[Worker]:
    """Return the agents that could take the volume: those in its zone that have no member.

    An instance chooses its volume before its agent starts. So an agent that runs on another disk will never take it.
    """
    free = (row for row in summary.members if row.zone == volume.zone and row.member is None)
    return [Worker(row.instance, lambda view: view.volume == volume.volume) for row in free]


def _may_have_data(view: AgentView) -> bool:
    """Return whether the agent may have a member's data, which it needs to start a member or to retire a volume."""
    # `may_serve` is the generation of the agent's unfenced data, or 0 if it has none. An agent that `stays_out` of a
    # handover has no data either, although its disk may still have the identity file that `may_serve` goes by.
    return view.may_serve != 0 and not stays_out(view)


def _relying_on(workers: list[Worker], wait: Step, summary: Summary, evidence: Evidence) -> Advice:
    """Return `wait` if one of the workers may end the move.

    If all that could are down or stuck, return the step that revives one. If none could, return no step.
    """
    # A worker without a view may be able. If it is not, the wait's deadline will show that.
    views = {view.instance: view for view in evidence.views}
    able = {
        worker.instance for worker in workers if worker.instance not in views or worker.is_able(views[worker.instance])
    }
    able -= {row.instance for row in summary.members if row.unmanaged or row.is_gone}

    # An able agent that is down or stuck does nothing until an operator revives it.
    revivals = {row.instance: step for row in summary.members if row.instance in able and (step := _revival(row))}
    at_work = able - revivals.keys()
    return (wait,) if at_work else tuple(revivals.values())[:1]  # one agent is enough


def _revival(row: Row) -> Step | None:
    """Return the step without which this agent does nothing, if one is known."""
    if row.agent is AgentState.STUCK:
        return steps.restart_agent(row.instance)
    return steps.start_agent(row.instance) if row.agent is AgentState.DOWN and row.booting_until is None else None
