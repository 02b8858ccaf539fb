"""`give-back` while members of a real cluster fail. The rig's own etcd has the source, and is another cluster."""

import base64
import json
import re
import shutil
import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from agent.cli.give_back.key_client import PAGE, KeyClient
from agent.cli.give_back.writer import MOST_UNKNOWN, Outcome
from agent.etcd.library import etcdrpc, grpc
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.system.clock import SystemClock
from tests.cli.give_back.dialogue import arguments, asked
from tests.cli.give_back.parts import Fate, Reply, arrives, lost, parts_for, reply_is_lost, request_is_lost
from tests.kit.etcd.calls import (
    PASSWORD,
    add_when_settled,
    by_leadership,
    confirmed,
    enable_auth,
    etcdctl,
    promote_when_in_sync,
    succeeds,
)
from tests.kit.etcd.cluster import Cluster, Server, ServerTls, running, wait_until
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.examples.shop import SHOP
from tests.kit.keys_rig import KeysRig
from tests.kit.tls_material import Authority

pytestmark = pytest.mark.etcd

Send = Callable[[], Reply]


@pytest.fixture
def trio(version: EtcdVersion, tmp_path: Path) -> Iterator[Cluster]:
    """Three empty members, the leader first."""
    (tmp_path / "trio").mkdir()
    with running(version.etcd, tmp_path / "trio", 3, ETCD_UNSAFE_NO_FSYNC="true") as cluster:
        cluster.servers = by_leadership(cluster)
        yield cluster


def at(keys: KeysRig, server: Server) -> KeysRig:
    return replace(keys, server=server)


def endpoints(*servers: Server) -> list[str]:
    return [f"--endpoint={each.client_url}" for each in servers]


def passes(keys: KeysRig, key: bytes) -> int:
    """Write and delete a key, as a client does. Return the revision of the deletion."""
    wait_until(keys.server.healthy, "no leader")
    keys.put({key: b"passing"})
    return keys.delete(key)


# ---- between two writes ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("fault", [Server.kill, Server.freeze])
def test_the_watch_resumes_at_another_member_with_what_was_deleted_meanwhile(
    keys: KeysRig, trio: Cluster, fault: Callable[[Server], None]
) -> None:
    pairs, (leader, *others) = lost(keys, 200), trio.servers
    other = at(keys, others[0])
    with asked(at(keys, leader), *endpoints(keys.server, *others)) as answer:
        passes(other, b"/p/0001")
        fault(leader)
        passes(other, b"/p/0002")
        passes(other, b"/p/0150")
        ran = answer("yes")
    assert ran.out.endswith("197 of 200 keys written; 3 left out: changed meanwhile.\n"), ran
    assert "going on at " in ran.out
    del pairs[b"/p/0001"], pairs[b"/p/0002"], pairs[b"/p/0150"]
    assert (ran.code, other.values(), keys.values()) == (0, pairs, {})


@pytest.mark.tier("night")
def test_reads_go_on_at_another_member(keys: KeysRig, trio: Cluster) -> None:
    pairs, (leader, follower, last) = lost(keys, PAGE + 1), trio.servers
    at(keys, leader).put(pairs)
    with parts_for(keys, [follower, last, leader]) as parts:
        pages = parts.members.below(b"/p/")
        first = next(pages)
        follower.freeze()
        assert [each.key for each in (first, *pages)] == list(pairs)
        follower.thaw()
        next(each for each in trio.servers if each.client_url == parts.members.endpoint).kill()
        assert [each and each.value for each in parts.members.get([b"/p/0000", b"/p/none"])] == [b"old", None]


@pytest.mark.tier("night")
def test_nothing_is_sent_until_the_member_has_a_leader_again(keys: KeysRig, trio: Cluster) -> None:
    pairs, (leader, follower, last) = lost(keys, 20), trio.servers
    with parts_for(keys, [last]) as parts:
        comparison = parts.compare()
        leader.kill()
        follower.kill()
        wait_until(lambda: "etcd_server_has_leader 0" in last.metrics_page("/metrics"), "it still has a leader")

        def listing() -> list[ClientUrl]:
            if follower.process is None:
                assert not parts.etcd.sent
                follower.start(trio.servers)
            raise Unavailable(UnknownReason.TIMEOUT, "EC2 does not answer")

        parts.members.listing = listing
        assert dict(parts.run(comparison)) == dict.fromkeys(pairs, Outcome.WRITTEN)
    assert at(keys, last).values() == pairs


@pytest.mark.tier("night")
def test_a_watch_ends_when_its_member_has_no_leader(trio: Cluster) -> None:
    """Behind a load balancer, the other calls may reach another member, and would not notice."""
    leader, follower, last = trio.servers
    with closing(KeyClient()) as etcd, etcd.watch(last.client_url, b"/p/", 1) as events:
        assert next(events) == []
        leader.kill()
        follower.kill()
        with pytest.raises(Unavailable, match="no leader"):
            next(events)


