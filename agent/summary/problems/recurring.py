"""Finds what heals each time, but keeps happening: exits of etcd, and losses of the leadership.

Each agent records these setbacks of its own member in the history, which the agents share and keep across restarts.
`Exits` notices an exit in the rounds. `of_exits` and `of_leadership` count the recorded setbacks of all members.

The problems do not degrade the cluster: only time ends them, and a script may be waiting for `status --check` to pass.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta

from agent.model.change import Change, Setback
from agent.model.decision.actions import Outcome, ReloadEtcd, StartEtcd, StopEtcd
from agent.model.decision.advice import repair
from agent.model.etcd.cluster import MemberStatus
from agent.model.host.disk import EtcdStopped
from agent.model.round import Round
from agent.model.units import duration
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem, Summary
from agent.summary.views import CLOCK_SKEW
from agent.summary.wording import listed

# `TIMES` exits within `EXITS_WITHIN` are a problem, and so are as many losses of the leadership within `LOSSES_WITHIN`.
TIMES = 3
EXITS_WITHIN = timedelta(hours=1)
LOSSES_WITHIN = timedelta(minutes=15)
TOGETHER = timedelta(seconds=10)
"""Exits of different members within this time are one incident."""


@dataclass(frozen=True, slots=True)
class Exits:
    """What the rounds have shown of the local etcd's exits. The summariser adds `found` to the history."""

    has_answered: bool = False  # etcd has answered since this agent last started it
    found: Change | None = None  # the exit that the last round has shown, to be recorded once

    def after(self, round_: Round) -> Exits:
        """Return the state after this round. A start of etcd resets `has_answered`, and may show an exit."""
        if isinstance(round_.decision.action, StartEtcd) and round_.result.outcome is Outcome.DONE:
            return Exits(found=_exit_before(round_, had_answered=self.has_answered))
        return Exits(self.has_answered or isinstance(round_.observation.local, MemberStatus))


def _exit_before(start: Round, *, had_answered: bool) -> Change | None:
    """Return the exit of etcd that preceded the round `start`, or None if it does not count as a setback.

    An exit is recorded in the round that starts etcd again. Only one start follows each exit, so a restart of the agent
    counts none twice. `had_answered` says whether the etcd that exited had answered since its start.
    """
    observed = start.observation
    memory = start.memory
    process = observed.process
    exited_at = memory.etcd.exited_at
    if not isinstance(process, EtcdStopped) or not process.is_unplanned:
        return None

    # The agent's own stop may have ended with SIGKILL, and then looks unplanned. So if the agent has tried to stop
    # etcd, the exit is a setback only if it is known to be later than the last such attempt.
    stop = memory.attempts.last(StopEtcd | ReloadEtcd)
    was_stopped = stop is not None and (exited_at is None or exited_at <= stop.at)
    # An etcd that exits by itself before it has ever answered has failed to start, which has alerts of its own. An etcd
    # that a signal has killed, as for lack of memory, counts in any case.
    failed_to_start = not process.was_killed and not had_answered
    if was_stopped or failed_to_start:
        return None

    kind = Setback.OUT_OF_MEMORY if process.out_of_memory else Setback.EXIT
    return kind.of(
        observed.me.instance,
        observed.dated(exited_at) or observed.wall,  # `dated` turns a monotonic time into a wall time
        f"etcd on {observed.me.instance} {process.ending}",
    )


def of_exits(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the problem of an etcd that keeps exiting. If any exit was for lack of memory, that is the problem."""
    exits = _recent(summary, evidence, EXITS_WITHIN, Setback.EXIT, Setback.OUT_OF_MEMORY)
    if _incidents(exits) < TIMES:
        return

    names = sorted({change.instance for change in exits})
    for_memory = [change for change in exits if change.setback is Setback.OUT_OF_MEMORY]
    how_often = f"{len(exits)} times within {duration(EXITS_WITHIN)}"
    last = (for_memory or exits)[-1]
    ago = duration(max(summary.at - last.at, timedelta(0)))
    what = f"etcd keeps exiting on {listed(names)} ({how_often})"

    kind = Kind.ETCD_EXITS
    todo = f"find the cause in etcd's log and the system's journal on {last.instance}"
    if for_memory:
        kind = Kind.OUT_OF_MEMORY
        todo = "let clients read large ranges in pages, or give the instances more memory"

    problem = kind.problem(what, f"{ago} ago, {last.text}", instances=names, degrades=False)
    yield problem.advising(repair(todo, *names))


def of_leadership(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the problem of a cluster whose leaders keep losing the leadership, whichever members they are."""
    losses = _recent(summary, evidence, LOSSES_WITHIN, Setback.LOST_LEADERSHIP)
    if len(losses) >= TIMES:
        what = f"the leadership is unstable: {len(losses)} unplanned elections within {duration(LOSSES_WITHIN)}"
        names = sorted({change.instance for change in losses})
        look = steps.doctor(*names, and_then="look for a slow disk, a busy processor or a failing network")
        yield Kind.LEADER_UNSTABLE.problem(what, degrades=False).advising(look)


def _recent(summary: Summary, evidence: Evidence, within: timedelta, *kinds: Setback) -> list[Change]:
    """Return the recent setbacks of these kinds, oldest first."""
    # An instance that is gone does not count, so that a replacement ends the problem.
    present = {row.instance for row in summary.members if not row.is_gone}
    setbacks = (change for change in evidence.setbacks if change.setback in kinds and change.instance in present)
    # Another agent's clock may be ahead, so a setback may be dated slightly in the future.
    return [change for change in setbacks if -CLOCK_SKEW <= summary.at - change.at <= within]


def _incidents(exits: Sequence[Change]) -> int:
    """Return the number of incidents among these exits, which are sorted by time.

    Members that exit together count once. But a second exit of one member is a new incident, however soon it follows.
    """
    count = 0
    incident = list[Change]()
    for change in exits:
        exits_again = change.instance in {earlier.instance for earlier in incident}
        if not incident or change.at - incident[0].at > TOGETHER or exits_again:
            count += 1
            incident = []
        incident.append(change)
    return count
