"""Finds what heals each time, but keeps happening: exits of etcd, and losses of the leadership.

Each agent records those of its own member in the history, which the agents share and keep across restarts.
These problems do not degrade the cluster: only time ends them, and a script may wait for `status --check`.
"""

from __future__ import annotations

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

TIMES = 3
EXITS_WITHIN = timedelta(hours=1)
LOSSES_WITHIN = timedelta(minutes=15)
TOGETHER = timedelta(seconds=10)
"""Exits of different members within this time are one incident."""


@dataclass(frozen=True, slots=True)
class Exits:
    """What the rounds have shown of the local etcd's exits."""

    has_answered: bool = False  # since this agent last started it
    found: Change | None = None  # in the last round

    def after(self, round_: Round) -> Exits:
        if isinstance(round_.decision.action, StartEtcd) and round_.result.outcome is Outcome.DONE:
            return Exits(found=_exit_before(round_, had_answered=self.has_answered))
        return Exits(self.has_answered or isinstance(round_.observation.local, MemberStatus))


def _exit_before(start: Round, *, had_answered: bool) -> Change | None:
    """Return the exit after which this round has started etcd, unless it was deliberate or its status is unknown.

    Only one start follows an exit, so a restart of the agent counts none twice. Failed starts have alerts of their own.
    """
    observed = start.observation
    memory = start.memory
    ended = observed.process
    exited_at = memory.etcd.exited_at
    if not isinstance(ended, EtcdStopped) or not ended.is_unplanned:
        return None

    stop = memory.attempts.last(StopEtcd | ReloadEtcd)  # it may have ended with SIGKILL
    was_stopped = stop is not None and (exited_at is None or exited_at <= stop.at)
    failed_to_start = not ended.was_killed and not had_answered
    if was_stopped or failed_to_start:
        return None

    kind = Setback.OUT_OF_MEMORY if ended.out_of_memory else Setback.EXIT
    return kind.of(
        observed.me.instance,
        observed.dated(exited_at) or observed.wall,
        f"etcd on {observed.me.instance} {ended.ending}",
    )


def of_exits(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    found = _recent(summary, evidence, EXITS_WITHIN, Setback.EXIT, Setback.OUT_OF_MEMORY)
    if _incidents(found) < TIMES:
        return

    names = sorted({change.instance for change in found})
    for_memory = [change for change in found if change.setback is Setback.OUT_OF_MEMORY]
    how_often = f"{len(found)} times within {duration(EXITS_WITHIN)}"
    last = (for_memory or found)[-1]
    ago = duration(max(summary.at - last.at, timedelta(0)))
    what = f"etcd keeps exiting on {' and '.join(names)} ({how_often}); {ago} ago, {last.text}"
    kind = Kind.ETCD_EXITS
    todo = f"find the cause in etcd's log and the system's journal on {last.instance}"
    if for_memory:
        kind = Kind.OUT_OF_MEMORY
        todo = "let clients read large ranges in pages, or give the instances more memory"

    yield kind.problem(what, degrades=False).advising(repair(todo, *names))


def of_leadership(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    found = _recent(summary, evidence, LOSSES_WITHIN, Setback.LOST_LEADERSHIP)
    if len(found) >= TIMES:
        what = f"the leadership is unstable: {len(found)} unplanned elections within {duration(LOSSES_WITHIN)}"
        names = sorted({change.instance for change in found})
        look = steps.doctor(*names, and_then="look for a slow disk, a busy processor or a failing network")
        yield Kind.LEADER_UNSTABLE.problem(what, degrades=False).advising(look)


def _recent(summary: Summary, evidence: Evidence, within: timedelta, *kinds: Setback) -> list[Change]:
    """An instance that is gone does not count, so that a replacement ends the problem."""
    present = {row.instance for row in summary.members if not row.is_gone}
    found = (change for change in evidence.setbacks if change.setback in kinds and change.instance in present)
    return [change for change in found if -CLOCK_SKEW <= summary.at - change.at <= within]


def _incidents(exits: Sequence[Change]) -> int:
    count = 0
    together = list[Change]()
    for change in exits:
        if not together or change.at - together[0].at > TOGETHER or change.instance in {c.instance for c in together}:
            count, together = count + 1, []
        together.append(change)
    return count
