"""Recovery from total loss with a log to replay, and from a snapshot alone. All settings are the defaults.

One lab loses all its instances three times. The time runs from the start of the last new agent to the first
acknowledged write. The bucket has in turn:

1. a snapshot from before the log's writes: what an operator gets without the log archive;
2. such a snapshot, and the log;
3. a snapshot from after the log's writes: the same data as in 2.

While the log is written the agents are stopped, and this process steps the real shipper. So there is one chunk for each
1,000 entries, however fast etcd takes them, and no snapshot in between.
"""

import contextlib
import json
import os
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from agent.archive.shipper import Shipper
from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.chunk_store import S3ChunkStore
from agent.bucket.client import S3Bucket
from agent.etcd.client import EtcdClient
from agent.etcd.files.tail import LogTail
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.names import external_name
from agent.model.decision.tasks import ReplayArchive
from agent.model.ids import ClientUrl, InstanceId
from agent.model.policy import Policy
from agent.system.clock import SystemClock
from lab.client import Instance, Lab
from lab.etcd import members
from lab.spec import REGION, LabSpec, Pace
from tests.kit.etcd.cluster import wait_until
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab.recovery import take_snapshot
from tests.kit.load import KEYS, flood
from tools.bench import bare, processes, sink, values
from tools.bench.recovering import PATIENCE_S
from tools.bench.report import Table, spread
from tools.bench.shipping import assignment

ENTRIES_PER_CHUNK = 1000
SPEC = LabSpec()
POLICY = Policy(SPEC.cluster)


@dataclass(frozen=True)
class Recovery:
    """One recovery."""

    seconds: float
    snapshot_mb: float  # the database that the bucket held
    replay_s: float  # from the download of that snapshot to the manifest of the new one; 0: there was no replay


@dataclass(frozen=True)
class Round:
    """The three recoveries of one lab."""

    before: Recovery
    with_log: Recovery
    after: Recovery


def measure(etcd: EtcdVersion, rounds: int, chunks: int, size_mb: int) -> Table:
    """Each round has a new lab. None is dropped: forming the lab has warmed the caches."""
    taken = []
    for _ in range(rounds):
        with _lab(etcd) as lab:
            taken.append(_round(lab, chunks, size_mb))
    return _table(chunks, taken)


@contextlib.contextmanager
def _lab(etcd: EtcdVersion) -> Iterator[Lab]:
    with tempfile.TemporaryDirectory(prefix="bench-") as name, sink.running() as (url, _), _using(url):
        pace = Pace(pending_s=0.1, boot_s=0.2, replacement_s=0.1)
        spec = LabSpec(etcd=str(etcd.etcd), environment={"AWS_ENDPOINT_URL_S3": url}, pace=pace)
        lab = Lab.start(spec, Path(name) / "lab", lifeline=True)
        try:
            yield lab
        finally:
            lab.down()


@contextlib.contextmanager
def _using(url: str) -> Iterator[None]:
    """Make the sink this process's S3."""
    before, during = dict(os.environ), sink.environment(url)
    os.environ.clear()
    os.environ.update(during)
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


def _round(lab: Lab, chunks: int, size_mb: int) -> Round:
    objects = Objects(Aws(REGION), SPEC.bucket, SPEC.prefix, SPEC.cluster)
    bucket = S3Bucket(Objects(objects.aws, SPEC.bucket, SPEC.prefix, SPEC.cluster))
    bare.fill(_settled(lab, bucket).address, size_mb)
    before = _lose_all(lab, _take_snapshot(lab, bucket))
    with_log = _lose_all(lab, _snapshot_and_log(lab, bucket, S3ChunkStore(objects), chunks))
    after = _lose_all(lab, _take_snapshot(lab, bucket))
    assert [bool(each.replay_s) for each in (before, with_log, after)] == [False, True, False], "only one may replay"
    return Round(before, with_log, after)


def _settled(lab: Lab, bucket: S3Bucket) -> Instance:
    """Return the leader, once the agents have taken the generation's first snapshot and all members serve."""

    def has_snapshot(_: Lab) -> bool:
        head = bucket.head()
        return head is not None and any(
            each.sound and each.name.generation == head.generation for each in bucket.snapshots()
        )

    lab.wait_for("the first snapshot", has_snapshot, PATIENCE_S)
    for address in lab.addresses():
        bare.first_write([address])
    return lab.instance("leader")


