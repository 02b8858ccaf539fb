"""Measures the promises of the log archive. `pytest -s` prints the figures.

ARCHIVE_LOSSES, ARCHIVE_MINUTES and ARCHIVE_POINTS shorten the runs.
"""

from __future__ import annotations

import os
import random
import signal
import statistics
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from pathlib import Path

import pytest

from agent.lab.client import Instance, Lab
from agent.lab.etcd import members
from tests.kit.etcd import versions
from tests.kit.lab import log_archive
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import is_whole, the_leader, wait_until
from tests.kit.lab.points_in_time import MixedWrites, restored_hash, take_at
from tests.kit.lab.recovery import manifests, report, wait_recovered
from tests.kit.lab.stored_chunks import StoredChunk, gaps, read_chunks, stored_at, wait_in_archive, written_in
from tests.kit.load import Writer, steady_load

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

MOST_LOST_S = 2.0
SNAPSHOT_WITHIN_S = 10.0


def spread(values: Sequence[float], digits: int = 2) -> str:
    least, median, most = (f"{each(values):.{digits}f}" for each in (min, statistics.median, max))
    return f"median {median} ({least} to {most})"


# ---- all disks lost --------------------------------------------------------------------------------------------------


@pytest.mark.alone
def test_losing_all_instances_at_once_costs_at_most_two_seconds(make_lab: MakeLab) -> None:
    """Clients write from each generation's start on. It is lost 2 to 6 s after its archive has begun."""
    lab, times = log_archive.archiving_lab(make_lab), int(log_archive.size_of_run("ARCHIVE_LOSSES", 20))
    lost_s, rates, unprotected_s = [], [], []
    runs: list[tuple[Writer, float]] = []
    for generation in range(1, times + 1):
        with steady_load(lab) as load:
            wait_recovered(lab, generation)
            load.grows(1)
            wait_in_archive(lab, generation)
            unprotected_s.append(max(0, time.monotonic() - load.acknowledged[0].ended))
            killed_at = log_archive.kill_at_once(lab, *lab.instances(), after_s=random.uniform(2, 6))
        runs.append((load, killed_at))
    wait_recovered(lab, times + 1)
    for number, (load, killed_at) in enumerate(runs, start=1):
        missing = load.missing_tail()
        lost_s.append(max([0.0, *(killed_at - each.ended for each in missing)]))
        rates.append(load.rate(killed_at - 2, killed_at))
        report(
            f"loss {number}: {len(missing)} of {len(load.acknowledged)} writes missing, the last {lost_s[-1]:.2f} s,"
            f" at {rates[-1]:.0f} writes a second"
        )
    report(
        f"etcd {versions.default()}, {times} losses: seconds missing {spread(lost_s)}, none from the middle;"
        f" writes a second in the last 2 s {spread(rates, 0)};"
        f" seconds from a generation's first write until its first chunk was seen {spread(unprotected_s)}"
    )
    assert max(lost_s) <= MOST_LOST_S


# ---- gaps ------------------------------------------------------------------------------------------------------------


def closed_gaps(lab: Lab, load: Writer, chunks: Sequence[StoredChunk]) -> list[tuple[datetime, datetime]]:
    """Return when the chunk after each gap was stored, and when its snapshot was.

    Fails unless every acknowledged write is in a chunk, or in a gap and in that gap's snapshot.
    """
    stored, snapshots, written = stored_at(lab), manifests(lab, 1), written_in(chunks)
    absent, times = [each for each in load.acknowledged if each.key not in written], []
    for before, after in gaps(chunks):
        closing = next((each for each in snapshots if each["raft_index"] >= after.indexes.start), None)
        assert closing is not None, f"no snapshot follows the gap before {after.key}"
        absent = [each for each in absent if not before.header["revision"] < each.revision <= closing["revision"]]
        times.append((stored[after.key], stored[f"{closing['snapshot']}.json"]))
    assert absent == []
    return times


def shipper(lab: Lab) -> Instance:
    return lab.instance(wait_in_archive(lab, 1).header["instance"])


