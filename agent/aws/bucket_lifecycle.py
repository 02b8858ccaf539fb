"""Finds the bucket lifecycle rules that could make a record or a backup unreadable, and those that clean up. Pure.

The rules are given as S3 describes them. In a versioned bucket, a deleted or overwritten object stays as an *old
version*, which S3 calls noncurrent. A rule *cleans up* if it expires old versions or delete markers.

Each doubt is resolved to the safe side:

- A harmful rule counts if it could match. A filter by size is ignored. A filter by tag is noted with the rule: the
  agents tag no object, but other software may.
- A rule that cleans up counts only if it matches every object below the prefix.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any, NamedTuple

from agent.model.aws.archived_objects import ARCHIVE_CLASSES
from agent.model.aws.bucket_rules import BucketRules, HarmfulRule, RuleEffect


def harmful_rules(rules: Sequence[Mapping[str, Any]], bucket: str, root: str) -> BucketRules:
    """Return what the rules could do to the objects of the cluster below `root`."""

    def worst(folder: str, *, noncurrent: bool = False) -> HarmfulRule | None:
        """Return the most harmful rule for the objects in the folder, or None."""
        prefix = root + folder
        effect_of = _effect_on_noncurrent if noncurrent else _effect_on_current
        objects = f"noncurrent versions in {prefix}" if noncurrent else prefix
        harmful = [
            HarmfulRule(str(rule.get("ID") or "without an ID"), bucket, effect, objects, _tags_of(rule))
            for rule in rules
            if _may_match(rule, prefix) and (effect := effect_of(rule))
        ]

        # Only one rule is reported. So a rule that `BucketRules.urgent` drops must not hide one that it keeps.
        milder_effect = RuleEffect.DELETES if noncurrent else RuleEffect.ARCHIVES
        return min(harmful, key=lambda rule: (bool(rule.tags), rule.effect is milder_effect), default=None)

    # Of the old versions, only those of the records are judged here. A deleted record can be restored from one.
    return BucketRules(
        records=worst("generations/"),
        old_records=worst("generations/", noncurrent=True),
        snapshots=worst("snapshots/"),
        log=worst("log/"),
    )


class VersionLifetime(NamedTuple):
    """What one rule does to the old versions below a prefix."""

    days: int  # after which a noncurrent version expires; 0: the rule names none
    expires_all: bool  # whether the rule is certain to expire every old version below the prefix


def version_lifetimes(rules: Iterable[Mapping[str, Any]], prefix: str) -> list[VersionLifetime]:
    """Return an entry for each rule that could expire old versions below `prefix`."""
    lifetimes = []
    for rule in rules:
        if _may_match(rule, prefix) and (expiry := rule.get("NoncurrentVersionExpiration")):
            # `NewerNoncurrentVersions` spares the newest few old versions of each key. A deleted backup has only one
            # old version, so it would stay for ever.
            expires_all = _covers(rule, prefix) and not expiry.get("NewerNoncurrentVersions")
            lifetimes.append(VersionLifetime(expiry.get("NoncurrentDays", 0), expires_all))
    return lifetimes


def versions_kept_for(rules: Iterable[Mapping[str, Any]], prefix: str) -> timedelta | None:
    """Return a lower bound: how long every old version below `prefix` lasts at least. None: no rule expires any."""
    return min((timedelta(days=days) for days, _ in version_lifetimes(rules, prefix)), default=None)


def days_of_old_versions(rules: Iterable[Mapping[str, Any]], prefix: str) -> int | None:
    """Return an upper bound: the days by which every old version below `prefix` expires. None: some stay for ever."""
    return min((days for days, of_all in version_lifetimes(rules, prefix) if days and of_all), default=None)


def removes_delete_markers(rules: Iterable[Mapping[str, Any]], prefix: str) -> bool:
    """Return whether S3 removes each delete marker below `prefix` once the versions behind it have expired."""
    expirations = (rule.get("Expiration") or {} for rule in rules if _covers(rule, prefix))
    # A rule that expires objects by days also removes such markers.
    return any(expiration.get("ExpiredObjectDeleteMarker") or "Days" in expiration for expiration in expirations)


def _covers(rule: Mapping[str, Any], prefix: str) -> bool:
    """Return whether the rule applies to every object below the prefix: no filter by tag or size narrows it."""
    # `Filter` has either one condition, or several under `And`. Each condition other than `Prefix` is a tag or a size.
    conditions = rule.get("Filter") or {}
    is_narrowed = any(value for name, value in (conditions.get("And") or conditions).items() if name != "Prefix")
    return rule.get("Status") == "Enabled" and prefix.startswith(_prefix_of(rule)) and not is_narrowed


def _may_match(rule: Mapping[str, Any], prefix: str) -> bool:
    """Return whether the rule could apply to any object below the prefix."""
    rule_prefix = _prefix_of(rule)
    return rule.get("Status") == "Enabled" and (rule_prefix.startswith(prefix) or prefix.startswith(rule_prefix))


def _prefix_of(rule: Mapping[str, Any]) -> str:
    """Return the prefix from `Filter`, `Filter.And` or the legacy field. Empty means the whole bucket."""
    conditions = rule.get("Filter") or {}
    combined = conditions.get("And") or {}
    return str(conditions.get("Prefix") or combined.get("Prefix") or rule.get("Prefix") or "")


def _tags_of(rule: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the tags that an object needs for the rule to apply, from `Filter.Tag` or `Filter.And`, as KEY=VALUE."""
    conditions = rule.get("Filter") or {}
    combined = conditions.get("And") or {}
    tags = (conditions.get("Tag") or {}, *(combined.get("Tags") or ()))
    # A tag without a key filters nothing: another store than S3 may describe an unset filter so.
    return tuple(f"{tag['Key']}={tag.get('Value', '')}" for tag in tags if tag.get("Key"))


def _effect_on_current(rule: Mapping[str, Any]) -> RuleEffect | None:
    expiration = rule.get("Expiration") or {}
    if "Days" in expiration or "Date" in expiration:
        return RuleEffect.DELETES
    return RuleEffect.ARCHIVES if _archives(rule.get("Transitions", ())) else None


def _effect_on_noncurrent(rule: Mapping[str, Any]) -> RuleEffect | None:
    if _archives(rule.get("NoncurrentVersionTransitions", ())):
        return RuleEffect.ARCHIVES
    return RuleEffect.DELETES if rule.get("NoncurrentVersionExpiration") else None


def _archives(transitions: Iterable[Mapping[str, Any]]) -> bool:
    return any(transition.get("StorageClass") in ARCHIVE_CLASSES for transition in transitions)
