"""The agent's client starts and reboots instances in the emulated AWS, under the printed policy."""

import sys
from collections.abc import Iterator

import pytest

from agent.aws.ec2 import Ec2Cloud
from agent.aws.session import Aws
from agent.interfaces import Cloud
from agent.model.faults import Refused
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason
from lab.aws.foundation import IMAGE
from lab.client import Instance, Lab
from lab.spec import REGION, LabSpec
from tests.kit.aws.moto_server import PATIENT, use_endpoint
from tests.kit.lab.fixtures import STAND_IN
from tests.kit.lab.harness import role_keys, running_lab, stays, wait_until
from tests.kit.lab.instance_role import RolePolicy
from tests.lab.idle_group import GROUP, boots, launch, put_hook, wait_state

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

NEVER_S = 3600


@pytest.fixture(scope="module")
def shared_cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    spec = LabSpec(instances=0, agent_command=STAND_IN, etcd=sys.executable, enforces_iam=True)
    with running_lab(spec.with_pace(boot_s=0.1, pending_s=0.2), tmp_path_factory.mktemp("cloud") / "lab") as lab:
        yield lab


@pytest.fixture
def two(cloud: Lab) -> list[Instance]:
    return launch(cloud, 2)


@pytest.fixture
def other(two: list[Instance]) -> Instance:
    return two[1]


@pytest.fixture
def peer(cloud: Lab, two: list[Instance], monkeypatch: pytest.MonkeyPatch) -> Cloud:
    """The client of the first instance's agent."""
    use_endpoint(monkeypatch, cloud.endpoint)
    for name, value in role_keys(two[0]).items():
        monkeypatch.setenv(name.upper(), value)
    return Ec2Cloud(Aws(REGION, PATIENT, PATIENT), InstanceId(two[0].id))


def wait_boots(instance: Instance, count: int) -> None:
    wait_until(lambda: len(boots(instance)) == count, 60, f"boot {count}")


def test_an_instance_starts_in_its_terminating_hook_once_it_has_stopped(
    cloud: Lab, peer: Cloud, other: Instance
) -> None:
    name = InstanceId(other.id)
    put_hook(cloud, "TERMINATING")
    cloud.change(pace={"stopping_s": 3})
    cloud.aws("ec2").stop_instances(InstanceIds=[name])
    with pytest.raises(Refused, match="IncorrectInstanceState") as raised:
        peer.start_instance(name)
    assert raised.value.unknown.why is UnknownReason.OURS

    wait_state(cloud, other, "Terminating:Wait")
    wait_until(lambda: cloud.instance(name).state == "stopped", 60, "the stop")
    peer.start_instance(name)
    wait_boots(other, 2)
    assert cloud.instance(name).lifecycle == "Terminating:Wait"
    assert cloud.instance(name).health == "Unhealthy"


def test_a_second_start_changes_nothing(cloud: Lab, peer: Cloud, other: Instance) -> None:
    peer.start_instance(InstanceId(other.id))
    stays(lambda: cloud.instance(other.id).state == "running" and len(boots(other)) == 1, 1, "its first boot")


def test_without_the_grant_a_start_succeeds_and_the_instance_stops_again(
    cloud: Lab, peer: Cloud, other: Instance
) -> None:
    RolePolicy(cloud).without("GrantBootKeys")
    put_hook(cloud, "TERMINATING")
    cloud.change(pace={"pending_s": 2})
    cloud.aws("ec2").stop_instances(InstanceIds=[other.id])

    peer.start_instance(InstanceId(other.id))
    assert cloud.instance(other.id).state == "pending"
    wait_until(lambda: cloud.instance(other.id).state == "stopped", 60, "the fall back")
    assert len(boots(other)) == 1

    cloud.start_again(other.id)  # by a caller that may create the grant
    wait_boots(other, 2)


def test_a_hung_instance_reboots_only_when_ec2_forces_it(cloud: Lab, peer: Cloud, other: Instance) -> None:
    cloud.change(pace={"forced_reboot_s": NEVER_S, "impaired_s": NEVER_S})
    cloud.hang(other.id)
    peer.reboot_instance(InstanceId(other.id))
    stays(lambda: cloud.instance(other.id).frozen, 1, "the hang")

    cloud.change(pace={"forced_reboot_s": 0})
    wait_boots(other, 2)
    cloud.change(pace={"impaired_s": 0})
    stays(lambda: cloud.instance(other.id).health == "Healthy", 1, "passed status checks")
    assert len(boots(other)) == 2


def test_a_reboot_is_refused_for_a_stopped_instance_and_ignored_for_a_terminated_one(
    cloud: Lab, peer: Cloud, other: Instance
) -> None:
    name = InstanceId(cloud.stop(other.id))
    with pytest.raises(Refused, match="IncorrectState"):
        peer.reboot_instance(name)

    cloud.terminate(name)
    peer.reboot_instance(name)
    assert cloud.instance(name).state == "terminated"


def test_a_peers_heartbeat_delays_a_termination(cloud: Lab, peer: Cloud, other: Instance) -> None:
    name = InstanceId(other.id)
    peer.heartbeat_hook_of(name, GROUP)  # without a hook it is no error
    put_hook(cloud, "TERMINATING")
    peer.heartbeat_hook_of(name, GROUP)  # nor with one that does not wait

    cloud.aws("ec2").stop_instances(InstanceIds=[name])
    wait_state(cloud, other, "Terminating:Wait")
    peer.heartbeat_hook_of(name, GROUP)
    heartbeats = [call for call in cloud.calls() if call["operation"] == "RecordLifecycleActionHeartbeat"]
    assert [(name in call["resource"], call["status"]) for call in heartbeats] == [(True, 400), (True, 200)]


def test_the_role_boots_no_instance_of_another_cluster(cloud: Lab, peer: Cloud) -> None:
    tags = [{"ResourceType": "instance", "Tags": [{"Key": "etcd-cluster", "Value": "another"}]}]
    launched = cloud.aws("ec2").run_instances(ImageId=IMAGE, MinCount=1, MaxCount=1, TagSpecifications=tags)
    for boot in (peer.start_instance, peer.reboot_instance):
        with pytest.raises(Refused) as raised:
            boot(launched["Instances"][0]["InstanceId"])
        assert raised.value.unknown.why is UnknownReason.DENIED
