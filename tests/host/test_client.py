"""The host client's disk: the identity file, quarantine and restored data, also when killed at any step."""

import errno
import json
import os
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from agent.etcd.files import bolt
from agent.etcd.files.damage import Damage
from agent.etcd.files.data_directory import state_of
from agent.host.client import InstanceHost
from agent.host.disk import DataRoot
from agent.host.etcd_binary import EtcdBinary
from agent.host.etcd_launch import EtcdSettings
from agent.interfaces import Host
from agent.model.decision.actions import Launch
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import (
    BROKEN_SUFFIX,
    DIFFERS_SUFFIX,
    Data,
    Disk,
    EtcdProcess,
    EtcdRunning,
    EtcdStopped,
    Stage,
    StartFailureKind,
)
from agent.model.ids import ClusterId, InstanceId, MemberId, Nonce, PeerUrl
from agent.model.known import UnknownReason
from agent.system import durable_files
from agent.system.clock import SystemClock
from tests.host.identities import FENCED, IDENTITY, MEMBER
from tests.kit.crash_points import deaths
from tests.kit.etcd.cluster import Server, _free_block, wait_until
from tests.kit.etcd.files import a_tool_that, end
from tests.kit.etcd.versions import EtcdVersion

WAL = "member/wal/0000000000000000-0000000000000000.wal"


class FakeSupervisor:
    """A supervisor whose state the test sets."""

    def __init__(self) -> None:
        self.now: EtcdProcess = EtcdStopped()
        self.started: list[Mapping[str, str]] = []
        self.stopped: list[timedelta] = []

    def state(self) -> EtcdProcess:
        return self.now

    def start(self, environment: Mapping[str, str]) -> None:
        self.started.append(environment)

    def stop(self, timeout: timedelta) -> None:
        self.stopped.append(timeout)


@pytest.fixture
def supervisor() -> FakeSupervisor:
    return FakeSupervisor()


@pytest.fixture
def binary(tmp_path: Path) -> Path:
    return a_binary(tmp_path / "etcd-stub", "etcd Version: 3.5.30\nGit SHA: x")


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / "root").mkdir()
    return tmp_path / "root"


@pytest.fixture
def host(root: Path, supervisor: FakeSupervisor, binary: Path) -> Host:
    disk = DataRoot(root, SystemClock(), "b1")
    settings = EtcdSettings(disk.data, "10.0.0.1")
    return InstanceHost(disk, supervisor, str(binary), settings, timedelta(seconds=7))


def a_binary(path: Path, output: str) -> Path:
    return a_tool_that(path.name, f"echo '{output}'", path.parent)


def killed_at_each_step(call: str, root: Path, prepare: Callable[[], object] = lambda: None) -> Iterator[None]:
    """Run this call on `disk` once per crash point, each time on a freshly prepared root."""
    body = f"""
from pathlib import Path
from agent.system.clock import SystemClock
from agent.host.disk import DataRoot
from tests.host.identities import IDENTITY
disk = DataRoot(Path(root), SystemClock(), "b1")
GO:
{call}
"""
    prepare()
    for _ in deaths(body, root):
        yield
        shutil.rmtree(root)
        root.mkdir()
        prepare()


def with_data(root: Path) -> None:
    (root / "data" / WAL).parent.mkdir(parents=True)
    (root / "data" / WAL).write_bytes(b"log")


def files(root: Path) -> list[str]:
    return sorted(path.relative_to(root).as_posix() for path in root.rglob("*") if path.is_file())


# ---- the identity file ----------------------------------------------------------------------------------------------


def test_the_identity_is_read_back_and_no_other_file_is_left(host: Host, root: Path) -> None:
    for identity in (IDENTITY, MEMBER, FENCED):
        host.stamp(identity, prepare=False)
        assert host.disk() == Disk(identity, Data.ABSENT)
    assert files(root) == ["identity.json"]


