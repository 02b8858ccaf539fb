"""The printed policies against AWS's reference. tests/delivery/test_terraform_iam.py has the modules' own."""

import json
from dataclasses import replace

import pytest

from agent.aws.permissions import TABLE, Feature, Holder, Scope, policy, statement
from agent.model.aws.ebs import Owner
from tests.kit.aws.iam_reference import mismatches
from tests.kit.manual.pages import tokens

pytestmark = pytest.mark.tier("release")

KEYS = ("kms_key_id", "parameters_key_id", "volumes_key_id")
BY_TAGS = Scope(
    "acme",
    "etcd/prod/",
    tags=(("etcd-cluster", "prod"),),
    protects=True,
    zone_id="Z0",
    parameters="/etcd-asg-agent/prod",
    target_groups=("arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/prod/0a",),
    volumes=Owner("prod", "acme/etcd"),
    region="eu-west-1",
    user_data_region="eu-west-1",
    bucket_owner="123456789012",
    **dict.fromkeys(KEYS, "arn:aws:kms:eu-west-1:123456789012:key/0a"),
)
BY_NAMES = replace(BY_TAGS, tags=(), groups=("prod",), region="*", **dict.fromkeys(KEYS, "alias/prod"))


@pytest.mark.parametrize("scope", [BY_TAGS, BY_NAMES], ids=["tags", "names"])
def test_aws_lists_every_action_resource_and_condition_key(scope: Scope) -> None:
    assert all(map(scope.has, Feature))
    assert mismatches({"Statement": [statement(each, scope) for each in TABLE]}) == []
    assert [each for holder in Holder for each in mismatches(policy(scope, holder))] == []


def test_aws_lists_those_of_the_manual_too() -> None:
    """A block has a whole policy, or one statement."""
    texts = [each.content for _, each in tokens() if each.info == "json" and '"Effect"' in each.content]
    blocks = [json.loads(each.replace("KEY_ARN", BY_TAGS.kms_key_id)) for each in texts]
    found = [each for block in blocks for each in block.get("Statement", [block])]
    assert found
    assert mismatches({"Statement": found}) == []


@pytest.mark.parametrize(
    ("mistake", "said"),
    [
        ({"Action": "s3:HeadObject"}, "there is no action"),
        ({"Action": "s3:ListBucket"}, "takes none of the resources"),
        ({"Resource": ["arn:aws:s3:::acme", "arn:aws:s3:::acme/*"]}, "no action takes"),
        ({"Condition": {"StringLike": {"s3:prefix": "etcd/*"}}}, "has no condition key s3:prefix"),
        ({"Condition": {"StringLike": {"aws:userid": "${ec2:InstanceID}"}}}, "has no condition key ec2:InstanceID"),
    ],
)
def test_the_comparison_finds_each_kind_of_mistake(mistake: dict[str, object], said: str) -> None:
    valid = {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::acme/*"}
    assert mismatches({"Statement": [valid]}) == []
    assert said in mismatches({"Statement": [valid | mistake]})[0]
