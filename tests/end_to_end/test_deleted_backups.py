"""An operator deletes the log archive or the snapshots behind the agents' back."""

import pytest

from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import summary_of, wait_until
from tests.kit.lab.log_archive import archiving_lab, kill_at_once, write_and_archive
from tests.kit.lab.recovery import keys, manifests, root, wait_recovered
from tests.kit.lab.stored_chunks import chunk_keys, wait_in_archive
from tests.kit.load import steady_load

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


def test_the_writes_before_and_after_an_emptied_archive_outlive_all_disks(make_lab: MakeLab) -> None:
    lab = archiving_lab(make_lab)
    bucket, prefix = root(lab)
    with steady_load(lab, 50) as load:
        load.grows(100)
        wait_in_archive(lab, 1, load.revision)
        deleted = chunk_keys(lab, 1)
        lab.aws("s3").delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": prefix + each} for each in deleted]})
        wait_until(
            lambda: len(manifests(lab, 1)) > 1 or deleted[0] in chunk_keys(lab, 1),
            60,
            "a snapshot, or the archive to be written anew",
            every_s=1,
        )
    late = write_and_archive(lab)
    kill_at_once(lab, *lab.instances())
    wait_recovered(lab, 2)
    assert load.missing_tail() == late.missing_tail() == []


def test_an_idle_cluster_replaces_a_snapshot_that_status_misses(make_lab: MakeLab) -> None:
    lab = archiving_lab(make_lab)
    bucket, prefix = root(lab)

    def is_protected() -> bool:
        backups = (summary_of(each).get("backups", {}) for each in lab.instances())
        return all(each.get("protected") and each["snapshots"]["newest"] for each in backups)

    wait_until(is_protected, 60, "every agent to know the snapshot")
    deleted = [{"Key": prefix + each} for each in keys(lab, "snapshots/")]
    lab.aws("s3").delete_objects(Bucket=bucket, Delete={"Objects": deleted})
    wait_until(lambda: is_protected() and manifests(lab, 1), 120, "a new snapshot", every_s=1)