def test_preparing_creates_the_data_directory_for_etcd_alone(host: Host, root: Path) -> None:
    host.stamp(IDENTITY, prepare=True)
    assert host.disk() == Disk(IDENTITY, Data.EMPTY)
    assert (root / "data").stat().st_mode & 0o777 == 0o700
    host.stamp(replace(IDENTITY, nonce=Nonce("n2")), prepare=True)
    assert host.disk().data is Data.EMPTY


@pytest.mark.parametrize("deleted", ["data", "data/*", "data/member/*"])
def test_data_that_is_deleted_after_the_first_start_does_not_look_unused(host: Host, root: Path, deleted: str) -> None:
    """The identity file still matches the claim. etcd would start again as the same member, without its votes."""
    host.stamp(IDENTITY, prepare=True)
    (root / "data" / WAL).parent.mkdir(parents=True)
    (root / "data" / WAL).touch()
    assert host.disk() == Disk(IDENTITY, Data.PRESENT)
    for path in list(root.glob(deleted)):
        shutil.rmtree(path)
    assert host.disk() == Disk(IDENTITY, Data.ABSENT)


def test_preparing_over_a_members_data_is_refused_and_changes_nothing(host: Host, root: Path) -> None:
    with_data(root)
    host.stamp(MEMBER, prepare=False)
    with pytest.raises(Refused, match="holds a member's data"):
        host.stamp(IDENTITY, prepare=True)
    assert host.disk() == Disk(MEMBER, Data.PRESENT)


def test_nothing_is_prepared_or_moved_under_a_running_etcd(host: Host, supervisor: FakeSupervisor, root: Path) -> None:
    with_data(root)
    supervisor.now = EtcdRunning(123)
    with pytest.raises(Refused, match="etcd runs"):
        host.stamp(IDENTITY, prepare=True)
    with pytest.raises(Refused, match="etcd runs"):
        host.quarantine("x")
    host.stamp(MEMBER, prepare=False)
    assert host.disk() == Disk(MEMBER, Data.PRESENT)


GOOD = {
    "cluster": "c",
    "instance": "i",
    "generation": 1,
    "stage": "member",
    "nonce": "n",
    "peer_url": "http://10.0.0.1:2380",
    "member_id": "a",
    "cluster_id": "b",
}
MISTYPED: tuple[dict[str, object], ...] = (
    {"generation": 0},
    {"generation": "1"},
    {"generation": True},
    {"stage": "leader"},
    {"nonce": ""},
    {"member_id": 7},
    {"member_id": "xyz"},
    {"cluster": None},
)
MISSING = [{key: value for key, value in GOOD.items() if key != missing} for missing in GOOD]
GARBLED = [json.dumps(document).encode() for document in [*MISSING, *({**GOOD, **wrong} for wrong in MISTYPED)]]


@pytest.mark.parametrize("content", [b"", b"{", b"[]", b"null", b"\xff", b"{}", *GARBLED])
def test_a_malformed_identity_file_is_named_and_kept(host: Host, root: Path, content: bytes) -> None:
    (root / "identity.json").write_bytes(content)
    with pytest.raises(Unavailable, match=r"identity\.json") as raised:
        host.disk()
    assert raised.value.unknown.why is UnknownReason.MALFORMED
    assert "\n" not in str(raised.value)
    assert (root / "identity.json").read_bytes() == content


@pytest.mark.tier("push")
def test_a_killed_stamp_never_leaves_an_identity_without_its_directory(root: Path, host: Host) -> None:
    outcomes = []
    for _ in killed_at_each_step("disk.stamp(IDENTITY, prepare=True)", root):
        found = host.disk()
        assert found.identity in (None, IDENTITY)
        assert found.identity is None or found.data is Data.EMPTY
        outcomes.append(found)
        host.stamp(IDENTITY, prepare=True)  # the next agent can continue
        assert host.disk() == Disk(IDENTITY, Data.EMPTY)
    assert {each.data for each in outcomes} == {Data.ABSENT, Data.EMPTY}
    assert len(outcomes) > 5


# ---- failing disks --------------------------------------------------------------------------------------------------


