"""`give-back` with the log archive, on real etcd: a namespace, and the warning of a newer state."""

import itertools
import json
import shlex
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

import pytest

from agent.cli.give_back.listing import NEAR_REVISIONS
from agent.cli.give_back.newer_state import Newer
from agent.cli.give_back.newer_warning import MOST_SECONDS, NewerCheck, Selection
from agent.cli.give_back.source import Past
from agent.cli.keys.download import NamedSnapshot
from agent.cli.main import parser_for
from agent.model.bucket.log_archive import AtTime
from agent.model.units import timestamp
from agent.settings import loading
from agent.wiring.clients import Wiring
from tests.cli.give_back.dialogue import asked
from tests.cli.give_back.recoveries import recovered_at
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.moto_server import Gateway, s3_error
from tests.kit.examples.cluster import next_record
from tests.kit.examples.shop import ACTIVE, EVENTS, NAMESPACE, SERVICE, SHOP, TERMINATING, as_json, only
from tests.kit.keys_rig import KeysRig, Ran, encoded

pytestmark = pytest.mark.etcd

SETTINGS = b"/registry/configmaps/shop/settings"
ELSEWHERE = dict.fromkeys((b"/registry/configmaps/shop-2/a", b"/registry/clusterroles/shop"), as_json("elsewhere"))
NO_ETCD = "--set=etcd.binary=/nonexistent/etcd"


@dataclass
class Rig:
    keys: KeysRig
    archive: ArchiveRig

    def run(self, *words: str) -> Ran:
        return self.keys.run("give-back", "--endpoint", self.keys.server.client_url, "--yes", *words)

    def checked(self, *words: str, elapsed: Callable[[], float] = lambda: 0) -> Ran:
        """Run a dry run whose check for newer values has this clock. By default, its time never ends."""
        common = ["--endpoint", self.keys.server.client_url, "--yes", "--dry-run", "--config", str(self.keys.config)]
        args = parser_for(["give-back"]).parse_args(["give-back", *common, *words])
        args.elapsed = elapsed
        code = args.command(args)
        out, err = self.keys.capture.readouterr()
        return Ran(code, out.decode(), err.decode())

    def shop(self, *words: str) -> Ran:
        return self.run("--namespace", "shop", *words)

    def delete_shop(self) -> int:
        """Delete as Kubernetes does, and return the revision at which that began."""
        began = self.keys.put({NAMESPACE: TERMINATING})
        for key in self.keys.values():
            if b"/shop/" in key:
                self.keys.call("kv/deleterange", key=encoded(key))
        self.keys.put({NAMESPACE: TERMINATING})
        self.keys.delete(NAMESPACE)
        return began

    def recovered_to(self, revision: int) -> None:
        """Write the record of `recover --at`."""
        settings = loading.load(self.keys.config)
        record = replace(recovered_at(2, 1, revision).record, cluster=settings.cluster.name)
        assert Wiring(settings).bucket.create_generation(record)

    def time_passes(self, *, snapshot: bool = False, ship: bool = True) -> None:
        self.keys.put({b"compact_rev_key": b""})
        self.keys.compact(self.keys.delete(b"compact_rev_key"))
        if snapshot:
            self.archive.take()
        if ship:
            self.archive.ship()


@pytest.fixture
def rig(keys: KeysRig, tmp_path: Path) -> Rig:
    with keys.config.open("a") as config:
        config.write(f'[etcd]\nbinary = "{keys.server.binary}"\ndata_root = "{tmp_path}/absent"\n')
    return Rig(keys, ArchiveRig(keys.server, tmp_path / "root", loading.load(keys.config).cluster.name))


