"""What `adopt` reads from real static members, and its probe of their way to this instance."""

from __future__ import annotations

import shlex
import signal
import socket
import subprocess
import threading
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from agent.cli.adopt.checks import access, members, settings
from agent.cli.adopt.checks.cluster import Reader, read
from agent.cli.adopt.checks.facts import ClusterFacts
from agent.cli.adopt.checks.probe import probe
from agent.cli.doctor.finding import Finding, Level
from agent.etcd.auth import Login
from agent.etcd.channels import TlsFiles
from agent.etcd.client import Deadlines, EtcdClient
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import ClientUrl, MemberId, PeerUrl
from agent.model.known import Unknown, UnknownReason
from agent.settings.schema import Etcd
from tests.kit.etcd.calls import PASSWORD, add_when_settled, enable_auth
from tests.kit.etcd.cluster import PATIENCE_S, Cluster, Server, ServerTls, raise_alarm, running, wait_until
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.tls_material import Authority

pytestmark = pytest.mark.etcd

PATIENCE = timedelta(seconds=PATIENCE_S)
PATIENT = Deadlines(status=PATIENCE, read=PATIENCE, change=PATIENCE)
SOURCE = "127.0.0.1"
"""The address from which Linux connects to any loopback address."""


@contextmanager
def reader(tls: TlsFiles | None = None, login: Login | None = None) -> Iterator[Reader]:
    with closing(EtcdClient(tls, PATIENT, login=login)) as etcd:
        yield Reader(etcd, tls)


@pytest.fixture
def agents() -> Iterator[Reader]:
    with reader() as agents:
        yield agents