def test_a_full_disk_is_refused_with_a_hint() -> None:
    error = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    said = str(durable_files.refused("writing identity.json", error))
    assert said == "writing identity.json: No space left on device: the disk is full"


def test_a_root_that_is_no_folder_is_refused(tmp_path: Path, supervisor: FakeSupervisor, binary: Path) -> None:
    (tmp_path / "file").write_text("")
    disk = DataRoot(tmp_path / "file" / "root", SystemClock(), "b1")
    host = InstanceHost(disk, supervisor, str(binary), EtcdSettings(disk.data, "10.0.0.1"))
    for call in (host.disk, lambda: host.stamp(IDENTITY, prepare=True), lambda: host.quarantine("x")):
        with pytest.raises(Refused, match="Not a directory"):
            call()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give up being root")
def test_a_folder_of_another_user_is_refused_with_a_hint(root: Path) -> None:
    body = """
import os
from pathlib import Path
from agent.model.faults import Refused
from agent.system.clock import SystemClock
from agent.host.disk import DataRoot
from tests.host.identities import IDENTITY
os.setuid(65534)
disk = DataRoot(Path(root), SystemClock(), "b1")
for call in (lambda: disk.stamp(IDENTITY, prepare=True), lambda: disk.stamp(IDENTITY, prepare=False)):
    try:
        call()
    except Refused as error:
        assert "check the owner and mode" in str(error), error
    else:
        raise SystemExit("not refused")
"""
    for folder in (root, *root.parents):
        if folder.stat().st_mode & 0o5 != 0o5 and folder != root:
            folder.chmod(folder.stat().st_mode | 0o5)
        if folder == Path("/tmp"):
            break
    assert list(deaths(body, root)) == [0]


# ---- quarantine -----------------------------------------------------------------------------------------------------


def test_data_and_identity_move_together(host: Host, root: Path) -> None:
    with_data(root)
    host.stamp(FENCED, prepare=False)
    host.quarantine("Fenced: generation 3!")
    assert host.disk() == Disk(None, Data.ABSENT)
    folder = next((root / "quarantine").iterdir())
    assert folder.name.endswith("Z-g000003-fenced-generation-3")
    assert files(folder) == [f"data/{WAL}", "identity.json"]


def test_quarantines_in_one_second_do_not_collide(host: Host, root: Path) -> None:
    for _ in range(3):
        with_data(root)
        host.stamp(FENCED, prepare=False)
        host.quarantine("fenced")
    assert len([name for name in files(root) if name.endswith(".wal")]) == 3
    assert len([name for name in files(root) if name.endswith("identity.json")]) == 3


def test_data_without_an_identity_and_an_identity_without_data_can_be_moved(host: Host, root: Path) -> None:
    with_data(root)
    host.quarantine("foreign")
    host.stamp(FENCED, prepare=False)
    host.quarantine("fenced")
    assert host.disk() == Disk(None, Data.ABSENT)


def test_an_identity_that_cannot_be_read_can_be_moved(host: Host, root: Path) -> None:
    (root / "identity.json").write_text("?")
    host.quarantine("garbled")
    assert host.disk() == Disk(None, Data.ABSENT)
    assert (next((root / "quarantine").iterdir()) / "identity.json").read_text() == "?"


@pytest.mark.parametrize("why", ["../../etc", "a/b", "", "…", "x" * 300])
def test_a_reason_never_leads_out_of_the_quarantine(host: Host, root: Path, why: str) -> None:
    host.stamp(FENCED, prepare=False)
    host.quarantine(why)
    assert [path.parent for path in (root / "quarantine").iterdir()] == [root / "quarantine"]


