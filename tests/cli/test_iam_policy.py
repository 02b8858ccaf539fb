"""`etcd-asg-agent iam-policy`: the statements for each setting, and the message about a denied call."""

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from agent.aws.errors import ApiCall, translate_error
from agent.aws.permissions import PERMISSIONS, Scope, permission_for, policy
from agent.aws.session import BULK, METHODS
from agent.cli.main import main

SCOPE = Scope("acme", "etcd/prod/", tags=(("etcd-cluster", "prod"),))
GIVEN = '[cluster]\nname = "prod"\n[storage]\nbucket = "acme"\nprefix = "etcd"\n'


def statements(scope: Scope) -> dict[str, Any]:
    return {each["Sid"]: each for each in policy(scope)["Statement"]}


Printed = Callable[..., dict[str, Any]]


@pytest.fixture
def printed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Printed:
    """`printed("--set", …)`: the statements by name."""
    config = tmp_path / "config.toml"
    config.write_text(GIVEN)

    def run(*more: str) -> dict[str, Any]:
        assert main(["iam-policy", "--config", str(config), *more]) == 0
        return {each["Sid"]: each for each in json.loads(capsys.readouterr().out)["Statement"]}

    return run


# ---- the table and the calls ----------------------------------------------------------------------------------------


def test_the_table_has_exactly_the_calls_that_are_made() -> None:
    made = {*METHODS, *BULK}
    allowed = {call.partition(":")[2] for need in PERMISSIONS for call in need.calls if not call.startswith("kms:")}
    assert allowed == made


def test_statement_names_are_unique() -> None:
    names = [each.sid for each in PERMISSIONS]
    assert len(set(names)) == len(names)
    assert all(each.isalnum() for each in names), "IAM allows no other characters"


@pytest.mark.parametrize(
    ("action", "key", "sid"),
    [
        ("s3:PutObject", "generations/000001.json", "WriteOnce"),
        ("s3:PutObject", "generations/000001/claims/i-0abc.json", "WriteOnce"),
        ("s3:PutObject", "probe.json", "WriteOnce"),
        ("s3:PutObject", "assembly/000001/i-0abc.json", "WriteReports"),
        ("s3:PutObject", "snapshots/000001/x.json", "WriteSnapshots"),
        ("s3:PutObject", "drills/x.json", "FileDrills"),
        ("s3:PutObject", "hold.json", "WriteHold"),
        ("s3:PutObject", "elsewhere.json", None),
        ("s3:PutObject", "probe.json.old", None),
        ("s3:DeleteObject", "generations/000001.json", None),
        ("s3:DeleteObject", "assembly/000001/i-0abc.json", None),
        ("s3:DeleteObject", "drills/x.json", None),
    ],
)
def test_the_statement_that_allows_a_write(action: str, key: str, sid: str | None) -> None:
    need = permission_for(action, key)
    assert (need and need.sid) == sid


# ---- what is printed ------------------------------------------------------------------------------------------------


def test_s3_access_is_limited_to_the_clusters_prefix() -> None:
    for each in statements(SCOPE).values():
        if each["Action"][0].startswith("s3:"):
            assert all(
                r == "arn:aws:s3:::acme" or r.startswith("arn:aws:s3:::acme/etcd/prod/") for r in each["Resource"]
            )
            assert "*" not in each["Action"][0]


def test_records_may_only_be_written_once() -> None:
    assert statements(SCOPE)["WriteOnce"] == {
        "Sid": "WriteOnce",
        "Effect": "Allow",
        "Action": ["s3:PutObject"],
        "Resource": ["arn:aws:s3:::acme/etcd/prod/generations/*", "arn:aws:s3:::acme/etcd/prod/probe.json"],
        "Condition": {"Null": {"s3:if-none-match": "false"}},
    }


def test_hooks_are_limited_to_tagged_or_named_groups() -> None:
    tagged = statements(SCOPE)["AnswerHooks"]
    assert tagged["Resource"] == ["arn:aws:autoscaling:*:*:autoScalingGroup:*:autoScalingGroupName/*"]
    assert tagged["Condition"] == {"StringEquals": {"aws:ResourceTag/etcd-cluster": "prod"}}
    named = statements(replace(SCOPE, tags=(), groups=("etcd-a", "etcd-b")))["AnswerHooks"]
    assert [each.rpartition("/")[2] for each in named["Resource"]] == ["etcd-a", "etcd-b"]
    assert "Condition" not in named


