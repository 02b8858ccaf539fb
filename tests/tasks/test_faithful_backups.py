"""A backup gives the cluster that there was, on real etcd: its size, its alarms, its version and its downgrade."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import timedelta
from itertools import pairwise
from pathlib import Path

import pytest

from agent.archive.shipper import Shipper
from agent.cli.past.point_replay import replay_to
from agent.cli.recover.keeping.databases import Databases
from agent.cli.recover.plan.locks import KeptKeys
from agent.cli.recover.sources import Sources
from agent.etcd.files import bolt
from agent.etcd.files.tail import LogTail
from agent.host.defragmentation import defragment_copy
from agent.host.etcd_restore import restore_tool
from agent.model.bucket.generation import SourceSnapshot
from agent.model.bucket.log_archive import AtRevision, AtTime, ChunkHeader
from agent.model.bucket.snapshot import Manifest, Origin, RestoreTestResult
from agent.model.decision.tasks import FetchSource, ReplayArchive, RestoreSource
from agent.model.etcd.cluster import STOP_ALARM, Alarm, AlarmKind, MemberStatus
from agent.model.etcd.versions import dotted, minor_of
from agent.model.faults import Refused, Unavailable
from agent.model.ids import Nonce, PeerUrl
from agent.model.known import UnknownReason
from agent.model.limits import MIB
from agent.system.clock import SystemClock
from agent.system.durable_files import Syncs
from tests.kit.archive_rig import ArchiveRig, data_in
from tests.kit.aws.moto_server import REAL
from tests.kit.etcd.calls import etcdctl
from tests.kit.etcd.cluster import Cluster, raise_alarm, running, wait_until
from tests.kit.etcd.files import a_tool_that, await_cluster_version, end, keys, put, restart_on
from tests.kit.etcd.versions import LINES, EtcdVersion, newest, of_line
from tests.kit.examples.cluster import all_terminated
from tests.kit.examples.recovery import recovery_report_of
from tests.kit.selection import only
from tests.kit.task_rig import ME, TaskRig, rescue_of, run_restore_test, served_again

pytestmark = [pytest.mark.etcd, pytest.mark.usefixtures("gateway")]

each_step = pytest.mark.parametrize(("older", "newer"), only(pairwise(LINES), LINES[-2:]))


def agent_of(cluster: Cluster, root: Path) -> ArchiveRig:
    """Return the first member's agent, which has that member's files."""
    rig = ArchiveRig(cluster.servers[0], root)
    rig.root.data.symlink_to(rig.server.data)
    return rig


def elsewhere(rig: TaskRig, binary: Path) -> TaskRig:
    """Return the agent of a new instance of the same cluster."""
    root = rig.where.root.with_name("elsewhere")
    root.mkdir(exist_ok=True)
    return TaskRig(replace(rig.where, root=root, binary=binary, instance=ME))


def replayed(rig: TaskRig, last: ChunkHeader) -> Manifest:
    manifest = rig.run(ReplayArchive(last, rig.store.listed()[-1].name))
    assert manifest is not None
    assert manifest.replayed is not None
    assert not manifest.replayed.stopped
    return manifest


def restored(rig: TaskRig, manifest: Manifest) -> Path:
    """Restore the snapshot as an initial member does, and return the database."""
    source = SourceSnapshot(manifest.name.manifest_key, manifest.name.revision, manifest.sha256, "snapshot")
    url = PeerUrl("http://127.0.0.1:9")
    rig.run(FetchSource(manifest))
    rig.run(RestoreSource(source, Nonce("n1"), ME, url, "t", ((ME, url),), raft_index=10**15))
    return rig.root.restored(Nonce("n1")) / "member" / "snap" / "db"


def served(rig: TaskRig, line: str, manifest: Manifest) -> tuple[set[bytes], MemberStatus]:
    folder = rig.where.root / "served"
    folder.mkdir()
    with served_again(rig, of_line(line), manifest, folder) as endpoint:
        return keys(endpoint), rig.etcd.status(endpoint)


def line_of(version: str) -> str:
    return dotted(minor_of(version) or (0, 0))


def test_a_replay_begins_on_the_fetched_snapshot_and_its_result_needs_no_download(tmp_path: Path) -> None:
    with running(newest().etcd, tmp_path, 1) as cluster:
        rig = agent_of(cluster, tmp_path / "root")
        first = rig.begin()
        put(rig.server.client_url, ["later"])
        last = rig.ship()
    new = elsewhere(rig, newest().etcd)
    new.root.scratch.mkdir()
    new.root.source_snapshot("0" * 64).write_bytes(b"an outdated one")
    new.run(FetchSource(first))
    assert new.root.read().seeds == {first.sha256}

    rig.objects.put(first.name.data_key, "x" * first.stored_bytes, once=False)
    manifest = replayed(new, last)
    assert new.keeps_only(manifest)
    rig.objects.put(manifest.name.data_key, "x" * manifest.stored_bytes, once=False)
    assert bolt.read(restored(new, manifest)).revision == first.name.revision + 1


def test_no_manifest_names_a_replay_whose_sync_has_failed(stopped: ArchiveRig) -> None:
    with Syncs() as syncs:
        tasks = replace(stopped.archive, etcd=replace(stopped.archive.etcd, in_place=True, syncs=syncs))
        with tasks.replayer(lambda _: None) as replayer:
            replay = replayer.to_end(stopped.end)
            assert replay is not None
            syncs.begin(Path(os.devnull))  # Linux refuses to sync it
            with pytest.raises(Unavailable, match="Invalid argument"):
                tasks.store_snapshot(replay, stopped.end.generation, Origin.RESCUE, lambda _: None)

    _, uploaded = sorted(stopped.store.listed(), key=lambda snapshot: snapshot.name)
    assert not uploaded.committed


def test_a_revision_comes_without_the_corrupt_alarm_that_followed_it(version: EtcdVersion, tmp_path: Path) -> None:
    """The newest snapshot has both. It is used only if there is no earlier one."""
    with running(version.etcd, tmp_path, 1) as cluster:
        rig = agent_of(cluster, tmp_path / "root")
        url, first = rig.server.client_url, rig.begin()
        put(url, ["last"])
        raise_alarm(url, rig.etcd.status(url).member_id, "CORRUPT")
        alarmed = rig.take()
        rig.ship()
    last = AtRevision(alarmed.name.revision)
    with replay_to(rig.archive, last) as point:
        assert (point.reached.base, point.reached.revision, point.contents.corrupt) == (
            first.name,
            last.revision,
            False,
        )
    with rig.archive.replayer(lambda _: None) as replayer:
        replay = replace(replayer, listed=replayer.listed[1:]).to_point(last)
        assert (replay.base.name, replay.database.has_corrupt_alarm()) == (alarmed.name, True)


# ---- alarms that refuse puts


@pytest.fixture
def stopped(version: EtcdVersion, tmp_path: Path) -> Iterator[ArchiveRig]:
    """A member with one key, the alarm of `recover`, and then that of a full database. The archive has all of it."""
    with running(version.etcd, tmp_path, 1) as cluster:
        rig = agent_of(cluster, tmp_path / "root")
        url = rig.server.client_url
        rig.begin()
        put(url, ["last"])
        rig.etcd.raise_alarm(url, STOP_ALARM)
        raise_alarm(url, rig.etcd.status(url).member_id, "NOSPACE")
        rig.ship()
        yield rig


def import_point(rig: ArchiveRig) -> Manifest:
    with replay_to(rig.archive, AtTime(SystemClock().wall())) as point:
        return point.store()


def import_member(rig: ArchiveRig) -> Manifest:
    report = recovery_report_of(all_terminated())
    report = replace(report, policy=rig.archive.policy)
    with ExitStack() as files:
        sources = Sources(None, rig.archive.etcd, rig.etcd, rig.store, ME, files)
        return sources.open_member(rig.server.client_url, report).store()


def import_with_kept_keys(rig: ArchiveRig) -> Manifest:
    files, source = Databases(rig.archive, rig.etcd.snapshot), rig.take()
    with files.of_snapshot(source) as then, files.of_member(rig.server.client_url, 0) as now:
        return files.store_merged(then, now, KeptKeys(prefixes=(b"last",)), source, has_every_lock=True).manifest


@pytest.mark.parametrize(
    "store", [pytest.param(import_point, marks=pytest.mark.every_line), import_member, import_with_kept_keys]
)
def test_an_import_starts_without_an_alarm_that_refuses_puts(stopped: ArchiveRig, version: EtcdVersion, store) -> None:
    found, status = served(stopped, line_of(str(version)), store(stopped))
    assert (found, status.errors) == ({b"last"}, ())


def test_an_import_keeps_a_corrupt_alarm(stopped: ArchiveRig) -> None:
    raise_alarm(stopped.server.client_url, STOP_ALARM.member, "CORRUPT")
    stopped.ship()
    assert bolt.has_corrupt_alarm(restored(stopped, import_point(stopped)))


def test_a_replay_for_the_agents_keeps_its_alarms(stopped: ArchiveRig) -> None:
    """A later replay on it would otherwise apply the puts that etcd has refused."""
    put_back = restored(stopped, replayed(stopped, stopped.ship()))
    assert len(data_in(put_back)[b"alarm"]) == 2


# ---- free pages


@pytest.fixture
def flooded(version: EtcdVersion, tmp_path: Path) -> Iterator[ArchiveRig]:
    """A member with 8 MiB in so many revisions that etcd compacts them in several batches."""
    with running(version.etcd, tmp_path, 1, ETCD_UNSAFE_NO_FSYNC="true") as cluster:
        rig = agent_of(cluster, tmp_path / "root")
        put(rig.server.client_url, [f"flood/{number}" for number in range(4000)], os.urandom(1800))
        yield rig


def make_room(rig: ArchiveRig, version: EtcdVersion) -> None:
    url = rig.server.client_url
    etcdctl(version, url, "del", "--prefix", "flood/")
    etcdctl(version, url, "compaction", "--physical", str(rig.etcd.status(url).revision))


@pytest.mark.tier("night")
def test_a_replay_is_as_small_as_the_cluster_that_was_defragmented(flooded: ArchiveRig, version: EtcdVersion) -> None:
    rig, url = flooded, flooded.server.client_url
    alarm = Alarm(rig.etcd.status(url).member_id, AlarmKind.NOSPACE)
    raise_alarm(url, alarm.member, "NOSPACE")
    assert rig.begin().size_bytes > 7 * MIB
    make_room(rig, version)
    rig.etcd.defragment(url)
    rig.etcd.disarm(url, alarm)
    put(url, ["after"])
    last = rig.ship()

    with replay_to(rig.archive, AtRevision(rig.etcd.status(url).revision)) as point:
        assert point.contents.size_bytes is not None
        assert point.contents.size_bytes < MIB / 2
        assert point.store().size_bytes < MIB / 2
    manifest = replayed(rig, last)
    assert manifest.size_bytes < MIB / 2
    found, status = served(rig, line_of(str(version)), manifest)
    assert (found, status.errors) == ({b"after"}, ())


def test_a_snapshot_of_free_pages_is_measured_and_restored_without_them(
    flooded: ArchiveRig, version: EtcdVersion
) -> None:
    make_room(flooded, version)
    put(flooded.server.client_url, ["after"])
    manifest = flooded.take()
    measured = flooded.store.inspect(manifest).size_bytes
    assert measured is not None
    assert measured < MIB / 2 < 7 * MIB < manifest.size_bytes
    database = restored(flooded, manifest)
    assert bolt.size_bytes(database) < MIB / 2
    assert data_in(database) == data_in(flooded.tasks.fetch(manifest, lambda _: None))
    assert [each.name for each in database.parent.iterdir() if each.suffix != ".snap"] == ["db"]


def test_a_nearly_full_database_is_defragmented_once(flooded: ArchiveRig, version: EtcdVersion) -> None:
    """A quarter of its values has shrunk, which frees no whole page."""
    url = flooded.server.client_url
    put(url, [f"flood/{number}" for number in range(0, 4000, 4)])
    etcdctl(version, url, "compaction", "--physical", str(flooded.etcd.status(url).revision))
    database = flooded.tasks.fetch(flooded.take(), lambda _: None)

    def is_rewritten() -> bool:
        before = database.stat().st_ino
        defragment_copy(str(version.etcd), database, quota_bytes=int(1.1 * bolt.size_bytes(database)))
        return database.stat().st_ino != before

    assert [is_rewritten(), is_rewritten()] == [True, False]


@pytest.mark.tier("night")
def test_a_failed_defragmentation_loses_nothing(
    flooded: ArchiveRig, version: EtcdVersion, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    flooded.begin()
    make_room(flooded, version)
    put(flooded.server.client_url, ["after"])
    a_tool_that("etcdutl", f'[ "$1" = defrag ] && kill -9 $$\nexec {restore_tool(version.etcd)} "$@"', tmp_path)
    rig = elsewhere(flooded, a_tool_that("etcd", f'exec {version.etcd} "$@"', tmp_path))
    manifest = replayed(rig, flooded.ship())
    assert bolt.read(restored(rig, manifest)).revision == flooded.etcd.status(flooded.server.client_url).revision
    assert caplog.text.count("intact, but not defragmented") == 2


# ---- a half upgraded cluster


@contextmanager
def half_upgraded(older: str, newer: str, folder: Path) -> Iterator[ArchiveRig]:
    """Provide the agent of the only member that runs the newer line."""
    with running(of_line(older).etcd, folder, 2) as cluster:
        first = cluster.servers[0]
        await_cluster_version(first, of_line(older))
        end(first)
        first.binary = of_line(newer).etcd
        first.start(cluster.servers)
        cluster.settle()
        yield agent_of(cluster, folder / "root")


@each_step
def test_the_older_line_reads_every_backup_of_a_half_upgraded_cluster(older: str, newer: str, tmp_path: Path) -> None:
    with half_upgraded(older, newer, tmp_path) as rig:
        old = elsewhere(rig, of_line(older).etcd)
        put(rig.server.client_url, ["a"])
        snapshot = rig.begin()
        put(rig.server.client_url, ["b"])
        last = rig.ship()
        assert (line_of(snapshot.etcd_version), line_of(last.series.etcd_version)) == (older, older)
        assert run_restore_test(old, snapshot)[0] is RestoreTestResult.PASSED
        for each in (old, rig):
            with replay_to(each.archive, AtRevision(snapshot.name.revision + 1)) as point:
                assert line_of(point.reached.etcd_version) == older
    replay = replayed(rig, last)
    assert (line_of(replay.etcd_version), served(old, older, replay)[0]) == (older, {b"a", b"b"})


@each_step
def test_the_older_line_reads_a_rescue_by_the_newer(older: str, newer: str, tmp_path: Path) -> None:
    with half_upgraded(older, newer, tmp_path) as rig:
        put(rig.server.client_url, ["a"])
    manifest, old = rig.run(rescue_of(rig)), elsewhere(rig, of_line(older).etcd)
    assert manifest is not None
    assert (line_of(manifest.etcd_version), served(old, older, manifest)[0]) == (older, {b"a"})
    assert rig.keeps_only(manifest)
    assert run_restore_test(old, manifest)[0] is RestoreTestResult.PASSED


@each_step
def test_a_backup_that_names_its_writers_version_is_judged_by_its_file(older: str, newer: str, tmp_path: Path) -> None:
    """Release 0.2.0 wrote such manifests, as does an agent that cannot read its member's files."""
    with half_upgraded(older, newer, tmp_path) as rig:
        rig.root.data.unlink()
        snapshot = rig.begin()
        put(rig.server.client_url, ["b"])
        last = rig.ship()
    old = elsewhere(rig, of_line(older).etcd)
    assert line_of(snapshot.etcd_version) == newer
    assert served(old, older, replayed(old, last))[0] == {b"b"}
    old.run(FetchSource(snapshot))
    assert old.root.read().source_versions == ((snapshot.sha256, f"{older}.0"),)
    with ExitStack() as files:
        sources = Sources(old.where.root, old.archive.etcd, old.etcd, old.store, ME, files)
        url = f"s3://{REAL}/etcd/{old.where.cluster}/{snapshot.name.data_key}"
        with old.store.open_url(url) as pieces:
            opened = sources.open_stream(url, pieces, recovery_report_of(all_terminated()))
        assert opened.source.etcd_version == older


