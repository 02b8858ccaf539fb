"""Root volume replacement, warm pools and volumes in the emulated AWS."""

from typing import Any

import pytest

from lab.aws.ec2.launch_volumes import DATA, ROOT
from lab.client import Lab
from lab.spec import LabError
from tests.kit.lab.harness import read_imds, wait_until
from tests.lab.command_line import run_lab
from tests.lab.idle_group import GROUP, boots, complete, in_warm_pool, launch, listed, put_hook, wait_state

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]
TARGET = "meta-data/autoscaling/target-lifecycle-state"


# ---- root volumes ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("target", ["InService", "Terminated"])
def test_a_replaced_root_volume_waits_for_both_hooks_and_keeps_instance_address_and_data(
    cloud: Lab, target: str
) -> None:
    (instance,) = launch(cloud, 1)
    put_hook(cloud, "TERMINATING")
    cloud.replace_root_volume(instance.id, target)
    wait_state(cloud, instance, "ReplacingRootVolume:Wait")
    assert read_imds(instance, TARGET) == (200, target)
    assert len(boots(instance)) == 1
    put_hook(cloud, "LAUNCHING")  # the same hook, for the other transition
    complete(cloud, instance, "CONTINUE")
    wait_state(cloud, instance, "Pending:Wait")
    wait_until(lambda: len(boots(instance)) == 2, 60, "the second boot, on the old data volume")
    assert read_imds(instance, TARGET) == (200, "InService")
    complete(cloud, instance, "CONTINUE")
    wait_state(cloud, instance, "InService")
    assert [(each.id, each.address) for each in cloud.instances()] == [(instance.id, instance.address)]


def test_data_on_the_root_volume_is_lost_with_it(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    (instance.disk / "old").touch()
    assert run_lab("replace-root", instance.id, "--data-too", folder=cloud.folder).returncode == 0
    wait_until(lambda: not (instance.disk / "old").exists(), 60, "a new disk")
    wait_state(cloud, instance, "InService")
    cloud.scale(0)
    wait_until(lambda: not cloud.instances(), 60, "the end of the instance")
    with pytest.raises(LabError, match="not in service in any group"):
        cloud.replace_root_volume(instance.id)


# ---- Standby ---------------------------------------------------------------------------------------------------------


def test_an_instance_that_leaves_standby_waits_for_the_launching_hook(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    autoscaling, which = cloud.aws("autoscaling"), {"AutoScalingGroupName": GROUP, "InstanceIds": [instance.id]}
    autoscaling.enter_standby(**which, ShouldDecrementDesiredCapacity=True)
    put_hook(cloud, "LAUNCHING")
    autoscaling.exit_standby(**which)
    wait_state(cloud, instance, "Pending:Wait")
    complete(cloud, instance, "CONTINUE")
    wait_state(cloud, instance, "InService")


# ---- warm pools ------------------------------------------------------------------------------------------------------


def test_an_instance_that_is_terminated_in_a_warm_pool_waits_for_the_hook(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    autoscaling = cloud.aws("autoscaling")
    autoscaling.put_warm_pool(AutoScalingGroupName=GROUP, MaxGroupPreparedCapacity=2, PoolState="Running")
    wait_until(lambda: list(in_warm_pool(cloud).values()) == ["Warmed:Running"], 60, "an instance in the pool")
    assert listed(cloud) == {instance.id}
    (warm,) = map(cloud.instance, in_warm_pool(cloud))
    assert read_imds(warm, TARGET) == (200, "Warmed:Running")
    put_hook(cloud, "TERMINATING")
    autoscaling.delete_warm_pool(AutoScalingGroupName=GROUP)
    wait_state(cloud, warm, "Warmed:Terminating:Wait")
    assert cloud.instance(warm.id).powered
    assert read_imds(warm, TARGET) == (200, "Warmed:Terminated")
    complete(cloud, warm, "CONTINUE")
    wait_until(lambda: cloud.instance(warm.id).state == "terminated", 60, "its end")
    wait_until(lambda: in_warm_pool(cloud) == {}, 60, "an empty pool")
    assert listed(cloud) == {instance.id}


def test_a_group_grows_out_of_its_warm_pool(cloud: Lab) -> None:
    autoscaling = cloud.aws("autoscaling")
    autoscaling.put_warm_pool(AutoScalingGroupName=GROUP, MaxGroupPreparedCapacity=1)
    wait_until(lambda: list(in_warm_pool(cloud).values()) == ["Warmed:Stopped"], 60, "an instance in the pool")
    (warm,) = in_warm_pool(cloud)
    wait_until(lambda: not cloud.instance(warm).powered, 60, "it to stop")
    assert [each.id for each in launch(cloud, 1)] == [warm]
    assert in_warm_pool(cloud) == {}


# ---- volumes ---------------------------------------------------------------------------------------------------------


def volumes(lab: Lab, instance_id: str) -> dict[str, dict[str, Any]]:
    """Return an instance's volumes by device."""
    of_it = [{"Name": "attachment.instance-id", "Values": [instance_id]}]
    found = lab.aws("ec2").describe_volumes(Filters=of_it)["Volumes"]
    return {each["Attachments"][0]["Device"]: each for each in found}


def test_the_data_volume_is_new_encrypted_and_of_no_snapshot(cloud: Lab) -> None:
    cloud.change(pace={"attaching_s": 3600})
    (instance,) = launch(cloud, 1)
    found = volumes(cloud, instance.id)
    assert set(found) == {ROOT, DATA}
    assert found[ROOT]["SnapshotId"].startswith("snap-")
    data, (attachment,) = found[DATA], found[DATA]["Attachments"]
    assert (data["SnapshotId"], data["Encrypted"], data["State"]) == ("", True, "in-use")
    assert (attachment["InstanceId"], attachment["State"]) == (instance.id, "attaching")
    (reservation,) = cloud.aws("ec2").describe_instances(InstanceIds=[instance.id])["Reservations"]
    launched = reservation["Instances"][0]["LaunchTime"].replace(microsecond=0)
    assert launched <= data["CreateTime"] <= attachment["AttachTime"]
    cloud.change(pace={"attaching_s": 0})
    wait_until(lambda: volumes(cloud, instance.id)[DATA]["Attachments"][0]["State"] == "attached", 60, "attached")
    with cloud.injecting(service="ec2", operation="DescribeVolumes", empty=True):
        assert volumes(cloud, instance.id) == {}


def test_a_replaced_root_volume_leaves_the_data_volume(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    before = volumes(cloud, instance.id)
    cloud.replace_root_volume(instance.id)
    wait_until(lambda: volumes(cloud, instance.id)[ROOT]["VolumeId"] != before[ROOT]["VolumeId"], 60, "a new root")
    assert volumes(cloud, instance.id)[DATA] == before[DATA]


def test_volumes_go_with_their_instance(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    ids = [each["VolumeId"] for each in volumes(cloud, instance.id).values()]
    cloud.terminate(instance.id)
    left = {each["VolumeId"] for each in cloud.aws("ec2").describe_volumes()["Volumes"]}
    assert not left & set(ids)