@pytest.mark.parametrize("snapshots", [0, pytest.param(3, marks=pytest.mark.tier("night"))])
def test_a_namespace_that_no_snapshot_has_returns_and_nothing_else(rig: Rig, snapshots: int) -> None:
    rig.archive.begin()
    rig.keys.put(SHOP | ELSEWHERE | {SETTINGS: as_json("earlier")})
    rig.keys.put(EVENTS, rig.keys.grant(3600))
    rig.time_passes()
    rig.keys.put({SETTINGS: SHOP[SETTINGS]})
    began = rig.delete_shop()
    rig.keys.delete(b"/registry/")
    rig.time_passes()
    for _ in range(snapshots):
        rig.time_passes(snapshot=True)

    assert "a replay needs etcd on this machine" in rig.shop(NO_ETCD).err
    ran = rig.shop("--rate=3")
    assert (ran.code, rig.keys.values()) == (0, SHOP), ran.err
    assert f"The deletion of namespace shop began with revision {began}, at 2026-" in ran.out
    for said in ("because of a lease: 1 key", "PersistentVolume disk-1 of claim data is gone", "carts.example.com"):
        assert said in ran.out
    assert "Kubernetes owns" not in ran.out
    at = {key: int(each["mod_revision"]) for key, each in rig.keys.stored().items()}
    assert at[NAMESPACE] == at[only("serviceaccounts")] < at[SETTINGS] < at[only("deployments")]
    assert at[only("deployments")] == at[only("replicasets")] <= at[only("secrets")] <= at[only("pods")]


@pytest.mark.tier("night")
def test_a_deletion_that_compactions_divide_is_found_and_a_second_run_does_the_rest(rig: Rig) -> None:
    rig.keys.put(SHOP)
    rig.archive.begin()
    began = rig.keys.put({NAMESPACE: TERMINATING})
    rig.time_passes()
    assert "is still Terminating" in rig.shop().err
    rig.delete_shop()
    rig.time_passes(snapshot=True)
    rig.keys.put({NAMESPACE: ACTIVE, SETTINGS: SHOP[SETTINGS]})  # as by an interrupted run
    rig.time_passes(snapshot=True)

    assert f"began with revision {began}," in rig.shop().out
    assert rig.keys.values() == SHOP
    assert rig.shop().out.endswith("Nothing to write.\n")


@pytest.mark.tier("night")
def test_the_last_of_two_deletions_counts_unless_an_earlier_state_is_named(rig: Rig) -> None:
    rig.archive.begin()
    rig.keys.put(SHOP)
    rig.delete_shop()
    rig.keys.put({NAMESPACE: as_json("second", "tenant")})
    rig.time_passes()
    rig.delete_shop()
    rig.archive.ship()
    ran = rig.shop("--dry-run")
    assert "To write: 1 key," in ran.out
    assert "with UID tenant, the owner of /registry/namespaces/shop" in ran.out
    assert (rig.keys.run(*suggested(ran)).code, rig.keys.values()) == (0, SHOP)


def test_without_the_archive_snapshots_serve_and_need_no_etcd(rig: Rig) -> None:
    rig.keys.put(SHOP | {SETTINGS: as_json("earlier")})
    rig.keys.snapshot()
    assert "exists, and the search found no earlier one" in rig.shop().err
    mistyped = rig.run("--namespace=sho").err
    assert "Ctrl-C is safe" in mistyped.splitlines()[0]
    assert "check the name" in mistyped
    rig.keys.put(SHOP)
    began = rig.delete_shop()
    assert "warning: this is the last known state" in rig.shop("--dry-run").out
    rig.keys.snapshot()
    assert f"began with revision {began}," in rig.shop("--dry-run", "--from=latest").out
    rig.time_passes(ship=False)
    rig.keys.snapshot()
    assert f"began with revision {began}," in rig.shop(NO_ETCD).out
    assert rig.keys.values() == SHOP


@pytest.mark.tier("night")
def test_if_the_archive_ends_before_the_deletion_its_end_serves_with_a_warning(rig: Rig) -> None:
    rig.archive.begin()
    rig.keys.put({NAMESPACE: ACTIVE})
    rig.time_passes()
    rig.keys.put({key: value for key, value in SHOP.items() if key != NAMESPACE})
    rig.archive.ship()
    rig.delete_shop()
    rig.time_passes(snapshot=True, ship=False)
    assert "warning: this is the last known state" in rig.shop().out
    assert rig.keys.values() == SHOP


def test_what_was_created_since_stays_and_keeps_its_addresses(rig: Rig) -> None:
    rig.keys.put(SHOP)
    rig.delete_shop()
    rig.keys.snapshot()
    others = {b"/registry/services/specs/a/%03d" % number: as_json("other") for number in range(300)}
    since = others | {
        NAMESPACE: as_json("second"),
        only("deployments"): as_json("another"),
        b"/registry/services/specs/other/web": as_json("other", ports=[{"nodePort": 30080}]),
    }
    rig.keys.put(since)
    ran = rig.shop()
    assert "was created again, with another UID" in ran.out
    assert "its node port 30080 now belongs to /registry/services/specs/other/web" in ran.out
    left_out = {SERVICE, *map(only, ("services/endpoints", "endpointslices", "replicasets", "pods"))}
    assert rig.keys.values() == {key: value for key, value in SHOP.items() if key not in left_out} | since

    assert rig.shop("--overwrite").code == 0
    now = rig.keys.values()
    assert (now[NAMESPACE], now[only("pods")], SERVICE in now) == (since[NAMESPACE], SHOP[only("pods")], False)


