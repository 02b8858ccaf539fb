"""The inspection of a member's files, compared with what a real etcd makes of them.

The reference is the line that raft logs at a start: term, commit, lastindex, lastterm.
"""

import os
import random
import shutil
import struct
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import google_crc32c
import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.files import rescuable, wal
from agent.etcd.files.inspection import SegmentCache, inspect_files
from agent.etcd.files.records import LENGTH_MASK, Segment, entry_header
from agent.etcd.library import etcdrpc, grpc
from agent.etcd.protobuf_fields import bytes_fields, encode_ints, encode_varint
from agent.model.etcd.members import Damaged, DataInspection, LogEnd, LogPosition
from agent.model.faults import Refused, Unavailable
from agent.model.ids import PeerUrl
from tests.kit.etcd import versions
from tests.kit.etcd.calls import add_when_settled, promote_when_in_sync, succeeds
from tests.kit.etcd.cluster import Cluster, Server, running, wait_until
from tests.kit.etcd.files import (
    await_cluster_version,
    boot,
    client_of,
    copied,
    corrupt_log,
    end,
    flip,
    inspected,
    put,
    rescued_values,
    restart_on,
    segments,
    serving,
)
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.load import flooding

pytestmark = pytest.mark.etcd


def damage(data: Path) -> str:
    found = inspect_files(data)
    assert isinstance(found, Damaged), found
    return found.why


# ---- running members ------------------------------------------------------------------------------------------------


@pytest.mark.every_line
def test_the_files_match_the_member_through_every_change_of_membership(
    version: EtcdVersion, tmp_path: Path, etcd: EtcdClient
) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        first, *others = cluster.servers
        put(first.client_url, [f"k{number}" for number in range(20)])
        agrees(etcd, first)
        leader = next(each for each in cluster.servers if etcd.status(each.client_url).leads)
        gone = next(each for each in others if each is not leader)
        member = etcd.status(gone.client_url).member_id
        gone.kill()
        refused = "unhealthy cluster"  # on a busy machine the others may not have been connected for long yet
        wait_until(lambda: succeeds(lambda: etcd.remove(leader.client_url, member), refused), "never removed")
        newcomer = cluster.new_server()
        learner = add_when_settled(etcd, leader.client_url, newcomer.peer_url)
        make_refused_changes(etcd, leader)
        agrees(etcd, leader)
        newcomer.start([*(each for each in cluster.servers if each is not gone), newcomer], state="existing")
        promote_when_in_sync(etcd, leader.client_url, learner)
        put(first.client_url if first is not gone else leader.client_url, ["last"])
        wait_until(newcomer.healthy, "the newcomer does not serve")
        for server in (leader, newcomer):
            agrees(etcd, server)


def make_refused_changes(etcd: EtcdClient, server: Server) -> None:
    """Add a second learner, and a voter at a taken address. etcd logs both changes before it refuses them."""
    before = etcd.status(server.client_url).committed_index
    with pytest.raises(Refused, match="too many learner members"):
        etcd.add_learner(server.client_url, PeerUrl("http://127.0.0.1:23800"))
    client = client_of(server.client_url)
    with pytest.raises(grpc.RpcError, match="Peer URLs already exists"):
        client.clusterstub.MemberAdd(etcdrpc.MemberAddRequest(peerURLs=[server.peer_url]), timeout=5)
    client.close()
    assert etcd.status(server.client_url).committed_index >= before + 2


def agrees(etcd: EtcdClient, server: Server) -> None:
    """Wait until the inspection of a running member matches what it reports."""

    def same() -> bool:
        status, found = etcd.status(server.client_url), inspected(server.data)
        assert (found.member_id, found.cluster_id) == (status.member_id, status.cluster_id)
        members = {replace(each, name="") for each in etcd.local_member_list(server.client_url)}
        return (
            {replace(each, name="") for each in found.members} == members
            and found.revision == status.revision
            and found.position.last_index == status.committed_index
            and found.restart_members == ()
        )

    wait_until(same, f"{inspect_files(server.data)} is not {etcd.local_member_list(server.client_url)}")


def test_members_killed_under_load_are_read_as_raft_reads_them(
    version: EtcdVersion, tmp_path: Path, etcd: EtcdClient
) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        with flooding([each.client_url for each in cluster.servers]):
            time.sleep(0.3 + random.random() * 0.5)
            for server in random.sample(cluster.servers, 3):
                server.kill()
        for server in cluster.servers:
            is_what_raft_finds(version, server.data)


