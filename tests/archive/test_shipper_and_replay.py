"""Shipping and replaying against real etcd and moto's S3: a replay equals the cluster, byte for byte."""

import json
import re
import shutil
import socket
from collections.abc import Iterator
from contextlib import closing, redirect_stderr
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.archive.chunk_maker import CHUNK_BYTES
from agent.archive.shipper import Shipper
from agent.bucket.chunk_store import chunk_key
from agent.cli.shared.progress import CLEAR
from agent.cli.snapshot.verification import restore_test
from agent.etcd.files import wal
from agent.etcd.files.tail import LogTail
from agent.model.bucket.log_archive import AtRevision, AtTime, Chunk, Point, ShippingState
from agent.model.bucket.snapshot import Origin, RestoreTestResult
from agent.model.decision.tasks import RestoreTest
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.system.clock import SystemClock
from tests.cli.terminal import Terminal
from tests.kit.archive_rig import ArchiveRig, data_in
from tests.kit.aws.moto_server import REAL, Gateway, client, s3_error
from tests.kit.etcd.calls import PASSWORD, add_when_settled, by_leadership, enable_auth, etcdctl
from tests.kit.etcd.cluster import Server, raise_alarm, running, wait_until
from tests.kit.etcd.files import client_of, put, spoil_first_leaf_of_the_keys
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.forgeries import replace_snapshot
from tests.kit.task_rig import GENERATION

pytestmark = pytest.mark.etcd


@pytest.fixture(autouse=True)
def no_injected_faults(gateway: Gateway) -> Iterator[None]:
    gateway.clear()
    yield
    gateway.clear()


@pytest.fixture
def one(version: EtcdVersion, tmp_path: Path) -> Iterator[ArchiveRig]:
    with running(version.etcd, tmp_path, 1) as cluster:
        yield ArchiveRig(cluster.servers[0], tmp_path / "root")


def write(rig: ArchiveRig, prefix: str, count: int = 5) -> int:
    """Write some keys, and return the revision."""
    put(rig.server.client_url, [f"{prefix}{number}" for number in range(count)])
    return rig.etcd.status(rig.server.client_url).revision


def revision_at(rig: ArchiveRig, point: Point) -> tuple[int, str]:
    with rig.archive.replayer(lambda _: None) as replayer:
        replay = replayer.to_point(point)
        return replay.database.revision, replay.stopped


def restart(server: Server) -> None:
    server.kill()
    server.start([server])
    wait_until(server.healthy, "it does not serve again")


def test_a_replay_passes_over_a_snapshot_with_a_damaged_page(one: ArchiveRig) -> None:
    """Its checksum is right, because the member's own page was damaged."""
    older = one.begin()
    with closing(client_of(one.server.client_url)) as etcd:
        for _ in range(200):  # more than fit beside the bucket's name
            etcd.lease(600)
    write(one, "between")
    newer = one.begin()
    one.store.fetch(newer, database := one.where.root / "newer.db")
    spoil_first_leaf_of_the_keys(database, bucket=b"lease")
    replace_snapshot(one.store, newer, database.read_bytes()[:-32])
    revision = write(one, "after")
    made = one.replay(one.ship())
    assert (made.name.revision, made.replayed.base) == (revision, older.name)


