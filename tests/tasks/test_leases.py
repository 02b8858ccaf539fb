"""Each way to a recovery's source drops the leases without keys, and real etcd restores the result."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from agent.cli.recover.keeping.databases import Databases
from agent.cli.recover.opened import import_manifest, store_import
from agent.cli.recover.plan.locks import KeptKeys
from agent.etcd.files import bolt, keyless_leases
from agent.etcd.files.btree_writer import write_database
from agent.etcd.files.data_directory import database_in
from agent.model.bucket.catalogue import newest_first
from agent.model.bucket.snapshot import Manifest, Origin, Replayed
from agent.model.decision.tasks import DropLeases, FetchSource, PrepareRescue, RescueLog, TakeSnapshot
from agent.model.etcd.leases import MOST_SEARCHED_BYTES
from agent.model.ids import InstanceId
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.moto_server import Gateway, s3_error
from tests.kit.etcd import files
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.keys_rig import KeysRig
from tests.kit.task_rig import GENERATION, StandingClock, TaskRig, rescue_of, served_again

pytestmark = pytest.mark.etcd


@dataclass
class Scene:
    """One member, whose first snapshot has no lease."""

    rig: ArchiveRig
    with_keys: set[int]
    without_keys: set[int]
    keys: set[bytes]

    def leases_in(self, manifest: Manifest, version: EtcdVersion) -> set[int]:
        """Return the leases that etcd knows after a restore. It must have every key."""
        with served_again(self.rig, version, manifest, self.rig.root.root.parent) as endpoint:
            assert files.keys(endpoint) == self.keys
            client = files.client_of(endpoint)
            return {each for each in self.with_keys | self.without_keys if client.get_lease_info(each).TTL > 0}


@pytest.fixture
def scene(version: EtcdVersion, tmp_path: Path, gateway: Gateway) -> Iterator[Scene]:
    gateway.clear()
    with running(version.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        rig = ArchiveRig(server, tmp_path / "root")
        rig.root.data.symlink_to(server.data)
        rig.begin()

        # A client may choose a lease's ID, so an ID has any length in a record.
        keys = KeysRig(server, config=None, capture=None)
        registered, heir, idle, released, replaced, made_permanent = (keys.grant(600) for _ in range(6))
        short, negative, imitated = (int(keys.call("lease/grant", TTL=600, ID=each)["ID"]) for each in (7, -7, 8))
        keys.put({b"/registered": b"v", b"/lock/also-released": b""}, registered)
        keys.put({b"/lock/released": b""}, released)
        keys.put({b"/replaced": b"v"}, replaced)
        keys.put({b"/permanent": b"v"}, made_permanent)
        keys.put({b"/short" * 40: b""}, short)
        keys.put({b"/negative": b"v" * 20_000}, negative)
        keys.put({b"/data/%04d" % each: b"ends like the field of lease 8: \x30\x08" for each in range(500)})
        keys.put({b"/replaced": b"v"}, heir)
        keys.put({b"/permanent": b"v"})
        revision = keys.delete(b"/lock/")
        wait_until(lambda: bolt.read(database_in(server.data)).revision == revision, "etcd does not commit")

        without_keys = {idle, released, replaced, made_permanent, imitated}
        yield Scene(rig, {registered, heir, short, negative}, without_keys, set(keys.stored()))


def rescue(rig: ArchiveRig, *, may_lack_writes: bool = True) -> RescueLog:
    task = rescue_of(rig)
    return replace(task, rescued=replace(task.rescued, may_lack_writes=may_lack_writes))


def a_replay(rig: ArchiveRig) -> Manifest:
    return rig.replay(rig.ship())


def a_rescue_of_the_files(rig: ArchiveRig, **how: bool) -> Manifest:
    rig.server.kill()
    return rig.run(rescue(rig, **how))


def a_streamed_rescue(rig: ArchiveRig, **how: bool) -> Manifest:
    return rig.run(TakeSnapshot(GENERATION, Origin.RESCUE, rescue(rig, **how).rescued))


def a_prepared_rescue(rig: ArchiveRig, **how: bool) -> Manifest:
    rig.run(PrepareRescue(GENERATION, rescue(rig).rescued, is_applied=True))
    return a_rescue_of_the_files(rig, **how)


def a_stored_snapshot(rig: TaskRig, stored: Manifest | None = None) -> Manifest | None:
    stored = stored or rig.take()
    rig.run(FetchSource(stored))
    assert stored.sha256 in rig.root.read().sources_with_leases
    return rig.run(DropLeases(stored, Replayed(stored.name, 0, stored.name.taken_at)))


def the_commands_copy(rig: ArchiveRig) -> Manifest | None:
    return Databases(rig.archive, rig.etcd.snapshot).store_without_keyless_leases(rig.take())


def the_commands_merge(rig: ArchiveRig, *, may_lack_writes: bool = True) -> Manifest:
    databases, source = Databases(rig.archive, rig.etcd.snapshot), rig.take()
    with databases.of_snapshot(source) as file:
        return databases.store_merged(
            file, file, KeptKeys(locks=True), source, has_every_lock=not may_lack_writes
        ).manifest


WAY = Callable[..., Manifest]
MAY_HAVE_ALL = [a_rescue_of_the_files, a_streamed_rescue, a_prepared_rescue, the_commands_merge]


@pytest.mark.every_line
@pytest.mark.parametrize("way", [a_replay, a_stored_snapshot, the_commands_copy, *MAY_HAVE_ALL])
def test_only_the_leases_with_keys_are_restored(scene: Scene, version: EtcdVersion, way: WAY) -> None:
    assert scene.leases_in(way(scene.rig), version) == scene.with_keys


@pytest.mark.parametrize("way", MAY_HAVE_ALL)
def test_a_source_with_every_write_keeps_all_leases(scene: Scene, version: EtcdVersion, way: WAY) -> None:
    source = way(scene.rig, may_lack_writes=False)
    assert scene.leases_in(source, version) == scene.with_keys | scene.without_keys


def a_replay_after_a_preparation(rig: ArchiveRig) -> Manifest:
    rig.run(PrepareRescue(GENERATION, rescue(rig, may_lack_writes=False).rescued, is_applied=True))
    return a_replay(rig)


def a_rescue_that_cannot_use_its_preparation(rig: ArchiveRig) -> Manifest:
    return a_prepared_rescue(rig, may_lack_writes=False)


def the_commands_copy_of_an_import(rig: ArchiveRig) -> Manifest | None:
    like = rig.take()
    manifest = import_manifest(rig.archive.policy, like.instance, rig.archive.clock.wall(), like.name.revision, like)
    imported = store_import(rig.store, manifest, rig.etcd.snapshot(rig.server.client_url))
    return Databases(rig.archive, rig.etcd.snapshot).store_without_keyless_leases(imported)


@pytest.mark.parametrize(
    "way", [a_replay_after_a_preparation, a_rescue_that_cannot_use_its_preparation, the_commands_copy_of_an_import]
)
def test_a_source_is_stored_although_its_name_is_taken(scene: Scene, way: WAY) -> None:
    """Other data gets the source's revision and second."""
    rig, clock = scene.rig, StandingClock()
    rig.wire(clock)
    began = clock.wall().replace(microsecond=0)

    source = way(rig)

    assert source.name.taken_at > began
    rig.store.verify(source)


