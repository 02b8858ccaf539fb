"""Which CAs count for AWS. OpenSSL's variables put a made-up CA into the system's store."""

import json
import re
import ssl
import subprocess
import sys
from contextlib import contextmanager
from datetime import UTC, datetime
from hashlib import sha1
from pathlib import Path

import pytest
from botocore.httpsession import get_cert_path

from agent.aws.errors import ApiCall
from agent.aws.session import Aws
from agent.aws.trust import TrustingSession
from agent.cli.doctor.clock import compare_with_s3
from agent.model.faults import CallError
from agent.model.known import UnknownReason
from tests.kit.aws.moto_server import PATIENT, REGION, tcp_server, unavailable, use_endpoint
from tests.kit.checkout import ROOT
from tests.kit.tls_material import Authority

ADVICE = "not trusted.*the system's store.*AWS_CA_BUNDLE"
EMPTY_ANSWER = (
    b"HTTP/1.1 200 OK\r\nDate: Fri, 01 Jan 2027 00:00:00 GMT\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
)


@contextmanager
def serving(authority, requests):
    """Yield the URL of a server with a certificate of this CA. It notes the first line of each request."""
    pair, context = authority.issue("server", ("127.0.0.1",)), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)

    def answer(plain):
        with context.wrap_socket(plain, server_side=True) as secured:
            requests.append(secured.recv(65536).decode().splitlines()[0])
            secured.sendall(EMPTY_ANSWER)

    with tcp_server(answer) as address:
        yield f"https://{address}"


@pytest.fixture
def company(tmp_path):
    return Authority(tmp_path, "company", strict=True)  # urllib3 demands that of a proxy's CA


@pytest.fixture
def requests():
    return []


