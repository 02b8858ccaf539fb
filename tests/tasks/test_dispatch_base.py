"""The download of a replay's result over its base: on real etcd and moto's S3."""

import os
import pickle
import shutil
import subprocess
import sys
import threading
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from agent.etcd.files.data_directory import database_in
from agent.model.bucket.generation import SourceSnapshot
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.tasks import FetchBase, FetchSource, RestoreSource, TaskEnded
from agent.model.faults import Refused, Unavailable, Unusable
from agent.model.host.disk import Data, Identity, Stage
from agent.model.ids import Nonce, PeerUrl
from agent.system.clock import SystemClock
from agent.tasks.runner import ThreadTaskRunner
from tests.kit.archive_rig import ArchiveRig, data_in
from tests.kit.aws.moto_server import s3_error
from tests.kit.checkout import ROOT
from tests.kit.etcd import files, versions
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.task_rig import GENERATION, ME, TaskRig

pytestmark = [pytest.mark.etcd, pytest.mark.usefixtures("gateway")]

DOWNLOAD = r"GET .*\.db\.zst"
NONCE, URL = Nonce("n1"), PeerUrl("http://127.0.0.1:9")


@dataclass(frozen=True)
class Replayed:
    """A replay that another agent has made, and the tasks of an agent with an empty disk."""

    rig: TaskRig
    base: Manifest
    result: Manifest
    file: Path  # a plain download of the result

    @property
    def has_result(self) -> bool:
        """Whether scratch has the result, byte for byte, and nothing else."""
        path = self.rig.root.source_snapshot(self.result.sha256)
        return self.rig.left_in_scratch == [path.name] and path.read_bytes() == self.file.read_bytes()


@pytest.fixture
def replayed(tmp_path):
    with running(versions.default().etcd, tmp_path, 1) as cluster:
        other = ArchiveRig(cluster.servers[0], tmp_path / "other")
        files.await_cluster_version(other.server, versions.default())
        files.put(other.server.client_url, [f"old{number}" for number in range(60)], os.urandom(50_000))
        base = other.begin()
        files.put(other.server.client_url, ["new"])
        result = other.replay(other.ship())
    other.store.fetch(result, tmp_path / "result.db")
    return Replayed(TaskRig(replace(other.where, root=tmp_path / "root")), base, result, tmp_path / "result.db")


def bytes_written():
    return int(Path("/proc/self/io").read_text().partition("wchar:")[2].split()[0])


@pytest.mark.parametrize("first", [FetchBase, FetchSource])
def test_the_result_is_written_over_its_base(replayed, first):
    rig = replayed.rig
    rig.run(first(replayed.base))
    assert rig.root.read().seeds == ({replayed.base.sha256} if first is FetchSource else set())

    def while_patching(_):
        assert rig.root.read().seeds == set()

    before = bytes_written()
    rig.tasks.run(FetchSource(replayed.result), while_patching)
    assert bytes_written() - before < replayed.result.size_bytes / 2
    assert replayed.has_result


def test_any_base_gives_the_same_file(replayed):
    rig, whole = replayed.rig, replayed.file.read_bytes()
    rig.root.scratch.mkdir(parents=True)
    for base in (b"", whole[:70_000], whole + bytes(70_000), whole[:99] + b"!" + whole[100:], whole[::-1]):
        rig.root.drop_source_snapshots()
        rig.root.base.write_bytes(base)
        rig.run(FetchSource(replayed.result))
        assert replayed.has_result


def test_a_patched_file_with_another_digest_is_deleted(replayed):
    replayed.rig.run(FetchBase(replayed.base))
    with pytest.raises(Unusable):
        replayed.rig.run(FetchSource(replace(replayed.result, sha256=replayed.base.sha256)))
    assert replayed.rig.left_in_scratch == []