@pytest.mark.tier("push")
def test_a_killed_quarantine_loses_nothing_and_the_next_finishes_it(root: Path, host: Host) -> None:
    """No crash may leave data without an identity, or an identity that may start."""

    def prepare() -> None:
        with_data(root)
        host.stamp(FENCED, prepare=False)

    seen = set()
    for _ in killed_at_each_step("disk.quarantine('fenced')", root, prepare):
        found = host.disk()
        assert (found.identity, found.data) in ((FENCED, Data.PRESENT), (FENCED, Data.ABSENT), (None, Data.ABSENT))
        seen.add((found.identity is None, found.data))
        host.quarantine("fenced")
        assert host.disk() == Disk(None, Data.ABSENT)
        assert len([name for name in files(root) if name.endswith(".wal")]) == 1
        assert len([name for name in files(root) if name.endswith("identity.json")]) == 1
    assert len(seen) == 3, "every one of the three states came up"


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
@pytest.mark.root
def test_a_quarantine_on_another_filesystem_is_refused_with_a_hint_and_nothing_moves(host: Host, root: Path) -> None:
    with_data(root)
    host.stamp(FENCED, prepare=False)
    (root / "quarantine").mkdir()
    mounted = subprocess.run(["mount", "-t", "tmpfs", "tmpfs", str(root / "quarantine")], check=False)
    if mounted.returncode != 0:
        pytest.skip("cannot mount here")
    try:
        with pytest.raises(Refused, match="must be on one"):
            host.quarantine("fenced")
        assert host.disk() == Disk(FENCED, Data.PRESENT)
        assert list((root / "quarantine").iterdir()) == [], "each round tries again, so folders would pile up"
    finally:
        subprocess.run(["umount", str(root / "quarantine")], check=True)


# ---- restored data --------------------------------------------------------------------------------------------------

SHA = "ab" * 32


def restored(root: Path, nonce: str = "n1", boot: str = "b1") -> Path:
    """Create what etcd's tool leaves: a log and a database."""
    folder = root / "scratch" / f"restored-{nonce}-{boot}"
    for name in (WAL, "member/snap/db"):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(b"restored")
    return folder


def test_sources_and_restored_directories_count_only_in_their_own_boot(host: Host, root: Path) -> None:
    """A power cut can lose unsynced content and keep the name, so the name includes the boot ID."""
    restored(root, "n1")
    restored(root, "n2", boot="b2")
    restored(root, "n3", boot="b1.partial")
    other = SHA[2:] + "00"
    for name in (
        f"seed-checked-{SHA}-b1.db",
        f"seed-checked-{other}-b2.db",
        f"seed-checked-{other}-b1.db.partial",
        "seed-x.db",
        "rescue",
    ):
        (root / "scratch" / name).write_bytes(b"")
    assert host.disk() == Disk(None, Data.ABSENT, frozenset({SHA}), frozenset({Nonce("n1")}))


def test_restored_data_takes_the_place_of_the_prepared_directory(host: Host, root: Path) -> None:
    host.stamp(IDENTITY, prepare=True)
    restored(root)
    host.put_in_place(Nonce("n1"))
    assert host.disk() == Disk(IDENTITY, Data.PRESENT)
    assert (root / "data").stat().st_mode & 0o777 == 0o700
    assert files(root / "data") == ["member/snap/db", WAL]
    with pytest.raises(Refused, match="nothing was restored"):
        host.put_in_place(Nonce("n1"))


def test_restored_data_replaces_the_leftovers_of_an_etcd_without_a_log(host: Host, root: Path) -> None:
    host.stamp(IDENTITY, prepare=True)
    for name in (".touch", "member/snap/db", "member/wal.tmp/0.tmp"):
        (root / "data" / name).parent.mkdir(parents=True, exist_ok=True)
        (root / "data" / name).write_bytes(b"")
    restored(root)
    host.put_in_place(Nonce("n1"))
    assert files(root / "data") == ["member/snap/db", WAL]


