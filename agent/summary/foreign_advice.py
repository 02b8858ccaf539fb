"""Limits the advice in another agent's view. A script may follow it, and a view may be old or forged."""

from __future__ import annotations

import re
from dataclasses import replace

from agent.model.decision.advice import Advice, Do, Step, repair
from agent.summary.views import AgentView

_NAME = r"[\w][\w.:/=+@-]*"
KNOWN_COMMANDS = re.compile(
    rf"etcd-asg-agent recover( --exclude {_NAME})*"
    r"|etcd-asg-agent recover (--records|--at REVISION|--from (empty|NAME|SOURCE|MANIFEST))"
    r"|etcd-asg-agent quarantine list"
    r"|etcd-asg-agent tls init( --number 1)?"
    r"|aws s3api restore-object( --(bucket|key|restore-request) (?!-|fileb?:)\S+)+"
)
"""All that the rules advise. Any other command, such as a later version's, is only shown."""


def with_known_commands(view: AgentView) -> AgentView:
    activity = replace(view.activity, advice=_checked(view.activity.advice))
    recovery = view.recovery
    if recovery is not None:
        recovery = replace(recovery, advice=_checked(recovery.advice), way_out=_checked(recovery.way_out))
    return replace(view, activity=activity, recovery=recovery)


def _checked(advice: Advice) -> Advice:
    return tuple(
        _with_its_risk(step) if step.do is not Do.RUN or is_known(step) else _only_shown(step) for step in advice
    )


def _with_its_risk(step: Step) -> Step:
    """An empty cluster lacks every write, whatever the view claims. So this step never becomes a command to paste."""
    return replace(step, may_lose_writes=True) if step.command[-2:] == ("--from", "empty") else step


def is_known(step: Step) -> bool:
    return KNOWN_COMMANDS.fullmatch(" ".join(step.command)) is not None


def _only_shown(step: Step) -> Step:
    return replace(repair(f"check this advice before you take it: {step}"), may_lose_writes=step.may_lose_writes)


def unconfirmed(advice: Advice, instance: str) -> Advice:
    """Return the advice of an outdated view. If a step of it cannot be undone, none is advised."""
    if all(step.only_if or step.do not in (Do.TERMINATE, Do.RUN) for step in advice):
        return advice
    return (repair(f"check the clock and the agent on {instance}: its alert may be outdated", instance),)
