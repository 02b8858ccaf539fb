"""How far the cluster can rely on a member and its instance. `agent.decide.shared.fitness` judges by these grades."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum, auto

from agent.model.aws.fleet import UP
from agent.model.aws.lifecycle import LAUNCHING_OR_IN_SERVICE, LifecyclePhase, phase_of

FAR_BEHIND = 1000
"""Raft entries. A healthy learner of a busy cluster often has a few left to apply."""


class Grade(IntEnum):
    """How far the cluster can rely on a member, best first. A member has the worst grade that applies."""

    FIT = auto()
    LAGS = auto()
    AWAITS_HOOK = auto()  # its instance is to terminate or reboot, but its agent delays that while it is needed
    GOES = auto()  # it works, but may stop at any moment
    STALLED = auto()
    SILENT = auto()


@dataclass(frozen=True, slots=True)
class Standing:
    """One member's grade."""

    name: str
    votes: bool
    grade: Grade
    why: str  # a phrase that follows the name; "" if it is fit


def outlook(ec2_state: str | None, lifecycle: str | None) -> tuple[Grade, str]:
    """Return the grade that a member's instance allows, and why. What AWS has not said does not lower it."""
    phase = phase_of(lifecycle)
    if ec2_state is not None and ec2_state not in UP:
        return Grade.GOES, f"is {ec2_state} according to EC2"
    if lifecycle is None or phase is None or phase in LAUNCHING_OR_IN_SERVICE:
        return Grade.FIT, ""
    what = "is about to reboot" if phase is LifecyclePhase.REPLACING else "is leaving its Auto Scaling group"
    return Grade.GOES if lifecycle.endswith((":Proceed", "Terminated")) else Grade.AWAITS_HOOK, f"{what} ({lifecycle})"