@pytest.mark.parametrize(
    ("scope", "tag", "value"),
    [
        (replace(SCOPE, tags=(("team", "db"),)), "team", "db"),
        (replace(SCOPE, tags=(), groups=("etcd-a", "etcd-b")), "aws:autoscaling:groupName", ["etcd-a", "etcd-b"]),
        (replace(SCOPE, tags=()), "etcd-cluster", "prod"),
    ],
    ids=["tags", "groups", "neither"],
)
def test_the_role_boots_only_the_clusters_instances(scope: Scope, tag: str, value: object) -> None:
    boot = statements(scope)["BootInstances"]
    assert boot["Action"] == ["ec2:RebootInstances", "ec2:StartInstances"]
    assert boot["Condition"] == {"StringEquals": {f"aws:ResourceTag/{tag}": value}}


@pytest.mark.parametrize(
    ("key", "resource", "alias"),
    [
        ("arn:aws:kms:eu-west-1:1:key/abc", "arn:aws:kms:eu-west-1:1:key/abc", None),
        ("abc", "arn:aws:kms:*:*:key/abc", None),
        ("alias/etcd", "arn:aws:kms:*:*:key/*", "alias/etcd"),
        ("arn:aws:kms:eu-west-1:1:alias/etcd", "arn:aws:kms:*:*:key/*", "alias/etcd"),
    ],
)
def test_a_key_is_used_through_s3_only(key: str, resource: str, alias: str | None) -> None:
    use = statements(replace(SCOPE, kms_key_id=key))["UseKey"]
    assert use["Resource"] == [resource]
    assert use["Condition"]["StringLike"] == {"kms:ViaService": "s3.*.amazonaws.com"}
    assert use["Condition"].get("ForAnyValue:StringEquals") == (alias and {"kms:ResourceAliases": alias})


def test_a_service_has_the_same_name_for_kms_in_china() -> None:
    use = statements(replace(SCOPE, kms_key_id="abc", partition="aws-cn"))["UseKey"]
    assert use["Condition"]["StringLike"] == {"kms:ViaService": "s3.*.amazonaws.com"}


def test_the_role_sends_metrics_only_to_the_agents_namespace(printed: Printed) -> None:
    alarm = printed()["RaiseAlarm"]
    assert alarm["Action"] == ["cloudwatch:PutMetricData"]
    assert alarm["Condition"] == {"StringEquals": {"cloudwatch:namespace": "etcd-asg-agent"}}


def test_a_disabled_feature_gets_no_statement(printed: Printed) -> None:
    assert "UseKey" not in printed()
    assert "UseKey" in printed("--set", "storage.kms_key_id=abc")
    assert "FileDrills" in printed()
    assert "FileDrills" not in printed("--set", "snapshots.drill_interval=0s")
    optional = {"ProtectVoters", "AskToBeReplaced", "PublishNames", "SeeTargets", "RegisterTargets"}
    assert not optional & set(printed())
    assert "ProtectVoters" in printed("--set", "autoscaling.protect_voters=true")
    assert "AskToBeReplaced" in printed("--set", "autoscaling.replace_unhealthy=true")
    names = printed("--set", "dns.zone_id=Z1", "--set", "dns.name=etcd.internal")["PublishNames"]
    assert names["Resource"] == ["arn:aws:route53:::hostedzone/Z1"]
    group = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/etcd/0123456789abcdef"
    targets = printed("--set", f"load_balancer.target_groups={group}")
    assert targets["RegisterTargets"]["Action"] == [
        "elasticloadbalancing:DeregisterTargets",
        "elasticloadbalancing:RegisterTargets",
    ]
    assert targets["RegisterTargets"]["Resource"] == [group]
    assert targets["SeeTargets"]["Resource"] == ["*"], "AWS offers no narrower resource"


