"""A total loss with a replay, with TLS: the last release and this checkout recover three members in turn.

The release's agent fills the bucket once: a snapshot, and after it writes that only the log archive has. One member
does that, because three would leave the same objects. Before each recovery all instances are terminated, and whatever
the bucket has gained since is deleted. The time runs from the start of the last new agent to the first write. Each
recovery prints the agents' logs on one time axis.
"""

import compileall
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from agent.model.bucket.snapshot import MANIFEST
from agent.model.decision import actions
from agent.model.policy import Policy
from lab.aws.foundation import client
from lab.client import Lab
from lab.etcd import members
from lab.etcd.members import ClientTls
from lab.spec import REGION
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.load import KEYS, Flood
from tests.kit.releases import CHECKOUT, LAST_RELEASE
from tools.bench import bare, phases, processes, recovering, sink, usage, values
from tools.bench.recovering import PATIENCE_S, ROOT, SPEC
from tools.bench.report import Table, spread

MEMBERS = 3
LOGGED_WRITES = 30_000
LAUNCHES = {"AutoScalingGroupName": SPEC.group_names[0], "ScalingProcesses": ["Launch"]}
DISK_COPIES = MEMBERS + 1
"""The databases on the disk at most: one for each member, and a copy while the first is imported."""
STORED_SHARE = 0.7
"""The memory of the store, as a share of the database: it has four compressed snapshots at most."""


@dataclass(frozen=True)
class Loss:
    """A lab whose cluster is lost, and what a recovery must bring back."""

    lab: Lab
    s3: Any
    tls: ClientTls
    objects: frozenset[str]  # the keys in the bucket at the loss
    keys: int  # of the snapshot
    checksum: int  # of those keys
    logged: Mapping[str, str]  # the keys and values that only the log archive has


@dataclass(frozen=True)
class Recovery:
    """One recovery."""

    seconds: float
    cpu_seconds: float  # of the agents, their tools and etcd
    starting_seconds: float  # from the record to the start of the second etcd, which makes the quorum
    written_mb: tuple[float, ...]  # by each agent and its tools, from the record to its etcd's start; the least first
    tasks: str


def measure(etcd: EtcdVersion, rounds_by_mb: Mapping[int, int]) -> tuple[Table, ...]:
    """Return a table for each size."""
    _require_room(max(rounds_by_mb))
    return tuple(_measure(etcd, size_mb, rounds) for size_mb, rounds in rounds_by_mb.items())


def _require_room(size_mb: int) -> None:
    folder = tempfile.gettempdir()
    disk_gb, memory_gb = 2 + DISK_COPIES * size_mb / 1000, 2 + STORED_SHARE * size_mb / 1000
    needs = f"total-loss at {size_mb} MB needs {disk_gb:.0f} GB in {folder}, and {memory_gb:.0f} GB of memory"
    free_gb = shutil.disk_usage(folder).free / 1e9
    if free_gb < disk_gb:
        raise SystemExit(f"{needs}, but {free_gb:.0f} GB are free there: set TMPDIR, or a smaller BENCH_TOTAL_LOSS_MB")
    print(f"{needs}. With {MEMBERS * size_mb / 1000:.1f} GB more, the members never read from the disk.", flush=True)


