"""A snapshot that has the right digest, and a flipped bit inside: on real etcd and moto's S3."""

import errno
import json
import math
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from agent.bucket.snapshot_damage import DamagedSnapshot, proven_damage
from agent.cli.past.point_replay import replay_to
from agent.cli.recover.locks.databases import Databases
from agent.cli.recover.plan.locks import Keep
from agent.cli.snapshot.verification import verify
from agent.etcd.files import bolt
from agent.etcd.files.btree_writer import replace_buckets
from agent.model.bucket.log_archive import AtRevision
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.tasks import FetchSource, ReplayArchive, TaskEnded
from agent.model.etcd.cluster import STOP_ALARM
from agent.model.faults import DamagedCopy, Refused, Unusable
from agent.model.host.disk import SourceSize
from agent.model.ids import MemberId
from agent.system.clock import SystemClock
from agent.tasks.runner import ThreadTaskRunner
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.moto_server import s3_error
from tests.kit.checkout import ROOT
from tests.kit.etcd import files, versions
from tests.kit.etcd.calls import etcdctl
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.task_rig import moved_in, rig_at

pytestmark = [pytest.mark.etcd, pytest.mark.usefixtures("gateway")]

DAMAGE = "right digest, but a damaged database: the elements of page"


@pytest.fixture
def rig(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ArchiveRig]:
    """A sound snapshot, and a log archive with later writes."""
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with running(versions.default().etcd, tmp_path, 1) as cluster:
        rig = ArchiveRig(cluster.servers[0], tmp_path / "root")
        files.await_cluster_version(rig.server, versions.default())
        rig.begin()
        files.put(rig.server.client_url, [f"k{number}" for number in range(30)])
        rig.ship()
        yield rig


@pytest.fixture
def damaged(rig: ArchiveRig) -> Manifest:
    """The newest snapshot. The log archive ends with its last entry."""
    return rig.take_damaged()


def marks(rig: ArchiveRig) -> list[bool]:
    return [listed.bad for listed in rig.store.listed()]


def test_a_damaged_download_never_counts_as_a_source(rig: ArchiveRig, damaged: Manifest) -> None:
    runner = ThreadTaskRunner(rig.tasks.run, SystemClock())
    runner.begin(FetchSource(damaged))
    wait_until(lambda: isinstance(runner.state(), TaskEnded), "the fetch does not end")

    ended = runner.state()
    assert ended.final
    assert ended.damaged_before_upload
    assert DAMAGE in ended.trouble.detail
    assert rig.left_in_scratch == []


def test_what_an_agent_of_0_8_0_has_checked_is_checked_again(rig: ArchiveRig, damaged: Manifest) -> None:
    """Its manifest speaks of the database before a temporary etcd ran."""
    stored = json.loads(damaged.to_json()) | {"checked_sha256": damaged.sha256}
    with pytest.raises(DamagedSnapshot):
        rig.run(FetchSource(Manifest.from_json(json.dumps(stored))))


def test_a_manifest_spares_the_check_only_of_the_bytes_that_it_names(rig: ArchiveRig, damaged: Manifest) -> None:
    rig.run(FetchSource(replace(damaged, checked_sha256=damaged.sha256)))
    rig.root.drop_source_snapshots()
    with pytest.raises(DamagedSnapshot):
        rig.run(FetchSource(replace(damaged, checked_sha256="0" * 64)))


def test_known_damage_needs_no_second_download(rig: ArchiveRig, damaged: Manifest, gateway) -> None:
    with pytest.raises(DamagedSnapshot):
        rig.store.inspect(damaged)
    gateway.clear()
    with pytest.raises(DamagedSnapshot):
        rig.run(FetchSource(damaged))
    assert gateway.heard == []


@pytest.mark.parametrize("cause", ["check this machine's disk", "upgrade the agent"])
def test_damage_is_no_proof_in_a_spoiled_download_or_an_unknown_format(
    rig: ArchiveRig, tmp_path: Path, cause: str
) -> None:
    manifest = rig.take()
    file = tmp_path / "download.db"
    rig.store.fetch(manifest, file)
    files.flip_a_flag(file)
    if cause == "upgrade the agent":
        manifest = replace(manifest, etcd_version="3.99.0", sha256=list(bolt.as_snapshot(file))[-1].hex())

    with pytest.raises(Refused, match=cause) as refusal:
        proven_damage(file, manifest)
    assert not isinstance(refusal.value, Unusable)