def test_restored_data_needs_an_empty_directory_and_a_stopped_etcd(
    host: Host, root: Path, supervisor: FakeSupervisor
) -> None:
    restored(root)
    with pytest.raises(Refused, match="is absent"):
        host.put_in_place(Nonce("n1"))
    with_data(root)
    with pytest.raises(Refused, match="is present"):
        host.put_in_place(Nonce("n1"))
    shutil.rmtree(root / "data" / "member")
    supervisor.now = EtcdRunning(123)
    with pytest.raises(Refused, match="etcd runs"):
        host.put_in_place(Nonce("n1"))
    assert files(root / "scratch") == ["restored-n1-b1/member/snap/db", f"restored-n1-b1/{WAL}"]
    assert files(root / "data") == []


@pytest.mark.parametrize("nonce", ["../data", "", "n1.partial", "a/b"])
def test_a_nonce_never_leads_out_of_the_scratch_folder(host: Host, root: Path, nonce: str) -> None:
    host.stamp(IDENTITY, prepare=True)
    restored(root)
    with pytest.raises(Refused, match="not a valid nonce"):
        host.put_in_place(Nonce(nonce))


@pytest.mark.tier("push")
def test_a_killed_put_in_place_leaves_the_old_or_the_new_data(host: Host, root: Path) -> None:
    def prepare() -> None:
        restored(root)
        host.stamp(IDENTITY, prepare=True)
        (root / "data" / ".touch").touch()

    seen = set()
    for _ in killed_at_each_step("disk.put_in_place('n1')", root, prepare):
        found = host.disk()
        assert (found.data is Data.PRESENT) is (found.restored == frozenset())
        assert found.data is not Data.ABSENT
        seen.add(found.data)
        if found.data is Data.EMPTY:
            host.put_in_place(Nonce("n1"))
        assert files(root / "data") == ["member/snap/db", WAL]
    assert seen == {Data.EMPTY, Data.PRESENT}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_as_root_the_agent_gives_data_to_the_owner_of_the_data_root(host: Host, root: Path) -> None:
    os.chown(root, 65534, 65534)
    host.stamp(IDENTITY, prepare=True)
    assert (root / "data").stat().st_uid == 65534
    restored(root)
    host.put_in_place(Nonce("n1"))
    assert {path.stat().st_uid for path in [root / "data", *(root / "data").rglob("*")]} == {65534}


def test_scratch_is_cleared_of_what_cannot_be_used(host: Host, root: Path) -> None:
    disk = DataRoot(root, SystemClock(), "b1")
    disk.clear_scratch()
    restored(root)
    restored(root, "n2", boot="b2")
    restored(root, "n3", boot="b1.partial")
    (root / "scratch" / f"seed-checked-{SHA}-b1.db").write_bytes(b"")
    (root / "scratch" / f"seed-checked-{SHA}-b2.db").write_bytes(b"")
    (root / "scratch" / "rescue").symlink_to(root)
    disk.clear_scratch()
    assert host.disk() == Disk(None, Data.ABSENT, frozenset({SHA}), frozenset({Nonce("n1")}))
    assert len(list((root / "scratch").iterdir())) == 2
    with_data(root)
    disk.clear_scratch()
    assert list((root / "scratch").iterdir()) == []
    assert host.disk().data is Data.PRESENT


def test_a_snapshot_that_was_fetched_in_vain_goes_once_the_instance_is_a_member(host: Host, root: Path) -> None:
    (root / "scratch").mkdir(parents=True)
    (root / "scratch" / f"seed-checked-{SHA}-b1.db").write_bytes(b"")
    for stage, seeds in ((Stage.FENCED, {SHA}), (Stage.STARTING, {SHA}), (Stage.MEMBER, set())):
        host.stamp(replace(IDENTITY, stage=stage, member_id=MemberId(1), cluster_id=ClusterId(1)), prepare=False)
        assert host.disk().seeds == seeds


def test_a_base_that_was_fetched_in_vain_makes_room_for_a_join(host: Host, root: Path) -> None:
    (root / "scratch").mkdir(parents=True)
    (root / "scratch" / "seed-base.db").write_bytes(b"")
    host.stamp(replace(IDENTITY, stage=Stage.JOINING, member_id=MemberId(1), cluster_id=ClusterId(1)), prepare=False)
    assert list((root / "scratch").iterdir()) == []


