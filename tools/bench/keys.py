"""Time, memory and temporary disk of the commands that read a snapshot's keys, each in a process of its own.

One etcd grows to a tenth of the keys, and then to all. At each size, 2 % of them change. A snapshot of each state goes
to `tools.bench.sink`, which keeps it in memory. etcd ends before the first command starts.
A command's totals must equal etcd's own, or the benchmark fails.
"""

import hashlib
import json
import os
import tempfile
from collections.abc import Collection, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import chain
from pathlib import Path
from typing import Any
from unittest import mock

from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.client import Deadlines, EtcdClient
from agent.etcd.protobuf_fields import encode_bytes
from agent.model.bucket.snapshot import Manifest, Origin, SnapshotName
from tests.kit.etcd.cluster import PATIENCE_S, Server, running
from tests.kit.etcd.versions import EtcdVersion
from tools.bench import bare, command, sink
from tools.bench.report import Table, spread
from tools.bench.resident import BUCKET, CLUSTER, FIRST, ME

LABELS = {
    "space": "`space --since none`",
    "prefix": "`snapshot export --prefix`",
    "export": "`snapshot export`",
    "growth": "`space`, two snapshots",
    "diff": "`snapshot diff`",
}
COMMANDS = tuple(LABELS)

VALUE_BYTES, WRITES_PER_TXN, IN_FLIGHT = 1000, 200, 4
KINDS = 4 * ("pods", "events") + 2 * ("configmaps", "secrets") + ("leases", "deployments", "services/specs", "jobs")
PREFIX = "/registry/secrets/"
ETCD = {
    "ETCD_UNSAFE_NO_FSYNC": "true",
    "ETCD_QUOTA_BACKEND_BYTES": str(64 << 30),
    "ETCD_MAX_TXN_OPS": str(WRITES_PER_TXN),
    "ETCD_SNAPSHOT_COUNT": "500",  # limits the raft log in memory
}
SETTINGS = (f"cluster.name={CLUSTER}", f"storage.bucket={BUCKET}", "storage.prefix=etcd", "storage.owner=")


@dataclass(frozen=True)
class Stored:
    """A snapshot, and what etcd reported of it."""

    name: str
    keys: int
    versions: int
    revision: int
    size_bytes: int


@dataclass(frozen=True)
class Case:
    """A command, the snapshots that it reads (the newest first), and the totals that it must print."""

    name: str  # in `COMMANDS`
    words: tuple[str, ...]
    reads: tuple[Stored, ...]
    totals: str = ""  # on standard error; `space` prints JSON instead


@dataclass(frozen=True)
class Cost:
    """One run of a command."""

    seconds: float
    cpu_seconds: float
    peak_mb: float
    sorting_bytes: int  # the peak of the temporary files, less the snapshots
    load_average: float


def measure(etcd: EtcdVersion, rounds: int, count: int, commands: Collection[str]) -> Table:
    """In each round, run every command at both sizes."""
    if not set(commands) <= set(COMMANDS):
        raise SystemExit(f"BENCH_KEYS_COMMANDS takes these names: {', '.join(COMMANDS)}")
    with (
        tempfile.TemporaryDirectory(prefix="bench-") as folder,
        sink.running() as (url, _),
        mock.patch.dict(os.environ, sink.environment(url), clear=True),
    ):
        with tempfile.TemporaryDirectory(dir=folder) as data, running(etcd.etcd, Path(data), 1, None, **ETCD) as one:
            changes = bool({"growth", "diff"} & set(commands))
            cases = [each for each in _prepare(one.servers[0], count, changes=changes) if each.name in commands]
        costs: dict[Case, list[Cost]] = {each: [] for each in cases}
        for case in cases * rounds:
            costs[case].append(_run(case, Path(folder)))
            print(f"keys, {LABELS[case.name]}, {case.reads[0].keys:,} keys: {costs[case][-1]}", flush=True)
    return _table(rounds, costs)


# ---- the data ------------------------------------------------------------------------------------------------------


