"""This instance's certificates on disk, and how the authorities that a server trusts are read from its handshake."""

import json
import socket
import ssl
import stat
from datetime import timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from agent.model.faults import Refused, Unavailable
from agent.model.host.certificates import UNKNOWN_AUTHORITY
from agent.model.ids import ClientUrl
from agent.tls import certificates
from agent.tls.authorities import ISSUES, Keys, chain_to
from agent.tls.files import read_files
from agent.tls.handshake import read_handshake
from agent.tls.mutual_handshakes import MutualHandshakes
from agent.tls.signing import AUTHORITY_LIFE, CertificateSpec, expiry_of, issue, new_authority, subject_of
from tests.kit.aws.moto_server import Gateway, answering, tcp_server
from tests.kit.examples.bundles import BOM
from tests.kit.tls_material import Authority
from tests.tls.instance import BOTH, FIRST, LIFE, NOW, SECOND, Instance, flight, server_that_trusts, two_authorities


@pytest.fixture
def instance(gateway: Gateway, tmp_path: Path) -> Instance:
    return Instance(tmp_path)


def test_an_issued_set_is_described(instance: Instance) -> None:
    client = instance.client()
    assert client.issued() is None
    client.issue(BOTH)
    found = client.issued()
    assert found is not None
    assert (found.authorities, found.instance, found.address) == (BOTH, "i-0abc", "127.0.0.1")
    assert found.names == ("etcd.example.internal",)
    assert (found.issued_at, found.expires_at) == (NOW, NOW + LIFE)
    assert found.authority_expires_at == NOW + AUTHORITY_LIFE


