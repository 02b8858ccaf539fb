"""The shipment with which a stopping agent ends, against real etcd and moto's S3."""

import shutil
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.daemon.threads import shipping_the_log
from agent.model.bucket.log_archive import ShippingState
from agent.model.containment import reraise
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.moto_server import HANG, Gateway
from tests.kit.etcd.cluster import Server, running, wait_until
from tests.kit.etcd.files import put
from tests.kit.etcd.versions import EtcdVersion

pytestmark = pytest.mark.etcd


@pytest.fixture
def one(version: EtcdVersion, tmp_path: Path, gateway: Gateway) -> Iterator[ArchiveRig]:
    gateway.clear()
    with running(version.etcd, tmp_path, 1) as cluster:
        rig = ArchiveRig(cluster.servers[0], tmp_path / "root")
        put(rig.server.client_url, ["first"])
        rig.begin()
        yield rig


def stop(server: Server) -> None:
    assert server.process is not None
    server.process.terminate()
    server.process.wait(60)


def start(server: Server) -> None:
    server.start([server])
    wait_until(server.healthy, "it does not serve again")


def finish(rig: ArchiveRig) -> bool:
    assert rig.shipper.assignment is not None
    return rig.shipper.finish(rig.shipper.assignment)


@pytest.mark.every_line
def test_the_last_writes_of_a_stopped_etcd_can_be_replayed(one: ArchiveRig) -> None:
    put(one.server.client_url, ["a", "b", "c"])
    revision = one.etcd.status(one.server.client_url).revision
    stop(one.server)
    assert finish(one)
    manifest = one.replay(one.end)
    assert manifest is not None
    assert manifest.name.revision == one.end.revision == revision


def test_a_standby_ships_what_the_shipper_left(version: EtcdVersion, tmp_path: Path, gateway: Gateway) -> None:
    with running(version.etcd, tmp_path, 2) as cluster:
        first = ArchiveRig(cluster.servers[0], tmp_path / "first")
        standby = ArchiveRig(cluster.servers[1], tmp_path / "standby", first.where.cluster)
        standby.ship(first.begin())
        assert standby.shipper.state().state is ShippingState.STANDBY
        for rig in (first, standby):
            put(rig.server.client_url, ["a", "b"])
            rig.etcd.membership(rig.server.client_url)
            applied = rig.etcd.status(rig.server.client_url).applied_index
            assert finish(rig)
            assert (rig.end.instance, rig.end.end.index) == (rig.where.instance, applied)
        gateway.clear()
        assert finish(standby)
        assert gateway.heard == [], "with nothing to ship, a stop does not need S3"


def test_a_disk_that_was_rolled_back_does_not_continue_the_archive(one: ArchiveRig, tmp_path: Path) -> None:
    stop(one.server)
    shutil.copytree(one.server.data, tmp_path / "earlier")
    start(one.server)
    put(one.server.client_url, ["undone"])
    end = one.ship()
    stop(one.server)
    shutil.rmtree(one.server.data)
    (tmp_path / "earlier").rename(one.server.data)
    start(one.server)
    put(one.server.client_url, ["a", "b", "c"])
    assert (finish(one), one.end) == (False, end)


@pytest.mark.parametrize("fault", [403, HANG])
def test_without_s3_the_agent_warns_and_stops(
    one: ArchiveRig, gateway: Gateway, caplog: pytest.LogCaptureFixture, fault: int | str
) -> None:
    put(one.server.client_url, ["a"])
    gateway.spoil(f"PUT .*{one.where.cluster}/log/", fault)
    stopped = threading.Event()
    stopped.set()
    with shipping_the_log(one.shipper, stopped, reraise):
        pass
    assert "the log archive may lack the last writes" in caplog.text
