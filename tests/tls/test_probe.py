"""The probe of new connections: what it reads from the TLS files, and its handshakes with real etcd."""

import hashlib
import shutil
import socket
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from agent.etcd.channels import TlsFiles
from agent.host.etcd_authorities import VARIABLE, mark
from agent.host.etcd_launch import ServerTls
from agent.model.faults import Unavailable
from agent.model.host.disk import EtcdRunning
from agent.model.host.tls import Port
from agent.model.ids import ClientUrl
from agent.model.known import NOT_ASKED
from agent.tls.files import read_files
from agent.tls.probe import HandshakeProbe
from tests.kit.etcd.secured import Secured, secured
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.examples.bundles import BOM, MISREAD, READ_WHOLE
from tests.kit.tls_material import Authority, Pair

HOUR, MINUTE = timedelta(hours=1), timedelta(minutes=1)
NOWHERE = ClientUrl("https://127.0.0.1:1")


def files(ca: Path, pair: Pair) -> ServerTls:
    return ServerTls(ca, pair.cert, pair.key, ca, pair.cert, pair.key)


def probe(tls: ServerTls, within: timedelta = MINUTE, *, operators_bundles: bool = True) -> HandshakeProbe:
    agent = TlsFiles(tls.ca, tls.cert, tls.key)
    return HandshakeProbe(tls, agent, within, self_issued=False, operators_bundles=operators_bundles)


def joined(path: Path, *parts: Path) -> Path:
    path.write_text("".join(each.read_text() for each in parts))
    return path


def test_only_the_authorities_above_a_certificate_are_needed(tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    root, namesake = Authority(tmp_path, "root"), Authority(tmp_path / "other", "root", valid=9 * HOUR)
    between = Authority(tmp_path, "between", valid=-MINUTE, issuer=root)
    pair = between.issue("member")
    joined(pair.cert, pair.cert, between.cert, pair.key)
    found = probe(files(joined(tmp_path / "bundle", namesake.cert, root.cert), pair)).files()
    of_peers = [each for each in found.certificates if each.port is Port.PEER]
    assert [(each.name.partition(" in ")[0], each.is_needed) for each in of_peers] == [
        ("the peer certificate", True),
        ("the CA CN=between", True),
        ("the CA CN=root", False),
        ("the CA CN=root", True),
    ]
    why = found.why_invalid(datetime.now(UTC), Port.CLIENT, authorities_too=True)
    assert why.startswith(f"the CA CN=between in {pair.cert} exp")
    assert not found.unusable


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (None, "cannot be read"),
        ("", "no certificate"),
        ("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "a damaged certificate"),
        ("-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n", "etcd accepts only certificates"),
    ],
)
def test_a_bad_bundle_is_named_and_hides_no_other_file(tmp_path: Path, text: str | None, why: str) -> None:
    authority, bundle = Authority(tmp_path, "ca"), tmp_path / "bundle"
    if text is not None:
        bundle.write_text(text)
    asking = probe(files(bundle, authority.issue("member")))
    assert why in asking.files().unusable
    assert len(asking.files().certificates) == 2
    assert "do not load" in str(asking.refusal(NOWHERE, Port.CLIENT))
    shutil.copy(authority.cert, bundle)
    assert not asking.files().unusable


def test_a_bundle_changes_with_its_certificates_and_not_with_its_text(tmp_path: Path) -> None:
    one, two = Authority(tmp_path, "one"), Authority(tmp_path, "two")
    tls = files(joined(tmp_path / "bundle", one.cert, two.cert), one.issue("member"))
    started, asking = EtcdRunning(1, authorities=mark(tls)[VARIABLE]), probe(tls)
    tls.ca.write_text(f"# ours\n{two.cert.read_text()}{one.cert.read_text() * 2}".replace("\n", "\r\n"))
    assert asking.bundles_changed(started, NOWHERE) is False
    joined(tls.ca, one.cert, Authority(tmp_path, "two").cert)
    assert asking.bundles_changed(started, NOWHERE) is True
    assert probe(tls, operators_bundles=False).bundles_changed(started, NOWHERE) == NOT_ASKED


@pytest.mark.parametrize("form", MISREAD)
def test_a_bundle_that_etcd_would_misread_is_named_and_its_repair_is_a_change(tmp_path: Path, form: str) -> None:
    one, two = Authority(tmp_path, "one"), Authority(tmp_path, "two")
    tls = files(tmp_path / "bundle", one.issue("member"))
    tls.ca.write_bytes(MISREAD[form](one.cert.read_bytes(), two.cert.read_bytes()))
    started, asking = EtcdRunning(1, authorities=mark(tls)[VARIABLE]), probe(tls)
    assert asking.files().misread.startswith(f"{tls.ca} cannot be used: etcd would skip")

    joined(tls.ca, one.cert, two.cert)
    assert (asking.files().unusable, asking.files().misread) == ("", "")
    assert asking.bundles_changed(started, NOWHERE) is True


def test_a_bundle_with_which_etcd_still_works_is_no_obstacle_to_a_recovery(tmp_path: Path) -> None:
    """`recover` refuses instances with an `unusable` file."""
    retired, current = Authority(tmp_path, "retired"), Authority(tmp_path, "current")
    tls = files(tmp_path / "bundle", current.issue("member"))
    tls.ca.write_bytes(BOM + retired.cert.read_bytes() + current.cert.read_bytes())
    contents = probe(tls).files()
    assert contents.unusable == ""
    assert "etcd would skip 1 of its 2 certificates" in contents.misread
    assert any(certificate.is_authority and certificate.is_needed for certificate in contents.certificates)


