"""The account changes around production. Status names each change before any failure, and is quiet afterwards.

The cases share one lab, so each repairs what it has changed.
"""

import json
import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from agent.aws.launches import IMAGE_TAG
from lab.aws.foundation import IMAGE
from tests.kit.lab.evidence import events
from tests.kit.lab.harness import fetch, restart_agents, summary_of, wait_until
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.observation import sample
from tests.kit.lab.production import BUCKET, CLUSTER, WITHIN_S, Production, production_lab
from tests.kit.lab.recovery import on_machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.tier("release")]

GROUP = {"AutoScalingGroupName": CLUSTER}
NOTICED_WITHIN_S = 60


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Production]:
    with production_lab(tmp_path_factory.mktemp("changed-account"), etcd_binary) as production:
        yield production


@pytest.fixture
def production(shared: Production) -> Iterator[Production]:
    """The shared cluster. No agent has a problem before or after a case."""
    wait_quiet(shared)
    yield shared
    wait_quiet(shared)


def wait_for_every_agent(production: Production, what: str, holds: Callable[[dict[str, Any]], bool]) -> None:
    def all_agree() -> bool:
        answers = [fetch(instance, "/status?fresh", 30) for instance in production.lab.instances()]
        statuses = [json.loads(answer[1]) if answer else {} for answer in answers]
        return all(status.get("summary") and holds(status) for status in statuses)

    wait_until(all_agree, NOTICED_WITHIN_S, what, 2)


def wait_quiet(production: Production) -> None:
    def is_quiet(status: dict[str, Any]) -> bool:
        denied = [each for each in status["hazards"]["unknown"].values() if each["why"] == "denied"]
        return not denied and not status["summary"]["problems"]

    wait_for_every_agent(production, "a quiet status", is_quiet)


def warning_of(production: Production, *changes: str) -> str:
    """Wait until the agents name the changes, and return an operator's status. `--check` must pass."""

    def names_all(status: dict[str, Any]) -> bool:
        problems = " ".join(problem["what"] for problem in status["summary"]["problems"])
        return all(change in problems for change in changes)

    wait_for_every_agent(production, f"status to name {changes}", names_all)
    said = production.type("etcd-asg-agent status --check")
    assert said.startswith("Healthy, but ")
    assert [change for change in changes if change not in said] == []
    assert not re.search("Nothing (to do|is urgent)", said)
    return said


def unknown_of(production: Production, what: str) -> str:
    """Wait until the agents cannot read this, and return an operator's status."""
    wait_for_every_agent(production, f"status to name {what}", lambda status: what in status["hazards"]["unknown"])
    return production.type("etcd-asg-agent status --check")


def advised_commands(said: str) -> str:
    commands = re.findall(r"`(aws [^`]+)`", said)
    assert commands, said
    return "\n".join(commands)


def doctors_levels(production: Production) -> dict[str, str]:
    done = on_machine(production.lab, production.lab.instances()[0], "doctor", "--json")
    return {finding["check"]: finding["level"] for finding in json.loads(done.stdout)["findings"]}


def put_rule(production: Production, action: dict[str, Any]) -> None:
    """Make this the only lifecycle rule of the bucket. It applies to every object."""
    rule = {"ID": "save-money", "Status": "Enabled", "Filter": {"Prefix": ""}, **action}
    production.lab.aws("s3").put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})


def test_suspended_processes(production: Production) -> None:
    processes = ["HealthCheck", "ReplaceUnhealthy", "Launch"]
    production.lab.aws("autoscaling").suspend_processes(**GROUP, ScalingProcesses=processes)
    said = warning_of(production, "has suspended HealthCheck, ReplaceUnhealthy, Launch")
    assert sample(production.lab, "problem", problem="EtcdCannotHeal")
    production.type(advised_commands(said))


def test_deleted_hooks(production: Production) -> None:
    groups = production.lab.aws("autoscaling")
    hooks = groups.describe_lifecycle_hooks(**GROUP)["LifecycleHooks"]
    for hook in hooks:
        groups.delete_lifecycle_hook(**GROUP, LifecycleHookName=hook["LifecycleHookName"])
    said = warning_of(production, "lifecycle hook 'launching'", "lifecycle hook 'terminating'")
    assert doctors_levels(production)["lifecycle-hooks"] == "warning"
    production.type(advised_commands(said), by=production.administrator)
    restored = groups.describe_lifecycle_hooks(**GROUP)["LifecycleHooks"]
    assert sorted(restored, key=str) == sorted(hooks, key=str)


def test_a_detached_target_group(production: Production) -> None:
    groups = production.lab.aws("autoscaling")
    (group,) = groups.describe_auto_scaling_groups()["AutoScalingGroups"]
    groups.detach_load_balancer_target_groups(**GROUP, TargetGroupARNs=group["TargetGroupARNs"])
    said = warning_of(production, "was detached")
    assert "Clients are served" not in said
    production.type(advised_commands(said), by=production.administrator)
    production.wait_healthy()
    production.type("etcdctl put /app/attached again")


def test_a_deleted_ca(production: Production) -> None:
    ssm = production.lab.aws("ssm")
    (described,) = ssm.describe_parameters()["Parameters"]
    name = described["Name"]
    value = ssm.get_parameter(Name=name, WithDecryption=True)["Parameter"]["Value"]
    ssm.delete_parameter(Name=name)
    warning_of(production, "CA 1 is gone")
    assert doctors_levels(production)["tls-authority-usable"] == "failure"
    ssm.put_parameter(Name=name, Value=value, Type="SecureString", KeyId=described["KeyId"])