def test_each_certificate_has_what_etcd_requires(instance: Instance) -> None:
    instance.client().issue(FIRST)
    both = {ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH}
    for name, usages, common_name in (
        ("peer.crt", both, "i-0abc"),
        ("server.crt", both, "i-0abc"),
        ("agent.crt", {ExtendedKeyUsageOID.CLIENT_AUTH}, "root"),
    ):
        certificate = instance.pem(name)
        assert set(certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == usages
        assert certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value == common_name
    names = instance.pem("server.crt").extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["localhost", "etcd.example.internal"]
    with pytest.raises(x509.ExtensionNotFound):
        instance.pem("agent.crt").extensions.get_extension_for_class(x509.SubjectAlternativeName)
    peers = instance.pem("peer.crt").extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert peers.get_values_for_type(x509.DNSName) == [], "addresses alone: etcd would look names up"


def test_the_server_presents_the_chain_until_the_old_authority_ends_and_that_end_is_no_fault(
    instance: Instance,
) -> None:
    began = NOW - AUTHORITY_LIFE + LIFE
    old, new = Keys(new_authority("peers", began), new_authority("clients", began)), instance.keys(2)
    chain = chain_to(old, new, NOW)
    instance.store.record_step(2, ISSUES, "ops", chain)
    tls = certificates.server_tls(instance.root)
    instance.client().issue(SECOND)
    assert tls.cert.read_text().endswith(chain[0])
    found = read_files(tls, tls.cert, self_issued=True).certificates
    assert all(each.warn_from > NOW for each in found)
    instance.now += 2 * LIFE
    instance.client().issue(SECOND)
    assert tls.cert.read_text().count("BEGIN") == 1


def test_keys_are_private_and_fresh_and_two_sets_are_kept(instance: Instance) -> None:
    client, keys = instance.client(), set[bytes]()
    for _ in range(4):
        client.issue(FIRST)
        keys.add((instance.root / "tls" / "current" / "peer.key").read_bytes())
    assert len(keys) == 4
    folders = [each for each in (instance.root / "tls").iterdir() if not each.is_symlink()]
    assert len(folders) == 2
    assert {stat.S_IMODE(each.stat().st_mode) for each in folders} == {0o700}
    assert {stat.S_IMODE(each.stat().st_mode) for each in (instance.root / "tls").glob("*/*.key")} == {0o600}


def test_a_certificate_ends_with_its_authority_at_the_latest(instance: Instance) -> None:
    instance.now = NOW + AUTHORITY_LIFE - timedelta(minutes=5)
    instance.client().issue(FIRST)
    found = instance.client().issued()
    assert found is not None
    assert found.expires_at == NOW + AUTHORITY_LIFE


def test_a_damaged_set_counts_as_none(instance: Instance) -> None:
    instance.client().issue(FIRST)
    for text in ("", "{}", '{"trusted": 1}', "[]", '{"trusted": [1], "issuer": 7}'):
        (instance.root / "tls" / "current" / "about.json").write_text(text)
        assert instance.client().issued() is None
    instance.client().issue(FIRST)
    assert instance.client().issued() is not None


def test_a_set_from_an_older_agent_has_no_names(instance: Instance) -> None:
    instance.client().issue(FIRST)
    path = instance.root / "tls" / "current" / "about.json"
    noted = json.loads(path.read_text())
    del noted["names"]
    path.write_text(json.dumps(noted))
    found = instance.client().issued()
    assert found is not None
    assert (found.authorities, found.names) == (FIRST, None)


def test_an_unreadable_disk_is_refused(instance: Instance) -> None:
    (instance.root / "tls").write_text("a file where the folder should be")
    with pytest.raises(Refused):
        instance.client().issued()
    with pytest.raises(Refused):
        instance.client().issue(FIRST)


def test_another_authority_of_the_same_number_is_refused(instance: Instance) -> None:
    instance.client().issue(FIRST)
    before = (instance.root / "tls" / "current").readlink()
    instance.store = two_authorities()
    with pytest.raises(Refused, match="certificate authority 1 was replaced by another"):
        instance.client().issue(FIRST)
    assert (instance.root / "tls" / "current").readlink() == before
    instance.client().issue(SECOND)


# ---- handshakes


def test_a_server_accepts_the_agents_certificate_and_not_a_peers(instance: Instance) -> None:
    instance.client().issue(FIRST)
    agent, tls = certificates.client_tls(instance.root), certificates.server_tls(instance.root)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tls.cert, tls.key)
    server.load_verify_locations(tls.ca)
    server.verify_mode = ssl.CERT_REQUIRED  # as in etcd

    def greet(plain: socket.socket) -> None:
        with server.wrap_socket(plain, server_side=True) as secured:
            secured.sendall(b"hello")

    def greeting(cert: Path | None, key: Path | None) -> bytes:
        context = ssl.create_default_context(cafile=agent.ca)
        context.load_cert_chain(str(cert), key)
        plain = socket.create_connection(("127.0.0.1", int(address.partition(":")[2])), timeout=30)
        with plain, context.wrap_socket(plain, server_hostname="127.0.0.1") as secured:
            return secured.recv(10)

    with tcp_server(greet) as address:
        assert greeting(agent.cert, agent.key) == b"hello"
        with pytest.raises(ssl.SSLError):
            greeting(tls.peer_cert, tls.peer_key)


def test_another_clusters_authority_of_the_same_number_is_unknown(instance: Instance, tmp_path: Path) -> None:
    other = Instance(tmp_path / "other")
    other.root.mkdir()
    for each in (instance, other):
        each.client().issue(FIRST)
    with server_that_trusts(instance, 1, 2) as url:
        assert other.client().trusted_by([url]) == {url: frozenset({UNKNOWN_AUTHORITY})}


@pytest.mark.parametrize("answer", [b"", b"HTTP/1.1 400 Bad Request\r\n\r\n", b"\x16\x03\x03\x00\x04\x0e\x00\x00\x00"])
def test_an_answer_without_a_certificate_is_unavailable(answer: bytes) -> None:
    with answering([answer]) as address, pytest.raises(Unavailable):
        read_handshake("127.0.0.1", int(address.partition(":")[2]), timedelta(seconds=2))