@pytest.fixture(autouse=True)
def url(company, requests, tmp_path, monkeypatch):
    """The endpoint of all services. The system has no store, and no variable names a bundle."""
    for name in ("AWS_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "NO_PROXY", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.setenv(name, str(tmp_path / "missing"))
    monkeypatch.setenv("HOME", str(tmp_path))
    with serving(company, requests) as endpoint:
        use_endpoint(monkeypatch, endpoint)
        yield endpoint


def write_config(text, tmp_path, monkeypatch):
    (config := tmp_path / "config").write_text(text)
    monkeypatch.setenv("AWS_CONFIG_FILE", str(config))


def bundle_in_use():
    return TrustingSession().create_client("s3", REGION)._endpoint.http_session._verify


def ask():
    Aws(REGION, PATIENT, PATIENT).call(ApiCall("s3", "HeadObject"), Bucket="bucket", Key="key")


def transfer():
    Aws(REGION).bulk_s3(1, PATIENT).head_object(Bucket="bucket", Key="key")


def compare_clocks():
    compare_with_s3("bucket", REGION, lambda: datetime.now(UTC))


@pytest.mark.parametrize("request_of", [ask, transfer, compare_clocks])
def test_the_systems_store_is_trusted(request_of, company, requests, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(company.cert))
    request_of()
    assert len(requests) == 1


def test_a_store_may_be_a_folder_with_dangling_links(company, requests, tmp_path, monkeypatch):
    (folder := tmp_path / "certs").mkdir()
    (folder / "0123abcd.0").symlink_to(company.cert)
    (folder / "4567abcd.0").symlink_to("removed.pem")
    monkeypatch.setenv("SSL_CERT_DIR", str(folder))
    ask()
    assert len(requests) == 1


def test_a_certificate_that_is_not_trusted_gets_advice(tmp_path, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(Authority(tmp_path, "other").cert))
    with unavailable(UnknownReason.OURS, ADVICE):
        ask()


@pytest.mark.parametrize("has_store", [False, True])
def test_botocores_own_authorities_stay(has_store, company, monkeypatch):
    def authorities_in(file):
        return set(ssl.create_default_context(cafile=file).get_ca_certs(binary_form=True))

    if has_store:
        monkeypatch.setenv("SSL_CERT_FILE", str(company.cert))
    added = authorities_in(company.cert) if has_store else set()
    assert authorities_in(bundle_in_use()) == authorities_in(get_cert_path(True)) | added


def test_the_bundle_is_read_once_for_all_connections_and_clients(company, requests, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(company.cert))
    ask()
    Path(bundle_in_use()).write_text("no certificate")
    transfer()
    assert len(requests) == 2


def test_a_trusted_certificate_must_name_the_endpoint(url, company, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(company.cert))
    monkeypatch.setenv("AWS_ENDPOINT_URL", url.replace("127.0.0.1", "localhost"))
    with unavailable(UnknownReason.OURS, "SSL validation failed.*match"):
        ask()


@pytest.mark.parametrize("way", ["AWS_CA_BUNDLE", "ca_bundle", "REQUESTS_CA_BUNDLE"])
def test_a_named_bundle_replaces_the_systems_store(way, company, tmp_path, monkeypatch):
    bundle = tmp_path / "bundle.pem"
    if way == "ca_bundle":
        write_config(f"[default]\nca_bundle = {bundle}\n", tmp_path, monkeypatch)
    else:
        monkeypatch.setenv(way, str(bundle))

    company.cert.copy(bundle)
    ask()

    monkeypatch.setenv("SSL_CERT_FILE", str(company.cert))
    Authority(tmp_path, "other").cert.copy(bundle)
    with unavailable(UnknownReason.OURS, ADVICE):
        ask()


PROFILES = """
[profile keys]
aws_access_key_id = AKIATEST
aws_secret_access_key = test
[profile role]
role_arn = arn:aws:iam::123456789012:role/trust
source_profile = keys
[profile web]
role_arn = arn:aws:iam::123456789012:role/trust
web_identity_token_file = {token}
[profile sso]
sso_start_url = start
sso_region = eu-west-1
sso_account_id = 123456789012
sso_role_name = trust
"""

ASKS = """
import sys
from agent.aws.errors import ApiCall
from agent.aws.session import Aws
Aws("eu-west-1", profile=sys.argv[1]).call(ApiCall("s3", "HeadObject"), Bucket="bucket", Key="key")
"""


@pytest.mark.tier("push")
@pytest.mark.parametrize(("profile", "first"), [("role", "POST / "), ("web", "POST / "), ("sso", "GET /federation/")])
def test_providers_of_credentials_trust_the_store(profile, first, company, requests, tmp_path, monkeypatch):
    def failure():
        """Ask in a new process, because botocore finds the folder of SSO's tokens when it is imported."""
        done = subprocess.run(
            [sys.executable, "-c", ASKS, profile], cwd=ROOT, check=False, capture_output=True, text=True
        )
        return done.stderr.splitlines()[-1]

    token = tmp_path / ".aws/sso/cache" / f"{sha1(b'start', usedforsecurity=False).hexdigest()}.json"
    token.parent.mkdir(parents=True)
    token.write_text(json.dumps({"accessToken": "made-up", "expiresAt": "2999-01-01T00:00:00Z"}))
    write_config(PROFILES.format(token=token), tmp_path, monkeypatch)
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", "1")

    assert re.search(ADVICE, failure())
    assert not requests

    monkeypatch.setenv("SSL_CERT_FILE", str(company.cert))
    assert "cannot be read" in failure()  # the answer has no credentials
    assert requests[0].startswith(first)


def test_a_proxy_with_tls_is_verified_by_the_store(url, company, requests, monkeypatch):
    monkeypatch.setenv("HTTPS_PROXY", url)
    with pytest.raises(CallError, match=ADVICE):
        ask()
    assert not requests

    monkeypatch.setenv("SSL_CERT_FILE", str(company.cert))
    with pytest.raises(CallError):  # this proxy passes nothing on
        ask()
    assert requests[0].startswith("CONNECT 127.0.0.1:")
