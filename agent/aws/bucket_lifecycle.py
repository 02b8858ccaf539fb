"""Which of a bucket's lifecycle rules could make a generation's record or the newest snapshot unreadable. Pure.

A record that expires looks like a cluster that never was. So this errs on the side of refusing: a rule that could
match is one that does. Tags and sizes do not excuse a rule, because both can be changed by others; expiring noncurrent
versions counts, because a version is what a deleted record is restored from. Moving records to an archive class
counts, too: an agent that starts could not read the newest generation, and would neither join nor recover anything.

Snapshots may be archived or expire where the operator wants it, so a rule for them is a warning. The agents keep the
newest however old it is; S3 does not, and where nothing is written, or the group is at zero, it is the only copy.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Any

from agent.model.archived import ARCHIVE_CLASSES


class Harm(StrEnum):
    """What a rule does to snapshots that are current, in the words of a message."""

    ARCHIVES = "archives"
    DELETES = "deletes"


def expiring_rule(rules: Iterable[Mapping[str, Any]], prefix: str) -> str | None:
    """The ID of the first rule that could take away an object below `prefix`."""
    for rule in rules:
        if rule.get("Status") == "Enabled" and _overlaps(_prefix_of(rule), prefix) and _takes_away(rule):
            return str(rule.get("ID") or "without an ID")
    return None


def rule_for_snapshots(rules: Iterable[Mapping[str, Any]], prefix: str) -> tuple[str, Harm] | None:
    """The first rule that deletes current objects below `prefix`, else the first that archives them."""
    matching = [rule for rule in rules if rule.get("Status") == "Enabled" and _overlaps(_prefix_of(rule), prefix)]
    harmful = [(rule, Harm.DELETES) for rule in matching if _expires(rule)]
    harmful += [(rule, Harm.ARCHIVES) for rule in matching if _archives(rule.get("Transitions", ()))]
    return next(((str(rule.get("ID") or "without an ID"), harm) for rule, harm in harmful), None)


def _overlaps(one: str, other: str) -> bool:
    return one.startswith(other) or other.startswith(one)


def _prefix_of(rule: Mapping[str, Any]) -> str:
    """In its old place, its new one, or beside other conditions; none at all means the whole bucket."""
    conditions = rule.get("Filter") or {}
    both = conditions.get("And") or {}
    return str(conditions.get("Prefix") or both.get("Prefix") or rule.get("Prefix") or "")


def _takes_away(rule: Mapping[str, Any]) -> bool:
    if _expires(rule) or rule.get("NoncurrentVersionExpiration"):
        return True
    return _archives([*rule.get("Transitions", ()), *rule.get("NoncurrentVersionTransitions", ())])


def _expires(rule: Mapping[str, Any]) -> bool:
    expiration = rule.get("Expiration") or {}
    return "Days" in expiration or "Date" in expiration


def _archives(moves: Iterable[Mapping[str, Any]]) -> bool:
    return any(move.get("StorageClass") in ARCHIVE_CLASSES for move in moves)
