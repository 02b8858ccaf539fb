"""Tells which lifecycle hook to complete for an instance that leaves service, and whether it is time to do so.

The agent cannot rely on one completion, because the hook may not be waiting yet. So it repeats the completion for as
long as the instance runs. Whether the instance may go at all is for the calling rule to decide.
"""

from datetime import datetime, timedelta

from agent.decide.situation import Situation
from agent.model.aws.fleet import Transition
from agent.model.decision.actions import Action, CompleteHook, LetRootBeReplaced, Outcome

COMPLETE_EVERY = timedelta(seconds=20)
"""How often the agent repeats the completion of a hook. IMDS reports a termination before Auto Scaling begins to wait
at the hook, and a completion before that has no effect. This is below a hook's shortest timeout, 30 s."""

HANDOVER_TIMEOUT = timedelta(minutes=1)
"""How long the agent keeps the terminating hook waiting for a kept volume to be detached (`HandOverVolume`). It has
nothing to do with the handover of `adopt` or `release`."""


def hook_is_due(s: Situation) -> bool:
    """Return whether to complete `pending_hook` now. Never for a spot interruption alone, which has no hook."""
    return s.group_terminates and not was_just_completed(s, pending_hook(s))


def pending_hook(s: Situation) -> Transition:
    """Return the lifecycle hook to complete for an instance that its group is taking out of service.

    That is the terminating hook, except on the way to the warm pool. There, Auto Scaling waits for the terminating hook
    of an instance that was in service, and for the launching hook of a new one (user guide, "Warm pool example
    events"). So the agent completes the terminating hook and then the launching hook, and repeats both after
    `COMPLETE_EVERY`. That is harmless for a hook that is not waiting.
    """
    launching_is_next = s.in_warm_pool and was_just_completed(s, Transition.TERMINATING)
    return Transition.LAUNCHING if launching_is_next else Transition.TERMINATING


def completed_at(s: Situation, transition: Transition) -> datetime | None:
    """Return when this agent last completed that lifecycle hook, or None if it has not.

    A root volume replacement also waits at the terminating hook, so `LetRootBeReplaced` counts as its completion.
    """
    actions: list[Action] = [CompleteHook(transition)]
    if transition is Transition.TERMINATING:
        actions.append(LetRootBeReplaced())
    times = (s.memory.attempts.last_at(action, Outcome.DONE) for action in actions)
    return max(filter(None, times), default=None)


def was_just_completed(s: Situation, transition: Transition) -> bool:
    """Return whether this agent has completed that hook within the last `COMPLETE_EVERY`."""
    at = completed_at(s, transition)
    return at is not None and s.observed.now - at < COMPLETE_EVERY
