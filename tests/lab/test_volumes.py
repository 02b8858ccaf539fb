"""What EC2 tells of an instance's volumes, by which the image knows a new data volume from one that holds data."""

from __future__ import annotations

from typing import Any

import pytest

from agent.lab.client import Lab
from agent.lab.volumes import DATA, ROOT
from tests.lab.harness import wait_until
from tests.lab.test_cloud import launch

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


def volumes(lab: Lab, instance_id: str) -> dict[str, dict[str, Any]]:
    """What DescribeVolumes tells, by device."""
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
