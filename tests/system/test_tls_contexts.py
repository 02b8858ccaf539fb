"""Every client accepts the TLS files that etcd accepts, and names a key that etcd cannot use."""

from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import PrivateFormat

from agent.cli.doctor import certificates
from agent.etcd.channels import LinkPool, TlsFiles
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.settings import loading
from agent.telemetry.metrics import Metrics
from agent.telemetry.status import ServerFiles, Sources, StatusServer
from agent.wiring.status_client import read_agent_status
from tests.kit.tls_material import Authority, Pair

HOST = "127.0.0.1"


@pytest.fixture
def root(tmp_path: Path) -> Authority:
    return Authority(tmp_path, "root")


def read_status(pair: Pair, trusted: Authority) -> object:
    """Return what a command reads from an agent that presents this pair."""
    metrics = Metrics(version="1", rules=["rest"], blockers=[])
    sources = Sources(metrics.exposition, lambda: (True, ""), lambda: (True, ""), lambda: {"cluster": "prod"})
    files = {"ca": trusted.cert, "cert": pair.cert, "key": pair.key}
    config = pair.cert.with_name("config.toml")
    with StatusServer(HOST, 0, sources, ServerFiles(pair.cert, pair.key)) as server:
        lines = ['cluster.name = "prod"', 'storage.bucket = "acme"', 'tls.mode = "files"']
        lines += ["http.tls = true", f'http.listen = "{HOST}:{server.port}"']
        lines += [f'tls.{port}{name} = "{path}"' for port in ("", "peer_") for name, path in files.items()]
        config.write_text("\n".join(lines))
        return read_agent_status(loading.load(config))["cluster"]


def test_a_command_trusts_an_intermediate_ca_without_its_root_but_no_sibling(root: Authority, tmp_path: Path) -> None:
    issuing = Authority(tmp_path, "issuing", issuer=root)
    pair = issuing.issue("member")
    assert read_status(pair, issuing) == "prod"
    with pytest.raises(Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
        read_status(pair, Authority(tmp_path, "sibling", issuer=root))


def test_doctor_trusts_an_intermediate_ca_without_its_root(root: Authority, tmp_path: Path) -> None:
    issuing = Authority(tmp_path, "issuing", issuer=root)
    pair = issuing.issue("member", (HOST,))
    assert certificates.try_handshake(pair.cert, pair.key, issuing.cert, HOST).refused == ""


@pytest.mark.parametrize("form", [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL], ids=["PKCS 8", "OpenSSL"])
def test_an_encrypted_key_is_named(root: Authority, form: PrivateFormat) -> None:
    pair = root.issue("member", (HOST,))
    pair.encrypt_key(form)
    files = TlsFiles(root.cert, pair.cert, pair.key)
    with pytest.raises(Unavailable, match="has a passphrase"):
        files.context()
    with pytest.raises(Unavailable, match="has a passphrase"):
        LinkPool(files).to(ClientUrl(f"https://{HOST}:2379"))  # a channel connects only with its first call
    pairs = certificates.read({"tls.cert": (pair.cert, pair.key, root.cert)}, HOST)
    assert "has a passphrase" in next(certificates.check("files", pairs, None, datetime.now(UTC))).found
