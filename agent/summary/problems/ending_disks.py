"""Says about when a group ends the disks of silent instances, and how to gain time.

The time counts from the group's activity. AWS shows no heartbeats, so an instance may last longer, but hardly less.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from agent.model.aws.prerequisites import Prerequisites
from agent.model.decision.advice import Advice, Do, Step, run
from agent.model.known import known_or
from agent.model.units import duration, timestamp
from agent.summary.evidence import Evidence
from agent.summary.problems.excluded_instances import unfenced
from agent.summary.steps import AS_OPERATOR, cluster_holds
from agent.summary.values import AgentState, Problem, Row, Summary
from agent.summary.views import Hook, Machine

HOOK_TIMEOUT = timedelta(minutes=10)
"""Of the terminating hook: the Terraform module's default. It stands in where the real one has not been read."""

EARLY_END = "as soon as a replacement runs"
"""With `autoscaling.replace_unhealthy`. A group notices a stop within two minutes, and a launch takes about one."""

WITHOUT_A_HOOK = "within 2 min, because the group has no terminating hook"
WITHOUT_A_NAMED_HOOK = "within 2 min, unless a hook of other software delays that"
"""With `autoscaling.hooks`, the group's other hooks are not known."""

HEARTBEAT = ("aws", "autoscaling", "record-lifecycle-action-heartbeat")


def with_ends_of_disks(problem: Problem, summary: Summary, evidence: Evidence) -> Problem:
    """Give the problem its deadline, if it is about instances whose disks may have the newest writes."""
    silent = _silent_with_data(summary, evidence)
    if not any(silent.intersection(step.instances) for step in problem.advice):
        return problem
    at_stake = silent - {row.instance for row in summary.members if row.volume}
    machines = (machine for machine in evidence.machines if machine.instance in at_stake)
    return problem.advising(*with_deadline(problem.advice, machines, evidence.now, evidence.prerequisites))


def _silent_with_data(summary: Summary, evidence: Evidence) -> set[str]:
    """An agent that answers keeps its own hook waiting, and an excluded instance is not called back."""
    members = {row.instance for row in summary.members if row.member}
    blocking = {name for proof in evidence.proofs for name in proof.waits_for}
    answering = {view.instance for view in evidence.views}
    excluded = unfenced(evidence).union(evidence.excluded, *(proof.excluded for proof in evidence.proofs))
    return (members | blocking) - answering - excluded


def with_end_of_disk(advice: Advice, row: Row, summary: Summary, evidence: Evidence) -> Advice:
    """Beside a quorum the cluster needs no silent member's disk, but an operator may want to examine it."""
    machine = evidence.machine(row.instance)
    if machine is None or not machine.is_to_end or row.volume or row.is_gone or row.agent is AgentState.RUNNING:
        return advice
    agents_may_end_it = evidence.policy.replace_unhealthy and not summary.only_terminating_voters_work
    timeout = _hook_timeout(machine, evidence.prerequisites)
    if not agents_may_end_it or not timeout or cluster_holds(summary) or summary.handover is not None:
        return with_deadline(advice, [machine], evidence.now, evidence.prerequisites)
    return _with_early_end(advice, machine, timeout)


def _hook_timeout(machine: Machine, seen: Prerequisites) -> timedelta:
    """Return how long its terminating hook waits without a heartbeat. Zero: its group has none."""
    if machine.hook is not None:
        return timedelta(seconds=machine.hook.timeout_seconds)
    timeouts = (group.terminating_timeout for group in seen.known_groups if group.name == machine.group)
    return known_or(next(timeouts, HOOK_TIMEOUT), HOOK_TIMEOUT)


def longest_hook(instance: str | None, evidence: Evidence) -> timedelta:
    """Return the time that a wait leaves for its terminating hooks. At least the default: not every hook is known."""
    machine = evidence.machine(instance)
    if machine is None:
        return HOOK_TIMEOUT
    groups = (group for group in evidence.prerequisites.known_groups if group.name == machine.group)
    of_its_group = (timeout for group in groups for timeout in group.terminating_timeouts)
    return max(HOOK_TIMEOUT, _hook_timeout(machine, evidence.prerequisites), *of_its_group)


def _with_early_end(advice: Advice, machine: Machine, timeout: timedelta) -> Advice:
    """The agents complete this instance's hook once a replacement runs. Only under a hold does a heartbeat help."""
    hold = run("etcd-asg-agent hold on --why keep-a-disk", effect="it pauses all repairs")
    hold = replace(hold, has_deadline=True)
    if machine.terminating:
        hold = replace(hold, only_if=f"you need its disk, which AWS deletes {EARLY_END}")
        return *advice, hold, _heartbeat(machine, "you have set that hold, and need more time than the hook gives")
    deletion = f"AWS deletes its disk {EARLY_END} (1 to 3 min)"
    dated = (replace(step, what=deletion, has_deadline=True) if step.do is Do.START else step for step in advice)
    effect = f"{hold.what}, and the disk then lasts about {duration(timeout)}"
    return *dated, replace(hold, what=effect, only_if="you need more time")


