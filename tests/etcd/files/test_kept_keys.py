"""A database with kept keys: real etcd restores it, and has those keys with their own revisions and leases."""

import subprocess
from base64 import b64decode
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from agent.cli.recover.keeping.databases import Databases
from agent.cli.recover.plan.locks import KeptKeys
from agent.etcd.files import bolt
from agent.etcd.files.btree import Tree
from agent.etcd.files.btree_writer import write_database
from agent.host.etcd_restore import NewMember, restore, restore_tool
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Manifest
from agent.model.etcd.cluster import STOP_ALARM
from agent.model.faults import Refused
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.moto_server import REGION, Gateway
from tests.kit.etcd.cluster import running
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.keys_rig import KeysRig
from tests.kit.task_rig import GENERATION

SYSTEM = b"7589012345678901234"


class Rig(ArchiveRig):
    @property
    def keys(self) -> KeysRig:
        unused: Any = None
        return KeysRig(self.server, unused, unused)

    @property
    def databases(self) -> Databases:
        return Databases(self.archive, self.etcd.snapshot)

    def merged(self, source: Manifest, keep: KeptKeys) -> Manifest:
        files = self.databases
        with files.of_snapshot(source) as then, files.of_bucket(GENERATION, self.ship()) as now:
            merged = files.store_merged(then, now, keep, source, has_every_lock=True)
            assert (files.has_all(now, merged.held), files.has_all(then, merged.held)) == (True, False)
            return merged.manifest

    def restore(self, manifest: Manifest, bump: int = 1000) -> None:
        """Replace the server's data, after bbolt's own check of the file."""
        server, tool = self.server, restore_tool(self.server.binary)
        server.kill()
        server.data.rename(server.data.with_name(f"before-{manifest.name.revision}"))
        with self.databases.of_snapshot(manifest) as file:
            subprocess.run([tool, "snapshot", "status", file], check=True, capture_output=True)
            member = NewMember(server.name, server.peer_url, "t", [(server.name, server.peer_url)])
            restore(tool, file, server.data, member, bump)
        self.keys.restart()

    def ttl(self, lease: int) -> int:
        return int(self.keys.call("lease/timetolive", ID=lease).get("grantedTTL", 0))


