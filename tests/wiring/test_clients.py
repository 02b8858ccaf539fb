"""What the wiring asks of IMDS, and when it refuses. IMDS is the lab's on loopback, and AWS is never called."""

import os
import threading
from pathlib import Path

import pytest

from agent.aws.retries import CommandRetries, Retries
from agent.model.faults import Refused, Unavailable
from agent.model.observation import OPERATOR
from agent.settings import loading
from agent.settings.schema import Settings
from agent.wiring.clients import Wiring
from agent.wiring.instance import InstanceWiring, wire
from tests.kit.aws.imds_server import DOCUMENT, IDENTITY, LabImds


@pytest.fixture(autouse=True)
def environment(imds: LabImds, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [each for each in os.environ if each.startswith("AWS_") or each.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.gateway.url)
    monkeypatch.setenv("AWS_CONFIG_FILE", os.devnull)


def settings(root: Path, **more: str) -> Settings:
    given = {"cluster.name": "prod", "storage.bucket": "acme", "etcd.data_root": str(root), **more}
    return loading.load(Path(os.devnull), {}, given)


def test_with_a_region_the_bucket_and_the_volumes_need_no_imds(
    imds: LabImds, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_DEFAULT_REGION", "eu-west-1")
    wiring = Wiring(settings(tmp_path))
    assert all((wiring.bucket, wiring.store, wiring.chunks, wiring.ebs, wiring.etcd))
    assert imds.token_requests == 0


def test_imds_is_asked_once_for_the_region_and_once_for_the_instance(imds: LabImds, tmp_path: Path) -> None:
    wiring = Wiring(settings(tmp_path)).require_discovery()
    wiring.archive_tasks(tmp_path)
    assert wiring.me.instance == IDENTITY["instanceId"]
    assert len(imds.gateway.requests(DOCUMENT)) == 2


def test_a_commands_transfers_cannot_use_up_the_retries_of_its_other_requests(tmp_path: Path) -> None:
    wiring = Wiring(settings(tmp_path))
    transfers, others = (
        each._objects.aws._s3_retries for each in (wiring.archive_tasks(tmp_path).store, wiring.bucket)
    )
    while transfers.transfer_retry_delay(1) is not None:
        pass
    assert others.transfer_retry_delay(1) is not None


def test_only_commands_repeat_a_timeout_because_a_round_has_a_time_limit(tmp_path: Path) -> None:
    command, agent = Wiring(settings(tmp_path)), InstanceWiring(settings(tmp_path), stop=threading.Event())
    assert type(InstanceWiring(settings(tmp_path)).aws._s3_retries) is CommandRetries
    sessions = (command.aws, command.archive_tasks(tmp_path).store._objects.aws, agent.aws)
    assert [type(each._s3_retries) for each in sessions] == [CommandRetries, CommandRetries, Retries]


def test_elsewhere_the_fleet_needs_first_a_region_and_then_tags(imds: LabImds, tmp_path: Path) -> None:
    imds.texts[DOCUMENT] = "{}"
    with pytest.raises(Refused, match="set AWS_REGION"):
        Wiring(settings(tmp_path)).require_discovery()
    with pytest.raises(Refused, match=r"set discovery\.tags"):
        Wiring(settings(tmp_path), region="eu-west-1").require_discovery()
    tagged = settings(tmp_path, **{"discovery.tags": "etcd-cluster=prod"})
    assert Wiring(tagged, region="eu-west-1").require_discovery().me is OPERATOR


def test_an_agent_is_never_taken_for_an_operator(
    imds: LabImds, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_REGION", "eu-west-1")
    imds.texts[DOCUMENT] = "{}"
    with pytest.raises(Unavailable, match="IMDS"):
        wire(settings(tmp_path, **{"discovery.tags": "etcd-cluster=prod"}))


def test_an_agents_clients_are_built_before_its_threads_use_them(tmp_path: Path) -> None:
    assert {"clients", "cloud", "bucket", "tasks", "shipper"} <= set(vars(wire(settings(tmp_path))))
