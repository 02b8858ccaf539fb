"""Reduces the doctor's findings to their levels."""

from collections.abc import Iterable

from agent.cli.doctor.finding import Finding, Level


def levels(findings: Iterable[Finding]) -> list[Level]:
    return [each.level for each in findings]


def not_ok(findings: Iterable[Finding]) -> dict[str, Level]:
    """Return the level of each check that did not pass."""
    return {each.check: each.level for each in findings if each.level is not Level.OK}