def test_all_agents_store_the_same_copy_and_no_series_continues_it(scene: Scene, tmp_path: Path) -> None:
    rig = scene.rig
    stored, series = rig.take(), rig.ship().series
    other = TaskRig(replace(rig.where, root=tmp_path / "other", instance=InstanceId("i-0b")))
    other.root.root.mkdir()

    copy = a_stored_snapshot(rig, stored)
    assert a_stored_snapshot(other, stored) == copy
    assert other.root.read().seeds == {stored.sha256, copy.sha256}
    assert (series.continues(stored), series.continues(copy)) == (True, False)
    assert len(newest_first(rig.store.listed())) == 3
    rig.store.verify(stored)
    assert a_stored_snapshot(rig, copy) is None


def test_a_bucket_that_refuses_the_copy_fails_no_task(
    scene: Scene, gateway: Gateway, caplog: pytest.LogCaptureFixture
) -> None:
    stored = scene.rig.take()
    gateway.spoil("PUT", 403, s3_error("AccessDenied"), times=100)
    assert a_stored_snapshot(scene.rig, stored) is None
    assert "the leases without keys stay" in caplog.text


def test_a_disk_that_takes_no_file_does_not_block_a_streamed_rescue(scene: Scene, version: EtcdVersion) -> None:
    scene.rig.root.scratch.write_text("no folder can be made below a file")
    task = TakeSnapshot(GENERATION, Origin.RESCUE, rescue(scene.rig).rescued)
    source = scene.rig.tasks.take(task.generation, task.origin, task.rescued, lambda _: None)
    assert scene.leases_in(source, version) == scene.with_keys | scene.without_keys


def test_a_large_database_is_not_searched(tmp_path: Path) -> None:
    value, database = bytes(1 << 20), tmp_path / "db"
    with database.open("wb") as file:
        large = ((number.to_bytes(8), value) for number in range(MOST_SEARCHED_BYTES // len(value) + 1))
        write_database(file, {b"large": large, b"lease": [(bytes(8), b"")]}, 4096)
    assert keyless_leases.drop(database) == 0
    database.unlink()
