"""Keeps a lifecycle hook from timing out while this instance is still terminating or launching."""

from __future__ import annotations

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
"""The outcomes after which the next heartbeat waits the full interval. After a refusal, an earlier one would be refused
too. But a heartbeat without a reply may have been lost, and is repeated sooner."""


def send_hook_heartbeat(s: Situation) -> Decision | None:
    """Send a heartbeat for the lifecycle hook while this instance is still terminating or launching."""
    since = s.memory.lifecycle.group_terminates_since
    sent_at = s.memory.attempts.last_at(HeartbeatHook, *ANSWERED)
    if since is None:
        return _heartbeat_launching_hook(s)

    # Once the agent has completed the hook for this termination, nothing needs more time.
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
