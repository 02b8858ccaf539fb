"""The agent's tasks, wired to a folder and to the S3 that the environment names.

As a script it runs the pickled `DoomedTask` on stdin, in a process that can be killed.
"""

import itertools
import os
import pickle
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from pathlib import Path

from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.chunk_store import S3ChunkStore
from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_store import SnapshotStore
from agent.host.disk import DataRoot
from agent.host.scratch_database import ReplayEtcd
from agent.model.bucket.snapshot import Manifest, Origin, Rescued, RestoreTestResult
from agent.model.decision.tasks import RescueLog, RestoreTest, Task
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId
from agent.model.policy import Policy
from agent.system.clock import SystemClock
from agent.tasks.context import TaskContext
from agent.tasks.dispatch import Tasks
from agent.tasks.replay import ArchiveTasks
from tests.kit.aws.moto_server import REAL, REGION
from tests.kit.checkout import ROOT
from tests.kit.etcd.files import file_digests, flip_a_flag, inspected, restore_alone, serving
from tests.kit.etcd.orderly_client import OrderlyClient
from tests.kit.etcd.versions import EtcdVersion

NO_ETCD = ClientUrl("http://127.0.0.1:9")
GENERATION = GenerationNumber(1)
ME = InstanceId("i-0a")


@dataclass(frozen=True)
class Placement:
    """The settings of one agent."""

    root: Path
    cluster: str
    binary: Path
    endpoint: ClientUrl = NO_ETCD
    instance: InstanceId = ME


class StandingClock(SystemClock):
    """A clock whose wall time passes only in `sleep`."""

    at = datetime.now(UTC)

    def wall(self) -> datetime:
        return self.at

    def sleep(self, duration: timedelta) -> None:
        self.at += duration


class TaskRig:
    """The tasks and every client that they use."""

    def __init__(self, where: Placement) -> None:
        aws = Aws(REGION, timedelta(seconds=5), timedelta(seconds=20))
        self.where = where
        self.called: list[str] = []  # finished etcd calls
        self.etcd = OrderlyClient(on_call=lambda method, _result, _seconds: self.called.append(method))
        self.root = DataRoot(where.root, SystemClock(), "b1")
        self.objects = Objects(aws, REAL, "etcd", where.cluster)
        self.bucket = S3Bucket(self.objects)
        self.store = SnapshotStore(self.objects)
        self.chunks = S3ChunkStore(self.objects)
        self.replays: list[tuple[int, int]] = []  # the entries done and known, of each replay in the last `run`
        self.wire(SystemClock())

    def wire(self, clock: SystemClock) -> None:
        """Make the tasks, on this clock."""
        where = self.where
        place = TaskContext(where.cluster, where.instance, "0", where.endpoint, str(where.binary))
        self.archive = ArchiveTasks(
            Policy(where.cluster),
            where.instance,
            clock,
            self.store,
            self.chunks,
            self.bucket.manifest,
            self.bucket.generations,
            self.bucket.record,
            ReplayEtcd(str(where.binary)),
            self.root.scratch,
        )
        self.tasks = Tasks(place, clock, self.bucket, self.store, self.etcd, self.root, self.archive)

    def take(self, on_bytes: Callable[[int], None] = lambda _: None) -> Manifest:
        """Take a snapshot on demand."""
        return self.tasks.take(GENERATION, Origin.DEMAND, None, on_bytes)

    def take_damaged(self) -> Manifest:
        """Take a snapshot as of a member with a flipped bit: it has the right digest. It needs 30 keys."""
        sound = self.take()
        file = self.where.root / "damaged.db"
        self.store.fetch(sound, file)
        flip_a_flag(file)

        self.store.delete([sound.name])
        sent = self.store.upload_database(sound.name, file, lambda _: None)
        damaged = replace(sound, sha256=sent.sha256, stored_bytes=sent.stored_bytes)
        self.store.commit(damaged)
        return damaged

    def run(self, task: Task) -> Manifest | None:
        self.replays = []
        return self.tasks.run(task, lambda _: None, self._watch)

    @contextmanager
    def _watch(self, known: int) -> Iterator[Callable[[int], None]]:
        def on_entries(done: int) -> None:
            self.replays[-1] = (done, known)

        self.replays.append((0, known))
        yield on_entries

    @property
    def has_counted_a_whole_replay(self) -> bool:
        done, known = self.replays[-1]
        return done == known > 0

    @property
    def left_in_scratch(self) -> list[str]:
        return sorted(str(path.relative_to(self.root.scratch)) for path in self.root.scratch.rglob("*"))

    def keeps_only(self, manifest: Manifest) -> bool:
        """Return whether scratch has nothing but this snapshot's database, byte for byte, without etcd's trailer."""
        kept = self.root.source_snapshot(manifest.sha256)
        return (self.left_in_scratch, sha256(kept.read_bytes()).hexdigest()) == ([kept.name], manifest.sha256)


