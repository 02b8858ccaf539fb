"""`space`, `snapshot get`, `export` and `diff` on the snapshots of a real etcd, compared with what that etcd says."""

import base64
import json
import os
import random
import re
import shutil
import subprocess
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.files import bolt, btree
from agent.host.etcd_restore import NewMember, restore, restore_tool
from tests.kit.etcd.cluster import raise_alarm
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.keys_rig import ODD, KeysRig, encoded

pytestmark = pytest.mark.etcd

PAGE = os.sysconf("SC_PAGE_SIZE")


def space(keys: KeysRig, *words: str) -> Any:
    ran = keys.run("space", "--json", *words)
    assert ran.code == 0, ran.err
    return json.loads(ran.out)


def numbered(prefix: str, count: int, size: int) -> dict[bytes, bytes]:
    chance = random.Random(count)
    return {
        f"{prefix}{number:05}".encode(): chance.randbytes(chance.randint(size // 2, size)) for number in range(count)
    }


def with_history(keys: KeysRig) -> int:
    """Write keys of several sizes, compact, and then change and delete some. Return the compacted revision."""
    keys.put(numbered("/app/gone/", 1500, 2000))
    keys.put(numbered("/app/small/", 3000, 100))
    keys.delete(b"/app/gone/")
    keys.compact(compacted := keys.put(numbered("/app/large/", 30, 100_000)))
    for _ in range(3):
        keys.put(numbered("/queue/", 1000, 1500))
    keys.put({b"/queue/00007": b"", b"top": b"x"}, keys.grant(3600))
    keys.delete(b"/app/small/000")
    return compacted


def test_the_totals_equal_etcds(keys: KeysRig, etcd: EtcdClient) -> None:
    compacted = with_history(keys)
    keys.snapshot()  # commits what etcd has buffered
    keys.restart()  # etcd counts freed pages as in use for some transactions; now only those of its start
    keys.snapshot()
    found, status, values = space(keys), etcd.status(keys.server.client_url), keys.values()
    assert (found["revision"], found["compact_revision"]) == (status.revision, compacted)
    assert found["size_bytes"] == status.db_size_bytes
    assert found["in_use_bytes"] == pytest.approx(status.db_size_in_use_bytes, abs=16 * PAGE)

    def check(node: Any) -> None:
        path = node["path"].encode()
        below = {key: each for key, each in values.items() if (key == path if node["is_key"] else key.startswith(path))}
        assert (node["keys"], node["data_bytes"]) == (len(below), sum(map(len, (*below, *below.values())))), path
        for each in node["children"]:
            check(each)

    check(found["tree"])
    assert found["tree"]["versions"] == len(keys.stored(compacted)) + 3 * 1000 + 2 + 100
    assert [each["path"] for each in found["tree"]["children"]] == ["/queue/", "/app/", "top"]
    assert (found["most_versions"][0]["key"], found["most_versions"][0]["versions"]) == ("/queue/00007", 4)


def test_compaction_and_defragmentation_free_what_was_estimated(keys: KeysRig, etcd: EtcdClient) -> None:
    with_history(keys)
    keys.snapshot()
    found, url = space(keys), keys.server.client_url
    etcd.defragment(url)
    packed = etcd.status(url).db_size_bytes
    assert found["size_bytes"] - found["defragmentation_frees_bytes"] == pytest.approx(packed, rel=0.03)
    keys.compact(keys.put({b"top": b"y"}))
    etcd.defragment(url)
    compacted = etcd.status(url).db_size_bytes
    assert found["size_bytes"] - found["both_free_bytes"] == pytest.approx(compacted, rel=0.03)
    assert found["compaction_frees_bytes"] == pytest.approx(packed - compacted, rel=0.03)


def test_growth_is_measured_against_the_snapshot_of_the_day_before(keys: KeysRig) -> None:
    keys.put(numbered("/gone/", 100, 100))
    first = keys.snapshot()
    keys.delete(b"/gone/")
    keys.compact(keys.put(numbered("/log/", 2000, 1000)))
    second = keys.snapshot()
    found = space(keys, "--set", "etcd.quota_backend_bytes=16MiB")
    assert (found["snapshot"], found["earlier"]["snapshot"]) == (second, first)
    log, gone = found["tree"]["children"]
    assert (log["path"], log["growth_keys"], log["growth_bytes"]) == ("/log/", 2000, log["stored_bytes"])
    assert (gone["path"], gone["keys"], gone["growth_keys"]) == ("/gone/", 0, -100)
    assert found["growth_bytes_per_day"] == found["in_use_bytes"] - found["earlier"]["in_use_bytes"]
    assert "2026-01-08" < found["quota_reached_at"] < "2026-01-11", "about 2 of 16 MiB a day, from 2 January"
    assert space(keys, "--since", "none")["tree"]["growth_bytes"] is None
    assert space(keys, "--prefix", "/log/", "--top", "3")["tree"]["others"]["count"] == 1997
    assert "is not earlier" in keys.run("space", "--snapshot", first, "--since", second).err


def test_an_empty_database_and_one_of_less_than_a_page_are_read(keys: KeysRig) -> None:
    keys.snapshot()
    assert space(keys)["tree"]["keys"] == 0
    assert "(all keys)" in keys.run("space").out
    keys.put({b"a": b"1", b"b": b"2"})
    keys.snapshot()
    assert [(each["key"], each["value"]) for each in keys.run("snapshot", "export").rows] == [("a", "1"), ("b", "2")]


def test_an_export_equals_etcds_answer_for_each_revision(keys: KeysRig) -> None:
    keys.put(ODD)
    before = keys.put({b"/odd/empty": b"", b"/leased": b"x"}, keys.grant(3600))
    now = keys.delete(b"/odd/large")
    keys.snapshot()
    for revision in (before, now):
        exported = keys.run("snapshot", "export", "--from", f"latest@{revision}").rows
        as_etcd = [
            {
                "key": each["key_base64"],
                "value": each["value_base64"],
                "lease": str(int(each["lease"], 16)) if each["lease"] else "",
                **{name: str(each[name]) for name in ("create_revision", "mod_revision", "version")},
            }
            for each in exported
        ]
        assert [{k: v for k, v in each.items() if v} for each in as_etcd] == list(keys.stored(revision).values())


def test_odd_keys_and_values_come_out_as_they_are(keys: KeysRig) -> None:
    empty = keys.snapshot()
    keys.put(ODD)
    keys.snapshot()
    for key, value in ODD.items():
        raw = keys.run("snapshot", "get", "--base64", encoded(key), "--raw")
        assert (raw.code, raw.out.encode(errors="surrogateescape")) == (0, value)
        shown = keys.run("snapshot", "get", "--base64", encoded(key)).out.split("\n")
        assert len(shown) == 8
        if b"\0" not in value:  # which a shell cannot hold
            script = f"printf %s {shown[6].removeprefix('value'.rjust(18))}".encode()
            assert subprocess.run(["bash"], input=script, capture_output=True, check=True).stdout == value
    changes = keys.run("snapshot", "diff", empty, "latest", "--json").rows
    assert {base64.b64decode(c["key_base64"]): base64.b64decode(c["after"]["value_base64"]) for c in changes} == ODD
    listed, tree = keys.run("snapshot", "diff", empty, "latest").out, keys.run("space", "--top", "20").out
    assert len(listed.splitlines()) == len(ODD)
    assert r"$'/odd/\x1b[2J\x1b]0;title\x07'" in tree
    assert all(line.isprintable() and len(line) < 400 for line in (listed + tree).split("\n"))


def test_a_diff_tells_each_change_with_its_revision_while_that_is_known(keys: KeysRig) -> None:
    written = keys.put(dict.fromkeys((b"/p/changed", b"/p/early", b"/p/late", b"/p/same", b"/p/again", b"/q"), b"1"))
    first = keys.snapshot()
    keys.delete(b"/p/early")
    keys.compact(changed := keys.put({b"/p/changed": b"2", b"/p/again": b"1", b"/q": b"2"}))
    added, late = keys.put({b"/p/added": b"1", b"/p/passing": b"1"}), keys.delete(b"/p/late")
    keys.delete(b"/p/passing")
    second = keys.snapshot()
    ran = keys.run("snapshot", "diff", first, second, "--prefix", "/p/")
    assert ran.out.splitlines() == [
        f"added    /p/added  at revision {added}",
        f"changed  /p/changed  at revision {changed}, written before at {written}",
        f"deleted  /p/early  at a revision from {written + 1} to {changed}, written before at {written}",
        f"deleted  /p/late  at revision {late}, written before at {written}",
    ]
    assert ran.err.endswith(": 1 added, 1 changed, 2 deleted, 1 rewritten, 1 unchanged\n")
    rows = keys.run("snapshot", "diff", first, second, "--prefix", "/p/", "--json").rows[2:]
    assert [(each["revision"], each["deleted_within"]) for each in rows] == [(None, [3, changed]), (late, None)]

    ran = keys.run("snapshot", "get", "/p/late")
    assert (ran.code, ran.out) == (1, "")
    assert f"deleted at revision {late}; --from {second}@{late - 1} has its last value" in ran.err
    assert keys.run("snapshot", "get", "/p/late", "--from", f"{second}@{late - 1}", "--raw").out == "1"
    assert f"by revision {changed}, up to which the history is compacted; try --from {first}" in (
        keys.run("snapshot", "get", "/p/early").err
    )
    assert "never written" in keys.run("snapshot", "get", "/p/added", "--from", first).err
    assert "use an older snapshot" in keys.run("snapshot", "export", "--from", f"latest@{written}").err
    assert "use a newer snapshot" in keys.run("snapshot", "export", "--from", "latest@1000").err


def test_a_snapshot_after_a_recovery_is_read(keys: KeysRig, version: EtcdVersion, etcd: EtcdClient) -> None:
    keys.put(pairs := numbered("/k/", 50, 100))
    server, file = keys.server, keys.config.with_name("snapshot.db")
    file.write_bytes(b"".join(etcd.snapshot(server.client_url)))
    server.kill()
    shutil.rmtree(server.data)
    member, peer_url = server.name, server.peer_url
    cluster = ((member, peer_url),)
    tool = restore_tool(str(version.etcd))
    restore(tool, file, server.data, NewMember(member, peer_url, "t", cluster), bump_revision=1000)
    keys.restart()
    for more in ({}, {b"/l": b"later"}):
        revision = keys.put(more) if more else etcd.status(server.client_url).revision
        keys.snapshot()
        found = space(keys)
        assert (found["revision"], found["compact_revision"]) == (revision, 1002)
        assert found["tree"]["keys"] == found["tree"]["versions"] == len(pairs | more)


def test_damage_to_older_keys_does_not_change_the_revision(keys: KeysRig, etcd: EtcdClient) -> None:
    revision, file = keys.put(numbered("/k/", 300, 100)), keys.config.with_name("snapshot.db")
    database = b"".join(etcd.snapshot(keys.server.client_url))
    older = re.compile(rb"\0{7}[\2-\4]_\0{7}[\0-\x62]")  # every name of a record, but the last of each transaction
    file.write_bytes(older.sub(b"\xff" * 17, database))
    assert bolt.read(file).revision == revision == 4


def test_a_damaged_database_is_refused_and_never_counted_in_part(keys: KeysRig, etcd: EtcdClient) -> None:
    keys.put(numbered("/k/", 300, 1000))
    database = bytearray(b"".join(etcd.snapshot(keys.server.client_url))[:-32])
    for page in range(0, len(database), PAGE):
        if b"/k/00150" in database[page : page + PAGE]:
            database[page : page + btree.PAGE.size] = bytes(btree.PAGE.size)
    keys.store(9, [bytes(database), sha256(database).digest()])
    ran = keys.run("space")
    assert (ran.code, ran.out) == (1, "")
    assert "cannot be read: database: page" in ran.err


@pytest.mark.tier("night")
def test_a_damaged_record_is_refused_also_if_both_snapshots_have_it(keys: KeysRig, etcd: EtcdClient) -> None:
    keys.put({b"/a": b"sound", b"/b": b"value"})
    database = b"".join(etcd.snapshot(keys.server.client_url))[:-32].replace(b"\x2a\x05value", b"\x2a\x06value")
    name = keys.store(2, [database, sha256(database).digest()])
    for words in (("export",), ("diff", name, name), ("get", "/b")):
        ran = keys.run("snapshot", *words)
        assert ran.code == 1
        assert "cannot be read: database: its content is invalid" in ran.err


def test_the_alarm_shows_that_the_quota_is_reached(keys: KeysRig, etcd: EtcdClient) -> None:
    keys.put({b"/k": b"v"})
    raise_alarm(keys.server.client_url, etcd.status(keys.server.client_url).member_id, "NOSPACE")
    keys.snapshot()
    assert "quota  reached: see" in keys.run("space").out
    keys.delete(b"/k")
    refused = keys.run("give-back", "--prefix", "/", "--from", "latest", "--endpoint", keys.server.client_url, "--yes")
    assert "nothing was changed: etcd refuses writes" in refused.err


def test_output_that_does_not_fit_is_an_error(keys: KeysRig) -> None:
    keys.put({b"/k": b"v"})
    keys.snapshot()
    with (
        Path("/dev/full").open("w") as full,
        keys.start("snapshot", "export", "--from=latest", stdout=full, stderr=subprocess.PIPE) as run,
    ):
        said = run.communicate()[1]
    assert (run.returncode, said) == (1, "etcd-asg-agent: the output is incomplete: No space left on device\n")


def test_a_missing_folder_for_temporary_files_is_named(keys: KeysRig, monkeypatch: pytest.MonkeyPatch) -> None:
    keys.snapshot()
    monkeypatch.setenv("TMPDIR", str(keys.config.with_name("absent")))
    assert "absent (TMPDIR names another folder): No such file" in keys.run("space").err
