"""The note of a quarantined copy, and its deletion, on the files of a real etcd."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from agent.etcd.files import wal
from agent.host import expiring_copies, quarantine
from agent.host.client import InstanceHost
from agent.host.disk import DataRoot
from agent.host.expiring_copies import NOTE
from agent.model.faults import Refused
from agent.model.ids import VolumeId
from agent.system.clock import SystemClock
from tests.host.identities import FENCED
from tests.kit.crash_points import deaths
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.etcd.files import a_host, await_cluster_version, corrupt_log, end, inspected, put, restart_on
from tests.kit.etcd.versions import EtcdVersion, of_line
from tests.kit.releases import Release

pytestmark = pytest.mark.etcd

KEPT = replace(FENCED, volume=VolumeId("vol-0a"))


def data_of(version: EtcdVersion, folder: Path) -> Path:
    """Return a stopped member's data, with a disk snapshot."""
    with running(version.etcd, folder, 1, ETCD_SNAPSHOT_COUNT="5") as cluster:
        (server,) = cluster.servers
        put(server.client_url, list("abcdefgh"))
        wait_until(lambda: wal.read(server.data).start.index > 0, "no disk snapshot")
        end(server)
    for each in server.data.glob("member/wal/*.wal"):
        os.truncate(each, 1 << 20)  # the rest is preallocated
    return server.data


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return data_of(of_line("3.5"), tmp_path_factory.mktemp("etcd"))


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / "root").mkdir()
    return tmp_path / "root"


def host_at(root: Path) -> InstanceHost:
    return a_host(DataRoot(root, SystemClock(), "b1"), of_line("3.5").etcd, "127.0.0.1")


def set_aside(root: Path, data: Path, *, may_expire: bool = True) -> Path:
    before = {each.path for each in quarantine.entries(root)}
    shutil.copytree(data, root / "data")
    host_at(root).stamp(KEPT, prepare=False)
    host_at(root).quarantine("fenced", may_expire)
    (folder,) = {each.path for each in quarantine.entries(root)} - before
    assert (folder / "data" / "member").is_dir()
    return folder


def test_the_note_has_the_end_of_the_raft_log(root: Path, tmp_path: Path, line: str) -> None:
    data = data_of(of_line(line), tmp_path)
    folder, found = set_aside(root, data), inspected(data)
    (copy,) = host_at(root).quarantined_copies()
    assert (copy.name, copy.volume, copy.generation) == (folder.name, KEPT.volume, KEPT.generation)
    assert (copy.cluster_id, copy.position, copy.revision) == (found.cluster_id, found.position, 9)
    assert host_at(root).disk().noted_copies == 1


def test_data_that_may_not_expire_or_is_damaged_gets_no_note(root: Path, data: Path, tmp_path: Path) -> None:
    set_aside(root, data, may_expire=False)
    corrupt_log(damaged := Path(shutil.copytree(data, tmp_path / "damaged")))
    set_aside(root, damaged)
    assert (host_at(root).disk().noted_copies, host_at(root).quarantined_copies()) == (0, ())


@pytest.mark.parametrize(("key", "in_a_snapshot"), [("old", False), ("old", True), ("_hidden", True)])
def test_v2_data_gets_no_note(root: Path, tmp_path: Path, key: str, in_a_snapshot: bool) -> None:
    with running(of_line("3.5").etcd, tmp_path, 1, ETCD_ENABLE_V2="true") as cluster:
        (server,) = cluster.servers
        await_cluster_version(server, of_line("3.5"))
        urlopen(Request(f"{server.client_url}/v2/keys/{key}", b"value=1", method="PUT"), timeout=30).close()
        if in_a_snapshot:
            restart_on(of_line("3.5"), server, ETCD_SNAPSHOT_COUNT="1")
            wait_until(lambda: not wal.read(server.data).v2_of_clients, "no disk snapshot")
        end(server)
    assert not (set_aside(root, server.data) / NOTE).exists()


def link_elsewhere(folder: Path) -> None:
    (folder / "data").rename(folder.parent.parent / "elsewhere")
    (folder / "data").symlink_to(folder.parent.parent / "elsewhere")


CHANGES: dict[str, Callable[[Path], object]] = {
    "renamed": lambda folder: folder.rename(folder.with_name("keep-this")),
    "a file added": lambda folder: (folder / "data" / "mine.db").write_text("x"),
    "its log written": lambda folder: corrupt_log(folder / "data"),
    "its database missing": lambda folder: (folder / "data/member/snap/db").unlink(),
    "its note deleted": lambda folder: (folder / NOTE).unlink(),
    "its note damaged": lambda folder: (folder / NOTE).write_bytes(b"\xff{"),
    "a link": link_elsewhere,
    "in use": lambda folder: (folder.parent.parent / "data").symlink_to(folder / "data"),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=list(CHANGES))
def test_a_changed_copy_is_not_deleted(root: Path, data: Path, change: Callable[[Path], object]) -> None:
    other, folder = set_aside(root, data), set_aside(root, data)
    change(folder)
    assert [each.name for each in host_at(root).quarantined_copies()] == [other.name]
    with pytest.raises(Refused, match="nothing was deleted"):
        host_at(root).expire_copies([other.name, folder.name])
    assert len(quarantine.entries(root)) == 2


def test_a_deletion_that_is_killed_leaves_the_whole_copy_or_none_of_it(root: Path, data: Path) -> None:
    body = """
from pathlib import Path
from agent.host import expiring_copies
oldest = expiring_copies.read(Path(root))[0].name
GO:
expiring_copies.delete(Path(root), [oldest])
expiring_copies.free_space(Path(root))
"""
    set_aside(root, data)
    set_aside(root, data)
    left = set()
    for _ in deaths(body, root):
        whole = [each.name for each in expiring_copies.read(root)]
        assert [each.path.name for each in quarantine.entries(root)] == whole
        left.add((len(whole), any(root.glob("scratch/*"))))
        expiring_copies.free_space(root)
        assert not any(root.glob("scratch/*"))
        if len(whole) < 2:
            set_aside(root, data)
    assert left - {(1, False)} == {(2, False), (1, True)}


def test_a_release_lists_and_deletes_a_copy_with_a_note(root: Path, data: Path, release: Release) -> None:
    folder, code = set_aside(root, data), root.parent / "release"
    release.check_out(code, "agent")
    (config := code / "config.toml").write_text(
        f'cluster.name = "prod"\nstorage.bucket = "acme"\netcd.data_root = "{root}"\n'
    )

    def run(*words: str) -> dict[str, list[dict[str, object]]]:
        command = [sys.executable, "-m", "agent.cli", "quarantine", *words, "--json", "--config", str(config)]
        return json.loads(subprocess.run(command, cwd=code, stdout=subprocess.PIPE, check=True, timeout=60).stdout)

    assert [each["name"] for each in run("list")["entries"]] == [folder.name]
    run("delete", folder.name, "--yes")
    assert not folder.exists()