@pytest.mark.tier("night")
def test_a_lease_is_granted_at_the_next_member(keys: KeysRig, trio: Cluster) -> None:
    lost(keys, 1)
    leader, follower, _ = trio.servers
    with parts_for(keys, [follower, leader]) as parts:
        follower.kill()
        lease = parts.members.grant_lease(600)
    assert at(keys, leader).call("lease/leases")["leases"] == [{"ID": str(lease)}]


@pytest.mark.tier("night")
def test_it_goes_on_at_the_member_that_has_replaced_its_own(keys: KeysRig, trio: Cluster, etcd) -> None:
    pairs, (leader, follower, old), new = lost(keys, 20), trio.servers, trio.new_server()
    with asked(at(keys, old), *endpoints(new)) as answer:
        member = add_when_settled(etcd, leader.client_url, new.peer_url)
        trio.join(new)
        promote_when_in_sync(etcd, leader.client_url, member)
        removal = partial(etcd.remove, leader.client_url, etcd.status(old.client_url).member_id)
        wait_until(lambda: succeeds(removal, "unhealthy cluster"), "never removed")
        passes(at(keys, follower), b"/p/0019")
        ran = answer("yes")
    del pairs[b"/p/0019"]
    assert (ran.code, at(keys, new).values()) == (0, pairs), ran
    assert f"going on at {new.client_url}" in ran.out


@pytest.mark.tier("night")
def test_it_logs_in_at_the_next_member_over_tls(keys: KeysRig, version: EtcdVersion, tmp_path: Path) -> None:
    """A restarted member has forgotten the token, and the next one was never asked for one."""
    pairs, ca, password = lost(keys, 20), Authority(tmp_path, "ca"), tmp_path / "password"
    password.touch(0o600)
    password.write_text(PASSWORD)
    (tmp_path / "trio").mkdir()
    with running(version.etcd, tmp_path / "trio", 3, lambda each: ServerTls(ca.issue("server", each))) as trio:
        first, second, third = trio.servers
        enable_auth(version, first.client_url, f"--cacert={ca.cert}")
        ctl = partial(etcdctl, version, third.client_url, f"--cacert={ca.cert}", f"--user=root:{PASSWORD}")
        login = (f"--cacert={ca.cert}", "--set=auth.user=root", f"--set=auth.password_file={password}")
        for gone, returns in ((b"/p/0003", True), (b"/p/0004", False)):
            ctl("del", "--prefix", "/p/")
            with asked(at(keys, first), *endpoints(second), *login) as answer:
                first.kill()
                if returns:
                    first.start(trio.servers)
                    wait_until(first.healthy, "it does not return")
                wait_until(third.healthy, "no leader")
                ctl("put", gone.decode(), "passing")
                ctl("del", gone.decode())
                ran = answer("yes")
            found = {base64.b64decode(each["key"]) for each in json.loads(ctl("get", "--prefix", "/p/"))["kvs"]}
            assert (ran.code, found) == (0, pairs.keys() - {gone}), ran


# ---- another cluster ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("token", "why"), [("next", "belongs to another cluster or generation"), (None, "is back at revision")]
)
def test_nothing_is_written_to_a_new_cluster_at_the_same_address(keys: KeysRig, token: str | None, why: str) -> None:
    lost(keys, 3)
    with parts_for(keys) as parts:
        comparison, server = parts.compare(), keys.server
        watched, latest = parts.members.revision, keys.put({b"/q": b""})
        parts.members.serving()
        server.kill()
        shutil.rmtree(server.data)
        if token:
            server.folder /= token  # its name is the cluster's token
            server.folder.mkdir()
        keys.restart()
        while keys.put({b"/q": b""}) < (latest if token else watched):
            pass
        wait_until(partial(confirmed, lambda: bool(parts.etcd.status(server.client_url))), "no connection")
        with pytest.raises(Unavailable, match=f"served within 60 s .*{why}"):
            next(parts.run(comparison))
    assert not parts.etcd.sent


# ---- during a write -------------------------------------------------------------------------------------------------


@pytest.mark.tier("night")
def test_a_write_that_its_member_commits_before_it_dies_is_read_at_another(keys: KeysRig, trio: Cluster) -> None:
    pairs, (leader, follower, _) = lost(keys, 30), trio.servers

    def dies(send: Send) -> Reply:
        send()
        leader.kill()
        return request_is_lost(send)

    with parts_for(keys, trio.servers) as parts:
        parts.etcd.fates = [arrives, dies]
        assert dict(parts.run(parts.compare())) == dict.fromkeys(pairs, Outcome.WRITTEN)
    assert (parts.etcd.sent, at(keys, follower).values()) == (list(pairs), pairs)


