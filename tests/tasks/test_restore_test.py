"""What scheduled snapshots and restore tests cost the member beside them, and what the tests still find."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from pathlib import Path

import pytest

from agent.etcd.files.btree import Tree
from agent.etcd.files.btree_writer import write_database
from agent.etcd.metrics import metrics_page
from agent.model.bucket.snapshot import Manifest, RestoreTestRecord, RestoreTestResult
from agent.model.decision.tasks import RestoreTest, TakeSnapshot
from agent.model.etcd.cluster import Membership
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl, ClusterId
from agent.model.known import UnknownReason
from agent.system.clock import SystemClock
from agent.tasks.context import TaskContext
from agent.tasks.dispatch import Tasks
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.moto_server import Gateway
from tests.kit.etcd.calls import by_leadership
from tests.kit.etcd.cluster import running
from tests.kit.etcd.files import put
from tests.kit.etcd.orderly_client import OrderlyClient
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.task_rig import GENERATION

pytestmark = pytest.mark.etcd

PASSED, FAILED = RestoreTestResult.PASSED, RestoreTestResult.FAILED
MATCH = "it has the cluster's key count and HashKV"


@pytest.fixture
def rig(version: EtcdVersion, tmp_path: Path, gateway: Gateway) -> Iterator[ArchiveRig]:
    gateway.clear()
    with running(version.etcd, tmp_path, 1) as cluster:
        put(cluster.servers[0].client_url, ["victim", "other", "other", "other"], b"original")
        yield ArchiveRig(cluster.servers[0], tmp_path / "root")


def rewire(rig: ArchiveRig, clock: SystemClock, **facts: int) -> None:
    context = TaskContext(
        rig.where.cluster, rig.where.instance, "0", rig.where.endpoint, str(rig.where.binary), **facts
    )
    rig.tasks = Tasks(context, clock, rig.bucket, rig.store, rig.etcd, rig.root, rig.archive)


def scheduled(rig: ArchiveRig) -> Manifest:
    manifest = rig.run(TakeSnapshot(GENERATION))
    assert manifest is not None
    return manifest


def record_of(rig: ArchiveRig, manifest: Manifest) -> RestoreTestRecord:
    rig.run(RestoreTest(manifest.name))
    record = rig.bucket.last_restore_test()
    assert record is not None
    assert rig.left_in_scratch == []
    return record


def calls(rig: ArchiveRig, method: str) -> int:
    """Return etcd's own count of these calls."""
    page = metrics_page(rig.where.endpoint, timedelta(seconds=30)).decode()
    (count,) = re.findall(rf'^grpc_server_started_total{{grpc_method="{method}".* (\d+)$', page, re.MULTILINE)
    return int(count)


def spoiled(rig: ArchiveRig, manifest: Manifest, fault: str) -> Manifest:
    """Replace the snapshot with one whose digests are right, and in which one key is changed or missing."""
    old, new = rig.where.root / "old.db", rig.where.root / "new.db"
    rig.store.fetch(manifest, old)
    with old.open("rb") as source, new.open("wb") as target:
        tree = Tree(source.fileno())
        buckets = {name: list(tree.pairs(each)) for name, each in tree.buckets().items()}
        name, victim = buckets[b"key"][0]
        buckets[b"key"][:1] = [(name, victim.replace(b"original", b"modified"))] if fault == "changed" else []
        write_database(target, buckets, tree.meta.page_size)
    rig.store.delete([manifest.name])
    sent = rig.store.upload(manifest.name, [new.read_bytes(), sha256(new.read_bytes()).digest()])
    rig.store.commit(replace(manifest, size_bytes=sent.size_bytes, sha256=sent.sha256, stored_bytes=sent.stored_bytes))
    return manifest


def compact_past(rig: ArchiveRig, manifest: Manifest) -> None:
    put(rig.where.endpoint, ["later", "later"])
    rig.etcd.compact(rig.where.endpoint, manifest.name.revision + 1)


