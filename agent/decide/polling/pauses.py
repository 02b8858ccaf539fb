"""Chooses the pause between two rounds."""

from __future__ import annotations

from datetime import timedelta

from agent.decide.polling.timing import growing_interval
from agent.decide.shared.large_fleet import is_far_back_in_queue
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


def waiting_interval(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Return the time between rounds while something is in progress. It grows with the duration of the wait."""
    if is_far_back_in_queue(observed, memory):
        return policy.patient_interval
    # Count from the start of the roll call, if one runs. So the rounds are fast again while the agents answer it.
    since = memory.recovery.roll_call_since or memory.etcd.unsettled_since or memory.lifecycle.terminating_since
    return growing_interval(since, observed.now, policy.busy_interval, policy.patient_interval)
