"""What is read from a member's files, against what a real etcd makes of the same files; and what is damage.

The measure is raft's own line at etcd's start: term, commit, lastindex, lastterm.
"""

from __future__ import annotations

import os
import random
import shutil
import struct
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import google_crc32c
import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.files import bolt, wal
from agent.etcd.files.inspection import SegmentCache, survey
from agent.etcd.files.records import LENGTH_MASK, Segment
from agent.etcd.files.rescue_copy import prepare
from agent.etcd.library import etcdrpc, grpc
from agent.etcd.protobuf_fields import bytes_fields, encode_ints, encode_varint
from agent.host.scratch_etcd import scratch_etcd
from agent.model.faults import Refused, Unavailable
from agent.model.ids import PeerUrl
from agent.model.members import Damaged, DataInspection, LogEnd, LogPosition
from tests import etcd_versions
from tests.contracts.etcd_cluster import Cluster, Server, running, wait_until
from tests.contracts.etcd_files import (
    await_cluster_version,
    boot,
    client_of,
    copied,
    end,
    flip,
    keys,
    put,
    restart_on,
    segments,
    under_load,
)
from tests.contracts.test_etcd import add_when_settled, promote_when_in_sync, succeeds
from tests.etcd_versions import EtcdVersion

pytestmark = pytest.mark.etcd


@pytest.fixture
def door() -> Iterator[EtcdClient]:
    door = EtcdClient()
    yield door
    door.close()


def surveyed(data: Path) -> DataInspection:
    found = survey(data)
    assert isinstance(found, DataInspection), found
    return found


def damage(data: Path) -> str:
    found = survey(data)
    assert isinstance(found, Damaged), found
    return found.why


# ---- what is there ----------------------------------------------------------------------------------------------


@pytest.mark.every_line
def test_the_files_say_what_the_members_say_through_every_change_of_membership(
    version: EtcdVersion, tmp_path: Path, door: EtcdClient
) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        first, *others = cluster.servers
        put(first.client_url, [f"k{number}" for number in range(20)])
        agrees(door, first)
        leader = next(each for each in cluster.servers if door.status(each.client_url).leads)
        gone = next(each for each in others if each is not leader)
        member = door.status(gone.client_url).member_id
        gone.kill()
        refused = ("unhealthy cluster",)  # on a busy machine the others may not have been connected for long yet
        wait_until(lambda: succeeds(lambda: door.remove(leader.client_url, member), refused), 20, "never removed", 0.2)
        spare = cluster.spare()
        learner = add_when_settled(door, leader.client_url, spare.peer_url)
        make_refused_changes(door, leader)
        agrees(door, leader)
        spare.start([*(each for each in cluster.servers if each is not gone), spare], state="existing")
        promote_when_in_sync(door, leader.client_url, learner)
        put(first.client_url if first is not gone else leader.client_url, ["last"])
        wait_until(spare.healthy, 10, "the newcomer does not serve")
        for server in (leader, spare):
            agrees(door, server)


def make_refused_changes(door: EtcdClient, server: Server) -> None:
    """A second learner, and a voter with an address that is taken: etcd judges them once they are in its log."""
    before = door.status(server.client_url).committed_index
    with pytest.raises(Refused, match="too many learner members"):
        door.add_learner(server.client_url, PeerUrl("http://127.0.0.1:23800"))
    client = client_of(server.client_url)
    with pytest.raises(grpc.RpcError, match="Peer URLs already exists"):
        client.clusterstub.MemberAdd(etcdrpc.MemberAddRequest(peerURLs=[server.peer_url]), timeout=5)
    client.close()
    assert door.status(server.client_url).committed_index >= before + 2


def agrees(door: EtcdClient, server: Server) -> None:
    """The survey of a running member, once what it applied has come to its disk, is what it says of itself."""

    def same() -> bool:
        status, found = door.status(server.client_url), surveyed(server.data)
        assert (found.member_id, found.cluster_id) == (status.member_id, status.cluster_id)
        members = {replace(each, name="") for each in door.local_member_list(server.client_url)}
        return (
            {replace(each, name="") for each in found.members} == members
            and found.revision == status.revision
            and found.position.last_index == status.committed_index
            and found.restart_members == ()
        )

    wait_until(same, 3, f"{survey(server.data)} is not {door.local_member_list(server.client_url)}")


def test_members_that_are_killed_at_any_moment_under_load_are_found_as_raft_finds_them(
    version: EtcdVersion, tmp_path: Path, door: EtcdClient
) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        with under_load([each.client_url for each in cluster.servers]):
            time.sleep(0.3 + random.random() * 0.5)
            for server in random.sample(cluster.servers, 3):
                server.kill()
        for server in cluster.servers:
            is_what_raft_finds(version, server.data)


