"""One cluster's Auto Scaling groups and instances in moto, and the answers of AWS that moto cannot give."""

from collections.abc import Sequence
from typing import Any
from uuid import uuid4

from agent.aws.ec2 import Ec2Cloud
from agent.aws.session import Aws
from agent.interfaces import Cloud
from agent.model.aws.fleet import GROUP_TAG, Fleet, Transition
from agent.model.ids import InstanceId
from tests.kit.aws.moto_server import Calls, Gateway, asg_answer, client, ec2_error

NO_IDS = frozenset[InstanceId]()
UNKNOWN_ID = InstanceId("i-0123456789abcdef0")
INSTANCES, GROUPS, HOOKS = "DescribeInstances", "DescribeAutoScalingGroups", "DescribeLifecycleHooks"
ACTIVITIES, COMPLETE, HEARTBEAT = (
    "DescribeScalingActivities",
    "CompleteLifecycleAction",
    "RecordLifecycleActionHeartbeat",
)
LISTING = r"Action=DescribeInstances(?!.*InstanceId\.1)"
IMAGE = "ami-12345678"
calls = Calls()


def ids(fleet: Fleet) -> list[InstanceId]:
    return [each.id for each in fleet.instances]


def described(instances: Sequence[InstanceId], state: str = "running", token: str = "", more: str = "") -> bytes:
    facts = (
        f"<instanceState><name>{state}</name></instanceState><launchTime>2026-11-22T07:00:00.000Z</launchTime>{more}"
        "<privateIpAddress>10.0.0.1</privateIpAddress>"
        "<placement><availabilityZone>eu-west-1a</availabilityZone></placement>"
    )
    found = [f"<item><instanceId>{each}</instanceId>{facts}</item>" for each in instances]
    items = "".join(f"<item><instancesSet>{each}</instancesSet></item>" for each in found)
    inner = f"<reservationSet>{items}</reservationSet>" + (f"<nextToken>{token}</nextToken>" if token else "")
    return f"<DescribeInstancesResponse>{inner}</DescribeInstancesResponse>".encode()


