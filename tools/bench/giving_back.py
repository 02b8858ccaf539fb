"""Keys a second that `give-back` writes, beside plain transactions by hand on the same etcd.

Each size has an etcd and a snapshot of its own. Before each run, all keys are deleted and compacted.
After it, etcd must have every key, or the benchmark fails.
"""

import os
import subprocess
import sys
import tempfile
import time
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest import mock

from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.snapshot_store import SnapshotStore
from agent.cli.give_back.command import MOST_RATE
from agent.cli.give_back.key_client import MOST_OPERATIONS
from agent.etcd.client import Deadlines, EtcdClient
from agent.etcd.library import grpc
from agent.etcd.protobuf_fields import encode_bytes
from agent.model.bucket.snapshot import Manifest, Origin, SnapshotName
from tests.kit.checkout import ROOT
from tests.kit.etcd.cluster import PATIENCE_S, Server, running
from tests.kit.etcd.versions import EtcdVersion
from tools.bench import sink
from tools.bench.processes import peak_mb, timed
from tools.bench.report import Table, spread
from tools.bench.resident import BUCKET, CLUSTER, FIRST, ME

PREFIX, END, VALUE_BYTES = b"/app/", b"/app0", 256
SETTINGS = (f"cluster.name={CLUSTER}", f"storage.bucket={BUCKET}", "storage.prefix=etcd", "storage.owner=")
PATIENCE = timedelta(seconds=PATIENCE_S)


@dataclass(frozen=True)
class Round:
    by_hand_seconds: float
    writing_seconds: float
    seconds: float
    cpu_seconds: float
    peak_mb: float


def measure(etcd: EtcdVersion, rounds: int, count: int) -> Table:
    """Write a tenth of the keys and all of them, by hand and with the command in turn."""
    small, full = (_rounds(etcd, rounds, each) for each in (count // 10, count))
    ratios = [large.seconds / little.seconds for little, large in zip(small, full, strict=True)]
    return Table(
        title="Giving keys back",
        how=f"Rounds: {rounds}. One member, values of {VALUE_BYTES} B, `--rate {MOST_RATE}`."
        f" By hand: ready-made transactions of {MOST_OPERATIONS} puts, one at a time, without conditions or a watch."
        " The whole command also starts Python, downloads the snapshot, sorts its keys and compares them.",
        columns=("keys", "by hand", "`give-back` writes", "whole command", "its CPU", "peak memory"),
        rows=(_row(count // 10, small), _row(count, full), ("ratio", "", "", spread(ratios, "", 1).strip(), "", "")),
    )


def _row(count: int, rounds: list[Round]) -> tuple[str, ...]:
    return (
        f"{count:,}",
        spread([count / each.by_hand_seconds for each in rounds], "keys/s", 0),
        spread([count / each.writing_seconds for each in rounds], "keys/s", 0),
        spread([each.seconds for each in rounds], "s", 1),
        spread([each.cpu_seconds for each in rounds], "s", 1),
        f"{max(each.peak_mb for each in rounds):.0f} MB",
    )


def _rounds(etcd: EtcdVersion, rounds: int, count: int) -> list[Round]:
    puts = [encode_bytes(2, encode_bytes(2, _pair(number))) for number in range(count)]
    transactions = [b"".join(puts[at : at + MOST_OPERATIONS]) for at in range(0, count, MOST_OPERATIONS)]
    with (
        tempfile.TemporaryDirectory(prefix="bench-") as folder,
        sink.running() as (url, _),
        mock.patch.dict(os.environ, sink.environment(url) | {"TMPDIR": folder}, clear=True),
        running(etcd.etcd, Path(folder), 1) as cluster,
        closing(EtcdClient(deadlines=Deadlines(status=PATIENCE, progress=PATIENCE))) as client,
    ):
        (server,) = cluster.servers
        _send(server, transactions)
        _snapshot(client, server)
        found = []
        for _ in range(rounds):
            _empty(client, server, count)
            by_hand_seconds = _send(server, transactions)
            _empty(client, server, count)
            found.append(Round(by_hand_seconds, *_give_back(server)))
            print(f"giving back, {count:,} keys: {found[-1]}", flush=True)
        _empty(client, server, count)
    return found


def _pair(number: int) -> bytes:
    return encode_bytes(1, PREFIX + b"customers/%012d/settings" % number) + encode_bytes(2, os.urandom(VALUE_BYTES))


def _send(server: Server, transactions: list[bytes]) -> float:
    """Send encoded `TxnRequest` messages, and return the seconds."""
    with grpc.insecure_channel(f"{server.address}:2379", [("grpc.enable_http_proxy", 0)]) as channel:
        txn: Any = channel.unary_unary("/etcdserverpb.KV/Txn")
        began = time.monotonic()
        for each in transactions:
            txn(each, PATIENCE_S)
        return time.monotonic() - began


def _empty(client: EtcdClient, server: Server, expected: int) -> None:
    """Check the number of keys, then delete them with their history."""
    assert client.count_keys(server.client_url, 0) == expected
    _send(server, [encode_bytes(2, encode_bytes(3, encode_bytes(1, PREFIX) + encode_bytes(2, END)))])
    client.compact(server.client_url, client.status(server.client_url).revision)


def _snapshot(client: EtcdClient, server: Server) -> None:
    store = SnapshotStore(Objects(Aws(os.environ["AWS_REGION"]), BUCKET, "etcd", CLUSTER))
    status = client.status(server.client_url)
    name = SnapshotName(FIRST, status.revision, datetime.now(UTC).replace(microsecond=0))
    sent = store.upload(name, client.snapshot(server.client_url))
    facts = (name, CLUSTER, Origin.DEMAND, ME, "0", status.version)
    store.commit(Manifest(*facts, sent.size_bytes, sent.sha256, sent.stored_bytes))


def _give_back(server: Server) -> tuple[float, float, float, float]:
    """Return the seconds of the writes and of the whole command, its CPU seconds and its peak memory."""
    words = (f"--prefix={PREFIX.decode()}", "--from=latest", f"--endpoint={server.client_url}", f"--rate={MOST_RATE}")
    command = [sys.executable, "-u", "-m", "agent.cli", "give-back", *words, "--yes"]
    command += (f"--set={each}" for each in SETTINGS)
    said, memory_mb = dict[str, float](), 0.0
    with (
        timed() as taken,
        subprocess.Popen(command, cwd=ROOT, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process,
    ):
        for line in process.stdout or ():
            said[line] = time.monotonic()
            with suppress(OSError, IndexError):  # it has ended
                memory_mb = max(memory_mb, peak_mb(process.pid))
    assert process.returncode == 0, "".join(said)
    (began,) = (at for line, at in said.items() if line.startswith("To write: "))
    (ended,) = (at for line, at in said.items() if line.endswith(" keys written.\n"))
    return ended - began, taken[0], taken[1], memory_mb
