"""What the emulated AWS adds to moto: instance states, hooks, replacement, spread over zones, activities."""

import base64
import time
import tomllib
from collections import Counter

import pytest
from botocore.exceptions import ClientError

from lab.client import Lab
from lab.machines.processes import alive, marked
from tests.kit.lab.harness import wait_until
from tests.lab.idle_group import GROUP, boots, complete, in_service, launch, put_hook

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


def lifecycles(lab: Lab) -> Counter[str]:
    return Counter(instance.lifecycle for instance in lab.instances() if instance.lifecycle)


def activities(lab: Lab) -> list[tuple[str, str]]:
    found = lab.aws("autoscaling").describe_scaling_activities(AutoScalingGroupName=GROUP)["Activities"]
    return [(activity["Description"], activity["StatusCode"]) for activity in found]


# ---- states ----------------------------------------------------------------------------------------------------------


def test_an_instance_is_pending_before_it_runs(cloud: Lab) -> None:
    cloud.change(pace={"pending_s": 4.0})
    cloud.scale(1)
    (instance,) = wait_until(cloud.instances, 5, "an instance")
    assert (instance.state, instance.lifecycle) == ("pending", "Pending")
    wait_until(lambda: cloud.instance(instance.id).state == "running", 5, "running")
    wait_until(lambda: cloud.instance(instance.id).lifecycle == "InService", 5, "in service")


