"""A stage of a replay, on real etcd."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from agent.etcd.protobuf_fields import encode_bytes, encode_ints
from agent.host.scratch_database import ReplayEtcd, ScratchDatabase
from agent.model.bucket.log_archive import AtRevision
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.faults import Refused, Unavailable
from tests.kit.archive_rig import ArchiveRig, data_in
from tests.kit.etcd.calls import PASSWORD, add_when_settled, enable_auth, etcdctl
from tests.kit.etcd.cluster import raise_alarm, running, wait_until
from tests.kit.etcd.files import a_tool_that
from tests.kit.etcd.versions import EtcdVersion

pytestmark = [pytest.mark.etcd, pytest.mark.tier("release")]

REQUEST = encode_bytes(4, encode_bytes(1, b"key")) + encode_bytes(100, encode_ints(1))
PUT = encode_ints(0, 1, 1) + encode_bytes(4, REQUEST)
INVALID = encode_ints(0, 1, 1) + encode_bytes(4, b"\x22\x7f")


@pytest.fixture
def empty(version: EtcdVersion, tmp_path: Path) -> ScratchDatabase:
    with running(version.etcd, tmp_path, 1) as cluster:
        (tmp_path / "work").mkdir()
        etcdctl(version, cluster.servers[0].client_url, "snapshot", "save", str(path := tmp_path / "work" / "db"))
    return ScratchDatabase.open(ReplayEtcd(str(version.etcd)), path)


def left_beside(database: ScratchDatabase) -> list[str]:
    return [each.name for each in database.path.parent.iterdir() if each != database.path]


@pytest.mark.every_line
def test_each_step_sees_the_revision_and_etcd_knows_every_flag(empty: ScratchDatabase) -> None:
    steps, seen, logs = iter([[PUT], [], [PUT] * 100_000]), list[int](), list[str]()

    def more(revision: int) -> Iterable[bytes] | None:
        seen.append(revision)
        logs.extend(each.read_text() for each in empty.path.parent.glob("*/data.log"))
        return next(steps, None)

    assert (empty.with_entries([PUT] * 2, more).revision, seen) == (100_004, [3, 4, 4, 100_004])
    assert "compaction_sleep_interval" in logs[0].lower()
    assert "unrecognized environment variable" not in logs[0]


@pytest.mark.every_line
def test_one_etcd_applies_a_long_log_without_holding_it_in_memory(empty: ScratchDatabase) -> None:
    """The 600 large entries delete a key that does not exist, so only the markers show etcd's progress."""
    request = encode_bytes(5, encode_bytes(1, b"k" * 10**6)) + encode_bytes(100, encode_ints(1))
    large, peaks_kb = encode_ints(0, 1, 1) + encode_bytes(4, request), list[int]()

    def note_peak(_: int) -> None:
        etcd = Path("/proc/thread-self/children").read_text().split()[-1]
        peaks_kb.append(int(Path(f"/proc/{etcd}/status").read_text().partition("VmHWM:")[2].split()[0]))

    assert empty.with_entries([PUT, *[large] * 600, PUT], note_peak).revision == 3
    assert peaks_kb[0] < 400_000


def test_a_stage_outlasts_elections_between_two_steps(empty: ScratchDatabase) -> None:
    quick = replace(empty.etcd, flags=(("heartbeat-interval", "10"), ("election-timeout", "50")))

    def slowly() -> Iterator[bytes]:
        (log,) = empty.path.parent.glob("*/data.log")
        before = log.read_text().count("starting a new election")
        wait_until(lambda: log.read_text().count("starting a new election") > before + 1, "etcd holds no election")
        yield PUT

    assert replace(empty, etcd=quick).with_entries(slowly()).revision == 2


def test_an_entry_that_ends_etcd_is_refused_with_its_message(empty: ScratchDatabase) -> None:
    with pytest.raises(Refused, match=r"etcd exited \(2\): \w"):
        empty.with_entries([PUT, INVALID, *[PUT] * 100_000])
    assert left_beside(empty) == []