@pytest.mark.every_line
def test_a_scheduled_snapshot_scans_nothing_and_knows_its_history(rig: ArchiveRig) -> None:
    rig.etcd.compact(rig.where.endpoint, 3)
    ranges = calls(rig, "Range")
    manifest = scheduled(rig)
    assert (calls(rig, "HashKV"), calls(rig, "Range")) == (0, ranges)
    assert rig.bucket.manifest(manifest.name) == manifest
    assert [each for each in range(1, 6) if manifest.has_revision(each)] == [3, 4, 5]


@pytest.mark.parametrize(
    ("fault", "compacts", "result", "detail"),
    [
        ("changed", False, FAILED, "its HashKV is"),
        ("missing", False, FAILED, "it has 1 key, and the cluster 2"),
        ("changed", True, FAILED, "its HashKV is"),
        (None, True, PASSED, MATCH),
    ],
)
def test_a_snapshot_without_a_fingerprint_is_compared_with_the_member(
    rig: ArchiveRig, fault: str | None, compacts: bool, result: RestoreTestResult, detail: str
) -> None:
    manifest = scheduled(rig)
    if compacts:
        rig.etcd.compact(rig.where.endpoint, manifest.name.revision)
    record = record_of(rig, spoiled(rig, manifest, fault) if fault else manifest)
    assert (record.name, record.result, record.compared_keys) == (manifest.name, result, True)
    assert detail in record.detail


