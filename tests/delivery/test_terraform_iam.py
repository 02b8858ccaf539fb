"""Both modules with every option that adds a policy, and without instances: their policies, and a later apply."""

import json
import re
from collections.abc import Iterator

import pytest

from lab.client import Lab
from tests.delivery.account import strict_account
from tests.kit.aws.iam_reference import mismatches, policies_in
from tests.kit.lab.harness import running_lab
from tests.kit.terraform import EXAMPLE, Terraform, example_in, network_of, with_a_copy

pytestmark = [pytest.mark.delivery, pytest.mark.tier("release"), pytest.mark.timeout(1800)]

UNASKED = ("-input=false", "-no-color", "-auto-approve")
OPTIONS = {
    "name": "prod",
    "size": 0,
    "load_balancer": False,
    "tls": "ca",
    "tls_operators": ["arn:aws:iam::123456789012:role/ops"],
    "data_volumes": "kept",
    "session_manager": True,
    "see_launches": True,
    "object_lock_days": 14,
}


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with running_lab(strict_account(), tmp_path_factory.mktemp("iam") / "lab") as lab:
        yield lab


@pytest.fixture(scope="module")
def applied(lab: Lab) -> Terraform:
    terraform = with_a_copy(example_in(lab.folder.parent), lab, network_of(lab) | OPTIONS)
    terraform("apply", *UNASKED)
    return terraform


def test_aws_lists_every_action_resource_and_condition_key(applied: Terraform) -> None:
    policies = list(policies_in(json.loads((applied.folder / "terraform.tfstate").read_text())))
    assert [each for policy in policies for each in mismatches(policy)] == []

    source = "".join(each.read_text() for each in EXAMPLE.glob("modules/*/*.tf*"))
    compared = {each.get("Sid") for policy in policies for each in policy["Statement"]}
    assert set(re.findall(r'(?i)\bsid"? *[=:] "(\w+)"', source)) <= compared, "add the option for it to OPTIONS"


def test_an_apply_resumes_no_suspended_process(applied: Terraform, lab: Lab) -> None:
    groups = lab.aws("autoscaling")
    groups.suspend_processes(AutoScalingGroupName="prod", ScalingProcesses=["ReplaceUnhealthy"])
    applied("apply", *UNASKED, '-var=ssh_cidr_blocks=["10.0.0.0/8"]', "-target=module.etcd")
    (group,) = groups.describe_auto_scaling_groups(AutoScalingGroupNames=["prod"])["AutoScalingGroups"]
    assert [each["ProcessName"] for each in group["SuspendedProcesses"]] == ["ReplaceUnhealthy"]
