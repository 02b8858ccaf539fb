"""What scheduled snapshots and restore tests cost the members, and what the tests find."""

import re
import shutil
from collections.abc import Callable, Generator, Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from agent.bucket.chunk_store import chunk_key
from agent.etcd.auth import Login
from agent.etcd.client import EtcdClient
from agent.etcd.metrics import metrics_page
from agent.model.bucket.snapshot import Manifest, RestoreTestRecord, RestoreTestResult
from agent.model.decision.tasks import RestoreTest, TakeSnapshot
from agent.model.etcd.cluster import MemberMetrics, Membership, MemberStatus
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.system.clock import SystemClock
from agent.tasks.context import TaskContext
from agent.tasks.dispatch import Tasks
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.moto_server import REAL, Gateway, client
from tests.kit.etcd import files
from tests.kit.etcd.calls import PASSWORD, by_leadership, confirmed, enable_auth, etcdctl
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.etcd.files import put
from tests.kit.etcd.orderly_client import OrderlyClient
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.forgeries import RIGHT, WRONG, replace_snapshot, rewritten, spoil_chunk, spoil_snapshot
from tests.kit.task_rig import GENERATION

pytestmark = pytest.mark.etcd

PASSED, FAILED, SKIPPED = RestoreTestResult.PASSED, RestoreTestResult.FAILED, RestoreTestResult.SKIPPED
MATCH = "all keys and values at revision"
CHANGED = "the write at revision 2 has another key or value"


@pytest.fixture
def rig(version: EtcdVersion, tmp_path: Path, gateway: Gateway) -> Iterator[ArchiveRig]:
    gateway.clear()
    with running(version.etcd, tmp_path, 1) as cluster:
        put(cluster.servers[0].client_url, ["victim"], RIGHT)
        put(cluster.servers[0].client_url, ["other", "other", "other"])
        yield ArchiveRig(cluster.servers[0], tmp_path / "root")


def rewire(rig: ArchiveRig, clock: SystemClock | None = None, **facts: int | str) -> None:
    facts = {"binary": str(rig.where.binary), **facts}
    context = TaskContext(rig.where.cluster, rig.where.instance, "0", rig.where.endpoint, **facts)
    rig.tasks = Tasks(context, clock or SystemClock(), rig.bucket, rig.store, rig.etcd, rig.root, rig.archive)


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
    return spoil_snapshot(rig.store, manifest, fault, rig.where.root)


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


# ---- what a test finds ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("fault", "compacts", "result", "detail"),
    [
        ("none", False, PASSED, f"{MATCH} 5 are as on m1"),
        ("none", True, PASSED, "the keys that have not changed since revision 5 are as on m1"),
        ("changed", True, FAILED, CHANGED),
        ("missing", True, FAILED, "it lacks the write at revision 2"),
    ],
)
def test_without_an_archive_the_snapshot_is_compared_and_no_member_is_scanned(
    rig: ArchiveRig, fault: str, compacts: bool, result: RestoreTestResult, detail: str
) -> None:
    rig.archive = None
    rewire(rig)
    manifest = spoiled(rig, scheduled(rig), fault)
    if compacts:
        compact_past(rig, manifest)
    ranges = calls(rig, "Range")
    record = record_of(rig, manifest)
    assert (record.result, record.compared_keys) == (result, True)
    assert record.detail.endswith(detail)
    assert calls(rig, "HashKV") == 0
    assert calls(rig, "Range") == ranges + 1, "only the linearizable read of one key, and no count"
    assert [(each.name, each.sound) for each in rig.store.listed()] == [(manifest.name, True)]


@pytest.mark.every_line
def test_with_authentication_keys_and_fingerprints_are_compared(
    rig: ArchiveRig, version: EtcdVersion, tmp_path: Path
) -> None:
    """Only the live member knows the agent, as with a certificate."""

    class KnownToTheMember(OrderlyClient):
        def hash_kv(self, endpoint: ClientUrl, *more: object) -> object:
            return (super() if endpoint == rig.where.endpoint else EtcdClient()).hash_kv(endpoint, *more)

    enable_auth(version, rig.where.endpoint)
    (tmp_path / "password").touch(0o600)
    (tmp_path / "password").write_text(PASSWORD)
    rig.etcd = KnownToTheMember(login=Login("root", tmp_path / "password"))
    rig.shipper = rig.new_shipper()
    rewire(rig)
    manifest = rig.begin()
    etcdctl(version, rig.where.endpoint, f"--user=root:{PASSWORD}", "put", "later", "in the log")
    rig.ship()
    record = record_of(rig, manifest)
    assert (record.result, record.compared_keys, record.detail.count(MATCH)) == (PASSED, True, 2)
    assert record_of(rig, spoiled(rig, manifest, "changed")).detail.startswith("its hash kv is")


