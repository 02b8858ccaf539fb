"""Checks that a versioned bucket expires what the agents delete: the old versions, and their delete markers.

In such a bucket, a deletion only adds a delete marker. The data stays as an old version, and is billed, until a
lifecycle rule expires it. If such a rule is missing, the finding has one that can be pasted.

A `folder` is one of the two below the cluster's prefix in which backups expire: `SNAPSHOTS`, or `LOG` for the log
archive. `costs.py` uses the same facts to estimate what the old versions cost.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from agent.aws.bucket_lifecycle import days_of_old_versions, removes_delete_markers, version_lifetimes
from agent.aws.objects import Objects
from agent.bucket.chunk_store import LOG
from agent.bucket.snapshot_listing import SNAPSHOTS
from agent.cli.doctor.bucket import ALLOW_THE_RULES, BucketFacts
from agent.cli.doctor.remedies import remedy_for
from agent.cli.shared.finding import Finding, ok, unknown, warning
from agent.cli.shared.known import known
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.commands import command_line
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.units import all_of

CHECK = "bucket-old-versions"
BILLED = "a deleted backup that no rule matches is billed for ever"
SLOW = "delete markers pile up, until the listings of expiry and `snapshot list` time out"

ADVISED_DAYS = {SNAPSHOTS: 14, LOG: 3}
"""After how many days the advised rule expires old versions, by folder. The Terraform module uses the same."""


@dataclass(frozen=True, slots=True)
class VersionFacts:
    """What becomes of a backup that the agents delete."""

    bucket: str
    root: str  # the prefix of the cluster's objects
    rules: Sequence[Mapping[str, Any]] | Unknown  # the lifecycle rules, as S3 gives them
    versioning: str | Unknown  # "Enabled", "Suspended", or "" if it was never enabled
    lock_days: int | None = None
    """The length of the newest snapshot's Object Lock. None: it has none, or these credentials may not see it."""

    def days_billed(self, folder: str) -> int | Unknown | None:
        """Return for at least how many days a deleted object of this folder is billed. None means for ever."""
        if isinstance(self.versioning, Unknown):
            return self.versioning
        # Unless versioning is enabled, a new object has no version ID, and deleting it frees its data at once.
        if self.versioning != "Enabled":
            return 0
        if isinstance(self.rules, Unknown):
            return self.rules

        # No lifecycle rule can expire a version before its Object Lock ends.
        days = days_of_old_versions(self.rules, self.root + folder)
        return None if days is None else max(days, self.lock_days or 0)


# ---- reading ---------------------------------------------------------------------------------------------------------


def read(objects: Objects, bucket: BucketFacts, snapshots: Sequence[ListedSnapshot] | Unknown) -> VersionFacts:
    """Return the bucket's facts, completed by what S3 says when it serves the newest snapshot's manifest.

    Only the metadata of that answer is used: it shows an Object Lock, and whether the bucket has versions. If the read
    fails, the facts stay as `bucket` has them.
    """
    # A manifest in an archive storage class cannot be read at once, so take the newest valid snapshot with another.
    valid = (snapshot for snapshot in known_or(snapshots, ()) if snapshot.sound and not snapshot.manifest_archived)
    newest = min(valid, key=lambda snapshot: snapshot.age_seconds, default=None)
    answer = None if newest is None else known_or(known(lambda: objects.get(newest.name.manifest_key)), None)

    versioning = bucket.versioning
    lock_days = None
    if answer is not None:
        # The instance role may not read the bucket's versioning, but the answer's VersionId shows it. With an ID,
        # versioning is enabled. Without one, it never was. The ID "null" leaves it unknown: versioning may be
        # suspended, or may have been enabled after that write.
        if isinstance(versioning, Unknown) and answer.get("VersionId") != "null":
            versioning = "Enabled" if answer.get("VersionId") else ""
        if "ObjectLockRetainUntilDate" in answer:  # only with s3:GetObjectRetention
            lock_days = round((answer["ObjectLockRetainUntilDate"] - answer["LastModified"]) / timedelta(days=1))

    return VersionFacts(bucket.bucket, bucket.root, bucket.lifecycle, versioning, lock_days)


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(facts: VersionFacts, *, has_archive: bool) -> Iterator[Finding]:
    """Yield one finding on whether lifecycle rules expire the old versions and delete markers of the backups.

    `has_archive` is whether the log archive is on. If not, its folder needs no rule.
    """
    folders = (SNAPSHOTS, LOG) if has_archive else (SNAPSHOTS,)
    rules = facts.rules
    if_versioned = f"in a versioned bucket, {BILLED}"

    # Only a bucket that never had versioning needs no rule. A suspended one keeps its old versions, and gets markers.
    if facts.versioning == "":
        yield ok(CHECK, f"{facts.bucket} keeps no old versions")
        return
    if isinstance(rules, Unknown):
        yield unknown(CHECK, rules, if_versioned, remedy_for(rules, "s3", if_denied=ALLOW_THE_RULES))
        return

    # `missing` has the rules to add, in S3's format. With none missing, it does not matter whether versioning is known.
    missing = [rule for folder in folders if (rule := _missing_rule(rules, facts.root, folder))]
    if not missing:
        days = (f"{folder} after {days_of_old_versions(rules, facts.root + folder)} d" for folder in folders)
        yield ok(CHECK, f"old versions and delete markers expire: {', '.join(days)}")
    elif isinstance(facts.versioning, Unknown):
        found = f"{_lacks(missing)}, and whether {facts.bucket} keeps versions is unknown"
        # If the role may not read the versioning, `read` can still learn it from the manifest of a new snapshot.
        fix = "run doctor after the next snapshot, or with an operator's credentials"
        if facts.versioning.why is not UnknownReason.DENIED:
            fix = remedy_for(facts.versioning, "s3")
        yield unknown(CHECK, found, if_versioned, fix)
    else:
        found = f"{facts.bucket} has versions, and {_lacks(missing)}"
        yield warning(CHECK, found, _impact(facts, missing), _fix(facts, missing))


