"""What the bucket's lifecycle rules could do to a cluster's objects. `agent.aws.bucket_lifecycle` reads the rules."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class RuleEffect(StrEnum):
    """The effect of a rule, as a verb for messages."""

    ARCHIVES = "archives"
    DELETES = "deletes"


@dataclass(frozen=True, slots=True)
class HarmfulRule:
    """A lifecycle rule that could make objects unreadable."""

    id: str
    bucket: str
    effect: RuleEffect
    objects: str  # in words, with their prefix

    def __str__(self) -> str:
        return f"lifecycle rule {self.id!r} of bucket {self.bucket} {self.effect} {self.objects}"


@dataclass(frozen=True, slots=True)
class BucketRules:
    """The most harmful rule for each kind of object. None: no rule could make one unreadable."""

    records: HarmfulRule | None = None
    """Once its records have expired, a cluster without instances appears never to have existed."""
    old_records: HarmfulRule | None = None
    """For the noncurrent versions of records, from which an operator restores one that was deleted by mistake."""
    snapshots: HarmfulRule | None = None
    log: HarmfulRule | None = None  # the chunks of the log archive


SPARE_THE_RECORDS = "limit that rule to prefixes that do not cover generations/"
"""The advice for a rule that harms the records."""
