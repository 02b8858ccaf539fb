"""`snapshot get` and `export` without `--from`, on real etcd. The tests of `snapshot save` have the other lacks."""

import json
import re

import pytest

from tests.kit.archive_rig import ArchiveRig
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


def test_without_etcd_they_read_the_snapshot_and_warn_of_what_it_lacks(keys, archive):
    exported = keys.run("snapshot", "export", NO_ETCD)
    raw = keys.run("snapshot", "get", "/changed", "--raw", NO_ETCD)
    absent = keys.run("snapshot", "get", "/added", "--json", NO_ETCD)

    assert values(exported) == {"/changed": "old", "/deleted": "last"}
    assert (raw.code, raw.out) == (0, "old")
    assert (absent.code, absent.out) == (1, "")
    for ran in (exported, raw, absent):
        assert re.search(r"^warning: snapshots/.* LACKS the last .* not replayed: .*etcd", ran.err, re.MULTILINE)

    assert keys.run("snapshot", "export", "--from", "now", NO_ETCD).code == 1, "a named point gets no stand-in"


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
def test_an_etcd_that_cannot_replay_costs_no_answer(keys, archive, version, tmp_path, etcd, why):
    (folder := tmp_path / "tools").mkdir()
    a_tool_that("etcdutl", f'exec {version.etcdutl} "$@"', folder)
    binary = a_tool_that("etcd", etcd.format(real=version.etcd), folder)
    ran = keys.run("snapshot", "get", "/changed", "--json", f"--set=etcd.binary={binary}")
    assert (ran.code, json.loads(ran.out)["value"]) == (0, "old")
    assert re.search(f"LACKS the last .*{why}", ran.err)


def test_a_denied_archive_is_no_proof_that_the_snapshot_is_the_newest(keys, archive, gateway):
    gateway.spoil(r"log(/|%2F)", 403, s3_error("AccessDenied"), times=9)
    ran = keys.run("snapshot", "get", "/changed", "--raw")
    gateway.clear()
    assert (ran.code, ran.out) == (0, "old")
    assert re.search("MAY LACK later writes, and how many is unknown: .*AccessDenied", ran.err)
