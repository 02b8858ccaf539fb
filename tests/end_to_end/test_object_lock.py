"""A cluster's life in a bucket with Object Lock: it forms, saves, expires and recovers, and no version is lost."""

from pathlib import Path

import pytest

from lab.client import Lab
from tests.kit.lab.cluster_bucket import fill
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.instance_role import denials
from tests.kit.lab.locked_bucket import lock
from tests.kit.lab.log_archive import kill_at_once, with_snapshots, write_and_archive
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.lab.recovery import PACE, root, wait_recovered
from tests.kit.load import steady_load
from tests.kit.releases import Release

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

SETTINGS = with_snapshots(interval="20s", keep_newest=1, keep_hourly=0, keep_daily=0)


def test_this_agent_sends_checksums_whatever_the_sdk_is_told(make_lab: MakeLab) -> None:
    live_under_the_lock(empty_lab(make_lab, environment={"AWS_REQUEST_CHECKSUM_CALCULATION": "when_required"}))


def test_a_released_agent_works_too(make_lab: MakeLab, release: Release, tmp_path: Path) -> None:
    live_under_the_lock(empty_lab(make_lab, **Versions(release, tmp_path).lab))


def empty_lab(make_lab: MakeLab, **wanted: object) -> Lab:
    return make_lab(instances=0, settings=SETTINGS, pace=PACE, enforces_iam=True, **wanted)


def live_under_the_lock(lab: Lab) -> None:
    s3, (bucket, _) = lab.aws("s3"), root(lab)
    lock(lab, bucket)
    lab.scale(1)
    wait_whole(lab, 1, 120)
    (instance,) = lab.instances()
    fill(instance.address, megabytes=6)  # more than one part

    with steady_load(lab, 5) as load:
        wait_until(lambda: {"snapshots", "log"} <= {each.split("/")[-3] for each in hidden(lab)}, 300, "expiry", 2)
    late = write_and_archive(lab)
    kill_at_once(lab, instance)
    wait_recovered(lab, 2, size=1)
    assert load.missing_tail() == late.missing_tail() == []

    uploads = {(each["operation"], each["status"]) for each in lab.calls() if each["caller"].startswith("i-")}
    assert ("UploadPart", 200) in uploads
    assert not uploads & {("UploadPart", 400), ("PutObject", 400)}
    assert denials(lab) == []
    versions = s3.list_object_versions(Bucket=bucket)["Versions"]
    assert hidden(lab) <= {each["Key"] for each in versions}
    everything = [{"Key": each["Key"], "VersionId": each["VersionId"]} for each in versions]
    assert "Deleted" not in s3.delete_objects(Bucket=bucket, Delete={"Objects": everything})


def hidden(lab: Lab) -> set[str]:
    """Return the keys that have a delete marker."""
    return {each["Key"] for each in lab.aws("s3").list_object_versions(Bucket=root(lab)[0]).get("DeleteMarkers", ())}
