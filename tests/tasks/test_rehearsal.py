"""What stops a recovery's restore also fails the restore test, which then blames the instance and not the snapshot."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.etcd.files import bolt, wal
from agent.etcd.files.data_directory import database_in
from agent.model.bucket.generation import SourceSnapshot
from agent.model.bucket.snapshot import Manifest, RestoreTestRecord, RestoreTestResult
from agent.model.decision.tasks import FetchSource, RestoreSource, RestoreTest
from agent.model.faults import Refused
from agent.model.ids import Nonce, PeerUrl
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.moto_server import Gateway
from tests.kit.etcd import files
from tests.kit.etcd.cluster import running
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.task_rig import ME, TaskRig

pytestmark = pytest.mark.etcd

WITHOUT_SNAP_FILES = """$REAL "$@" || exit
for word; do case $word in --data-dir=*) rm "${word#*=}"/member/snap/*.snap;; esac; done"""
FAILS_TO_BUMP = 'case "$*" in *--bump-revision=*) echo "Error: no bump"; exit 1;; esac; exec $REAL "$@"'
IGNORES_THE_BUMP = """for word; do
    shift; case $word in --bump-revision=*|--mark-compacted) ;; *) set -- "$@" "$word";; esac
done
exec $REAL "$@" """
FAILS_ALWAYS = '[ "$3" = --help ] || { echo "Error: broken"; exit 1; }; exec $REAL "$@"'
NEVER_SERVES = '[ "$ETCD_NAME" != drill ] || { echo "panic: no start"; exit 2; }; exec $REAL "$@"'
NEVER_REPLAYS = NEVER_SERVES.replace("drill", "replay")


@pytest.fixture
def backed_up(version: EtcdVersion, tmp_path_factory, gateway: Gateway) -> Iterator[tuple[ArchiveRig, Manifest]]:
    """A running member, its valid snapshot, and a log archive that continues the snapshot."""
    gateway.clear()
    folder = tmp_path_factory.mktemp("backed-up")
    with running(version.etcd, folder, 1) as cluster:
        rig = ArchiveRig(cluster.servers[0], folder / "root")
        files.put(rig.where.endpoint, ["before"])
        manifest = rig.take()
        rig.ship(manifest)
        files.put(rig.where.endpoint, ["after"])
        rig.ship()
        yield rig, manifest


def instance_with(rig: TaskRig, version: EtcdVersion, folder: Path, **scripts: str) -> TaskRig:
    """Return the tasks of an instance whose `etcd` or `etcdutl` is such a script around the real program."""
    for program in ("etcd", "etcdutl"):
        script = scripts.get(program, 'exec $REAL "$@"')
        files.a_tool_that(program, f"REAL={version.etcd.with_name(program)}\n{script}", folder)
    return TaskRig(replace(rig.where, root=folder / "root", binary=folder / "etcd"))


def result_on(instance: TaskRig, manifest: Manifest) -> RestoreTestRecord:
    instance.run(RestoreTest(manifest.name))
    (record,) = instance.bucket.restore_tests_of(manifest.name)
    assert instance.left_in_scratch == []
    return record


def recover_on(instance: TaskRig, manifest: Manifest) -> Path:
    url = PeerUrl("http://127.0.0.1:9")
    source = SourceSnapshot(manifest.name.manifest_key, manifest.name.revision, manifest.sha256, "snapshot", 1000)
    instance.run(FetchSource(manifest))
    instance.run(RestoreSource(source, Nonce("n1"), ME, url, "t", ((ME, url),), raft_index=10**15))
    return instance.root.restored(Nonce("n1"))


@pytest.mark.parametrize(
    ("script", "error"),
    [
        pytest.param(FAILS_ALWAYS, "etcdutl snapshot restore failed (1): Error: broken", id="the tool fails"),
        pytest.param(FAILS_TO_BUMP, "etcdutl snapshot restore failed (1): Error: no bump", id="the bump fails"),
        pytest.param(IGNORES_THE_BUMP, "etcdutl has not raised the revision", id="the bump is ignored"),
    ],
)
def test_a_tool_that_stops_a_recovery_fails_the_test(backed_up, version, tmp_path, script, error) -> None:
    rig, manifest = backed_up
    instance = instance_with(rig, version, tmp_path, etcdutl=script)

    record = result_on(instance, manifest)
    assert (record.result, record.instance_at_fault) == (RestoreTestResult.FAILED, True)
    assert record.detail.startswith(f"{rig.where.instance} cannot restore even an empty database: {error}")

    with pytest.raises(Refused) as raised:
        recover_on(instance, manifest)
    assert error in str(raised.value)
    assert instance.root.read().seeds == {manifest.sha256}, "the next try needs no second download"


@pytest.mark.parametrize("script", [NEVER_SERVES, NEVER_REPLAYS], ids=["start", "replay"])
def test_an_etcd_that_cannot_start_is_not_blamed_on_the_snapshot(backed_up, version, tmp_path, script) -> None:
    rig, manifest = backed_up
    record = result_on(instance_with(rig, version, tmp_path, etcd=script), manifest)
    assert (record.result, record.instance_at_fault) == (RestoreTestResult.FAILED, True)
    assert "etcd exited (2): panic: no start" in record.detail


def test_a_tool_that_is_killed_skips_the_test(backed_up, version, tmp_path) -> None:
    """A lack of memory may be over a minute later, so it raises no critical alert."""
    rig, manifest = backed_up
    record = result_on(instance_with(rig, version, tmp_path, etcdutl="kill -9 $$"), manifest)
    assert record.result is RestoreTestResult.SKIPPED
    assert "cannot restore even an empty database: etcdutl snapshot restore failed (-9)" in record.detail


def test_a_missing_etcd_is_recorded_before_any_work(backed_up, tmp_path) -> None:
    rig, manifest = backed_up
    instance = TaskRig(replace(rig.where, root=tmp_path, binary=tmp_path / "etcd"))
    record = result_on(instance, manifest)
    assert (record.result, record.instance_at_fault) == (RestoreTestResult.FAILED, True)
    assert "there is no etcd" in record.detail
    assert instance.called == []


@pytest.mark.every_line
def test_without_snap_files_the_test_passes_only_where_a_recovery_works(backed_up, version, tmp_path) -> None:
    """After 3.7, etcd's restore tool writes no .snap file. An etcd before 3.7 cannot start without one."""
    rig, manifest = backed_up
    instance = instance_with(rig, version, tmp_path, etcdutl=WITHOUT_SNAP_FILES)
    record = result_on(instance, manifest)

    if version.number >= (3, 7):
        assert record.result is RestoreTestResult.PASSED
        data = recover_on(instance, manifest)
        assert wal.read(data, snap_files=False).start.index == bolt.read(database_in(data)).consistent_index == 10**15
        with files.serving(version, data, alone=False) as url:
            assert rig.etcd.count_keys(url, manifest.name.revision + 1000) == 1
    else:
        assert (record.result, record.instance_at_fault) == (RestoreTestResult.FAILED, True)
        assert "the restore tool has written no valid .snap file" in record.detail
        with pytest.raises(Refused, match=r"no valid \.snap file"):
            recover_on(instance, manifest)
