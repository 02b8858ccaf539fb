"""The Terraform example, executed: init, validate, test, and against the emulated AWS plan, apply, again, destroy.

The agents of the instances that it launches, with the bucket, tags, role and user data that it made, form the cluster.

The provider is taken from TERRAFORM_MIRROR (a filesystem mirror), from what `make terraform` fetched, or from wherever
Terraform finds it by itself.
"""

import json
from collections.abc import Iterator, Mapping
from operator import itemgetter
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from agent.cli.main import main
from agent.model.aws.alarm import DIMENSION, NAMESPACE, Metric
from lab.aws.ec2.user_data import settings_in
from lab.client import Lab
from lab.spec import REGION, LabSpec
from tests.delivery.account import strict_account
from tests.kit.alarm_rules import MODULE
from tests.kit.lab.harness import running_lab, wait_until, wait_whole
from tests.kit.lab.instance_role import denials
from tests.kit.lab.recovery import end_hooks_of_the_terminated
from tests.kit.terraform import Terraform, TerraformFailed, example_in, network_of
from tools.aws_check import prices

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(900)]

NAME = "prod"

MOTO_SAYS_OTHERWISE = {
    ("aws_autoscaling_group", "instance_maintenance_policy"): "it keeps none",
    ("aws_autoscaling_group", "capacity_reservation_specification"): "it answers one that was not set",
    ("aws_autoscaling_lifecycle_hook", "notification_target_arn"): "it makes one up",
    ("aws_autoscaling_lifecycle_hook", "role_arn"): "it makes one up",
    ("aws_vpc_security_group_ingress_rule", "referenced_security_group_id"): "it answers the account in front",
    ("aws_vpc_security_group_egress_rule", "referenced_security_group_id"): "it answers the account in front",
    ("aws_vpc_security_group_ingress_rule", "description"): "it forgets that of a rule about a group",
    ("aws_vpc_security_group_egress_rule", "description"): "it forgets that of a rule about a group",
}
"""Where a second plan is not empty, and would be on AWS: a kind of resource, and what differs."""


@pytest.fixture(scope="module")
def terraform(tmp_path_factory: pytest.TempPathFactory) -> Terraform:
    return example_in(tmp_path_factory.mktemp("terraform"))


def test_it_is_formatted_valid_and_passes_its_own_tests(tmp_path: Path) -> None:
    terraform = example_in(tmp_path)  # in the shared copy, `terraform test` would read the variables of `applied`
    terraform("fmt", "-check", "-recursive")
    terraform("validate", "-no-color")
    said = terraform("test", "-no-color")
    assert "0 failed" in said


def test_the_key_to_the_snapshots_stays_as_long_as_their_bucket(terraform: Terraform) -> None:
    """What a bucket depends on is destroyed after it, and not at all where the bucket cannot be."""
    assert '"module.etcd.aws_s3_bucket.this" -> "module.etcd.aws_kms_key.this"' in terraform("graph")


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """An AWS with a network in it, and IAM in force."""
    with running_lab(strict_account(), tmp_path_factory.mktemp("terraform-lab") / "lab") as lab:
        yield lab


@pytest.fixture(scope="module")
def applied(terraform: Terraform, lab: Lab) -> Iterator[Terraform]:
    """`apply` returns when every instance is in service. The launching hook completes only for a serving member."""
    variables = network_of(lab) | {
        "name": NAME,
        "tls": "off",  # test_terraform_tls.py has the default
        "client_cidr_blocks": ["10.0.0.0/8", "2001:db8::/48"],
        "settings": '[timing]\nhead_interval = "2m"',
        "force_destroy": True,
    }
    (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(variables))
    terraform("plan", "-input=false", "-no-color")
    terraform("apply", "-input=false", "-no-color", "-auto-approve")
    yield terraform
    terraform("destroy", "-input=false", "-no-color", "-auto-approve")
    assert not [each for each in lab.instances() if each.living]
    assert [each["Name"] for each in lab.aws("s3").list_buckets()["Buckets"]] == [LabSpec.bucket]