def test_the_restore_tool_is_asked_once_and_again_after_an_upgrade(host: Host, binary: Path, tmp_path: Path) -> None:
    tool = a_tool_that("etcdutl", f"echo x >> {tmp_path}/runs\necho ' --bump-revision uint'", tmp_path)
    assert host.can_bump_revisions()
    assert host.can_bump_revisions()
    assert (tmp_path / "runs").read_text() == "x\n"
    a_binary(tool, "  --data-dir string")
    assert not host.can_bump_revisions()


def test_a_malformed_database_has_no_version(host: Host, root: Path) -> None:
    database = root / "data" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(b"no database" * 1000)
    with pytest.raises(Refused):
        host.data_version()


# ---- empty or not ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("paths", "state"),
    [
        ([], Data.ABSENT),
        (["member/"], Data.ABSENT),
        (["member/snap/"], Data.EMPTY),
        ([".touch", "member/snap/.touch"], Data.EMPTY),
        (["member/snap/db"], Data.EMPTY),  # zero bytes: etcd was killed right after opening it
        (["member/snap/tmp123456"], Data.EMPTY),
        (["member/snap/", "member/wal.tmp/0.tmp", "member/wal.tmp/0000000000000000-0000000000000000.wal"], Data.EMPTY),
        ([WAL], Data.PRESENT),
        (["member/wal/"], Data.PRESENT),  # etcd creates it with a log, so the log was removed
        (["member/snap/0000000000000001-0000000000000001.snap"], Data.PRESENT),
        (["member/snap/0000000000000001.snap.db"], Data.PRESENT),
        (["lost+found/"], Data.PRESENT),
        (["notes.txt"], Data.PRESENT),
        (["default.etcd/member/wal/x.wal"], Data.PRESENT),
    ],
)
def test_only_what_etcd_creates_before_its_log_counts_as_empty(tmp_path: Path, paths: list[str], state: Data) -> None:
    data = tmp_path / "data"
    data.mkdir()
    for path in paths:
        target = data / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.mkdir() if path.endswith("/") else target.touch()
    assert state_of(data) is state


def test_a_link_in_the_directory_may_lead_to_data(tmp_path: Path) -> None:
    (tmp_path / "elsewhere" / "wal").mkdir(parents=True)
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "member").symlink_to(tmp_path / "elsewhere")
    assert state_of(tmp_path / "data") is Data.PRESENT


def test_a_dangling_link_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "data").symlink_to(tmp_path / "nowhere")
    with pytest.raises(OSError, match="data"):
        state_of(tmp_path / "data")


@pytest.mark.parametrize("content", [b"x", b"\0" * 16384, b"\xff" * 40000])
def test_a_malformed_database_counts_as_data(tmp_path: Path, content: bytes) -> None:
    database = tmp_path / "data" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(content)
    assert state_of(tmp_path / "data") is Data.PRESENT


@pytest.mark.etcd
@pytest.mark.every_line
def test_a_joiner_that_reached_no_peer_leaves_an_empty_directory(tmp_path: Path, version: EtcdVersion) -> None:
    """It leaves a database, in 3.5.30 one of 16 MiB, and no log."""
    for _ in range(3):
        process = start_first_of(2, version, tmp_path, "existing").process
        assert process is not None
        process.wait(60)
    assert (tmp_path / "data" / "member" / "snap" / "db").exists()
    assert state_of(tmp_path / "data") is Data.EMPTY


@pytest.mark.etcd
@pytest.mark.parametrize("peers", [1, 2])
@pytest.mark.every_line
def test_a_database_without_its_log_counts_as_data(tmp_path: Path, version: EtcdVersion, peers: int) -> None:
    server = start_first_of(peers, version, tmp_path, "new")
    try:
        wait_until(lambda: names_members(tmp_path / "data" / "member" / "snap" / "db"), "it has no members")
        assert server.process is not None
        assert server.process.poll() is None
    finally:
        end(server)
    assert state_of(tmp_path / "data") is Data.PRESENT
    shutil.rmtree(tmp_path / "data" / "member" / "wal")
    assert state_of(tmp_path / "data") is Data.PRESENT


