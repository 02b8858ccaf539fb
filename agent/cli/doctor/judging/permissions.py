"""Checks which IAM statements are in force, as far as calls without side effects can show it. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

from agent.cli.doctor.finding import Finding, failure, ok, unknown, warning
from agent.model.faults import ROLE_CANNOT_HELP
from agent.model.known import Unknown, UnknownReason


class Outcome(StrEnum):
    ALLOWED = "allowed"
    UNTRIED = "untried"  # no harmless call is available


@dataclass(frozen=True, slots=True)
class Trial:
    """A statement of `agent.aws.permissions.PERMISSIONS`, and the result of a harmless call that needs it."""

    sid: str
    what_for: str
    outcome: Outcome | Unknown
    image_only: bool = False
    """Whether only programs of the image need the statement. Older images do not have them."""


def remedy_for(denied: Unknown) -> str:
    """Return the fix for a call that AWS denied."""
    if ROLE_CANNOT_HELP in denied.detail:
        return "change the policy that the finding names, or meet its condition (docs/security.md)"
    return "add the statement to the instance role: `etcd-asg-agent iam-policy` prints all of them"


def judge(trials: Sequence[Trial]) -> Iterator[Finding]:
    """Yield one finding for each denied statement, and one each for all allowed, unanswered and untried ones."""
    allowed = [each.sid for each in trials if each.outcome is Outcome.ALLOWED]
    if allowed:
        yield ok("permissions", f"allowed: {', '.join(allowed)}")
    unknowns = [(each, each.outcome) for each in trials if isinstance(each.outcome, Unknown)]
    for trial, why in unknowns:
        if why.why is UnknownReason.DENIED:
            fix = remedy_for(why)
            if trial.image_only:
                impact = f"instances of an image that needs it do not start etcd: {trial.what_for}"
                yield warning(f"permission-{trial.sid}", why.detail, impact, fix)
            else:
                impact = f"the agent lacks the permission for: {trial.what_for}"
                yield failure(f"permission-{trial.sid}", why.detail, impact, fix)
    unanswered = [(trial, why) for trial, why in unknowns if why.why is not UnknownReason.DENIED]
    if unanswered:
        found = f"no answer about {', '.join(trial.sid for trial, _ in unanswered)}: {unanswered[0][1].detail}"
        impact = "a missing permission shows only in the agent's log, when it is needed"
        yield unknown("permissions-unknown", found, impact, "fix the error and run doctor again")
    untried = [each.sid for each in trials if each.outcome is Outcome.UNTRIED]
    if untried:
        found = f"cannot be tested without side effects, or before the agent's first start: {', '.join(untried)}"
        impact = "the agent's log names a missing statement only when it is needed"
        yield unknown("permissions-untried", found, impact, "compare the role with `etcd-asg-agent iam-policy`")
