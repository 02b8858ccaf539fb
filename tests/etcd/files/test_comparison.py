"""Comparing two databases, and computing etcd's fingerprint from a file."""

import random
from itertools import combinations
from pathlib import Path

import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.files import bolt
from agent.etcd.files.btree_writer import write_database
from agent.etcd.files.comparison import compare, fingerprint_of
from agent.etcd.fingerprints import fingerprint_at
from agent.etcd.protobuf_fields import encode_bytes
from agent.model.ids import ClientUrl
from tests.kit.etcd import files
from tests.kit.etcd.cluster import running
from tests.kit.etcd.versions import EtcdVersion


def database(path: Path, text: str) -> Path:
    """`2a=x 3a 4b=y 5 /3`: a write of the key a, its deletion, a write of b, a revision bump, and a compaction at 3."""
    words, _, compacted = text.partition("/")
    records = []
    for word in words.split():
        name = int(word[0]).to_bytes(8) + b"_" + bytes(8)
        key, value = encode_bytes(1, word[1:2].encode()), encode_bytes(5, word[3:].encode())
        if word.isdigit():
            records.append((name, b""))
        else:
            records.append((name, key + value) if "=" in word else (name + b"t", key))
    meta = [(b"scheduledCompactRev", int(compacted or 0).to_bytes(8))]
    with path.open("wb") as file:
        write_database(file, {b"key": records, b"meta": meta}, 4096)
    return path


LACKS, HAS = "it lacks the write at revision {}", "it has a write at revision {} that the member lacks"


@pytest.mark.parametrize(
    ("backup", "member", "difference", "is_complete"),
    [
        pytest.param("2a=x 3b=y", "2a=x 3b=y 4a=z", "", True, id="the member has gone on"),
        pytest.param("2a=x 3a=y 4b=z 5b", "3a=y /5", "", True, id="the member has compacted"),
        pytest.param("3a=y 4b=z /4", "2a=x 3a=y 4b=z /4", "", True, id="its compaction is unfinished"),
        pytest.param("2a=x 3 4b=y /3", "2a=x 4b=y /4", "", True, id="only one has the record of a bump"),
        pytest.param("2a=x 3b=y", "3b=y 4a=z /4", "", False, id="a key was written since, and compacted"),
        pytest.param("2a=! 3b=y", "2a=x 4b=z /4", "the write at revision 2 has another key or value", False),
        pytest.param("3b=y", "2a=x 4b=z /4", LACKS.format(2), False, id="a key is missing"),
        pytest.param("3b=y /3", "2a=x 3b=y /3", LACKS.format(2), True, id="a key is missing below the compaction"),
        pytest.param("2a=x 4b=y /4", "3a=y 4b=y /4", LACKS.format(3), True, id="an update is missing"),
        pytest.param("2a=x 4b=y", "2a=x 3a 4b=y", LACKS.format(3), True, id="a deletion is missing"),
        pytest.param("2a=x 4b=y", "4b=y /4", HAS.format(2), True, id="a compacted deletion is missing"),
        pytest.param("2a=x 3b=y 4a=z", "3b=y 4a=z /3", HAS.format(2), True, id="a later write explains nothing"),
    ],
)
def test_only_a_compaction_explains_a_difference(
    backup: str, member: str, difference: str, is_complete: bool, tmp_path: Path
) -> None:
    found = compare(database(tmp_path / "backup", backup), database(tmp_path / "member", member))
    assert (found.difference, found.is_complete, found.compared_keys) == (difference, is_complete, True)


@pytest.mark.parametrize(
    ("backup", "member"),
    [
        pytest.param("2a=!", "3a=y /3", id="nothing in common"),
        pytest.param("2a=! 3 /3", "3 4a=y /4", id="both have the record of a bump"),
        pytest.param("2a=! 3 /3", "4a=y /4", id="one has the record of a bump"),
        pytest.param("2a=! 3b", "3b 4a=y /4", id="both have a deletion"),
    ],
)
def test_no_key_is_compared_if_all_have_changed_before_a_compaction(backup: str, member: str, tmp_path: Path) -> None:
    assert not compare(database(tmp_path / "backup", backup), database(tmp_path / "member", member)).compared_keys


def change_keys(url: ClientUrl, draw: random.Random) -> None:
    client = files.client_of(url)
    for _ in range(25):
        key = f"{draw.choice('ab')}{draw.randrange(6)}"
        client.put(key, draw.randbytes(draw.choice((0, 10, 5000))))
        if draw.random() < 0.3:
            client.delete_prefix(key[: draw.choice((1, 2, 2))])
    client.close()


def saved(etcd: EtcdClient, url: ClientUrl, path: Path) -> Path:
    path.write_bytes(b"".join(etcd.snapshot(url)))
    return path


def check_history(url: ClientUrl, folder: Path) -> Path:
    """Write, delete and compact, with a snapshot after each step. Return the last one."""
    etcd, draw, snapshots = EtcdClient(), random.Random(1), list[Path]()
    for back in (None, 10, 0, 1, 0):
        change_keys(url, draw)
        revision = etcd.status(url).revision
        if back is not None:
            etcd.compact(url, revision - back)
        snapshots.append(saved(etcd, url, folder / f"{revision}.db"))
        for at in {revision, revision - (back or 0) // 2}:
            wanted = fingerprint_at(etcd, url, at)
            assert fingerprint_of(snapshots[-1], at, wanted.compact_revision) == wanted
    etcd.close()
    assert {compare(*pair).difference for pair in combinations(snapshots, 2)} == {""}
    return snapshots[-1]


@pytest.mark.etcd
@pytest.mark.every_line
@pytest.mark.tier("push")
def test_the_files_of_a_real_history_agree_with_etcd_and_each_other(version: EtcdVersion, tmp_path: Path) -> None:
    """Also after a recovery, whose bump of the revision leaves a record without a key."""
    with running(version.etcd, tmp_path, 1) as cluster:
        last = check_history(cluster.servers[0].client_url, tmp_path)
    with files.serving(version, files.restore_as_one_of_three(version, last, tmp_path / "data", 1000)) as url:
        assert bolt.read(check_history(url, tmp_path)).revision > 1000
