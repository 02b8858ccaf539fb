"""Adds a deadline to the advice for silent instances: when AWS will delete their disks, and how to gain time.

An Auto Scaling group terminates an instance that is stopped or unhealthy. The instance first waits in its terminating
hook. Its silent agent sends no heartbeat, so the hook times out, and the disk is deleted with the instance. A kept
volume outlives its instance, and gets no deadline.

A deadline is the hook's timeout, counted from the start of the group's scaling activity. A heartbeat
restarts the timeout, but AWS does not show heartbeats. So an instance may last longer than stated.

A `Machine` is an instance as EC2 lists it. One that `is_to_end` is terminated unless an operator acts. There are two
such cases:

- It is `terminating`, and waits in its hook. A heartbeat gains time. Its `hook` is None if that hook is not known.
- It is stopped, and its group has yet to notice that. It is in no hook, and starting it keeps its disk.

The deadline is a phrase in a step of the advice. That step is marked with `has_deadline`, so that `status` shows it
even when it leaves out other steps.

The entry points are:

- `with_ends_of_disks`, for a cluster without a quorum, whose last writes may be on those disks;
- `with_end_of_disk`, for one silent member of a cluster that has a quorum;
- `with_deadline`, which both use, and so does the summary that is made without agents;
- `with_planned_starts`, which adds that the agents will try a start before that deadline;
- `with_kept_hooks`, for the instances that have no such deadline, because the agents send heartbeats for them;
- `when_it_ends`, `longest_hook` and `foreign_hooks_of`, for advice to wait until an instance is terminated.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from agent.model.aws.fleet import LIVE
from agent.model.aws.prerequisites import GroupLaunch, Prerequisites
from agent.model.decision.advice import Advice, Do, Step, run, terminate_hung
from agent.model.known import known_or
from agent.model.units import all_of, duration, timestamp
from agent.summary.evidence import Evidence
from agent.summary.problems.excluded_instances import unfenced
from agent.summary.revivals import kept_in_their_hooks, planned_starts
from agent.summary.steps import AS_OPERATOR, cluster_holds
from agent.summary.values import AgentState, Health, Problem, Row, Summary
from agent.summary.views import Hook, Machine

HOOK_TIMEOUT = timedelta(minutes=10)
"""The Terraform module's default timeout of the terminating hook. It is assumed if the real one has not been read."""

# These three phrases complete "AWS deletes its disk …" where no hook's timeout gives the time.
EARLY_END = "as soon as a replacement runs"
"""With `autoscaling.replace_unhealthy`, the other agents complete the hook once a replacement runs.

That takes 1 to 3 min: a group notices a stop within two minutes, and a launch takes about one.
"""
WITHOUT_A_HOOK = "within 2 min, because the group has no terminating hook"
WITHOUT_A_NAMED_HOOK = "within 2 min, unless a hook of other software delays that"
"""If `autoscaling.hooks` names no terminating hook, another program may complete its own at any time."""

LONGEST_WAIT = timedelta(hours=48)
MOST_TIMEOUTS = 100
"""In spite of heartbeats, AWS ends a hook after this many of its timeouts, or after `LONGEST_WAIT` if that is less."""

HEARTBEAT = ("aws", "autoscaling", "record-lifecycle-action-heartbeat")


def with_ends_of_disks(problem: Problem, summary: Summary, evidence: Evidence) -> Problem:
    """Return a problem of a cluster without a quorum, with a deadline for the disks that may have the last writes.

    The problem stays as it is unless one of its steps is about a silent instance with such a disk.
    """
    silent = _silent_with_data(summary, evidence)
    if not any(silent.intersection(step.instances) for step in problem.advice):
        return problem

    at_stake = silent - {row.instance for row in summary.members if row.volume}  # a kept volume is not deleted
    at_stake -= kept_in_their_hooks(evidence).keys()
    machines = (machine for machine in evidence.machines if machine.instance in at_stake)
    return problem.advising(*with_deadline(problem.advice, machines, evidence.now, evidence.prerequisites))