def kill_agent(lab: Lab, instance: Instance) -> None:
    """Restart it before or after the takeover. It is suspended first, so that it cannot handle the lab's SIGTERM."""
    assert instance.agent_pid is not None
    os.kill(instance.agent_pid, signal.SIGSTOP)
    lab.stop_agent(instance.id)
    os.kill(instance.agent_pid, signal.SIGKILL)
    time.sleep(random.uniform(0, 8))
    lab.start_agent(instance.id)


KILLS: dict[str, tuple[Callable[[Lab], Instance], Callable[[Lab, Instance], object]]] = {
    "the shipping agent": (shipper, kill_agent),
    "the shipper's instance": (shipper, log_archive.kill_at_once),
    "the leader's etcd": (the_leader, lambda lab, instance: lab.kill_etcd(instance.id)),
    "the leader's instance": (the_leader, log_archive.kill_at_once),
}


@pytest.mark.alone
def test_killing_the_shipper_or_the_leader_leaves_no_open_gap(make_lab: MakeLab) -> None:
    """Afterwards all disks are lost, and the archive must bring back every write."""
    lab = log_archive.archiving_lab(make_lab, settings=log_archive.with_snapshots(interval="5m"))
    kills: list[tuple[str, datetime, datetime]] = []  # what, when, and when chunks came again
    with steady_load(lab) as load:
        began = time.monotonic()
        while time.monotonic() < began + 60 * log_archive.size_of_run("ARCHIVE_MINUTES", 15):
            for what in random.sample(sorted(KILLS), len(KILLS)):
                choose, kill = KILLS[what]
                time.sleep(random.uniform(1, 12))
                victim, since = choose(lab), datetime.now(UTC)
                kill(lab, victim)
                load.grows(100)
                wait_in_archive(lab, 1, load.revision)
                kills.append((what, since, datetime.now(UTC)))
                wait_until(lambda: is_whole(lab, 3), 120, "three healthy voters", 1)
        ended = time.monotonic()
    wait_in_archive(lab, 1, load.revision)
    chunks, stored = read_chunks(lab, 1), stored_at(lab)
    delays_s = [(snapshot - chunk).total_seconds() for chunk, snapshot in closed_gaps(lab, load, chunks)]
    report(
        f"etcd {versions.default()}, {(ended - began) / 60:.1f} minutes, {len(kills)} kills,"
        f" {load.rate(began, ended):.0f} writes a second with the outages, {len(chunks)} chunks;"
        f" {len(delays_s)} gaps, with a snapshot after {delays_s} s"
    )
    times = [stored[each.key] for each in chunks]
    for what in KILLS:
        pauses = [longest_pause_s(times, since, until) for kind, since, until in kills if kind == what]
        report(f"{what} killed {len(pauses)} times: seconds without a chunk {spread(pauses)}")
    assert max(delays_s, default=0) <= SNAPSHOT_WITHIN_S
    log_archive.kill_at_once(lab, *lab.instances())
    wait_recovered(lab, 2)
    assert load.missing_tail() == []


def longest_pause_s(stored: Sequence[datetime], since: datetime, until: datetime) -> float:
    """Return the longest time between two chunks that overlaps this period."""
    return max(
        (later - earlier).total_seconds() for earlier, later in pairwise(stored) if later > since and earlier < until
    )


def make_etcd_purge(lab: Lab) -> None:
    """Wait until every member has purged its present segments. Failing transactions fill the log, and no database."""
    segments = [path for each in lab.instances() for path in each.disk.glob("data/member/wal/*.wal")]
    failing = {
        "compare": [{"key": log_archive.encoded("absent"), "target": "VERSION", "version": 1}],
        "success": [
            {"request_put": {"key": log_archive.encoded("absent"), "value": log_archive.encoded("x" * 1_000_000)}}
        ],
    }
    address = the_leader(lab).address
    for _ in range(66):
        wait_until(lambda: "header" in (members.ask(address, "/v3/kv/txn", failing, 20) or {}), 60, "a transaction")
    wait_until(lambda: not any(map(Path.exists, segments)), 180, "etcd to purge its raft log", 0.5)


