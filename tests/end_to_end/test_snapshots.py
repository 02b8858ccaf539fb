"""Snapshots of a serving cluster: their schedule, contents, upload and restore tests.

Each snapshot is read from the bucket and compared with what etcd reports.
"""

import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from typing import Any

import pytest

from agent.model.bucket.snapshot import MANIFEST, Manifest, SnapshotName
from lab.client import Instance, Lab
from lab.spec import LabSpec
from tests.kit.lab.cluster_bucket import (
    TWO_DAYS_LATER,
    ClusterBucket,
    fill,
    first_in_turn,
    largest_file,
    lines_about,
    peak_of,
)
from tests.kit.lab.harness import metrics, statuses, stays, the_leader, wait_until, wait_whole
from tests.kit.lab.observation import CALM, PATIENT_S, checked_lab, wait_idle
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

INTERVAL_S = 10.0
SCALE = 30
"""Every interval of these settings is a thirtieth of its default, so that a second stands for half a minute."""
QUICK: dict[str, dict[str, Any]] = {**CALM, "snapshots": {"interval": "10s"}}
NEVER_S = 3600.0


@pytest.fixture(scope="module")
def one_three(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """Three small members."""
    spec = LabSpec(etcd=etcd_binary, settings=QUICK).with_pace(agent_restart_s=0.2)
    with checked_lab(spec, tmp_path_factory.mktemp("three") / "lab") as lab:
        wait_whole(lab, 3)
        yield lab


@pytest.fixture
def three(one_three: Lab) -> Iterator[Lab]:
    """The module's three voters, with a snapshot and with all agents running."""
    wait_whole(one_three, 3)
    wait_until(ClusterBucket(one_three).sound, 40, "a first snapshot")
    yield one_three
    one_three.clear_faults()
    for each in one_three.instances():
        one_three.start_agent(each.id)
    wait_idle(one_three)


def taken_since(store: ClusterBucket, before: list[Manifest]) -> list[Manifest]:
    """Return the sound snapshots that are not in `before`."""
    known = {each.name for each in before}
    return [store.manifest(name) for name in store.sound() if name not in known]


# ---- schedule and contents ------------------------------------------------------------------------------------------


@pytest.mark.tier("push")
def test_the_first_snapshot_follows_forming_and_matches_etcd(three: Lab) -> None:
    store = ClusterBucket(three)
    first = store.manifests()[0]
    written, formed = store.keys()[first.name.manifest_key], store.keys()["generations/000001/formed.json"]
    assert written - formed < timedelta(seconds=INTERVAL_S)
    voter = three.instance(first.instance)
    said = statuses(three)[voter.id]
    assert (first.cluster, first.cluster_id, first.member_id) == ("lab", said.cluster_id, said.member_id)
    assert first.etcd_version == said.version
    assert store.database(first)
    assert (first.fingerprint, first.compact_revision) == (None, -1)


def test_one_is_taken_each_interval_under_writes_by_the_follower_with_the_lowest_id(three: Lab) -> None:
    """The simulation is strict about whose turn it is; here a busy machine may keep the first one from its turn."""
    store = ClusterBucket(three)
    before, turn, term = store.manifests(), first_in_turn(three), the_leader(three)

    def in_turn() -> bool:
        found = taken_since(store, before)
        return len(found) >= 2 and turn in {each.instance for each in found}

    with Writer(three, timeout_s=PATIENT_S) as writer:
        wait_until(in_turn, 24 * INTERVAL_S, f"two snapshots, one of them by {turn}", every_s=0.5)
    taken = taken_since(store, before)
    assert the_leader(three).id == term.id, "another leader: another turn"
    gaps = [later.name.taken_at - earlier.name.taken_at for earlier, later in pairwise(taken)]
    assert all(timedelta(seconds=INTERVAL_S - 1) <= gap <= timedelta(seconds=4 * INTERVAL_S) for gap in gaps), gaps
    assert [each.name.revision for each in taken] == sorted(each.name.revision for each in taken)
    store.assert_sound_snapshots_are_intact()
    assert not writer.failed


def callers_of(operation: str, lab: Lab) -> set[str]:
    return {call["caller"] for call in lab.calls() if call["operation"] == operation} - {"operator"}


def test_an_idle_steady_three_takes_no_snapshot_and_makes_few_calls(three: Lab) -> None:
    """By the agents' own intervals, a thirtieth of the defaults: 30 s are 15 minutes, the longest of them.

    The budget is that of `test_a_steady_cluster_makes_few_aws_calls` in the simulation, which lists its parts.
    """
    store, seconds = ClusterBucket(three), 30
    revision = max(each.revision for each in statuses(three).values())
    wait_until(lambda: store.newest().name.revision >= revision, 3 * INTERVAL_S, "a snapshot with all there is")
    wait_until(lambda: len(callers_of("DescribeSubnets", three)) == 3, 120, "each agent's hourly check for hazards", 1)
    time.sleep(2 * INTERVAL_S)  # each voter has looked once more, in its turn, and knows that nothing is to be done
    before, began, since = store.sound(), time.monotonic(), three.last_call()
    time.sleep(seconds)
    calls = [call for call in three.calls(since) if call["caller"] != "operator"]
    seconds = time.monotonic() - began
    asked = Counter(f"{call['service']} {call['operation']}" for call in calls)
    assert store.sound() == before
    assert not [call for call in calls if call["operation"].startswith(("Put", "Create", "Upload", "Delete"))], asked
    assert not [call["operation"] for call in calls if "/snapshots/" in call["resource"]], asked
    whole_periods = asked.total() - len(asked)  # one more of each may fall into the window
    assert whole_periods * 3600 / seconds / SCALE <= 66 * 3 + 12, asked


def test_a_denied_upload_names_the_statement_and_expires_nothing(three: Lab) -> None:
    store = ClusterBucket(three)
    began, before = datetime.now(UTC), store.keys("snapshots/")
    since = three.last_call()
    with Writer(three) as writer, three.injecting(service="s3", operation="PutObject", match="/snapshots/", status=403):
        wait_until(lambda: lines_about(three, "s3:PutObject", began), 3 * INTERVAL_S, "a line about the denied call")
        stays(lambda: store.keys("snapshots/") == before, 5, "the same objects")
        assert not writer.failed
        assert not [call for call in three.calls(since) if call["operation"].startswith("Delete")]
    line = lines_about(three, "s3:PutObject", began)[0]
    assert f'"Resource":"arn:aws:s3:::{store.bucket}/{store.root}snapshots/*"' in line["detail"]
    wait_until(lambda: len(store.sound()) > len(before) / 2, 2 * INTERVAL_S, "a snapshot after the fault")


# ---- a large database -----------------------------------------------------------------------------------------------

MEGABYTES = 32
MOST_BYTES = 180_000_000
FEW_BYTES = 8 << 20


@pytest.fixture(scope="module")
def big_three(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """Three members whose snapshots have several parts, with a restore test every 10 s."""
    settings = {**QUICK, "snapshots": {"interval": "10s", "drill_interval": "10s"}}
    spec = LabSpec(etcd=etcd_binary, settings=settings).with_pace(agent_restart_s=0.2)
    with checked_lab(spec, tmp_path_factory.mktemp("big") / "lab") as lab:
        wait_whole(lab, 3)
        fill(lab.addresses()[0], MEGABYTES)
        yield lab


@pytest.fixture
def big(big_three: Lab) -> Iterator[Lab]:
    """Like `big_three`, with a snapshot of all its data."""
    wait_whole(big_three, 3)
    enough = MEGABYTES * 1_000_000
    wait_until(
        lambda: [each for each in ClusterBucket(big_three).manifests() if each.size_bytes > enough], 180, "a snapshot"
    )
    yield big_three
    big_three.clear_faults()
    big_three.change(pace={"agent_restart_s": 0.2})
    for each in big_three.instances():
        big_three.start_agent(each.id)
    wait_idle(big_three)


def wait_uploading(store: ClusterBucket, since: int) -> tuple[str, str]:
    """Wait for an upload that has some of its parts. Return the uploading instance and the upload's ID."""
    s3, bucket = store.lab.aws("s3"), store.bucket

    def half_way() -> tuple[str, str] | None:
        calls = [call for call in store.lab.calls(since) if call["operation"] == "CreateMultipartUpload"]
        begun = {call["resource"]: str(call["caller"]) for call in calls}
        for each in store.uploads():
            by = begun.get(f"/{bucket}/{each['Key']}")
            if by and s3.list_parts(Bucket=bucket, Key=each["Key"], UploadId=each["UploadId"]).get("Parts"):
                return by, each["UploadId"]
        return None

    return wait_until(half_way, 3 * INTERVAL_S, "an upload half-way")


def unfinished(store: ClusterBucket) -> set[str]:
    return {each["UploadId"] for each in store.uploads()}


def has_swept(lab: Lab, since: int) -> bool:
    asked = (call for call in lab.calls(since) if call["caller"] != "operator")
    return "ListMultipartUploads" in {call["operation"] for call in asked}


def test_an_upload_is_streamed_in_little_memory_and_without_a_file(big: Lab) -> None:
    store, agents = ClusterBucket(big), big.instances()
    before = store.manifests()
    with Writer(big) as writer, ExitStack() as stack:
        largest = {each.id: stack.enter_context(largest_file(big, each.id)) for each in agents}
        memory = {each.id: stack.enter_context(peak_of(each.agent_pid or 0)) for each in agents}
        stack.enter_context(big.injecting(service="s3", operation="UploadPart", delay_s=0.5))
        taken = wait_until(lambda: taken_since(store, before), 3 * INTERVAL_S, "a snapshot of slow parts")
    assert all(each.size_bytes > MEGABYTES * 1_000_000 for each in taken)
    takers = {each.instance for each in taken}
    assert max(largest[each][0] for each in takers) < FEW_BYTES
    assert max(memory[each][-1] for each in takers) < MOST_BYTES, memory
    store.assert_sound_snapshots_are_intact()
    assert not writer.failed


def test_the_next_voter_takes_over_from_one_that_dies_half_way(big: Lab) -> None:
    store, since = ClusterBucket(big), big.last_call()
    before = store.manifests()
    big.change(pace={"agent_restart_s": NEVER_S})
    with Writer(big) as writer:
        with big.injecting(service="s3", operation="UploadPart", delay_s=6):
            taker, left = wait_uploading(store, since)
            big.kill_agent(taker)
            died = datetime.now(UTC)
        assert left in unfinished(store)
        taken = wait_until(lambda: taken_since(store, before), 2 * INTERVAL_S, "a snapshot by another")
    assert taker not in {each.instance for each in taken}
    assert min(each.name.taken_at for each in taken) - died < timedelta(seconds=INTERVAL_S)
    wait_until(lambda: has_swept(big, since), 10, "a listing of unfinished uploads")
    stays(lambda: left in unfinished(store), 2, "an upload younger than a day is kept")
    with big.injecting(**TWO_DAYS_LATER):
        wait_until(lambda: left not in unfinished(store), 6 * INTERVAL_S, "the unfinished upload to be aborted")
    store.assert_sound_snapshots_are_intact()
    assert not writer.failed


STORM: tuple[dict[str, Any], ...] = (
    {"operation": "CreateMultipartUpload", "status": 500, "times": 1},
    {"operation": "UploadPart", "status": 500, "after": True, "times": 2},  # applied; reply lost
    {"operation": "UploadPart", "status": 503, "times": 6},
    {"operation": "UploadPart", "delay_s": 1.0, "times": 2},
    {"operation": "AbortMultipartUpload", "status": 403, "times": 1},
    {"operation": "CompleteMultipartUpload", "status": 409, "times": 1},
    {"operation": "CompleteMultipartUpload", "status": 412, "times": 1},
    {"operation": "CompleteMultipartUpload", "status": 503, "after": True, "times": 1},
    {"operation": "PutObject", "match": "/snapshots/", "status": 503, "after": True, "times": 1},
)


def test_repeated_s3_errors_never_leave_a_manifest_without_data(big: Lab) -> None:
    store, since = ClusterBucket(big), big.last_call()
    faults = {big.fault(service="s3", **each) for each in STORM}

    def met() -> bool:
        listed = store.listed()
        bare = [name for name, parts in listed.items() if parts == {MANIFEST}]
        assert not bare, f"manifests without data: {bare}"
        return faults <= {call["fault"] for call in big.calls(since)}

    with Writer(big) as writer:
        wait_until(met, 90, "every fault to hit a call")
        big.clear_faults()
        before = store.manifests()
        wait_until(lambda: taken_since(store, before), 3 * INTERVAL_S, "a snapshot after the faults")
        with big.injecting(**TWO_DAYS_LATER):
            wait_until(lambda: not store.uploads(), 2 * INTERVAL_S, "the unfinished uploads to be aborted")
    store.assert_sound_snapshots_are_intact()
    assert not writer.failed


# ---- restore tests --------------------------------------------------------------------------------------------------


def restore_tests(store: ClusterBucket) -> dict[str, dict[str, Any]]:
    """Return the results of restore tests, by key."""
    return {key: store.document(key) for key in store.keys("drills/")}


def test_a_restore_test_passes_while_the_member_beside_it_serves(big: Lab) -> None:
    store, turn = ClusterBucket(big), big.instance(first_in_turn(big))
    known = set(restore_tests(store))
    with Writer(big, through=(turn.address,), timeout_s=PATIENT_S) as writer:
        found = wait_until(
            lambda: [each for key, each in restore_tests(store).items() if key not in known],
            180,
            "another restore test",
        )
    assert not writer.failed
    assert {each["result"] for each in found} == {"passed"}
    by = big.instance(found[-1]["instance"])  # the first in turn, unless a busy machine kept it from its turn
    assert all(each["compared_keys"] for each in found)
    assert SnapshotName.parse(found[0]["snapshot"]) in store.sound()
    wait_until(lambda: not list((by.disk / "scratch").rglob("*")), 10, "an empty scratch")
    wait_until(lambda: says(by, "passed"), 10, "metrics of the restore test")
    output = metrics(by) or {}
    assert time.time() - output["etcd_asg_agent_drill_last_timestamp_seconds"] < 24 * INTERVAL_S
    assert output["etcd_asg_agent_drill_last_duration_seconds"] > 0


def says(instance: Instance, result: str) -> bool:
    return (metrics(instance) or {}).get(f'etcd_asg_agent_drill_last_result{{result="{result}"}}') == 1


def test_the_restore_test_of_a_snapshot_with_a_flipped_bit_fails(big: Lab) -> None:
    """In an idle cluster, at its revision: a forged higher one would be marked as undone."""
    store = ClusterBucket(big)
    applied = max(each.revision for each in statuses(big).values())
    wait_until(lambda: store.newest().name.revision >= applied, 120, "a snapshot of the last write")
    newest = store.newest()
    flipped = bytearray(store.body(newest.name.data_key))
    flipped[len(flipped) // 2] ^= 1
    name = replace(newest.name, taken_at=newest.name.taken_at + timedelta(minutes=10))
    forged = store.forge(newest, name, bytes(flipped))

    def about_it() -> list[dict[str, Any]]:
        store.put(name.manifest_key, forged.to_json().encode())  # of one revision, the last one stored is the newest
        return [each for each in restore_tests(store).values() if each["snapshot"] == str(forged.name)]

    try:
        record = wait_until(about_it, 120, "the result of the restore test")[0]  # it runs at low priority
        by = big.instance(record["instance"])
        wait_until(lambda: says(by, "failed"), 10, "a metric of the failed restore test")
        wait_whole(big, 3)
        assert record["result"] == "failed"
        assert record["detail"].startswith("the snapshot is unusable: ")
        wait_until(lambda: not list((by.disk / "scratch").rglob("*")), 10, "an empty scratch")
    finally:
        store.remove(forged.name)