def with_kept_hooks(problem: Problem, summary: Summary, evidence: Evidence) -> Problem:
    """Return the problem with the hooks that the agents keep waiting, for how long they can, and how to end that."""
    delays = kept_in_their_hooks(evidence)
    names = sorted(delays)
    if not names:
        return problem

    hooks = [machine.hook for machine in evidence.machines if machine.instance in names and machine.hook is not None]
    limit = f"for {MOST_TIMEOUTS} timeouts of a hook, and at most {duration(LONGEST_WAIT)}"
    if len(hooks) == len(names):
        limit = f"until about {timestamp(min(map(_latest_end, hooks)), evidence.now)}"
    whose = f"{'hook' if len(names) == 1 else 'hooks'} of {all_of(names)}"
    cause = delays[names[0]].cause
    kept = f"{cause} delays the boot, so the agents keep the terminating {whose} waiting. AWS allows that {limit}"

    # A termination would only delete disks if the recovery waited for another silent instance too.
    others = sorted(_blocking_for_long(summary, evidence).difference(names))
    waits = f"a recovery would also wait for {all_of(others)}" if others else ""
    problem = problem.reworded(problem.headline, "; ".join(filter(None, (problem.detail, kept, waits))))
    if others or summary.health is not Health.NO_QUORUM:  # with any other health, a quorum may serve
        return problem

    # `terminations.py` leaves this step out during a hold, and while anything else would stop that recovery.
    end = terminate_hung(*names, effect="the agents then recover", only_if="you cannot wait", may_lose_writes=True)
    return problem.advising(*problem.advice, replace(end, has_deadline=True))


def _blocking_for_long(summary: Summary, evidence: Evidence) -> set[str]:
    """Return the silent instances that block the proof of loss, and that will neither report nor end by themselves."""
    booting = {row.instance for row in summary.members if row.booting_until is not None}
    staying = {machine.instance for machine in evidence.machines if machine.state in LIVE and not machine.is_to_end}
    answering = {view.instance for view in evidence.views}
    blocking = {name for proof in evidence.proofs for name in proof.waits_for}
    return (blocking & staying) - booting - answering


def _latest_end(hook: Hook) -> datetime:
    timeout = timedelta(seconds=hook.timeout_seconds)
    return hook.times_out_at - timeout + min(MOST_TIMEOUTS * timeout, LONGEST_WAIT)


def with_planned_starts(problem: Problem, evidence: Evidence) -> Problem:
    """Return the problem with each step that starts instances saying so, if the agents will try the same."""
    # The agents start an instance only in its terminating hook. Without that hook, a wait would cost the disk.
    with_hook = {machine.instance for machine in evidence.machines if _hook_timeout(machine, evidence.prerequisites)}
    planned = with_hook.intersection(planned_starts(evidence))

    def reworded(step: Step) -> Step:
        if step.do is not Do.START or not planned.issuperset(step.instances):
            return step
        # The `what` of a start says what happens without it, such as "AWS deletes their disks in about 10 min".
        before = f" before {step.what}" if step.what else ""
        return replace(step, what=f"wait: the agents will try that{before}")

    advice = tuple(map(reworded, problem.advice))
    return problem if advice == problem.advice else problem.advising(*advice)


def _silent_with_data(summary: Summary, evidence: Evidence) -> set[str]:
    """Return the silent instances that have a member or block the proof of loss, and whose disks are still wanted.

    An instance whose agent answers needs no deadline, because that agent sends the heartbeats itself. An excluded
    instance needs none, because the operator has given up its disk.
    """
    members = {row.instance for row in summary.members if row.member}
    blocking = {name for proof in evidence.proofs for name in proof.waits_for}
    answering = {view.instance for view in evidence.views}
    # An exclusion can be known from three places: the newest record, the summary's own read, and an agent's proof.
    excluded = unfenced(evidence).union(evidence.excluded, *(proof.excluded for proof in evidence.proofs))
    return (members | blocking) - answering - excluded


def with_end_of_disk(advice: Advice, row: Row, summary: Summary, evidence: Evidence) -> Advice:
    """Return the advice for a silent member with the deadline of its disk, if AWS is going to delete that disk.

    There is a quorum, so the cluster does not need the disk. But an operator may want to examine it.
    """
    machine = evidence.machine(row.instance)
    # A kept volume stays, the disk of a terminated instance is gone already, and a running agent handles its own hook.
    if machine is None or not machine.is_to_end or row.volume or row.is_gone or row.agent is AgentState.RUNNING:
        return advice

    # With `replace_unhealthy`, the other agents complete a silent instance's hook before it times out, which shortens
    # the deadline (`decide/lifecycle/silent_termination.py`). They do not if all working voters are terminating too,
    # nor during a hold or a handover. In those cases, and without a hook, the usual deadline applies.
    agents_may_end_it = evidence.policy.replace_unhealthy and not summary.only_terminating_voters_work
    timeout = _hook_timeout(machine, evidence.prerequisites)
    if not agents_may_end_it or not timeout or cluster_holds(summary) or summary.handover is not None:
        return with_deadline(advice, [machine], evidence.now, evidence.prerequisites)
    return _with_early_end(advice, machine, timeout, evidence.prerequisites)