def with_deadline(
    advice: Advice, machines: Iterable[Machine], now: datetime, seen: Prerequisites, caveat: str = ""
) -> Advice:
    """Return the advice with the time at which these instances' disks are deleted, and the commands that extend it.

    The step that starts an instance states its deadline. For any other instance, the heartbeat does.
    """
    ending = [machine for machine in machines if machine.is_to_end]
    started = {name for step in advice if step.do is Do.START for name in step.instances}

    def dated(step: Step) -> Step:
        concerned = [machine for machine in ending if machine.instance in step.instances]
        if step.do is not Do.START or not concerned:
            return step
        return replace(step, what=_deletion(concerned, len(step.instances), now, seen) + caveat, has_deadline=True)

    in_hooks = [machine for machine in ending if machine.terminating and _hook_timeout(machine, seen)]
    only_if = "you need more time"
    if any(machine.instance not in started for machine in in_hooks):
        only_if += f" before {_deletion(in_hooks, len(in_hooks), now, seen)}{caveat}"

    gaining_time = [_heartbeat(machine, only_if) for machine in in_hooks]
    if stopped := tuple(
        machine.instance for machine in ending if not machine.terminating and machine.instance not in started
    ):
        gaining_time.append(Step(Do.START, instances=stopped, only_if="you need the data"))

    return tuple(map(dated, sorted((*gaining_time, *advice), key=lambda step: bool(step.only_if))))


def _deletion(machines: Sequence[Machine], among: int, now: datetime, seen: Prerequisites) -> str:
    """Say when the first of these disks is deleted, in a sentence about `among` instances."""
    disks = "its disk" if among == 1 else "their disks"
    if len(machines) < among:
        disks = f"the disk of {' and of '.join(machine.instance for machine in machines)}"
    return f"AWS deletes {disks} {_first_end(machines, now, seen)}"


def _first_end(machines: Sequence[Machine], now: datetime, seen: Prerequisites) -> str:
    """A group needs up to two minutes to notice a stop. Only then does the hook begin."""
    timeout = min(_hook_timeout(machine, seen) for machine in machines)
    if not timeout:
        return WITHOUT_A_NAMED_HOOK if seen.named_hooks else WITHOUT_A_HOOK
    ends = {machine.hook.times_out_at: machine.hook for machine in machines if machine.hook is not None}
    if any(machine.terminating and machine.hook is None for machine in machines):
        return f"when the hook times out ({_length(timeout)})"
    if not ends:
        return f"in about {duration(timeout)}"
    next_end = min((end for end in ends if end > now), default=min(ends))  # a hook that is overdue has had a heartbeat
    return _end_of(ends[next_end], now)


def when_it_ends(instance: str, evidence: Evidence) -> str:
    """Return when a terminating instance's hook times out, as a phrase that follows a verb, or "" without a hook."""
    machine = evidence.machine(instance)
    timeout = HOOK_TIMEOUT if machine is None else _hook_timeout(machine, evidence.prerequisites)
    if not timeout:
        return ""
    hook = None if machine is None else machine.hook
    return f"when its hook times out ({_length(timeout) if hook is None else _end_of(hook, evidence.now)})"


def _length(timeout: timedelta) -> str:
    """Describe a hook whose begin is unknown."""
    return f"{duration(timeout)} by default" if timeout == HOOK_TIMEOUT else f"{duration(timeout)} after it began"


def _end_of(hook: Hook, now: datetime) -> str:
    if hook.times_out_at > now:
        return f"at about {timestamp(hook.times_out_at, now)}"
    return f"{duration(timedelta(seconds=hook.timeout_seconds))} after its last heartbeat"


def _heartbeat(machine: Machine, only_if: str) -> Step:
    name = machine.instance
    hook = machine.hook
    options = ("--auto-scaling-group-name", str(machine.group), "--instance-id", name, "--lifecycle-hook-name")
    if hook is None:
        command = " ".join((*HEARTBEAT, *options, "HOOK"))
        return Step(Do.REPAIR, f"run `{command}`; {AS_OPERATOR}", (name,), only_if=only_if, has_deadline=True)
    effect = f"each call gives {duration(timedelta(seconds=hook.timeout_seconds))}; {AS_OPERATOR}"
    return Step(Do.RUN, effect, command=(*HEARTBEAT, *options, hook.name), only_if=only_if, has_deadline=True)