def test_an_encrypted_namespace_below_another_prefix_needs_a_named_state(rig: Rig) -> None:
    pairs = {b"/k8s/a" + key.removeprefix(b"/registry"): SHOP[only("secrets")] for key in SHOP}
    revision = rig.keys.put(pairs)
    rig.keys.delete(b"/k8s/")
    rig.keys.snapshot()
    assert "--etcd-prefix as --prefix" in rig.shop().err
    assert f"It was last written at revision {revision}." in rig.shop("--prefix=k8s/a").err
    assert (rig.shop("--prefix=/k8s/a/", f"--from=latest@{revision}").code, rig.keys.values()) == (0, pairs)


@pytest.mark.parametrize(
    ("key", "value", "said"),
    [
        (NAMESPACE, TERMINATING, "still Terminating"),
        (b"/registry/services/specs/a/b", as_json("b", clusterIP="10.96.0.50"), "another Service has just got"),
    ],
    ids=["deleted again", "address taken"],
)
def test_the_cluster_is_checked_again_after_the_question(keys: KeysRig, key: bytes, value: bytes, said: str) -> None:
    keys.put(SHOP)
    keys.snapshot()
    keys.delete(b"/registry/")
    with asked(keys, "--namespace=shop", prefix="/registry") as answer:
        keys.put({key: value})
        ran = answer("yes")
    assert (ran.code, said in ran.err, keys.values()) == (1, True, {key: value})


def suggested(ran: Ran) -> list[str]:
    (line,) = (each for each in ran.out.splitlines() if each.startswith("  etcd-asg-agent give-back "))
    return [*shlex.split(line)[1:], "--yes"]


def test_an_old_source_is_named_as_such_with_the_command_for_the_newer_state(rig: Rig) -> None:
    rig.keys.put({b"/a/1": b"old", b"/b c/1": b"old", b"/other": b"old"})
    rig.archive.begin()
    newer = {b"/a/1": b"new", b"/a/2": b"new", b"/b c/1": b"old"}
    rig.keys.put(newer)
    rig.keys.delete(b"/")
    update = {"request_put": {"key": encoded(b"/a/1"), "value": encoded(b"failed")}}
    for key in (b"/a/1", b"/other"):
        rig.keys.call("kv/txn", compare=[{"key": encoded(key), "target": "MOD", "mod_revision": 2}], success=[update])
    rig.time_passes()

    words = ("--prefix=/a/", "--prefix=/b c/", "--prefix=/a/1", "--from=latest")
    assert "the log archive has later writes to these keys" in rig.checked(*words, NO_ETCD).out
    ran = rig.checked(*words)
    assert "which has 1 newer value and 1 more key:\n  /a/1\n  /a/2\n" in ran.out
    assert "that command also needs --overwrite" in ran.out
    assert "not checked" not in ran.out
    again = rig.keys.run(*suggested(ran))
    assert (again.code, "older than" in again.out, rig.keys.values()) == (0, False, newer), again.err


def test_latest_misses_no_leased_key_in_silence(rig: Rig) -> None:
    rig.keys.put({b"/a/1": b"old"})
    rig.archive.begin()
    rig.keys.put({b"/a/2": b"leased", b"/b/1": b"leased"}, rig.keys.grant(3600))
    rig.archive.ship()
    rig.keys.delete(b"/")

    for prefix, code in (("/a/", 0), ("/b/", 1)):
        ran = rig.run(f"--prefix={prefix}", "--from=latest", "--json")
        assert (ran.code, "`--from now`" in ran.err, "`--from now`" in str(json.loads(ran.out)["notes"])) == (
            code,
            True,
            True,
        )
    assert "0 newer values and 1 more key:\n  /a/2" in rig.checked("--prefix=/a/", "--from=latest", "--leases=keep").out
    assert "`latest` is" not in rig.run("--prefix=/a/", "--from=now", "--leases=keep").out
    assert rig.keys.values() == {b"/a/1": b"old", b"/a/2": b"leased"}