def is_what_raft_finds(version: EtcdVersion, data: Path) -> None:
    found, log = surveyed(data), wal.read(data)
    copy = copied(data, data.with_name(f"{data.name}.copy"))
    raft = boot(version.etcd, copy).raft
    shutil.rmtree(copy)
    assert found.position.end == found.position.ends[-1] == LogEnd(raft["lastterm"], raft["lastindex"])
    assert sorted(found.position.ends, key=lambda each: each.index) == sorted(found.position.ends)
    assert (log.state.commit, log.start.index, log.state.term) == (raft["commit"], raft["applied"], raft["term"])
    assert raft["commit"] <= found.position.committed_index <= raft["lastindex"]
    assert len(found.members) == 3


def test_a_running_member_under_load_is_never_taken_for_damaged_and_only_goes_forward(
    version: EtcdVersion, tmp_path: Path
) -> None:
    with running(version.etcd, tmp_path, 1) as cluster:
        server, keep, before = cluster.servers[0], SegmentCache(), LogPosition(0, 0, 0)
        with under_load([server.client_url], value=b"x" * 5000, writers=2):
            stop = time.monotonic() + 1.5
            while time.monotonic() < stop or before.last_index <= 20:
                found = survey(server.data, keep)
                assert isinstance(found, DataInspection)
                assert found.position.last_index >= before.last_index
                assert found.position.committed_index >= before.committed_index
                before = found.position


# ---- one member's files, and what may become of them ------------------------------------------------------------