@pytest.fixture
def rig(version: EtcdVersion, tmp_path: Path, gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> Iterator[Rig]:
    monkeypatch.setenv("AWS_REGION", REGION)
    gateway.clear()
    with running(version.etcd, tmp_path, 1) as cluster:
        yield Rig(cluster.servers[0], tmp_path / "root")


@pytest.mark.etcd
@pytest.mark.every_line
@pytest.mark.parametrize("bump", [1000, pytest.param(0, marks=pytest.mark.tier("night"))])
def test_locks_stay_exactly_as_they_are_and_all_else_goes_back(rig: Rig, bump: int) -> None:
    keys = rig.keys
    former, holder, waiter, events, idle = (keys.grant(3000 + each) for each in range(5))
    keys.put({b"/data/%04d" % each: b"then" * each for each in range(1500)} | {b"/large": b"x" * 900_000})
    keys.put({b"/service/db/initialize": SYSTEM, b"/service/db/sync": b"a", b"/service/db/failover": b"b"})
    keys.put({b"/service/db/leader": b"a", b"/lock/former": b"", b"/made-permanent": b"v"}, former)
    keys.put({b"/lock/holder": b""}, holder)
    keys.put({b"/registry/events/e": b"then"}, events)
    keys.put({b"/registry/leases/kube-system/scheduler": b"a", b"/registry/pods/p": b"then"})
    then, source = keys.stored(), rig.begin()

    keys.put({b"/made-permanent": b"v"})
    for each in (former, events):
        keys.call("lease/revoke", ID=each)
    for each in (b"/data/", b"/service/db/failover"):
        keys.delete(each)
    late = keys.grant(4000)
    keys.put({b"/lock/z-waiter": b""}, waiter)
    keys.put({b"/lock/a-late": b"", b"/service/db/leader": b"b"}, late)
    keys.put({b"/service/db/sync": b"b", b"/registry/leases/kube-system/scheduler": b"b", b"/registry/pods/p": b"now"})
    keys.compact(revision := keys.put({b"/lock/z-waiter": b"proclaimed"}, waiter))
    now = keys.stored()
    rig.etcd.raise_alarm(rig.server.client_url, STOP_ALARM)

    merged = rig.merged(source, KeptKeys(locks=True))
    assert (merged.name.generation, merged.name.revision) == (IMPORTED_GENERATION, revision + 1)
    assert rig.left_in_scratch == []
    rig.restore(merged, bump)
    kept = (b"/service/db/", b"/lock/", b"/made-permanent", b"/registry/leases/")
    expected = {key: each for key, each in then.items() if not key.startswith(kept)}
    expected |= {key: each for key, each in now.items() if key.startswith(kept)}
    assert keys.stored() == expected
    assert list(map(rig.ttl, (former, holder, waiter, events, idle, late))) == [0, 3001, 3002, 3003, 3004, 4000]

    assert keys.put({b"/service/db/leader": b"b"}, late) == revision + 2 + bump
    leader = keys.stored()[b"/service/db/leader"]
    assert (leader["create_revision"], leader["version"]) == (now[b"/service/db/leader"]["create_revision"], "2")
    keys.call("lease/revoke", ID=late)
    keys.delete(b"/data/")
    keys.compact(keys.put({b"last": b""}))  # bbolt now merges and frees pages all over the tree
    keys.restart()
    assert sorted(key for key in keys.stored() if key.startswith(b"/lock/")) == [b"/lock/holder", b"/lock/z-waiter"]
    assert b"/service/db/leader" not in keys.stored()


@pytest.mark.etcd
def test_a_prefix_is_kept_in_a_source_that_has_used_the_same_revisions(rig: Rig) -> None:
    keys, empty = rig.keys, rig.take()
    keys.put({b"/other/1": b"then", b"/kept/gone": b"then"})
    other, source = keys.stored()[b"/other/1"], rig.take()
    rig.restore(empty, bump=0)
    keys.put({b"/kept/1": b"now", b"/other/2": b"now"})
    kept, files = keys.stored()[b"/kept/1"], rig.databases
    assert kept["mod_revision"] == other["mod_revision"]
    with files.of_snapshot(source) as then, files.of_member(rig.server.client_url, 0) as now:
        merged = files.store_merged(then, now, KeptKeys(prefixes=(b"/kept/",)), source, has_every_lock=False).manifest
    rig.restore(merged)
    assert keys.stored() == {b"/other/1": other, b"/kept/1": kept}


@pytest.mark.etcd
@pytest.mark.every_line
@pytest.mark.parametrize("is_empty", [False, True])
def test_the_present_accounts_are_merged_into_older_data_or_into_none(rig: Rig, is_empty: bool) -> None:
    rig.keys.call("auth/user/add", name="leaked", password="old")
    source, files = rig.take(), rig.databases
    rig.keys.call("auth/user/delete", name="leaked")
    rig.keys.call("auth/user/add", name="app", password="new")
    with files.of_snapshot(source) as then, files.of_member(rig.server.client_url, 0) as now:
        assert files.accounts(then).revision < files.accounts(now).revision
        with files.of_nothing() if is_empty else nullcontext(then) as older:
            merged = files.store_merged(older, now, KeptKeys(), source, accounts=True, has_every_lock=False)
    rig.restore(merged.manifest)
    assert rig.keys.call("auth/user/list")["users"] == ["app"]


@pytest.mark.etcd
@pytest.mark.parametrize("part", ["locks", "a prefix", "accounts"])
def test_keeping_one_part_brings_nothing_of_another_along(rig: Rig, part: str) -> None:
    keys, files = rig.keys, rig.databases
    lock = keys.grant(3000)
    keys.put({b"/lock": b"then"}, lock)
    keys.put({b"/kept/a": b"then"})
    keys.call("auth/user/add", name="then", password="x")
    source = rig.take()

    keys.call("lease/revoke", ID=lock)
    keys.call("lease/grant", ID=lock, TTL=9000)  # a client may choose the ID
    idle, of_the_prefix = keys.grant(4000), keys.grant(5000)
    keys.put({b"/lock": b"now"}, lock)
    keys.put({b"/kept/a": b"now"})
    keys.put({b"/kept/leased": b"now"}, of_the_prefix)
    keys.call("auth/user/add", name="now", password="x")

    keep = KeptKeys(part == "locks", (b"/kept/",) if part == "a prefix" else ())
    with files.of_snapshot(source) as then, files.of_member(rig.server.client_url, 0) as now:
        # No lease is dropped afterwards, as in a database that is too large to be searched.
        merged = files.store_merged(then, now, keep, source, accounts=part == "accounts", has_every_lock=True)
    rig.restore(merged.manifest)

    values = {key: b64decode(each["value"]) for key, each in keys.stored().items()}
    assert values.pop(b"/lock") == (b"now" if part == "locks" else b"then")
    assert values.pop(b"/kept/a") == (b"now" if part == "a prefix" else b"then")
    assert values == ({} if part == "accounts" else {b"/kept/leased": b"now"})
    ttls = {"locks": [9000, 4000, 5000], "a prefix": [3000, 0, 5000], "accounts": [3000, 0, 0]}
    assert [rig.ttl(each) for each in (lock, idle, of_the_prefix)] == ttls[part]
    assert keys.call("auth/user/list")["users"] == (["now", "then"] if part == "accounts" else ["then"])


@pytest.mark.etcd
def test_kept_keys_must_not_fill_the_quota(rig: Rig) -> None:
    source = rig.begin()
    rig.keys.put({b"/kept/large": b"x" * 1_000_000})
    rig.archive = replace(rig.archive, policy=replace(rig.archive.policy, quota_bytes=500_000))
    with pytest.raises(Refused, match="quota_backend_bytes"):
        rig.merged(source, KeptKeys(prefixes=(b"/kept/",)))
    assert len(rig.store.listed()) == 1
    files, keep = rig.databases, KeptKeys(prefixes=(b"/kept/",))
    with files.of_name(source.name) as then, files.of_member(rig.server.client_url, 0) as now:
        compared = files.compare(then, now, keep)
        files.check_merge(then, now, compared, KeptKeys(locks=True))
        with pytest.raises(Refused, match="quota_backend_bytes"):
            files.check_merge(then, now, compared, keep)


@pytest.mark.etcd
def test_the_present_is_never_taken_from_before_a_lost_chunk(rig: Rig) -> None:
    rig.begin()
    with rig.databases.of_bucket(GENERATION, rig.end) as idle:
        assert bolt.read(idle).revision == 1
    rig.keys.put({b"a": b""})
    lost = rig.ship().number
    rig.keys.put({b"b": b""})
    last = rig.ship()
    rig.chunks.delete(GENERATION, range(lost, lost + 1))
    with pytest.raises(Refused, match="cannot be replayed to its end"), rig.databases.of_bucket(GENERATION, last):
        pass
    ends = []
    with rig.databases.of_bucket(GENERATION, last, on_early_end=lambda *end: ends.append(end)):
        ((why, at),) = ends
    assert "cannot be replayed to its end" in why
    assert at <= last.at


def test_every_size_of_a_tree_is_read_back_and_has_no_only_child(tmp_path: Path) -> None:
    """With these sizes a page has two elements, so the counts cover every shape of up to six levels."""
    for count in range(70):
        pairs = [(b"%0200d" % each, b"v" * (each % 7 * 100)) for each in range(count)]
        with (tmp_path / "db").open("w+b", buffering=0) as file:
            write_database(file, {b"b": iter(pairs), b"a": ()}, 512)
            tree = Tree(file.fileno())
            buckets = tree.buckets()
            assert {name: list(tree.pairs(each)) for name, each in buckets.items()} == {b"a": [], b"b": pairs}
            assert all(len(each.children()) > 1 for each in tree.pages(buckets[b"b"]) if each.is_branch)
        assert bolt.used_bytes(tmp_path / "db") + 512 == (tmp_path / "db").stat().st_size