def a_child_runs(_: Path) -> bool:
    return any(path.read_text() for path in Path("/proc/self/task").glob("*/children"))


def etcd_serves(root: Path) -> bool:
    return any(b"serving" in log.read_bytes() for log in root.glob("scratch/*/data.log"))


def etcd_replays(root: Path) -> bool:
    return any(b"newRaft" in log.read_bytes() for log in root.glob("scratch/*/*/data.log"))


def never(_: Path) -> bool:
    return False


@dataclass(frozen=True)
class DoomedTask:
    """A task, and the condition at which its process kills itself."""

    where: Placement
    task: Task
    moment: Callable[[Path], bool] = never

    def start(self) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-m", "tests.kit.task_rig", str(self.where.root)]
        process = subprocess.Popen(command, cwd=ROOT, env={**os.environ, "PYTHONPATH": "."}, stdin=subprocess.PIPE)
        assert process.stdin is not None
        process.stdin.write(pickle.dumps(self))
        process.stdin.close()
        return process


def _die_at(moment: Callable[[Path], bool], root: Path) -> None:
    while True:
        with suppress(OSError):  # a thread or a file has just disappeared
            if moment(root):
                os.kill(os.getpid(), signal.SIGKILL)
        time.sleep(0.001)


if __name__ == "__main__":
    doomed: DoomedTask = pickle.load(sys.stdin.buffer)  # noqa: S301 - from the test itself
    threading.Thread(target=_die_at, args=(doomed.moment, doomed.where.root), daemon=True).start()
    TaskRig(doomed.where).run(doomed.task)

clusters = (f"tasks-{number}" for number in itertools.count(1))


def rig_at(root: Path, version: EtcdVersion, endpoint: ClientUrl = NO_ETCD) -> TaskRig:
    """Return a rig with its own cluster name, so that tests share no objects."""
    return TaskRig(Placement(root, next(clusters), version.etcd, endpoint))


@contextmanager
def served_again(rig: TaskRig, version: EtcdVersion, manifest: Manifest, folder: Path) -> Iterator[ClientUrl]:
    """Fetch, restore and serve the snapshot of this manifest."""
    rig.store.fetch(manifest, folder / "snapshot.db")
    with serving(
        version, restore_alone(version.etcd, folder / "snapshot.db", folder / "data"), alone=False
    ) as endpoint:
        yield endpoint


def rescue_of(rig: TaskRig) -> RescueLog:
    found = inspected(rig.root.data)
    return RescueLog(GENERATION, Rescued(ME, found.member_id, found.position))


def moved_in(rig: TaskRig, data: Path) -> tuple[RescueLog, dict[str, tuple[str, int]]]:
    rig.root.data.parent.mkdir(exist_ok=True)
    data.rename(rig.root.data)
    return rescue_of(rig), file_digests(rig.root.data)


def run_restore_test(rig: TaskRig, manifest: Manifest) -> tuple[RestoreTestResult, str]:
    """Run a restore test, and return the result that it stored."""
    assert rig.run(RestoreTest(manifest.name)) == manifest
    record = rig.bucket.last_restore_test()
    assert record is not None
    assert (record.name, record.instance) == (manifest.name, ME)
    assert [each for each in rig.left_in_scratch if not each.startswith("seed-")] == []
    return record.result, record.detail