def test_a_terminated_instance_has_no_power_while_it_shuts_down_and_is_forgotten_later(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    cloud.change(pace={"shutting_down_s": 4.0, "terminated_visible_s": 4.0})
    cloud.terminate(instance.id)
    seen = cloud.instance(instance.id)
    assert (seen.state, seen.powered, marked([instance.id])) == ("shutting-down", False, ())
    wait_until(lambda: cloud.instance(instance.id).state == "terminated", 5, "terminated")
    wait_until(lambda: instance.id not in {one.id for one in cloud.instances(all=True)}, 5, "forgotten")
    with pytest.raises(ClientError, match=r"InvalidInstanceID\.NotFound"):
        cloud.aws("ec2").describe_instances(InstanceIds=[instance.id])


def test_a_stopped_instance_keeps_its_disk_and_its_address_and_is_not_replaced(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    cloud.stop(instance.id)
    assert cloud.instance(instance.id).state == "stopped"
    assert marked([instance.id]) == ()
    time.sleep(1)
    assert [one.id for one in cloud.instances()] == [instance.id]
    cloud.start_again(instance.id)
    wait_until(lambda: len(boots(instance)) == 2, 5, "the second boot")
    assert cloud.instance(instance.id).address == instance.address


def test_a_stopped_instance_does_not_keep_terminated_ones_from_being_replaced(cloud: Lab) -> None:
    stopped, running = launch(cloud, 2)
    cloud.stop(stopped.id)
    cloud.terminate(running.id)
    wait_until(lambda: {each.id for each in in_service(cloud)} - {stopped.id, running.id}, 15, "a replacement")
    assert cloud.instance("stopped").id == stopped.id
    cloud.aws("ec2").terminate_instances(InstanceIds=[stopped.id])
    wait_until(lambda: [each.state for each in in_service(cloud)] == ["running"] * 2, 15, "another replacement")


def test_an_instance_that_is_stopped_through_the_api_is_replaced_as_on_aws(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    cloud.stop(instance.id)
    cloud.start_again(instance.id)
    cloud.aws("ec2").stop_instances(InstanceIds=[instance.id])
    wait_until(lambda: {each.id for each in in_service(cloud)} - {instance.id}, 15, "a replacement")


# ---- the group -------------------------------------------------------------------------------------------------------


def test_instances_are_spread_over_the_zones(cloud: Lab) -> None:
    zones = Counter(instance.zone for instance in launch(cloud, 5))
    assert sorted(zones.values()) == [1, 2, 2]
    addresses = {instance.address for instance in cloud.instances()}
    assert len(addresses) == 5


def test_a_terminated_instance_is_replaced_in_its_zone_and_the_activity_says_so(cloud: Lab) -> None:
    first, *_ = launch(cloud, 3)
    cloud.terminate(first.id)
    wait_until(lambda: len(in_service(cloud)) == 3, 10, "a replacement")
    (newcomer,) = {one.id for one in cloud.instances()} - {one.id for one in [first, *_]}
    assert cloud.instance(newcomer).zone == first.zone
    assert cloud.instance(newcomer).address != first.address
    assert (f"Terminating EC2 instance: {first.id}", "Successful") in activities(cloud)
    assert (f"Launching a new EC2 instance: {newcomer}", "Successful") in activities(cloud)


def test_an_unhealthy_instance_is_replaced(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    cloud.aws("autoscaling").set_instance_health(InstanceId=instance.id, HealthStatus="Unhealthy")
    wait_until(lambda: cloud.instance(instance.id).state == "terminated", 5, "terminated")
    wait_until(lambda: len(in_service(cloud)) == 1, 10, "a replacement")


def test_scaling_in_takes_from_the_fullest_zone(cloud: Lab) -> None:
    launch(cloud, 4)
    cloud.scale(3)
    wait_until(lambda: len(cloud.instances()) == 3, 10, "three left")
    assert {instance.zone for instance in cloud.instances()} == {"eu-west-1a", "eu-west-1b", "eu-west-1c"}


def test_capacity_outside_the_bounds_is_refused(cloud: Lab) -> None:
    with pytest.raises(ClientError, match="above max value"):
        cloud.aws("autoscaling").set_desired_capacity(AutoScalingGroupName=GROUP, DesiredCapacity=99)


def test_groups_and_instances_are_found_by_tag(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    wanted = [{"Name": "tag:etcd-cluster", "Values": ["lab"]}]
    groups = cloud.aws("autoscaling").describe_auto_scaling_groups(Filters=wanted)["AutoScalingGroups"]
    assert [group["AutoScalingGroupName"] for group in groups] == [GROUP]
    reservations = cloud.aws("ec2").describe_instances(Filters=[*wanted, *ALIVE])["Reservations"]
    found = [one for reservation in reservations for one in reservation["Instances"]]
    assert [(one["InstanceId"], one["PrivateIpAddress"]) for one in found] == [(instance.id, instance.address)]
    other = [{"Name": "tag:etcd-cluster", "Values": ["another"]}]
    assert cloud.aws("autoscaling").describe_auto_scaling_groups(Filters=other)["AutoScalingGroups"] == []


ALIVE = [{"Name": "instance-state-name", "Values": ["pending", "running"]}]


# ---- hooks -----------------------------------------------------------------------------------------------------------


def test_a_launching_hook_holds_an_instance_until_it_is_completed(cloud: Lab) -> None:
    put_hook(cloud, "LAUNCHING")
    cloud.scale(1)
    wait_until(lambda: lifecycles(cloud) == {"Pending:Wait": 1}, 5, "waiting")
    (instance,) = cloud.instances()
    complete(cloud, instance, "CONTINUE")
    wait_until(lambda: lifecycles(cloud) == {"InService": 1}, 5, "in service")
    with pytest.raises(ClientError, match="No active Lifecycle Action"):
        complete(cloud, instance, "CONTINUE")


def test_an_abandoned_launch_is_replaced(cloud: Lab) -> None:
    put_hook(cloud, "LAUNCHING")
    cloud.scale(1)
    wait_until(lambda: lifecycles(cloud) == {"Pending:Wait": 1}, 5, "waiting")
    (instance,) = cloud.instances()
    complete(cloud, instance, "ABANDON")
    wait_until(lambda: cloud.instance(instance.id).state == "terminated", 5, "terminated")
    wait_until(lambda: lifecycles(cloud) == {"Pending:Wait": 1}, 5, "another one waiting")


def test_a_terminating_hook_keeps_the_power_on_until_it_is_completed(cloud: Lab) -> None:
    put_hook(cloud, "TERMINATING")
    (instance,) = launch(cloud, 1)
    cloud.scale(0)
    wait_until(lambda: lifecycles(cloud) == {"Terminating:Wait": 1}, 5, "waiting")
    assert alive(instance.agent_pid or 0)
    complete(cloud, instance, "CONTINUE")
    wait_until(lambda: cloud.instance(instance.id).state == "terminated", 5, "terminated")
    assert not alive(instance.agent_pid or 0)


@pytest.mark.parametrize("in_its_hook", [False, True])
def test_a_terminating_hook_waits_also_for_an_instance_that_ec2_has_terminated(cloud: Lab, in_its_hook: bool) -> None:
    put_hook(cloud, "TERMINATING")
    (instance,) = launch(cloud, 1)
    if in_its_hook:
        cloud.aws("autoscaling").set_instance_health(InstanceId=instance.id, HealthStatus="Unhealthy")
        wait_until(lambda: cloud.instance(instance.id).lifecycle == "Terminating:Wait", 5, "waiting")
    cloud.terminate(instance.id)
    wait_until(lambda: cloud.instance(instance.id).state == "terminated" and in_service(cloud), 15, "a replacement")
    assert cloud.instance(instance.id).lifecycle == "Terminating:Wait"
    ended = (f"Terminating EC2 instance: {instance.id}", "Successful")
    assert ended not in activities(cloud)
    complete(cloud, instance, "CONTINUE")
    wait_until(lambda: ended in activities(cloud), 5, "the end of the activity")


def test_a_heartbeat_gives_more_time_and_silence_the_default_result(cloud: Lab) -> None:
    put_hook(cloud, "TERMINATING", timeout_s=5, default="CONTINUE")
    (instance,) = launch(cloud, 1)
    cloud.scale(0)
    wait_until(lambda: lifecycles(cloud) == {"Terminating:Wait": 1}, 5, "waiting")
    for _ in range(3):
        time.sleep(2)
        cloud.aws("autoscaling").record_lifecycle_action_heartbeat(
            AutoScalingGroupName=GROUP, LifecycleHookName="hook", InstanceId=instance.id
        )
    assert cloud.instance(instance.id).lifecycle == "Terminating:Wait"
    wait_until(lambda: cloud.instance(instance.id).state == "terminated", 5, "the default result")


# ---- S3 --------------------------------------------------------------------------------------------------------------


def test_a_conditional_write_happens_once(cloud: Lab) -> None:
    s3 = cloud.aws("s3")
    s3.put_object(Bucket="etcd-lab", Key="once", Body=b"1", IfNoneMatch="*")
    with pytest.raises(ClientError, match="PreconditionFailed"):
        s3.put_object(Bucket="etcd-lab", Key="once", Body=b"2", IfNoneMatch="*")
    assert s3.get_object(Bucket="etcd-lab", Key="once")["Body"].read() == b"1"


def test_a_store_can_ignore_preconditions(cloud: Lab) -> None:
    cloud.change(honours_preconditions=False)
    s3 = cloud.aws("s3")
    for body in (b"1", b"2"):
        s3.put_object(Bucket="etcd-lab", Key="twice", Body=body, IfNoneMatch="*")
    assert s3.get_object(Bucket="etcd-lab", Key="twice")["Body"].read() == b"2"


# ---- launch templates ------------------------------------------------------------------------------------------------


def test_an_instance_gets_the_user_data_of_its_templates_newest_version(cloud: Lab) -> None:
    ec2 = cloud.aws("ec2")
    (first,) = ec2.describe_launch_template_versions(LaunchTemplateName=GROUP, Versions=["1"])["LaunchTemplateVersions"]
    plain = first["LaunchTemplateData"]
    script = b"cat >/etc/etcd-asg-agent/config.toml <<'END'\n[log]\nlevel = \"debug\"\nEND\n"
    output = plain | {"UserData": base64.b64encode(script).decode()}
    ec2.create_launch_template_version(LaunchTemplateName=GROUP, LaunchTemplateData=output)
    try:
        (instance,) = launch(cloud, 1)
        assert tomllib.loads((instance.folder / "config.toml").read_text())["log"] == {"level": "debug"}
    finally:
        ec2.create_launch_template_version(LaunchTemplateName=GROUP, LaunchTemplateData=plain)
