"""A total loss with a replay: the last release and this checkout recover the same bucket in turn.

    python -m tools.bench.recovering_beside_release 2000                            three members, the default quota
    python -m tools.bench.recovering_beside_release 150 --quota-mb 175 --members 1  a small database near its quota

The release's agents fill the bucket once: a snapshot, and after it writes that only the log archive has. Before each
recovery all instances are terminated, and whatever the bucket has gained since is deleted. The time runs from the start
of the last new agent to the first write. Each recovery prints the agents' logs on one time axis.
"""

import argparse
import compileall
import os
import shutil
import statistics
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from agent.model.bucket.snapshot import MANIFEST
from agent.model.policy import Policy
from lab.aws.foundation import client
from lab.client import Lab
from lab.etcd import members
from lab.spec import REGION
from tests.kit.etcd import versions
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.load import flood
from tests.kit.releases import CHECKOUT, LAST_RELEASE
from tools.bench import bare, phases, processes, recovering, sink, usage, values
from tools.bench.recovering import PATIENCE_S, ROOT, SPEC
from tools.bench.report import Table, spread
from tools.bench.snapshotting import Bench, _aws

LOGGED_WRITES = 30_000
LAUNCHES = {"AutoScalingGroupName": SPEC.group_names[0], "ScalingProcesses": ["Launch"]}


@dataclass(frozen=True)
class Loss:
    """A lab whose cluster is lost, and what a recovery must bring back."""

    lab: Lab
    s3: Any
    members: int
    objects: frozenset[str]  # the keys in the bucket at the loss
    keys: int  # of the snapshot
    checksum: int  # of those keys
    logged: Mapping[str, str]  # the keys and values that only the log archive has


@dataclass(frozen=True)
class Recovery:
    """One recovery."""

    seconds: float
    cpu_seconds: float  # of the agents, their tools and etcd
    tasks: str


def measure(size_mb: int, count: int, quota_mb: int | None, rounds: int) -> Table:
    """Recover `count` members with each side in each round. Without `quota_mb`, etcd has the default quota."""
    etcd = versions.default()
    with tempfile.TemporaryDirectory(prefix="bench-") as name, sink.running() as (url, _):
        bench = Bench(etcd, _aws(), Path(name), sink.environment(url))
        code = Versions(LAST_RELEASE, bench.folder)
        sides = {LAST_RELEASE.name: code.released, "this checkout": CHECKOUT}
        for folder in sides.values():
            compileall.compile_dir(folder / "agent", quiet=1)  # as in the package

        quota = {} if quota_mb is None else {"etcd": {"quota_backend_bytes": quota_mb * 10**6}}
        spec = replace(
            SPEC,
            instances=count,
            etcd=str(etcd.etcd),
            agent_command=code.lab["agent_command"],
            environment={"AWS_ENDPOINT_URL_S3": url},
            pace=recovering.PACE,
            settings={"snapshots": {"drill_interval": "0s"}, **quota},
        )
        taken: dict[str, list[Recovery]] = {side: [] for side in sides}
        lab = Lab.start(spec, bench.folder / "lab", lifeline=True)
        try:
            loss = _lose(bench, lab, client("s3", url, region=REGION), code, count, size_mb)
            for side, folder in rounds * list(sides.items()):
                code.set_default(folder)
                taken[side].append(_recover(loss, folder))
                print(f"{side}: {taken[side][-1]}\n", flush=True)
        finally:
            lab.down()

    what = f"{size_mb} MB, {'the default quota' if quota_mb is None else f'a quota of {quota_mb} MB'}, etcd {etcd}"
    return _table(f"members: {count}, {what}", taken)


def _lose(bench: Bench, lab: Lab, s3: Any, code: Versions, count: int, size_mb: int) -> Loss:
    """Let the release's agents restore a database, take its snapshot and ship more writes. Then terminate them."""
    keys = size_mb * 10**6 // recovering.KEY_BYTES
    checksum = recovering._load(bench, keys)
    lab.wait_agents(count, PATIENCE_S)
    bare.first_write(list(lab.addresses()), PATIENCE_S)
    code.command(lab.instances()[0], "recover", "--from", recovering.BY_HAND, "--yes", "--replace-living-cluster")

    def has_snapshot(_: Lab) -> bool:
        return any(key.endswith(MANIFEST) for key in _objects(s3, "snapshots/000002/"))

    lab.wait_for("the restored generation's snapshot", has_snapshot, PATIENCE_S)
    leader = lab.instance("leader").address
    with flood(f"http://{leader}:2379") as writer:
        writer.write(LOGGED_WRITES, values.small_json)
    logged = members.get_prefix(leader, "load/", PATIENCE_S)
    assert logged
    time.sleep(5 * Policy(SPEC.cluster).archive_interval.total_seconds())

    _terminate_all(lab)
    return Loss(lab, s3, count, _objects(s3), keys, checksum, logged)


def _recover(loss: Loss, code: Path) -> Recovery:
    """Launch instances that run this code, and follow them to the first write. Check the data, and undo everything."""
    lab = loss.lab
    os.sync()  # the recovery does not wait for what was written before it
    lab.aws("autoscaling").resume_processes(**LAUNCHES)
    lab.wait_for("agents", lambda _: sum(bool(each.agent_pid) for each in lab.instances()) == loss.members, PATIENCE_S)

    instances = lab.instances()
    began = recovering._wall(max(processes.began(each.agent_pid) for each in instances if each.agent_pid))
    with usage.sampling([each.folder for each in instances]) as used_since:
        written = recovering._wall(bare.first_write([each.address for each in instances], PATIENCE_S))

    for each in instances:
        assert Path((each.folder / "imported").read_text()) == (code / "agent").resolve()
        bare.first_write([each.address], PATIENCE_S)
        assert members.get_prefix(each.address, "load/", PATIENCE_S) == loss.logged, "a write was lost"
    assert recovering._checksum(instances[-1].address, loss.keys) == loss.checksum, "the data differs"

    log = phases.events(instances, began)
    print(*phases.story(log, began, written), sep="\n")
    tasks = phases.tasks_run(log, written)
    assert "ReplayArchive" in tasks, "a snapshot had the logged writes"

    _terminate_all(lab)
    for key in _objects(loss.s3) - loss.objects:
        loss.s3.delete_object(Bucket=SPEC.bucket, Key=key)
    return Recovery(written - began, used_since(began).cpu_seconds, tasks)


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


def _table(what: str, taken: Mapping[str, Sequence[Recovery]]) -> Table:
    def row(name: str, released: list[float], ours: list[float]) -> tuple[str, ...]:
        return name, spread(released), spread(ours), f"{statistics.median(ours) / statistics.median(released):.2f}"

    return Table(
        title=f"Recovering from a total loss with {LOGGED_WRITES:,} writes to replay ({what})",
        how="The sides take turns.",
        columns=("", *taken, "ratio of the medians"),
        rows=(
            row("to the first write", *([each.seconds for each in side] for side in taken.values())),
            row("its processor time", *([each.cpu_seconds for each in side] for side in taken.values())),
        ),
    )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("size_mb", type=int)
    parser.add_argument("--members", type=int, default=3)
    parser.add_argument("--quota-mb", type=int)
    parser.add_argument("--rounds", type=int, default=3)
    given = parser.parse_args()
    print(measure(given.size_mb, given.members, given.quota_mb, given.rounds).text())
