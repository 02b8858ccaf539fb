"""The scratch etcd, and how a stopped member's log is read when entries are added to it."""

import os
import signal
import subprocess
import sys
import time
from datetime import timedelta
from pathlib import Path

import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.files import wal
from agent.etcd.files.btree import BUCKET, META_PAGES, Tree
from agent.etcd.files.btree_writer import NO_FREELIST, first_pages
from agent.etcd.files.inspection import inspect_files
from agent.etcd.files.records import ENTRY, STATE, ChangeKind
from agent.etcd.protobuf_fields import encode_ints, encode_varint
from agent.host.scratch_etcd import follower, scratch_etcd
from agent.model.faults import DamagedCopy, Refused, Unavailable, Unusable
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.etcd.files import (
    a_tool_that,
    append_to_log,
    copied,
    corrupt_log,
    end,
    inspected,
    processes_with,
    put,
    serving,
)
from tests.kit.etcd.versions import EtcdVersion

pytestmark = pytest.mark.etcd


newest_only = pytest.mark.parametrize("line", versions.LINES[-1:], indirect=True, scope="module")
"""For behaviour that does not depend on the version of etcd."""


@pytest.fixture(scope="module")
def stopped(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The data directory of one of three members after SIGTERM. Tests must not change it."""
    with running(version.etcd, tmp_path_factory.mktemp("stopped"), 3) as cluster:
        put(cluster.servers[0].client_url, [f"k{number}" for number in range(30)])
        for server in cluster.servers:
            end(server)
    return cluster.servers[0].data


@pytest.fixture
def copy(stopped: Path, tmp_path: Path) -> Path:
    return copied(stopped, tmp_path / "copy")


def an_entry(index: int, term: int, data: bytes, kind: int = 0) -> bytes:
    payload = b"\x22" + encode_varint(len(data)) + data if data else b""
    return b"\x08" + bytes([kind]) + b"\x10" + encode_varint(term) + b"\x18" + encode_varint(index) + payload


# ---- raft's member list ---------------------------------------------------------------------------------------------


@newest_only
def test_a_membership_change_counts_only_once_it_is_committed(copy: Path) -> None:
    log, whole = wal.read(copy), inspected(copy)
    other = next(each for each in whole.members if each.id != log.member_id)
    removal = encode_ints(7, ChangeKind.REMOVE, other.id)
    append_to_log(copy, ENTRY, an_entry(log.last_index + 1, log.last_term, removal, kind=1))
    proposed = inspected(copy)
    assert proposed.members == whole.members
    assert proposed.restart_members == ()
    append_to_log(copy, STATE, encode_ints(log.state.term, 0, log.last_index + 1))
    committed = inspected(copy)
    assert other not in committed.members
    assert len(committed.members) == 2


@newest_only
def test_an_entry_replaces_what_came_after_its_index_and_a_gap_is_damage(copy: Path) -> None:
    log = wal.read(copy)
    added = encode_ints(7, ChangeKind.ADD_LEARNER, 0xABC)
    for index, term, kind, data in ((1, 0, 1, added), (2, 0, 0, b"a"), (1, 3, 0, b"b")):
        entry = an_entry(log.last_index + index, log.last_term + term, data, kind)
        append_to_log(copy, ENTRY, entry)
    found = wal.read(copy)
    assert (found.last_index, found.last_term) == (log.last_index + 1, log.last_term + 3)
    assert found.changes == log.changes
    append_to_log(copy, ENTRY, an_entry(found.last_index + 3, 9, b""))
    assert "are missing" in str(inspect_files(copy))


# ---- the process ----------------------------------------------------------------------------------------------------


def test_it_serves_alone_inherits_no_environment_and_exits_afterwards(
    version: EtcdVersion, copy: Path, etcd: EtcdClient
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_SECRET_ACCESS_KEY", "secret")
        patch.setenv("ETCD_INITIAL_CLUSTER_TOKEN", "ours")
        with serving(version, copy) as endpoint:
            (process,) = processes_of(copy)
            environment = Path(f"/proc/{process}/environ").read_bytes()
            assert b"secret" not in environment
            assert b"ETCD_INITIAL_CLUSTER_TOKEN" not in environment
            assert len(etcd.membership(endpoint).members) == 1
            assert endpoint.startswith("http://127.0.0.1:")
    assert processes_of(copy) == []
    found = inspected(copy)
    assert len(found.members) == 1


def processes_of(data: Path) -> list[int]:
    return processes_with(f"ETCD_DATA_DIR={data}\0")


@newest_only
def test_an_etcd_that_exits_by_itself_is_refused_with_its_last_message(version: EtcdVersion, copy: Path) -> None:
    corrupt_log(copy)
    with pytest.raises(Refused, match=r"etcd exited \(\d+\): .*crc mismatch"), serving(version, copy):
        pytest.fail("it serves")
    assert processes_of(copy) == []


@pytest.mark.parametrize(
    "end",
    [
        "kill -9 $$",
        "echo 'listen tcp 127.0.0.1:2379: bind: address already in use'; exit 1",
        """echo '{"level":"fatal","msg":"cannot write","error":"wal/0.tmp: no space left on device"}'; exit 1""",
        "echo 'fatal error: runtime: out of memory'; exit 2",
        "echo 'fatal error: newosproc'; echo; echo 'goroutine 1 [running]:'; exit 2",
    ],
    ids=["killed", "a taken port", "a full disk", "no memory", "no threads"],
)
def test_an_exit_that_is_unrelated_to_the_data_is_transient(tmp_path: Path, end: str) -> None:
    data = tmp_path / "data"
    data.mkdir()
    with (
        pytest.raises(Unavailable, match="etcd exited"),
        scratch_etcd(a_tool_that("etcd", end, tmp_path), data, "x"),
    ):
        pytest.fail("it serves")


def test_an_etcd_that_cannot_map_its_database_is_no_fault_of_the_data(version: EtcdVersion, copy: Path) -> None:
    """Only etcd's log has the cause. The panic that follows says "failed to open database"."""
    small = a_tool_that("etcd", f"ulimit -v 4000000; exec {version.etcd}", copy.parent)
    with (
        pytest.raises((Unavailable, Refused), match="cannot allocate memory") as raised,
        scratch_etcd(small, copy, "x"),
    ):
        pytest.fail("it serves")
    assert isinstance(raised.value, Unavailable)


@pytest.mark.parametrize("end", ["exit 1", "echo 'panic: nil pointer'; exit 2", "echo 'panic: crc mismatch'; exit 2"])
def test_an_exit_on_a_copy_is_no_proof_against_the_original(tmp_path: Path, end: str) -> None:
    data = tmp_path / "data"
    data.mkdir()
    with (
        pytest.raises(Refused, match="etcd exited") as raised,
        scratch_etcd(a_tool_that("etcd", end, tmp_path), data, "x"),
    ):
        pytest.fail("it serves")
    assert not isinstance(raised.value, Unusable)
    assert isinstance(raised.value, DamagedCopy) == ("crc" in end)


@newest_only
def test_one_that_is_killed_while_it_serves_has_not_closed_its_files(version: EtcdVersion, copy: Path) -> None:
    """The entries that it applied last are not yet in its database."""
    with pytest.raises(Unavailable, match=r"etcd exited \(-9\) without closing its files"), serving(version, copy):
        os.kill(processes_of(copy)[0], signal.SIGKILL)


@newest_only
def test_one_that_does_not_serve_in_time_is_unavailable_and_gone(version: EtcdVersion, copy: Path) -> None:
    with (
        pytest.raises(Unavailable, match="did not serve within 2 s"),
        scratch_etcd(version.etcd, copy, "x", deadline=timedelta(seconds=2)),
    ):
        pytest.fail("it serves")
    assert processes_of(copy) == []


def listening_ports(pid: int) -> int:
    sockets = {str(each.readlink()) for each in Path(f"/proc/{pid}/fd").iterdir()}
    rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines())
    return sum(row[3] == "0A" and f"socket:[{row[9]}]" in sockets for row in rows)


