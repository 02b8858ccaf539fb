"""Checks for obstacles in AWS that would keep a new instance from replacing a lost one, or a recovery from working.

The running agent makes the same checks for `status`. Both use `agent.model.aws.healing`.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from agent.cli.doctor import hooks
from agent.cli.doctor.remedies import remedy_for
from agent.cli.shared.finding import Finding, Level, ok, unknown
from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.finding import AccountFinding
from agent.model.aws.hazards import by_reason
from agent.model.aws.healing import UNSEEN, findings
from agent.model.aws.prerequisites import Prerequisites
from agent.summary.display.document import attachments_in, summary_in
from agent.summary.problems.healing import findings_beside


def check(prerequisites: Prerequisites, status: Mapping[str, Any]) -> Iterator[Finding]:
    """Yield a finding for each obstacle and each failed read. `status` is the running agent's, or empty without one."""
    # Only the running agent remembers which hooks and target groups each group had. Compare with that, to find any that
    # a group has lost.
    prerequisites = prerequisites.after(attachments_in(status))

    # Leave out the bucket's lifecycle rules, which `bucket.py` reports.
    prerequisites = replace(prerequisites, rules=BucketRules())

    # The agent's summary shows a hold or a handover, during which an operator may have suspended a group's processes on
    # purpose. It also shows whether the members are well. Only then may a fix advise resuming such a process.
    summary = summary_in(status)
    obstacles = findings(prerequisites) if summary is None else findings_beside(summary, prerequisites)
    yield from map(as_finding, obstacles)
    yield from hooks.check(prerequisites)

    for why, what in by_reason(prerequisites.unread.items()).items():
        fix = remedy_for(why, if_denied="allow that read and run doctor again")
        fact = f"could not read {what}: {why.detail or why.why}"
        yield unknown("healing-unknown", fact, "a replacement may fail without a warning", fix)

    if not obstacles and not prerequisites.unread:
        found = f"no read shows an obstacle to a new instance; none can show {UNSEEN}"
        yield ok("healing", found + _about_unread_templates(prerequisites))


def _about_unread_templates(prerequisites: Prerequisites) -> str:
    """Return a sentence on what was not checked of the launch templates, or "" if they were read."""
    templates = prerequisites.unread_templates
    if not templates:
        return ""
    checked = "only the image was" if all(template.image for template in templates) else "nothing was"
    return f". Of the launch template, {checked} checked: run doctor with an operator's credentials for all of it"


def as_finding(obstacle: AccountFinding) -> Finding:
    level = Level.FAILURE if obstacle.severe else Level.WARNING
    return Finding(obstacle.check.value, level, obstacle.fact, obstacle.consequence, obstacle.fix)