@pytest.fixture(scope="module")
def stopped(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The data directory of a cluster of one that was ended with SIGTERM; not to be touched."""
    folder = tmp_path_factory.mktemp("stopped")
    with running(version.etcd, folder, 1) as cluster:
        put(cluster.servers[0].client_url, [f"k{number}" for number in range(300)], bytes(range(1, 251)) * 8)
        end(cluster.servers[0])
    return cluster.servers[0].data


@pytest.fixture
def data(stopped: Path, tmp_path: Path) -> Path:
    return copied(stopped, tmp_path / "data")


def hurt_the_log(data: Path) -> None:
    log = wal.read(data)
    flip(log.end.path, log.end.path.read_bytes().index(b"peerURLs"))  # in the data of a record that every log has


def cut_the_database(data: Path) -> None:
    """To the quarter that is used first: etcd reserves more than it uses."""
    os.truncate(data / "member" / "snap" / "db", 100 * 4096)


def hurt_both_metas(data: Path) -> None:
    for page in (0, 4096):
        flip(data / "member" / "snap" / "db", page + 16 + 30)


def take_the_log(data: Path) -> None:
    for path in segments(data):
        path.unlink()


HURTS: dict[Callable[[Path], None], tuple[str, bool]] = {
    # what it is called, and whether etcd itself sees it
    hurt_the_log: ("is corrupt", True),
    cut_the_database: ("are in use", True),
    hurt_both_metas: ("neither of its two meta pages", True),
    take_the_log: ("no segment", False),  # it starts as somebody new, with the old keys
}


@pytest.mark.parametrize("hurt", HURTS, ids=lambda hurt: hurt.__name__)
def test_damage_has_a_reason_and_etcd_refuses_to_start_on_it(
    version: EtcdVersion, data: Path, hurt: Callable[[Path], None]
) -> None:
    reason, etcd_sees_it = HURTS[hurt]
    hurt(data)
    assert reason in damage(data)
    assert "\n" not in damage(data)
    if etcd_sees_it:
        assert boot(version.etcd, data).exit_code not in (None, 0)


def test_a_log_that_breaks_off_within_a_record_ends_before_it_for_us_and_for_etcd(
    version: EtcdVersion, data: Path
) -> None:
    whole, log = surveyed(data), wal.read(data)
    with log.end.path.open("r+b") as file:  # 3000 bytes announced, 700 written
        file.seek(log.end.offset)
        file.write(struct.pack("<q", 3000) + b"\x08\x02\x10\x99\x01\x1a" + b"x" * 694)
    assert surveyed(data) == whole
    assert wal.read(data).torn
    raft = boot(version.etcd, data).raft
    assert (raft["lastindex"], raft["commit"]) == (whole.position.last_index, whole.position.committed_index)


def test_a_log_that_ends_before_its_database_has_lost_entries_and_etcd_would_not_mind(
    version: EtcdVersion, data: Path
) -> None:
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
    whole = surveyed(data)
    (data / "member" / "snap" / "db").unlink()
    found = surveyed(data)
    assert found.position == whole.position
    assert [each.id for each in found.members] == [each.id for each in whole.members]
    assert boot(version.etcd, data).raft["lastindex"] == whole.position.last_index


def test_what_cannot_be_read_is_unknown_and_not_damaged(data: Path, tmp_path: Path) -> None:
    with pytest.raises(Unavailable):
        survey(tmp_path / "nowhere")
    shutil.rmtree(data / "member" / "wal")
    (data / "member" / "wal").write_text("")
    with pytest.raises(Unavailable, match="Not a directory"):
        survey(data)


def test_garbage_anywhere_in_the_database_is_damage_or_no_matter_but_never_a_traceback(data: Path) -> None:
    database = data / "member" / "snap" / "db"
    whole, dice = database.read_bytes(), random.Random(7)
    for _ in range(60):
        hurt = bytearray(whole)
        for _ in range(dice.randint(1, 60)):
            hurt[dice.randrange(min(len(hurt), 1 << 18))] = dice.randrange(256)
        database.write_bytes(hurt)
        assert isinstance(survey(data), DataInspection | Damaged)


# ---- logs of several segments ------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def long_log(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Three segments and two snapshots, of the last line that needs .snap files; not to be touched."""
    folder = tmp_path_factory.mktemp("long")
    with running(etcd_versions.of_line("3.6").etcd, folder, 1, ETCD_SNAPSHOT_COUNT="60") as cluster:
        (server,) = cluster.servers
        put(server.client_url, [f"k{number % 7}" for number in range(140)], b"x" * 1_000_000)
        end(server)
    assert len(segments(server.data)) == 3
    return server.data


@pytest.fixture
def long_copy(long_log: Path, tmp_path: Path) -> Path:
    """Its segments are links: they are taken away or replaced, never written to."""
    return Path(shutil.copytree(long_log, tmp_path / "long", copy_function=os.link))


def test_the_log_counts_from_the_newest_snapshot_or_from_its_beginning(long_copy: Path) -> None:
    whole, log = surveyed(long_copy), wal.read(long_copy)
    assert log.start.index > 100
    assert boot(etcd_versions.of_line("3.6").etcd, copied(long_copy, long_copy.with_name("c"))).raft == {
        "term": log.state.term,
        "commit": log.state.commit,
        "applied": log.start.index,
        "lastindex": log.last_index,
        "lastterm": log.last_term,
    }
    for path in sorted((long_copy / "member" / "snap").glob("*.snap"), reverse=True):
        path.unlink()
        assert wal.read(long_copy).start.index < log.start.index
        found = surveyed(long_copy)
        assert found.position.ends[0] < whole.position.ends[0], "it begins earlier now"
        assert replace(found, position=replace(found.position, ends=whole.position.ends)) == whole
    segments(long_copy)[0].unlink()
    assert "no snapshot reaches" in damage(long_copy)


def test_old_segments_may_have_been_purged(long_copy: Path) -> None:
    whole = surveyed(long_copy)
    segments(long_copy)[0].unlink()
    assert surveyed(long_copy) == whole


def test_a_missing_segment_and_a_garbled_old_one_are_damage(long_copy: Path, tmp_path: Path) -> None:
    first, middle, _ = segments(long_copy)
    kept = middle.read_bytes()
    middle.unlink()
    assert "is missing" in damage(long_copy)
    middle.write_bytes(kept)
    surveyed(long_copy)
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


def test_a_snapshot_that_lists_the_members_in_an_unknown_way_tells_nothing_and_is_no_damage(long_copy: Path) -> None:
    newest = max((long_copy / "member" / "snap").glob("*.snap"))
    content = bytes_fields(newest.read_bytes())[2].replace(b"raftAttributes", b"raftAttributez")
    newest.unlink()
    newest.write_bytes(encode_ints(google_crc32c.value(content)) + b"\x12" + encode_varint(len(content)) + content)
    with pytest.raises(Unavailable, match="lists the members in an unknown format"):
        survey(long_copy)


def test_a_log_of_several_segments_is_whole_under_its_new_cluster_id(
    long_copy: Path, tmp_path: Path, door: EtcdClient
) -> None:
    whole, copy = surveyed(long_copy), copied(long_copy, tmp_path / "copy")
    prepare(copy, str(etcd_versions.newest()))
    assert len(segments(copy)) == 2, "the segment before the disk snapshot is not rewritten"
    found = surveyed(copy)
    assert replace(found, cluster_id=whole.cluster_id) == whole
    with scratch_etcd(etcd_versions.newest().etcd, copy, "x", force_new_cluster=True) as endpoint:
        status = door.status(endpoint)
    assert status.cluster_id == found.cluster_id != whole.cluster_id
    assert status.revision == whole.revision


def test_sealed_segments_are_read_once(long_copy: Path) -> None:
    keep, read = SegmentCache(), list[Path]()

    def kept(path: Path, make: Callable[[], Segment]) -> Segment:
        return keep(path, lambda: read.append(path) or make())  # type: ignore[func-returns-value]

    assert survey(long_copy, kept) == survey(long_copy, kept)
    assert read == segments(long_copy)[:2]


@pytest.fixture(scope="module")
def sent_a_database(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The data of a learner that was sent a snapshot and then one more key; not to be touched."""
    folder = tmp_path_factory.mktemp("joiner")
    with running(version.etcd, folder, 1, ETCD_SNAPSHOT_COUNT="20") as cluster, closing(EtcdClient()) as door:
        return a_joiner(version, cluster, door).data


@pytest.mark.every_line
def test_a_joiner_that_was_sent_a_database_is_read_before_and_after_that_took_its_place(
    version: EtcdVersion, sent_a_database: Path, tmp_path: Path
) -> None:
    data = copied(sent_a_database, tmp_path / "data")
    whole, log = surveyed(data), wal.read(data)
    assert log.start.index > 20
    assert boot(version.etcd, copied(data, tmp_path / "copy")).raft["applied"] == log.start.index
    assert {each.is_learner for each in whole.members} == {True, False}
    database = data / "member" / "snap" / "db"
    database.rename(database.with_name(f"{log.start.index:016x}.snap.db"))
    database.touch()  # the joiner's own, which holds nothing
    assert surveyed(data) == whole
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
    whole = surveyed(data)
    for path in data.glob("member/snap/*.snap"):
        path.unlink()
    if version.number < (3, 7, 0):
        assert "are missing" in damage(data)
        assert boot(version.etcd, data).exit_code not in (None, 0)
        return
    assert surveyed(data) == whole
    database = data / "member" / "snap" / "db"
    database.rename(database.with_name(f"{whole.position.ends[0].index:016x}.snap.db"))
    database.touch()
    assert surveyed(data) == whole
    prepare(data, str(version))
    with scratch_etcd(version.etcd, data, "x", force_new_cluster=True) as endpoint:
        assert len(keys(endpoint)) == 91


def test_where_log_and_database_differ_both_lists_that_an_etcd_may_start_with_are_told(
    tmp_path: Path, door: EtcdClient
) -> None:
    """On data of 3.6, etcd 3.6 takes the voters from the log, and 3.7 from the database."""
    old, new = etcd_versions.of_line("3.6"), etcd_versions.of_line("3.7")
    with running(old.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        await_cluster_version(server, old)
        learner = door.add_learner(server.client_url, cluster.spare().peer_url)
        end(server)
    database = server.data / "member" / "snap" / "db"
    database.write_bytes(database.read_bytes().replace(b'"isLearner":true', b'"isLearner":null'))
    found = surveyed(server.data)
    assert {each.id for each in found.members if not each.is_learner} == {found.member_id}
    assert {each.id for each in found.restart_members if not each.is_learner} == {found.member_id, learner}
    both = " ".join(f"{each:x}" for each in sorted([int(found.member_id), int(learner)]))
    assert f"voters=({both})" in boot(new.etcd, copied(server.data, tmp_path / "new")).log
    with scratch_etcd(old.etcd, server.data, "x", force_new_cluster=False) as endpoint:
        assert door.status(endpoint).leads


def a_joiner(version: EtcdVersion, cluster: Cluster, door: EtcdClient) -> Server:
    server, joiner = cluster.servers[0], cluster.spare()
    put(server.client_url, [f"k{number}" for number in range(90)])
    restart_on(version, server, **cluster.environment)  # it forgets the entries before its last disk snapshot
    add_when_settled(door, server.client_url, joiner.peer_url)
    cluster.join(joiner)
    wait_until(lambda: list((joiner.data / "member" / "snap").glob("*.snap")) != [], 10, "no snapshot came")
    put(server.client_url, ["last"])
    wait_until(lambda: surveyed(joiner.data).revision == 92, 10, "it did not catch up")
    end(joiner)
    return joiner


def test_the_database_alone_is_what_etcd_serves(stopped: Path) -> None:
    contents = bolt.read(stopped / "member" / "snap" / "db")
    assert contents.revision == 301
    assert [each.name for each in contents.members] == ["m1"]
    assert contents.removed == frozenset()


def test_the_database_tells_the_clusters_version_once_the_leader_has_determined_it(
    version: EtcdVersion, tmp_path: Path
) -> None:
    """3.0 is what it writes first, and what an etcd that is ended within seconds leaves behind."""
    with running(version.etcd, tmp_path, 1) as cluster:
        await_cluster_version(cluster.servers[0], version)
