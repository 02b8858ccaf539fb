"""Operations on the lab's Auto Scaling group and load balancer."""

from __future__ import annotations

from agent.lab.client import Instance, Lab
from tests.lab.harness import (
    wait_until,
    wait_whole,
)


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