def _hook_timeout(machine: Machine, prerequisites: Prerequisites) -> timedelta:
    """Return how long the instance's terminating hook waits without a heartbeat. Zero: its group has no such hook.

    The best source is the hook that the instance waits in, then its group's configuration, then `HOOK_TIMEOUT`.
    """
    if machine.hook is not None:
        return timedelta(seconds=machine.hook.timeout_seconds)
    timeouts = (group.terminating_timeout for group in _groups_of(machine, prerequisites))
    return known_or(next(timeouts, HOOK_TIMEOUT), HOOK_TIMEOUT)


def longest_hook(instance: str | None, evidence: Evidence) -> timedelta:
    """Return the longest timeout of the instance's terminating hooks, which a wait for its termination must allow.

    It is at least `HOOK_TIMEOUT`, because not every hook is known.
    """
    machine = evidence.machine(instance)
    if machine is None:
        return HOOK_TIMEOUT
    hooks = (hook for group in _groups_of(machine, evidence.prerequisites) for hook in group.terminating_hooks)
    timeouts = (timedelta(seconds=hook.timeout_s) for hook in hooks)
    return max(HOOK_TIMEOUT, _hook_timeout(machine, evidence.prerequisites), *timeouts)


def foreign_hooks_of(instance: str, evidence: Evidence) -> list[str]:
    """Return the names of other programs' terminating hooks, which may keep the instance longer than the agent's."""
    machine = evidence.machine(instance)
    groups = [] if machine is None else _groups_of(machine, evidence.prerequisites)
    return [hook.name for group in groups for hook in group.terminating_hooks if hook in group.foreign_hooks]


def _groups_of(machine: Machine, prerequisites: Prerequisites) -> list[GroupLaunch]:
    """Return the instance's group as a list of one, or an empty list if that group has not been read."""
    return [group for group in prerequisites.known_groups if group.name == machine.group]


def _with_early_end(advice: Advice, machine: Machine, timeout: timedelta, prerequisites: Prerequisites) -> Advice:
    """Return the advice for an instance whose hook the agents complete as soon as a replacement runs.

    A heartbeat alone gains no time then. So the operator first sets a hold, which keeps the agents from completing the
    hook. The disk then lasts until the hook times out.
    """
    hold = run("etcd-asg-agent hold on --why keep-a-disk", effect="it pauses all repairs")
    hold = replace(hold, has_deadline=True)

    if machine.terminating:
        hold = replace(hold, only_if=f"you need its disk, which AWS deletes {EARLY_END}")
        only_if = "you have set that hold, and need more time than the hook gives"
        return *advice, hold, *_heartbeats(machine, prerequisites, only_if)

    # The instance is stopped, and its group has yet to notice that. The advice already has the step that starts it.
    # The `what` of such a step says what happens without the start, so it gets the deadline.
    deletion = f"AWS deletes its disk {EARLY_END} (1 to 3 min)"
    dated = (replace(step, what=deletion, has_deadline=True) if step.do is Do.START else step for step in advice)
    effect = f"{hold.what}, and the disk then lasts about {duration(timeout)}"
    return *dated, replace(hold, what=effect, only_if="you need more time")


def with_deadline(
    advice: Advice, machines: Iterable[Machine], now: datetime, prerequisites: Prerequisites, caveat: str = ""
) -> Advice:
    """Return the advice with the time at which these instances' disks are deleted, and the commands that extend it.

    Machines that are not going to be terminated are ignored. If a step starts an instance, that step states the
    deadline. If an instance waits in its hook and no step starts it, the heartbeat's condition states the deadline.
    `caveat` follows each deadline, as in ", except for kept volumes".
    """
    ending = [machine for machine in machines if machine.is_to_end]
    to_be_started = {name for step in advice if step.do is Do.START for name in step.instances}

    def dated(step: Step) -> Step:
        """Return the step with its deadline, if it starts an instance that is going to be terminated."""
        concerned = [machine for machine in ending if machine.instance in step.instances]
        if step.do is not Do.START or not concerned:
            return step
        deletion = _deletion(concerned, len(step.instances), now, prerequisites)
        return replace(step, what=deletion + caveat, has_deadline=True)

    # An instance that waits in its hook gains time by a heartbeat.
    in_hooks = [machine for machine in ending if machine.terminating and _hook_timeout(machine, prerequisites)]
    only_if = "you need more time"
    if any(machine.instance not in to_be_started for machine in in_hooks):
        only_if += f" before {_deletion(in_hooks, len(in_hooks), now, prerequisites)}{caveat}"
    gaining_time = [step for machine in in_hooks for step in _heartbeats(machine, prerequisites, only_if)]

    # A stopped instance that the group has yet to notice is in no hook. Only a start keeps its disk.
    stopped = [machine.instance for machine in ending if not machine.terminating]
    if not_yet_advised := tuple(name for name in stopped if name not in to_be_started):
        gaining_time.append(Step(Do.START, instances=not_yet_advised, only_if="you need the data"))

    # Put the steps without a condition first. Every new step has a condition, and the sort is stable, so the new steps
    # come before the other conditional ones.
    ordered = sorted((*gaining_time, *advice), key=lambda step: bool(step.only_if))
    return tuple(map(dated, ordered))


