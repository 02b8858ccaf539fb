"""EBS in the emulated AWS: its states, its refusals, its faults, and the data of its volumes."""

from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from lab.aws.ec2.launch_volumes import DATA
from lab.aws.ec2.volume_folders import VolumeFolders
from lab.aws.foundation import client
from lab.client import Instance, Lab
from tests.kit.lab.fixtures import STAND_IN, MakeLab
from tests.kit.lab.harness import role_keys, wait_until
from tests.lab.command_line import run_lab
from tests.lab.idle_group import boots, launch

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]
DEVICE = "/dev/sdf"


def create(lab: Lab, zone: str = "eu-west-1a", **more: Any) -> str:
    return str(lab.aws("ec2").create_volume(**{"AvailabilityZone": zone, "Size": 1, **more})["VolumeId"])


def attach(lab: Lab, volume: str, instance: Instance, device: str = DEVICE) -> str:
    return str(lab.aws("ec2").attach_volume(VolumeId=volume, InstanceId=instance.id, Device=device)["State"])


def described(lab: Lab, volume: str) -> dict[str, Any]:
    found: dict[str, Any] = lab.aws("ec2").describe_volumes(VolumeIds=[volume])["Volumes"][0]
    return found


def state(lab: Lab, volume: str) -> str:
    """Return the state of the volume's attachment, or else its own."""
    found = described(lab, volume)
    return str((found["Attachments"] or [found])[0]["State"])


def wait_state(lab: Lab, volume: str, wanted: str) -> None:
    wait_until(lambda: state(lab, volume) == wanted, 30, f"{volume} to be {wanted}")


def refusal(call: Callable[[], object]) -> str:
    with pytest.raises(ClientError) as raised:
        call()
    return str(raised.value.response["Error"]["Code"])


def test_each_step_in_the_life_of_a_volume_takes_its_time(cloud: Lab) -> None:
    (instance,), ec2 = launch(cloud, 1), cloud.aws("ec2")
    cloud.change(pace=dict.fromkeys(("creating_s", "attaching_s", "detaching_s", "deleting_s"), 3600))
    volume = create(cloud, instance.zone)
    assert (state(cloud, volume), refusal(lambda: attach(cloud, volume, instance))) == ("creating", "IncorrectState")
    cloud.change(pace={"creating_s": 0})
    wait_state(cloud, volume, "available")
    assert (attach(cloud, volume, instance), state(cloud, volume)) == ("attaching", "attaching")
    cloud.change(pace={"attaching_s": 0})
    wait_state(cloud, volume, "attached")
    assert described(cloud, volume)["Attachments"][0]["DeleteOnTermination"] is False
    assert (ec2.detach_volume(VolumeId=volume)["State"], state(cloud, volume)) == ("detaching", "detaching")
    assert refusal(lambda: attach(cloud, volume, instance, "/dev/sdg")) == "VolumeInUse"
    cloud.change(pace={"detaching_s": 0})
    wait_state(cloud, volume, "available")
    ec2.delete_volume(VolumeId=volume)
    assert state(cloud, volume) == "deleting"
    cloud.change(pace={"deleting_s": 0})
    by_id = [{"Name": "volume-id", "Values": [volume]}]
    wait_until(lambda: not ec2.describe_volumes(Filters=by_id)["Volumes"], 30, "the end of the volume")


def test_ec2_refuses_what_moto_accepts(cloud: Lab) -> None:
    (one, other), ec2 = launch(cloud, 2), cloud.aws("ec2")
    volume, second = create(cloud, one.zone), create(cloud, one.zone)
    assert refusal(lambda: attach(cloud, volume, other)) == "InvalidVolume.ZoneMismatch"
    assert refusal(lambda: attach(cloud, volume, one, DATA)) == "InvalidParameterValue"
    assert refusal(lambda: ec2.detach_volume(VolumeId=volume)) == "IncorrectState"
    attach(cloud, volume, one)
    assert refusal(lambda: attach(cloud, volume, one, "/dev/sdg")) == "VolumeInUse"
    assert refusal(lambda: attach(cloud, second, one, "/dev/xvdf")) == "InvalidParameterValue"
    assert refusal(lambda: ec2.delete_volume(VolumeId=volume)) == "VolumeInUse"
    assert refusal(lambda: ec2.detach_volume(VolumeId=volume, InstanceId=other.id)) == "InvalidAttachment.NotFound"


def test_a_client_token_creates_one_volume(cloud: Lab) -> None:
    assert create(cloud, ClientToken="once") == create(cloud, ClientToken="once") != create(cloud, ClientToken="twice")
    assert refusal(lambda: create(cloud, ClientToken="once", Size=2)) == "IdempotentParameterMismatch"