@pytest.mark.tier("night")
@each_step
def test_a_finished_upgrade_begins_a_series_that_the_older_line_refuses(older: str, newer: str, tmp_path: Path) -> None:
    with running(of_line(older).etcd, tmp_path, 1) as cluster:
        await_cluster_version(cluster.servers[0], of_line(older))
        rig = agent_of(cluster, tmp_path / "root")
        rig.begin()
        restart_on(of_line(newer), rig.server)
        series, snapshot = rig.ship().series, rig.take()
        assert line_of(series.etcd_version) == line_of(snapshot.etcd_version) == newer
        put(rig.server.client_url, ["a"])
        last = rig.ship()
    old = elsewhere(rig, of_line(older).etcd)
    with pytest.raises(Refused, match=f"needs etcd {newer}") as refused:
        replayed(old, last)
    assert refused.value.unknown.why is UnknownReason.OURS
    assert run_restore_test(old, snapshot)[0] is RestoreTestResult.SKIPPED


# ---- downgrades


class SameVersion(LogTail):
    """Hides a change of the cluster's version, so that the series goes on as it does in release 0.2.0."""

    def cluster_version(self) -> str | None:
        return None


@contextmanager
def in_one_series(line: str, folder: Path) -> Iterator[ArchiveRig]:
    with running(of_line(line).etcd, folder, 1) as cluster:
        rig = ArchiveRig(cluster.servers[0], folder / "root")
        log = SameVersion(rig.server.data)
        rig.shipper = Shipper(rig.where.instance, timedelta(seconds=1), rig.chunks, rig.etcd, log, SystemClock())
        await_conversion(rig, line)
        yield rig