def test_a_failed_download_ends_the_stage(empty: ScratchDatabase) -> None:
    def failing() -> Iterator[bytes]:
        yield PUT
        raise Refused("no chunk")

    with pytest.raises(Refused, match="no chunk"):
        empty.with_entries(failing())
    assert left_beside(empty) == []


def test_an_etcd_that_rejects_the_messages_is_no_fault_of_the_data(empty: ScratchDatabase, tmp_path: Path) -> None:
    script = f'[ "$1" = --version ] && echo "etcd Version: 2.3.0" && exit\nexec {empty.etcd.binary}'
    a_tool_that("etcdutl", f'exec {empty.etcd.binary}utl "$@"', tmp_path)
    other = replace(empty, etcd=ReplayEtcd(str(a_tool_that("etcd", script, tmp_path))))
    with pytest.raises(Unavailable, match="rejects raft entries"):
        other.with_entries([PUT])


@pytest.mark.every_line
@pytest.mark.usefixtures("gateway")
def test_each_revision_is_the_cluster_as_it_was_then_whatever_surrounds_it(
    version: EtcdVersion, tmp_path: Path
) -> None:
    """Each write stands between entries that raise no revision, most of which change something else."""
    starts = tmp_path / "starts"
    a_tool_that("etcdutl", f'echo >>{starts}\nexec {version.etcdutl} "$@"', tmp_path)
    counting = ReplayEtcd(str(a_tool_that("etcd", f'exec {version.etcd} "$@"', tmp_path)))
    with running(version.etcd, tmp_path, 1) as cluster:
        rig, then = ArchiveRig(cluster.servers[0], tmp_path / "root"), {}
        url, login = rig.server.client_url, f"--user=root:{PASSWORD}"
        run, member = partial(etcdctl, version, url), rig.etcd.status(url).member_id

        def write(*words: str, stdin: str = "") -> int:
            revision = json.loads(run(*words, stdin=stdin))["header"]["revision"]
            run(*[login] * (login in words), "snapshot", "save", str(tmp_path / "then.db"))
            then[revision] = data_in(tmp_path / "then.db")
            return revision

        rig.begin()
        used, unused = (f"{json.loads(run('lease', 'grant', '600'))['ID']:x}" for _ in range(2))
        run("del", "absent")
        write("put", "leased", "v", f"--lease={used}")
        run("lease", "revoke", unused)
        run("txn", stdin='value("leased") = "other"\n\nput then 1\n\nget leased\n\n')
        revision = write("txn", stdin='value("leased") = "other"\n\nget leased\n\nput else 1\nput too 1\n\n')
        run("compaction", "--physical", str(revision))
        rig.ship()
        raise_alarm(url, member, "NOSPACE")
        with pytest.raises(AssertionError, match="space exceeded"):
            run("put", "refused", "v")
        write("lease", "revoke", used)
        rig.etcd.disarm(url, Alarm(member, AlarmKind.NOSPACE))
        rig.etcd.remove(url, add_when_settled(rig.etcd, url, cluster.new_server().peer_url))
        rig.server.kill()  # a new leader appends an empty entry
        rig.server.start([rig.server])
        wait_until(rig.server.healthy, "it does not serve again")
        enable_auth(version, url)
        with pytest.raises(AssertionError, match="user name is empty"):
            run("put", "anonymous", "v")
        write(login, "del", "--prefix", "e")
        run(login, "auth", "disable")
        write("put", "last", "v")
        run("role", "add", "later")
        rig.ship()
    assert list(then) == [2, 3, 4, 5, 6]
    for revision, data in then.items():
        with replace(rig.archive, etcd=counting).replayer(lambda _: None) as replayer:
            assert data_in(replayer.to_point(AtRevision(revision)).database.path) == data, revision
    assert starts.read_text().count("\n") == len(then), "one stage each"
