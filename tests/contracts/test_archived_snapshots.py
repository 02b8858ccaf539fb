"""Snapshots in S3's archives, over HTTP: which are named, what a read of them says, and when they count as readable."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from datetime import timedelta
from hashlib import sha256
from typing import Any

import pytest

from agent.aws.objects import Objects, StoredObject
from agent.aws.session import Aws
from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_archive import TIERED_AFTER, archived
from agent.bucket.snapshot_store import SnapshotStore
from agent.model.archived import Archived
from agent.model.faults import Refused
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason
from agent.model.snapshot import ListedSnapshot, Manifest, Origin
from tests.contracts.aws_stand_in import REAL, REGION, Gateway, client, s3_error
from tests.contracts.test_bucket import NAME

DATABASE = b"x" * 4096
SAID = r"archived.*restore-object"
clusters = (f"{number}-archived" for number in itertools.count(1))


@pytest.fixture(scope="module")
def aws(gateway: Gateway) -> Aws:
    return Aws(REGION, timedelta(seconds=60), timedelta(seconds=60))


@pytest.fixture
def cluster(gateway: Gateway, aws: Aws) -> Iterator[str]:
    """With one snapshot, whole and sound."""
    name = next(clusters)
    store = SnapshotStore(aws, REAL, "etcd", name)
    sent = store.upload(NAME, [DATABASE, sha256(DATABASE).digest()])
    where = (NAME, name, Origin.SCHEDULE, InstanceId("i-0a"), "0", "3.5.30")
    store.commit(Manifest(*where, sent.size_bytes, sent.sha256, sent.stored_bytes))
    gateway.clear()
    yield name
    gateway.clear()


def s3() -> Any:
    return client("s3")


def move(cluster: str, key: str, to: str = "GLACIER") -> str:
    """Into another storage class, as a lifecycle rule does; the whole key."""
    whole = f"etcd/{cluster}/{key}"
    s3().copy_object(Bucket=REAL, Key=whole, CopySource={"Bucket": REAL, "Key": whole}, StorageClass=to)
    return whole


def restore(key: str) -> None:
    s3().restore_object(Bucket=REAL, Key=key, RestoreRequest={"Days": 7})


def listed(aws: Aws, cluster: str) -> ListedSnapshot:
    (found,) = S3Bucket(aws, REAL, "etcd", cluster).snapshots()
    assert found.usable, "whatever its storage class, it is there"
    return found


@pytest.mark.parametrize("tier", ["GLACIER", "DEEP_ARCHIVE"])
def test_what_was_moved_is_named_by_its_whole_key_until_it_is_restored(aws: Aws, cluster: str, tier: str) -> None:
    data, manifest = move(cluster, NAME.data_key, tier), move(cluster, NAME.manifest_key, tier)
    assert listed(aws, cluster).archived == (Archived(REAL, data, tier), Archived(REAL, manifest, tier))
    restore(data)
    assert listed(aws, cluster).archived == (Archived(REAL, manifest, tier),)
    restore(manifest)
    assert listed(aws, cluster).archived == ()
    S3Bucket(aws, REAL, "etcd", cluster).manifest(NAME)


@pytest.mark.parametrize("tier", ["STANDARD_IA", "GLACIER_IR", "INTELLIGENT_TIERING"])
def test_a_class_that_is_read_at_once_costs_no_request(aws: Aws, gateway: Gateway, cluster: str, tier: str) -> None:
    move(cluster, NAME.data_key, tier)
    gateway.heard.clear()
    assert listed(aws, cluster).archived == ()
    assert [each for each in gateway.heard if each.startswith("HEAD ")] == []


def test_a_restore_that_is_under_way(aws: Aws, gateway: Gateway, cluster: str) -> None:
    key = move(cluster, NAME.data_key)
    said = {"x-amz-storage-class": "GLACIER", "x-amz-restore": 'ongoing-request="true"'}
    gateway.spoil("^HEAD ", 200, headers=said)
    assert listed(aws, cluster).archived == (Archived(REAL, key, "GLACIER", restoring=True),)


def test_the_archive_tiers_of_intelligent_tiering(aws: Aws, gateway: Gateway, cluster: str) -> None:
    """A listing names the class alone; nothing sinks to an archive tier within 90 days."""
    objects = Objects(aws, REAL, "etcd", cluster)
    old = StoredObject(NAME.data_key, 1, TIERED_AFTER.total_seconds(), "INTELLIGENT_TIERING")
    tier = {"x-amz-storage-class": "INTELLIGENT_TIERING", "x-amz-archive-status": "ARCHIVE_ACCESS"}
    gateway.spoil("^HEAD ", 200, headers=tier)
    found = archived(objects, [old])
    assert found == {old.key: Archived(REAL, f"etcd/{cluster}/{old.key}", "ARCHIVE_ACCESS")}
    assert archived(objects, [old]) == {}, "it is read often, or was restored"


def test_where_the_state_cannot_be_read_the_listing_holds(aws: Aws, gateway: Gateway, cluster: str) -> None:
    """Then the attempt to read the object says why it cannot be read."""
    move(cluster, NAME.data_key)
    gateway.spoil("^HEAD ", 403)
    assert listed(aws, cluster).archived == ()


def test_a_read_of_an_archived_object_says_what_helps_and_nothing_about_the_snapshot(aws: Aws, cluster: str) -> None:
    bucket = S3Bucket(aws, REAL, "etcd", cluster)
    manifest = bucket.manifest(NAME)
    assert manifest is not None
    move(cluster, NAME.data_key)
    move(cluster, NAME.manifest_key)
    with pytest.raises(Refused, match=SAID) as refused:
        bucket.manifest(NAME)
    assert refused.value.unknown.why is UnknownReason.OURS, "not MALFORMED, for which a snapshot is marked as bad"
    with pytest.raises(Refused, match=SAID) as refused:
        SnapshotStore(aws, REAL, "etcd", cluster).verify(manifest)
    assert refused.value.unknown.why is UnknownReason.OURS


def test_an_archived_record_is_unknown_and_never_absent(aws: Aws, gateway: Gateway, cluster: str) -> None:
    """Absent would mean that there was never a cluster."""
    s3().put_object(Bucket=REAL, Key=f"etcd/{cluster}/generations/000001.json", Body=b"{}", StorageClass="GLACIER")
    bucket = S3Bucket(aws, REAL, "etcd", cluster)
    with pytest.raises(Refused, match="archived"):
        bucket.head(None)
    gateway.spoil("^GET ", 403, s3_error("InvalidObjectState"))
    with pytest.raises(Refused, match="archived"):
        bucket.hold()