def _take_snapshot(lab: Lab, bucket: S3Bucket) -> Manifest:
    """Run `snapshot take` on the leader."""
    take_snapshot(lab, _settled(lab, bucket), PATIENCE_S)
    manifest = bucket.manifest(bucket.snapshots()[-1].name)
    assert manifest is not None
    return manifest


def _snapshot_and_log(lab: Lab, bucket: S3Bucket, store: S3ChunkStore, chunks: int) -> Manifest:
    """Return a new snapshot, after the archive has got this many more chunks."""
    leader = _settled(lab, bucket)
    for each in lab.instances():
        lab.stop_agent(each.id)
    lab.wait_for("the agents to stop", lambda lab: not any(each.agent_pid for each in lab.instances()), PATIENCE_S)
    raft_log, endpoint = LogTail(leader.disk / "data"), ClientUrl(f"http://{leader.address}:2379")
    with contextlib.closing(EtcdClient()) as etcd, flood(endpoint) as writer:
        shipper = Shipper(InstanceId(leader.id), POLICY.archive_interval, store, etcd, raft_log, SystemClock())
        snapshot = _take_snapshot(lab, bucket)
        lab.kill_etcd("follower")  # the other two write the log sooner

        def has_all() -> bool:
            etcd.membership(endpoint)  # a linearizable read: the status after it counts every write
            shipper.assignment = job = assignment(etcd, endpoint, snapshot)
            shipper.step()
            newest = shipper.state().newest
            return newest is not None and newest.end.index >= job.applied_index

        wait_until(has_all, "the archive does not reach the snapshot")
        for _ in range(chunks):
            writer.write(ENTRIES_PER_CHUNK, values.small_json)
            wait_until(has_all, "the archive stays behind")
    return snapshot


def _lose_all(lab: Lab, snapshot: Manifest) -> Recovery:
    """Terminate all instances, and check that the next generation has the last value of every key of the log."""
    lost, written = lab.instances(), members.get_prefix(lab.instance("leader").address, "load/", PATIENCE_S)
    assert written is not None
    os.sync()  # the recovery does not wait for what was written before it
    lab.aws("ec2").terminate_instances(InstanceIds=[each.id for each in lost])

    def replacements() -> dict[str, int]:
        new = (each for each in lab.instances() if each.id not in {old.id for old in lost})
        return {each.address: each.agent_pid for each in new if each.agent_pid}

    lab.wait_for("three new agents", lambda _: len(replacements()) == 3, PATIENCE_S)
    agents = replacements()
    seconds = bare.first_write(list(agents), PATIENCE_S) - max(map(processes.began, agents.values()))
    bare.first_write([address := min(agents)])
    assert members.get_prefix(address, "load/", PATIENCE_S) == written, "writes were lost"
    recovery = Recovery(seconds, snapshot.size_bytes / 1e6, max(_replays_s(lab), default=0.0))
    print(f"archive: {recovery}", flush=True)
    return recovery


def _replays_s(lab: Lab) -> Iterator[float]:
    """Yield the duration of each replay in the logs of the living agents."""
    for each in lab.instances():
        events = (json.loads(line) for line in each.log.read_text().splitlines() if '"task ended"' in line)
        yield from (event["seconds"] for event in events if event["task"] == external_name(ReplayArchive))


def _table(chunks: int, taken: list[Round]) -> Table:
    with_log = [each.with_log for each in taken]

    def alone(holds: str, side: list[Recovery]) -> tuple[str, ...]:
        ratios = [log.seconds / each.seconds for log, each in zip(with_log, side, strict=True)]
        what = f"only a snapshot of {side[0].snapshot_mb:.0f} MB, {holds}"
        return what, spread([each.seconds for each in side]), spread(ratios, "")

    log = f"{chunks * ENTRIES_PER_CHUNK:,} writes in {chunks} chunks"
    return Table(
        title="Log archive: recovery from total loss",
        how=f"Rounds: {len(taken)}. All three instances are terminated. The time runs from the last new agent's start"
        " to the first acknowledged write, with the default settings."
        f" The writes put about 400 B of JSON into {KEYS:,} keys, and etcd keeps every revision.",
        columns=("the bucket has", "seconds", "with the log, as a ratio to this"),
        rows=(
            (
                f"a snapshot of {with_log[0].snapshot_mb:.0f} MB, and after it {log}",
                spread([each.seconds for each in with_log]),
                "",
            ),
            ("… the replay, from its download to its new snapshot", spread([each.replay_s for each in with_log]), ""),
            alone("from before those writes: they are lost", [each.before for each in taken]),
            alone("from after those writes: the same data", [each.after for each in taken]),
        ),
    )
