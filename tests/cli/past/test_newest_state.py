"""No command gives an older state than the newest, or than that of a time, with exit code 0. On real etcd."""

import json
import re
import time
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from agent.bucket.chunk_store import chunk_key
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.bucket_contents import Folder
from tests.kit.aws.moto_server import s3_error
from tests.kit.etcd.files import a_tool_that

pytestmark = pytest.mark.etcd

NO_ETCD = "--set=etcd.binary=/nonexistent/etcd"


@pytest.fixture
def archive(keys, tmp_path):
    """A snapshot has /changed and /deleted. Only the log archive has the three later writes."""
    with keys.config.open("a") as config:
        config.write(f'[etcd]\nbinary = "{keys.server.binary}"\ndata_root = "{tmp_path}/absent"\n')
    archive = ArchiveRig(keys.server, tmp_path / "root", keys.config.read_text().split('"')[1])
    keys.put({b"/changed": b"old", b"/deleted": b"last"})
    archive.begin()
    keys.put({b"/changed": b"new"})
    keys.put({b"/added": b"new"})
    keys.delete(b"/deleted")
    archive.ship()
    return archive


def values(ran):
    assert ran.code == 0, ran.err
    return {row["key"]: row["value"] for row in ran.rows}


def test_get_and_export_read_the_writes_that_only_the_archive_has(keys, archive):
    exported = keys.run("snapshot", "export")
    assert values(exported) == {"/added": "new", "/changed": "new"}
    assert "warning" not in exported.err
    assert keys.run("snapshot", "get", "/changed", "--raw").out == "new"
    assert keys.run("snapshot", "get", "/changed", "--raw", "--from", "latest").out == "old"

    deleted = keys.run("snapshot", "get", "/deleted")
    assert (deleted.code, deleted.out) == (1, "")
    (advised,) = re.findall(r"--from (\S+) has its last value", deleted.err)
    assert keys.run("snapshot", "get", "/deleted", "--raw", "--from", advised).out == "last"


def test_without_etcd_they_print_nothing_and_name_the_snapshot(keys, archive):
    for words in (("export",), ("get", "/changed", "--raw"), ("get", "/added", "--json")):
        ran = keys.run("snapshot", *words, NO_ETCD)
        assert (ran.code, ran.out) == (1, "")
        assert re.search("not replayed: .*etcd.*--from latest", ran.err)

    assert values(keys.run("snapshot", "export", "--from", "latest", NO_ETCD)) == {
        "/changed": "old",
        "/deleted": "last",
    }
    assert keys.run("snapshot", "export", "--from", "now", NO_ETCD).code == 1


def test_a_snapshot_after_the_deletion_names_the_last_value_without_etcd(keys, archive):
    name = archive.take().name
    ran = keys.run("snapshot", "get", "/deleted", NO_ETCD)
    assert "the bucket has no later writes than its newest snapshot" in ran.err
    assert f"--from {name}@{name.revision - 1} has its last value" in ran.err


@pytest.mark.parametrize(
    ("etcd", "why"),
    [
        ('echo "etcd Version: 3.4.30"', "3.4.30 is installed"),
        ('[ "$1" = --version ] && exec {real} --version; echo "no memory" >&2; exit 2', "no memory"),
    ],
    ids=["too old", "crashes"],
)
def test_an_etcd_that_cannot_replay_gives_no_older_answer(keys, archive, version, tmp_path, etcd, why):
    (folder := tmp_path / "tools").mkdir()
    a_tool_that("etcdutl", f'exec {version.etcdutl} "$@"', folder)
    binary = a_tool_that("etcd", etcd.format(real=version.etcd), folder)
    ran = keys.run("snapshot", "get", "/changed", "--json", f"--set=etcd.binary={binary}")
    assert (ran.code, ran.out) == (1, "")
    assert re.search(f"{why}.*--from latest", ran.err)


