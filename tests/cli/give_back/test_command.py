"""`give-back` against a real etcd: what it writes, what it leaves to other clients, and how it stops."""

import random
import signal
import threading
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from agent.cli.give_back.comparison import KEY_BYTES
from agent.cli.give_back.writer import Outcome
from tests.cli.give_back.dialogue import arguments, asked
from tests.cli.give_back.parts import StepClock, arrives, lost, parts_for, reply_is_lost, request_is_lost
from tests.kit.etcd.calls import enable_auth, etcdctl
from tests.kit.etcd.cluster import wait_until
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.keys_rig import ODD, KeysRig, Ran

pytestmark = pytest.mark.etcd


def give_back(keys: KeysRig, *words: str, prefix: str = "/p/") -> Ran:
    return keys.run(*arguments(keys, prefix), "--rate", "100000", *words)


def test_only_missing_keys_are_written_unless_overwrite_is_named(keys: KeysRig) -> None:
    keys.put(dict.fromkeys((b"/p/lost", b"/p/newer", b"/p/same", b"/p0"), b"old"))
    keys.snapshot()
    keys.delete(b"/p/lost")
    keys.delete(b"/p0")
    revision = keys.put({b"/p/newer": b"new", b"/p/young": b"new"})
    dry = give_back(keys, "--dry-run", "--overwrite")
    assert "1 key missing in the cluster\n  /p/lost  3 bytes\n1 key with another value" in dry.out
    assert "Kubernetes" not in dry.out
    assert "pass --yes" in give_back(keys).err
    assert keys.put({b"/p/young": b"new"}) == revision + 1, "neither wrote anything"

    assert give_back(keys, "--yes").out.endswith("1 of 1 key written.\n")
    expected = {b"/p/lost": b"old", b"/p/newer": b"new", b"/p/same": b"old", b"/p/young": b"new"}
    assert keys.values() == expected
    assert give_back(keys, "--yes", "--only-missing").out.endswith("Nothing to write.\n")
    assert give_back(keys, "--yes", "--overwrite").code == 0
    assert keys.values() == expected | {b"/p/newer": b"old"}
    assert keys.stored()[b"/p/same"]["version"] == "1"
    assert "has no key with this prefix" in give_back(keys, "--yes", prefix="/typo/").err


def test_odd_keys_and_values_return_as_they_were(keys: KeysRig) -> None:
    everything = ODD | {b"\0": b"first", b"\xff\xff": b"last"}
    keys.put(everything)
    keys.snapshot()
    keys.call("kv/deleterange", key="AA==", range_end="AA==")
    ran = give_back(keys, "--yes", prefix="")
    assert (ran.code, keys.values()) == (0, everything), ran.err
    assert all(line.isprintable() for line in ran.out.split("\n"))


def test_what_clients_do_while_the_operator_reads_is_kept_even_with_overwrite(keys: KeysRig) -> None:
    pairs = lost(keys, 6)
    keys.put(dict.fromkeys((b"/p/0003", b"/p/0004", b"/p/0005"), b"seen by the operator"))
    with asked(keys, "--overwrite") as answer:
        keys.put(dict.fromkeys((b"/p/0000", b"/p/0001", b"/p/0003"), b"unseen"))
        keys.delete(b"/p/0001")
        keys.delete(b"/p/0004")
        ran = answer("overwrite")
    assert ran.out.endswith("2 of 6 keys written; 4 left out: changed meanwhile.\n")
    assert "  /p/0001  left out: changed meanwhile" in ran.out
    del pairs[b"/p/0001"], pairs[b"/p/0004"]
    assert (ran.code, keys.values()) == (0, pairs | {b"/p/0000": b"unseen", b"/p/0003": b"unseen"})


def test_each_of_several_prefixes_is_written_and_watched(keys: KeysRig) -> None:
    keys.put(dict.fromkeys((b"/p/1", b"/q/1", b"/r/1", b"/r/2"), b"old"))
    keys.snapshot()
    keys.delete(b"/")
    with asked(keys, "--prefix=/r/", "--prefix=/p/1", "--prefix=/typo/", "--rate=1") as answer:
        keys.put({b"/r/2": b"passing"})
        keys.delete(b"/r/2")
        ran = answer("yes")
    assert "warning: the source has no key with the prefix /typo/" in ran.out
    assert (ran.code, keys.values()) == (0, {b"/p/1": b"old", b"/r/1": b"old"})


