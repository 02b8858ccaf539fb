"""The etcd client against real etcd: learners, timeouts, TLS, maintenance and snapshots.

`test_client_parity.py` covers what decisions depend on, such as membership changes and the loss of a quorum.
"""

import hashlib
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest

from agent.etcd.channels import MAX_CHANNELS, TlsFiles
from agent.etcd.client import Deadlines, EtcdClient
from agent.etcd.library import grpc
from agent.etcd.metrics import metrics_page, sync_histogram
from agent.interfaces import Etcd
from agent.model.etcd.cluster import Alarm, AlarmKind, Member, MemberStatus
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl, MemberId, PeerUrl
from agent.model.known import UnknownReason
from agent.tls.mutual_handshakes import MutualHandshakes
from tests.etcd.dead_ports import dead_ports
from tests.kit.checkout import ROOT
from tests.kit.etcd.calls import (
    add_when_settled,
    by_leadership,
    confirmed,
    enable_auth,
    promote_when_in_sync,
    reason_of,
    succeeds,
    unavailable,
)
from tests.kit.etcd.cluster import Cluster, raise_alarm, running, wait_until
from tests.kit.etcd.files import put, restart_on
from tests.kit.etcd.orderly_client import OrderlyClient
from tests.kit.etcd.secured import DEADLINES, Secured, secured
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.tls_material import Authority, Pair

pytestmark = pytest.mark.etcd

SLACK_S = 10
"""Seconds that a busy machine may add to a deadline."""


@dataclass
class CallLog:
    """The calls that the metrics would count."""

    calls: list[tuple[str, str]] = field(default_factory=list)

    def __call__(self, method: str, result: str, seconds: float) -> None:
        assert 0 <= seconds < 20
        self.calls.append((method, result))


@pytest.fixture
def observed() -> CallLog:
    return CallLog()


@pytest.fixture
def etcd(observed: CallLog) -> Iterator[EtcdClient]:
    with closing(OrderlyClient(deadlines=DEADLINES, on_call=observed)) as etcd:
        yield etcd


@pytest.fixture
def closed_port() -> Iterator[ClientUrl]:
    with ExitStack() as stack:
        yield dead_ports(stack, 1, accept=False)[0]


