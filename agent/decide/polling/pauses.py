"""Chooses the pause between two rounds."""

from datetime import timedelta

from agent.decide.polling.bucket import CUT_OFF_EVERY
from agent.decide.polling.conditions import is_cut_off
from agent.decide.polling.timing import growing_interval
from agent.decide.shared.large_fleet import is_far_back_in_queue
from agent.model.decision.actions import (
    AlertOperator,
    CreateGeneration,
    Decision,
    HeartbeatHook,
    NoAction,
    Outcome,
    Result,
    Wait,
)
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import TaskRunning
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


def pause_after(decision: Decision, result: Result, observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Return the pause before the next round: none after a successful action, a long one if no action is needed.

    Without a quorum the pause is at most `report_interval`. Reports are filed and read in rounds, and a cluster can be
    formed or proven lost only while the reports of all agents are fresh at the same time.
    """
    pause = _pause(decision, result, observed, memory, policy)
    # While S3 does not answer, this generation may have been replaced. A serving member must learn that soon.
    if is_cut_off(observed, memory):
        pause = min(pause, CUT_OFF_EVERY)
    return pause if memory.cluster.no_quorum_since is None else min(pause, policy.report_interval)


def _pause(decision: Decision, result: Result, observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Return the pause that this decision and its result call for."""
    # No change is in progress. An alert and a hold wait for an operator, and maintenance waits for a stable cluster.
    if isinstance(decision.action, NoAction):
        return _idle_pause(observed, memory, policy)
    if isinstance(decision.action, AlertOperator):
        return policy.patient_interval
    if decision.action in (Wait(Blocker.HOLD), Wait(Blocker.MAINTENANCE)):
        return policy.loop_interval

    # The round waits to restart a crashing etcd, or for a task. The pause grows with the number of exits, or with the
    # task's duration. `waiting_interval` would never grow between the exits, because each start of etcd resets it.
    if decision.action == Wait(Blocker.BACKOFF):
        return min(policy.patient_interval, memory.etcd.quick_exits * policy.busy_interval)
    if isinstance(observed.work, TaskRunning) and isinstance(decision.action, Wait):
        return growing_interval(observed.work.since, observed.now, policy.busy_interval, policy.patient_interval)

    # A lifecycle hook's heartbeat that got no reply is repeated after 5 s, and its rule is the first in the table.
    # The usual pause below can grow to 5 s too. Every round would then send a heartbeat, and no other action would run.
    if isinstance(decision.action, HeartbeatHook) and result.outcome is not Outcome.DONE:
        return policy.busy_interval

    if isinstance(decision.action, CreateGeneration) and result.outcome is Outcome.STALE:
        return timedelta(0)  # another agent wrote the record first, and its cluster may be waiting for this instance
    if isinstance(decision.action, Wait) or result.outcome is not Outcome.DONE:
        return waiting_interval(observed, memory, policy)

    return timedelta(0)  # the action succeeded, and the next step can follow at once


def _idle_pause(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Return the idle pause. The leader's agent shortens it while a member is silent, to see its termination early."""
    if not memory.cluster.silent_since or not observed.local_is_leader:
        return policy.loop_interval
    silent_since = min(memory.cluster.silent_since.values())
    return growing_interval(silent_since, observed.now, policy.busy_interval, policy.loop_interval)


def waiting_interval(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Return the time between rounds while something is in progress. It grows with the duration of the wait."""
    if is_far_back_in_queue(observed, memory):
        return policy.patient_interval
    # Count from the start of the roll call, if one runs. So the rounds are fast again while the agents answer it.
    roll_call = memory.recovery.roll_call
    since = roll_call.since if roll_call else memory.etcd.unsettled_since or memory.lifecycle.terminating_since
    return growing_interval(since, observed.now, policy.busy_interval, policy.patient_interval)
