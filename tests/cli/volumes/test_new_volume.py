"""Whether a data volume is new, from EC2 and the boot records. In moto, each instance launches with one volume."""

import os
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from agent.aws.session import Aws
from agent.cli.volumes.origin import BOOTS, AttachedVolume, attached
from agent.cli.volumes.plan.freshness import why_not_new
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.ids import InstanceId, PeerUrl
from agent.model.observation import Me
from packer.image import data_volume
from tests.kit.aws.moto_server import REGION, Gateway, client, ec2_error

BOOT, EARLIER = "0" * 32, "1" * 32
TMPFILES = Path(data_volume.__file__).with_name("root") / "etc/tmpfiles.d/etcd-data-volume.conf"


@dataclass(frozen=True)
class Machine:
    """An instance with its volume, and the record of its boots."""

    gateway: Gateway
    instance: InstanceId
    volume: str
    boots: Path

    def read(self, volume: str = "") -> AttachedVolume:
        me = Me(self.instance, "10.0.0.1", PeerUrl("http://10.0.0.1:2380"), "00000000-0000-0000-0000-000000000000")
        return attached(Aws(REGION), me, volume or self.volume, self.boots)

    def why_not_new(self, volume: str = "") -> str | None:
        found = self.read(volume)
        return why_not_new(found.volume, found.others, found.launch)


@pytest.fixture
def machine(gateway: Gateway, tmp_path: Path) -> Machine:
    gateway.clear()
    (launched,) = client("ec2").run_instances(ImageId="ami-12345678", MinCount=1, MaxCount=1)["Instances"]
    which = [{"Name": "attachment.instance-id", "Values": [launched["InstanceId"]]}]
    (volume,) = client("ec2").describe_volumes(Filters=which)["Volumes"]
    (tmp_path / BOOT).touch()
    return Machine(gateway, InstanceId(launched["InstanceId"]), volume["VolumeId"], tmp_path)


def test_a_volume_of_the_launch_is_new(machine: Machine) -> None:
    assert machine.why_not_new() is None


def test_a_volume_from_a_snapshot_is_not_new(machine: Machine) -> None:
    snapshot = client("ec2").create_snapshot(VolumeId=machine.volume)["SnapshotId"]
    copy = client("ec2").create_volume(SnapshotId=snapshot, AvailabilityZone=f"{REGION}a")["VolumeId"]
    client("ec2").attach_volume(VolumeId=copy, InstanceId=machine.instance, Device="/dev/sdf")
    assert machine.why_not_new(copy) == f"it was created from {snapshot}"


def test_an_earlier_boot_is_seen_by_its_record(machine: Machine) -> None:
    (machine.boots / EARLIER).touch()
    later = (datetime.now(UTC) + timedelta(hours=1)).timestamp()
    os.utime(machine.boots / EARLIER, (later, later))
    assert "has booted before" in (machine.why_not_new() or "")


def test_without_a_record_of_this_boot_nothing_is_proven(machine: Machine) -> None:
    (machine.boots / BOOT).rename(machine.boots / EARLIER)
    with pytest.raises(Refused, match="has no record of this boot"):
        machine.read()
    (machine.boots / EARLIER).unlink()
    machine.boots.rmdir()
    with pytest.raises(Refused, match="cannot be read"):
        machine.read()


def test_the_boots_are_recorded_where_they_are_looked_for() -> None:
    assert f"\nf {BOOTS}/%b " in TMPFILES.read_text()


def test_a_denial_names_the_statement(machine: Machine) -> None:
    machine.gateway.spoil("Action=DescribeVolumes", 403, ec2_error("UnauthorizedOperation"))
    with pytest.raises(Refused, match=r'add \{"Sid":"SeeVolumes".*"ec2:DescribeVolumes"'):
        machine.read()


def test_a_volume_that_ec2_does_not_list_is_unknown(machine: Machine) -> None:
    with pytest.raises(Unavailable, match="does not list vol-0f as attached"):
        machine.read("vol-0f")


@pytest.mark.parametrize(
    ("call", "answer"),
    [
        ("DescribeVolumes", "<volumeSet><item><volumeId>{volume}</volumeId></item></volumeSet>"),
        ("DescribeVolumes", "<volumeSet/><nextToken>more</nextToken>"),
        ("DescribeInstances", "<reservationSet/>"),
    ],
)
def test_half_an_answer_is_unknown(machine: Machine, call: str, answer: str) -> None:
    body = f"<{call}Response>{answer.format(volume=machine.volume)}</{call}Response>".encode()
    machine.gateway.spoil(f"Action={call}", 200, body)
    with pytest.raises(CallError):
        machine.read()