@pytest.mark.alone
@pytest.mark.parametrize("operation", ["PutObject", "*"], ids=["uploads refused", "all refused"])
def test_a_snapshot_closes_a_gap_within_ten_seconds(make_lab: MakeLab, operation: str) -> None:
    """S3 refuses requests for chunks until etcd has purged the entries that the archive lacks."""
    lab = log_archive.archiving_lab(
        make_lab, settings={**log_archive.SETTINGS, "etcd": {"extra": {"max-wals": "1", "snapshot-count": "500"}}}
    )
    with steady_load(lab) as load:
        began = time.monotonic()
        load.grows(100)
        wait_in_archive(lab, 1, load.revision)
        with lab.injecting(service="s3", operation=operation, match="/log/", **log_archive.SLOW_DOWN):
            make_etcd_purge(lab)
            time.sleep(random.uniform(0, 5))
        accepted_at = datetime.now(UTC)
        series = wait_in_archive(lab, 1, load.revision).header["series"]
        wait_until(lambda: manifests(lab, 1)[-1]["raft_index"] >= series["first_index"], 60, "a snapshot", 0.5)
        rate = load.rate(began, time.monotonic())
    after = log_archive.write_and_archive(lab)
    ((chunk_at, snapshot_at),) = closed_gaps(lab, load, read_chunks(lab, 1))
    report(
        f"etcd {versions.default()}, a forced gap at {rate:.0f} writes a second: its snapshot was stored"
        f" {(snapshot_at - chunk_at).total_seconds():.1f} s after the next chunk,"
        f" {(snapshot_at - accepted_at).total_seconds():.1f} s after S3 accepted requests again"
    )
    log_archive.kill_at_once(lab, *lab.instances())
    wait_recovered(lab, 2)
    assert load.missing_tail() == after.missing_tail() == []
    assert (snapshot_at - accepted_at).total_seconds() <= SNAPSHOT_WITHIN_S


# ---- points in time --------------------------------------------------------------------------------------------------


def test_every_point_in_time_has_the_hash_of_the_living_cluster(make_lab: MakeLab, tmp_path: Path) -> None:
    """Half of the points are revisions, and half are times. Some lie before the cluster's compaction."""
    lab = log_archive.archiving_lab(make_lab, settings=log_archive.with_snapshots(interval="10s", keep_newest=1000))
    writes, count = MixedWrites(lab.addresses()[0]), int(log_archive.size_of_run("ARCHIVE_POINTS", 50))
    writes.until(lambda: len(manifests(lab, 1)) >= 3)
    writes.compact()
    writes.until(lambda: len(manifests(lab, 1)) >= 5)
    wait_in_archive(lab, 1, writes.revision)
    chunks, snapshots = read_chunks(lab, 1), manifests(lab, 1)
    first, last = writes.answers[0][0] + timedelta(seconds=2), writes.answers[-1][0]
    bases, compactions, behind_s = set(), set(), []
    for number in range(count):
        share = (number + random.random()) / count
        if number % 2:
            at = (first + share * (last - first)).replace(microsecond=0)
            manifest = take_at(lab, at.isoformat())
            least = max(each.header["revision"] for each in chunks if each.at <= at)
            assert least <= manifest["revision"] <= next(revision for sent, revision in writes.answers if sent > at)
            left_out = (sent for sent, revision in writes.answers if revision > manifest["revision"])
            behind_s.append(max(0.0, (at - next(left_out, at)).total_seconds()))
        else:
            revision = 2 + int(share * (writes.revision - 1))
            manifest = take_at(lab, str(revision))
            assert manifest["revision"] == revision
        restored = restored_hash(lab, manifest, tmp_path / "restored")
        assert restored in writes.hashes, f"{manifest['snapshot']} differs from the living cluster"
        bases.add(manifest["replayed"]["snapshot"])
        compactions.add(restored.compact_revision)
    report(
        f"etcd {versions.default()}: {count} of {count} points have the living cluster's HashKV;"
        f" {writes.revision} revisions at {writes.rate:.0f} requests a second, replayed on {len(bases)} of"
        f" {len(snapshots)} snapshots; seconds of writes before a time that it leaves out {spread(behind_s)}"
    )
    assert len(bases) > 1
    assert len(compactions) == 2