def _prepare(server: Server, count: int, *, changes: bool) -> Iterator[Case]:
    """Write the keys and store the snapshots. Yield the cases of each size in the order of `COMMANDS`."""
    existing, versions = range(0), 0  # the numbers of the keys
    for day, size in ((1, count // 10), (3, count)):
        _write(server, map(_put, range(existing.stop, existing.start + size)))
        existing, versions = range(existing.start, existing.start + size), versions + size - len(existing)
        first = _snapshot(server, versions, day)
        below = sum(_key(number).startswith(PREFIX.encode()) for number in existing)
        alone = ("space", "--json", "--snapshot", first.name, "--since", "none")
        export = ("snapshot", "export", "--from", first.name)
        yield Case("space", alone, (first,))
        yield Case("prefix", (*export, "--prefix", PREFIX), (first,), f"{below:,} keys of")
        yield Case("export", export, (first,), f"{first.keys:,} keys of")
        if changes:
            step = size // 200
            deleted, changed = existing[:step], existing[step : 3 * step]
            existing, versions = range(existing.start + step, existing.stop + step), versions + 4 * step
            _write(server, chain(map(_delete, deleted), map(_put, chain(changed, existing[-step:]))))
            both = (later := _snapshot(server, versions, day + 1), first)
            same = f"0 rewritten, {size - 3 * step:,} unchanged"
            totals = f"{step:,} added, {2 * step:,} changed, {step:,} deleted, {same}"
            yield Case("growth", ("space", "--json", "--snapshot", later.name, "--since", first.name), both)
            yield Case("diff", ("snapshot", "diff", first.name, later.name), both, totals)


def _key(number: int) -> bytes:
    """Return a key like those of Kubernetes. Consecutive numbers give keys in random order."""
    digest = hashlib.blake2b(b"%d" % number, digest_size=11).digest()
    kind, namespace = KINDS[digest[0] % len(KINDS)], digest[1] * digest[2] // 128
    return f"/registry/{kind}/namespace-{namespace:03d}/workload-{digest[3:].hex()}".encode()


def _put(number: int) -> bytes:
    return bare.put(_key(number), os.urandom(VALUE_BYTES))


def _delete(number: int) -> bytes:
    return encode_bytes(3, encode_bytes(1, _key(number)))


def _write(server: Server, operations: Iterable[bytes]) -> None:
    bare.transact(server.address, operations, WRITES_PER_TXN, IN_FLIGHT)


def _snapshot(server: Server, versions: int, day: int) -> Stored:
    store, url = SnapshotStore(Objects(Aws(os.environ["AWS_REGION"]), BUCKET, "etcd", CLUSTER)), server.client_url
    patience = timedelta(seconds=PATIENCE_S)
    with closing(EtcdClient(deadlines=Deadlines(status=patience, progress=patience))) as client:
        name = SnapshotName(FIRST, client.status(url).revision, datetime(2026, 1, day, tzinfo=UTC))
        sent = store.upload(name, client.snapshot(url))
        status = client.status(url)  # after the snapshot, which commits etcd's last batch and so changes dbSize
        facts = (name, CLUSTER, Origin.DEMAND, ME, "0", status.version)
        store.commit(Manifest(*facts, sent.size_bytes, sent.sha256, sent.stored_bytes))
        stored = Stored(str(name), client.count_keys(url, 0), versions, status.revision, status.db_size_bytes)
    print(f"keys: {stored}", flush=True)
    return stored


# ---- a run ---------------------------------------------------------------------------------------------------------


def _run(case: Case, folder: Path) -> Cost:
    """Run the command, and check its totals."""
    ran = command.run(
        (*case.words, *(f"--set={each}" for each in SETTINGS)), os.environ, folder, keeps_output=not case.totals
    )
    assert ran.code == 0, f"{case.words}: {ran.err}"
    if case.totals:
        assert f" {case.totals}" in f" {ran.err}", f"expected {case.totals}: {ran.err}"
    else:
        _check_space(json.loads(ran.out), *case.reads)
    sorting_bytes = max(0, ran.disk_bytes - sum(each.size_bytes for each in case.reads))
    return Cost(ran.seconds, ran.cpu_seconds, ran.peak_mb, sorting_bytes, os.getloadavg()[0])


def _check_space(report: dict[str, Any], now: Stored, earlier: Stored | None = None) -> None:
    tree = report["tree"]
    found = Stored(report["snapshot"], tree["keys"], tree["versions"], report["revision"], report["size_bytes"])
    assert found == now, f"`space` reports {found}, and etcd {now}"
    assert (report["earlier"] or {}).get("size_bytes") == (earlier and earlier.size_bytes), report["earlier"]


# ---- the table -----------------------------------------------------------------------------------------------------


def _table(rounds: int, costs: dict[Case, list[Cost]]) -> Table:
    cases = sorted(costs, key=lambda each: COMMANDS.index(each.name))
    return Table(
        title="Reading a snapshot's keys",
        how=f"Rounds: {rounds}."
        f" Keys of about 60 B are written in random order, with random values of {VALUE_BYTES:,} B."
        " The prefix has an eighth of the keys, and 2 % differ between the two snapshots."
        " Times include the start of Python and the download from `tools/bench/sink.py` on the same machine.",
        columns=("command", "keys", "database", "time", "CPU", "peak memory", "disk for sorting", "load average"),
        rows=tuple(_row(case, costs[case]) for case in cases),
    )


def _row(case: Case, runs: list[Cost]) -> tuple[str, ...]:
    disk_bytes, versions = max(each.sorting_bytes for each in runs), sum(each.versions for each in case.reads)
    return (
        LABELS[case.name],
        f"{case.reads[0].keys:,}",
        f"{case.reads[0].size_bytes / 1e6:,.0f} MB",
        _figure([each.seconds for each in runs], "s"),
        _figure([each.cpu_seconds for each in runs], "s"),
        f"{max(each.peak_mb for each in runs):.0f} MB",
        f"{disk_bytes / 1e6:,.0f} MB, {disk_bytes / versions:.0f} B a version",
        _figure([each.load_average for each in runs], ""),
    )


def _figure(values: list[float], unit: str) -> str:
    return spread(values, unit, 1).strip()
