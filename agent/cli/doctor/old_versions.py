"""Checks that a versioned bucket expires what the agents delete: the old versions, and their delete markers."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from agent.aws.bucket_lifecycle import days_of_old_versions, removes_delete_markers, version_lifetimes
from agent.aws.objects import Objects
from agent.bucket.chunk_store import LOG
from agent.bucket.snapshot_listing import SNAPSHOTS
from agent.cli.doctor.bucket import BucketFacts
from agent.cli.doctor.finding import Finding, ok, unknown, warning
from agent.cli.doctor.known import known
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.known import Unknown, UnknownReason, known_or

CHECK = "bucket-old-versions"
BILLED = "a deleted backup that no rule matches is billed for ever"
SLOW = "delete markers pile up, until the listings of expiry and `snapshot list` time out"

ADVISED_DAYS = {SNAPSHOTS: 14, LOG: 3}
"""As in the Terraform module."""


@dataclass(frozen=True, slots=True)
class VersionFacts:
    """What becomes of a backup that the agents delete."""

    bucket: str
    root: str
    rules: Sequence[Mapping[str, Any]] | Unknown
    versioning: str | Unknown  # as in `BucketFacts`
    lock_days: int | None = None
    """Of the newest snapshot. None means unknown: S3 answers alike without a lock and without the right to see it."""

    def days_billed(self, folder: str) -> int | Unknown | None:
        """Return for how long a deleted object of this folder is billed, at least. None: for ever."""
        if isinstance(self.versioning, Unknown):
            return self.versioning
        if self.versioning != "Enabled":
            return 0
        if isinstance(self.rules, Unknown):
            return self.rules
        days = days_of_old_versions(self.rules, self.root + folder)
        return days and max(days, self.lock_days or 0)


# ---- reading ---------------------------------------------------------------------------------------------------------


def read(objects: Objects, bucket: BucketFacts, snapshots: Sequence[ListedSnapshot] | Unknown) -> VersionFacts:
    """The instance role may not read the bucket's versioning, but S3 names the version of an object that it reads."""
    sound = (snapshot for snapshot in known_or(snapshots, ()) if snapshot.sound and not snapshot.manifest_archived)
    newest = min(sound, key=lambda each: each.age_seconds, default=None)
    answer = None if newest is None else known_or(known(lambda: objects.get(newest.name.manifest_key)), None)
    versioning = bucket.versioning
    lock_days = None
    if answer is not None:
        if isinstance(versioning, Unknown) and answer.get("VersionId") != "null":  # suspended, or enabled later
            versioning = "Enabled" if answer.get("VersionId") else ""
        if "ObjectLockRetainUntilDate" in answer:  # only with s3:GetObjectRetention
            lock_days = round((answer["ObjectLockRetainUntilDate"] - answer["LastModified"]) / timedelta(days=1))

    return VersionFacts(bucket.bucket, bucket.root, bucket.lifecycle, versioning, lock_days)


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(facts: VersionFacts, *, has_archive: bool) -> Iterator[Finding]:
    """A bucket whose versioning is suspended keeps its old versions, and still gets delete markers."""
    folders = (SNAPSHOTS, LOG) if has_archive else (SNAPSHOTS,)
    rules = facts.rules
    if_versioned = f"in a versioned bucket, {BILLED}"
    if facts.versioning == "":
        yield ok(CHECK, f"{facts.bucket} keeps no old versions")
    elif isinstance(rules, Unknown):
        yield unknown(CHECK, rules, if_versioned, "allow the statement ReadLifecycleRules of `iam-policy`")
    elif not (missing := [rule for folder in folders if (rule := _missing_rule(rules, facts.root, folder))]):
        days = (f"{folder} after {days_of_old_versions(rules, facts.root + folder)} d" for folder in folders)
        yield ok(CHECK, f"old versions and delete markers expire: {', '.join(days)}")
    elif isinstance(facts.versioning, Unknown):
        found = f"{_lacks(missing)}, and whether {facts.bucket} keeps versions is unknown"
        is_denied = facts.versioning.why is UnknownReason.DENIED
        fix = (
            "run doctor after the next snapshot, or with an operator's credentials" if is_denied else "run doctor again"
        )
        yield unknown(CHECK, found, if_versioned, fix)
    else:
        found = f"{facts.bucket} has versions, and {_lacks(missing)}"
        yield warning(CHECK, found, _impact(facts, missing), _fix(facts, missing))


def _missing_rule(rules: Sequence[Mapping[str, Any]], root: str, folder: str) -> dict[str, Any] | None:
    """Return a rule with only the missing actions: of two rules the shorter applies, and it must shorten nothing."""
    actions: dict[str, Any] = {}
    if days_of_old_versions(rules, root + folder) is None:
        chosen = [days for days, _ in version_lifetimes(rules, root + folder)]
        actions["NoncurrentVersionExpiration"] = {"NoncurrentDays": max([ADVISED_DAYS[folder], *chosen])}
    if not removes_delete_markers(rules, root + folder):
        actions["Expiration"] = {"ExpiredObjectDeleteMarker": True}
    return {"Status": "Enabled", "Filter": {"Prefix": root + folder}, **actions} if actions else None


def _lacks(missing: Sequence[Mapping[str, Any]]) -> str:
    words = {"NoncurrentVersionExpiration": "old versions", "Expiration": "delete markers"}
    parts = (
        f"{' and '.join(word for action, word in words.items() if action in each)} below {each['Filter']['Prefix']}"
        for each in missing
    )
    return f"no lifecycle rule expires all {', or '.join(parts)}"


def _impact(facts: VersionFacts, missing: Sequence[Mapping[str, Any]]) -> str:
    """The fix may be a command to paste, so its price is named here."""
    ages = [
        f"{end['NoncurrentDays']} d in {each['Filter']['Prefix'].removeprefix(facts.root)}"
        for each in missing
        if (end := each.get("NoncurrentVersionExpiration"))
    ]
    if not ages:
        return SLOW
    return (
        f"{BILLED}, and {SLOW}. The fix deletes old versions for good, and `--as-of` then reaches back at most "
        f"{' and '.join(ages)}: first restore what you need, or raise NoncurrentDays"
    )


def _fix(facts: VersionFacts, missing: Sequence[Mapping[str, Any]]) -> str:
    """The command replaces all rules of the bucket, so it is offered only if there are none."""
    if facts.rules:
        return f"add to the bucket's lifecycle rules, and keep those that it has: {_compact(missing)}"
    rules = shlex.quote(_compact({"Rules": missing}))
    return f"aws s3api put-bucket-lifecycle-configuration --bucket {facts.bucket} --lifecycle-configuration {rules}"


def _compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))