@pytest.mark.every_line
def test_a_replay_has_the_same_bytes_as_the_cluster(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        follower = by_leadership(cluster)[1]
        rig, url = ArchiveRig(follower, tmp_path / "root"), follower.client_url
        write(rig, "before")
        rig.begin()
        kept, revoked = (json.loads(etcdctl(version, url, "lease", "grant", "600"))["ID"] for _ in range(2))
        for lease in (kept, revoked):
            etcdctl(version, url, "put", f"leased{lease}", "v", f"--lease={lease:x}")
        etcdctl(version, url, "lease", "revoke", f"{revoked:x}")
        etcdctl(version, url, "del", "--prefix", "before1")
        etcdctl(version, url, "txn", stdin='value("before2") = "other"\n\nput then 1\n\nput else 1\n\n')
        rig.etcd.compact(url, write(rig, "compacted") - 2)
        rig.ship()
        rig.etcd.remove(url, add_when_settled(rig.etcd, url, cluster.new_server().peer_url))
        leader, _, other = by_leadership(cluster)
        rig.etcd.move_leader(leader.client_url, rig.etcd.status(other.client_url).member_id)
        member = rig.etcd.status(url).member_id
        raise_alarm(url, member, "NOSPACE")
        rig.etcd.disarm(url, Alarm(member, AlarmKind.NOSPACE))
        etcdctl(version, url, "role", "add", "reader")
        enable_auth(version, url)
        etcdctl(version, url, f"--user=root:{PASSWORD}", "put", "as root", "v")
        etcdctl(version, url, f"--user=root:{PASSWORD}", "auth", "disable")
        raise_alarm(url, member, "NOSPACE")
        end = rig.ship()
        rig.take()  # makes etcd commit its database
        living = data_in(follower.data / "member" / "snap" / "db")
        rig.store.delete([rig.store.listed()[-1].name])
        rig.with_stages_of(3000)
        with rig.archive.replayer(lambda _: None) as replayer:
            replay = replayer.to_end(end)
            assert replay is not None
            assert (replay.index, replay.stopped) == (end.end.index, "")
            assert data_in(replay.database.path) == living
    assert all(living[name] for name in (b"key", b"lease", b"authUsers", b"authRoles", b"alarm"))
    stored = (each for each in rig.chunks.chunks(GENERATION, range(1, end.number + 1)) if isinstance(each, Chunk))
    assert not any(PASSWORD.encode() in entry for chunk in stored for entry in chunk.entries)


def test_the_etcd_of_a_replay_contacts_no_member(one: ArchiveRig, version: EtcdVersion) -> None:
    with closing(socket.create_server((one.server.address, 0))) as peer:
        url = one.server.peer_url.replace("2380", str(peer.getsockname()[1]))
        etcdctl(version, one.server.client_url, "member", "add", "peer", "--learner", f"--peer-urls={url}")
        one.begin()
        revision = write(one, "k")
        end = one.ship()
        one.server.kill()
        peer.setblocking(False)
        with pytest.raises(BlockingIOError):  # noqa: PT012
            while True:
                peer.accept()[0].close()  # the real member's attempts
        manifest = one.replay(end)
        with pytest.raises(BlockingIOError):
            peer.accept()
    assert manifest is not None
    assert (manifest.name.revision, manifest.end, manifest.origin) == (revision, end.end, Origin.RESCUE)
    assert one.bucket.manifest(manifest.name) == manifest
    assert one.keeps_only(manifest)


def test_a_point_is_reached_exactly(one: ArchiveRig, version: EtcdVersion) -> None:
    first = one.begin().name.revision
    early = write(one, "early")
    one.ship()
    then = datetime.now(UTC)
    for _ in range(12):
        etcdctl(version, one.server.client_url, "del", "absent")  # an entry that raises no revision
    late = write(one, "late", 20)
    one.ship()
    assert revision_at(one, AtTime(then)) == (early, "")
    for revision in (first, early + 1):
        assert revision_at(one, AtRevision(revision)) == (revision, "")
    assert revision_at(one, AtRevision(late + 1)) == (late, f"the archive has no entry after revision {late}")
    with pytest.raises(Refused, match="does not reach back"):
        revision_at(one, AtTime(datetime(2020, 1, 1, tzinfo=UTC)))


def test_a_snapshot_that_does_not_fit_on_the_disk_is_not_downloaded(one: ArchiveRig) -> None:
    huge, downloaded = replace(one.begin(), size_bytes=1 << 60), list[int]()
    with one.archive.replayer(downloaded.append) as replayer, pytest.raises(Refused, match="iB are free") as refused:
        replayer.load(huge)
    assert (refused.value.unknown.why, downloaded) == (UnknownReason.OURS, [])


@pytest.mark.parametrize("body", [None, b"", "flipped"], ids=["missing", "empty", "flipped"])
def test_a_bad_chunk_ends_the_replay_and_fails_the_restore_test(one: ArchiveRig, body: bytes | str | None) -> None:
    name = one.begin().name
    good = write(one, "good")
    one.ship()
    write(one, "bad")
    where = {"Bucket": REAL, "Key": f"etcd/{one.where.cluster}/{chunk_key(GENERATION, one.ship().number)}"}
    write(one, "after")
    end, s3 = one.ship(), client("s3")
    stored = s3.get_object(**where)["Body"].read()
    s3.delete_object(**where)
    if body is not None:
        s3.put_object(**where, Body=body and stored[:-1] + bytes([stored[-1] ^ 1]))
    one.run(RestoreTest(name))
    record = one.bucket.last_restore_test()
    assert record is not None
    assert (record.result, where["Key"] in record.detail) == (RestoreTestResult.FAILED, True)
    manifest = one.replay(end)
    assert manifest is not None
    assert manifest.replayed is not None
    assert manifest.name.revision == good
    assert re.search(
        rf"entry \d+ is not in the archive: s3://.*{where['Key']} is (missing|damaged)", manifest.replayed.stopped
    )


def test_a_restore_test_compares_the_replay_with_the_cluster(one: ArchiveRig) -> None:
    name = one.begin().name
    revision = write(one, "k")
    one.ship()
    write(one, "not shipped")
    one.run(RestoreTest(name))
    record = one.bucket.last_restore_test()
    assert record is not None
    assert record.result is RestoreTestResult.PASSED
    assert record.detail.endswith(f"after the replay, all keys and values at revision {revision} are as on m1")


def test_a_drill_shows_the_progress_of_its_replay(one: ArchiveRig) -> None:
    name = one.begin().name
    write(one, "k")
    one.ship()
    with redirect_stderr(Terminal()) as terminal:
        assert restore_test(one.bucket, one.tasks, str(name), one.where.instance, as_json=False) == 0
    assert f"{CLEAR}replaying  [" in terminal.getvalue()


def test_an_idle_shipper_makes_no_request(one: ArchiveRig, gateway: Gateway) -> None:
    one.begin()
    gateway.clear()
    one.called.clear()
    one.shipper.step()
    assert (gateway.requests(""), one.called) == ([], [])
    assert (one.shipper.state().state, one.shipper.state().unsaved_since) == (ShippingState.SHIPPING, None)


def test_a_restarted_shipper_does_not_take_its_start_for_the_last_upload(one: ArchiveRig, gateway: Gateway) -> None:
    one.begin()
    write(one, "unsaved", 1)
    restarted, started = ArchiveRig(one.server, one.where.root, one.where.cluster), SystemClock().now()
    restarted.assign()
    gateway.spoil("PUT .*/log/", 403, s3_error("AccessDenied"))
    restarted.shipper.step()
    since = restarted.shipper.state().unsaved_since
    assert since is not None
    assert since < started


@pytest.mark.parametrize("has_chunks", [True, False], ids=["after a restart", "from the snapshot"])
def test_a_chunk_of_a_backlog_does_not_date_the_rest_of_it(one: ArchiveRig, version: EtcdVersion, has_chunks) -> None:
    snapshot = one.begin() if has_chunks else one.take()
    written = SystemClock().now()
    for _ in range(6):
        etcdctl(version, one.server.client_url, "put", "large", stdin="v" * (CHUNK_BYTES // 4))
    rig = ArchiveRig(one.server, one.where.root, one.where.cluster) if has_chunks else one
    rig.assign(snapshot)
    while rig.shipper.state().newest is None:
        rig.shipper.step()
        assert rig.shipper.state().trouble is None
    state = rig.shipper.state()
    assert state.newest.end.index < rig.etcd.status(one.server.client_url).applied_index
    assert state.unsaved_since < written
    assert rig.end.is_behind is True
    last = rig.ship()
    assert rig.shipper.state().saved_at > written
    assert last.is_behind is False
    assert rig.bucket.manifest(rig.replay(last).name).replayed.was_behind is False


def test_a_member_that_may_trail_the_cluster_does_not_call_the_archive_up_to_date(one: ArchiveRig) -> None:
    """It ships all that it has applied, but the other members may have acknowledged more."""
    as_it_answers = SimpleNamespace(status=one.etcd.status, membership=one.etcd.membership)
    log, interval = LogTail(one.server.data), timedelta(seconds=1)
    one.shipper = Shipper(one.where.instance, interval, one.chunks, as_it_answers, log, SystemClock())
    one.begin()

    def said(*, is_current: bool = True, **of_status: object) -> bool | None:
        write(one, "last", 1)
        applied = one.etcd.status(one.server.client_url).applied_index
        as_it_answers.status = lambda url: replace(one.etcd.status(url), **of_status)
        one.assign()
        one.shipper.assignment = replace(one.shipper.assignment, is_current=is_current)

        def has_shipped() -> bool:
            one.shipper.step()
            return one.end.end.index >= applied

        wait_until(has_shipped, "the archive stays behind")
        return one.end.is_behind

    found = {
        "cut off": said(leader=None),
        "slow to apply": said(committed_index=5000),
        "fails linearizable reads": said(is_current=False),
        "current": said(),
    }
    assert found == {"cut off": None, "slow to apply": None, "fails linearizable reads": None, "current": False}


def test_an_entry_that_is_not_applied_here_may_be_acknowledged_and_unsaved(one: ArchiveRig) -> None:
    """A follower that is cut off has the last entry, and does not learn that the leader has committed it."""
    as_it_answers = SimpleNamespace(status=one.etcd.status, membership=one.etcd.membership)
    log, interval = LogTail(one.server.data), timedelta(seconds=1)
    one.shipper = Shipper(one.where.instance, interval, one.chunks, as_it_answers, log, SystemClock())
    one.begin()

    before = one.etcd.status(one.server.client_url)
    as_it_answers.status = lambda _: before
    write(one, "acknowledged", 1)
    written = SystemClock().now()
    one.shipper.step()
    assert one.shipper.state().saved_at < written


def test_a_chunk_that_may_not_be_deleted_names_the_statement(one: ArchiveRig, gateway: Gateway) -> None:
    denied = b"<DeleteResult><Error><Key>key</Key><Code>AccessDenied</Code></Error></DeleteResult>"
    gateway.spoil("POST .*delete", 200, denied)
    with pytest.raises(Refused, match="ExpireLogArchive"):
        one.chunks.delete(GENERATION, [1])


def test_a_shipper_whose_log_lacks_the_applied_entry_begins_no_series(one: ArchiveRig, tmp_path: Path) -> None:
    purged = shutil.copytree(one.server.data, tmp_path / "purged")
    (segment,) = wal.segment_paths(purged)
    segment.rename(segment.with_stem(f"{1:016x}-{1000:016x}"))  # so it begins after every entry of this test
    one.begin()
    end = one.end
    for writes in (0, 1):  # level with the archive, then ahead of it
        write(one, "after", writes)
        one.shipper = Shipper(one.where.instance, timedelta(0), one.chunks, one.etcd, LogTail(purged), SystemClock())
        one.assign()
        one.shipper.step()
        assert (one.end, one.shipper.state().trouble) == (end, None)


def test_a_role_without_the_statement_is_told_which(one: ArchiveRig, gateway: Gateway) -> None:
    one.assign(one.take())
    gateway.spoil("PUT .*/log/", 403, s3_error("AccessDenied"))
    for _ in range(2):  # an archive that is empty beside a snapshot is listed twice
        one.shipper.step()
    state = one.shipper.state()
    assert state.state is ShippingState.DENIED
    assert state.trouble is not None
    assert "WriteLogArchive" in state.trouble.detail


def test_the_shipper_follows_segments_and_notices_a_purge(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        rig, large = ArchiveRig(server, tmp_path / "root"), [f"large{number}" for number in range(70)]
        rig.begin()
        put(server.client_url, large, b"x" * 1_000_000)
        end = rig.ship()
        assert len(wal.segment_paths(server.data)) == 2
        assert end.number > 14, "chunks are bounded"
        assert (end.series.first_chunk, revision_at(rig, AtTime(datetime.now(UTC)))) == (1, (71, ""))
        put(server.client_url, large, b"x" * 1_000_000)
        for path in wal.segment_paths(server.data)[:-1]:
            path.unlink()
        before, end = rig.store.listed()[-1].name, rig.ship()
        assert (end.series.first_chunk, end.series.rolled_back_at) == (end.number, None)
        old = rig.bucket.manifest(before)
        assert old is not None
        assert not end.series.continues(old)
        assert end.series.continues(rig.take())


@pytest.mark.parametrize("writes", [2, 20], ids=["shorter", "longer"])
def test_a_rollback_begins_a_series_that_no_older_snapshot_continues(
    one: ArchiveRig, tmp_path: Path, writes: int
) -> None:
    one.begin()
    one.server.kill()
    shutil.copytree(one.server.data, tmp_path / "copy")
    restart(one.server)
    write(one, "undone", 10)
    undone = one.ship()
    one.server.kill()
    shutil.rmtree(one.server.data)
    shutil.copytree(tmp_path / "copy", one.server.data)
    restart(one.server)
    write(one, "kept", writes)
    one.assign()
    one.shipper.step()
    end = one.end
    assert (end.number, end.series.first_chunk) == (undone.number + 1,) * 2
    assert end.series.rolled_back_at is not None
    with pytest.raises(Refused, match="continues none"):
        one.replay(end)


@pytest.mark.parametrize("archived_key", [b"written", b"undone!"], ids=["one history", "two histories"])
def test_a_new_leaders_empty_entry_hides_no_rollback(version: EtcdVersion, tmp_path: Path, archived_key: bytes) -> None:
    with running(version.etcd, tmp_path, 2) as cluster:
        leader, follower = by_leadership(cluster)
        rig = ArchiveRig(follower, tmp_path / "root")
        rig.begin()
        write(rig, "written", 1)
        number = rig.ship().number
        rig.etcd.move_leader(leader.client_url, rig.etcd.status(follower.client_url).member_id)
        rig.etcd.membership(follower.client_url)  # linearizable, so the empty entry is applied
        end = rig.ship()
        assert (end.number, end.digest) == (number + 1, end.end.term)

        (chunk,) = rig.chunks.chunks(GENERATION, range(number, number + 1))
        rig.chunks.delete(GENERATION, [number])
        rig.chunks.put(replace(chunk, entries=[entry.replace(b"written", archived_key) for entry in chunk.entries]))
        rig.shipper.assignment = None  # as while etcd restarts
        rig.shipper.step()
        write(rig, "later")
        assert (rig.ship().series == end.series) == (archived_key == b"written")
