"""Runs the agent's shipper on its own thread, in a process that does nothing else, so that all of its CPU counts.

    python -m tools.bench.lone_shipper NAME DATA_DIR     reads pickled assignments, and answers each with its `Usage`

The agent's loop makes the assignments, with or without the log archive. Here the parent process makes them.
"""

import contextlib
import pickle
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from agent.archive.shipper import Shipper
from agent.aws.errors import ApiCall
from agent.aws.objects import Objects
from agent.aws.retries import Retries
from agent.aws.session import Aws
from agent.bucket.chunk_store import S3ChunkStore
from agent.daemon.threads import shipping_the_log
from agent.etcd.client import EtcdClient
from agent.etcd.files.tail import LogTail
from agent.model.bucket.log_archive import Assignment, Chunk, Shipping
from agent.model.containment import reraise
from agent.model.ids import InstanceId
from agent.model.limits import DOCUMENT, Limit
from agent.model.policy import Policy
from agent.system import heap
from agent.system.clock import SystemClock
from tests.kit.checkout import ROOT

BUCKET, PREFIX, CLUSTER = "bench", "etcd", "c1"

Usage = Counter[str]
"""Totals so far: `cpu_ns` of all threads, `s3_cpu_ns`, `raw_bytes`, `stored_bytes`, and each S3 operation by name."""


class LoneShipper:
    """The process, seen from outside."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self.pid = process.pid
        self.usage = Usage()
        self.state = Shipping()

    def assign(self, job: Assignment | None) -> None:
        """Pass the assignment on, and update `usage` and `state`."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(pickle.dumps(job))
        self._process.stdin.flush()
        self.usage, self.state = pickle.load(self._process.stdout)  # noqa: S301 - from our own child


@contextlib.contextmanager
def running(name: str, data_dir: Path, environment: Mapping[str, str]) -> Iterator[LoneShipper]:
    command = [sys.executable, "-m", "tools.bench.lone_shipper", name, str(data_dir)]
    with subprocess.Popen(command, cwd=ROOT, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield LoneShipper(process)


class MeteredAws(Aws):
    """Counts requests, and the CPU time that botocore takes for them."""

    def __init__(self, usage: Usage) -> None:
        clock = SystemClock()
        super().__init__("eu-west-1", s3_retries=Retries(clock.sleep, clock.elapsed, clock.jitter))
        self._usage = usage

    def call(self, request: ApiCall, limit: Limit = DOCUMENT, /, **parameters: Any) -> Mapping[str, Any]:
        began = time.thread_time_ns()
        try:
            return super().call(request, limit, **parameters)
        finally:
            self._usage["s3_cpu_ns"] += time.thread_time_ns() - began
            self._usage["stored_bytes"] += len(parameters.get("Body", b""))
            self._usage[request.operation] += 1


class MeteredChunks(S3ChunkStore):
    """Counts the bytes of entries before they are packed."""

    def __init__(self, usage: Usage) -> None:
        super().__init__(Objects(MeteredAws(usage), BUCKET, PREFIX, CLUSTER))
        self._usage = usage

    def put(self, chunk: Chunk) -> bool:
        self._usage["raw_bytes"] += sum(map(len, chunk.entries))
        return super().put(chunk)


def main() -> None:
    heap.limit_arenas()
    name, data_dir = sys.argv[1:]
    usage, interval = Usage(), Policy(CLUSTER).archive_interval
    raft_log = LogTail(Path(data_dir))
    shipper = Shipper(InstanceId(name), interval, MeteredChunks(usage), EtcdClient(), raft_log, SystemClock())
    with shipping_the_log(shipper, threading.Event(), reraise), contextlib.suppress(EOFError):
        while True:
            shipper.assignment = pickle.load(sys.stdin.buffer)  # noqa: S301 - from our own parent
            usage["cpu_ns"] = time.process_time_ns() - time.thread_time_ns()  # without this thread
            sys.stdout.buffer.write(pickle.dumps((usage.copy(), shipper.state())))
            sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
