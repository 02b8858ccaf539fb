"""The same tasks by the real workshop, with real etcd and moto's S3, and by the simulated one: whoever differs is
wrong, and that is the simulation.

Everything that decisions depend on: what lies on the disk and in the bucket after a task, and which failure is for
good. What a task does in between, and when it is killed there: see `test_errands`.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Protocol

import pytest

from agent.interfaces import Bucket, TaskRunner
from agent.model.disk import Data
from agent.model.faults import Refused
from agent.model.generation import SourceSnapshot
from agent.model.ids import GenerationNumber
from agent.model.snapshot import Manifest, Origin, Rescued
from agent.model.work import FetchSource, NoTask, RescueLog, RestoreSource, TakeSnapshot, Task, TaskEnded
from agent.system.clock import SystemClock
from agent.tasks.runner import ThreadTaskRunner
from tests.contracts import test_parity_host as host
from tests.contracts.aws_stand_in import REAL, Gateway, client
from tests.contracts.errand_desk import Desk, Where
from tests.contracts.etcd_cluster import Cluster
from tests.contracts.test_parity_host import ME, NONCE, found_alone, identity, not_running, start, surveyed

neighbour = host.neighbour
"""Whose network this instance is in."""

GENERATION = GenerationNumber(1)
clusters = (f"parity-{number}" for number in itertools.count(1))


class Ground(host.Ground, Protocol):
    task_runner: TaskRunner
    bucket: Bucket

    def lose(self, manifest: Manifest) -> None:
        """The snapshot's data, and not its manifest."""
        ...


class Real(host.Real):
    def __init__(self, cluster: Cluster, root: Path) -> None:
        super().__init__(cluster, root)
        self._desk = Desk(Where(root, next(clusters), cluster.binary, self.client_url, ME))
        self.bucket: Bucket = self._desk.bucket
        self.task_runner: TaskRunner = ThreadTaskRunner(self._desk.errands.run, SystemClock())

    def lose(self, manifest: Manifest) -> None:
        s3 = client("s3")
        s3.delete_object(Bucket=REAL, Key=f"etcd/{self._desk.where.cluster}/{manifest.name.data_key}")


class Simulated(host.Simulated):
    def __init__(self) -> None:
        super().__init__()
        self.bucket: Bucket = self._sim.agents[ME].clients.bucket
        self.task_runner: TaskRunner = self._sim.agents[ME].clients.task_runner

    def lose(self, manifest: Manifest) -> None:
        del self._sim.objects[manifest.name.data_key]


@pytest.fixture(params=[pytest.param("real", marks=pytest.mark.etcd), "simulated"])
def ground(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Ground]:
    if request.param == "simulated":
        yield Simulated()
        return
    gateway: Gateway = request.getfixturevalue("gateway")
    gateway.clear()
    real = Real(request.getfixturevalue("neighbour"), tmp_path)
    yield real
    real.door.stop()


def outcome(ground: Ground, task: Task) -> TaskEnded:
    ground.task_runner.begin(task)
    ground.until(lambda: isinstance(ground.task_runner.state(), TaskEnded), f"{task} does not end")
    ended = ground.task_runner.state()
    assert isinstance(ended, TaskEnded)
    assert ended.task == task
    return ended


def made(ground: Ground, task: Task) -> Manifest:
    ended = outcome(ground, task)
    assert (ended.trouble, ended.final) == (None, False)
    assert ended.manifest is not None
    return ended.manifest


def fails(ground: Ground, task: Task, *, final: bool) -> None:
    ended = outcome(ground, task)
    assert ended.trouble is not None
    assert (ended.final, ended.manifest) == (final, None), ended.trouble


def rescue(ground: Ground) -> RescueLog:
    survey = surveyed(ground)
    return RescueLog(GENERATION, Rescued(ME, survey.member_id, survey.position))


def restoring(ground: Ground, manifest: Manifest) -> RestoreSource:
    seed = SourceSnapshot(manifest.name.manifest_key, manifest.name.revision, manifest.sha256, "survivor")
    return RestoreSource(seed, NONCE, ME, ground.peer_url, "second", ((ME, ground.peer_url),))


def test_a_snapshot_is_taken_of_an_etcd_that_runs(ground: Ground) -> None:
    assert ground.task_runner.state() == NoTask()
    member, task = found_alone(ground), TakeSnapshot(GENERATION)
    ground.task_runner.begin(task)
    with pytest.raises(Refused):
        ground.task_runner.begin(task)
    ground.until(lambda: isinstance(ground.task_runner.state(), TaskEnded), "it is never taken")
    (listed,) = ground.bucket.snapshots()
    manifest = ground.bucket.manifest(listed.name)
    assert manifest is not None
    assert manifest == getattr(ground.task_runner.state(), "manifest", None)
    assert listed.usable
    assert (manifest.cluster_id, manifest.member_id) == (member.cluster_id, member.member_id)
    assert (manifest.name.generation, manifest.origin, manifest.rescued) == (GENERATION, Origin.SCHEDULE, None)
    assert [each.id for each in manifest.members] == [member.member_id]
    ground.door.stop()
    fails(ground, task, final=False)
    assert len(ground.bucket.snapshots()) == 1


def test_a_log_is_rescued_where_it_lies_and_goes_on_as_another_cluster(ground: Ground) -> None:
    found_alone(ground)
    ground.kill_etcd()
    before, task = surveyed(ground), rescue(ground)
    manifest = made(ground, task)
    assert (manifest.origin, manifest.rescued, manifest.cluster_id) == (Origin.RESCUE, task.rescued, before.cluster_id)
    assert manifest.raft_index >= before.position.last_index
    assert surveyed(ground) == before
    assert not_running(ground)

    assert made(ground, FetchSource(manifest)) == manifest
    assert ground.door.disk().seeds == {manifest.sha256}
    assert outcome(ground, restoring(ground, manifest)).trouble is None
    assert ground.door.disk().restored == {NONCE}
    assert surveyed(ground) == before

    ground.door.quarantine("fenced")
    ground.door.stamp(identity(ground), prepare=True)
    ground.door.put_in_place(NONCE)
    assert ground.door.disk().seeds == frozenset(), "it is as large as the database"
    start(ground, "new", "second")
    after = surveyed(ground)
    assert after.cluster_id != before.cluster_id
    assert after.revision >= manifest.name.revision


def test_damaged_data_is_never_rescued_and_stays_as_it_is(ground: Ground) -> None:
    found_alone(ground)
    task = rescue(ground)
    ground.kill_etcd()
    ground.damage()
    before = ground.door.survey()
    fails(ground, task, final=True)
    assert ground.door.survey() == before
    assert ground.door.disk().data is Data.PRESENT
    assert ground.bucket.snapshots() == ()


def test_a_seed_that_is_gone_or_another_is_refused_for_good(ground: Ground) -> None:
    found_alone(ground)
    manifest = made(ground, TakeSnapshot(GENERATION))
    fails(ground, FetchSource(replace(manifest, sha256="ab" * 32)), final=True)
    ground.lose(manifest)
    fails(ground, FetchSource(manifest), final=True)
    assert ground.door.disk().seeds == frozenset()
    assert ground.door.disk().restored == frozenset()
