"""The EBS client and the `volumes` commands against moto and the lab's IMDS, and the note for the next boot."""

import io
import json
import re
import stat
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl
from uuid import uuid4

import pytest

from agent.aws.ebs import Ebs
from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.client import S3Bucket
from agent.cli.main import main
from agent.cli.volumes.note import Note
from agent.model.aws.ebs import CLUSTER_TAG, DeviceTaken, OverQuota, Owner, TokenSpent, VolumeBusy, VolumeSize
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber, InstanceId, MemberId, VolumeId
from agent.model.known import UnknownReason
from tests.kit.aws.imds_server import DOCUMENT, IDENTITY, STATE, LabImds
from tests.kit.aws.moto_server import DROP, REAL, REGION, Gateway, client, ec2_error, unavailable
from tests.kit.examples.cluster import A, record

ZONE, SIZE = f"{REGION}a", VolumeSize("gp3", 20, 3000, 125)
ONE = GenerationNumber(1)


class Cluster:
    """A cluster with one generation, and one instance on which commands run."""

    def __init__(self, gateway: Gateway, imds: LabImds, folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.gateway, self.imds, self.folder, self._capsys = gateway, imds, folder, capsys
        name, self.ec2 = f"c{uuid4().hex[:12]}", client("ec2")
        self.ebs, self.bucket = (
            Ebs(Aws(REGION), Owner.of(name, REAL, "etcd")),
            S3Bucket(Objects(Aws(REGION), REAL, "etcd", name)),
        )
        self.name = name
        self.bucket.create_generation(replace(record(A), cluster=name))
        where = {"AvailabilityZone": ZONE}
        (launched,) = self.ec2.run_instances(ImageId="ami-12345678", MinCount=1, MaxCount=1, Placement=where)[
            "Instances"
        ]
        self.instance = InstanceId(launched["InstanceId"])
        imds.texts[DOCUMENT] = json.dumps({**IDENTITY, "instanceId": self.instance, "availabilityZone": ZONE})
        self.id_file = folder / "run" / "volume"
        (folder / "config.toml").write_text(
            f'[cluster]\nname = "{name}"\n[storage]\nbucket = "{REAL}"\nprefix = "etcd"\n'
            f'[etcd]\ndata_root = "{folder}"\n[volumes]\nkept = true\nid_file = "{self.id_file}"\n'
        )
        gateway.clear()

    def run(self, *words: str) -> tuple[int, str]:
        code = main([*words, "--config", str(self.folder / "config.toml")])
        return code, "".join(self._capsys.readouterr())

    def attach(self, *more: str) -> VolumeId:
        code, output = self.run("volumes", "attach", *more)
        assert code == 0, output
        return VolumeId(self.id_file.read_text().strip())

    def free_volume(self, *, used: bool = False, retired: bool = False, zone: str = ZONE) -> VolumeId:
        volume = self.ebs.create(InstanceId("i-0123456789abcdef0"), zone, SIZE, 0, {})
        if used or retired:
            self.record_use(volume, "its member was replaced" if retired else "")
        return volume

    def record_use(self, volume: VolumeId, retired: str = "") -> None:
        now = datetime.now(UTC)
        self.bucket.write_volume_entry(VolumeEntry(volume, 1, ZONE, ONE, A, MemberId(0xAB), now, retired))

    def sent(self, operation: str) -> list[dict[str, str]]:
        return [dict(parse_qsl(each.split(" ", 2)[2])) for each in self.gateway.requests(f"Action={operation}&")]

    def listed(self) -> dict[str, Any]:
        return {each["volume"]: each for each in json.loads(self.run("volumes", "list", "--json")[1])["volumes"]}


@pytest.fixture
def cluster(
    gateway: Gateway, imds: LabImds, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Cluster:
    gateway.clear()
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.gateway.url)
    monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
    monkeypatch.setenv("AWS_REGION", REGION)
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    return Cluster(gateway, imds, tmp_path, capsys)


# ---- the client ------------------------------------------------------------------------------------------------------


def test_a_listing_has_only_this_clusters_volumes_even_if_ec2_takes_a_tag_for_a_pattern(cluster: Cluster) -> None:
    here, elsewhere = cluster.free_volume(), cluster.free_volume(zone=f"{REGION}b")
    assert [each.id for each in cluster.ebs.listed(ZONE)] == [here]
    assert {each.id for each in cluster.ebs.listed()} == {here, elsewhere}
    assert Ebs(Aws(REGION), replace(cluster.ebs.owner, bucket="*")).listed() == ()
    assert [each.id for each in cluster.ebs.known([here, VolumeId("vol-00000000")])] == [here]


def test_a_listing_has_all_pages_or_is_unknown(cluster: Cluster) -> None:
    volume, first = cluster.free_volume(), b"<R><volumeSet/><nextToken>more</nextToken></R>"
    cluster.gateway.spoil("Action=DescribeVolumes", 200, first)
    assert [each.id for each in cluster.ebs.listed()] == [volume]
    cluster.gateway.spoil("Action=DescribeVolumes", 200, first)
    cluster.gateway.spoil("NextToken=more", 500)
    with unavailable(UnknownReason.FAILED):
        cluster.ebs.listed()
    for body in (b"<R/>", b"<R><volumeSet><item><volumeId>vol-1</volumeId></item></volumeSet></R>"):
        cluster.gateway.spoil("Action=DescribeVolumes", 200, body)
        with unavailable(UnknownReason.MALFORMED):
            cluster.ebs.listed()


def test_the_client_token_depends_only_on_the_instance_the_cluster_and_the_number(cluster: Cluster) -> None:
    other = Ebs(Aws(REGION), replace(cluster.ebs.owner, bucket="other"))
    for ebs, number in ((cluster.ebs, 0), (Ebs(Aws(REGION), cluster.ebs.owner), 0), (cluster.ebs, 1), (other, 0)):
        ebs.create(cluster.instance, ZONE, SIZE, number, {})
    tokens = [each["ClientToken"] for each in cluster.sent("CreateVolume")]
    assert (tokens[0], len(set(tokens))) == (tokens[1], 3)
    assert max(map(len, tokens)) <= 64


@pytest.mark.parametrize(
    ("code", "message", "kind"),
    [
        ("VolumeInUse", "vol-1 is already attached to an instance", VolumeBusy),
        ("IncorrectState", "vol-1 is not 'available'.", VolumeBusy),
        ("InvalidVolume.NotFound", "The volume 'vol-1' does not exist.", VolumeBusy),
        ("IncorrectState", "Instance 'i-1' is not 'running'.", Unavailable),
        ("InvalidInstanceID.NotFound", "The instance ID 'i-1' does not exist", Unavailable),
        ("InvalidParameterValue", "Attachment point /dev/sdf is already in use", DeviceTaken),
        ("InvalidDevice.InUse", "", DeviceTaken),
        ("InvalidParameterValue", "/dev/x is not a valid EBS device name", Refused),
        ("IdempotentParameterMismatch", "", TokenSpent),
        ("AttachmentLimitExceeded", "", OverQuota),
        ("RequestLimitExceeded", "", Unavailable),
    ],
)
def test_errors_by_what_the_caller_does_next(gateway: Gateway, code: str, message: str, kind: type[Exception]) -> None:
    gateway.spoil("Action=AttachVolume", 400, ec2_error(code).replace(b"said the test", message.encode()))
    with pytest.raises(kind) as raised:
        Ebs(Aws(REGION), Owner("prod", REAL)).attach(VolumeId("vol-1"), A, "/dev/sdf")
    assert type(raised.value) is kind


def test_a_lost_reply_to_an_attachment_is_reported_and_not_repeated(cluster: Cluster) -> None:
    volume = cluster.free_volume()
    cluster.gateway.spoil("Action=AttachVolume", DROP, after=True)
    with unavailable(UnknownReason.UNREACHABLE):
        cluster.ebs.attach(volume, cluster.instance, "/dev/sdf")
    assert len(cluster.sent("AttachVolume")) == 1


def test_a_denial_never_suggests_a_statement_without_its_conditions(cluster: Cluster) -> None:
    cluster.gateway.spoil("Action=(Attach|Delete)Volume", 403, ec2_error("UnauthorizedOperation"), times=2)
    with pytest.raises(Refused, match="add AttachVolumes and AttachHere from `etcd-asg-agent iam-policy`"):
        cluster.ebs.attach(VolumeId("vol-1"), A, "/dev/sdf")
    with pytest.raises(Refused, match="use an operator's credentials"):
        cluster.ebs.delete(VolumeId("vol-1"))


def test_the_retired_tag_is_set_and_removed(cluster: Cluster) -> None:
    volume = cluster.free_volume()
    for retired in (True, False):
        cluster.ebs.show_retired(volume, retired)
        assert [each.shown_retired for each in cluster.ebs.listed()] == [retired]


# ---- attach, new-volume and detach -----------------------------------------------------------------------------------


def test_without_kept_volumes_nothing_is_asked(cluster: Cluster) -> None:
    assert cluster.run("volumes", "attach", "--set=volumes.kept=false") == (0, "")
    assert cluster.run("volumes", "detach", "--set=volumes.kept=false")[0] == 1
    assert cluster.gateway.heard == cluster.imds.gateway.heard == []


def test_a_volume_is_created_by_the_settings_and_is_new_until_it_is_used(cluster: Cluster) -> None:
    volume = cluster.attach("--set=volumes.size=1500MiB", "--set=volumes.type=gp2")
    (created,) = cluster.sent("CreateVolume")
    assert (created["Size"], created["VolumeType"], created["Encrypted"]) == ("2", "gp2", "true")
    assert not {"Iops", "Throughput", "KmsKeyId"} & set(created)
    (listed,) = cluster.ebs.listed()
    assert (listed.id, listed.created_for) == (volume, cluster.instance)
    assert [(each.instance, each.deleted_with_instance) for each in listed.attachments] == [(cluster.instance, False)]
    assert stat.S_IMODE(cluster.id_file.stat().st_mode) == 0o644
    assert cluster.run("new-volume", volume) == (0, f"{volume} was created by `volumes attach`, and was never used\n")
    assert cluster.run("new-volume", volume, "--set=volumes.kept=false")[0] == 1
    cluster.gateway.spoil("generations.*volumes", 403, times=9)
    assert cluster.run("new-volume", volume)[0] == 1
    cluster.gateway.clear()
    cluster.record_use(volume)
    code, output = cluster.run("new-volume", volume)
    assert (code, "may hold data: the ledger says" in output) == (1, True)


def test_a_members_volume_is_taken_and_a_reboot_asks_only_ec2(cluster: Cluster) -> None:
    retired, used = cluster.free_volume(retired=True), cluster.free_volume(used=True)
    assert cluster.attach() == used
    assert [each.id for each in cluster.ebs.listed() if each.shown_retired] == [retired]
    assert (cluster.folder / "volume").read_text().startswith(f"{used} {cluster.instance} ")
    cluster.id_file.unlink()
    cluster.gateway.clear()
    assert cluster.attach() == used
    assert len(cluster.gateway.heard) == len(cluster.sent("DescribeVolumes"))


def tag_the_root_volume(cluster: Cluster) -> None:
    """Answer as EC2 does after a launch with tags for volumes. moto shows no volume as deleted with its instance."""
    tags = {"Cost Center": "4711", "Name": "root", CLUSTER_TAG: "other"}
    tag_set = "".join(f"<item><key>{key}</key><value>{value}</value></item>" for key, value in tags.items())
    listing = f"""<R><volumeSet><item>
        <volumeId>vol-0root</volumeId><availabilityZone>{ZONE}</availabilityZone><status>in-use</status>
        <volumeType>gp3</volumeType><size>10</size><createTime>2027-01-01T00:00:00Z</createTime>
        <tagSet>{tag_set}</tagSet>
        <attachmentSet><item>
            <instanceId>{cluster.instance}</instanceId><device>/dev/xvda</device><status>attached</status>
            <deleteOnTermination>true</deleteOnTermination>
        </item></attachmentSet>
    </item></volumeSet></R>"""
    cluster.gateway.spoil("Action=DescribeVolumes&.*attachment.instance-id", 200, listing.encode(), times=99)


def test_the_request_for_a_new_volume_has_the_users_tags(cluster: Cluster) -> None:
    tag_the_root_volume(cluster)
    cluster.attach()
    (kept,) = cluster.ebs.listed()
    assert (kept.tags["Cost Center"], kept.tags["Name"]) == ("4711", f"{cluster.name}-etcd-data")
    assert len(cluster.sent("CreateVolume")) == 1
    assert cluster.sent("CreateTags") == []


@pytest.mark.parametrize(("status", "code"), [(403, "UnauthorizedOperation"), (400, "TagPolicyViolation")])
def test_if_ec2_refuses_the_users_tags_they_follow_the_creation(cluster: Cluster, status: int, code: str) -> None:
    tag_the_root_volume(cluster)
    cluster.gateway.spoil("Action=CreateVolume&.*4711", status, ec2_error(code), times=9)
    cluster.attach()
    refused, accepted = cluster.sent("CreateVolume")
    assert refused["ClientToken"] != accepted["ClientToken"]
    (kept,) = cluster.ebs.listed()
    assert kept.tags["Cost Center"] == "4711"


def test_a_request_without_a_clear_answer_is_repeated_as_it_was(cluster: Cluster) -> None:
    """It may have created a volume. With the user's tags it would have another token, and create a second one."""
    tag_the_root_volume(cluster)
    cluster.gateway.spoil("Action=CreateVolume&.*4711", 403, ec2_error("UnauthorizedOperation"), times=1)
    cluster.gateway.spoil("Action=CreateVolume", 500, ec2_error("InternalError"), times=1)
    cluster.attach()
    _, unclear, repeated = cluster.sent("CreateVolume")
    assert repeated == unclear


def test_a_repetition_that_is_refused_goes_on_without_the_users_tags(cluster: Cluster) -> None:
    tag_the_root_volume(cluster)
    cluster.gateway.spoil("Action=CreateVolume", 500, ec2_error("InternalError"), times=1)
    cluster.gateway.spoil("Action=CreateVolume&.*4711", 400, ec2_error("TagPolicyViolation"), times=9)
    cluster.attach()
    assert ["4711" in request.values() for request in cluster.sent("CreateVolume")] == [True, True, False]


def test_a_passing_failure_does_not_drop_the_users_tags(cluster: Cluster) -> None:
    """A new role is denied everything for a moment, and the account may require the tags."""
    tag_the_root_volume(cluster)
    cluster.gateway.spoil("Action=CreateVolume", 403, ec2_error("UnauthorizedOperation"), times=2)
    cluster.attach()
    assert ["4711" in request.values() for request in cluster.sent("CreateVolume")] == [True, False, True]


def test_tags_are_added_and_none_is_removed(cluster: Cluster) -> None:
    cluster.ebs.add_tags(cluster.free_volume(), {"Cost Center": "4711", "empty": ""})
    (kept,) = cluster.ebs.listed()
    assert (kept.tags["Cost Center"], kept.tags["empty"]) == ("4711", "")


def test_a_dry_run_only_confirms_the_termination(cluster: Cluster) -> None:
    cluster.attach()
    assert cluster.run("volumes", "detach", "--dry-run", "--wait=0")[0] == 1
    cluster.imds.texts[STATE] = "Terminated"
    assert cluster.run("volumes", "detach", "--dry-run") == (0, f"{cluster.instance} is terminating\n")
    assert cluster.sent("DetachVolume") == cluster.sent("CompleteLifecycleAction") == []
    assert (cluster.folder / "volume").exists()


def test_only_a_terminating_instance_detaches_and_never_by_force(cluster: Cluster) -> None:
    volume = cluster.attach()
    code, output = cluster.run("volumes", "detach", "--wait=0")
    assert (code, "nothing was detached" in output) == (1, True)
    cluster.imds.texts[STATE] = "Terminated"
    assert cluster.run("volumes", "detach", "--hook-only") == (0, "the terminating hook is completed\n")
    code, output = cluster.run("volumes", "detach", "--set=etcd.data_root=/proc")
    assert (code, "/proc is still mounted" in output) == (1, True)
    assert cluster.sent("DetachVolume") == []
    assert cluster.run("volumes", "detach")[0] == 0
    (sent,) = cluster.sent("DetachVolume")
    assert (sent["VolumeId"], sent["InstanceId"], "Force" in sent) == (volume, cluster.instance, False)
    assert cluster.ebs.listed()[0].attachments == ()
    assert not (cluster.folder / "volume").exists()
    assert cluster.run("volumes", "detach")[0] == 0


def test_the_note_counts_only_for_its_instance_and_cluster_while_the_kernel_has_the_disk(tmp_path: Path) -> None:
    note, volume = Note(tmp_path / "note", A, Owner("prod", REAL), tmp_path), VolumeId("vol-0123456789abcdef0")
    serial = tmp_path / "nvme1n1/device/serial"
    serial.parent.mkdir(parents=True)
    serial.write_text("vol0123456789abcdef0 \n")
    assert note.volume() is None
    note.write(volume)
    assert note.volume() == volume
    assert replace(note, instance=InstanceId("i-0other")).volume() is None
    assert replace(note, owner=Owner("test", REAL)).volume() is None
    serial.write_text("vol0123456789abcdef1\n")
    assert note.volume() is None


# ---- list and delete -------------------------------------------------------------------------------------------------


def test_the_list_shows_each_volume_with_its_use_and_cost(cluster: Cluster) -> None:
    assert cluster.run("volumes", "list") == (0, "The cluster has no kept volumes.\n")
    moving, retired, unused = cluster.free_volume(used=True), cluster.free_volume(retired=True), cluster.free_volume()
    cluster.record_use(missing := VolumeId("vol-00000000"))
    cluster.ec2.delete_tags(Resources=[retired], Tags=[{"Key": "etcd-asg-agent:cluster"}])
    found = cluster.listed()
    assert {name: (each["use"], each["deletable"], each["usd_per_month"]) for name, each in found.items()} == {
        moving: ("moving", False, 1.6),
        retired: ("retired", False, 1.6),
        unused: ("unused", True, 1.6),
        missing: ("moving", False, None),
    }
    assert (found[missing]["ec2"], found[unused]["ledger"]) == (None, None)
    output = re.sub(" +", " ", cluster.run("volumes", "list")[1])
    assert f"{moving} {ZONE} 20 GiB gp3 1.60 available - moving: generation 1, member ab; waits for an" in output
    assert "About 4.80 USD a month, 1.60 of it for retired volumes (list prices of us-east-1" in output
    assert cluster.imds.gateway.heard == []


def test_delete_takes_all_or_nothing_and_asks(cluster: Cluster) -> None:
    used, retired, unused = cluster.free_volume(used=True), cluster.free_volume(retired=True), cluster.free_volume()
    foreign = cluster.ec2.create_volume(Size=1, AvailabilityZone=ZONE)["VolumeId"]
    for words in ((retired, used, "--yes"), (retired, foreign, "--yes"), (retired,)):
        code, output = cluster.run("volumes", "delete", *words)
        assert (code, "nothing was deleted" in output) == (1, True)
    assert cluster.sent("DeleteVolume") == []
    named = f"This changes cluster {cluster.name} in account 123456789012, region eu-west-1.\n"
    assert cluster.run("volumes", "delete", retired, unused, retired, "--yes") == (
        0,
        f"deleted {retired}\ndeleted {unused}\n{named}",
    )
    assert [each.id for each in cluster.ebs.listed()] == [used]


def test_delete_reads_the_ledger_again_after_the_question(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    first, second = cluster.free_volume(), cluster.free_volume()

    class SlowOperator(io.StringIO):
        def isatty(self) -> bool:
            cluster.record_use(second)
            return True

    monkeypatch.setattr("sys.stdin", SlowOperator("delete\n"))
    code, output = cluster.run("volumes", "delete", first, second)
    assert (code, f"{second} cannot be deleted: the ledger has it in use" in output) == (1, True)
    assert cluster.sent("DeleteVolume") == []
