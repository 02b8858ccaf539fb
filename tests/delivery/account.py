"""The emulated account that the Terraform example is applied to."""

from dataclasses import replace

from lab.client import Lab
from lab.spec import LabSpec
from tests.kit.etcd import versions
from tests.kit.lab.recovery import PACE, QUICK


def assert_nothing_left(lab: Lab) -> None:
    """Fail unless the account is as `strict_account` made it."""
    assert not [each for each in lab.instances() if each.living]
    assert [each["Name"] for each in lab.aws("s3").list_buckets()["Buckets"]] == [LabSpec.bucket]
    assert not lab.aws("ssm").describe_parameters()["Parameters"]
    groups = lab.aws("autoscaling").describe_auto_scaling_groups()["AutoScalingGroups"]
    assert [each["AutoScalingGroupName"] for each in groups] == ["other"]


def strict_account() -> LabSpec:
    """A network without instances, with IAM and every rule of AWS in force. No client comes, so no member drains."""
    return LabSpec(
        instances=0,
        cluster="other",
        etcd=str(versions.default().etcd),
        settings=QUICK | {"timing": QUICK["timing"] | {"drain": "0s"}},
        pace=replace(PACE, warmup_second_s=0.02),
        enforces_iam=True,
        refusals=("all",),
    )
