"""Which lifecycle rules a running agent warns of, and which only `doctor` reports."""

from typing import Any

import pytest

from agent.aws.bucket_lifecycle import harmful_rules
from agent.aws.permissions import PERMISSIONS
from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.healing import findings, of_bucket_rules
from agent.model.aws.prerequisites import Prerequisites

Rule = dict[str, Any]

TAG = {"Key": "scratch", "Value": "true"}
BY_TAG: Rule = {"Filter": {"Tag": TAG}}
EXPIRE: Rule = {"Expiration": {"Days": 7}}
ARCHIVE: Rule = {"Transitions": [{"Days": 7, "StorageClass": "GLACIER"}]}
EXPIRE_OLD: Rule = {"NoncurrentVersionExpiration": {"NoncurrentDays": 90}}
ARCHIVE_OLD: Rule = {"NoncurrentVersionTransitions": [{"NoncurrentDays": 7, "StorageClass": "GLACIER"}]}

ONLY_FOR_DOCTOR = {
    "old versions expire": EXPIRE_OLD,
    "a tag": BY_TAG | EXPIRE,
    "a tag without a value": {"Filter": {"Tag": {"Key": "scratch"}}} | EXPIRE,
    "a tag and a prefix": {"Filter": {"And": {"Prefix": "etcd/", "Tags": [TAG]}}} | EXPIRE,
    "a tag and a size": {"Filter": {"And": {"ObjectSizeGreaterThan": 1, "Tags": [TAG]}}} | ARCHIVE,
    "a tag, for old versions": BY_TAG | ARCHIVE_OLD,
}
URGENT = {
    "all objects expire": EXPIRE,
    "all objects are archived": ARCHIVE,
    "a size": {"Filter": {"ObjectSizeGreaterThan": 1}} | EXPIRE,
    "a size and a prefix": {"Filter": {"And": {"Prefix": "etcd/", "ObjectSizeLessThan": 9999, "Tags": []}}} | EXPIRE,
    "an empty tag": {"Filter": {"Tag": {"Key": "", "Value": ""}}} | EXPIRE,
    "snapshots are archived": {"Filter": {"Prefix": "etcd/prod/snapshots/"}} | ARCHIVE,
    "the log expires": {"Filter": {"Prefix": "etcd/prod/log/"}} | EXPIRE,
    "current and old versions expire": EXPIRE | EXPIRE_OLD,
    "old versions are archived": ARCHIVE_OLD,
    "old versions are archived, and expire later": ARCHIVE_OLD | EXPIRE_OLD,
}


def judged(*names: str) -> BucketRules:
    rules = [{"ID": name, "Status": "Enabled", **(ONLY_FOR_DOCTOR | URGENT)[name]} for name in names]
    return harmful_rules(rules, "shared", "etcd/prod/")


@pytest.mark.parametrize("name", ONLY_FOR_DOCTOR)
def test_only_doctor_reports_these(name: str) -> None:
    rules = judged(name)
    assert findings(Prerequisites(rules=rules)) == ()
    assert name in next(of_bucket_rules(rules)).fact


@pytest.mark.parametrize("name", URGENT)
def test_an_agent_warns_of_these_also_behind_the_others(name: str) -> None:
    alone = findings(Prerequisites(rules=judged(name)))
    assert name in alone[0].fact
    assert findings(Prerequisites(rules=judged(*ONLY_FOR_DOCTOR, name))) == alone


def test_doctor_names_the_tag() -> None:
    assert str(judged("a tag").records).endswith("generations/ (only if other software tags them scratch=true)")


def test_no_policy_lets_an_agent_or_a_command_tag_an_object() -> None:
    """That is why a rule with a filter by tag can be left to `doctor`."""
    actions = {action for permission in PERMISSIONS for action in permission.actions}
    assert "s3:PutObject" in actions
    assert not actions & {"s3:PutObjectTagging", "s3:PutObjectVersionTagging"}
