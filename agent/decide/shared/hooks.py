"""Tells which lifecycle hook Auto Scaling waits for, and whether it is time to complete it."""

from __future__ import annotations

from datetime import datetime, timedelta

from agent.decide.situation import Situation
from agent.model.aws.fleet import Transition
from agent.model.decision.actions import Action, CompleteHook, LetRootBeReplaced, Outcome

COMPLETE_EVERY = timedelta(seconds=20)
"""How often a hook is completed again. IMDS reports a termination before the hook waits, and until then it cannot be
completed. Like the heartbeat interval, this is below Auto Scaling's shortest timeout."""

HANDOVER_TIMEOUT = timedelta(minutes=1)
"""How long the terminating hook waits for a kept volume to be detached."""


def hook_is_due(s: Situation) -> bool:
    """Return whether to complete the hook now. It may not be waiting yet, so this repeats while the instance runs."""
    return s.group_terminates and not was_just_completed(s, pending_hook(s))


def pending_hook(s: Situation) -> Transition:
    """Return the lifecycle hook that Auto Scaling is waiting for.

    On the way to the warm pool, that is the terminating hook for an instance that was in service, and the launching
    hook for a new one (user guide, "Warm pool example events"). The agent completes both in turn, which is harmless for
    a hook that is not waiting.
    """
    launched = s.in_warm_pool and was_just_completed(s, Transition.TERMINATING)
    return Transition.LAUNCHING if launched else Transition.TERMINATING


def completed_at(s: Situation, transition: Transition) -> datetime | None:
    """Return when this agent last completed that lifecycle hook. A root volume replacement uses the terminating one."""
    actions: list[Action] = [CompleteHook(transition)]
    if transition is Transition.TERMINATING:
        actions.append(LetRootBeReplaced())
    return max(filter(None, (s.memory.attempts.last_at(action, Outcome.DONE) for action in actions)), default=None)


def was_just_completed(s: Situation, transition: Transition) -> bool:
    at = completed_at(s, transition)
    return at is not None and s.observed.now - at < COMPLETE_EVERY
