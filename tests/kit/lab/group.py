"""Operations on the lab's Auto Scaling group and load balancer."""

from typing import Any

from lab.client import Instance, Lab
from tests.kit.lab.harness import (
    wait_until,
    wait_whole,
)

LAUNCH_FIRST = {"MinHealthyPercentage": 100, "MaxHealthyPercentage": 110}
"""As in the Terraform module."""
TERMINATE_FIRST = {"MinHealthyPercentage": 66, "MaxHealthyPercentage": 100}
"""One of three to five instances at a time."""


def start_refresh(lab: Lab, *, launches_first: bool = True, **preferences: Any) -> None:
    """Start an instance refresh of every group. Only a launching hook keeps it from outrunning the quorum."""
    wanted = (LAUNCH_FIRST if launches_first else TERMINATE_FIRST) | preferences
    for group in lab.status()["groups"]:
        lab.aws("autoscaling").start_instance_refresh(AutoScalingGroupName=group, Preferences=wanted)


def newest_refresh(lab: Lab, group: str = "lab") -> dict[str, Any]:
    found = lab.aws("autoscaling").describe_instance_refreshes(AutoScalingGroupName=group)
    return dict(found["InstanceRefreshes"][0])


def wait_refreshed(lab: Lab, within_s: float = 600) -> None:
    """Wait for the end of every group's newest refresh, which must succeed."""
    for group in lab.status()["groups"]:
        wait_until(lambda group=group: "EndTime" in newest_refresh(lab, group), within_s, "the end of the refresh")  # type: ignore[misc]
        assert newest_refresh(lab, group)["Status"] == "Successful", newest_refresh(lab, group)


def refresh(lab: Lab, *, launches_first: bool = True, **preferences: Any) -> None:
    """Replace all instances by an instance refresh."""
    start_refresh(lab, launches_first=launches_first, **preferences)
    wait_refreshed(lab)


def wait_in_service(lab: Lab, size: int) -> None:
    """Wait for `size` voters whose launching hooks are all completed."""
    wait_whole(lab, size)
    wait_until(lambda: all(each.lifecycle == "InService" for each in lab.instances()), 20, "all instances in service")


def terminate_in_group(lab: Lab, instance: Instance) -> None:
    """Terminate an instance through its group, as an instance refresh does that terminates first."""
    autoscaling = lab.aws("autoscaling")
    autoscaling.terminate_instance_in_auto_scaling_group(InstanceId=instance.id, ShouldDecrementDesiredCapacity=False)


def is_gone(lab: Lab, instance: Instance) -> bool:
    return instance.id not in {each.id for each in lab.instances()}


def wait_gone(lab: Lab, instance: Instance, within_s: float = 60) -> None:
    wait_until(lambda: is_gone(lab, instance), within_s, f"{instance.id} to be gone", every_s=0.05)


def a_target_group(lab: Lab, name: str = "etcd") -> str:
    vpc = lab.aws("ec2").describe_vpcs()["Vpcs"][-1]["VpcId"]
    made = lab.aws("elbv2").create_target_group(Name=name, Protocol="TCP", Port=2379, VpcId=vpc)
    return str(made["TargetGroups"][0]["TargetGroupArn"])
