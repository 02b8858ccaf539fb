"""Keeps a lifecycle hook from timing out while this instance is still terminating or launching.

Auto Scaling pauses a launch or a termination at a hook, until the agent completes the hook or the hook times out. Each
heartbeat restarts that timeout.

- The terminating hook gets heartbeats until the agent completes it, so that the member has time to leave.
- The launching hook gets them only during a delay that a replacement would meet too. Otherwise it should time out,
  because another instance may do better.

This is the first rule in `decide/table.py`. It applies only in a round in which a heartbeat is due, and leaves the
other rounds to the other rules.
"""

from datetime import timedelta

from agent.decide.lifecycle.launch import why_launch_is_delayed
from agent.decide.shared.hooks import completed_at, pending_hook, was_just_completed
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import Transition
from agent.model.decision.actions import Decision, HeartbeatHook, Outcome

HEARTBEAT_EVERY = timedelta(seconds=15)
"""Auto Scaling's shortest heartbeat timeout is 30 s (PutLifecycleHook), and one heartbeat may be lost."""

FIRST_HEARTBEAT = timedelta(seconds=1)
"""How soon the first heartbeat follows the news of a termination. The agent may just have restarted, and then does not
know when the last one was sent. A full interval could let a short hook time out."""

ANSWERED = (Outcome.DONE, Outcome.REFUSED)
"""The outcomes after which the next heartbeat waits for `HEARTBEAT_EVERY`. A refusal is among them, because a quicker
retry would be refused too. A heartbeat without a reply may have been lost, so it does not count as sent. It is repeated
as soon as `may_try` allows, which is after the action's own pause."""


def send_hook_heartbeat(s: Situation) -> Decision | None:
    """Send a heartbeat for the lifecycle hook while this instance is still terminating or launching."""
    # `since` is None unless the group is terminating this instance, or returning it to the warm pool.
    since = s.memory.lifecycle.group_terminates_since
    sent_at = s.memory.attempts.last_at(HeartbeatHook, *ANSWERED)
    if since is None:
        return _heartbeat_launching_hook(s)

    # `hook` is the terminating hook, except on the way to the warm pool, where the launching hook follows it.
    # No heartbeat is needed once the agent has completed that hook. A completion from before `since` does not count,
    # because it was for an earlier launch or termination.
    hook = pending_hook(s)
    hook_completed_at = completed_at(s, hook)
    if hook_completed_at is not None and hook_completed_at > since:
        return None

    # A heartbeat from before the termination was for the launching hook, so the first one for this hook is still due.
    due = since + FIRST_HEARTBEAT if sent_at is None or sent_at < since else sent_at + HEARTBEAT_EVERY
    if s.observed.now < due or not s.may_try(HeartbeatHook):
        return None

    began = s.observed.timestamp(since)
    return do(HeartbeatHook(hook), f"this instance has been terminating since {began}, and is not done")


def _heartbeat_launching_hook(s: Situation) -> Decision | None:
    """Keep the launching hook alive during a delay that a replacement instance would run into as well."""
    # The group may still list this instance as launching just after the agent has completed the hook.
    sent_at = s.memory.attempts.last_at(HeartbeatHook, *ANSWERED)
    if (
        s.memory.lifecycle.launching_since is None
        or was_just_completed(s, Transition.LAUNCHING)
        or not s.may_try(HeartbeatHook)
    ):
        return None

    why = why_launch_is_delayed(s)
    if why is None or (sent_at is not None and s.observed.now - sent_at < HEARTBEAT_EVERY):
        return None
    return do(HeartbeatHook(Transition.LAUNCHING), f"this instance is still launching: {why}")