@pytest.fixture(scope="module")
def shared(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(version.etcd, tmp_path_factory.mktemp("shared"), 3) as cluster:
        yield cluster


@pytest.fixture
def three(shared: Cluster, etcd: Etcd) -> Iterator[Cluster]:
    """Three voters. A member that joins in a test is removed after it."""
    yield shared
    initial = {server.peer_url for server in shared.servers}
    for member in etcd.membership(shared.servers[0].client_url).members:
        if not initial.intersection(member.peer_urls):
            etcd.remove(shared.servers[0].client_url, member.id)


@pytest.fixture
def own_three(version: EtcdVersion, tmp_path: Path) -> Iterator[Cluster]:
    """Three voters that the test may kill."""
    with running(version.etcd, tmp_path, 3) as cluster:
        yield cluster


@pytest.fixture
def single(version: EtcdVersion, tmp_path: Path) -> Iterator[Cluster]:
    with running(version.etcd, tmp_path, 1) as cluster:
        yield cluster


# ---- a healthy cluster ----------------------------------------------------------------------------------------------


@pytest.mark.every_line
def test_every_member_reports_its_status_and_the_member_list(
    etcd: Etcd, three: Cluster, version: EtcdVersion, observed: CallLog
) -> None:
    endpoints = [server.client_url for server in three.servers]
    said = [etcd.status(endpoint) for endpoint in endpoints]
    assert len({status.member_id for status in said}) == 3
    assert len({status.cluster_id for status in said}) == 1
    assert len({status.leader for status in said}) == 1
    assert sum(status.leads for status in said) == 1
    for status in said:
        assert status.version == str(version)
        assert status.errors == ()
        assert not status.is_learner
        assert 0 < status.applied_index <= status.committed_index
        assert status.raft_term > 0
        assert 0 < status.db_size_in_use_bytes <= status.db_size_bytes
        assert status.revision >= 1
    assert observed.calls == [("Status", "ok")] * 3
    first = three.servers[0]
    member = Member(said[0].member_id, first.name, (first.peer_url,), (first.client_url,))
    listed = etcd.membership(first.client_url)
    assert (listed.named(first.name), listed.cluster_id) == ((member,), said[0].cluster_id)
    assert observed.calls[3:] == [("Range", "ok"), ("MemberList", "ok")]


def test_each_endpoint_has_its_own_status_or_reason(
    etcd: Etcd, three: Cluster, observed: CallLog, closed_port: ClientUrl
) -> None:
    alive = [server.client_url for server in three.servers]
    malformed, plain = ClientUrl("not a url"), ClientUrl(closed_port.replace("http", "https"))
    said = etcd.statuses([*alive, closed_port, malformed, plain])
    assert list(said) == [*alive, closed_port, malformed, plain]
    assert all(isinstance(said[endpoint], MemberStatus) for endpoint in alive)
    assert reason_of(said[closed_port]) is UnknownReason.UNREACHABLE
    assert reason_of(said[malformed]) is UnknownReason.MALFORMED
    assert reason_of(said[plain]) is UnknownReason.OURS  # https without a CA
    assert sorted(observed.calls) == [("Status", "ok")] * 3 + [("Status", "unreachable")]
    assert etcd.statuses([]) == {}


# ---- membership -----------------------------------------------------------------------------------------------------


@pytest.mark.every_line
def test_the_life_of_a_learner(etcd: Etcd, three: Cluster) -> None:
    leader, follower, _ = by_leadership(three)
    newcomer = three.new_server()
    learner = add_when_settled(etcd, follower.client_url, newcomer.peer_url)

    entry = etcd.membership(leader.client_url).find(learner)
    assert entry == Member(learner, "", (newcomer.peer_url,), (), is_learner=True)
    with pytest.raises(Refused, match="given member URLs are invalid"):
        etcd.add_learner(follower.client_url, PeerUrl("no url"))
    with pytest.raises(Refused, match="too many learner members"):
        etcd.add_learner(follower.client_url, PeerUrl("http://127.0.0.1:23800"))
    with pytest.raises(Refused, match="in sync with leader"):
        etcd.promote(leader.client_url, learner)

    three.join(newcomer)
    wait_until(lambda: confirmed(lambda: etcd.status(newcomer.client_url).is_learner), "the learner never answered")
    with pytest.raises(Refused, match="rpc not supported for learner"):
        etcd.membership(newcomer.client_url)

    promote_when_in_sync(etcd, leader.client_url, learner)
    entry = etcd.membership(leader.client_url).find(learner)
    assert entry == Member(learner, newcomer.name, (newcomer.peer_url,), (newcomer.client_url,))
    wait_until(newcomer.healthy, "the new voter never served")
    assert not etcd.status(newcomer.client_url).is_learner
    with pytest.raises(Refused, match="can only promote a learner member"):
        etcd.promote(leader.client_url, learner)

    etcd.remove(follower.client_url, learner)
    assert etcd.membership(leader.client_url).find(learner) is None
    with pytest.raises(Refused, match="member not found"):
        etcd.remove(leader.client_url, learner)
    with pytest.raises(Refused, match="member not found"):
        etcd.promote(leader.client_url, learner)
    newcomer.kill()


def test_a_peer_url_that_was_just_removed_is_refused_until_the_next_second(etcd: Etcd, three: Cluster) -> None:
    endpoint, url = three.servers[0].client_url, PeerUrl("http://127.0.0.1:23801")
    add_when_settled(etcd, endpoint, url)

    def refused_with_the_reason() -> bool:
        for member in etcd.membership(endpoint).at(url):
            etcd.remove(endpoint, member.id)
        reason = "member not found: this URL's last member was removed within the same second"
        return not succeeds(lambda: etcd.add_learner(endpoint, url), reason)  # or the second just turned

    wait_until(refused_with_the_reason, "never refused")
    time.sleep(1.1)
    assert etcd.membership(endpoint).at(url) == ()
    assert etcd.add_learner(endpoint, url)


@pytest.mark.tier("night")
def test_after_a_restart_3_7_lists_a_peer_url_that_it_had_refused(
    version: EtcdVersion, etcd: Etcd, single: Cluster
) -> None:
    """A fault of etcd: it replays an update without validating it. A later, valid update corrects the list."""
    (server,), taken = single.servers, single.new_server().peer_url
    member = etcd.status(server.client_url).member_id
    etcd.add_learner(server.client_url, taken)
    with pytest.raises(Refused, match="Peer URLs already exists"):
        etcd.update_peer_url(server.client_url, member, taken)
    put(server.client_url, ["k"])

    def listed_after_a_restart() -> tuple[PeerUrl, ...]:
        restart_on(version, server)
        wait_until(lambda: confirmed(lambda: etcd.status(server.client_url).leads), "does not answer")
        return next(each.peer_urls for each in etcd.local_member_list(server.client_url) if each.id == member)

    assert listed_after_a_restart() == (taken if version.number >= (3, 7, 0) else server.peer_url,)
    etcd.update_peer_url(server.client_url, member, server.peer_url)
    assert listed_after_a_restart() == (server.peer_url,)


# ---- members that do not answer -------------------------------------------------------------------------------------


def test_a_killed_member_is_unreachable_and_reachable_soon_after_its_restart(etcd: Etcd, own_three: Cluster) -> None:
    _, victim, other = by_leadership(own_three)
    victim.kill()
    for _ in range(3):
        with unavailable(UnknownReason.UNREACHABLE):
            etcd.status(victim.client_url)
    assert len(etcd.membership(other.client_url).voters) == 3
    time.sleep(3)  # long enough for gRPC's backoff to reach its maximum
    victim.start(own_three.servers)
    wait_until(victim.healthy, "not restarted")
    started = time.monotonic()
    wait_until(lambda: confirmed(lambda: etcd.status(victim.client_url).leader is not None), "unreachable")
    assert time.monotonic() - started < SLACK_S


def test_without_a_quorum_a_member_is_not_unreachable(etcd: Etcd, own_three: Cluster) -> None:
    *others, survivor = by_leadership(own_three)
    metrics = f"http://{survivor.address}:2381"
    syncs = sync_histogram(metrics, timedelta(seconds=2))
    assert syncs[float("inf")] == max(syncs.values()) > 0
    for server in others:
        server.kill()
    wait_until(lambda: not etcd.has_leader(metrics), "still sees a leader")
    with unavailable(UnknownReason.TIMEOUT, UnknownReason.FAILED):
        etcd.membership(survivor.client_url)
    survivor.kill()
    with unavailable(UnknownReason.UNREACHABLE):
        etcd.has_leader(metrics)


# ---- TLS ------------------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def tls(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    yield from secured(version.etcd, tmp_path_factory.mktemp("tls"))


@pytest.fixture(scope="module")
def mutual_tls(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    yield from secured(version.etcd, tmp_path_factory.mktemp("mutual"), asks_for_certificates=True)


@pytest.mark.every_line
def test_the_right_tls_files_work(tls: Secured, mutual_tls: Secured) -> None:
    for secured_by, pair in ((tls, None), (mutual_tls, mutual_tls.ca.issue("client"))):
        etcd = secured_by.client(secured_by.ca, pair)
        assert etcd.status(secured_by.endpoint).leads
        assert len(etcd.membership(secured_by.endpoint).voters) == 1
        assert etcd.metrics(secured_by.endpoint).has_leader
        etcd.close()


@pytest.mark.every_line
def test_a_handshake_tells_another_authority_from_a_member_that_is_down(mutual_tls: Secured) -> None:
    def distrust(trusted: Authority, issuer: Authority, endpoint: ClientUrl = mutual_tls.endpoint) -> str:
        pair = issuer.issue("joiner")
        handshakes = MutualHandshakes(TlsFiles(trusted.cert, pair.cert, pair.key), timedelta(seconds=60))
        return handshakes.distrust([endpoint]).get(endpoint, "")

    ours, other = mutual_tls.ca, mutual_tls.other_ca
    assert distrust(ours, ours) == ""
    assert distrust(ours, other).startswith("does not accept")
    assert distrust(other, ours).startswith("presents a certificate")
    assert distrust(other, other, ClientUrl(mutual_tls.endpoint.rpartition(":")[0] + ":1")) == ""


HANDSHAKE = """
import sys
from pathlib import Path
from agent.etcd.channels import TlsFiles
from agent.etcd.client import EtcdClient
print(EtcdClient(TlsFiles(Path(sys.argv[1]))).statuses([sys.argv[2]])[sys.argv[2]].why)
"""


def test_a_failed_handshake_writes_nothing_to_stderr(tls: Secured) -> None:
    """It runs in its own process, where the agent imports gRPC first and every warning is an error."""
    command = [sys.executable, "-W", "error", "-c", HANDSHAKE, str(tls.other_ca.cert), tls.endpoint]
    done = subprocess.run(command, check=False, cwd=ROOT, capture_output=True, text=True, timeout=120)
    assert (done.stdout.strip(), done.stderr) == ("ours", "")


@pytest.mark.parametrize("content", ["nothing", "another CA"])
def test_grpcs_default_authorities_are_never_trusted(tls: Secured, tmp_path: Path, content: str) -> None:
    """It runs in its own process, because gRPC reads its default CAs only once."""
    (ca := tmp_path / "ca.pem").write_bytes(b"" if content == "nothing" else tls.other_ca.cert.read_bytes())
    defaults = dict.fromkeys(("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", "SSL_CERT_FILE"), str(tls.ca.cert))
    command = [sys.executable, "-c", HANDSHAKE, ca, tls.endpoint]
    assert subprocess.check_output(command, cwd=ROOT, env=os.environ | defaults, text=True) == "ours\n"


def test_the_systems_authorities_are_never_trusted_for_a_page(tls: Secured, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(tls.ca.cert))
    for url in (tls.endpoint, tls.endpoint.upper()):
        assert metrics_page(url, timedelta(seconds=60), TlsFiles(tls.ca.cert))
        for files in (None, TlsFiles(tls.other_ca.cert)):
            with unavailable(UnknownReason.OURS):
                metrics_page(url, timedelta(seconds=60), files)


def test_wrong_tls_files_are_a_local_fault(tls: Secured, tmp_path: Path) -> None:
    garbage = tmp_path / "garbage.pem"
    garbage.write_text("not a certificate")
    one, other = tls.ca.issue("one"), tls.ca.issue("other")
    tls.assert_local_fault(tls.client(tmp_path / "missing.pem"))
    tls.assert_local_fault(tls.client(garbage))
    tls.assert_local_fault(tls.client(tls.other_ca))
    tls.assert_local_fault(tls.client(tls.ca, Pair(one.cert, other.key)))


def test_the_wrong_kind_of_port_is_a_local_fault(tls: Secured, three: Cluster) -> None:
    tls.assert_local_fault(EtcdClient(), ClientUrl(tls.endpoint.replace("https", "http")))
    tls.assert_local_fault(tls.client(tls.ca), ClientUrl(three.servers[0].client_url.replace("http", "https")))
    tls.assert_local_fault(EtcdClient(), ClientUrl(three.servers[0].client_url.replace("2379", "2381")))  # metrics


@pytest.mark.every_line
def test_a_refused_client_certificate_is_a_local_fault(mutual_tls: Secured) -> None:
    expired = mutual_tls.ca.issue("expired", valid=timedelta(minutes=-5))
    for pair in (None, mutual_tls.other_ca.issue("foreign"), expired):
        mutual_tls.assert_local_fault(mutual_tls.client(mutual_tls.ca, pair))


def test_an_etcd_that_refuses_the_client_counts_as_listening(mutual_tls: Secured, tmp_path: Path) -> None:
    for etcd in (mutual_tls.client(mutual_tls.ca), mutual_tls.client(tmp_path / "missing.pem"), EtcdClient()):
        assert etcd.listening([mutual_tls.endpoint]) == {mutual_tls.endpoint}
        etcd.close()


def test_a_proxy_that_accepts_every_connection_does_not_count_as_listening(etcd: EtcdClient) -> None:
    server = grpc.server(ThreadPoolExecutor(1))
    endpoint = ClientUrl(f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
    server.start()
    assert etcd.listening([endpoint]) == set()
    server.stop(None).wait()
    assert etcd.listening([endpoint]) == set()


@pytest.mark.parametrize(
    "make",
    [partial(Authority.issue, valid=timedelta(minutes=-5)), lambda ca, name, _: ca.issue(name, ("127.1.1.1",))],
    ids=["expired", "for another address"],
)
def test_a_bad_server_certificate_is_a_local_fault(
    version: EtcdVersion, tmp_path: Path, make: Callable[..., Pair]
) -> None:
    for site in secured(version.etcd, tmp_path, make=make):
        site.assert_local_fault(site.client(site.ca))


def test_new_tls_files_are_used_without_a_restart(tls: Secured, tmp_path: Path) -> None:
    ca = tmp_path / "ca.pem"
    ca.write_bytes(tls.other_ca.cert.read_bytes())
    etcd = tls.client(ca)
    with pytest.raises(Unavailable):
        etcd.status(tls.endpoint)
    ca.write_bytes(tls.ca.cert.read_bytes())
    assert etcd.status(tls.endpoint).leads
    etcd.close()


def test_etcd_trusts_an_added_authority_only_after_a_restart(version: EtcdVersion, tmp_path: Path) -> None:
    """The reason for the rolling restart in a rotation of the authority."""
    with contextmanager(secured)(version.etcd, tmp_path, asks_for_certificates=True) as tls:
        with closing(tls.client(tls.ca, tls.ca.issue("client"))) as etcd:
            etcd.status(tls.endpoint)  # etcd reads the file when it begins to serve, which may be after it is healthy
        pair = tls.other_ca.issue("client")
        tls.ca.cert.write_bytes(tls.ca.cert.read_bytes() + tls.other_ca.cert.read_bytes())
        tls.assert_local_fault(tls.client(tls.ca, pair))
        tls.cluster.servers[0].kill()
        tls.cluster.start()
        with closing(tls.client(tls.ca, pair)) as etcd:
            wait_until(lambda: confirmed(lambda: etcd.status(tls.endpoint).leads), "the added authority is not trusted")


def test_renewing_tls_files_during_calls_causes_no_local_fault(tls: Secured, tmp_path: Path) -> None:
    ca, stop, unexpected = tmp_path / "ca.pem", threading.Event(), list[BaseException]()
    ca.write_bytes(tls.ca.cert.read_bytes())
    etcd = tls.client(ca)

    def ask() -> None:
        while not stop.is_set():
            try:
                etcd.statuses([tls.endpoint])
                etcd.status(tls.endpoint)
            except Unavailable as fault:
                if fault.unknown.why is UnknownReason.OURS:
                    unexpected.append(fault)
            except BaseException as error:  # noqa: BLE001 - any error fails the test
                unexpected.append(error)

    threads = [threading.Thread(target=ask) for _ in range(3)]
    for thread in threads:
        thread.start()
    for _ in range(15):
        renewed = tmp_path / "renewed.pem"
        renewed.write_bytes(tls.ca.cert.read_bytes())
        renewed.replace(ca)
        time.sleep(0.05)
    stop.set()
    for thread in threads:
        thread.join()
    etcd.close()
    assert unexpected == []


def test_a_certificate_of_an_unknown_user_is_a_local_fault(version: EtcdVersion, tmp_path: Path) -> None:
    for site in secured(version.etcd, tmp_path, asks_for_certificates=True):
        root = site.ca.issue("root")
        enable_auth(version, site.endpoint, f"--cacert={site.ca.cert}", f"--cert={root.cert}", f"--key={root.key}")
        with closing(site.client(site.ca, root)) as etcd:
            assert len(etcd.membership(site.endpoint).voters) == 1
            learner = etcd.add_learner(site.endpoint, PeerUrl("http://127.0.0.1:23804"))
        with closing(site.client(site.ca, site.ca.issue("unknown"))) as etcd:
            with unavailable(UnknownReason.OURS):
                etcd.membership(site.endpoint)
            with unavailable(UnknownReason.OURS):
                etcd.remove(site.endpoint, learner)


# ---- alarms and maintenance -----------------------------------------------------------------------------------------


def test_alarms_are_listed_by_member_and_disarmed(etcd: Etcd, single: Cluster) -> None:
    endpoint = single.servers[0].client_url
    assert etcd.alarms(endpoint) == ()
    raised = {Alarm(MemberId(0xDEAD), AlarmKind.NOSPACE), Alarm(etcd.status(endpoint).member_id, AlarmKind.CORRUPT)}
    for alarm in raised:
        raise_alarm(endpoint, alarm.member, alarm.kind)
    assert set(etcd.alarms(endpoint)) == raised
    assert any("CORRUPT" in error for error in etcd.status(endpoint).errors)
    assert len(etcd.membership(endpoint).voters) == 1  # only writes are refused
    for alarm in raised:
        etcd.disarm(endpoint, alarm)
        etcd.disarm(endpoint, alarm)
    assert etcd.alarms(endpoint) == ()


def test_compaction_frees_pages_and_defragmenting_returns_them(
    etcd: EtcdClient, single: Cluster, observed: CallLog
) -> None:
    endpoint = single.servers[0].client_url
    for _ in range(3):
        put(endpoint, [f"k{number}" for number in range(20)], b"x" * 100_000)
    wait_until(lambda: etcd.status(endpoint).db_size_bytes > 6_000_000, "nothing was stored")
    full = etcd.status(endpoint)
    etcd.compact(endpoint, full.revision)
    etcd.compact(endpoint, full.revision)
    with pytest.raises(Refused, match="future revision"):
        etcd.compact(endpoint, full.revision + 1)
    wait_until(lambda: is_freed(etcd, endpoint), "nothing was freed")
    assert etcd.status(endpoint).db_size_bytes >= full.db_size_bytes, "compaction does not shrink the file"
    etcd.defragment(endpoint)
    after = etcd.status(endpoint)
    assert after.db_size_bytes < 4_000_000
    assert etcd.count_keys(endpoint, 0) == 20
    assert {("Compact", "ok"), ("Compact", "refused"), ("Defragment", "ok")} <= set(observed.calls)


def is_freed(etcd: Etcd, endpoint: ClientUrl) -> bool:
    """Write first: etcd may update the size in use only at a write."""
    put(endpoint, ["k0"])
    return etcd.status(endpoint).db_size_in_use_bytes < 3_000_000


# ---- metrics and snapshots ------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "page", [b"", b"HTTP/1.1 200 OK\r\n\r\nx 1\n", b"HTTP/1.1 404 No\r\ncontent-length: 0\r\n\r\n"]
)
@pytest.mark.parametrize("call", ["has_leader", "startup"])
def test_a_wrong_metrics_port_is_unavailable_within_the_deadline(etcd: Etcd, page: bytes, call: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as port:
        threading.Thread(target=answer_once, args=(port, page), daemon=True).start()
        started = time.monotonic()
        with pytest.raises(Unavailable):
            getattr(etcd, call)(f"http://127.0.0.1:{port.getsockname()[1]}")
        assert time.monotonic() - started < 3 + SLACK_S
    with pytest.raises(Unavailable):
        etcd.has_leader("no url")


def answer_once(port: socket.socket, page: bytes) -> None:
    connection, _ = port.accept()
    with connection:
        connection.recv(1000)
        connection.sendall(page)
        if not page:
            time.sleep(3 + 2 * SLACK_S)  # stays silent beyond the deadline


def test_a_snapshot_is_the_database_and_its_digest_also_without_a_quorum(
    own_three: Cluster, etcd: EtcdClient, observed: CallLog
) -> None:
    survivor, *others = own_three.servers
    put(survivor.client_url, [f"k{number}" for number in range(20)], b"x" * 10_000)
    revision = etcd.status(survivor.client_url).revision
    wait_until(lambda: {etcd.status(each.client_url).revision for each in own_three.servers} == {revision}, "behind")
    digests = {etcd.hash_kv(server.client_url, revision) for server in own_three.servers}
    assert len(digests) == 1
    for server in others:
        server.kill()
    observed.calls.clear()
    content = b"".join(etcd.snapshot(survivor.client_url))
    assert len(content) % 512 == 32
    assert hashlib.sha256(content[:-32]).digest() == content[-32:]
    assert etcd.count_keys(survivor.client_url, revision) == 20
    assert etcd.count_keys(survivor.client_url, revision - 5) == 15
    assert digests == {etcd.hash_kv(survivor.client_url, revision)}
    assert observed.calls[0] == ("Snapshot", "ok")
    with pytest.raises(Refused, match="future revision"):
        etcd.count_keys(survivor.client_url, revision + 1)


def test_closing_a_snapshot_stream_ends_its_call(single: Cluster, etcd: EtcdClient, observed: CallLog) -> None:
    endpoint, threads = single.servers[0].client_url, threading.active_count()
    put(endpoint, [f"k{number}" for number in range(20)], b"x" * 100_000)
    stream = etcd.snapshot(endpoint)
    assert next(stream)
    stream.close()
    assert observed.calls == [("Snapshot", "ok")]
    wait_until(lambda: threading.active_count() <= threads + 1, "a thread of the call still runs")
    assert etcd.status(endpoint).leads


def test_a_stalled_snapshot_times_out_and_a_slowly_read_one_does_not(version: EtcdVersion, tmp_path: Path) -> None:
    etcd = EtcdClient(deadlines=Deadlines(progress=timedelta(seconds=3)))
    with running(version.etcd, tmp_path, 1) as cluster:
        server = cluster.servers[0]
        put(server.client_url, [f"k{number}" for number in range(50)], b"x" * 1_000_000)  # more than all buffers hold
        stream = etcd.snapshot(server.client_url)
        next(stream)
        time.sleep(4)
        next(stream)
        server.freeze()
        try:
            with unavailable(UnknownReason.TIMEOUT):
                list(stream)
        finally:
            server.thaw()
    etcd.close()


def test_maintenance_at_a_closed_port_is_unreachable(
    etcd: EtcdClient, observed: CallLog, closed_port: ClientUrl
) -> None:
    with unavailable(UnknownReason.UNREACHABLE):
        next(etcd.snapshot(closed_port))
    assert observed.calls == [("Snapshot", "unreachable")]
    with unavailable(UnknownReason.UNREACHABLE):
        etcd.defragment(closed_port)


# ---- channels -------------------------------------------------------------------------------------------------------


def test_a_silent_port_times_out(etcd: Etcd) -> None:
    with socket.create_server(("127.0.0.1", 0)) as mute:
        endpoint = ClientUrl(f"http://127.0.0.1:{mute.getsockname()[1]}")
        started = time.monotonic()
        with unavailable(UnknownReason.TIMEOUT):
            etcd.status(endpoint)
        assert time.monotonic() - started < 3 + SLACK_S


def test_channels_to_former_members_do_not_pile_up(etcd: EtcdClient, three: Cluster) -> None:
    endpoint = three.servers[0].client_url
    with ExitStack() as stack:
        for former in dead_ports(stack, 3 * MAX_CHANNELS, accept=False):
            etcd.statuses([endpoint, former])
    assert len(etcd._links._open) <= MAX_CHANNELS
    assert etcd.status(endpoint).leader
