"""One round after another: observe, remember, decide, object, act, pace.

An agent's end is not a member's end: nothing here stops etcd or changes membership when the agent stops.
An unexpected exception goes to `on_exception`; `agent.model.containment` lists what it costs in each place.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from functools import partial

from agent.decide import decide
from agent.decide.agentless import with_agentless_groups
from agent.decide.holding import is_held_back
from agent.decide.lifecycle.state import as_its_group_says, end_is_outdated, must_ask_its_group
from agent.decide.polling import growing, waiting_interval
from agent.decide.recovery.recovering import lacks_only_a_listing
from agent.interfaces import Clients
from agent.loop.act import act
from agent.loop.contained import for_reading
from agent.loop.observe import observe, with_groups, with_hold
from agent.model.actions import (
    AlertOperator,
    Blocker,
    CreateGeneration,
    Decision,
    HeartbeatHook,
    NoAction,
    Outcome,
    Result,
    Wait,
)
from agent.model.containment import OnException, Where, attempt, named, reraise
from agent.model.disk import Disk
from agent.model.known import NOT_ASKED
from agent.model.memory import Memory, forget_asking, remember, remember_hold, remember_result
from agent.model.observation import Me, Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.model.work import Working
from agent.safety.checks import failed_checks, rejected

MOST_FAILED_ROUNDS = 10
"""In a row. Then the process ends: its own state may be the cause."""


class GaveUp(Exception):
    """MOST_FAILED_ROUNDS rounds in a row met an unexpected exception."""


def plan(clients: Clients, me: Me, memory: Memory, policy: Policy, on_exception: OnException = reraise) -> Round:
    """Observe and decide, and do nothing."""
    clients = for_reading(clients, on_exception)
    o = observe(clients, me, memory, policy)
    looks_lost = attempt(Where.RULE, partial(lacks_only_a_listing, o, memory, policy), on_exception)
    if looks_lost is True or must_ask_its_group(o, memory, policy):
        o = with_groups(clients, o, memory)
    o, memory = _with_its_course(with_agentless_groups(o, memory, policy), memory)
    memory = remember(memory, o, policy)
    decided = _decide(o, memory, policy, on_exception)
    if o.hold == NOT_ASKED and isinstance(o.disk, Disk) and is_held_back(decided.action, o.disk):
        o = with_hold(clients, o)  # an answer of some time ago will not do
        memory = remember_hold(memory, o)
        decided = _decide(o, memory, policy, on_exception)
    checked = attempt(Where.SAFETY_CHECK, partial(failed_checks, decided, o, memory), on_exception)
    objections = (f"a safety check raised {named(checked)}",) if isinstance(checked, Exception) else checked
    failed = isinstance(checked, Exception) or decided.action == Wait(Blocker.EXCEPTION)
    decision = rejected(decided, objections) if objections else decided
    took = clients.clock.now() - o.now
    return Round(o, decided, objections, decision, Result(Outcome.DONE), memory, took, timedelta(0), failed)


def _decide(o: Observation, memory: Memory, policy: Policy, on_exception: OnException) -> Decision:
    """No later rule is asked after one that raised: each relies on those before it."""
    decided = attempt(Where.RULE, partial(decide, o, memory, policy), on_exception)
    if isinstance(decided, Exception):
        return Decision(Wait(Blocker.EXCEPTION), f"a rule raised {named(decided)}", "exception")
    return decided


def _with_its_course(o: Observation, memory: Memory) -> tuple[Observation, Memory]:
    """IMDS alone does not say where Auto Scaling takes this instance: its group does."""
    outdated = end_is_outdated(o, memory)
    if outdated != memory.end_is_outdated:
        memory = replace(memory, end_is_outdated=outdated)
    return as_its_group_says(o, memory), memory


def play(clients: Clients, me: Me, memory: Memory, policy: Policy, on_exception: OnException = reraise) -> Round:
    """One whole round, with its one effect."""
    planned = plan(clients, me, memory, policy, on_exception)
    played = attempt(Where.ACTION, partial(_carry_out, clients, planned, policy), on_exception)
    if isinstance(played, Exception):
        # The try is not remembered: a start that raised would count as a crash of etcd, and so against its data.
        result = Result(Outcome.MAYBE, named(played))
        return replace(planned, result=result, memory=forget_asking(planned.memory), failed=True)
    return played


def _carry_out(clients: Clients, planned: Round, policy: Policy) -> Round:
    o, decision = planned.observation, planned.decision
    result = act(clients, decision.action, o)
    now = clients.clock.now()
    memory = remember_result(planned.memory, decision, result, now)
    pause = pace(decision, result, o, memory, policy)
    return replace(planned, result=result, memory=memory, took=now - o.now, pause=pause)


def pace(decision: Decision, result: Result, o: Observation, memory: Memory, policy: Policy) -> timedelta:
    """How long until the next look. After an effect at once; while all is well, seldom.

    Without a quorum never longer than reports are to be apart, whatever the other intervals say: they are filed and
    read in rounds, and nothing is founded or proven lost unless everybody's are fresh at once.
    """
    pause = _pause(decision, result, o, memory, policy)
    return pause if memory.no_quorum_since is None else min(pause, policy.report_interval)


def _pause(decision: Decision, result: Result, o: Observation, memory: Memory, policy: Policy) -> timedelta:
    if isinstance(decision.action, NoAction):
        return _resting(o, memory, policy)
    if isinstance(decision.action, AlertOperator):
        return policy.patient_interval
    if decision.action in (Wait(Blocker.HOLD), Wait(Blocker.MAINTENANCE)):
        return policy.loop_interval
    if decision.action == Wait(Blocker.BACKOFF):  # each start begins the growing wait anew
        return min(policy.patient_interval, memory.etcd_short_lives * policy.busy_interval)
    if isinstance(o.work, Working) and isinstance(decision.action, Wait):
        return growing(o.work.since, o.now, policy.busy_interval, policy.patient_interval)
    if isinstance(decision.action, HeartbeatHook) and result.outcome is not Outcome.DONE:
        return policy.busy_interval  # or the next try were due by then, and nothing else was ever done
    if isinstance(decision.action, CreateGeneration) and result.outcome is Outcome.STALE:
        return timedelta(0)  # another agent's record is there to be read, and its cluster waits for us
    if isinstance(decision.action, Wait) or result.outcome is not Outcome.DONE:
        return waiting_interval(o, memory, policy)
    return timedelta(0)


def _resting(o: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Beside the leader, while a member is silent, EC2 may say every moment that it is gone."""
    if not memory.silent_since or not o.beside_the_leader:
        return policy.loop_interval
    return growing(min(memory.silent_since.values()), o.now, policy.busy_interval, policy.loop_interval)


def run(
    clients: Clients,
    policy: Policy,
    me: Me,
    tell: Callable[[Round | Exception], None],
    stopping: Callable[[], bool],
    memory: Memory | None = None,
    *,
    on_exception: OnException = reraise,
) -> None:
    """Rounds until `stopping`; raises GaveUp.

    `tell` gets each round, or the exception that left none, for logs, metrics and status. It never steers.
    """
    memory, failures = memory or Memory(), 0
    while not stopping():
        played = attempt(Where.ROUND, partial(play, clients, me, memory, policy, on_exception), on_exception)
        attempt(Where.TELEMETRY, partial(tell, played), on_exception)
        if isinstance(played, Round):
            memory = played.memory
        if isinstance(played, Round) and not played.failed:
            failures, pause = 0, played.pause
        else:
            failures, pause = failures + 1, min(policy.loop_interval, policy.report_interval)
        if failures >= MOST_FAILED_ROUNDS:
            raise GaveUp(f"{failures} rounds in a row met an unexpected exception")
        if not stopping():
            clients.clock.sleep(pause * (1 + clients.clock.jitter() / 4))