def test_a_clients_certificate_is_for_any_address() -> None:
    keys = Keys(new_authority("peers", NOW), new_authority("clients", NOW))
    pair = issue(CertificateSpec("app"), keys.clients, NOW, LIFE)
    assert expiry_of(pair.certificate) == NOW + LIFE
    with pytest.raises(x509.ExtensionNotFound):
        x509.load_pem_x509_certificate(pair.certificate.encode()).extensions.get_extension_for_class(
            x509.SubjectAlternativeName
        )


# ---- a change from or to the operator's files


def with_operators_authorities(instance: Instance) -> certificates.OperatorsAuthorities:
    instance.also = certificates.OperatorsAuthorities(
        Authority(instance.root, "clients").cert, Authority(instance.root, "peers").cert
    )
    return instance.also


def test_each_port_trusts_both_of_its_authorities_and_only_during_the_change(instance: Instance) -> None:
    also = with_operators_authorities(instance)
    instance.client().issue(FIRST)
    own, keys = certificates.server_tls(instance.root), instance.keys(1)
    both = certificates.trusting_both(own, instance.root)
    assert both.ca.read_text() == keys.clients.certificate + also.clients.read_text()
    assert both.peer_ca.read_text() == keys.peers.certificate + also.peers.read_text()
    assert (own.ca.read_text(), own.peer_ca.read_text()) == (keys.clients.certificate, keys.peers.certificate)


def test_a_set_without_the_operators_current_authorities_counts_as_none(instance: Instance) -> None:
    instance.client().issue(FIRST)
    for _ in range(2):
        with_operators_authorities(instance)
        assert instance.client().issued() is None
        instance.client().issue(FIRST)
        assert instance.client().issued() is not None


def test_a_byte_order_mark_in_the_operators_file_does_not_keep_etcd_from_starting(instance: Instance) -> None:
    """etcd reads only the combined bundle, and is not started without a set of certificates."""
    also = with_operators_authorities(instance)
    plain = also.peers.read_text()
    also.peers.write_bytes(BOM + plain.encode())
    instance.client().issue(FIRST)
    assert instance.client().issued() is not None
    both = certificates.trusting_both(certificates.server_tls(instance.root), instance.root)
    assert both.peer_ca.read_text() == instance.keys(1).peers.certificate + plain


def test_a_file_without_a_certificate_is_named(instance: Instance) -> None:
    with_operators_authorities(instance).peers.write_text("nothing")
    with pytest.raises(Refused, match=r"peers\.pem holds no certificate"):
        instance.client().issue(FIRST)


def test_the_operators_authority_is_no_reason_to_restart_until_the_change_is_over(instance: Instance) -> None:
    operators = subject_of(with_operators_authorities(instance).clients.read_text())
    instance.client().issue(FIRST)
    certificate = instance.pem("server.crt").public_bytes(serialization.Encoding.DER)
    with answering([flight(certificate, [operators, subject_of(instance.keys(1).clients.certificate)])]) as address:
        tls, plain = ClientUrl(f"https://{address}"), ClientUrl(f"http://{address}")
        assert instance.client().trusted_by([tls, plain]) == {tls: frozenset({1}), plain: frozenset()}
        instance.also = None
        assert instance.client().trusted_by([tls]) == {tls: frozenset({1, UNKNOWN_AUTHORITY})}


def test_only_both_kinds_of_authority_show_a_change_of_mode(tmp_path: Path) -> None:
    own, operators = (new_authority(each, NOW) for each in ("prod etcd clients 000001 0a1b2c3d", "Acme"))
    handshakes = MutualHandshakes(certificates.client_tls(tmp_path), timedelta(seconds=60))
    for trusted, is_change in (((own,), False), ((operators,), False), ((own, operators), True)):
        with answering([flight(b"any", [subject_of(each.certificate) for each in trusted])]) as address:
            assert handshakes.any_trusts_both([ClientUrl(f"https://{address}")]) is is_change
    with answering([b"\x15\x03\x03\x00\x02\x02\x46"]) as only_tls_1_3:
        assert not handshakes.any_trusts_both([ClientUrl(f"https://{only_tls_1_3}")])
