"""Checks that a replacement and a recovery would work, as the running agent does (`agent.model.aws.healing`)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from agent.cli.doctor.finding import Finding, Level, ok, unknown
from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.hazards import by_reason
from agent.model.aws.healing import UNSEEN, HealingFinding, findings
from agent.model.aws.prerequisites import Prerequisites
from agent.model.known import UnknownReason
from agent.summary.display.document import attachments_in, summary_in
from agent.summary.problems.healing import findings_beside


def check(seen: Prerequisites, status: Mapping[str, Any]) -> Iterator[Finding]:
    """`status` is the running agent's, or empty. Only it knows the members, and what the groups had earlier."""
    seen = replace(seen.after(attachments_in(status)), rules=BucketRules())  # they are among the bucket's checks
    summary = summary_in(status)
    found = findings(seen) if summary is None else findings_beside(summary, seen)
    yield from map(as_finding, found)
    for why, what in by_reason(seen.unread.items()).items():
        fix = "allow that read" if why.why is UnknownReason.DENIED else "fix the error"
        fact = f"could not read {what}: {why.detail or why.why}"
        yield unknown(
            "healing-unknown", fact, "a replacement may fail without a warning", f"{fix} and run doctor again"
        )
    if not found and not seen.unread:
        yield ok("healing", f"no read shows an obstacle to a new instance; none can show {UNSEEN}")


def as_finding(found: HealingFinding) -> Finding:
    level = Level.FAILURE if found.severe else Level.WARNING
    return Finding(found.need.value, level, found.fact, found.consequence, found.fix)