def names_members(database: Path) -> bool:
    try:
        return bool(bolt.read(database).members)
    except Damage, Unavailable, OSError:
        return False  # it has only just begun


def start_first_of(size: int, version: EtcdVersion, folder: Path, state: str) -> Server:
    """Start one member on `folder`/data. The other members never run."""
    block = _free_block()
    servers = [Server(version.etcd, name, f"{block}.{at}", folder) for at, name in enumerate(["data", "other"], 1)]
    servers[0].start(servers[:size], state)
    return servers[0]


# ---- the binary and the process -------------------------------------------------------------------------------------


def test_the_version_is_asked_for_once_and_again_after_an_upgrade(tmp_path: Path) -> None:
    binary = a_tool_that("etcd", f"echo x >> {tmp_path}/runs\necho etcd Version: 3.4.23", tmp_path)
    etcd = EtcdBinary(str(binary))
    assert [etcd.version(), etcd.version()] == ["3.4.23", "3.4.23"]
    assert (tmp_path / "runs").read_text() == "x\n"
    a_binary(binary, "etcd Version: 3.5.30")
    assert etcd.version() == "3.5.30"


def test_a_missing_binary_is_refused_with_its_setting(tmp_path: Path) -> None:
    with pytest.raises(Refused, match=r"set etcd\.binary"):
        EtcdBinary(str(tmp_path / "none")).version()


@pytest.mark.parametrize("says", ["", "busybox 1.36", "Version: 3.5.30"])
def test_a_binary_that_is_not_etcd_is_unavailable(tmp_path: Path, says: str) -> None:
    with pytest.raises(Unavailable, match="is it etcd"):
        EtcdBinary(str(a_binary(tmp_path / "etcd", says))).version()


def test_a_binary_that_cannot_be_run_is_refused(tmp_path: Path) -> None:
    (tmp_path / "etcd").write_bytes(b"\x7fELF-no")
    (tmp_path / "etcd").chmod(0o755)
    with pytest.raises(Refused, match="Exec format error"):
        EtcdBinary(str(tmp_path / "etcd")).version()


def test_start_hands_over_the_environment_and_stop_the_timeout(host: Host, supervisor: FakeSupervisor) -> None:
    launch = Launch(InstanceId("i-0a"), PeerUrl("http://10.0.0.1:2380"), "new", "t", (("i-0a", PeerUrl("u")),))
    host.start(launch)
    assert supervisor.started[0]["ETCD_NAME"] == "i-0a"
    assert supervisor.started[0]["ETCD_EXPERIMENTAL_COMPACT_HASH_CHECK_ENABLED"] == "true"
    host.stop()
    assert supervisor.stopped == [timedelta(seconds=7)]


# ---- broken data ----------------------------------------------------------------------------------------------------


def test_only_quarantines_of_broken_data_are_dated(host: Host, root: Path) -> None:
    for name in ("20260101T120000Z-g000001-generation-1-broken", "20260101T130000Z-g000002-generation-2-broken.1"):
        (root / "quarantine" / name).mkdir(parents=True)
    (root / "quarantine" / "20260101T140000Z-g000003-generation-3-fenced").mkdir()
    assert [f"{each:%H}" for each in host.disk().broken_at] == ["12", "13"]


def test_a_kept_volume_names_the_newest_generation_in_its_quarantine(root: Path, tmp_path: Path) -> None:
    (tmp_path / "id").write_text("vol-0123456789abcdef0")
    disk = DataRoot(root, SystemClock(), "b1", id_file=tmp_path / "id")
    for name in ("by-hand", "20260101T120000Z-g000000-x", "20260101T120000Z-unknown-x"):
        (root / "quarantine" / name).mkdir(parents=True)
    assert disk.read().quarantined is None
    with_data(root)
    disk.stamp(FENCED, prepare=False)
    disk.quarantine("fenced")
    assert disk.read().quarantined == FENCED.generation