def test_other_users_reach_only_the_metrics_of_one_that_replays(version: EtcdVersion, copy: Path) -> None:
    """Its peer port would take any entry, such as one that switches authentication off."""
    with follower(version.etcd, copy, "m1", (), timedelta(seconds=60)) as etcd:
        etcd.wait_until(lambda: "serving metrics" in copy.with_name("copy.log").read_text())
        etcd.process.send_signal(signal.SIGSTOP)
        os.waitpid(etcd.process.pid, os.WUNTRACED)  # so that it closes no file meanwhile
        assert etcd.peer_socket.is_socket()
        assert listening_ports(etcd.process.pid) == 1


def test_without_a_binary_it_is_refused(tmp_path: Path) -> None:
    with (
        pytest.raises(Refused, match="not on PATH"),
        scratch_etcd(tmp_path / "none", tmp_path / "data", "x"),
    ):
        pytest.fail("it serves")


AGENT = """
import sys, time
from pathlib import Path
from agent.host.scratch_etcd import scratch_etcd
with scratch_etcd(sys.argv[1], Path(sys.argv[2]), "x", extra=(("force-new-cluster", "true"),)):
    print("up", flush=True)
    time.sleep(60)
"""


@newest_only
def test_it_does_not_outlive_an_agent_that_is_killed(version: EtcdVersion, copy: Path) -> None:
    command = [sys.executable, "-c", AGENT, str(version.etcd), str(copy)]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE) as agent:
        assert agent.stdout is not None
        assert agent.stdout.readline() == b"up\n"
        assert len(processes_of(copy)) == 1
        agent.kill()
    wait_until(lambda: processes_of(copy) == [], "etcd still runs")


@newest_only
def test_an_error_in_the_block_is_raised_and_etcd_exits(version: EtcdVersion, copy: Path) -> None:
    started = time.monotonic()
    with pytest.raises(KeyError), serving(version, copy) as endpoint:
        raise KeyError(endpoint)
    assert processes_of(copy) == []
    assert time.monotonic() - started < 60


@pytest.mark.tier("release")
def test_a_copy_above_8_gib_is_not_full(version: EtcdVersion, copy: Path) -> None:
    """A replay would store the alarm in its snapshot. The file is sparse."""
    with (copy / "member" / "snap" / "db").open("r+b") as file:
        tree, size_bytes = Tree(file.fileno()), 8200 << 20
        page, (root, _) = tree.meta.page_size, BUCKET.unpack_from(tree.root)
        file.write(first_pages(page, root, size_bytes // page, NO_FREELIST)[: META_PAGES * page])
        file.truncate(size_bytes)
    with serving(version, copy) as endpoint:
        put(endpoint, ["more"])