def test_a_denied_archive_is_no_proof_that_the_snapshot_is_the_newest(keys, archive, gateway):
    gateway.spoil(r"log(/|%2F)", 403, s3_error("AccessDenied"), times=9)
    ran = keys.run("snapshot", "get", "/changed", "--raw")
    advised = keys.run("snapshot", "get", "/changed", "--raw", "--from", "latest")
    gateway.clear()
    assert (ran.code, ran.out) == (1, "")
    assert re.search("AccessDenied.*--from latest", ran.err)
    assert (advised.code, advised.out) == (0, "old")


# ---- a bucket with later writes that no replay reaches ---------------------------------------------------------------


def folder_of(archive):
    return Folder("etcd", archive.where.cluster)


def damage_the_last_chunk(keys, archive):
    keys.put({b"/changed": b"newest"})
    last = archive.ship()
    folder_of(archive).place(chunk_key(last.generation, last.number))


def damage_the_only_chunk_after_a_snapshot(keys, archive):
    archive.take()
    damage_the_last_chunk(keys, archive)


def lose_a_chunk(keys, archive):
    """Return a time at which the lost chunk's write was the last."""
    keys.put({b"/changed": b"lost"})
    lost = archive.ship()
    then = datetime.now(UTC)
    keys.put({b"/changed": b"newest"})
    archive.ship()
    archive.chunks.delete(lost.generation, [lost.number])
    return then


def store_a_replay_that_ended_early(keys, archive):
    lose_a_chunk(keys, archive)
    time.sleep(1)  # a snapshot's name has whole seconds, and this one must be later than every chunk
    assert archive.replay(archive.end).replayed.stopped


def mark_a_later_snapshot_as_bad(keys, archive):
    keys.put({b"/changed": b"newest"})
    archive.bucket.mark_bad(archive.take().name, "a wrong checksum")


def copy_a_later_generations_chunk_before_its_record(keys, archive):
    (chunk,) = archive.chunks.chunks(1, [archive.end.number])
    assert archive.chunks.put(replace(chunk, header=replace(chunk.header, generation=2)))


@pytest.mark.parametrize(
    "spoil",
    [
        damage_the_last_chunk,
        damage_the_only_chunk_after_a_snapshot,
        lose_a_chunk,
        store_a_replay_that_ended_early,
        mark_a_later_snapshot_as_bad,
        copy_a_later_generations_chunk_before_its_record,
    ],
)
def test_an_older_state_than_the_newest_is_given_only_by_name(keys, archive, tmp_path, spoil):
    spoil(keys, archive)
    for source in ((), ("--from", "now")):
        ran = keys.run("snapshot", "export", *source)
        assert (ran.code, ran.out) == (1, ""), source

    file = tmp_path / "saved.db"
    saved = keys.run("snapshot", "save", str(file), "--json")
    assert (saved.code, file.exists()) == (1, True)
    assert json.loads(saved.out)["lacks"]["why"]

    advised = re.findall(r"--from (\w+)", saved.err)
    assert "latest" in advised
    for source in advised:
        assert values(keys.run("snapshot", "export", "--from", source))["/changed"] != "newest"


def test_a_time_in_a_gap_of_the_archive_is_not_taken_for_the_state_before_it(keys, archive, tmp_path):
    before_the_gap = archive.end
    then = lose_a_chunk(keys, archive).isoformat()
    keys.delete(b"/")
    give_back = ("give-back", "--endpoint", keys.server.client_url, "--yes", "--prefix=/")

    for words in (
        ("snapshot", "get", "/changed", "--from"),
        ("snapshot", "diff", "latest"),
        ("snapshot", "take", "--at"),
        (*give_back, "--at"),
    ):
        ran = keys.run(*words, then)
        assert (ran.code, ran.out) == (1, ""), words
        (advised,) = re.findall(r"name (\d+) in place", ran.err)
    assert keys.values() == {}
    assert len(archive.store.listed()) == 1

    file = tmp_path / "saved.db"
    assert (keys.run("snapshot", "save", str(file), "--at", then).code, file.exists()) == (1, True)

    for exact in (advised, before_the_gap.at.isoformat()):
        assert values(keys.run("snapshot", "export", "--from", exact))["/changed"] == "new"