def is_what_raft_finds(version: EtcdVersion, data: Path) -> None:
    found, log = inspected(data), wal.read(data)
    copy = copied(data, data.with_name(f"{data.name}.copy"))
    raft = boot(version.etcd, copy).raft
    shutil.rmtree(copy)
    assert found.position.end == found.position.ends[-1] == LogEnd(raft["lastterm"], raft["lastindex"])
    assert sorted(found.position.ends, key=lambda each: each.index) == sorted(found.position.ends)
    assert (log.state.commit, log.start.index, log.state.term) == (raft["commit"], raft["applied"], raft["term"])
    assert raft["commit"] <= found.position.committed_index <= raft["lastindex"]
    assert len(found.members) == 3


def test_a_member_under_load_never_looks_damaged_and_never_goes_back(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 1) as cluster:
        server, keep, before = cluster.servers[0], SegmentCache(), LogPosition(0, 0, 0)
        with flooding([server.client_url], value=b"x" * 5000, clients=2):
            stop = time.monotonic() + 1.5
            while time.monotonic() < stop or before.last_index <= 20:
                found = inspect_files(server.data, keep)
                assert isinstance(found, DataInspection)
                assert found.position.last_index >= before.last_index
                assert found.position.committed_index >= before.committed_index
                before = found.position


# ---- damage ---------------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def stopped(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The data directory of a cluster of one after SIGTERM. Tests must not change it."""
    folder = tmp_path_factory.mktemp("stopped")
    with running(version.etcd, folder, 1) as cluster:
        put(cluster.servers[0].client_url, [f"k{number}" for number in range(300)], bytes(range(1, 251)) * 8)
        end(cluster.servers[0])
    return cluster.servers[0].data


@pytest.fixture
def data(stopped: Path, tmp_path: Path) -> Path:
    return copied(stopped, tmp_path / "data")


def cut_the_database(data: Path) -> None:
    """Truncate it within the pages in use: etcd reserves more than it uses."""
    os.truncate(data / "member" / "snap" / "db", 100 * 4096)


def corrupt_both_meta_pages(data: Path) -> None:
    for page in (0, 4096):
        flip(data / "member" / "snap" / "db", page + 16 + 30)


def delete_the_log(data: Path) -> None:
    for path in segments(data):
        path.unlink()


DAMAGES: dict[Callable[[Path], None], tuple[str, bool]] = {
    # the reason, and whether etcd detects the damage too
    corrupt_log: ("is corrupt", True),
    cut_the_database: ("it is cut short after", True),
    corrupt_both_meta_pages: ("neither of its two meta pages", True),
    delete_the_log: ("no segment", False),  # etcd starts as a new member, with the old keys
}


@pytest.mark.parametrize("hurt", DAMAGES, ids=lambda hurt: hurt.__name__)
def test_damage_has_a_reason_and_etcd_refuses_to_start_on_it(
    version: EtcdVersion, data: Path, hurt: Callable[[Path], None]
) -> None:
    reason, etcd_sees_it = DAMAGES[hurt]
    hurt(data)
    assert reason in damage(data)
    assert "\n" not in damage(data)
    if etcd_sees_it:
        assert boot(version.etcd, data).exit_code not in (None, 0)


def test_a_torn_record_ends_the_log_as_it_does_for_etcd(version: EtcdVersion, data: Path) -> None:
    whole, log = inspected(data), wal.read(data)
    with log.end.path.open("r+b") as file:  # 3000 bytes announced, 700 written
        file.seek(log.end.offset)
        file.write(struct.pack("<q", 3000) + b"\x08\x02\x10\x99\x01\x1a" + b"x" * 694)
    assert inspected(data) == whole
    assert wal.read(data).torn
    raft = boot(version.etcd, data).raft
    assert (raft["lastindex"], raft["commit"]) == (whole.position.last_index, whole.position.committed_index)


def test_a_log_that_ends_before_its_database_is_damage_that_etcd_misses(version: EtcdVersion, data: Path) -> None:
    at, path = 0, segments(data)[0]
    content = path.read_bytes()
    for _ in range(50):
        (frame,) = struct.unpack_from("<q", content, at)
        at += 8 + (frame & LENGTH_MASK) + ((frame >> 56) & 7 if frame < 0 else 0)
    os.truncate(path, at)
    os.truncate(path, len(content))
    assert "and the database has" in damage(data)
    assert boot(version.etcd, data).exit_code is None


def test_a_database_that_is_missing_is_filled_from_the_whole_log(version: EtcdVersion, data: Path) -> None:
    whole = inspected(data)
    (data / "member" / "snap" / "db").unlink()
    found = inspected(data)
    assert found.position == whole.position
    assert [each.id for each in found.members] == [each.id for each in whole.members]
    assert boot(version.etcd, data).raft["lastindex"] == whole.position.last_index