@pytest.fixture(scope="module")
def three(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Only the environment sets their quota and their limit of operations. No election disturbs a busy machine."""
    environment = {"ETCD_QUOTA_BACKEND_BYTES": "123456789", "ETCD_MAX_TXN_OPS": "500", "ETCD_ELECTION_TIMEOUT": "3000"}
    with running(version.etcd, tmp_path_factory.mktemp("three"), 3, None, **environment) as cluster:
        yield cluster


def urls(cluster: Cluster) -> list[ClientUrl]:
    return [each.client_url for each in cluster.servers]


def here(cluster: Cluster, scheme: str = "http") -> PeerUrl:
    return PeerUrl(f"{scheme}://{cluster.block}.100:2380")


def failures(findings: Iterable[Finding]) -> list[str]:
    return [each.found for each in findings if each.level is Level.FAILURE]


def listed(facts: ClusterFacts) -> Membership:
    assert isinstance(facts.membership, Membership), facts
    return facts.membership


# ---- reading --------------------------------------------------------------------------------------------------------


@pytest.mark.every_line
def test_one_endpoint_reveals_all_members_and_nothing_is_written(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 1, None, ETCD_QUOTA_BACKEND_BYTES="123456789") as cluster, reader() as agents:
        (url,) = urls(cluster)
        wait_until(lambda: "etcd_cluster_version{" in cluster.servers[0].metrics_page("/metrics"), "no version yet")
        before = agents.etcd.status(url).committed_index
        facts = read([url], agents, None, None)
        assert agents.etcd.status(url).committed_index == before
    (member,) = facts.members
    assert (member.url, member.read_failure, member.peer_failure) == (url, None, None)
    assert member.quota_bytes == 123456789
    assert not isinstance(member.command_line, Unknown)
    assert settings.flags_in(member.command_line)["name"] == "m1"
    assert (facts.authenticates, facts.root_failure) == (False, None)


def test_a_setting_in_the_environment_is_unknown_but_for_the_quota(three: Cluster, agents: Reader) -> None:
    facts = read(urls(three)[:1], agents, None, None)
    assert sorted(str(each.url) for each in facts.members) == urls(three)
    found = {each.level: each.found for each in settings.judge(facts.members, Etcd())}
    assert "quota-backend-bytes is 123456789 on m" in found[Level.WARNING]
    assert "max-txn-ops 128" in found[Level.UNKNOWN]


def test_endpoints_of_two_clusters_are_not_read_further(
    three: Cluster, version: EtcdVersion, tmp_path: Path, agents: Reader
) -> None:
    with running(version.etcd, tmp_path, 1) as other:
        facts = read([urls(three)[0], *urls(other)], agents, None, None)
    assert isinstance(facts.membership, Unknown)
    (found,) = failures(members.judge_endpoints(facts))
    assert found.count("is in cluster") == 2


def test_a_dead_member_and_an_alarm_are_named(version: EtcdVersion, tmp_path: Path, agents: Reader) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        dead = next(each for each in cluster.servers if not agents.etcd.status(each.client_url).leads)
        alive = next(each.client_url for each in cluster.servers if each is not dead)
        cluster.kill(dead)
        raise_alarm(alive, agents.etcd.status(alive).member_id, "NOSPACE")
        facts = read([alive], agents, None, None)
    silent, alarm = failures(members.judge_health(facts))
    assert silent.startswith(f"{dead.name} (")
    assert "NOSPACE" in alarm
    (peer,) = failures(access.judge_peer_ports(facts))
    assert f"{dead.peer_url}/members accepts no connection" in peer


def test_a_login_has_the_role_root_or_fails(version: EtcdVersion, tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.write_text(PASSWORD)
    password.chmod(0o600)
    with running(version.etcd, tmp_path, 1) as cluster:
        (url,) = urls(cluster)
        etcdctl = [str(version.etcdctl), f"--endpoints={url}"]
        for words in (f"user add app:{PASSWORD}", "role add r", "role grant-permission r read --from-key=true ''"):
            subprocess.run([*etcdctl, *shlex.split(words)], check=True, capture_output=True)
        subprocess.run([*etcdctl, "user", "grant-role", "app", "r"], check=True, capture_output=True)
        enable_auth(version, url)
        with reader(login=Login("root", password)) as root, reader(login=Login("app", password)) as app:
            with_root = read([url], root, None, None)
            with_app = read([url], app, root, None)
        with reader() as anonymous:
            without = read([url], anonymous, None, None)
    assert (with_root.authenticates, with_root.root_failure) == (True, None)
    assert failures([*access.judge_authentication(with_app), *access.judge_client_ports(with_app, listed(with_app))])
    (refusal,) = members.judge_endpoints(without)
    assert "[auth]" in refusal.fix


# ---- the probe ------------------------------------------------------------------------------------------------------


def test_every_member_connects_and_the_learner_is_gone(three: Cluster, agents: Reader) -> None:
    before = agents.etcd.membership(urls(three)[0])
    for _ in range(2):  # at once, so etcd may derive the ID of the learner that was just removed
        probed = probe(agents.etcd, urls(three), before, here(three), None, wait=PATIENCE)
        assert probed == access.Probed(frozenset(each.id for each in before.members))
        assert agents.etcd.membership(urls(three)[0]) == before


def test_the_learner_of_a_killed_probe_is_removed(three: Cluster, agents: Reader) -> None:
    url = urls(three)[0]
    before = agents.etcd.membership(url)
    add_when_settled(agents.etcd, url, PeerUrl(f"http://{three.block}.101:2380"))
    (leftover,) = agents.etcd.membership(url).learners
    facts = read([url], agents, None, None)
    assert not failures([*members.judge_list(listed(facts), leftover.peer_urls[0]), *members.judge_health(facts)])
    probed = probe(agents.etcd, urls(three), listed(facts), leftover.peer_urls[0], None, wait=PATIENCE)
    assert len(probed.connected) == 3
    assert agents.etcd.membership(url) == before


def test_ctrl_c_removes_the_learner(three: Cluster, agents: Reader) -> None:
    url = urls(three)[0]
    before = agents.etcd.membership(url)
    never_connects = Member(MemberId(1), "absent", ())
    waiting = replace(before, members=(*before.members, never_connects))
    main = threading.get_ident()

    def interrupt() -> None:
        wait_until(lambda: agents.etcd.membership(url).learners, "no learner")
        signal.pthread_kill(main, signal.SIGUSR1)

    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)  # a background job ignores SIGINT
    operator = threading.Thread(target=interrupt)
    operator.start()
    try:
        with pytest.raises(KeyboardInterrupt):
            probe(agents.etcd, urls(three), waiting, PeerUrl(f"http://{three.block}.102:2380"), None, wait=2 * PATIENCE)
    finally:
        operator.join()
        signal.signal(signal.SIGUSR1, previous)
    assert agents.etcd.membership(url) == before


def test_a_taken_peer_port_adds_no_learner(three: Cluster, agents: Reader) -> None:
    url = urls(three)[0]
    before = agents.etcd.membership(url)
    with socket.create_server((f"{three.block}.103", 2380)):
        probed = probe(agents.etcd, urls(three), before, PeerUrl(f"http://{three.block}.103:2380"), None)
    assert probed.failure is not None
    assert "cannot listen at" in probed.failure.detail
    assert agents.etcd.membership(url) == before


# ---- TLS ------------------------------------------------------------------------------------------------------------


class TlsPeer(Server):
    @property
    def peer_url(self) -> PeerUrl:
        return PeerUrl(f"https://{self.address}:2380")


def files(authority: Authority, name: str, *addresses: str, trusts: Authority | None = None) -> TlsFiles:
    pair = authority.issue(name, addresses)
    return TlsFiles((trusts or authority).cert, pair.cert, pair.key)


@contextmanager
def secured(version: EtcdVersion, folder: Path, authority: Authority, *sources: str) -> Iterator[Cluster]:
    """Run one member that requires certificates on both ports. Its own also names `sources`."""
    with running(version.etcd, folder, 0) as cluster:
        address = f"{cluster.block}.1"
        pair = authority.issue("member", (address, *sources))
        server = TlsPeer(version.etcd, "old", address, folder, ServerTls(pair, authority.cert))
        server.environment = {
            "ETCD_PEER_CERT_FILE": str(pair.cert),
            "ETCD_PEER_KEY_FILE": str(pair.key),
            "ETCD_PEER_TRUSTED_CA_FILE": str(authority.cert),
            "ETCD_PEER_CLIENT_CERT_AUTH": "true",
        }
        cluster.servers = cluster.started = [server]
        cluster.start()
        yield cluster


def test_the_operators_certificate_reads_what_the_agents_cannot(version: EtcdVersion, tmp_path: Path) -> None:
    old, other = Authority(tmp_path, "old"), Authority(tmp_path, "other")
    good, foreign = files(old, "good", SOURCE), files(other, "foreign", SOURCE, trusts=old)
    with secured(version, tmp_path, old) as cluster, reader(good) as trusted, reader(foreign) as untrusted:
        (member,) = read(urls(cluster), trusted, None, good).members
        assert (member.url, member.peer_failure, member.serves_anonymous) == (urls(cluster)[0], None, False)
        assert isinstance(member.quota_bytes, int)
        for peer_files in (foreign, files(old, "elsewhere", "10.0.0.1"), files(old, "wary", SOURCE, trusts=other)):
            (member,) = read(urls(cluster), untrusted, trusted, peer_files).members
            assert isinstance(member.status, MemberStatus)
            assert isinstance(member.url, Unknown)
            assert member.peer_failure is not None
            assert member.peer_failure.why is UnknownReason.OURS


def test_the_probe_proves_mutual_trust(version: EtcdVersion, tmp_path: Path) -> None:
    old = Authority(tmp_path, "old")
    with secured(version, tmp_path, old, SOURCE) as cluster, reader(files(old, "agent")) as agents:
        before, own = agents.etcd.membership(urls(cluster)[0]), files(old, "own", f"{cluster.block}.100")
        probed = probe(agents.etcd, urls(cluster), before, here(cluster, "https"), own, wait=PATIENCE)
    assert probed.connected == {before.members[0].id}


@pytest.mark.long
@pytest.mark.parametrize("fault", ["our certificate", "their authority", "their address"])
def test_the_probe_says_why_tls_fails(version: EtcdVersion, tmp_path: Path, fault: str) -> None:
    old, other = Authority(tmp_path, "old"), Authority(tmp_path, "other")
    sources = () if fault == "their address" else (SOURCE,)
    with secured(version, tmp_path, old, *sources) as cluster, reader(files(old, "agent")) as agents:
        issuer, trusted = (other if fault == "our certificate" else old), (other if fault == "their authority" else old)
        own = files(issuer, "own", f"{cluster.block}.100", trusts=trusted)
        before = agents.etcd.membership(urls(cluster)[0])
        probed = probe(agents.etcd, urls(cluster), before, here(cluster, "https"), own)
        assert agents.etcd.membership(urls(cluster)[0]) == before
    assert not probed.connected
    assert probed.rejected.keys() == {SOURCE}
