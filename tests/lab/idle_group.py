"""Operations on a lab's group whose instances run the idle agent: launches, hooks and the warm pool."""

from lab.client import Instance, Lab
from tests.kit.lab.harness import wait_until

GROUP = "lab"


def in_service(lab: Lab) -> list[Instance]:
    """Return the instances in service whose stand-in has recorded its boot, which is later than its start."""
    return [each for each in lab.instances() if each.lifecycle == "InService" and each.agent_starts and boots(each)]


def launch(lab: Lab, count: int) -> list[Instance]:
    lab.scale(count)
    wait_until(lambda: len(in_service(lab)) == count, 15, f"{count} instances in service")
    return in_service(lab)


def put_hook(lab: Lab, transition: str, timeout_s: int = 60, default: str = "ABANDON") -> None:
    lab.aws("autoscaling").put_lifecycle_hook(
        AutoScalingGroupName=GROUP,
        LifecycleHookName="hook",
        LifecycleTransition=f"autoscaling:EC2_INSTANCE_{transition}",
        HeartbeatTimeout=timeout_s,
        DefaultResult=default,
    )


def complete(lab: Lab, instance: Instance, result: str) -> None:
    lab.aws("autoscaling").complete_lifecycle_action(
        AutoScalingGroupName=GROUP,
        LifecycleHookName="hook",
        InstanceId=instance.id,
        LifecycleActionResult=result,
    )


def boots(instance: Instance) -> list[str]:
    path = instance.disk / "boots"
    return path.read_text().split() if path.exists() else []


def wait_state(lab: Lab, instance: Instance, state: str) -> None:
    wait_until(lambda: lab.instance(instance.id).lifecycle == state, 60, state)


def in_warm_pool(lab: Lab) -> dict[str, str]:
    """Return the lifecycle states in the warm pool, by instance ID."""
    found = lab.aws("autoscaling").describe_warm_pool(AutoScalingGroupName=GROUP)["Instances"]
    return {each["InstanceId"]: each["LifecycleState"] for each in found}


def listed(lab: Lab) -> set[str]:
    (group,) = lab.aws("autoscaling").describe_auto_scaling_groups(AutoScalingGroupNames=[GROUP])["AutoScalingGroups"]
    return {each["InstanceId"] for each in group["Instances"]}