def test_what_cannot_be_read_is_unknown_and_not_damaged(data: Path, tmp_path: Path) -> None:
    with pytest.raises(Unavailable):
        inspect_files(tmp_path / "nowhere")
    shutil.rmtree(data / "member" / "wal")
    (data / "member" / "wal").write_text("")
    with pytest.raises(Unavailable, match="Not a directory"):
        inspect_files(data)


@pytest.mark.tier("night")
def test_garbage_in_the_database_never_raises(data: Path) -> None:
    database = data / "member" / "snap" / "db"
    whole, dice = database.read_bytes(), random.Random(7)
    for _ in range(60):
        hurt = bytearray(whole)
        for _ in range(dice.randint(1, 60)):
            hurt[dice.randrange(min(len(hurt), 1 << 18))] = dice.randrange(256)
        database.write_bytes(hurt)
        assert isinstance(inspect_files(data), DataInspection | Damaged)


# ---- logs of several segments ---------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def long_log(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Three segments and two snapshots of the last line that needs .snap files. Tests must not change it."""
    folder = tmp_path_factory.mktemp("long")
    with running(versions.of_line("3.6").etcd, folder, 1, ETCD_SNAPSHOT_COUNT="60") as cluster:
        (server,) = cluster.servers
        put(server.client_url, [f"k{number % 7}" for number in range(140)], b"x" * 1_000_000)
        end(server)
    assert len(segments(server.data)) == 3
    return server.data


@pytest.fixture
def long_copy(long_log: Path, tmp_path: Path) -> Path:
    """A copy of hard links. Tests delete or replace its files, and never write to them."""
    return Path(shutil.copytree(long_log, tmp_path / "long", copy_function=os.link))


def test_the_log_counts_from_the_newest_snapshot_or_from_its_beginning(long_copy: Path) -> None:
    whole, log = inspected(long_copy), wal.read(long_copy)
    assert log.start.index > 100
    assert boot(versions.of_line("3.6").etcd, copied(long_copy, long_copy.with_name("c"))).raft == {
        "term": log.state.term,
        "commit": log.state.commit,
        "applied": log.start.index,
        "lastindex": log.last_index,
        "lastterm": log.last_term,
    }
    for path in sorted((long_copy / "member" / "snap").glob("*.snap"), reverse=True):
        path.unlink()
        assert wal.read(long_copy).start.index < log.start.index
        found = inspected(long_copy)
        assert found.position.ends[0] < whole.position.ends[0], "it begins earlier now"
        assert replace(found, position=replace(found.position, ends=whole.position.ends)) == whole
    segments(long_copy)[0].unlink()
    assert "no snapshot reaches" in damage(long_copy)


def test_old_segments_may_have_been_purged(long_copy: Path) -> None:
    whole = inspected(long_copy)
    segments(long_copy)[0].unlink()
    assert inspected(long_copy) == whole


