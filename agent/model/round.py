"""The record of one round: what it observed, decided and did."""

from dataclasses import dataclass
from datetime import timedelta

from agent.model.decision.actions import Decision, Result
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation


@dataclass(frozen=True, slots=True)
class Round:
    """One round of the control loop."""

    observation: Observation
    decided: Decision  # what the rules chose
    objections: tuple[str, ...]  # the safety checks that rejected it
    decision: Decision  # what was carried out: `decided`, or a wait if it was rejected
    result: Result
    memory: Memory  # after the round
    took: timedelta  # from the first read to the end of the action
    pause: timedelta  # how long to sleep before the next round
    failed: bool = False  # a rule, a safety check or the action raised an unexpected exception
    entry_trouble: Unknown | None = None
    """Why the round could not commit a raft entry. In an idle cluster, a member that has received the leader's snapshot
    serves only after one more entry (`agent.decide.membership.idle_log`)."""
