"""Runs the agent's snapshot tasks in a long-lived process, so that start-up is not part of the measured time.

    python -m tools.bench.resident ENDPOINT ETCD       one order per line on stdin, one JSON answer per line

The tasks are the agent's own, with all their checks and syncs. The orders are `take N`, `gzip N` (zlib at level 6
instead of zstd), `restore N ROOT NAME PEER_URL TOKEN` and `drop N`, where N is any number. The memory in an answer is
the peak since the previous answer.
"""

import contextlib
import json
import os
import subprocess
import sys
import time
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_store import SnapshotStore
from agent.bucket.snapshot_stream import CompressedSnapshot, Uploaded
from agent.etcd.client import EtcdClient
from agent.host.disk import DataRoot
from agent.model.bucket.generation import SourceSnapshot
from agent.model.bucket.snapshot import Manifest, Origin
from agent.model.decision.tasks import FetchSource, RestoreSource
from agent.model.host.disk import Identity, Stage
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId, PeerUrl
from agent.system.clock import SystemClock
from agent.tasks.context import TaskContext
from agent.tasks.dispatch import Tasks
from tests.kit.checkout import ROOT
from tools.bench.processes import peak_mb

BUCKET, CLUSTER, ME = "bench", "c1", InstanceId("i-0a")
FIRST = GenerationNumber(1)


@dataclass
class Resident:
    """The process, seen from outside."""

    process: subprocess.Popen[str]

    def order(self, *words: object) -> dict[str, Any]:
        """Seconds, CPU seconds and peak memory of what it did."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        print(*words, file=self.process.stdin, flush=True)
        answer: dict[str, Any] = json.loads(self.process.stdout.readline())
        return answer


@contextlib.contextmanager
def running(endpoint: ClientUrl, etcd: Path, environment: dict[str, str]) -> Iterator[Resident]:
    command = [sys.executable, "-m", "tools.bench.resident", endpoint, str(etcd)]
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, cwd=ROOT, env=environment, **pipes) as process:
        try:
            yield Resident(process)
        finally:
            assert process.stdin is not None
            process.stdin.close()
            process.wait(30)


class GzipStore(SnapshotStore):
    """Compresses as comparable tools do."""

    def _upload(self, name: Any, stream: CompressedSnapshot) -> Uploaded:
        stream._compressor = zlib.compressobj(6, zlib.DEFLATED, 31)  # type: ignore[assignment]
        return super()._upload(name, stream)


class Worker:
    """The same, from inside."""

    def __init__(self, endpoint: str, etcd: str) -> None:
        aws = Aws("eu-west-1")
        self.place = TaskContext(CLUSTER, ME, "0", ClientUrl(endpoint), etcd)
        self.bucket = S3Bucket(Objects(aws, BUCKET, "etcd", CLUSTER, ""))
        self.stores = {
            "take": SnapshotStore(Objects(aws, BUCKET, "etcd", CLUSTER)),
            "gzip": GzipStore(Objects(aws, BUCKET, "gzip", CLUSTER)),
        }
        self.taken: dict[int, tuple[str, Manifest]] = {}

    def do(self, order: str, number: int, *more: str) -> None:
        match order:
            case "take" | "gzip":
                tasks, _ = self.tasks(order, Path("/nonexistent"))
                made = tasks.take(FIRST, Origin.SCHEDULE, None, lambda _: None)
                self.taken[number] = (order, made)
            case "restore":
                self.restore(self.taken[number][1], *more)
            case "drop":
                how, made = self.taken[number]
                self.stores[how].delete([made.name])
            case _:
                raise ValueError(order)

    def tasks(self, how: str, root: Path) -> tuple[Tasks, DataRoot]:
        clock = SystemClock()
        disk = DataRoot(root, clock, "b1")
        return Tasks(self.place, clock, self.bucket, self.stores[how], EtcdClient(), disk), disk

    def restore(self, manifest: Manifest, root: str, name: str, peer_url: str, token: str) -> None:
        """Run the steps of an initial member, up to where its etcd may start on `ROOT/data`."""
        tasks, disk = self.tasks("take", Path(root))
        instance, where, nonce = InstanceId(name), PeerUrl(peer_url), SystemClock().nonce()
        disk.stamp(Identity(CLUSTER, instance, FIRST, Stage.STARTING, nonce, where), prepare=True)
        tasks.run(FetchSource(manifest), lambda _: None)
        seed = SourceSnapshot(manifest.name.manifest_key, manifest.name.revision, manifest.sha256, "snapshot")
        tasks.run(RestoreSource(seed, nonce, instance, where, token, ((instance, where),), 10**15), lambda _: None)
        disk.put_in_place(nonce)


def main() -> None:
    worker = Worker(*sys.argv[1:])
    for each in worker.stores.values():
        _ = each._client  # the agent has one by its second snapshot
    for line in sys.stdin:
        order, number, *more = line.split()
        peak_mb(os.getpid())
        began, cpu = time.monotonic(), time.process_time()
        worker.do(order, int(number), *more)
        seconds, cpu = time.monotonic() - began, time.process_time() - cpu
        used, made = {"s": seconds, "cpu_s": cpu, "peak_mb": peak_mb(os.getpid())}, worker.taken[int(number)][1]
        print(json.dumps(used | {"stored_bytes": made.stored_bytes, "manifest": made.to_json()}), flush=True)


if __name__ == "__main__":
    main()