class MotoFleet:
    """Groups under a fresh cluster tag. `test_parity_cloud.Simulated` mirrors the methods from `fleet_of` on."""

    def __init__(self, aws: Aws, gateway: Gateway) -> None:
        gateway.clear()
        self.aws, self.gateway, self.tag = aws, gateway, uuid4().hex
        self.ec2, self.asg = client("ec2"), client("autoscaling")
        self.tags = [{"Key": "etcd-cluster", "Value": self.tag}]
        self.names: list[str] = []  # of the groups, oldest first
        self._all: list[InstanceId] = []
        self.ec2.create_launch_template(
            LaunchTemplateName=self.tag, LaunchTemplateData={"ImageId": IMAGE, "InstanceType": "t3.micro"}
        )

    def group(self, size: int, tags: bool = True) -> list[InstanceId]:
        """Create a group in the next zone and return its instances."""
        subnets = sorted(self.ec2.describe_subnets()["Subnets"], key=lambda each: str(each["AvailabilityZone"]))
        self.names.append(f"{self.tag}-{len(self.names)}")
        self.asg.create_auto_scaling_group(
            AutoScalingGroupName=self.names[-1],
            LaunchTemplate={"LaunchTemplateName": self.tag},
            MinSize=0,
            MaxSize=9,
            DesiredCapacity=size,
            VPCZoneIdentifier=subnets[len(self.names) - 1]["SubnetId"],
            Tags=[{**each, "PropagateAtLaunch": True} for each in self.tags if tags],
        )
        launched = sorted(InstanceId(each["InstanceId"]) for each in self._members(self.names[-1]))
        self._all += launched
        return launched

    def _members(self, name: str) -> Any:
        return self.asg.describe_auto_scaling_groups(AutoScalingGroupNames=[name])["AutoScalingGroups"][0]["Instances"]

    def instance_without_a_group(self) -> InstanceId:
        return InstanceId(self.ec2.run_instances(ImageId=IMAGE, MinCount=1, MaxCount=1)["Instances"][0]["InstanceId"])

    def add_hook(self, name: str, transition: Transition = Transition.TERMINATING) -> None:
        where = {"AutoScalingGroupName": self.names[0], "LifecycleHookName": name}
        self.asg.put_lifecycle_hook(**where, LifecycleTransition=transition)

    def answer(self, operation: str, result: str = "", matching: str = "", times: int = 1) -> None:
        """Answer a call to Auto Scaling instead of moto, which lists no activities and completes no hooks."""
        self.gateway.spoil(f"Action={operation}.*{matching}", 200, asg_answer(operation, result), times=times)

    def list_once(
        self, instances: Sequence[InstanceId], state: str = "running", token: str = "", more: str = ""
    ) -> None:
        self.gateway.spoil(f"Action={INSTANCES}", 200, described(instances, state, token, more))

    def activity(self, description: str, status: str) -> None:
        entry = f"<Description>{description}</Description><StatusCode>{status}</StatusCode>"
        self.answer(ACTIVITIES, f"<Activities><member>{entry}</member></Activities>")

    def fleet_of(self, *sizes: int) -> list[InstanceId]:
        return [each for size in sizes for each in self.group(size)]

    def cloud(self, me: InstanceId, tags: bool = True, hooks: tuple[str, ...] = ()) -> Cloud:
        """Return the client of this instance, and clear all faults and recorded calls."""
        self.gateway.clear()
        calls.clear()
        return Ec2Cloud(self.aws, me, (("etcd-cluster", self.tag),) if tags else (), hooks)

    def terminate(self, name: InstanceId) -> None:
        self.ec2.terminate_instances(InstanceIds=[name])

    def stop(self, name: InstanceId) -> None:
        self.ec2.stop_instances(InstanceIds=[name])

    def leave_out(self, name: InstanceId) -> None:
        """Omit the instance from the next listing. EC2 still describes it by ID."""
        self.list_once([each for each in self._all if each != name])

    def be_late_with(self, name: InstanceId) -> None:
        """Let only the instance's group know it, as just after a launch."""
        self.leave_out(name)
        self.list_once([])

    def record_termination(self, name: InstanceId) -> None:
        self.activity(f"Terminating EC2 instance: {name}", "Successful")

    def leave_the_group(self, names: list[InstanceId]) -> None:
        self.ec2.delete_tags(Resources=names, Tags=[{"Key": GROUP_TAG}])
        self.answer(GROUPS, "<AutoScalingGroups/>", times=9)

    def wait_in_a_hook(self, name: InstanceId) -> None:
        self.add_hook("leave")
        for operation in (COMPLETE, HEARTBEAT):
            self.answer(operation, matching=name)

    def hook_was_completed(self, name: InstanceId) -> bool:
        return COMPLETE in calls.take()

    def hook_was_extended(self, name: InstanceId) -> bool:
        return HEARTBEAT in calls.take()

    def unhealthy(self) -> set[InstanceId]:
        return {each["InstanceId"] for each in self._members(self.names[0]) if each["HealthStatus"] == "Unhealthy"}

    def impair_the_zone_of(self, name: InstanceId) -> None:
        """Fail every listing, and every description of this instance, which is alone in its zone."""
        for request in (LISTING, rf"Action={INSTANCES}.*InstanceId\.\d+={name}"):
            self.gateway.spoil(request, 503, ec2_error("Unavailable"), times=1000)

    def go_down(self) -> None:
        self.gateway.spoil(".", 503, ec2_error("Unavailable"), times=1000)

    def deny(self) -> None:
        self.gateway.spoil(".", 403, ec2_error("UnauthorizedOperation"), times=1000)

    def garble(self) -> None:
        self.gateway.spoil(".", 200, b"<html>hello</html>", times=1000)
