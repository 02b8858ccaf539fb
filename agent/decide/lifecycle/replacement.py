"""Chooses the call by which an instance has itself replaced. Auto Scaling ignores the health of a launching one."""

from agent.decide.situation import Situation, do
from agent.model.aws.lifecycle import LifecyclePhase, phase_of
from agent.model.decision.actions import AbandonLaunch, AskToBeReplaced, Decision


def have_instance_replaced(s: Situation, because: str) -> Decision | None:
    """Abandon the launching hook if it waits, or else mark this instance unhealthy.

    Return None during the pause after a request, and in the moments of a launch in which neither call has an effect.
    """
    state = s.memory.lifecycle.state
    if phase_of(state) is not LifecyclePhase.LAUNCHING:
        return do(AskToBeReplaced(), because) if s.may_try(AskToBeReplaced) else None
    return do(AbandonLaunch(), because) if state == "Pending:Wait" and s.may_try(AbandonLaunch) else None
