"""The same tasks on the real task runner and on the simulated one. Where they differ, the simulation is wrong.

This covers what decisions depend on: the disk and the bucket after a task, and which failures are final.
"""

import itertools
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.interfaces import Bucket, TaskRunner
from agent.model.bucket.generation import SourceSnapshot
from agent.model.bucket.snapshot import Manifest, Origin, Rescued
from agent.model.decision.tasks import FetchSource, NoTask, RescueLog, RestoreSource, TakeSnapshot, Task, TaskEnded
from agent.model.faults import Refused
from agent.model.host.disk import Data
from agent.system.clock import SystemClock
from agent.tasks.runner import ThreadTaskRunner
from tests.kit import host_parity
from tests.kit.aws.moto_server import REAL, Gateway, client
from tests.kit.etcd.cluster import Cluster
from tests.kit.host_parity import ME, NONCE, form_alone, identity, inspection_of, not_running, start
from tests.kit.task_rig import GENERATION, Placement, TaskRig

neighbour = host_parity.neighbour

clusters = (f"parity-{number}" for number in itertools.count(1))


class Real(host_parity.Real):
    def __init__(self, cluster: Cluster, root: Path) -> None:
        super().__init__(cluster, root)
        self._rig = TaskRig(Placement(root, next(clusters), cluster.binary, self.client_url, ME))
        self.bucket: Bucket = self._rig.bucket
        self.task_runner: TaskRunner = ThreadTaskRunner(self._rig.tasks.run, SystemClock())

    def lose(self, manifest: Manifest) -> None:
        """Delete the snapshot's data and keep its manifest."""
        s3 = client("s3")
        s3.delete_object(Bucket=REAL, Key=f"etcd/{self._rig.where.cluster}/{manifest.name.data_key}")


class Simulated(host_parity.Simulated):
    def __init__(self) -> None:
        super().__init__()
        self.bucket: Bucket = self._sim.agents[ME].clients.bucket
        self.task_runner: TaskRunner = self._sim.agents[ME].clients.task_runner

    def lose(self, manifest: Manifest) -> None:
        del self._sim.objects[manifest.name.data_key]


Backend = Real | Simulated


@pytest.fixture(params=[pytest.param("real", marks=pytest.mark.etcd), "simulated"])
def backend(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Backend]:
    if request.param == "simulated":
        yield Simulated()
        return
    gateway: Gateway = request.getfixturevalue("gateway")
    gateway.clear()
    real = Real(request.getfixturevalue("neighbour"), tmp_path)
    yield real
    real.host.stop()


def outcome(backend: Backend, task: Task) -> TaskEnded:
    backend.task_runner.begin(task)
    backend.until(lambda: isinstance(backend.task_runner.state(), TaskEnded), f"{task} does not end")
    ended = backend.task_runner.state()
    assert isinstance(ended, TaskEnded)
    assert ended.task == task
    return ended


def made(backend: Backend, task: Task) -> Manifest:
    ended = outcome(backend, task)
    assert (ended.trouble, ended.final) == (None, False)
    assert ended.manifest is not None
    return ended.manifest


def fails(backend: Backend, task: Task, *, final: bool) -> None:
    ended = outcome(backend, task)
    assert ended.trouble is not None
    assert (ended.final, ended.manifest) == (final, None), ended.trouble


def rescue(backend: Backend) -> RescueLog:
    inspection = inspection_of(backend)
    return RescueLog(GENERATION, Rescued(ME, inspection.member_id, inspection.position))


def restoring(backend: Backend, manifest: Manifest) -> RestoreSource:
    source = SourceSnapshot(manifest.name.manifest_key, manifest.name.revision, manifest.sha256, "survivor")
    return RestoreSource(source, NONCE, ME, backend.peer_url, "second", ((ME, backend.peer_url),), raft_index=10**15)


def test_a_snapshot_is_taken_of_an_etcd_that_runs(backend: Backend) -> None:
    assert backend.task_runner.state() == NoTask()
    member, task = form_alone(backend), TakeSnapshot(GENERATION)
    backend.task_runner.begin(task)
    with pytest.raises(Refused):
        backend.task_runner.begin(task)
    backend.until(lambda: isinstance(backend.task_runner.state(), TaskEnded), "it is never taken")
    (listed,) = backend.bucket.snapshots()
    manifest = backend.bucket.manifest(listed.name)
    assert manifest is not None
    assert manifest == getattr(backend.task_runner.state(), "manifest", None)
    assert listed.sound
    assert (manifest.cluster_id, manifest.member_id) == (member.cluster_id, member.member_id)
    assert (manifest.name.generation, manifest.origin, manifest.rescued) == (GENERATION, Origin.SCHEDULE, None)
    assert [each.id for each in manifest.members] == [member.member_id]
    backend.host.stop()
    fails(backend, task, final=False)
    assert len(backend.bucket.snapshots()) == 1


def test_a_rescued_log_continues_as_a_new_cluster(backend: Backend) -> None:
    form_alone(backend)
    backend.kill_etcd()
    before, task = inspection_of(backend), rescue(backend)
    manifest = made(backend, task)
    assert (manifest.origin, manifest.rescued, manifest.cluster_id) == (Origin.RESCUE, task.rescued, before.cluster_id)
    assert manifest.raft_index >= before.position.last_index
    assert inspection_of(backend) == before
    assert not_running(backend)

    assert made(backend, FetchSource(manifest)) == manifest
    assert backend.host.disk().seeds == {manifest.sha256}
    assert outcome(backend, restoring(backend, manifest)).trouble is None
    assert backend.host.disk().restored == {NONCE}
    assert inspection_of(backend) == before

    backend.host.quarantine("fenced")
    backend.host.stamp(identity(backend), prepare=True)
    backend.host.put_in_place(NONCE)
    assert backend.host.disk().seeds == frozenset(), "it is as large as the database"
    start(backend, "new", "second")
    after = inspection_of(backend)
    assert after.cluster_id != before.cluster_id
    assert after.revision >= manifest.name.revision


def test_damaged_data_is_never_rescued_and_stays_as_it_is(backend: Backend) -> None:
    form_alone(backend)
    task = rescue(backend)
    backend.kill_etcd()
    backend.damage()
    before = backend.host.inspect_data()
    fails(backend, task, final=True)
    assert backend.host.inspect_data() == before
    assert backend.host.disk().data is Data.PRESENT
    assert backend.bucket.snapshots() == ()


def test_a_missing_or_different_source_snapshot_is_a_final_failure(backend: Backend) -> None:
    form_alone(backend)
    manifest = made(backend, TakeSnapshot(GENERATION))
    fails(backend, FetchSource(replace(manifest, sha256="ab" * 32)), final=True)
    backend.lose(manifest)
    fails(backend, FetchSource(manifest), final=True)
    assert backend.host.disk().seeds == frozenset()
    assert backend.host.disk().restored == frozenset()
