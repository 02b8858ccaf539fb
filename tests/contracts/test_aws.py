"""Credentials that come late, and TLS that breaks in the middle of an answer: both pass, and the agent goes on."""

from __future__ import annotations

import json
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from agent.aws.objects import Objects
from agent.aws.read_ahead import Source
from agent.aws.session import Aws
from agent.bucket.snapshot_store import SnapshotStore
from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import UnknownReason
from agent.model.snapshot import Manifest, Origin, SnapshotName
from tests.contracts import test_imds as metadata
from tests.contracts.aws_stand_in import REAL, REGION, Gateway, use_endpoint
from tests.contracts.test_imds import Stand
from tests.contracts.tls_material import Authority

imds = metadata.imds

ROLES = "/latest/meta-data/iam/security-credentials/"
NEVER_TAKEN = Manifest(
    SnapshotName(GenerationNumber(1), 1, datetime(2026, 11, 22, 7, tzinfo=UTC)),
    *("late", Origin.SCHEDULE, InstanceId("i-0a"), "0", "3.5.30", 1, "", 1),
)


# ---- credentials -----------------------------------------------------------------------------------------------------


@pytest.fixture
def role(gateway: Gateway, imds: Stand, monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """Only IMDS has credentials, and it has none until this is called."""
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_EC2_METADATA_DISABLED"):
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.gateway.url)
    until = datetime.now(UTC) + timedelta(hours=6)
    found = {"AccessKeyId": "AKIALATE", "SecretAccessKey": "late", "Token": "late", "Expiration": f"{until:%FT%TZ}"}

    def attach() -> None:
        imds.texts |= {ROLES: "etcd", f"{ROLES}etcd": json.dumps(found)}

    return attach


def test_credentials_are_looked_for_until_there_are_some(role: Callable[[], None]) -> None:
    """At an instance's first boot its role may be minutes late: S3 is asked first, and was never heard again."""
    aws = Aws(REGION)
    objects = Objects(aws, REAL, "etcd", "late")
    for _ in range(2):
        with pytest.raises(Unavailable, match=r"s3:GetObject on .*: Unable to locate credentials") as none:
            objects.get("x")
        assert none.value.unknown.why is UnknownReason.OURS
    role()
    assert objects.get("x") is None


def test_so_they_are_for_snapshots(role: Callable[[], None]) -> None:
    store = SnapshotStore(Aws(REGION), REAL, "etcd", "late")
    with pytest.raises(Unavailable, match=r"s3:GetObject on .*: Unable to locate credentials") as none:
        store.verify(NEVER_TAKEN)
    assert none.value.unknown.why is UnknownReason.OURS
    with pytest.raises(Unavailable, match=r"s3:PutObject on .*: Unable to locate credentials"):
        store.upload(NEVER_TAKEN.name, iter([b""]))
    role()
    with pytest.raises(Refused, match="its data is missing"):
        store.verify(NEVER_TAKEN)


# ---- TLS -------------------------------------------------------------------------------------------------------------


@contextmanager
def breaking(authority: Authority) -> Iterator[str]:
    """An S3 whose every answer begins well, and goes on with a record that TLS cannot decrypt."""
    pair = authority.issue("s3", ("127.0.0.1",))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)

    def answer(listener: socket.socket) -> None:
        while True:
            try:
                plain, _ = listener.accept()
            except OSError:
                return
            with plain.dup() as below, suppress(OSError), context.wrap_socket(plain, server_side=True) as inside:
                inside.recv(65536)
                inside.sendall(b'HTTP/1.1 200 OK\r\nContent-Length: 1000\r\nETag: "a"\r\n\r\n{')
                below.sendall(b"\x17\x03\x03\x00\x20" + b"?" * 32)
                inside.recv(1)  # until the other side gives up

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=answer, args=(listener,), daemon=True)
        thread.start()
        yield f"https://127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)
        thread.join(5)


def test_tls_that_breaks_in_the_middle_of_an_answer_is_an_answer_that_did_not_come(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority(tmp_path, "amazon")
    with breaking(authority) as url:
        use_endpoint(monkeypatch, url)
        monkeypatch.setenv("AWS_CA_BUNDLE", str(authority.cert))
        aws = Aws(REGION)
        objects = Objects(aws, REAL, "etcd", "broken")
        source = Source(aws.bulk_s3(1, timedelta(seconds=5)), objects.request("GetObject", "x"), REAL, "x")
        for read in (lambda: objects.get("x"), source.size_and_etag, lambda: source.range(0, 1000, "a")):
            with pytest.raises(Unavailable, match=r"s3:GetObject on .*SSL") as broken:
                read()
            assert broken.value.unknown.why is UnknownReason.UNREACHABLE
