"""docs/tasks/terraform.md, typed in the folder of an applied example, against the emulated AWS."""

import json
import subprocess
from pathlib import Path

import pytest

from lab.spec import REGION
from tests.delivery.account import strict_account
from tests.kit.lab.harness import running_lab
from tests.kit.manual.pages import Block, Blocks, aws_cli, runs
from tests.kit.terraform import example_in, network_of

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(3000)]

GROUP = 'module.etcd.aws_autoscaling_group.this["prod"]'


@runs(
    "terraform.md#if-instances-do-not-launch",
    "terraform.md#change-the-terminating-hooks-timeout",
    "terraform.md#protect-the-group-from-deletion",
    "terraform.md#retain-an-instance-whose-hook-times-out",
)
def test_a_live_cluster_is_changed_and_protected(blocks: Blocks, tmp_path: Path) -> None:
    shows_reasons, untaints, changes_hook, protects, retains = blocks
    aws, terraform = aws_cli(), example_in(tmp_path)
    with running_lab(strict_account(), tmp_path / "lab") as lab:
        environment = {
            **terraform.environment,
            "PATH": f"{aws.parent}:{terraform.environment['PATH']}",
            "AWS_ENDPOINT_URL": lab.endpoint,
            "AWS_DEFAULT_REGION": REGION,
        }

        def type_in(block: Block) -> None:
            done = subprocess.run(
                ["bash", "-euo", "pipefail", "-c", block.script],
                cwd=terraform.folder, env=environment, input="yes\n", capture_output=True, text=True, check=False,
            )  # fmt: skip
            assert done.returncode == 0, f"{block.script}{done.stdout}{done.stderr}"

        variables = network_of(lab) | {"name": "prod", "client_cidr_blocks": ["10.0.0.0/8"], "leave_timeout_s": 600}
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(variables))
        terraform("apply", "-input=false", "-no-color", "-auto-approve")
        groups = lab.aws("autoscaling")
        prod = {"AutoScalingGroupName": "prod"}

        type_in(shows_reasons)

        type_in(changes_hook)
        (hook,) = groups.describe_lifecycle_hooks(**prod, LifecycleHookNames=["terminating"])["LifecycleHooks"]
        assert (hook["HeartbeatTimeout"], hook["DefaultResult"]) == (900, "ABANDON")

        terraform("taint", GROUP)  # as an apply that timed out does
        type_in(untaints)
        assert not [each for each in terraform.changes() if "delete" in each["change"]["actions"]]

        type_in(protects)
        (group,) = groups.describe_auto_scaling_groups(AutoScalingGroupNames=["prod"])["AutoScalingGroups"]
        assert group["DeletionProtection"] == "prevent-all-deletion"
        groups.update_auto_scaling_group(**prod, DeletionProtection="none")

        type_in(retains)  # the CLI checks the policy against AWS's model; the emulated AWS ignores it