def test_a_base_that_cannot_be_had_fails_no_task(replayed, gateway, caplog):
    rig = replayed.rig
    gateway.clear()
    assert rig.run(FetchBase(replace(replayed.base, size_bytes=1 << 60))) is None
    assert "are free on" in caplog.text
    assert (gateway.requests(DOWNLOAD), rig.left_in_scratch) == ([], [])

    gateway.spoil(DOWNLOAD, 403, s3_error("AccessDenied"), skip=1)
    assert rig.run(FetchBase(replayed.base)) is None
    assert "AccessDenied" in caplog.text
    rig.run(FetchSource(replayed.result))
    assert replayed.has_result


def test_the_base_outlasts_a_failure_of_s3(replayed, gateway):
    rig = replayed.rig
    rig.run(FetchBase(replayed.base))
    gateway.spoil(DOWNLOAD, 500, s3_error("InternalError"), skip=1, times=99)
    with pytest.raises(Unavailable):
        rig.run(FetchSource(replayed.result))
    assert rig.root.read().seeds == set()

    gateway.clear()
    before = bytes_written()
    rig.run(FetchSource(replayed.result))
    assert bytes_written() - before < replayed.result.size_bytes / 2
    assert replayed.has_result


def test_the_result_does_not_wait_for_a_base_that_hangs(replayed):
    hangs, go_on, has_ended = threading.Event(), threading.Event(), threading.Event()

    def hang(_):
        hangs.set()
        assert go_on.wait(120)

    def run(task, on_bytes, _watch):
        if isinstance(task, FetchSource):
            return replayed.rig.tasks.run(task, on_bytes)
        replayed.rig.tasks.run(task, hang)
        return has_ended.set()

    runner = ThreadTaskRunner(run, SystemClock())
    runner.begin(FetchBase(replayed.base))
    assert hangs.wait(120)
    runner.begin(FetchSource(replayed.result))
    wait_until(lambda: isinstance(runner.state(), TaskEnded), "the result is not fetched")

    go_on.set()
    assert has_ended.wait(120)
    assert (runner.state().task, runner.state().trouble) == (FetchSource(replayed.result), None)
    assert replayed.has_result


def test_a_kill_at_any_step_leaves_no_partial_file_for_etcd(replayed, tmp_path):
    """etcd starts only on what `put_in_place` accepts. That is nothing, or all of the data."""
    result = replayed.result
    source = SourceSnapshot(result.name.manifest_key, result.name.revision, result.sha256, "snapshot")
    restore = RestoreSource(source, NONCE, ME, URL, "t", ((ME, URL),), raft_index=10**15)
    rig, root = replayed.rig, replayed.rig.root
    given = pickle.dumps((rig.where, [FetchBase(replayed.base), FetchSource(result), restore]))
    subprocess.run([sys.executable, "-m", "tests.tasks.killed_at_each_step"], input=given, cwd=ROOT, check=True)

    whole, data, states = replayed.file.read_bytes(), data_in(replayed.file), set()
    for folder in list(tmp_path.glob("killed-*")):
        folder.rename(root.root)
        root.stamp(Identity("prod", ME, GENERATION, Stage.STARTING, NONCE, URL), prepare=True)
        disk = root.read()
        states.add((root.base.exists(), any(root.scratch.glob("*.partial")), bool(disk.seeds), bool(disk.restored)))

        # The next agent goes on as its rules would.
        if not disk.restored:
            with pytest.raises(Refused, match="nothing was restored"):
                root.put_in_place(NONCE)
            assert root.read().data is Data.EMPTY
            rig.run(FetchSource(result))
            assert root.source_snapshot(result.sha256).read_bytes() == whole, folder
            rig.run(restore)
        root.put_in_place(NONCE)
        assert data_in(database_in(root.data)) == data, folder
        assert rig.left_in_scratch == []
        shutil.rmtree(root.root)

    # A kill has met the base, the patching, the verified file, the restore in its own folder, and the result of that.
    assert len(states) == 5