def test_a_newer_state_in_the_snapshots_own_history_is_named_too(rig: Rig) -> None:
    first = rig.keys.put(SHOP | {SETTINGS: as_json("earlier")})
    last = rig.keys.put({SETTINGS: SHOP[SETTINGS]})
    rig.delete_shop()
    name = rig.keys.snapshot()
    words = suggested(rig.checked("--namespace=shop", f"--from=latest@{first}"))
    assert {f"{name}@{last}", "--namespace=shop"} <= set(words)
    assert words[words.index("--config") + 1] == str(rig.keys.config)
    assert ("older than" in rig.keys.run(*words).out, rig.keys.values()) == (False, SHOP)


@pytest.mark.tier("night")
def test_the_advice_for_an_earlier_namespace_names_no_revision_that_a_recovery_undid(rig: Rig) -> None:
    rig.archive.begin()
    kept = rig.keys.put(SHOP)
    rig.keys.put({SETTINGS: as_json("undone")})
    rig.delete_shop()
    rig.archive.ship()
    rig.keys.put({NAMESPACE: as_json("second")})
    rig.time_passes(ship=False)
    rig.delete_shop()
    rig.keys.generation = 2
    rig.keys.snapshot()
    rig.recovered_to(kept)
    assert suggested(rig.shop("--dry-run"))[-3:] == ["--at", str(kept), "--yes"]


def test_the_history_has_the_time_of_the_deletion(rig: Rig) -> None:
    rig.archive.begin()
    revision = rig.keys.put(SHOP)
    rig.archive.ship()
    rig.delete_shop()
    deleted_at = rig.archive.ship().at
    rig.keys.put(ELSEWHERE)
    rig.archive.ship()
    assert rig.shop().code == 0

    (batch,) = Wiring(loading.load(rig.keys.config)).recorded.newest(9).batches
    assert batch.changes[0].text.endswith(f"{revision}; they were lost at about {timestamp(deleted_at)}, or later")


def test_a_history_from_before_a_rollback_is_given_back_only_by_its_time(rig: Rig) -> None:
    rig.archive.begin()
    revision = rig.keys.put(SHOP)
    then = rig.archive.ship().at.isoformat()
    rig.delete_shop()
    last = rig.archive.ship()
    rig.archive.show_a_rollback()

    searched = rig.shop()
    assert (searched.code, rig.keys.values()) == (1, {})
    assert "were rolled back" in searched.out
    assert "No deletion below" in rig.keys.run("give-back", "--prefix=/registry/").out
    assert "before a rollback" in rig.shop(f"--at={revision}").err
    absent = rig.keys.run("snapshot", "get", NAMESPACE.decode(), f"--from={last.at.isoformat()}")
    assert "before a rollback; try an earlier time" in absent.err

    past = Past(Wiring(loading.load(rig.keys.config)))
    with past.named(AtTime(datetime.fromisoformat(then))) as (copy, _):
        option = copy.option(revision)
    assert rig.shop(*option.split()).code == 0
    assert rig.keys.values() == SHOP


@pytest.mark.parametrize("unknown", ["a rollback", "a recovery's source"])
def test_a_script_must_name_a_state_that_may_be_abandoned(
    rig: Rig, gateway: Gateway, request: pytest.FixtureRequest, unknown: str
) -> None:
    rig.keys.put(SHOP)
    rig.delete_shop()
    rig.keys.snapshot()
    if unknown == "a rollback":
        gateway.spoil(r"log(/|%2F)", 403, s3_error("AccessDenied"), times=99)
        request.addfinalizer(gateway.clear)
    else:
        settings = loading.load(rig.keys.config)
        after_a_lost_record = replace(recovered_at(3, 2, 1).record, cluster=settings.cluster.name)
        assert Wiring(settings).bucket.create_generation(after_a_lost_record)

    assert rig.shop("--dry-run").code == 0
    refused = rig.shop()
    assert (refused.code, rig.keys.values()) == (1, {})
    option = refused.err.partition("If you want that state, pass ")[2]
    assert rig.shop(*option.split()).code == 0
    assert rig.keys.values() == SHOP