def test_the_log_archive_is_replayed_on_the_older_snapshot(rig: ArchiveRig, damaged: Manifest) -> None:
    files.put(rig.server.client_url, ["later"])
    replayed = rig.replay(rig.ship())
    assert replayed.replayed.base < damaged.name
    assert replayed.name.revision == damaged.name.revision + 1
    assert replayed.is_checked


def test_a_replay_without_a_stage_does_not_give_the_damaged_snapshot(rig: ArchiveRig, damaged: Manifest) -> None:
    with replay_to(rig.archive, AtRevision(damaged.name.revision)) as point:
        assert bolt.damage_in_pages(point.database, math.inf) is None
        assert point.reached.revision == damaged.name.revision


def test_the_present_locks_are_read_without_the_damaged_snapshot(rig: ArchiveRig, damaged: Manifest) -> None:
    databases = Databases(rig.archive, rig.etcd.snapshot)
    with databases.of_bucket(damaged.name.generation, rig.end) as present:
        bolt.check_pages(present)
        assert bolt.read(present).revision == damaged.name.revision


@pytest.mark.parametrize("has_archive", [True, False])
def test_no_older_state_passes_for_a_damaged_present(rig: ArchiveRig, has_archive: bool) -> None:
    files.put(rig.server.client_url, ["not archived"])
    damaged = rig.take_damaged()
    databases = Databases(rig.archive, rig.etcd.snapshot)
    with pytest.raises(DamagedSnapshot), ExitStack() as stack:
        stack.enter_context(databases.of_bucket(damaged.name.generation, rig.end if has_archive else None))


def test_what_a_temporary_etcd_has_written_is_checked_too(rig: ArchiveRig) -> None:
    with rig.archive.replayer(lambda _: None) as replayer:
        replay = replayer.to_end(rig.end)
        files.flip_a_flag(replay.database.path)
        with pytest.raises(DamagedCopy):
            rig.archive.finish(replay)


SPOIL_A_ROLE = """
import sys
from agent.etcd.files.btree_writer import replace_buckets
with open(sys.argv[1], "r+b") as file:
    replace_buckets(file, {b"authRoles": [(b"app", bytes([255]))]})
"""
"""A program that adds a damaged record which etcd does not read at its start."""


def test_a_rescue_that_its_temporary_etcd_has_damaged_is_not_stored(rig: ArchiveRig, tmp_path: Path) -> None:
    version, tools = versions.default(), tmp_path / "tools"
    tools.mkdir()
    (tools / "etcdutl").symlink_to(version.etcdutl)
    (tools / "spoil.py").write_text(SPOIL_A_ROLE)
    spoil = f"PYTHONPATH={ROOT} {sys.executable} {tools}/spoil.py $ETCD_DATA_DIR/member/snap/db"
    files.a_tool_that("etcd", f'[ "$1" = --version ] || {spoil}; exec {version.etcd} "$@"', tools)
    files.end(rig.server)
    survivor = rig_at(tmp_path / "survivor", replace(version, folder=tools))
    task, _ = moved_in(survivor, rig.server.data)

    with pytest.raises(DamagedCopy, match="its content is invalid"):
        survivor.run(task)
    assert survivor.store.listed() == ()


def test_damage_that_a_merge_takes_from_the_present_is_not_stored(rig: ArchiveRig) -> None:
    """The present may be a member's stream, which no download has checked."""
    source, databases = rig.take(), Databases(rig.archive, rig.etcd.snapshot)
    before = marks(rig)
    with databases.of_snapshot(source) as then, databases.of_member(rig.server.client_url, 0) as now:
        with now.open("r+b") as file:
            replace_buckets(file, {b"lease": [((7).to_bytes(8), b"\x0a\x01x")]})  # its ID is no number
        with pytest.raises(DamagedCopy):
            databases.store_merged(then, now, Keep(locks=True), source, has_every_lock=True)
    assert marks(rig) == before


