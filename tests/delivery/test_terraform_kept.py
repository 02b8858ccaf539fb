"""The Terraform example with `data_volumes = "kept"`, against the emulated AWS with IAM in force."""

import json
import subprocess
from pathlib import Path

import pytest

from lab.client import Lab
from lab.spec import REGION
from tests.delivery.account import assert_nothing_left, strict_account
from tests.kit.lab import kept_volumes as keeping
from tests.kit.lab.harness import running_lab, wait_until, wait_whole
from tests.kit.lab.instance_role import denials
from tests.kit.manual.pages import Blocks, aws_cli, runs
from tests.kit.terraform import TerraformFailed, example_in, network_of

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(3000)]

UNASKED = ("-input=false", "-no-color", "-auto-approve")


def kept_volumes(lab: Lab) -> dict[str, str]:
    """Return the state of each of the cluster's volumes, by ID."""
    return {name: each["State"] for name, each in keeping.volumes(lab, "prod").items()}


@runs("remove.md#delete-kept-volumes")
def test_members_move_with_their_volumes_which_outlive_destroy(blocks: Blocks, tmp_path: Path) -> None:
    (deletes_volumes,) = blocks
    aws, terraform = aws_cli(), example_in(tmp_path)
    with running_lab(strict_account(), tmp_path / "lab") as lab:
        variables = network_of(lab) | {"name": "prod", "data_volumes": "kept", "load_balancer": False, "tls": "off"}
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(variables))
        terraform("apply", *UNASKED)
        members = {each.id for each in wait_whole(lab, 3)}
        volumes = kept_volumes(lab)
        assert list(volumes.values()) == ["in-use"] * 3
        assert lab.etcdctl("put", "key", "value").returncode == 0

        terminating = lab.instances()[0].id
        lab.aws("autoscaling").terminate_instance_in_auto_scaling_group(
            InstanceId=terminating, ShouldDecrementDesiredCapacity=False
        )
        wait_until(lambda: not lab.instance(terminating).living, 120, "the handover")
        assert {each.id for each in wait_whole(lab, 3, 120)} == members
        assert (kept_volumes(lab), denials(lab)) == (volumes, [])

        back = terraform.changes("-var=data_volumes=launch-template")
        assert [each["address"] for each in back if each["change"]["actions"] != ["update"]] == [
            "module.etcd.aws_iam_role_policy.volumes[0]"
        ]

        with pytest.raises(TerraformFailed, match="DeleteBucketPolicy"):
            terraform("destroy", *UNASKED)
        assert kept_volumes(lab) == dict.fromkeys(volumes, "available")
        terraform("apply", *UNASKED, "-var=force_destroy=true")
        wait_whole(lab, 3, 120)
        assert lab.etcdctl("get", "key", "--print-value-only").stdout.strip() == "value"
        assert kept_volumes(lab) == volumes

        bucket = terraform.outputs()["bucket"]
        terraform("destroy", *UNASKED, "-var=force_destroy=true")
        assert_nothing_left(lab)
        assert kept_volumes(lab) == dict.fromkeys(volumes, "available")
        environment = {
            **terraform.environment,
            "PATH": f"{aws.parent}:{terraform.environment['PATH']}",
            "AWS_ENDPOINT_URL": lab.endpoint,
            "AWS_DEFAULT_REGION": REGION,
        }
        script = deletes_volumes.filled({"acme-etcd": bucket}).script
        subprocess.run(["bash", "-euo", "pipefail", "-c", script], env=environment, check=True)
        wait_until(lambda: not kept_volumes(lab), 30, "the volumes' deletion")