def test_a_script_is_given_no_namespace_from_behind_times_that_were_not_searched(rig: Rig, gateway: Gateway) -> None:
    rig.keys.put(SHOP)
    rig.keys.snapshot()
    began = rig.delete_shop()
    for _ in range(8):  # a day each
        rig.keys.snapshot()
        rig.time_passes(ship=False)

    gateway.clear()
    assert f"began with revision {began}," in rig.shop("--dry-run").out
    manifests = gateway.requests(r"GET .*snapshots/.*\.json")
    assert len(manifests) == len(set(manifests)) == 9

    refused = rig.shop("--json")
    assert (refused.code, rig.keys.values()) == (1, {})
    (command,) = (each["command"] for each in json.loads(refused.out)["not_searched"] if each["why"] == "skipped")
    assert f"\n  {command}\n" in refused.err
    assert (rig.keys.run(*shlex.split(command)[1:], "--yes").code, rig.keys.values()) == (0, SHOP)


def test_the_list_names_the_command_for_older_deletions(rig: Rig) -> None:
    revisions = []
    for _ in range(2):
        for _ in range(NEAR_REVISIONS):
            rig.keys.put({b"/p/a": b"v", b"/p/b": b"v"})
        revisions.append(rig.keys.delete(b"/p/"))
        rig.keys.snapshot()
        rig.time_passes(ship=False)

    ran = rig.keys.run("give-back", "--prefix=/p/", "--json")
    first = json.loads(ran.out)
    assert [each["revision"] for each in first["deletions"]] == revisions[1:]
    second = json.loads(rig.keys.run(*shlex.split(first["not_searched"][-1]["command"])[1:], "--json").out)
    assert second["deletions"][-1]["revision"] == revisions[0]


def test_a_lost_chunk_before_the_deletion_is_a_gap_and_no_failure(rig: Rig) -> None:
    rig.archive.begin()
    rig.keys.put(SHOP)
    rig.archive.ship()
    rig.keys.put({b"/other": b"v"})
    lost = rig.archive.ship()
    rig.delete_shop()
    rig.archive.ship()
    rig.archive.chunks.delete(lost.generation, [lost.number])
    assert "warning: this is the last known state" in rig.shop().out
    assert rig.keys.values() == SHOP | {b"/other": b"v"}


def test_a_namespace_that_a_recovery_undid_counts_only_if_it_is_named(rig: Rig) -> None:
    rig.keys.put(SHOP)
    began = rig.delete_shop()
    rig.keys.snapshot()
    created = rig.keys.put({NAMESPACE: as_json("undone")})
    rig.time_passes(ship=False)
    undone = rig.keys.snapshot()
    rig.keys.delete(NAMESPACE)
    rig.time_passes(ship=False)
    rig.keys.generation = 2
    rig.keys.snapshot()
    rig.recovered_to(created - 1)

    assert "To write: 1 key," in rig.shop("--dry-run", f"--from={undone}").out
    assert f"began with revision {began}," in rig.shop().out
    assert rig.keys.values() == SHOP


@pytest.mark.tier("night")
def test_writes_that_a_recovery_undid_are_not_recommended(rig: Rig) -> None:
    rig.keys.put({b"/a/1": b"old"})
    source = rig.archive.begin().name
    good = rig.keys.put({b"/a/1": b"good"})
    rig.keys.put({b"/a/1": b"bad"})
    rig.keys.delete(b"/a/")
    rig.archive.ship()
    rig.recovered_to(good)
    assert suggested(rig.checked("--prefix=/a/", f"--from={source}"))[-3:] == ["--at", str(good), "--yes"]


@pytest.mark.tier("night")
def test_only_a_conditional_deletion_that_may_have_succeeded_hides_an_update(rig: Rig) -> None:
    def request(expected: int, **operation: object) -> None:
        rig.keys.call("kv/txn", compare=[{"key": key, "target": "MOD", "mod_revision": expected}], success=[operation])

    key, first = encoded(b"/a/1"), rig.keys.put({b"/a/1": b"old"})
    rig.archive.begin()
    request(first - 1, request_delete_range={"key": key})
    request(first, request_put={"key": key, "value": encoded(b"new")})
    request(first + 1, request_delete_range={"key": key})
    request(first + 1, request_put={"key": key, "value": encoded(b"failed")})
    rig.archive.ship()
    assert suggested(rig.checked("--prefix=/a/", "--from=latest"))[-2] == str(first + 1)