@pytest.mark.tier("night")
def test_a_write_in_a_hung_member_is_unknown_because_it_may_commit_later(keys: KeysRig, trio: Cluster) -> None:
    pairs, (leader, follower, _), held = lost(keys, 30), trio.servers, list[Send]()

    def hangs(send: Send) -> Reply:
        follower.freeze()
        held.append(send)
        return send()

    with parts_for(keys, [follower, leader]) as parts:
        parts.etcd.fates = [arrives, hangs]
        outcomes, unknown = dict(parts.run(parts.compare())), list(pairs)[10:20]
        assert outcomes == dict.fromkeys(pairs, Outcome.WRITTEN) | dict.fromkeys(unknown, Outcome.UNKNOWN)
        assert (parts.etcd.sent, at(keys, leader).values().keys()) == (list(pairs), pairs.keys() - unknown)
        at(keys, leader).put({unknown[0]: b"newer"})
        _, writes = held[0].args
        parts.etcd.write(leader.client_url, writes)  # as a thawed member may forward it, or may not
    assert at(keys, leader).values() == pairs | {unknown[0]: b"newer"}


@pytest.mark.tier("night")
def test_a_watch_that_hangs_after_a_write_resumes_and_the_revived_key_is_deleted(keys: KeysRig, trio: Cluster) -> None:
    pairs, (leader, follower, _) = lost(keys, 3), trio.servers

    def hangs_afterwards(send: Send) -> Reply:
        passes(at(keys, leader), b"/p/0001")
        reply = send()
        follower.freeze()
        return reply

    with parts_for(keys, [follower, leader]) as parts:
        parts.etcd.silent, parts.etcd.fates = {follower.client_url}, [hangs_afterwards]
        outcomes = [outcome for _, outcome in parts.run(parts.compare())]
    del pairs[b"/p/0001"]
    assert (outcomes, at(keys, leader).values()) == ([Outcome.WRITTEN, Outcome.CHANGED, Outcome.WRITTEN], pairs)


@pytest.mark.tier("night")
def test_a_compaction_in_the_gap_after_a_write_leaves_its_keys_unknown(keys: KeysRig, trio: Cluster) -> None:
    lost(keys, 15)
    (leader, follower, _), outcomes = trio.servers, list[tuple[bytes, Outcome]]()

    def compacted_afterwards(send: Send) -> Reply:
        passes(at(keys, leader), b"/p/0001")
        reply = send()
        follower.kill()
        at(keys, leader).compact(reply[0])
        return reply

    with parts_for(keys, [follower, leader]) as parts:
        parts.etcd.silent, parts.etcd.fates = {follower.client_url}, [compacted_afterwards]
        with pytest.raises(Refused, match="deletions by clients could be missed"):
            outcomes.extend(parts.run(parts.compare()))
    assert [outcome for _, outcome in outcomes] == [Outcome.UNKNOWN] * 10


@pytest.mark.tier("night")
def test_a_watch_resumes_after_its_last_event_so_an_earlier_compaction_does_no_harm(keys: KeysRig) -> None:
    pairs = lost(keys, 20)
    with parts_for(keys) as parts:
        outcomes = parts.run(parts.compare())
        next(outcomes)
        keys.compact(parts.members.revision)
        keys.restart()
        parts.members.clock = SystemClock()
        assert {outcome for _, outcome in outcomes} == {Outcome.WRITTEN}
    assert keys.values() == pairs


@pytest.mark.tier("night")
def test_what_clients_write_beside_a_write_without_a_reply_is_never_deleted(keys: KeysRig) -> None:
    lost(keys, 3)

    def overtaken(send: Send) -> Reply:
        passes(keys, b"/p/0000")
        keys.put({b"/p/0000": b"old", b"/p/0001": b"newer"})
        return reply_is_lost(send)

    with parts_for(keys) as parts:
        parts.etcd.fates = [overtaken]
        outcomes = [outcome for _, outcome in parts.run(parts.compare())]
    assert outcomes == [Outcome.UNKNOWN, Outcome.UNKNOWN, Outcome.WRITTEN]
    assert keys.values() == {b"/p/0000": b"old", b"/p/0001": b"newer", b"/p/0002": b"old"}


@pytest.mark.tier("night")
def test_a_clients_equal_value_is_no_proof_of_a_write_that_may_still_commit(keys: KeysRig) -> None:
    pairs = lost(keys, 2)
    with parts_for(keys) as parts:
        comparison, parts.etcd.fates = parts.compare(), [request_is_lost]
        keys.put({b"/p/0000": b"old"})
        assert dict(parts.run(comparison)) == dict.fromkeys(pairs, Outcome.UNKNOWN)