@pytest.mark.parametrize(
    ("action", "consequence"),
    [
        ({"NoncurrentVersionTransitions": [{"NoncurrentDays": 365, "StorageClass": "GLACIER"}]}, "a deleted record"),
        ({"Expiration": {"Days": 365}}, "joins and recoveries stop"),
    ],
    ids=["old-versions", "current-objects"],
)
def test_a_rule_for_the_whole_bucket(production: Production, action: dict[str, Any], consequence: str) -> None:
    put_rule(production, action)
    warning_of(production, "lifecycle rule 'save-money'", consequence)

    # No recovery reads an old version. So of a rule that only expires those, only `doctor` warns.
    put_rule(production, {"NoncurrentVersionExpiration": {"NoncurrentDays": 365}})
    wait_quiet(production)
    assert doctors_levels(production)["bucket-lifecycle"] == "warning"
    production.lab.aws("s3").delete_bucket_lifecycle(Bucket=BUCKET)


def test_rules_that_may_not_be_read(production: Production) -> None:
    role = RolePolicy(production.lab)
    statements = role.statements()
    role.without("ReadLifecycleRules")
    assert "ReadLifecycleRules" in unknown_of(production, "the bucket's lifecycle rules")
    role.put(statements)


def test_an_older_role_raises_no_warning(production: Production) -> None:
    lab = production.lab
    role = RolePolicy(lab)
    statements = role.statements()
    denied_before = sample(lab, "aws_requests_total", result="denied")
    role.without("SeeLaunches")
    assert unknown_of(production, "the subnets").startswith("Healthy: ")
    assert doctors_levels(production)["healing-unknown"] == "unknown"
    assert sample(lab, "aws_requests_total", result="could-not-look", operation="DescribeSubnets")
    assert sample(lab, "aws_requests_total", result="denied") == denied_before
    assert [line for instance in lab.instances() for line in events(instance) if "SeeLaunches" in str(line)] == []
    role.put(statements)


def launch_as_the_module_does(production: Production, image: str) -> None:
    """Give the group the template's latest version by its number, and the tag that names this version's image."""
    groups = production.lab.aws("autoscaling")
    (template,) = production.lab.aws("ec2").describe_launch_templates(LaunchTemplateNames=[CLUSTER])["LaunchTemplates"]
    template_id, version = template["LaunchTemplateId"], str(template["LatestVersionNumber"])
    groups.update_auto_scaling_group(**GROUP, LaunchTemplate={"LaunchTemplateId": template_id, "Version": version})
    tag = {"ResourceId": CLUSTER, "ResourceType": "auto-scaling-group", "PropagateAtLaunch": False}
    groups.create_or_update_tags(Tags=[{**tag, "Key": IMAGE_TAG, "Value": f"{template_id}:{version}={image}"}])


def test_a_deregistered_image(production: Production) -> None:
    lab = production.lab
    ec2 = lab.aws("ec2")
    survivor, lost, _ = lab.instances()
    launch_as_the_module_does(production, IMAGE)
    ec2.deregister_image(ImageId=IMAGE)
    warning_of(production, f"image {IMAGE}")
    assert doctors_levels(production)["launch-template"] == "failure"
    assert IMAGE in production.type(f"etcd-asg-agent replace {lost.id} --yes", code=1)
    assert lab.instance(lost.id).lifecycle == "InService"

    def has_failed_to_launch() -> bool:
        return IMAGE in str(lab.aws("autoscaling").describe_scaling_activities(**GROUP)["Activities"])

    lab.terminate(lost.id)
    wait_until(has_failed_to_launch, WITHIN_S, "a failed launch", 1)
    wait_until(lambda: len(summary_of(survivor).get("members", ())) == 2, WITHIN_S, "the member's removal", 1)
    assert IMAGE in summary_of(survivor)["todo"]

    latest = ec2.describe_launch_template_versions(LaunchTemplateName=CLUSTER, Versions=["$Latest"])
    (version,) = latest["LaunchTemplateVersions"]
    data = version["LaunchTemplateData"] | {"ImageId": ec2.register_image(Name="next")["ImageId"]}
    ec2.create_launch_template_version(LaunchTemplateName=CLUSTER, LaunchTemplateData=data)
    launch_as_the_module_does(production, data["ImageId"])
    production.wait_healthy()


def test_a_typo_in_the_settings_file(production: Production) -> None:
    instance = production.lab.instances()[0]
    file = instance.folder / "config.toml"
    valid = file.read_text()
    file.write_text(valid.replace("heartbeat_ms", "hartbeat_ms"))
    try:
        warning_of(production, f"{instance.id} would not return from a reboot", "etcd.hartbeat_ms")
    finally:
        file.write_text(valid)


def test_a_raised_quota(production: Production) -> None:
    """It leaves the higher quota in force."""
    lab = production.lab
    for instance in lab.instances():
        file = instance.folder / "config.toml"
        file.write_text(file.read_text().replace("[etcd]\n", '[etcd]\nquota_backend_bytes = "3GiB"\n'))
    warning_of(production, "to load changed settings", "etcd.quota_backend_bytes")

    restart_agents(lab)
    production.wait_healthy()
    said = warning_of(production, "to apply changes", "quota-backend-bytes")
    assert said.count("of 2 GiB") == 3

    (advised,) = re.findall(r"(?m)^    (etcd-asg-agent restart.*)", said)
    assert "It applies the changed quota-backend-bytes." in production.type(advised, answers=["restart"])
    assert production.type("etcd-asg-agent status --check").count("of 3 GiB") == 3