@pytest.mark.parametrize("replays", [False, True], ids=["a fetch", "a replay"])
@pytest.mark.parametrize("lack", ["space", "memory", "KMS key"])
def test_what_this_instance_lacks_is_no_proof_against_a_snapshot(
    rig: ArchiveRig, gateway, lack: str, replays: bool
) -> None:
    """Only a `final` failure lets a rule mark the snapshot, or go on without the log archive."""
    manifest = rig.take()
    files.put(rig.server.client_url, ["later"])
    task = ReplayArchive(rig.ship(), manifest.name) if replays else FetchSource(manifest)
    if lack == "KMS key":
        gateway.spoil(r"GET .*\.db\.zst", 400, s3_error("KMS.DisabledException"), times=99)

    def during_the_download(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device") if lack == "space" else MemoryError

    runner = ThreadTaskRunner(lambda task, *_: rig.tasks.run(task, during_the_download), SystemClock())
    runner.begin(task)
    wait_until(lambda: isinstance(runner.state(), TaskEnded), "the task does not end")

    ended = runner.state()
    assert lack.split(maxsplit=1)[0].lower() in ended.trouble.detail.lower()
    assert not ended.final

    gateway.clear()
    stored = rig.run(task)
    assert (stored.replayed.base if replays else stored.name) == manifest.name


def test_a_fetched_source_is_measured_without_its_free_pages(rig: ArchiveRig) -> None:
    endpoint = rig.server.client_url
    files.put(endpoint, ["large"] * 5, b"x" * 1_000_000)
    files.put(endpoint, ["large"])
    etcdctl(versions.default(), endpoint, "compact", "--physical", str(rig.etcd.status(endpoint).revision))
    manifest = rig.run(FetchSource(rig.take()))

    (measured,) = rig.root.read().source_sizes
    assert measured == SourceSize(manifest.sha256, rig.store.inspect(manifest).size_bytes)
    assert measured.used_bytes < 1_000_000 < manifest.size_bytes


@pytest.mark.parametrize("is_of_recover", [False, True])
def test_only_a_members_own_alarm_shows_that_a_source_was_full(rig: ArchiveRig, is_of_recover: bool) -> None:
    endpoint = rig.server.client_url
    rig.etcd.raise_alarm(endpoint, STOP_ALARM if is_of_recover else replace(STOP_ALARM, member=MemberId(7)))
    rig.run(FetchSource(rig.take()))
    assert [size.was_full for size in rig.root.read().source_sizes] == [not is_of_recover]


def test_a_replay_and_a_rescue_of_a_full_cluster_show_that_too(rig: ArchiveRig) -> None:
    endpoint = rig.server.client_url
    rig.etcd.raise_alarm(endpoint, replace(STOP_ALARM, member=rig.etcd.status(endpoint).member_id))
    rig.replay(rig.ship())
    assert [size.was_full for size in rig.root.read().source_sizes] == [True]

    files.end(rig.server)
    survivor = rig_at(rig.root.root.with_name("survivor"), versions.default())
    survivor.run(moved_in(survivor, rig.server.data)[0])
    assert [size.was_full for size in survivor.root.read().source_sizes] == [True]


def test_verify_marks_only_the_damaged_snapshot(rig: ArchiveRig, damaged: Manifest, capsys) -> None:
    assert verify(rig.bucket, rig.store, None, mark=True, as_json=False) == 1
    assert marks(rig) == [False, True]
    assert DAMAGE in rig.bucket.why_bad(damaged.name)
    assert f"recover --at {damaged.name.revision}" in capsys.readouterr().out


def test_without_the_kms_key_verify_marks_nothing(rig: ArchiveRig, gateway) -> None:
    gateway.spoil(r"GET .*\.db\.zst", 400, s3_error("KMS.DisabledException"), times=99)
    assert verify(rig.bucket, rig.store, None, mark=True, as_json=False) == 1
    gateway.clear()
    assert marks(rig) == [False]


def test_without_room_verify_finds_only_a_wrong_digest(rig: ArchiveRig, damaged: Manifest, monkeypatch, capsys) -> None:
    first = rig.bucket.manifest(rig.store.listed()[0].name)
    rig.objects.put(first.name.data_key, "x" * first.stored_bytes, once=False)
    monkeypatch.setenv("TMPDIR", "/nonexistent")

    assert verify(rig.bucket, rig.store, None, mark=True, as_json=True) == 1
    unchecked, torn = json.loads(capsys.readouterr().out)["snapshots"]
    assert (unchecked["state"], torn["state"]) == ("unread", "bad")
    assert "TMPDIR" in unchecked["why"]
    assert marks(rig) == [True, False]