@pytest.mark.parametrize("mode", ["--only-missing", "--overwrite"])
def test_no_write_or_deletion_of_busy_clients_is_lost(keys: KeysRig, mode: str) -> None:
    pairs, stop = lost(keys, 1500), threading.Event()
    keys.put(dict.fromkeys(sorted(pairs)[::2], b"seen"))
    expected = pairs | (keys.values() if mode == "--only-missing" else {})

    def client(own: Sequence[bytes]) -> dict[bytes, bytes | None]:
        chance, last = random.Random(own[0]), dict[bytes, bytes | None]()
        while not stop.is_set() or len(last) < 20:
            key = chance.choice(own)
            value = last[key] = chance.choice((None, chance.randbytes(8)))
            keys.put({key: value or b"passing"})
            if value is None:
                keys.delete(key)
        return last

    with asked(keys, mode, "--rate", "1000") as answer, ThreadPoolExecutor(3) as pool:
        clients = [pool.submit(client, sorted(pairs)[number::4]) for number in range(3)]
        try:
            ran = answer("yes" if mode == "--only-missing" else "overwrite")
        finally:
            stop.set()
    assert ran.code == 0, ran.err
    last = {**expected, **{key: value for each in clients for key, value in each.result().items()}}
    assert keys.values() == {key: value for key, value in last.items() if value is not None}


def test_a_deletion_that_the_watch_shows_late_is_restored_unless_the_key_was_written_again(keys: KeysRig) -> None:
    lost(keys, 3)
    with parts_for(keys) as parts:
        parts.etcd.shows_events.clear()
        keys.put({b"/p/0000": b"passing"})
        keys.delete(b"/p/0000")
        keys.put({b"/p/0000": b"seen by the operator"})
        comparison = parts.compare()
        keys.put({b"/p/0001": b"passing"})
        keys.delete(b"/p/0001")
        outcomes = [outcome for _, outcome in parts.run(comparison)]
    assert outcomes == [Outcome.WRITTEN, Outcome.CHANGED, Outcome.WRITTEN]
    assert keys.values() == {b"/p/0000": b"old", b"/p/0002": b"old"}


def test_a_write_without_a_reply_is_read_back_and_not_sent_again(keys: KeysRig) -> None:
    pairs = lost(keys, 25)
    with parts_for(keys) as parts:
        parts.etcd.fates = [reply_is_lost, arrives, request_is_lost]
        outcomes = dict(parts.run(parts.compare()))
    unknown = list(pairs)[20:]
    assert outcomes == dict.fromkeys(pairs, Outcome.WRITTEN) | dict.fromkeys(unknown, Outcome.UNKNOWN)
    assert (parts.etcd.sent, keys.values().keys()) == (list(pairs), pairs.keys() - unknown)


def test_the_rate_bounds_keys_and_bytes(keys: KeysRig) -> None:
    keys.put({b"/p/large": bytes(20 * KEY_BYTES - len(b"/p/large"))})
    lost(keys, 25)
    clock = StepClock()
    with parts_for(keys) as parts:
        times = [clock.slept.total_seconds() for _ in parts.run(parts.compare(), clock)]
    assert (Counter(times), clock.slept.total_seconds()) == ({0: 10, 1: 10, 2: 5, 2.5: 1}, 4.5)


def test_long_keys_that_begin_alike_do_not_hinder_each_other(keys: KeysRig) -> None:
    keys.put({b"/p/" + b"k" * 5000 + b"%d" % number: b"" for number in range(100)})
    lost(keys, 1)
    assert give_back(keys, "--yes").out.endswith("101 of 101 keys written.\n")


def test_an_overwritten_key_keeps_the_lease_that_it_has_now(keys: KeysRig) -> None:
    pairs = lost(keys, 1)
    keys.put({b"/p/0000": b"a lock"}, lease := keys.grant(3600))
    assert give_back(keys, "--yes", "--overwrite").code == 0
    assert (keys.values(), keys.stored()[b"/p/0000"].get("lease")) == (pairs, str(lease))


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGKILL])
def test_a_stopped_run_is_finished_by_the_next(keys: KeysRig, how: signal.Signals) -> None:
    pairs = lost(keys, 300)
    with keys.start(*arguments(keys, "/p/"), "--yes", "--rate", "1") as process:
        try:
            wait_until(keys.values, "nothing is written")
        finally:
            process.send_signal(how)
        out, _ = process.communicate()
    if how is signal.SIGINT:
        assert process.returncode == 130
        assert f"\n{len(keys.values())} of 300 keys written.\nStopped: to do the rest" in out
    assert give_back(keys, "--yes").code == 0
    assert keys.values() == pairs
    assert {each["version"] for each in keys.stored().values()} == {"1"}


def test_nothing_is_written_if_a_compaction_keeps_the_watch_from_resuming(keys: KeysRig) -> None:
    lost(keys, 3)
    with asked(keys) as answer:
        keys.restart()
        keys.put({b"/p/0001": b"passing"})
        keys.compact(keys.delete(b"/p/0001"))
        ran = answer("yes")
    assert (ran.code, keys.values()) == (1, {})
    assert "deletions by clients could be missed. Once that is fixed: to do the rest, run it again" in ran.err
    assert "0 of 3 keys written.\n" in ran.out