def _measure(etcd: EtcdVersion, size_mb: int, rounds: int) -> Table:
    with tempfile.TemporaryDirectory(prefix="bench-") as name, sink.running() as (url, _):
        folder = Path(name)
        code = Versions(LAST_RELEASE, folder)
        sides = {LAST_RELEASE.name: code.released, "this checkout": CHECKOUT}
        for source in sides.values():
            compileall.compile_dir(source / "agent", quiet=1)  # as in the package

        # A large database is as near its quota as 2,000 MB are to the default.
        quota_bytes = max(Policy(SPEC.cluster).quota_bytes, (size_mb << 30) // 1000)
        settings = {"etcd": {"quota_backend_bytes": quota_bytes}, "snapshots": {"drill_interval": "0s"}}
        spec = replace(
            SPEC,
            instances=1,
            etcd=str(etcd.etcd),
            agent_command=code.lab["agent_command"],
            environment={"AWS_ENDPOINT_URL_S3": url},
            pace=recovering.PACE,
            settings={**settings, "tls": {"mode": "ca"}, "http": {"tls": True}},
        )
        taken: dict[str, list[Recovery]] = {side: [] for side in sides}
        lab = Lab.start(spec, folder / "lab", lifeline=True)
        try:
            loss = _lose(etcd, folder, lab, client("s3", url, region=REGION), code, size_mb)
            for side, source in rounds * list(sides.items()):
                code.set_default(source)
                taken[side].append(_recover(loss, source))
                print(f"{side}: {taken[side][-1]}\n", flush=True)
        finally:
            lab.down()

    table = _table(size_mb, taken)
    print(table.text(), flush=True)  # a larger size may still fail
    return table


def _lose(etcd: EtcdVersion, folder: Path, lab: Lab, s3: Any, code: Versions, size_mb: int) -> Loss:
    """Let the release's agent restore a database, take its snapshot and ship more writes. Then terminate it."""
    keys, backup = size_mb * 10**6 // recovering.KEY_BYTES, folder / "backup.db"
    with recovering.loaded(etcd, folder, keys) as server:
        checksum = recovering._checksum(server.address, keys)
        save = [etcd.etcdctl, f"--endpoints={server.client_url}", "snapshot", "save", backup]
        subprocess.run(save, check=True, capture_output=True)

    lab.wait_for("etcd", lambda _: any(each.etcd_pids for each in lab.instances()), PATIENCE_S)
    (first,) = lab.instances()
    files = {flag: Path(shutil.copy(path, folder)) for flag, path in lab.access(first).files().items()}
    tls = ClientTls(files["cacert"], files["cert"], files["key"])  # the CA outlasts the instances
    bare.first_write([first.address], PATIENCE_S, tls)
    code.command(first, "recover", "--from", str(backup), "--yes", "--replace-living-cluster")
    backup.unlink()

    def has_snapshot(_: Lab) -> bool:
        return any(key.endswith(MANIFEST) for key in _objects(s3, "snapshots/000002/"))

    lab.wait_for("the restored generation's snapshot", has_snapshot, PATIENCE_S)
    with bare.channel(first.address, tls) as channel:
        writer = Flood(channel, (f"load/{number % KEYS:05d}" for number in range(LOGGED_WRITES)))
        writer.write(LOGGED_WRITES, values.small_json)
    logged = members.get_prefix(first.address, "load/", PATIENCE_S, tls)
    assert logged
    time.sleep(5 * Policy(SPEC.cluster).archive_interval.total_seconds())

    _terminate_all(lab)
    lab.scale(MEMBERS)
    return Loss(lab, s3, tls, _objects(s3), keys, checksum, logged)


def _recover(loss: Loss, code: Path) -> Recovery:
    """Launch instances that run this code, and follow them to the first write. Check the data, and undo everything."""
    lab, tls = loss.lab, loss.tls
    os.sync()  # the recovery does not wait for what was written before it
    lab.aws("autoscaling").resume_processes(**LAUNCHES)
    lab.wait_for("agents", lambda _: sum(bool(each.agent_pid) for each in lab.instances()) == MEMBERS, PATIENCE_S)

    instances = lab.instances()
    agents = {each.id: each.agent_pid for each in instances if each.agent_pid}
    began = recovering._wall(max(map(processes.began, agents.values())))
    with usage.following_writes(agents.values()) as written_between:
        with usage.sampling([each.folder for each in instances]) as used_since:
            served = recovering._wall(bare.first_write([each.address for each in instances], PATIENCE_S, tls))
        for each in instances:
            bare.first_write([each.address], PATIENCE_S, tls)

    for each in instances:
        assert Path((each.folder / "imported").read_text()) == (code / "agent").resolve()
        assert members.get_prefix(each.address, "load/", PATIENCE_S, tls) == loss.logged, "a write was lost"
    assert recovering._checksum(instances[-1].address, loss.keys, tls) == loss.checksum, "the data differs"

    log = phases.events(instances, began)
    print(*phases.story(log, began, served), sep="\n")
    tasks = phases.tasks_run(log, served)
    assert "ReplayArchive" in tasks, "a snapshot had the logged writes"
    assert sum(each.did(actions.PutInPlace) for each in log) == MEMBERS, "a member has joined instead of restoring"

    record = next(each.at for each in log if each.did(actions.CreateGeneration))
    starts = {each.instance: each.at for each in reversed(log) if each.did(actions.StartEtcd)}
    written_mb = sorted(written_between(agents[name], record, start) / 1e6 for name, start in starts.items())
    starting_seconds = sorted(starts.values())[1] - record

    _terminate_all(lab)
    for key in _objects(loss.s3) - loss.objects:
        loss.s3.delete_object(Bucket=SPEC.bucket, Key=key)
    for upload in loss.s3.list_multipart_uploads(Bucket=SPEC.bucket).get("Uploads", ()):
        loss.s3.abort_multipart_upload(Bucket=SPEC.bucket, Key=upload["Key"], UploadId=upload["UploadId"])
    return Recovery(served - began, used_since(began).cpu_seconds, starting_seconds, tuple(written_mb), tasks)


def _terminate_all(lab: Lab) -> None:
    """Terminate all instances, and free their disks. The group launches none until `_recover` lets it."""
    lab.aws("autoscaling").suspend_processes(**LAUNCHES)
    lost = lab.instances()
    recovering._terminate(lab, lost)
    for each in lost:
        shutil.rmtree(each.disk, ignore_errors=True)


def _objects(s3: Any, folder: str = "") -> frozenset[str]:
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=SPEC.bucket, Prefix=ROOT + folder)
    return frozenset(each["Key"] for page in pages for each in page.get("Contents", ()))


def _table(size_mb: int, taken: Mapping[str, Sequence[Recovery]]) -> Table:
    def row(name: str, value: Callable[[Recovery], float], unit: str = "s") -> tuple[str, ...]:
        released, ours = ([value(each) for each in side] for side in taken.values())
        ratio = f"{statistics.median(ours) / statistics.median(released):.2f}" if statistics.median(released) else ""
        return name, spread(released, unit, 1), spread(ours, unit, 1), ratio

    return Table(
        title=f"Recovering three members of {size_mb} MB from a total loss, with {LOGGED_WRITES:,} writes to replay",
        how="With TLS. The sides take turns. All members share the cores and one disk.",
        columns=("", *taken, "ratio of the medians"),
        rows=(
            row("to the first write", lambda each: each.seconds),
            row("its processor time", lambda each: each.cpu_seconds),
            row("from the record to the second etcd's start", lambda each: each.starting_seconds),
            row("written from the record to etcd's start: least", lambda each: each.written_mb[0], "MB"),
            row("… the member between", lambda each: each.written_mb[1], "MB"),
            row("… most", lambda each: each.written_mb[2], "MB"),
        ),
    )
