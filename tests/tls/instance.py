"""An instance that issues its certificates in a folder, and a server that names the authorities it trusts."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from uuid import uuid4

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from agent.aws.session import Aws
from agent.model.host.certificates import Authorities
from agent.model.ids import ClientUrl, Nonce
from agent.tls.authorities import AuthorityStore, Keys
from agent.tls.certificate_sets import CertificateSets
from agent.tls.certificates import CertifiedInstance, InstanceCertificates, OperatorsAuthorities
from agent.tls.signing import subject_of
from tests.kit.aws.moto_server import PATIENT, REGION, answering

NOW = datetime.now(UTC).replace(microsecond=0)
LIFE = timedelta(days=1)
FIRST, BOTH, SECOND = Authorities((1,), 1), Authorities((1, 2), 1), Authorities((2,), 2)


@cache
def aws_at(endpoint: str) -> Aws:
    return Aws(REGION, PATIENT, PATIENT)


def two_authorities() -> AuthorityStore:
    """Return a new path in moto's Parameter Store, with the authorities 1 and 2."""
    aws = aws_at(os.environ["AWS_ENDPOINT_URL"])
    store = AuthorityStore(
        aws, f"/etcd-asg-agent/{uuid4().hex}", "alias/aws/ssm", "s3://acme-etcd/etcd/prod", lambda: NOW
    )
    for number in (1, 2):
        store.create(number, "i-a")
    return store


@dataclass
class Instance:
    """An instance's folder, clock and authorities."""

    root: Path
    store: AuthorityStore = field(default_factory=two_authorities)
    now: datetime = NOW
    issues: int = 0
    also: OperatorsAuthorities | None = None
    state: Path | None = None

    def client(self) -> InstanceCertificates:
        here = CertifiedInstance("i-0abc", "127.0.0.1", ("etcd.example.internal",))
        within = timedelta(seconds=10)
        sets = CertificateSets(self.root, self.state)
        return InstanceCertificates(sets, self.store, here, LIFE, lambda: self.now, self.nonce, within, self.also)

    def keys(self, number: int) -> Keys:
        return self.store.keys([number])[number]

    def nonce(self) -> Nonce:
        self.issues += 1
        return Nonce(f"{self.issues:08x}")

    def pem(self, name: str) -> x509.Certificate:
        return x509.load_pem_x509_certificate((self.root / "tls" / "current" / name).read_bytes())


def flight(certificate: bytes, authorities: list[bytes]) -> bytes:
    """Return a TLS 1.2 server's first messages, with the certificate split across two records."""

    def vector(width: int, data: bytes) -> bytes:
        return len(data).to_bytes(width) + data

    def message(kind: int, body: bytes) -> bytes:
        return bytes([kind]) + vector(3, body)

    def record(data: bytes) -> bytes:
        return b"\x16\x03\x03" + vector(2, data)

    names = b"".join(vector(2, each) for each in authorities)
    shown = message(11, vector(3, vector(3, certificate)))
    request = message(13, vector(1, b"\x01\x40") + vector(2, b"\x04\x03") + vector(2, names))
    hello, done = message(2, b"\x03\x03" + bytes(36)), message(14, b"")
    return record(hello + shown[:50]) + record(shown[50:]) + record(request + done)


@contextmanager
def server_that_trusts(instance: Instance, *numbers: int) -> Iterator[ClientUrl]:
    certificate = instance.pem("server.crt").public_bytes(serialization.Encoding.DER)
    subjects = [subject_of(instance.keys(number).clients.certificate) for number in numbers]
    with answering([flight(certificate, subjects)]) as address:
        yield ClientUrl(f"https://{address}")