def await_conversion(rig: ArchiveRig, line: str) -> None:
    await_cluster_version(rig.server, of_line(line))
    wait_until(lambda: rig.etcd.status(rig.server.client_url).storage_version == f"{line}.0", "no conversion")


@pytest.mark.tier("night")
@each_step
def test_a_cancelled_downgrade_stays_cancelled(older: str, newer: str, tmp_path: Path) -> None:
    with in_one_series(newer, tmp_path) as rig:
        url = rig.server.client_url
        rig.etcd.enable_downgrade(url, of_line(older).number[:2])
        await_conversion(rig, older)
        rig.begin()
        rig.etcd.cancel_downgrade(url)
        await_conversion(rig, newer)
        last = rig.ship()
    manifest = replayed(rig, last)
    assert (served(rig, newer, manifest)[1].downgrade_to, line_of(manifest.etcd_version)) == ("", newer)
    with pytest.raises(Refused, match=f"needs etcd {newer}") as refused:
        replayed(elsewhere(rig, of_line(older).etcd), last)
    assert refused.value.unknown.why is UnknownReason.OURS


@pytest.mark.tier("night")
@each_step
def test_an_enabled_downgrade_stays_enabled(older: str, newer: str, tmp_path: Path) -> None:
    with in_one_series(newer, tmp_path) as rig:
        rig.begin()
        rig.etcd.enable_downgrade(rig.server.client_url, of_line(older).number[:2])
        await_conversion(rig, older)
        put(rig.server.client_url, ["a"])
        last = rig.ship()
    manifest = replayed(rig, last)
    assert served(rig, newer, manifest)[1].downgrade_to == f"{older}.0"
    old = elsewhere(rig, of_line(older).etcd)
    assert (line_of(manifest.etcd_version), served(old, older, manifest)[0]) == (older, {b"a"})
