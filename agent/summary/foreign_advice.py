"""Limits the advice that the summary takes from another agent's view.

A script may run the commands in the summary's advice. But a view needs no login, so it may be forged, and it may be
outdated. So an unknown command becomes mere text, and an outdated view advises no command or termination outright.
"""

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
"""Every command that a rule advises. Add a rule's new command here: tests/kit/examples/advice.py checks that.

Any other command, such as a later version's, is shown in a sentence, and is no step that a script would run.
"""


def with_known_commands(view: AgentView) -> AgentView:
    """Return the view with checked advice: each step that runs an unknown command has become mere text."""
    activity = replace(view.activity, advice=_checked(view.activity.advice))
    recovery = view.recovery
    if recovery is not None:
        recovery = replace(recovery, advice=_checked(recovery.advice), way_out=_checked(recovery.way_out))
    return replace(view, activity=activity, recovery=recovery)


def _checked(advice: Advice) -> Advice:
    return tuple(
        _only_shown(step) if step.do is Do.RUN and not is_known(step) else _with_its_risk(step) for step in advice
    )


def _with_its_risk(step: Step) -> Step:
    """Mark `recover --from empty` as losing writes, whatever the view claims. So it is never offered for pasting."""
    return replace(step, may_lose_writes=True) if step.command[-2:] == ("--from", "empty") else step


def is_known(step: Step) -> bool:
    return KNOWN_COMMANDS.fullmatch(" ".join(step.command)) is not None


def _only_shown(step: Step) -> Step:
    """Return a step that quotes this step in words, and has no command."""
    return replace(repair(f"check this advice before you take it: {step}"), may_lose_writes=step.may_lose_writes)


def unconfirmed(advice: Advice, instance: str) -> Advice:
    """Return what remains of the advice in an outdated view of this instance.

    A termination or a command may be impossible to undo. If such a step has no condition for the operator to judge,
    the whole advice gives way to a check of that instance.
    """
    if all(step.only_if or step.do not in (Do.TERMINATE, Do.RUN) for step in advice):
        return advice
    return (repair(f"check the clock and the agent on {instance}: its alert may be outdated", instance),)
