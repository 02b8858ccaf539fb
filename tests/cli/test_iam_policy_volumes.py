"""What the printed policy allows with kept volumes, as the lab evaluates IAM."""

from dataclasses import replace

import pytest

from agent.aws.permissions import Scope, policy
from agent.model.aws.ebs import CLUSTER_TAG, RETIRED_TAG, Owner
from lab.aws.iam.policies import Request, allowed
from tools import render_policy

OWNER, OTHER = Owner("prod", "acme/etcd"), Owner("prod", "acme")
PLAIN = Scope("acme", "etcd/prod/")
KEPT = replace(PLAIN, volumes=OWNER)
VOLUME, INSTANCE = "arn:aws:ec2:eu-west-1:1:volume/vol-1", "arn:aws:ec2:eu-west-1:1:instance/i-1"
KEY = "arn:aws:kms:eu-west-1:1:key/abc"

Context = dict[str, list[str]]


def tags(kind: str, owner: Owner = OWNER) -> Context:
    return {f"aws:{kind}/{key}": [value] for key, value in owner.tags.items()}


OURS = tags("resourcetag")
NEW = {**tags("requesttag"), "aws:tagkeys": list(OWNER.tags), "ec2:encrypted": ["true"]}
ONCE = {"s3:if-none-match": ["*"]}


def allows(action: str, resource: str, context: Context, scope: Scope = KEPT) -> bool:
    return allowed(Request(action, resource, {"aws:userid": ["AROA1:i-1"], **context}), policy(scope)["Statement"])


@pytest.mark.parametrize("action", ["ec2:AttachVolume", "ec2:DetachVolume"])
def test_only_the_clusters_volumes_on_the_callers_instance(action: str) -> None:
    assert allows(action, VOLUME, OURS)
    assert allows(action, INSTANCE, {"ec2:instanceid": ["i-1"]})
    assert not allows(action, VOLUME, tags("resourcetag", OTHER))
    assert not allows(action, VOLUME, {})
    assert not allows(action, INSTANCE.replace("i-1", "i-2"), {"ec2:instanceid": ["i-2"], **OURS})


def test_only_encrypted_and_tagged_volumes_are_created_and_none_is_deleted() -> None:
    assert allows("ec2:CreateVolume", VOLUME, NEW)
    assert not allows("ec2:CreateVolume", VOLUME, {**NEW, "ec2:encrypted": ["false"]})
    assert not allows("ec2:CreateVolume", VOLUME, {**NEW, **tags("requesttag", OTHER)})
    assert not allows("ec2:CreateVolume", VOLUME, {"aws:tagkeys": ["team"], "ec2:encrypted": ["true"]})
    assert not allows("ec2:CreateVolume", "arn:aws:ec2:eu-west-1::snapshot/snap-1", NEW)
    assert not allows("ec2:DeleteVolume", VOLUME, OURS)


def test_an_existing_volume_gets_or_loses_only_the_retired_one_of_the_agents_tags() -> None:
    assert allows("ec2:CreateTags", VOLUME, {**NEW, "ec2:createaction": ["CreateVolume"]})
    for action in ("ec2:CreateTags", "ec2:DeleteTags"):
        assert allows(action, VOLUME, {**OURS, "aws:tagkeys": [RETIRED_TAG]})
        assert not allows(action, VOLUME, {"aws:tagkeys": [RETIRED_TAG]})
        assert not allows(action, VOLUME, {**OURS, "aws:tagkeys": [RETIRED_TAG, CLUSTER_TAG]})
        assert not allows(action, VOLUME, NEW)
    assert not allows("ec2:DeleteTags", VOLUME, OURS)


def test_only_the_clusters_volumes_get_the_users_tags() -> None:
    team = {"aws:tagkeys": ["team"]}
    assert allows("ec2:CreateVolume", VOLUME, {**NEW, "aws:tagkeys": [*OWNER.tags, "team"]})
    assert allows("ec2:CreateTags", VOLUME, {**OURS, **team})
    assert not allows("ec2:CreateTags", VOLUME, team)
    assert not allows("ec2:CreateTags", VOLUME, {**tags("resourcetag", OTHER), **team})
    assert not allows("ec2:CreateTags", VOLUME, {**OURS, "aws:tagkeys": ["team", CLUSTER_TAG]})
    assert not allows("ec2:DeleteTags", VOLUME, {**OURS, **team})


def test_only_ec2_uses_the_key() -> None:
    scope, via = replace(KEPT, volumes_key_id=KEY), {"kms:viaservice": ["ec2.eu-west-1.amazonaws.com"]}
    assert allows("kms:Decrypt", KEY, via, scope)
    assert allows("kms:CreateGrant", KEY, {**via, "kms:grantisforawsresource": ["true"]}, scope)
    assert not allows("kms:CreateGrant", KEY, via, scope)
    assert not allows("kms:Decrypt", KEY, {}, scope)
    assert policy(replace(PLAIN, volumes_key_id=KEY)) == policy(PLAIN)


def test_the_ledger_needs_no_further_right_in_the_bucket() -> None:
    added = [each for each in policy(KEPT)["Statement"] if each not in policy(PLAIN)["Statement"]]
    assert not any(action.startswith("s3:") for each in added for action in each["Action"])
    entry = "arn:aws:s3:::acme/etcd/prod/generations/volumes/vol-1/000001.json"
    assert allows("s3:PutObject", entry, ONCE)
    assert not allows("s3:PutObject", entry, {})


def test_an_instance_may_make_way_for_a_volume() -> None:
    group = "arn:aws:autoscaling:eu-west-1:1:autoScalingGroup:1:autoScalingGroupName/etcd"
    assert allows("autoscaling:SetInstanceHealth", group, {})
    assert not allows("autoscaling:SetInstanceHealth", group, {}, PLAIN)


def test_the_terraform_template_is_current() -> None:
    assert render_policy.VOLUMES.read_text(encoding="utf-8") == render_policy.rendered_for_kept_volumes()