def test_the_broken_suffix_of_the_rules_is_recognized(host: Host, root: Path) -> None:
    with_data(root)
    host.stamp(FENCED, prepare=False)
    host.quarantine(f"generation-1-{BROKEN_SUFFIX}")
    (at,) = host.disk().broken_at
    assert abs(SystemClock().now() - at) < timedelta(minutes=1)


def test_the_mark_of_data_that_differs_is_stored_and_its_folder_is_recognized(host: Host, root: Path) -> None:
    with_data(root)
    host.stamp(replace(FENCED, differs=True), prepare=False)
    assert host.disk().identity == replace(FENCED, differs=True)
    host.quarantine(f"generation-1-{DIFFERS_SUFFIX}")
    (folder,) = (root / "quarantine").iterdir()
    (root / "quarantine" / "20260101T140000Z-g000003-generation-3-fenced").mkdir()
    assert host.disk().differing_copies == (folder.name,)


def test_a_trial_that_cannot_run_does_not_shield_damaged_data(
    root: Path, supervisor: FakeSupervisor, binary: Path
) -> None:
    disk = DataRoot(root, SystemClock(), "b1")
    settings = EtcdSettings(
        disk.data, "127.0.0.1", extra=(("log-level", "warn"),), client_port=0, peer_port=0, metrics_port=0
    )
    host = InstanceHost(disk, supervisor, str(binary), settings)
    supervisor.now = EtcdStopped(1)
    with pytest.raises(Unavailable, match="a trial of"):
        host.start_failure()
    with_data(root)
    assert host.start_failure() is None


def test_before_a_restart_the_disk_and_only_new_ports_are_tried(root: Path, supervisor: FakeSupervisor, binary: Path):
    disk = DataRoot(root, SystemClock(), "b1")

    def host_at(port):
        settings = EtcdSettings(disk.data, "127.0.0.1", client_port=port, peer_port=0, metrics_port=0)
        return InstanceHost(disk, supervisor, str(binary), settings)

    with socket.create_server(("127.0.0.1", 0)) as own, socket.create_server(("127.0.0.1", 0)) as foreign:
        old, new = own.getsockname()[1], foreign.getsockname()[1]
        environment = {"ETCD_LISTEN_CLIENT_URLS": f"http://127.0.0.1:{old}"}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(["/bin/sh", "-c", "echo; read line"], env=environment, **pipes) as etcd:
            etcd.stdout.readline()
            supervisor.now = EtcdRunning(etcd.pid)
            assert host_at(old).restart_failure() is None
            assert host_at(new).restart_failure().kind is StartFailureKind.PORT
            assert host_at(new).start_failure() is None
        assert host_at(old).restart_failure() is None, "its ports are unknown"
    (root / ".probe").symlink_to("/dev/full")
    assert host_at(old).restart_failure().kind is StartFailureKind.FULL


def test_a_file_that_an_earlier_replay_left_is_not_taken_for_a_source_snapshot(tmp_path: Path) -> None:
    disk, working_copy = DataRoot(tmp_path, SystemClock(), "b1"), tmp_path / "snapshot.db"
    disk.scratch.mkdir()
    disk.source_snapshot("a" * 64).write_bytes(b"a")
    assert disk.take_source("a" * 64, working_copy)
    assert working_copy.read_bytes() == b"a"
    assert not disk.take_source("b" * 64, working_copy)


def test_a_replay_without_its_source_snapshot_can_patch_the_fetched_base(tmp_path: Path) -> None:
    disk, download = DataRoot(tmp_path, SystemClock(), "b1"), tmp_path / "snapshot.db.partial"
    disk.scratch.mkdir()
    disk.base.write_bytes(b"base")
    assert not disk.take_source("a" * 64, tmp_path / "snapshot.db")
    assert (disk.reuse_for_download(download), download.read_bytes()) == (4, b"base")