def test_a_missing_segment_and_a_garbled_old_one_are_damage(long_copy: Path, tmp_path: Path) -> None:
    first, middle, _ = segments(long_copy)
    kept = middle.read_bytes()
    middle.unlink()
    assert "is missing" in damage(long_copy)
    middle.write_bytes(kept)
    inspected(long_copy)
    content = first.read_bytes()
    first.unlink()
    first.write_bytes(content)
    flip(first, len(content) // 2)
    assert "is corrupt" in damage(long_copy)
    first.write_bytes(content[: len(content) // 2])
    assert "is corrupt" in damage(long_copy)


def test_a_snapshot_that_is_garbled_is_passed_over_for_an_older_one(long_copy: Path) -> None:
    log = wal.read(long_copy)
    newest = max((long_copy / "member" / "snap").glob("*.snap"))
    content = newest.read_bytes()
    newest.unlink()
    newest.write_bytes(content[:100] + bytes([content[100] ^ 1]) + content[101:])
    found = wal.read(long_copy)
    assert 0 < found.start.index < log.start.index
    assert found.last_index == log.last_index


def test_a_member_list_in_an_unknown_format_is_unavailable_and_not_damaged(long_copy: Path) -> None:
    newest = max((long_copy / "member" / "snap").glob("*.snap"))
    content = bytes_fields(newest.read_bytes())[2].replace(b"raftAttributes", b"raftAttributez")
    newest.unlink()
    newest.write_bytes(encode_ints(google_crc32c.value(content)) + b"\x12" + encode_varint(len(content)) + content)
    with pytest.raises(Unavailable, match="lists the members in an unknown format"):
        inspect_files(long_copy)


def test_entries_are_read_across_segments(long_copy: Path) -> None:
    (long_copy / "member" / "snap" / "db").unlink()
    for path in long_copy.glob("member/snap/*.snap"):
        path.unlink()
    found = rescuable.read(long_copy)
    assert [entry_header(each)[2] for each in found.entries()] == list(range(1, found.end.index + 1))
    assert found.end.index > 140


def test_sealed_segments_are_read_once(long_copy: Path) -> None:
    keep, read = SegmentCache(), list[Path]()

    def kept(path: Path, make: Callable[[], Segment]) -> Segment:
        return keep(path, lambda: read.append(path) or make())  # type: ignore[func-returns-value]

    assert inspect_files(long_copy, kept) == inspect_files(long_copy, kept)
    assert read == segments(long_copy)[:2]


@pytest.fixture(scope="module")
def sent_a_database(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The data of a learner that received a snapshot and one more key. Tests must not change it."""
    folder = tmp_path_factory.mktemp("joiner")
    with running(version.etcd, folder, 1, ETCD_SNAPSHOT_COUNT="20") as cluster, closing(EtcdClient()) as etcd:
        return a_joiner(version, cluster, etcd).data


@pytest.mark.every_line
def test_a_received_database_is_read_before_and_after_etcd_installs_it(
    version: EtcdVersion, sent_a_database: Path, tmp_path: Path
) -> None:
    data = copied(sent_a_database, tmp_path / "data")
    whole, log = inspected(data), wal.read(data)
    assert log.start.index > 20
    assert boot(version.etcd, copied(data, tmp_path / "copy")).raft["applied"] == log.start.index
    assert {each.is_learner for each in whole.members} == {True, False}
    database = data / "member" / "snap" / "db"
    database.rename(database.with_name(f"{log.start.index:016x}.snap.db"))
    database.touch()  # the joiner's own, which holds nothing
    assert inspected(data) == whole
    assert boot(version.etcd, copied(data, tmp_path / "other")).raft["lastindex"] == log.last_index
    database.with_name(f"{log.start.index:016x}.snap.db").unlink()
    assert "is missing" in damage(data)
    assert boot(version.etcd, data).exit_code not in (None, 0)


@pytest.mark.every_line
def test_a_joiner_without_snap_files_is_whole_from_3_7_on_and_damaged_before(
    version: EtcdVersion, sent_a_database: Path, tmp_path: Path
) -> None:
    """Its log begins at the snapshot that it was sent. etcd 3.8 is to write no .snap files."""
    data = copied(sent_a_database, tmp_path / "data")
    whole = inspected(data)
    for path in data.glob("member/snap/*.snap"):
        path.unlink()
    if version.number < (3, 7, 0):
        assert "are missing" in damage(data)
        assert boot(version.etcd, data).exit_code not in (None, 0)
        return
    assert inspected(data) == whole
    database = data / "member" / "snap" / "db"
    database.rename(database.with_name(f"{whole.position.ends[0].index:016x}.snap.db"))
    database.touch()
    assert inspected(data) == whole
    assert len(rescued_values(version, data)) == 91


def test_both_member_lists_are_reported_where_log_and_database_differ(tmp_path: Path, etcd: EtcdClient) -> None:
    """On data of 3.6, etcd 3.6 takes the voters from the log, and 3.7 from the database."""
    old, new = versions.of_line("3.6"), versions.of_line("3.7")
    with running(old.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        await_cluster_version(server, old)
        learner = etcd.add_learner(server.client_url, cluster.new_server().peer_url)
        end(server)
    database = server.data / "member" / "snap" / "db"
    database.write_bytes(database.read_bytes().replace(b'"isLearner":true', b'"isLearner":null'))
    found = inspected(server.data)
    assert {each.id for each in found.members if not each.is_learner} == {found.member_id}
    assert {each.id for each in found.restart_members if not each.is_learner} == {found.member_id, learner}
    both = " ".join(f"{each:x}" for each in sorted([int(found.member_id), int(learner)]))
    assert f"voters=({both})" in boot(new.etcd, copied(server.data, tmp_path / "new")).log
    with serving(old, server.data, alone=False) as endpoint:
        assert etcd.status(endpoint).leads


def a_joiner(version: EtcdVersion, cluster: Cluster, etcd: EtcdClient) -> Server:
    server, joiner = cluster.servers[0], cluster.new_server()
    put(server.client_url, [f"k{number}" for number in range(90)])
    restart_on(version, server, **cluster.environment)  # it forgets the entries before its last disk snapshot
    add_when_settled(etcd, server.client_url, joiner.peer_url)
    cluster.join(joiner)
    wait_until(lambda: list((joiner.data / "member" / "snap").glob("*.snap")) != [], "no snapshot came")
    put(server.client_url, ["last"])
    wait_until(lambda: inspected(joiner.data).revision == 92, "it did not catch up")
    end(joiner)
    return joiner
