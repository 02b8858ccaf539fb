"""How far the cluster can rely on a member and its instance. `agent.decide.shared.fitness` judges by these grades."""

from dataclasses import dataclass
from enum import IntEnum, auto

from agent.model.aws.fleet import UP
from agent.model.aws.lifecycle import LAUNCHING_OR_IN_SERVICE, LifecyclePhase, phase_of

FAR_BEHIND = 1000
"""How many raft entries a member may be behind. A healthy learner of a busy cluster often has a few left to apply."""


class Grade(IntEnum):
    """How far the cluster can rely on a member, best first. A member has the worst grade that applies."""

    FIT = auto()
    LAGS = auto()  # it works, but is far behind or does not follow the leader
    AWAITS_HOOK = auto()  # its instance is to terminate or reboot, but its agent delays that while it is needed
    GOES = auto()  # it still works, but its instance is stopping or past its hook, so it may stop at any moment
    STALLED = auto()  # it answers, but does not apply what the leader commits
    SILENT = auto()  # it does not answer


@dataclass(frozen=True, slots=True)
class Standing:
    """One member's grade."""

    name: str
    votes: bool
    grade: Grade
    why: str  # a phrase that follows the name; "" if it is fit


def outlook(ec2_state: str | None, lifecycle: str | None) -> tuple[Grade, str]:
    """Return the best grade that a member on an instance in these states can have, and why.

    A state is None if AWS has not given it. That does not lower the grade.
    """
    phase = phase_of(lifecycle)
    if ec2_state is not None and ec2_state not in UP:
        return Grade.GOES, f"is {ec2_state} according to EC2"
    if lifecycle is None or phase is None or phase in LAUNCHING_OR_IN_SERVICE:
        return Grade.FIT, ""

    # The instance is terminating, entering a warm pool, or having its root volume replaced.
    what = "is about to reboot" if phase is LifecyclePhase.REPLACING else "is leaving its Auto Scaling group"

    # These two endings mean that the hook is over, so the agent can delay nothing any more.
    grade = Grade.GOES if lifecycle.endswith((":Proceed", "Terminated")) else Grade.AWAITS_HOOK
    return grade, f"{what} ({lifecycle})"