def test_the_client_token_of_a_deleted_volume_is_refused(cloud: Lab) -> None:
    volume = create(cloud, ClientToken="spent")
    wait_state(cloud, volume, "available")
    cloud.aws("ec2").delete_volume(VolumeId=volume)
    assert refusal(lambda: create(cloud, ClientToken="spent")) == "IdempotentParameterMismatch"


def test_volumes_stay_stuck_until_the_fault_ends(cloud: Lab) -> None:
    (instance,), ec2 = launch(cloud, 1), cloud.aws("ec2")
    with cloud.refusing("stuck-creating"):
        volume = create(cloud, instance.zone)
        assert state(cloud, volume) == "creating"
    wait_state(cloud, volume, "available")
    with cloud.refusing("stuck-attaching"):
        attach(cloud, volume, instance)
        assert state(cloud, volume) == "attaching"
    wait_state(cloud, volume, "attached")
    with cloud.refusing("stuck-detaching"):
        ec2.detach_volume(VolumeId=volume)
        assert state(cloud, volume) == "detaching"
        ec2.detach_volume(VolumeId=volume, Force=True)
        assert state(cloud, volume) == "available"


def test_errors_limits_and_a_taken_device_name(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    volume = create(cloud, instance.zone)
    with cloud.refusing("volume-error"):
        broken = create(cloud, instance.zone)
    assert (state(cloud, broken), refusal(lambda: attach(cloud, broken, instance))) == ("error", "IncorrectState")
    with cloud.refusing("volume-limit", "attachment-limit"):
        assert refusal(lambda: create(cloud)) == "VolumeLimitExceeded"
        assert refusal(lambda: attach(cloud, volume, instance)) == "AttachmentLimitExceeded"
    with cloud.refusing("device-taken"):
        assert refusal(lambda: attach(cloud, volume, instance)) == "InvalidParameterValue"
        assert attach(cloud, volume, instance, "/dev/sdg") == "attaching"


def test_an_attachment_outlives_its_instance_and_the_volume_outlives_both(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    volume = create(cloud, instance.zone)
    attach(cloud, volume, instance)
    cloud.change(pace={"releasing_s": 3600})
    cloud.terminate(instance.id)
    assert cloud.instance(instance.id).state == "terminated"
    of_it = [{"Name": "attachment.instance-id", "Values": [instance.id]}]
    assert [each["VolumeId"] for each in cloud.aws("ec2").describe_volumes(Filters=of_it)["Volumes"]] == [volume]
    cloud.change(pace={"releasing_s": 0})
    wait_state(cloud, volume, "available")


def test_answers_lag_and_actions_do_not(cloud: Lab) -> None:
    (instance,) = launch(cloud, 1)
    cloud.change(pace={"volume_lag_s": 3600})
    volume = create(cloud, instance.zone)
    assert refusal(lambda: described(cloud, volume)) == "InvalidVolume.NotFound"
    assert attach(cloud, volume, instance) == "attaching"
    cloud.change(pace={"volume_lag_s": 0.2})
    by_id = [{"Name": "volume-id", "Values": [volume]}, {"Name": "attachment.status", "Values": ["attached"]}]
    wait_until(lambda: cloud.aws("ec2").describe_volumes(Filters=by_id)["Volumes"], 30, "the late answer")


def test_a_zone_that_is_down_gets_no_instance_and_no_volume(cloud: Lab) -> None:
    assert run_lab("refuse", "zone-down=a", folder=cloud.folder).stdout == "refusals: zone-down=a\n"
    assert {each.zone for each in launch(cloud, 3)} == {"eu-west-1b", "eu-west-1c"}
    assert refusal(lambda: create(cloud, "eu-west-1a")) == "Unavailable"
    wrong = run_lab("refuse", "everything", folder=cloud.folder)
    assert (wrong.returncode, cloud.status()["refusals"]) == (1, ["zone-down=a"])


# ---- the data --------------------------------------------------------------------------------------------------------


def test_a_volume_is_never_mounted_twice(tmp_path: Path) -> None:
    folders = VolumeFolders(tmp_path / "volumes", lambda _: nullcontext())
    assert folders.mount("vol-1", "i-1", tmp_path / "one")
    assert not folders.mount("vol-1", "i-2", tmp_path / "other")
    assert folders.mounted_twice == ["vol-1 is mounted twice: by i-1 and by i-2"]


def test_data_moves_with_its_volume_and_a_snapshot_keeps_what_it_was(make_lab: MakeLab) -> None:
    lab = make_lab(instances=1, kept_volumes=True, agent_command=STAND_IN, enforces_iam=True)
    first = wait_until(lambda: next(filter(boots, lab.instances()), None), 60, "a boot")
    volume, ec2 = lab.instance(first.id).volume, lab.aws("ec2")
    snapshot = ec2.create_snapshot(VolumeId=volume)["SnapshotId"]
    lab.terminate(first.id)
    second = wait_until(lambda: next((each for each in lab.instances() if len(boots(each)) == 2), None), 60, "a move")
    assert (lab.instance(second.id).volume, list(first.disk.iterdir())) == (volume, [])
    assert second.address != first.address
    restored = create(lab, first.zone, SnapshotId=snapshot, Size=20)
    assert len((lab.folder / "volumes" / restored / "boots").read_text().split()) == 1

    ec2.detach_volume(VolumeId=volume)
    assert state(lab, volume) == "busy"
    ec2.detach_volume(VolumeId=volume, Force=True)
    wait_until(lambda: not lab.instance(second.id).volume, 30, "the loss of the disk")
    assert state(lab, volume) == "available"


# ---- IAM -------------------------------------------------------------------------------------------------------------


def test_the_role_reaches_only_its_own_instance_and_the_clusters_volumes(make_lab: MakeLab) -> None:
    lab = make_lab(instances=2, kept_volumes=True, agent_command=STAND_IN, enforces_iam=True)
    wait_until(lambda: sum(bool(each.volume) for each in lab.instances()) == 2, 60, "two mounts")
    one, other = lab.instances()
    role, tags = client("ec2", lab.endpoint, role_keys(one)), described(lab, one.volume)["Tags"]
    tagged = {"TagSpecifications": [{"ResourceType": "volume", "Tags": tags}]}
    new, retired = {"AvailabilityZone": one.zone, "Size": 1}, [{"Key": "etcd-asg-agent:retired", "Value": "true"}]
    ours, foreign = role.create_volume(**new, **tagged, Encrypted=True)["VolumeId"], create(lab, one.zone)
    snapshot = lab.aws("ec2").create_snapshot(VolumeId=foreign)["SnapshotId"]
    denied: dict[str, Callable[[], object]] = {
        "unencrypted": lambda: role.create_volume(**new, **tagged),
        "untagged": lambda: role.create_volume(**new, Encrypted=True),
        "from a snapshot": lambda: role.create_volume(**new, **tagged, Encrypted=True, SnapshotId=snapshot),
        "a foreign volume": lambda: role.attach_volume(VolumeId=foreign, InstanceId=one.id, Device="/dev/sdg"),
        "to another instance": lambda: role.attach_volume(VolumeId=ours, InstanceId=other.id, Device="/dev/sdg"),
        "from another instance": lambda: role.detach_volume(VolumeId=other.volume),
        "adopting": lambda: role.create_tags(Resources=[foreign], Tags=tags),
        "removing all tags": lambda: role.delete_tags(Resources=[ours]),
        "deleting": lambda: role.delete_volume(VolumeId=ours),
    }
    assert {what: refusal(call) for what, call in denied.items()} == dict.fromkeys(denied, "UnauthorizedOperation")
    role.create_tags(Resources=[ours], Tags=retired)
    role.attach_volume(VolumeId=ours, InstanceId=one.id, Device="/dev/sdg")
    role.detach_volume(VolumeId=ours, InstanceId=one.id)

    autoscaling = client("autoscaling", lab.endpoint, role_keys(one))
    set_health = partial(autoscaling.set_instance_health, InstanceId=one.id, HealthStatus="Healthy")
    set_health()
    lab.aws("autoscaling").delete_tags(
        Tags=[{"ResourceId": "lab", "ResourceType": "auto-scaling-group", "Key": "etcd-cluster"}]
    )
    assert refusal(set_health) == "AccessDenied", "the instance's group no longer has the cluster's tag"


# ---- the command line ------------------------------------------------------------------------------------------------


def test_up_starts_a_lab_with_kept_volumes(tmp_path: Path, etcd_binary: str) -> None:
    folder = tmp_path / "lab"
    assert run_lab("up", "--pace", "attaching=soon", folder=folder).returncode == 2
    try:
        words = ("--kept-volumes", "--instances", "1", "--pace", "attaching=1", "--etcd", etcd_binary)
        assert "VOLUME" in run_lab("up", *words, folder=folder).stdout
        lab = Lab.attach(folder)
        volume = wait_until(lambda: lab.instances()[0].volume, 60, "the mount")
        assert volume in run_lab("status", folder=folder).stdout
        assert volume in run_lab("logs", "any", "--volumes", folder=folder).stdout
    finally:
        run_lab("down", folder=folder)
    assert not folder.exists()
