"""Credentials that arrive late, and TLS that breaks during an answer: both are transient failures."""

import json
import socket
import ssl
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from agent.aws.objects import Objects
from agent.aws.read_ahead import Source
from agent.aws.session import Aws
from agent.bucket.snapshot_store import SnapshotStore
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from tests.kit.aws.bucket_contents import CLUSTER, NAME, manifest
from tests.kit.aws.imds_server import LabImds
from tests.kit.aws.moto_server import REAL, REGION, Gateway, tcp_server, unavailable, use_endpoint
from tests.kit.etcd.cluster import wait_until
from tests.kit.tls_material import Authority

ROLE = "meta-data/iam/security-credentials/etcd"


def test_credentials_are_looked_for_until_there_are_some(
    gateway: Gateway, imds: LabImds, monkeypatch: pytest.MonkeyPatch
) -> None:
    """At the first boot the role can be minutes late, and a boto3 client looks for credentials only once."""
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.gateway.url)
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_EC2_METADATA_DISABLED"):
        monkeypatch.delenv(name)
    objects, store = (
        Objects(Aws(REGION), REAL, "late", CLUSTER),
        SnapshotStore(Objects(Aws(REGION), REAL, "late", CLUSTER)),
    )
    requests: tuple[tuple[str, Callable[[], object]], ...] = (
        *[("GetObject", lambda: objects.get("x"))] * 2,
        ("GetObject", lambda: store.verify(manifest())),
        ("PutObject", lambda: store.upload(NAME, iter([b""]))),
    )
    for operation, request in requests:
        with unavailable(UnknownReason.OURS, f"s3:{operation} on .*: Unable to locate credentials"):
            request()
    until = datetime.now(UTC) + timedelta(hours=6)
    found = {"AccessKeyId": "AKIALATE", "SecretAccessKey": "late", "Token": "late", "Expiration": f"{until:%FT%TZ}"}
    imds.texts[ROLE] = json.dumps(found)
    assert objects.get("x") is None
    with pytest.raises(Refused, match="its data is missing"):
        store.verify(manifest())


@pytest.mark.usefixtures("gateway")
def test_a_response_of_s3_tells_its_time() -> None:
    aws = Aws(REGION)
    objects = Objects(aws, REAL, "clock", CLUSTER)
    assert aws.s3_clock.now() is None
    wait_until(lambda: objects.get("x") is None and aws.s3_clock.now(), "no response was quick enough")


def test_tls_that_breaks_in_the_middle_of_an_answer_is_unreachable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority(tmp_path, "amazon")
    pair, context = authority.issue("s3", ("127.0.0.1",)), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)

    def answer(plain: socket.socket) -> None:
        with plain.dup() as below, context.wrap_socket(plain, server_side=True) as inside:
            inside.recv(65536)
            inside.sendall(b'HTTP/1.1 200 OK\r\nContent-Length: 1000\r\nETag: "a"\r\n\r\n{')
            below.sendall(b"\x17\x03\x03\x00\x20" + b"?" * 32)  # a record that cannot be decrypted
            inside.recv(1)  # until the client closes

    with tcp_server(answer) as address:
        use_endpoint(monkeypatch, f"https://{address}")
        monkeypatch.setenv("AWS_CA_BUNDLE", str(authority.cert))
        aws = Aws(REGION)
        objects = Objects(aws, REAL, "etcd", "broken")
        source = Source(aws.bulk_s3(1, timedelta(seconds=5)), objects.request("GetObject", "x"), REAL, "x")
        for read in (lambda: objects.get("x"), source.size_and_etag, lambda: source.range(0, 1000, "a")):
            with unavailable(UnknownReason.UNREACHABLE, "s3:GetObject on .*SSL"):
                read()