def _missing_rule(rules: Sequence[Mapping[str, Any]], root: str, folder: str) -> dict[str, Any] | None:
    """Return the lifecycle rule to add for this folder, with only the actions that are missing. None: nothing is."""
    actions: dict[str, Any] = {}
    if days_of_old_versions(rules, root + folder) is None:
        # A rule may exist that expires only some of the versions, say after 90 days. Of two rules S3 applies the
        # shorter, so the new rule must take those 90 days. Otherwise it would delete what the operator meant to keep.
        existing_days = [days for days, _ in version_lifetimes(rules, root + folder)]
        actions["NoncurrentVersionExpiration"] = {"NoncurrentDays": max([ADVISED_DAYS[folder], *existing_days])}
    if not removes_delete_markers(rules, root + folder):
        actions["Expiration"] = {"ExpiredObjectDeleteMarker": True}
    return {"Status": "Enabled", "Filter": {"Prefix": root + folder}, **actions} if actions else None


def _lacks(missing: Sequence[Mapping[str, Any]]) -> str:
    """Return the clause that says what does not expire, given the `missing` rules."""
    words = {"NoncurrentVersionExpiration": "old versions", "Expiration": "delete markers"}
    parts = (
        f"{all_of(word for action, word in words.items() if action in rule)} below {rule['Filter']['Prefix']}"
        for rule in missing
    )
    return f"no lifecycle rule expires all {', or '.join(parts)}"


def _impact(facts: VersionFacts, missing: Sequence[Mapping[str, Any]]) -> str:
    """Return the consequence. It also says what the fix deletes, because the fix may be a command to paste."""
    ages = [
        f"{expiry['NoncurrentDays']} d in {rule['Filter']['Prefix'].removeprefix(facts.root)}"
        for rule in missing
        if (expiry := rule.get("NoncurrentVersionExpiration"))
    ]
    if not ages:
        return SLOW
    return (
        f"{BILLED}, and {SLOW}. The fix deletes old versions for good, and `--as-of` then reaches back at most "
        f"{all_of(ages)}: first restore what you need, or raise NoncurrentDays"
    )


def _fix(facts: VersionFacts, missing: Sequence[Mapping[str, Any]]) -> str:
    """Return the fix. S3's command replaces all rules of the bucket, so it is offered only if there are none.

    `facts.rules` is not Unknown here, because `check` has returned early in that case.
    """
    if facts.rules:
        return f"add to the bucket's lifecycle rules, and keep those that it has: {_compact(missing)}"
    options = ("--bucket", facts.bucket, "--lifecycle-configuration", _compact({"Rules": missing}))
    return command_line("aws", "s3api", "put-bucket-lifecycle-configuration", *options)


def _compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))