def test_after_a_compaction_the_agent_tests_a_new_snapshot(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    compact_past(rig, manifest)
    record = record_of(rig, manifest)
    assert (record.name.revision, record.result, record.compared_keys) == (manifest.name.revision + 2, PASSED, True)
    assert calls(rig, "HashKV") == 1


def test_a_match_at_the_end_of_the_log_archive_does_not_pass_a_snapshot(rig: ArchiveRig) -> None:
    """The log overwrites its wrong key, and then compacts it away."""
    manifest = spoiled(rig, scheduled(rig), "changed")
    rig.ship(manifest)
    put(rig.where.endpoint, ["victim"])
    compact_past(rig, manifest)
    rig.ship()
    record = record_of(rig, manifest)
    assert (record.name.revision, record.result) == (manifest.name.revision + 3, PASSED)
    assert record.detail.startswith("revision, key count and HashKV are as the manifest says")


def test_a_new_snapshot_does_not_hide_a_wrong_replay(rig: ArchiveRig) -> None:
    manifest = spoiled(rig, scheduled(rig), "changed")
    rig.ship(manifest)
    compact_past(rig, manifest)
    rig.ship()
    record = record_of(rig, manifest)
    assert (record.name, record.result, "its HashKV is" in record.detail) == (manifest.name, FAILED, True)


def test_a_new_snapshot_does_not_hide_a_damaged_one(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    compact_past(rig, manifest)
    rig.objects.put(manifest.name.data_key, "damaged", once=False)
    record = record_of(rig, manifest)
    assert (record.name, record.result) == (manifest.name, FAILED)


def change_answers(rig: ArchiveRig, *changes: Callable[[Membership], Membership]) -> None:
    """Pass the next member lists through these functions, one each."""
    left = list(changes)

    class Changing(OrderlyClient):
        def membership(self, endpoint: ClientUrl) -> Membership:
            found = super().membership(endpoint)
            return left.pop(0)(found) if left else found

    rig.etcd = Changing()
    rewire(rig, SystemClock())


def test_one_failed_call_to_the_member_does_not_leave_the_keys_uncompared(rig: ArchiveRig) -> None:
    def in_an_election(_: Membership) -> Membership:
        raise Unavailable(UnknownReason.TIMEOUT, "no leader")

    manifest = scheduled(rig)
    put(rig.where.endpoint, ["later"])
    change_answers(rig, in_an_election)
    record = record_of(rig, manifest)
    assert (record.result, record.compared_keys) == (PASSED, True)


def test_a_test_that_outlasts_its_generation_stores_no_snapshot_in_it(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    compact_past(rig, manifest)
    change_answers(rig, lambda same: same, lambda found: replace(found, cluster_id=ClusterId(7)))
    record_of(rig, manifest)
    assert [each.name for each in rig.store.listed()] == [manifest.name]


def test_a_snapshot_that_expires_during_its_test_does_not_fail_it(rig: ArchiveRig) -> None:
    def expiring(found: Membership) -> Membership:
        rig.store.delete([manifest.name])
        return found

    manifest = scheduled(rig)
    change_answers(rig, expiring)
    with pytest.raises(Unavailable, match="has no manifest any more"):
        rig.run(RestoreTest(manifest.name))
    assert rig.bucket.last_restore_test() is None


def test_a_test_that_compared_no_keys_says_so(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    compact_past(rig, manifest)
    rig.tasks.restore_test(manifest.name, lambda _: None)
    record = rig.bucket.last_restore_test()
    assert (record.name, record.result, record.compared_keys) == (manifest.name, PASSED, False)
    assert "no keys were compared: the cluster has compacted that revision" in record.detail


def test_an_undone_snapshot_may_differ_from_the_member(rig: ArchiveRig) -> None:
    manifest = spoiled(rig, scheduled(rig), "changed")
    rig.store.mark_undone(manifest.name, manifest.name)
    record = record_of(rig, manifest)
    assert (record.result, record.compared_keys) == (PASSED, False)


def test_a_member_that_is_too_large_is_never_scanned_and_a_changed_key_is_still_found(rig: ArchiveRig) -> None:
    rewire(rig, SystemClock(), memory_bytes=1)
    record = record_of(rig, spoiled(rig, rig.take(), "changed"))
    assert (record.result, "its HashKV is" in record.detail, calls(rig, "HashKV")) == (FAILED, True, 0)


def test_a_leader_with_followers_is_not_scanned(version: EtcdVersion, tmp_path: Path, gateway: Gateway) -> None:
    gateway.clear()
    with running(version.etcd, tmp_path, 2) as cluster:
        rig = ArchiveRig(by_leadership(cluster)[0], tmp_path / "root")
        put(rig.where.endpoint, ["key"])
        manifest = scheduled(rig)
        compact_past(rig, manifest)
        assert record_of(rig, manifest).detail.endswith(MATCH)
        assert calls(rig, "HashKV") == 0


class StandingClock(SystemClock):
    """A clock on which only sleeping takes time."""

    slept = timedelta(0)

    def now(self) -> datetime:
        return datetime(2026, 1, 1, tzinfo=UTC) + self.slept

    def sleep(self, duration: timedelta) -> None:
        self.slept += duration


def written_bytes() -> int:
    """Return what this process and its ended children have passed to `write`."""
    return int(re.findall(r"wchar: (\d+)", Path("/proc/self/io").read_text())[0])


@pytest.mark.every_line
def test_a_test_with_a_replay_fetches_once_and_writes_the_database_twice_at_a_pace(
    rig: ArchiveRig, gateway: Gateway
) -> None:
    put(rig.where.endpoint, [f"large{number}" for number in range(16)], bytes(1_000_000))
    manifest, clock = scheduled(rig), StandingClock()
    rig.ship(manifest)
    put(rig.where.endpoint, ["later"])
    rig.ship()
    rewire(rig, clock)
    gateway.clear()
    rig.store.verify(manifest)
    one_download = gateway.requests(r"GET .*\.db\.zst")
    gateway.clear()
    before = written_bytes()
    record = record_of(rig, manifest)
    assert (written_bytes() - before) / manifest.size_bytes < 2.5
    assert gateway.requests(r"GET .*\.db\.zst") == one_download
    assert (record.result, record.detail.count(MATCH)) == (PASSED, 2)
    assert clock.slept > timedelta(seconds=0.35), "the download alone takes about 0.5 s"