def test_authorities_are_read_only_except_for_creating_the_first(printed: Printed) -> None:
    assert not {"ReadAuthority", "CreateAuthority", "UseAuthorityKey"} & set(printed())
    found = printed("--set", "tls.mode=ca", "--set", "tls.kms_key_id=abc")
    assert found["ReadAuthority"]["Action"] == ["ssm:GetParametersByPath"]
    path = "arn:aws:ssm:*:*:parameter/etcd-asg-agent/prod"
    assert found["ReadAuthority"]["Resource"] == [path, f"{path}/*"]
    assert found["CreateAuthority"]["Resource"] == [f"{path}/000001/authority"]
    assert found["CreateAuthority"]["Condition"] == {"StringNotEquals": {"ssm:Overwrite": "true"}}
    assert found["UseAuthorityKey"]["Action"] == ["kms:Decrypt", "kms:Encrypt", "kms:GenerateDataKey"], "either tier"
    assert found["UseAuthorityKey"]["Condition"] == {"StringLike": {"kms:ViaService": "ssm.*.amazonaws.com"}}
    assert "UseAuthorityKey" not in printed("--set", "tls.mode=ca")
    files = [f"--set=tls.{name}=/{name}.pem" for name in ("ca", "cert", "key", "peer_ca", "peer_cert", "peer_key")]
    assert "ReadAuthority" not in printed("--set", "tls.mode=files", *files)


def test_settings_and_flags_set_the_scope(printed: Printed) -> None:
    found = printed("--set", 'discovery.tags={ team = "db" }', "--partition", "aws-cn")
    assert found["ReadObjects"]["Resource"] == ["arn:aws-cn:s3:::acme/etcd/prod/*"]
    assert found["AnswerHooks"]["Condition"] == {"StringEquals": {"aws:ResourceTag/team": "db"}}
    named = printed("--set", 'discovery.tags={ team = "db" }', "--group", "etcd")["AnswerHooks"]
    assert "Condition" not in named, "a group that is named needs no tag"
    assert named["Resource"] == ["arn:aws:autoscaling:*:*:autoScalingGroup:*:autoScalingGroupName/etcd"]


def test_bad_settings_print_no_policy(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["iam-policy", "--config", "/nonexistent"]) == 2
    assert capsys.readouterr().out == ""


# ---- the line about a denied call -----------------------------------------------------------------------------------


RESTORE_TESTS = "arn:aws:s3:::acme/etcd/prod/drills/*"
PUT = ApiCall("s3", "PutObject", "s3://acme/etcd/prod/drills/x", RESTORE_TESTS, "drills/x")
GET = ApiCall("s3", "GetObject", "s3://acme/etcd/prod/x", "arn:aws:s3:::acme/etcd/prod/*", "x")
SSM = ApiCall("ssm", "GetParametersByPath", "/etcd-asg-agent/prod", "arn:aws:ssm:*:*:parameter/etcd-asg-agent/prod")
NOT_AUTHORIZED = "User: arn:aws:sts::1:assumed-role/etcd/i-0abc is not authorized to perform:"
DENIALS = {
    "the call's own action": (
        PUT,
        "Access Denied",
        f'{{"Sid":"FileDrills","Effect":"Allow","Action":"s3:PutObject","Resource":"{RESTORE_TESTS}"}}',
    ),
    "a missing object needs the listing": (
        GET,
        f'{NOT_AUTHORIZED} s3:ListBucket on resource: "arn:aws:s3:::acme" because no identity-based policy allows it',
        '{"Sid":"ListObjects","Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::acme"}',
    ),
    "the bucket's KMS key": (
        PUT,
        f"{NOT_AUTHORIZED} kms:GenerateDataKey on this resource because no policy allows it",
        '{"Sid":"UseKey","Effect":"Allow","Action":"kms:GenerateDataKey","Resource":"*"}',
    ),
    "the parameters' KMS key": (
        SSM,
        f"{NOT_AUTHORIZED} kms:Decrypt on resource: arn:aws:kms:eu-west-1:1:key/a because no",
        '{"Sid":"UseAuthorityKey","Effect":"Allow","Action":"kms:Decrypt"',
    ),
    "the parameters": (SSM, "no", '{"Sid":"ReadAuthority"'),
    "a call that no statement allows": (
        ApiCall("s3", "DeleteBucket"),
        "Access Denied",
        '{"Effect":"Allow","Action":"s3:DeleteBucket","Resource":"*"}',
    ),
}


@pytest.mark.parametrize(("call", "message", "statement"), DENIALS.values(), ids=DENIALS)
def test_a_denied_call_names_the_missing_statement(call: ApiCall, message: str, statement: str) -> None:
    answer: Any = {"Error": {"Code": "AccessDenied", "Message": message}, "ResponseMetadata": {"HTTPStatusCode": 403}}
    text = str(translate_error(ClientError(answer, call.operation), call))
    assert statement in text
    assert "\n" not in text
