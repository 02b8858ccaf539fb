"""Recovery while S3 fails, and from bad snapshots or imported ones.

The tests share one fleet and each moves it a generation on, so none may rely on a generation's number.
"""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from agent.decide.upkeep.snapshot_expiry import MAX_EXPIRED_PER_ROUND
from agent.host.scratch_etcd import scratch_etcd
from agent.model.bucket.snapshot import BAD, Manifest, SnapshotName
from lab.client import Instance, Lab
from lab.etcd import members
from lab.spec import LabSpec
from tests.kit.etcd import versions
from tests.kit.lab.cluster_bucket import ClusterBucket, fill, later, lines_about
from tests.kit.lab.evidence import etcd_pids, log_size
from tests.kit.lab.formation import MANUAL_START, start_all, wait_for_machines
from tests.kit.lab.harness import decision_of, print_logs, stays, wait_until, wait_whole
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.observation import checked_lab, sample
from tests.kit.lab.recovery import (
    PACE,
    QUICK,
    UNDER_LOAD,
    on_machine,
    rescues,
    take_snapshot,
    terminate_together,
    wait_recovered,
)

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

GRACE_S = 12
"""The `leaderless_grace` of the shared fleet, in which each agent renews its report."""


@pytest.fixture(scope="module")
def shared_fleet(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """`recover` takes an instance whose report is stale for one that may serve, so reports must outlast slow rounds."""
    snapshots = {**QUICK["snapshots"], "keep_newest": 3, "keep_hourly": 2, "keep_daily": 2}
    settings = {**UNDER_LOAD, "snapshots": snapshots}
    spec = LabSpec(etcd=etcd_binary, settings=settings, pace=PACE)
    with checked_lab(spec, tmp_path_factory.mktemp("recovery-faults") / "lab") as lab:
        yield lab


@pytest.fixture
def fleet(shared_fleet: Lab) -> Iterator[Lab]:
    """The module's three voters, healthy. Afterwards all faults end and the logs are printed."""
    wait_whole(shared_fleet, 3)
    yield shared_fleet
    shared_fleet.clear_faults()
    print_logs(shared_fleet.folder)


def saved(lab: Lab, key: str, value: str) -> Manifest:
    """Write a key and take a snapshot with it."""
    assert members.put(lab.addresses()[0], key, value) is not None
    return take(ClusterBucket(lab))


def take(store: ClusterBucket) -> Manifest:
    name = SnapshotName.parse(take_snapshot(store.lab, store.lab.instances()[0]))
    assert name is not None
    return store.manifest(name)


def lose_everything(lab: Lab) -> set[str]:
    """Terminate all instances at once, and return their IDs."""
    gone = lab.instances()
    terminate_together(lab, *gone)
    return {each.id for each in gone}


@contextmanager
def before_everything_is_lost(lab: Lab) -> Iterator[None]:
    """Hide what the block forges until all members are gone: a serving one would mark a higher revision as undone."""
    with lab.injecting(service="s3", operation="ListObjectsV2", match="/snapshots/", status=403):
        yield
        gone = lose_everything(lab)
        wait_until(lambda: not any(map(etcd_pids, gone)), 30, "the old members have ended")


def replacements_run(lab: Lab, gone: set[str]) -> bool:
    """Return whether three new instances have started their agents."""
    return sum(each.id not in gone and each.agent_starts > 0 for each in lab.instances()) == 3


def source_of(lab: Lab, generation: int) -> SnapshotName | None:
    """Return a generation's source snapshot."""
    seed = ClusterBucket(lab).record(generation)["seed"]
    return SnapshotName.parse(seed["manifest"].removesuffix(".json"))


def assert_made_from(lab: Lab, generation: int, snapshot: Manifest) -> None:
    """Accept any snapshot of the same revision: an agent may have taken one a second later."""
    seed = source_of(lab, generation)
    assert seed is not None
    assert (seed.generation, seed.revision) == (snapshot.name.generation, snapshot.name.revision)


def assert_everywhere(lab: Lab, key: str, value: str) -> None:
    for address in lab.addresses():
        assert members.get(address, key) == value, address


# ---- S3 fails -------------------------------------------------------------------------------------------------------


OF_A_GENERATION = "/generations/0"
"""Leaves out the published settings, whose write must not use up a fault that is meant for the recovery."""

STORM: tuple[dict[str, Any], ...] = (
    {"operation": "PutObject", "match": OF_A_GENERATION, "status": 409, "times": 2},
    {
        "operation": "PutObject",
        "match": OF_A_GENERATION,
        "status": 503,
        "after": True,
        "times": 3,
    },  # applied; reply lost
    {"operation": "PutObject", "match": "/claims/", "status": 412, "times": 1},
    {"operation": "GetObject", "match": ".db.zst", "status": 503, "times": 9},
    {"operation": "GetObject", "match": ".db.zst", "delay_s": 1.0, "times": 3},
    {"operation": "GetObject", "match": "/snapshots/", "status": 403, "times": 3},
    {"operation": "ListObjectsV2", "match": "/snapshots/", "status": 500, "times": 3},
    {"operation": "ListObjectsV2", "match": "/assembly/", "status": 503, "times": 3},
)


def test_repeated_s3_errors_only_delay_a_recovery(fleet: Lab) -> None:
    generation = ClusterBucket(fleet).head()
    newest = saved(fleet, "story", "storm")
    faults = {fleet.fault(service="s3", **each) for each in STORM}
    since, gone = fleet.last_call(), lose_everything(fleet)
    wait_until(lambda: replacements_run(fleet, gone), 30, "three replacements")
    wait_recovered(fleet, generation + 1)
    met = {call["fault"] for call in fleet.calls(since)}
    fleet.clear_faults()
    assert faults <= met, "a fault hit no call"
    assert_made_from(fleet, generation + 1, newest)
    assert_everywhere(fleet, "story", "storm")
    ClusterBucket(fleet).assert_sound_snapshots_are_intact()


def test_a_denied_snapshot_is_waited_for_and_not_marked_as_bad(fleet: Lab) -> None:
    store = ClusterBucket(fleet)
    generation = store.head()
    newest, began = saved(fleet, "story", "denied"), datetime.now(UTC)
    with fleet.injecting(service="s3", operation="GetObject", match=".db.zst", status=403):
        lose_everything(fleet)
        line = wait_until(lambda: lines_about(fleet, "s3:GetObject on", began), 40, "a line about the denied call")[0]
        assert f'"Resource":"arn:aws:s3:::{store.bucket}/{store.root}*"' in line["detail"]
        stays(lambda: store.head() == generation, GRACE_S, "nothing is restored")
        assert BAD not in store.listed()[newest.name]
    wait_recovered(fleet, generation + 1)
    assert_made_from(fleet, generation + 1, newest)
    assert_everywhere(fleet, "story", "denied")


def test_a_denied_upload_of_a_log_is_waited_for_and_no_older_snapshot_is_used(fleet: Lab) -> None:
    store = ClusterBucket(fleet)
    generation = store.head()
    saved(fleet, "story", "in the snapshot")
    survivor, *others = fleet.instances()
    began, since = datetime.now(UTC), log_size(survivor)
    with fleet.injecting(service="s3", operation="PutObject", match="/snapshots/", status=403):
        assert members.put(survivor.address, "story", "in the log") is not None
        terminate_together(fleet, *others)
        wait_until(lambda: rescues(survivor, since), 40, "a try to rescue the log")
        wait_until(lambda: lines_about(fleet, "s3:PutObject", began), 20, "a line about the denied call")
        stays(lambda: store.head() == generation, GRACE_S, "no snapshot is taken for the log")
    record = wait_recovered(fleet, generation + 1)
    assert record["seed"]["source"] == f"survivor {survivor.id}"
    assert_everywhere(fleet, "story", "in the log")


TORN: tuple[dict[str, Any], ...] = (
    {"operation": "CreateMultipartUpload", "status": 503, "times": 1},
    {"operation": "CreateMultipartUpload", "status": 503, "after": True, "times": 1},
    {"operation": "UploadPart", "status": 503, "times": 4},
    {"operation": "UploadPart", "status": 500, "after": True, "times": 2},
    {"operation": "CompleteMultipartUpload", "status": 409, "times": 1},
    {"operation": "CompleteMultipartUpload", "status": 503, "after": True, "times": 1},
    {"operation": "PutObject", "match": "Z.json", "status": 409, "times": 1},
    {"operation": "PutObject", "match": "Z.json", "status": 503, "after": True, "times": 1},
)
"""Faults of a multipart upload, from its start to the manifest. With `after` only the reply is lost."""


def test_a_log_whose_upload_fails_repeatedly_is_still_the_source(fleet: Lab) -> None:
    store = ClusterBucket(fleet)
    generation = store.head()
    fill(fleet.addresses()[0], 14)
    saved(fleet, "story", "in the snapshot")
    survivor, *others = fleet.instances()
    assert members.put(survivor.address, "story", "in the log") is not None
    since = fleet.last_call()
    terminate_together(fleet, *others)
    faults = {fleet.fault(service="s3", caller=survivor.id, **each) for each in TORN}
    record = wait_recovered(fleet, generation + 1)
    met = {call["fault"] for call in fleet.calls(since)}
    fleet.clear_faults()
    assert faults <= met, "a fault hit no call"
    assert record["seed"]["source"] == f"survivor {survivor.id}"
    assert_everywhere(fleet, "story", "in the log")
    store.assert_sound_snapshots_are_intact()


# ---- bad snapshots --------------------------------------------------------------------------------------------------


def listed_by_command(lab: Lab) -> dict[str, dict[str, Any]]:
    """Return the output of `snapshot list --json`, by name."""
    done = on_machine(lab, lab.instances()[0], "snapshot", "list", "--json")
    assert done.returncode == 0, done.stderr
    return {each["name"]: each for each in json.loads(done.stdout)["snapshots"]}


def test_bad_snapshots_are_refused_marked_and_named_and_the_next_best_is_used(fleet: Lab) -> None:
    store = ClusterBucket(fleet)
    generation = store.head()
    sound = saved(fleet, "story", "sound")
    data = store.body(sound.name.data_key)
    flipped = bytearray(data)
    flipped[len(data) // 2] ^= 0x10
    names = [later(sound.name, number) for number in (1, 2, 3, 4)]
    with before_everything_is_lost(fleet):
        store.forge(sound, names[0], data[: len(data) // 2], stored_bytes=len(data) // 2)
        store.forge(sound, names[1], bytes(flipped))
        store.forge(sound, names[2], cluster="another")
        store.forge(sound, names[3], sha256="0" * 64)
    wait_recovered(fleet, generation + 1)
    assert_made_from(fleet, generation + 1, sound)
    assert_everywhere(fleet, "story", "sound")
    marked = {name: store.document(name.bad_key)["why"] for name, parts in store.listed().items() if BAD in parts}
    assert set(names) <= set(marked)
    assert all(marked[name] for name in names)
    shown = listed_by_command(fleet)
    for name in names:
        assert shown[str(name)]["state"] == "bad"
        assert shown[str(name)]["why"] == marked[name]
    wait_until(lambda: sample(fleet, "snapshots", state="bad") >= len(names), 30, "a metric counts the bad ones")
    for name in names:
        store.remove(name)


def test_a_snapshot_of_a_newer_etcd_alerts_and_an_operator_restores_an_older_one(fleet: Lab) -> None:
    store = ClusterBucket(fleet)
    generation = store.head()
    sound = saved(fleet, "story", "of today")
    with before_everything_is_lost(fleet):
        future = store.forge_newer(sound, later(sound.name, 1), "3.9.0")
    wait_until(lambda: len(fleet.instances()) == 3, 30, "three replacements")
    wait_until(lambda: all(says(each, "Install etcd 3.9") for each in fleet.instances()), 60, "every agent's advice")
    wait_until(lambda: sample(fleet, "needs_human") == 3, 30, "every agent's alert")
    stays(lambda: store.head() == generation, GRACE_S, "nothing is restored by itself")
    done = on_machine(fleet, fleet.instances()[0], "recover", "--from", str(sound.name), "--yes")
    assert done.returncode == 0, done
    wait_recovered(fleet, generation + 1)
    assert_made_from(fleet, generation + 1, sound)
    assert_everywhere(fleet, "story", "of today")
    store.remove(future.name)


def says(instance: Instance, what: str) -> bool:
    return what in json.dumps(decision_of(instance))


# ---- expiry ---------------------------------------------------------------------------------------------------------

MANY = 520
"""Each is two objects, so that a listing has two pages."""
FEW = 2
"""How many may stay: the last of their hour and the last of their day."""


def test_expiry_of_many_snapshots_keeps_the_needed_ones_and_foreign_objects(fleet: Lab) -> None:
    store, generation = ClusterBucket(fleet), ClusterBucket(fleet).head()
    if generation == 1:
        saved(fleet, "story", "before")
        lose_everything(fleet)
        wait_recovered(fleet, 2)
        generation = 2
    newest = saved(fleet, "story", "kept")
    seed = source_of(fleet, generation)
    assert seed is not None
    past = [
        SnapshotName(newest.name.generation, 1 + number, newest.name.taken_at - timedelta(days=30, minutes=number))
        for number in range(MANY)
    ]
    foreign = {"snapshots/README.txt": b"ours", f"{past[0]}.db.zst.bak": b"a copy", "notes/today.json": b"{}"}
    store.put_all(
        dict.fromkeys((name.data_key for name in past), b"their data")
        | {name.manifest_key: replace(newest, name=name).to_json().encode() for name in past}
        | foreign
    )
    best, since = {name.generation: name for name in store.sound()}, fleet.last_call()
    saved(fleet, "story", "another")

    def still_there() -> int:
        return len(set(past) & set(store.listed()))

    # a round may also expire snapshots of older generations
    wait_until(lambda: still_there() <= MANY - MAX_EXPIRED_PER_ROUND // 2, 40, "the oldest to go", every_s=2)
    stays(lambda: still_there() >= MANY - 2 * MAX_EXPIRED_PER_ROUND, 3, "one round expires a limited number", every_s=1)
    pruned = on_machine(fleet, fleet.instances()[0], "snapshot", "prune", "--json", "--dry-run")
    going = {SnapshotName.parse(name) for name in json.loads(pruned.stdout)["expired"]}
    left = set(store.sound())
    assert len(left & set(past) - going) <= FEW
    assert not going & {seed, *{name.generation: name for name in sorted(left)}.values()}
    assert seed in left
    assert {name for name in best.values() if name.generation < generation} <= left
    assert max(left) >= newest.name
    # Snapshots are deleted one by one. DeleteObjects is the expiry of the log archive's chunks.
    gone = [call["resource"] for call in fleet.calls(since) if call["operation"] == "DeleteObject"]
    ours = [key.removeprefix(f"/{store.bucket}/{store.root}").rpartition(".")[0] for key in gone]
    assert ours
    assert all(SnapshotName.parse(key.removesuffix(".db")) not in {None, seed, *left} for key in ours), ours
    assert {key: store.body(key) for key in foreign} == foreign
    store.remove(*past)


# ---- machines whose agents the test starts --------------------------------------------------------------------------


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """Three machines that run, without agents."""
    spec = LabSpec(etcd=etcd_binary, settings=QUICK, pace=MANUAL_START, enforces_iam=True)
    with checked_lab(spec, tmp_path_factory.mktemp("machines") / "lab") as lab:
        wait_for_machines(lab)
        yield lab


def reset(lab: Lab, cluster: str, prefix: str) -> ClusterBucket:
    """Wipe the three disks and stop the agents, for a cluster with this name and prefix."""
    lab.change(settings={**QUICK, "cluster": {"name": cluster}, "storage": {"prefix": prefix}})
    for instance_id in wait_for_machines(lab):
        lab.wipe(instance_id)
    return ClusterBucket(lab, cluster, prefix)


def wait_serving(store: ClusterBucket, generation: int) -> None:
    wait_until(lambda: store.has_formed(generation), 60, f"generation {generation} of {store.cluster}")
    wait_whole(store.lab, 3)


def test_a_cluster_never_sees_the_objects_of_one_whose_name_begins_with_its_own(machines: Lab) -> None:
    """Cluster c10 has more generations and higher revisions than c1, in the same bucket and prefix."""
    other = reset(machines, "c10", "shared")
    start_all(machines)
    wait_serving(other, 1)
    for number in range(20):
        members.put(machines.addresses()[0], f"c10/{number}", "theirs")
    take(other)
    store = reset(machines, "c1", "shared")
    record = other.document("generations/000001.json")
    other.put("generations/000002.json", json.dumps(record | {"generation": 2}).encode())
    theirs, since = other.contents(), machines.last_call()
    start_all(machines)
    wait_serving(store, 1)
    assert members.get_prefix(machines.addresses()[0], "c10/") == {}
    assert members.put(machines.addresses()[0], "story", "c1") is not None
    assert take(store).name.revision < max(other.sound()).revision
    for instance_id in wait_for_machines(machines):
        machines.wipe(instance_id)
    start_all(machines)
    wait_serving(store, 2)
    assert_everywhere(machines, "story", "c1")
    assert members.get_prefix(machines.addresses()[0], "c10/") == {}
    assert other.contents() == theirs
    strayed = [call for call in machines.calls(since) if call["caller"] != "operator" and "/c10/" in call["resource"]]
    assert not strayed


def saved_elsewhere(folder: Path, etcd: versions.EtcdVersion, value: str) -> bytes:
    """Return what `etcdctl snapshot save` makes of a plain etcd that has one key with this value."""
    with scratch_etcd(str(etcd.etcd), folder / "elsewhere", "elsewhere") as endpoint:
        for words in (("put", "story", value), ("put", "other", "key"), ("snapshot", "save", str(folder / "saved.db"))):
            environment = {"ETCDCTL_API": "3", "PATH": ""}
            subprocess.run([etcd.etcdctl, f"--endpoints={endpoint}", *words], env=environment, check=True, timeout=30)
    return (folder / "saved.db").read_bytes()


@pytest.mark.every_line
def test_an_etcdctl_snapshot_starts_a_first_generation_and_replaces_a_living_cluster(
    machines: Lab, tmp_path: Path, version: versions.EtcdVersion
) -> None:
    store, s3 = reset(machines, "imported", "imports"), machines.aws("s3")
    s3.create_bucket(Bucket="backups", CreateBucketConfiguration={"LocationConstraint": machines.region})
    for name in ("first", "second"):
        (tmp_path / name).mkdir()
        body = saved_elsewhere(tmp_path / name, version, name)
        s3.put_object(Bucket="backups", Key=f"old/{name}.db", Body=body)
    one, two, three = wait_for_machines(machines)
    start_all(machines, {one: 0, two: 0})
    wait_until(lambda: len(store.keys("assembly/000001/")) == 2, 30, "two that wait for the third")
    for name in ("first", "second"):  # the printed policy allows no other bucket
        denied = on_machine(
            machines, machines.instance(one), "recover", "--from", f"s3://backups/old/{name}.db", "--yes"
        )
        assert denied.returncode == 1, denied
        assert all(key.startswith("generations/settings/") for key in store.keys("generations/"))
        RolePolicy(machines).add_the_one_named_in(denied.stderr)
    done = on_machine(machines, machines.instance(one), "recover", "--from", "s3://backups/old/first.db", "--yes")
    assert done.returncode == 0, done
    machines.start_agent(three)
    wait_serving(store, 1)
    assert_everywhere(machines, "story", "first")
    assert store.record(1)["cause"]["kind"] == "operator"

    over = ("recover", "--from", "s3://backups/old/second.db", "--yes")
    refused = on_machine(machines, machines.instance(two), *over)
    assert refused.returncode == 1
    assert "--replace-living-cluster" in refused.stderr
    assert store.head() == 1
    assert members.put(machines.addresses()[0], "mine", "of generation 1") is not None
    done = on_machine(machines, machines.instance(two), *over, "--replace-living-cluster")
    assert done.returncode == 0, done
    wait_serving(store, 2)
    assert_everywhere(machines, "story", "second")
    assert all(members.get(address, "mine") is None for address in machines.addresses())