def _deletion(machines: Sequence[Machine], instance_count: int, now: datetime, prerequisites: Prerequisites) -> str:
    """Say when the first of these machines' disks is deleted, as in "AWS deletes its disk at about 10:15 UTC".

    The phrase goes into a step about `instance_count` instances. If only some of them are ending, it names those.
    """
    disks = "its disk" if instance_count == 1 else "their disks"
    if len(machines) < instance_count:
        disks = f"the disk of {' and of '.join(machine.instance for machine in machines)}"
    return f"AWS deletes {disks} {_first_end(machines, now, prerequisites)}"


def _first_end(machines: Sequence[Machine], now: datetime, prerequisites: Prerequisites) -> str:
    """Return when the first of these instances is terminated, as a phrase that completes "AWS deletes its disk …"."""
    timeout = min(_hook_timeout(machine, prerequisites) for machine in machines)
    if not timeout:
        return WITHOUT_A_NAMED_HOOK if prerequisites.named_hooks else WITHOUT_A_HOOK

    # An instance waits in a hook whose start is unknown. That instance may be the first to go, so name no time.
    if any(machine.terminating and machine.hook is None for machine in machines):
        return f"when the hook times out ({_length(timeout)})"

    # If no hook has begun yet, the whole timeout is left. The group may need two more minutes to notice a stop, so the
    # estimate is rather too short than too long.
    hooks_by_end = {machine.hook.times_out_at: machine.hook for machine in machines if machine.hook is not None}
    if not hooks_by_end:
        return f"in about {duration(timeout)}"

    # A hook that is overdue has had a heartbeat, so prefer the next end that is still ahead.
    next_end = min((end for end in hooks_by_end if end > now), default=min(hooks_by_end))
    return _end_of(hooks_by_end[next_end], now)


def when_it_ends(instance: str, evidence: Evidence) -> str:
    """Return when a terminating instance's hook times out, as words that follow "terminate i-0abc".

    "" means that its group has no terminating hook.
    """
    machine = evidence.machine(instance)
    timeout = HOOK_TIMEOUT if machine is None else _hook_timeout(machine, evidence.prerequisites)
    if not timeout:
        return ""
    hook = None if machine is None else machine.hook
    return f"when its hook times out ({_length(timeout) if hook is None else _end_of(hook, evidence.now)})"


def _length(timeout: timedelta) -> str:
    """Describe the timeout of a hook whose start is unknown. `HOOK_TIMEOUT` may be a stand-in, hence "by default"."""
    return f"{duration(timeout)} by default" if timeout == HOOK_TIMEOUT else f"{duration(timeout)} after it began"


def _end_of(hook: Hook, now: datetime) -> str:
    """Describe when a hook times out. If that time has passed, the hook has had a heartbeat, at an unknown time."""
    if hook.times_out_at > now:
        return f"at about {timestamp(hook.times_out_at, now)}"
    return f"{duration(timedelta(seconds=hook.timeout_seconds))} after its last heartbeat"


def _heartbeats(machine: Machine, prerequisites: Prerequisites, only_if: str) -> list[Step]:
    """Return a step for each hook that must be extended to keep the instance.

    If the hook's name is unknown, the command has the placeholder HOOK. It is then only quoted in an instruction, so
    that no script runs it.
    """
    name = machine.instance
    hook = machine.hook
    options = ("--auto-scaling-group-name", str(machine.group), "--instance-id", name, "--lifecycle-hook-name")
    if hook is None:
        command = (*HEARTBEAT, *options, "HOOK")
        steps = [Step(Do.REPAIR, "send a heartbeat as an operator", (name,), by_hand=command)]
    else:
        # `hook` times out first. But a heartbeat to it alone gains time only until the next one does.
        ending = (other for group in _groups_of(machine, prerequisites) for other in group.ending_hooks)
        seconds = {hook.name: hook.timeout_seconds} | {other.name: other.timeout_s for other in ending}
        steps = [
            Step(
                Do.RUN,
                f"each call gives {duration(timedelta(seconds=timeout))}; {AS_OPERATOR}",
                command=(*HEARTBEAT, *options, hook_name),
            )
            for hook_name, timeout in seconds.items()
        ]
    return [replace(step, only_if=only_if, has_deadline=True, as_operator=True) for step in steps]