@pytest.mark.tier("night")
def test_a_write_is_read_back_even_after_a_stop(keys: KeysRig) -> None:
    pairs = lost(keys, 2)
    with parts_for(keys) as parts:
        parts.etcd.fates = [reply_is_lost]
        parts.members.stop.set()
        assert dict(parts.run(parts.compare())) == dict.fromkeys(pairs, Outcome.WRITTEN)


@pytest.mark.tier("night")
def test_a_call_that_keeps_failing_at_a_serving_member_ends_with_its_own_error(keys: KeysRig) -> None:
    lost(keys, 1)
    with parts_for(keys) as parts, pytest.raises(Unavailable, match=r"^no reply$"):
        parts.members.read(request_is_lost)


@pytest.mark.tier("night")
@pytest.mark.parametrize(("fate", "outcome"), [(reply_is_lost, Outcome.CHANGED), (request_is_lost, Outcome.UNKNOWN)])
def test_an_undo_without_a_reply_is_read_back(keys: KeysRig, fate: Fate, outcome: Outcome) -> None:
    lost(keys, 2)
    with parts_for(keys) as parts:
        comparison = parts.compare()
        parts.etcd.shows_events.clear()
        passes(keys, b"/p/0000")
        parts.etcd.fates = [arrives, fate]
        assert dict(parts.run(comparison)) == {b"/p/0000": outcome, b"/p/0001": Outcome.WRITTEN}
    assert parts.etcd.sent == [b"/p/0000", b"/p/0001", b"/p/0000"]


@pytest.mark.tier("night")
@pytest.mark.parametrize(("family", "batches"), [(bytes, 1), (None, MOST_UNKNOWN)])
def test_unknown_outcomes_end_the_run(keys: KeysRig, family: Callable[[bytes], object] | None, batches: int) -> None:
    lost(keys, 50)
    with parts_for(keys) as parts:
        parts.writer.family, parts.etcd.fates = family, [request_is_lost] * batches
        with pytest.raises(Unavailable, match="got no reply"):
            list(parts.run(parts.compare()))
    assert (len(parts.etcd.sent), keys.values()) == (10 * batches, {})


# ---- the command's end ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("selection", ["--prefix=/registry/", "--namespace=shop"])
def test_unknown_keys_are_named_and_stop_only_a_namespace(keys: KeysRig, selection: str) -> None:
    keys.put(SHOP)
    keys.snapshot()
    keys.delete(b"/registry/")
    with losing_first_write(keys.server) as url:
        ran = keys.run("give-back", selection, "--from=latest", f"--endpoint={url}", "--yes", "--rate=8")
    unknown = set(re.findall(rb"^  (\S+)  unknown: ", ran.out.encode(), re.MULTILINE))
    assert (ran.code, "run it again with --from" in ran.err) == (1, True), ran
    assert unknown
    assert keys.values().keys() == (set() if selection == "--namespace=shop" else SHOP.keys() - unknown)
    assert keys.run("give-back", selection, "--from=latest", *endpoints(keys.server), "--yes").code == 0
    assert keys.values() == SHOP


@pytest.mark.tier("night")
def test_ctrl_c_ends_the_search_for_a_member(keys: KeysRig) -> None:
    lost(keys, 300)
    with keys.start(*arguments(keys, "/p/"), "--yes", "--rate=1") as process:
        try:
            wait_until(keys.values, "nothing is written")
            keys.server.kill()
            assert any(line.startswith("looking for a member") for line in process.stdout)
        finally:
            process.send_signal(signal.SIGINT)
        out = process.stdout.read()
    assert (process.returncode, "served before the stop" in out, "Stopped: to do the rest" in out) == (130, True, True)


@contextmanager
def losing_first_write(server: Server) -> Iterator[str]:
    """Provide the URL of a gRPC relay to this server, which drops the first transaction that has a put."""
    dropped = threading.Event()

    def call(method: str, request: bytes, context: grpc.ServicerContext) -> Iterator[bytes]:
        is_write = method.endswith("/Txn") and etcdrpc.TxnRequest.FromString(request).success[0].HasField("request_txn")
        if is_write and not dropped.is_set():
            dropped.set()
            context.abort(grpc.StatusCode.UNAVAILABLE, "etcdserver: request timed out")
        answers = channel.unary_stream(method)(request)
        context.add_callback(answers.cancel)
        with suppress(grpc.RpcError):
            yield from answers

    class Relay(grpc.GenericRpcHandler):
        def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
            return grpc.unary_stream_rpc_method_handler(partial(call, details.method))

    direct = [("grpc.enable_http_proxy", 0)]
    with ThreadPoolExecutor(8) as pool, grpc.insecure_channel(f"{server.address}:2379", direct) as channel:
        relay = grpc.server(pool, [Relay()])
        port = relay.add_insecure_port(f"{server.address}:0")
        relay.start()
        try:
            yield f"http://{server.address}:{port}"
        finally:
            relay.stop(None).wait()
