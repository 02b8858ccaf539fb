"""The doctor's check that old versions and delete markers expire, and how it learns of versions and locks."""

import json
import re
import shlex
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from agent.aws.bucket_lifecycle import harmful_rules
from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.cli.doctor import bucket
from agent.cli.doctor.old_versions import VersionFacts, check, read
from agent.model.aws.bucket_rules import BucketRules
from agent.model.known import Unknown, UnknownReason
from tests.kit.aws.moto_server import PATIENT, REGION, Gateway, client, s3_error
from tests.kit.examples.cluster import a_snapshot
from tests.kit.finding_levels import OK, UNKNOWN, WARNING, says

DENIED = Unknown(UnknownReason.DENIED, "was denied")
ROOT = "etcd/prod/"


def rule(folder: str, days: int = 30, **changes: object) -> dict[str, object]:
    actions = {
        "NoncurrentVersionExpiration": {"NoncurrentDays": days},
        "Expiration": {"ExpiredObjectDeleteMarker": True},
    }
    return {"Status": "Enabled", "Filter": {"Prefix": ROOT + folder}, **actions, **changes}


def with_log_rule(**changes: object) -> VersionFacts:
    return VersionFacts("acme", ROOT, [rule("snapshots/"), rule("log/", **changes)], "Enabled")


TIDY, BARE = with_log_rule(), VersionFacts("acme", ROOT, [], "Enabled")
BOTH = "old versions and delete markers below etcd/prod/log/"
LACKING = [
    (BARE, "old versions and delete markers below etcd/prod/snapshots/"),
    (replace(BARE, versioning="Suspended"), BOTH),
    (with_log_rule(Status="Disabled"), BOTH),
    (with_log_rule(Filter={"Prefix": f"{ROOT}log/000001/"}), BOTH),
    (with_log_rule(Filter={"And": {"Prefix": f"{ROOT}log/", "ObjectSizeGreaterThan": 1000}}), BOTH),
    (with_log_rule(Filter={"Tag": {"Key": "a", "Value": "b"}}), BOTH),
    (with_log_rule(Expiration={"ExpiredObjectDeleteMarker": False}), "all delete markers below etcd/prod/log/"),
    (with_log_rule(NoncurrentVersionExpiration={"NoncurrentDays": 3, "NewerNoncurrentVersions": 1}), "versions below"),
]


@pytest.mark.parametrize(("facts", "words"), LACKING)
def test_the_printed_rules_end_the_warning_and_harm_nothing(facts: VersionFacts, words: str) -> None:
    (found,) = check(facts, has_archive=True)
    says([found], WARNING, words)
    assert found.fix.startswith("aws ") is (not facts.rules), "that command would delete the other rules"
    added = json.loads(found.fix.partition(": ")[2]) if facts.rules else json.loads(shlex.split(found.fix)[-1])["Rules"]
    fixed = replace(facts, rules=[*facts.rules, *added])
    says(check(fixed, has_archive=True), OK)
    assert harmful_rules(added, facts.bucket, ROOT) == BucketRules()
    for folder in ("snapshots/", "log/"):
        assert facts.days_billed(folder) in (None, fixed.days_billed(folder))


@pytest.mark.parametrize(
    ("facts", "level", "words"),
    [
        (TIDY, OK, "snapshots/ after 30 d, log/ after 30 d"),
        (replace(TIDY, rules=[*TIDY.rules, rule("lo", 2)]), OK, "log/ after 2 d"),
        (with_log_rule(Filter=None, Prefix=f"{ROOT}log"), OK, "expire"),
        (replace(TIDY, versioning=DENIED), OK, "expire"),
        (replace(BARE, versioning=""), OK, "keeps no old versions"),
        (replace(BARE, versioning=DENIED), UNKNOWN, "whether acme keeps versions is unknown"),
        (replace(BARE, rules=DENIED), UNKNOWN, "ReadLifecycleRules"),
    ],
)
def test_what_is_no_warning(facts, level, words) -> None:
    says(check(facts, has_archive=True), level, words)


@pytest.mark.parametrize(
    ("rules", "days"),
    [
        ([], [14, 3]),
        ([rule("", 365, Filter={"ObjectSizeGreaterThan": 1000}), rule("log/000001/", 7)], [365, 365]),
        ([rule("snapshots/000001/", 2), rule("log/000001/", 7), rule("assembly/", 99)], [14, 7]),
        ([rule("", 365, Status="Disabled")], [14, 3]),
    ],
)
def test_the_advice_shortens_no_rule_and_says_what_it_deletes(rules, days) -> None:
    (found,) = check(replace(BARE, rules=rules), has_archive=True)
    assert [int(each) for each in re.findall(r'"NoncurrentDays":(\d+)', found.fix)] == days
    reach = f"`--as-of` then reaches back at most {days[0]} d in snapshots/ and {days[1]} d in log/"
    assert f"deletes old versions for good, and {reach}" in found.consequence


def test_without_the_archive_its_folder_needs_no_rule() -> None:
    says(check(with_log_rule(Status="Disabled"), has_archive=False), OK)


@pytest.mark.tier("push")
def test_the_newest_snapshot_shows_versions_and_its_lock_to_a_role_that_may_not_ask(gateway: Gateway) -> None:
    s3, name, snapshots = client("s3"), uuid4().hex, [a_snapshot()]
    s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": REGION})
    objects, key = Objects(Aws(REGION, PATIENT, PATIENT), name, "etcd", "prod"), snapshots[0].name.manifest_key
    gateway.clear()
    gateway.spoil("versioning", 403, s3_error("AccessDenied"))
    facts = bucket.read(objects)
    gateway.clear()
    assert isinstance(facts.versioning, Unknown)
    assert read(objects, facts, []).versioning == read(objects, facts, snapshots).versioning == facts.versioning

    objects.put(key, "{}", once=False)
    assert read(objects, facts, snapshots).versioning == ""
    gateway.spoil("json", 200, b"{}", headers={"x-amz-version-id": "null"})
    assert read(objects, facts, snapshots).versioning == facts.versioning
    gateway.clear()

    s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    objects.put(key, "{}", once=False)
    assert read(objects, facts, snapshots) == VersionFacts(name, ROOT, [], "Enabled", lock_days=None)

    name = uuid4().hex
    s3.create_bucket(
        Bucket=name, CreateBucketConfiguration={"LocationConstraint": REGION}, ObjectLockEnabledForBucket=True
    )
    until = datetime.now(UTC) + timedelta(days=40)
    s3.put_object(Bucket=name, Key=ROOT + key, ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=until)
    locked = Objects(objects.aws, name, "etcd", "prod")
    assert read(locked, facts, snapshots).lock_days == 40
    gateway.spoil("json", 403, s3_error("AccessDenied"))
    assert read(locked, facts, snapshots).lock_days is None
    gateway.clear()