def test_each_choice_for_leases(keys: KeysRig) -> None:
    alive, ended = keys.grant(3600), keys.grant(1800)
    keys.put({b"/p/alive": b"x"}, alive)
    keys.put({b"/p/ended1": b"x", b"/p/ended2": b"x"}, ended)
    keys.put({b"/p/plain": b"x"})
    keys.snapshot()
    keys.call("lease/revoke", ID=ended)

    def leases_after(choice: str) -> dict[bytes, int]:
        keys.delete(b"/p/")
        assert give_back(keys, "--yes", "--leases", choice).code == 0
        return {key.removeprefix(b"/p/"): int(each.get("lease", 0)) for key, each in keys.stored().items()}

    undecided = give_back(keys, "--yes")
    assert f"2 keys of these had a lease\n  /p/ended1  1 byte, lease {ended:016x}\n" in undecided.out
    assert (undecided.code, "pass --leases" in undecided.err, len(keys.values())) == (1, True, 2)
    assert leases_after("skip") == {b"plain": 0}
    assert leases_after("keep") == {b"alive": alive, b"plain": 0}
    assert set(leases_after("drop").items()) == {(b"alive", 0), (b"ended1", 0), (b"ended2", 0), (b"plain", 0)}
    renewed = leases_after("renew")
    assert renewed[b"ended1"] == renewed[b"ended2"] not in (0, ended, renewed[b"alive"])
    assert keys.call("lease/timetolive", ID=renewed[b"ended1"])["grantedTTL"] == "1800"


def test_the_operator_is_asked_about_leases_and_warned_of_kubernetes(keys: KeysRig) -> None:
    keys.put({b"/p/pod": b"k8s\0..."}, keys.grant(3600))
    lost(keys, 1)
    with asked(keys) as answer:
        ran = answer("drop\nyes")
    assert "Kubernetes owns these keys" in ran.out
    assert (ran.code, "lease" in keys.stored()[b"/p/pod"]) == (0, False)


def test_a_key_that_is_too_large_now_stops_no_other(keys: KeysRig) -> None:
    keys.put({b"/p/large": bytes(100_000), b"/p/larger": bytes(1_000_000)})
    pairs = lost(keys, 2)
    keys.restart(ETCD_MAX_REQUEST_BYTES="50000")
    ran = give_back(keys, "--yes")
    assert (ran.code, keys.values()) == (1, pairs)
    assert "2 left out: too large" in ran.out


def test_keys_that_could_fill_the_database_are_refused(keys: KeysRig) -> None:
    lost(keys, 8, bytes(1_000_000))
    keys.compact(keys.delete(b"/p/"))  # free pages are no room
    ran = give_back(keys, "--yes", "--set", "etcd.quota_backend_bytes=16MiB")
    assert (ran.code, "could fill the database" in ran.err, keys.values()) == (1, True, {})


def test_a_user_needs_only_a_role_for_the_prefix(keys: KeysRig, version: EtcdVersion) -> None:
    lost(keys, 3)
    ctl = partial(etcdctl, version, keys.server.client_url)
    ctl("user", "add", "app:secret")
    ctl("role", "add", "app")
    ctl("role", "grant-permission", "app", "readwrite", "/p/", "--prefix")
    ctl("user", "grant-role", "app", "app")
    enable_auth(version, keys.server.client_url)
    refused = give_back(keys, "--yes")
    assert (refused.code, "check auth.user and auth.password_file" in refused.err) == (1, True)
    password = keys.config.with_name("password")
    password.touch(0o600)
    password.write_text("secret\n")
    ran = give_back(keys, "--yes", "--set", "auth.user=app", "--set", f"auth.password_file={password}")
    assert ran.code == 0, ran.err
    assert '"count":3' in ctl("--user", "app:secret", "get", "--prefix", "/p/")


def test_the_list_of_deletions_has_each_once_and_keeps_a_large_one_among_many(keys: KeysRig) -> None:
    keys.put({b"/p/a": b"v", b"/p/b": b"v"})
    large = keys.delete(b"/p/")
    keys.snapshot()
    for _ in range(8):
        keys.put({b"/p/lock": b"v"})
        keys.delete(b"/p/lock")
    name = keys.snapshot()
    said = keys.run("give-back", "--prefix", "/p/").out
    assert (said.count("2 keys deleted"), said.count("1 key deleted")) == (1, 5), said
    assert f"--from {name}@{large - 1}\nNot shown: 3 deletions" in said
    assert "No deletion below /typo/ was found" in keys.run("give-back", "--prefix", "/typo/").out
    for of_a_restore in ("--yes", "--dry-run"):
        with pytest.raises(SystemExit, match="2"):
            keys.run("give-back", "--prefix", "/p/", of_a_restore)
