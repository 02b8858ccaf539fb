"""What the bucket's lifecycle rules could do to a cluster's objects. `agent.aws.bucket_lifecycle` reads the rules."""

from dataclasses import dataclass
from enum import StrEnum

from agent.model.units import all_of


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
    tags: tuple[str, ...] = ()  # it applies only to objects with all of these, each as KEY=VALUE

    def __str__(self) -> str:
        condition = f" (only if other software tags them {all_of(self.tags)})" if self.tags else ""
        return f"lifecycle rule {self.id!r} of bucket {self.bucket} {self.effect} {self.objects}{condition}"


@dataclass(frozen=True, slots=True)
class BucketRules:
    """The most harmful rule for each kind of object. None: no rule could make one unreadable."""

    records: HarmfulRule | None = None
    """Once its records have expired, a cluster without instances appears never to have existed."""
    old_records: HarmfulRule | None = None
    """For the noncurrent versions of records, from which an operator restores one that was deleted by mistake."""
    snapshots: HarmfulRule | None = None
    log: HarmfulRule | None = None  # the chunks of the log archive

    @property
    def urgent(self) -> BucketRules:
        """The rules that a running agent warns of. Only `doctor` reports the other two kinds:

        - a rule that expires the noncurrent versions of records, which no replacement or recovery reads;
        - a rule with a filter by tag, because the agents tag no object.

        A shared bucket may keep such a rule for ever. The alarm would stand for as long, and hide the next problem.
        """

        def unless_by_tag(rule: HarmfulRule | None) -> HarmfulRule | None:
            return None if rule is None or rule.tags else rule

        only_expire = self.old_records is not None and self.old_records.effect is RuleEffect.DELETES
        return BucketRules(
            records=unless_by_tag(self.records),
            old_records=None if only_expire else unless_by_tag(self.old_records),
            snapshots=unless_by_tag(self.snapshots),
            log=unless_by_tag(self.log),
        )


SPARE_THE_RECORDS = "limit that rule to prefixes that do not cover generations/"
"""The advice for a rule that harms the records."""
