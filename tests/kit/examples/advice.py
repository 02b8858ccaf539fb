"""What must hold for the advice of every alert. `Example` checks it, so it covers each alert that a test reaches."""

import re

from agent.model.decision.actions import AlertOperator
from agent.model.decision.advice import Advice, Do
from agent.summary.foreign_advice import is_known

PLACEHOLDER = re.compile(r"[A-Z]{3,}")
NEEDS_A_STEP = re.compile(r"\b(terminate|launch an|start the instance)\b|`(etcd-asg-agent )?recover")


def check_advice(alert: AlertOperator) -> None:
    if not alert.advice:
        assert not NEEDS_A_STEP.search(alert.hint), f"a script cannot follow this: {alert.hint}"
        return
    assert not alert.advice[0].only_if, f"the first step has a condition: {alert.hint}"
    for step in alert.advice:
        assert step.do is not Do.RUN or is_known(step), f"other agents would only show it: {step}"
        assert step.instances or step.do not in (Do.START, Do.TERMINATE), step
        assert step.only_if or not any(map(PLACEHOLDER.fullmatch, step.command)), f"a placeholder: {step}"
        assert step.may_lose_writes or "--from" not in step.command, f"it does not name the loss: {step}"


def brief(advice: Advice) -> list[str]:
    """Return each step in a few words. "or" stands for its condition."""
    return [
        " ".join(filter(None, ("or" * bool(s.only_if), s.do, s.zone, *s.command[1:], *s.instances)))
        + ", with loss" * s.may_lose_writes
        for s in advice
    ]