@pytest.mark.every_line
def test_the_fingerprint_of_an_emptied_cluster_matches(rig: ArchiveRig, version: EtcdVersion) -> None:
    rig.etcd.compact(rig.where.endpoint, 5)
    etcdctl(version, rig.where.endpoint, "del", "--prefix", "")
    assert record_of(rig, rig.take()).result is PASSED


def test_a_changed_write_in_a_chunk_fails_also_after_a_compaction(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    rig.ship(manifest)
    put(rig.where.endpoint, ["logged"], b"only in the log")
    compact_past(rig, manifest)
    rig.ship()
    assert spoil_chunk(rig.chunks, GENERATION, b"only in the log")
    record = record_of(rig, manifest)
    assert record.result is FAILED
    assert record.detail.startswith("the log archive's replay on the snapshot of m1 differs from the member m1: ")


def test_an_archive_that_cannot_be_read_ends_no_failure(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    rig.ship(manifest)
    put(rig.where.endpoint, ["logged"], b"only in the log")
    rig.ship()
    assert spoil_chunk(rig.chunks, GENERATION, b"only in the log")
    assert record_of(rig, manifest).result is FAILED
    for chunk in list(rig.chunks.listed(GENERATION)):
        client("s3").put_object(Bucket=REAL, Key=f"etcd/{rig.where.cluster}/{chunk_key(GENERATION, chunk.number)}")
    rig.tasks.restore_test(manifest.name, lambda _: None)
    assert rig.bucket.last_restore_test().result is FAILED


def test_a_lagging_archive_is_compared_as_far_as_it_reaches(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    rig.ship(manifest)
    put(rig.where.endpoint, ["shipped"])
    rig.ship()
    put(rig.where.endpoint, ["shipped", "victim"])
    rig.etcd.compact(rig.where.endpoint, manifest.name.revision + 3)
    record = record_of(rig, manifest)
    assert record.result is PASSED
    assert record.detail.endswith("after the replay, the keys that have not changed since revision 6 are as on m1")


def test_the_replay_ends_at_the_copy_of_the_member(rig: ArchiveRig) -> None:
    """A later compaction in the log would leave only some keys to compare."""

    class Overtaken(OrderlyClient):
        def snapshot(self, endpoint: ClientUrl) -> Generator[bytes]:
            yield from super().snapshot(endpoint)
            put(endpoint, ["victim", "victim"])
            self.compact(endpoint, 8)
            rig.ship()

    manifest = scheduled(rig)
    rig.ship(manifest)
    put(rig.where.endpoint, ["later"])
    rig.etcd = Overtaken()
    rewire(rig)
    assert record_of(rig, manifest).detail.endswith(f"after the replay, {MATCH} 6 are as on m1")
    assert rig.has_counted_a_whole_replay


def test_a_snapshot_that_is_cut_short_fails_without_the_advice_to_restore(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    client("s3").put_object(Bucket=REAL, Key=f"etcd/{rig.where.cluster}/{manifest.name.data_key}", Body=b"cut")
    rig.run(RestoreTest(manifest.name))
    key = f"etcd/{rig.where.cluster}/{rig.bucket.last_restore_test().key}"
    stored = client("s3").get_object(Bucket=REAL, Key=key)["Body"].read().decode()  # a reader would correct it
    assert '"the snapshot is unusable: it has 3 bytes; its manifest says' in stored
    assert "restore an older" not in stored


def test_chunks_that_only_an_older_snapshot_needs_may_have_expired(rig: ArchiveRig) -> None:
    old = scheduled(rig)
    rig.ship(old)
    put(rig.where.endpoint, ["later"])
    expired = rig.ship().number
    put(rig.where.endpoint, ["later"])
    rig.ship(scheduled(rig))
    rig.chunks.delete(GENERATION, range(1, expired + 1))
    assert record_of(rig, old).result is PASSED


def test_an_undone_snapshot_may_differ_from_the_member(rig: ArchiveRig) -> None:
    manifest = spoiled(rig, scheduled(rig), "changed")
    rig.store.mark_undone(manifest.name, manifest.name)
    record = record_of(rig, manifest)
    assert (record.result, record.compared_keys) == (PASSED, False)


def test_a_rollback_that_is_not_marked_yet_fails_no_test(rig: ArchiveRig, tmp_path: Path) -> None:
    server = rig.server
    server.freeze()
    files.copied(server.data, tmp_path / "earlier")
    server.thaw()
    put(server.client_url, ["undone"] * 20)
    manifest = scheduled(rig)
    server.kill()
    shutil.rmtree(server.data)
    (tmp_path / "earlier").rename(server.data)
    server.start([server])
    wait_until(lambda: confirmed(lambda: rig.etcd.membership(server.client_url)), "etcd does not serve")
    record = record_of(rig, manifest)
    assert (record.result, record.detail) == (
        PASSED,
        "no keys were compared: it is not of the running cluster's history",
    )


# ---- a second test --------------------------------------------------------------------------------------------------


def test_a_newer_snapshots_match_is_not_credited_to_a_wrong_one(rig: ArchiveRig) -> None:
    manifest = spoiled(rig, scheduled(rig), "changed")
    rig.ship(manifest)
    compact_past(rig, manifest)
    rig.ship(scheduled(rig))
    put(rig.where.endpoint, ["last"])
    rig.ship()
    rig.tasks.restore_test(manifest.name, lambda _: None)
    assert rig.bucket.last_restore_test().result is FAILED


def test_a_failure_stays_once_the_wrong_key_is_overwritten_and_compacted(rig: ArchiveRig) -> None:
    """All keys that are left match, and so does the replay."""
    manifest = spoiled(rig, scheduled(rig), "changed")
    rig.ship(manifest)
    assert record_of(rig, manifest).result is FAILED
    put(rig.where.endpoint, ["victim"])
    compact_past(rig, manifest)
    rig.ship()
    rig.tasks.restore_test(manifest.name, lambda _: None)
    record = rig.bucket.last_restore_test()
    assert (record.result, CHANGED in record.detail) == (FAILED, True)
    assert record.detail.startswith("an earlier test of this snapshot failed")


def test_a_repaired_snapshot_passes(rig: ArchiveRig) -> None:
    manifest = spoiled(rig, scheduled(rig), "changed")
    assert record_of(rig, manifest).result is FAILED
    replace_snapshot(rig.store, manifest, (rig.where.root / "sound.db").read_bytes()[:-32])
    assert record_of(rig, manifest).result is PASSED


# ---- the member that is compared ------------------------------------------------------------------------------------


def test_a_member_with_other_data_does_not_pass_its_own_snapshot(
    version: EtcdVersion, tmp_path: Path, gateway: Gateway
) -> None:
    gateway.clear()
    with running(version.etcd, tmp_path, 3) as cluster:
        leader, odd, follower = by_leadership(cluster)
        put(leader.client_url, ["victim"], RIGHT)
        rig = ArchiveRig(odd, tmp_path / "root")
        rig.etcd.membership(odd.client_url)
        files.end(odd)
        database = odd.data / "member" / "snap" / "db"
        database.write_bytes(database.read_bytes().replace(RIGHT, WRONG))
        odd.start(cluster.servers)
        cluster.settle()
        manifest = rig.take()
        record = record_of(rig, manifest)
        put(leader.client_url, ["victim"])
        compact_past(rig, manifest)
        rig.tasks.restore_test(manifest.name, lambda _: None)
    assert rig.bucket.last_restore_test().result is FAILED, "its fingerprint still matches"
    assert record.result is FAILED
    assert record.detail.startswith(f"the snapshot of {odd.name} differs from the member {follower.name}: {CHANGED}")
    assert [each.sound for each in rig.store.listed()] == [True]


def test_a_snapshot_that_lacks_the_last_write_of_an_idle_cluster_fails(rig: ArchiveRig) -> None:
    put(rig.where.endpoint, ["last"], b"the last value")
    manifest = scheduled(rig)
    rig.store.fetch(manifest, sound := rig.where.root / "sound.db")
    short = rewritten(sound, sound.with_name("short.db"), lambda records: records[:-1])
    manifest = replace_snapshot(
        rig.store, replace(manifest, name=replace(manifest.name, revision=5)), short.read_bytes()
    )
    assert "it has revision 5, and the member 6" in record_of(rig, manifest).detail


def before_reads(rig: ArchiveRig, *steps: Callable[[], object]) -> None:
    """Call one of these functions before each of the next linearizable reads."""
    left = list(steps)

    class Interrupted(OrderlyClient):
        def membership(self, endpoint: ClientUrl) -> Membership:
            if left:
                left.pop(0)()
            return super().membership(endpoint)

    rig.etcd = Interrupted()
    rewire(rig)


def no_leader() -> None:
    raise Unavailable(UnknownReason.TIMEOUT, "no leader")


@pytest.mark.parametrize(("failures", "compares"), [(1, True), (9, False)], ids=["an election", "unreachable"])
def test_a_member_that_does_not_answer_fails_no_test(rig: ArchiveRig, failures: int, compares: bool) -> None:
    manifest = scheduled(rig)
    before_reads(rig, *[no_leader] * failures)
    record = record_of(rig, manifest)
    assert (record.result, record.compared_keys) == (PASSED, compares)
    assert record.detail.startswith(MATCH if compares else "no keys were compared: no leader")


def test_a_snapshot_that_expires_during_its_test_does_not_fail_it(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    before_reads(rig, lambda: rig.store.delete([manifest.name]))
    with pytest.raises(Unavailable, match="has no manifest any more"):
        rig.run(RestoreTest(manifest.name))
    assert rig.bucket.last_restore_test() is None


# ---- what a test costs ----------------------------------------------------------------------------------------------


def test_the_stream_ends_when_the_member_defragments(rig: ArchiveRig) -> None:
    """etcd would serve nothing until the stream's end."""

    class Defragmenting(OrderlyClient):
        def snapshot(self, _: ClientUrl) -> Generator[bytes]:
            yield from [bytes(1 << 20)] * 40
            pytest.fail("the stream went on")

        def metrics(self, endpoint: ClientUrl) -> MemberMetrics:
            return replace(super().metrics(endpoint), defragments=True)

    manifest = scheduled(rig)
    rig.etcd = Defragmenting()
    rewire(rig, StandingClock())
    assert record_of(rig, manifest).detail.startswith("no keys were compared: m1 defragments")


def test_without_the_memory_it_is_skipped(rig: ArchiveRig) -> None:
    manifest = scheduled(rig)
    rewire(rig, memory_bytes=(512 << 20) + manifest.size_bytes)
    record = record_of(rig, manifest)
    assert record.result is SKIPPED
    assert re.search(r"a restore test needs about .* of memory", record.detail)


def test_a_member_that_has_outgrown_the_disk_is_not_copied(rig: ArchiveRig) -> None:
    class Grown(OrderlyClient):
        def statuses(self, endpoints: list[ClientUrl]) -> dict[ClientUrl, MemberStatus]:
            size_bytes = shutil.disk_usage(rig.where.root).total
            return {url: replace(self.status(url), db_size_bytes=size_bytes) for url in endpoints}

    manifest = scheduled(rig)
    rig.etcd = Grown()
    rewire(rig)
    record = record_of(rig, manifest)
    assert (record.result, "of free disk space" in record.detail, calls(rig, "Snapshot")) == (SKIPPED, True, 1)


@pytest.mark.every_line
def test_the_temporary_etcd_shows_no_key_to_a_local_user(rig: ArchiveRig, version: EtcdVersion, tmp_path: Path) -> None:
    """The cluster has no authentication. The script keeps the data that the temporary etcd starts on."""
    manifest = scheduled(rig)
    script = f'[ -z "$ETCD_DATA_DIR" ] || cp -a "$ETCD_DATA_DIR" {tmp_path}/kept; exec {version.etcd} "$@"'
    binary = files.a_tool_that("etcd", script, tmp_path)
    binary.with_name("etcdutl").symlink_to(version.etcd.with_name("etcdutl"))
    rewire(rig, binary=str(binary))
    assert record_of(rig, manifest).result is PASSED
    with files.serving(version, tmp_path / "kept") as url, pytest.raises(Unavailable, match="user name is empty"):
        rig.etcd.count_keys(url, 0)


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
    # The replay rewrites the last leaf of etcd's tree. With values of a megabyte, that alone could be half a database.
    put(rig.where.endpoint, [f"large{number}" for number in range(160)], bytes(100_000))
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
    assert clock.slept > timedelta(seconds=0.8), "each of the two copies takes about 0.5 s"
