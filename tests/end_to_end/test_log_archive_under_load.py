"""The promises of the log archive under load. `tools.bench.losing` measures the seconds of the same faults.

ARCHIVE_POINTS shortens the test of points in time, and `pytest -s` prints its figures.
"""

import random
import statistics
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path

import pytest

from tests.kit.lab import archive_faults, log_archive
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.points_in_time import MixedWrites, restored_hash, take_at
from tests.kit.lab.recovery import manifests, report
from tests.kit.lab.stored_chunks import read_chunks, wait_in_archive

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

WRITES_A_SECOND = 50


def spread(values: Sequence[float], digits: int = 2) -> str:
    least, median, most = (f"{each(values):.{digits}f}" for each in (min, statistics.median, max))
    return f"median {median} ({least} to {most})"


# ---- lost disks and gaps ---------------------------------------------------------------------------------------------


def test_losing_all_instances_at_once_costs_only_the_unarchived_writes(make_lab: MakeLab) -> None:
    losses, _ = archive_faults.lose_generations(log_archive.archiving_lab(make_lab), 3, WRITES_A_SECOND)
    assert all(each.archived for each in losses)


def test_killing_the_shipper_or_the_leader_leaves_no_open_gap(make_lab: MakeLab) -> None:
    lab = log_archive.archiving_lab(make_lab, settings=log_archive.with_snapshots(interval="5m"))
    archive_faults.kill_shippers_and_leaders(lab, 1, WRITES_A_SECOND)


@pytest.mark.parametrize("operation", ["PutObject", "*"], ids=["uploads refused", "all refused"])
def test_a_snapshot_closes_a_gap(make_lab: MakeLab, operation: str) -> None:
    lab = log_archive.archiving_lab(make_lab, settings=archive_faults.SHORT_RAFT_LOG)
    archive_faults.force_gap(lab, operation, WRITES_A_SECOND)


# ---- points in time --------------------------------------------------------------------------------------------------


@pytest.mark.every_line
def test_every_point_in_time_has_the_hash_of_the_living_cluster(make_lab: MakeLab, version, tmp_path: Path) -> None:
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
        restored = restored_hash(lab, manifest, tmp_path / "restored", version)
        assert restored in writes.hashes, f"{manifest['snapshot']} differs from the living cluster"
        bases.add(manifest["replayed"]["snapshot"])
        compactions.add(restored.compact_revision)
    report(
        f"etcd {version}: {count} of {count} points have the living cluster's HashKV;"
        f" {writes.revision} revisions at {writes.rate:.0f} requests a second, replayed on {len(bases)} of"
        f" {len(snapshots)} snapshots; seconds of writes before a time that it leaves out {spread(behind_s)}"
    )
    assert len(bases) > 1
    assert len(compactions) == 2