@pytest.mark.tier("night")
def test_a_gap_and_the_end_of_the_time_are_named_as_not_checked(rig: Rig) -> None:
    rig.keys.put({b"/a/1": b"old"})
    old = rig.archive.take().name
    rig.keys.put({b"/a/1": b"new"})
    new = rig.archive.begin().name
    rig.keys.delete(b"/a/")
    rig.keys.put({b"/a/2": b"later"})
    rig.archive.take()
    rig.archive.ship()
    assert (
        f"were not checked for newer values.\nTo include them, pass --from {new},"
        in rig.checked("--prefix=/a/", f"--from={old}").out
    )
    assert "not checked" not in rig.checked("--prefix=/a/", f"--from={new}").out

    clock = itertools.count(0, MOST_SECONDS + 1).__next__
    late = rig.checked("--prefix=/a/", f"--from={new}", elapsed=clock).out
    assert "The log archive after " in late
    advised = late.partition("from a later source: try ")[2].partition(" with --dry-run")[0]
    assert "not checked" not in rig.checked("--prefix=/a/", *advised.split()).out


def test_loading_the_source_does_not_use_up_the_time_of_the_check(rig: Rig) -> None:
    rig.keys.put({b"/a/%03d" % number: b"old" for number in range(300)})
    source = rig.archive.begin().name
    rig.keys.put({b"/a/000": b"new"})
    rig.keys.put({b"/a/001": b"new"})
    rig.archive.ship()
    asked_for: list[bytes] = []  # each key of the source takes a second

    def get(keys: list[bytes]) -> list[None]:
        asked_for.extend(keys if len(asked_for) < 200 else ())
        return [None] * len(keys)

    past, selection = Past(Wiring(loading.load(rig.keys.config))), Selection([b"/a/"])
    with (
        past.named(NamedSnapshot(str(source))) as (copy, _),
        copy.index(None, selection.has) as index,
        closing(Newer(get, overwrite=False)) as newer,
    ):
        notes = "\n".join(NewerCheck(past, copy, index, selection, str, lambda: len(asked_for)).run(newer))
    assert ("which has 2 newer values" in notes, "not checked" in notes) == (True, False), notes


def test_a_record_that_cannot_be_read_is_warned_of_once(rig: Rig) -> None:
    rig.keys.put(SHOP)
    rig.keys.generation = 3
    name = rig.keys.snapshot()
    settings = loading.load(rig.keys.config)
    record = replace(next_record(), generation=3, cluster=settings.cluster.name)
    assert Wiring(settings).bucket.create_generation(record)
    assert rig.checked("--namespace=shop", f"--from={name}").out.count("warning: the record of generation 2 ") == 1


def test_without_a_source_each_deletion_is_listed_with_a_command_that_undoes_it(rig: Rig) -> None:
    at_once, singly = (dict.fromkeys((b"/p/%d/%d" % (count, n) for n in range(count)), b"v") for count in (7, 3))
    rig.archive.begin()
    rig.keys.put(at_once | {b"/q": b"v"})
    first = rig.keys.delete(b"/")
    rig.time_passes()
    rig.keys.put(singly)
    second, *_ = [rig.keys.delete(key) for key in singly]
    rig.archive.ship()

    ran = rig.keys.run("give-back", "--prefix", "/p/", "--json")
    listed = json.loads(ran.out)["deletions"]
    assert (ran.code, [(each["revision"], each["keys"]) for each in listed]) == (0, [(second, 3), (first, 7)]), ran.err
    for each, expected in zip(listed, (singly, singly | at_once), strict=True):
        assert each["command"] in ran.err
        assert (rig.run(*shlex.split(each["command"])[2:]).code, rig.keys.values()) == (0, expected)

    rig.archive.take()
    ran = rig.keys.run("give-back", "--prefix", "/p/", NO_ETCD)
    assert (ran.code, "3 keys deleted" in ran.out, "may be incomplete" in ran.err) == (1, True, True), ran


def test_a_point_out_of_reach_names_the_earliest_that_works(rig: Rig) -> None:
    rig.keys.put({b"/p/a": b"v"})
    rig.archive.begin()
    rig.keys.delete(b"/p/")
    rig.archive.ship()
    for point in ("2001-01-01T00:00Z", "1"):
        said = rig.run("--prefix=/p/", "--at", point).err
        earliest = said.partition("can be reached is --at ")[2].partition(";")[0]
        assert earliest, said
        assert "1 key missing" in rig.run("--prefix=/p/", "--dry-run", "--at", earliest).out