@pytest.mark.tier("release")
def test_its_instances_form_a_cluster(applied: Terraform, lab: Lab) -> None:
    wait_whole(lab, 3)
    assert {each.zone for each in lab.instances()} == {f"{REGION}{zone}" for zone in "abc"}
    assert {each.group for each in lab.instances()} == {NAME}
    bucket = applied.outputs()["bucket"]
    found = lab.aws("s3").list_objects_v2(Bucket=bucket, Prefix=f"etcd/{NAME}/generations/")["Contents"]
    assert f"etcd/{NAME}/generations/000001/formed.json" in {each["Key"] for each in found}
    assert denials(lab) == [], "the role that it made is enough"


@pytest.mark.tier("release")
def test_it_replaces_an_instance(applied: Terraform, lab: Lab) -> None:
    wait_whole(lab, 3)
    first = lab.instances()[0]
    lab.terminate(first.id)
    wait_until(lambda: first.id not in {each.id for each in lab.instances()}, 60, "it to be gone")
    wait_whole(lab, 3)
    end_hooks_of_the_terminated(lab)


def test_the_role_has_exactly_the_policy_that_iam_policy_prints_on_an_instance(
    applied: Terraform, lab: Lab, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    versions = lab.aws("ec2").describe_launch_template_versions(
        LaunchTemplateId=lab.aws("autoscaling").describe_auto_scaling_groups(AutoScalingGroupNames=[NAME])[
            "AutoScalingGroups"
        ][0]["LaunchTemplate"]["LaunchTemplateId"]
    )["LaunchTemplateVersions"]
    told = settings_in(versions[0]["LaunchTemplateData"]["UserData"])
    assert told["cluster"] == {"name": NAME}
    assert told["timing"] == {"head_interval": "2m", "drain": "180s"}, "the operator's, and the load balancer's"
    config = tmp_path / "config.toml"
    config.write_text(applied.outputs()["config_toml"])
    assert main(["iam-policy", "--config", str(config), "--set=storage.owner=123456789012", f"--region={REGION}"]) == 0
    printed = json.loads(capsys.readouterr().out)

    role = applied.outputs()["role"]
    names = lab.aws("iam").list_role_policies(RoleName=role)["PolicyNames"]
    policies = [lab.aws("iam").get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"] for name in names]
    statements = [each for policy in policies for each in policy["Statement"]]
    assert sorted(statements, key=itemgetter("Sid")) == sorted(printed["Statement"], key=itemgetter("Sid"))


def test_the_bucket_policy_protects_records(applied: Terraform, lab: Lab) -> None:
    s3, bucket = lab.aws("s3"), applied.outputs()["bucket"]
    record = f"etcd/{NAME}/generations/000001.json"
    denied = "explicit deny in a resource-based policy"
    for key in (record, f"etcd/{NAME}/generations/000009.json", f"etcd/{NAME}/log/000001/999999999998.zst"):
        with pytest.raises(ClientError, match=denied):
            s3.put_object(Bucket=bucket, Key=key, Body=b"{}")
    with pytest.raises(ClientError, match=denied):
        s3.delete_object(Bucket=bucket, Key=record)
    with pytest.raises(ClientError, match="PreconditionFailed"):
        s3.put_object(Bucket=bucket, Key=record, Body=b"{}", IfNoneMatch="*")


@pytest.mark.tier("release")
def test_a_second_apply_changes_nothing(applied: Terraform) -> None:
    changes = applied.changes()
    assert [each["address"] for each in changes if each["change"]["actions"] != ["update"]] == [], "nothing anew"
    found = {(each["type"], name) for each in changes for name in differing(each["change"])}
    assert found <= set(MOTO_SAYS_OTHERWISE)


def test_changed_timeouts_replace_no_group(applied: Terraform) -> None:
    """The provider replaces a group for any change of the hooks that it was made with."""
    longer = applied.folder / "longer_override.tf"
    longer.write_text('module "etcd" {\n  launch_timeout_s = 2400\n  leave_timeout_s  = 900\n}\n')
    changes = applied.changes()
    longer.unlink()
    found = {(each["type"], name) for each in changes for name in differing(each["change"])}
    assert ("aws_autoscaling_lifecycle_hook", "heartbeat_timeout") in found
    assert [each["address"] for each in changes if each["change"]["actions"] != ["update"]] == []


def test_the_default_does_not_replace_a_mode_whose_line_was_removed(applied: Terraform) -> None:
    unnamed = applied.folder / "unnamed.tfvars"
    unnamed.write_text("tls = null\n")
    with pytest.raises(TerraformFailed, match="This cluster was not created with"):
        applied.plan(f"-var-file={unnamed}")


def test_the_terminating_hook_goes_with_its_group(applied: Terraform) -> None:
    """Were it a resource of its own, `destroy` would take it away first, and members would end without a handover."""
    hooks = made(applied, "aws_autoscaling_lifecycle_hook")
    assert [each["lifecycle_transition"] for each in hooks] == ["autoscaling:EC2_INSTANCE_LAUNCHING"]


def test_the_groups_detach_from_a_load_balancer_before_it_is_deleted(applied: Terraform) -> None:
    """With `load_balancer = false` on a live cluster: terraform orders the two by this mark in its state."""
    state = json.loads((applied.folder / "terraform.tfstate").read_text())
    groups = [each for each in state["resources"] if each["type"] == "aws_lb_target_group"]
    assert [each["create_before_destroy"] for group in groups for each in group["instances"]] == [True, True]


def test_the_price_is_that_of_what_it_makes(applied: Terraform) -> None:
    """docs/get-started/production.md has the table."""
    (group,) = made(applied, "aws_autoscaling_group")
    (template,) = made(applied, "aws_launch_template")
    gigabytes = sum(each["ebs"][0]["volume_size"] for each in template["block_device_mappings"])
    alarms = made(applied, "aws_cloudwatch_metric_alarm")
    metrics = sum(len([part for part in each["metric_query"] if part["metric"]]) or 1 for each in alarms)
    counts = {part.what.partition(" (")[0]: part.count for part in prices.PARTS}
    assert counts == {
        f"instances `{template['instance_type']}`, on demand": group["desired_capacity"],
        f"volumes `gp3`, 10 + {gigabytes - 10} GB an instance": group["desired_capacity"],
        "detailed monitoring": group["desired_capacity"],
        "Network Load Balancer": len(made(applied, "aws_lb")),
        "KMS key": len(made(applied, "aws_kms_key")),
        "metrics in CloudWatch alarms": metrics,
        "metrics of the agents": len({*Metric} - {Metric.OLD_IMAGE}),
        "CloudWatch dashboard": len(made(applied, "aws_cloudwatch_dashboard")),
        "agents' calls to CloudWatch": group["desired_capacity"],
        "log archive": int("archive_interval" not in applied.outputs()["config_toml"]),
    }


def test_the_dashboard_has_every_alarm_and_what_the_agents_send_each_minute(applied: Terraform) -> None:
    (dashboard,) = made(applied, "aws_cloudwatch_dashboard")
    alarms, *graphs = (widget["properties"] for widget in json.loads(dashboard["dashboard_body"])["widgets"])
    assert sorted(alarms["alarms"]) == sorted(each["arn"] for each in made(applied, "aws_cloudwatch_metric_alarm"))

    lines = [line for graph in graphs for line in graph["metrics"]]
    cluster = made(applied, "aws_autoscaling_group")[0]["name"]
    sent = [[NAMESPACE, metric, DIMENSION, cluster] for metric in Metric if metric is not Metric.OLD_IMAGE]
    assert [line for line in lines if line[0] == NAMESPACE] == sent
    assert {line[0] for line in lines} == {NAMESPACE, "AWS/EC2", "AWS/AutoScaling", "AWS/NetworkELB"}
    assert all(isinstance(word, str) for line in lines for word in line)

    name, policy = dashboard["dashboard_name"], MODULE / "iam-policy-operator.json.tftpl"
    (region,) = {graph["region"] for graph in graphs}
    assert f':dashboard/{name}"' in policy.read_text().replace("${cluster}", cluster).replace("${region}", region)
    assert applied.outputs()["dashboard"].endswith(f"?region={region}#dashboards:name={name}")


def made(terraform: Terraform, kind: str) -> list[dict[str, Any]]:
    """The attributes of each resource of a kind."""
    kept = json.loads(terraform("show", "-json"))["values"]["root_module"]["child_modules"][0]["resources"]
    return [each["values"] for each in kept if each["type"] == kind and each["mode"] == "managed"]


def differing(change: Mapping[str, Any]) -> list[str]:
    """The attributes that an update would change."""
    before, after = change["before"], change["after"]
    return [name for name in before.keys() | after.keys() if before.get(name) != after.get(name)]