@pytest.mark.parametrize("form", READ_WHOLE)
def test_the_form_of_a_bundle_that_etcd_reads_whole_is_no_change(tmp_path: Path, form: str) -> None:
    one, two = Authority(tmp_path, "one"), Authority(tmp_path, "two")
    tls = files(joined(tmp_path / "bundle", one.cert, two.cert), one.issue("member"))
    started, asking = EtcdRunning(1, authorities=mark(tls)[VARIABLE]), probe(tls)
    tls.ca.write_bytes(READ_WHOLE[form](one.cert.read_bytes(), two.cert.read_bytes()))
    contents = read_files(tls, tls.cert, self_issued=False)
    assert (contents.unusable, contents.misread) == ("", "")
    assert asking.bundles_changed(started, NOWHERE) is False


@pytest.mark.parametrize("file", ["cert", "key"])
def test_a_byte_order_mark_makes_a_certificate_or_a_key_unusable(tmp_path: Path, file: str) -> None:
    authority = Authority(tmp_path, "ca")
    tls = files(authority.cert, authority.issue("member"))
    path = getattr(tls, file)
    path.write_bytes(BOM + path.read_bytes())
    unusable = probe(tls).files().unusable
    assert unusable.startswith(f"{path} cannot be used")
    assert "byte order mark" in unusable


def test_the_digest_is_that_of_the_last_release(tmp_path: Path) -> None:
    """Otherwise an upgrade of the agents, or a return, would restart every etcd."""
    authority = Authority(tmp_path, "ca")
    base64_text = "".join(authority.cert.read_text().splitlines()[1:-1])
    released = hashlib.sha256(f"{base64_text};{base64_text}".encode()).hexdigest()
    assert mark(files(authority.cert, authority.issue("member"))) == {VARIABLE: released}


def test_a_server_that_is_silent_or_down_refuses_nothing(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "ca")
    asking = probe(files(authority.cert, authority.issue("member")), timedelta(milliseconds=50))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        for url in (NOWHERE, f"https://127.0.0.1:{silent.getsockname()[1]}"):
            with pytest.raises(Unavailable):
                asking.refusal(url, Port.CLIENT)
    assert asking.refusal("http://127.0.0.1:1", Port.PEER) is None


@pytest.fixture(scope="module")
def etcd(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    yield from secured(version.etcd, tmp_path_factory.mktemp("probed"), asks_for_certificates=True)


@pytest.mark.etcd
@pytest.mark.every_line
def test_a_handshake_tells_which_side_refuses(etcd: Secured) -> None:
    def refusals(trusted: Authority, pair: Pair) -> set[bool | None]:
        """With TLS 1.3, etcd's alert races with the end of the connection."""
        asking = probe(files(trusted.cert, pair))
        found = (asking.refusal(etcd.endpoint, Port.CLIENT) for _ in range(50))
        return {each and each.by_etcd for each in found}

    ours, other = etcd.ca, etcd.other_ca
    assert refusals(ours, ours.issue("valid")) == {None}
    assert refusals(ours, ours.issue("expired", valid=-MINUTE)) == {True}
    assert refusals(ours, other.issue("foreign")) == {True}
    assert refusals(other, ours.issue("valid")) == {False}


@pytest.mark.etcd
def test_a_certificate_that_is_only_for_servers_is_named(etcd: Secured) -> None:
    pair = etcd.ca.issue("only-a-server", client=False)
    refusal = probe(files(etcd.ca.cert, pair)).refusal(etcd.endpoint, Port.CLIENT)
    assert f"{pair.cert} lacks the use clientAuth" in refusal.why
    assert refusal.is_of_agent


@pytest.mark.etcd
def test_an_etcd_without_its_key_refuses_every_client(etcd: Secured, tmp_path: Path) -> None:
    key = etcd.cluster.tls.pair.key
    saved = key.rename(tmp_path / "saved")
    try:
        refusal = probe(files(etcd.ca.cert, etcd.ca.issue("valid"))).refusal(etcd.endpoint, Port.CLIENT)
    finally:
        saved.rename(key)
    assert "cannot load its own" in refusal.why
    assert not refusal.is_of_agent


def test_files_that_do_not_load_concern_clients_only_if_etcd_reads_them_for_each_connection(tmp_path: Path) -> None:
    pair = Authority(tmp_path, "ca").issue("member")
    asking = probe(files(tmp_path / "missing", pair))
    assert asking.refusal(NOWHERE, Port.CLIENT).is_of_agent
    pair.key.unlink()
    assert not asking.refusal(NOWHERE, Port.CLIENT).is_of_agent


@pytest.mark.etcd
@pytest.mark.every_line
def test_an_etcd_without_a_digest_is_judged_by_names_once(etcd: Secured, tmp_path: Path) -> None:
    tls, unmarked = files(joined(tmp_path / "bundle", etcd.ca.cert), etcd.ca.issue("member")), EtcdRunning(1)
    asking = probe(tls)
    assert asking.bundles_changed(unmarked, etcd.endpoint) is False
    joined(tls.ca, etcd.ca.cert, Authority(tmp_path, "ca").cert)
    assert asking.bundles_changed(unmarked, etcd.endpoint) is True
    joined(tls.ca, etcd.ca.cert, etcd.other_ca.cert)
    assert probe(tls).bundles_changed(unmarked, etcd.endpoint) is True


def test_a_key_that_is_missing_or_of_another_certificate_is_named(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "root")
    pair, other = authority.issue("member"), authority.issue("other")
    asking = probe(files(authority.cert, pair))
    assert not asking.files().unusable
    saved = pair.key.rename(tmp_path / "saved")
    assert str(pair.key) in asking.files().unusable
    other.key.rename(pair.key)
    assert str(pair.key) in asking.files().unusable
    saved.rename(pair.key)
    assert not asking.files().unusable
