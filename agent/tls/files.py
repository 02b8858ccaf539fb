"""Reads the dates of all certificates in the TLS files, and finds the CAs that they depend on."""

from __future__ import annotations

import base64
from collections.abc import Iterator, Sequence
from datetime import timedelta
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.x509.oid import ExtendedKeyUsageOID

from agent.host.etcd_authorities import pem_blocks
from agent.host.etcd_launch import ServerTls
from agent.model.etcd.risky_flags import KeyKind
from agent.model.host.certificates import BACKDATE
from agent.model.host.tls import CertificateInUse, Port, TlsFileContents, warning_begins


def read_files(tls: ServerTls, agent_cert: Path, *, self_issued: bool) -> TlsFileContents:
    """Return what the files hold.

    Certificates that the agent issues are backdated. Their chain leads to retired CAs, whose end is no fault.
    """
    backdated = BACKDATE if self_issued else timedelta(0)
    unusable: list[str] = []

    def read(path: Path, *, is_bundle: bool) -> list[x509.Certificate]:
        try:
            return certificates_in(path, is_bundle=is_bundle)
        except OSError as error:
            unusable.append(f"{path} cannot be read: {error.strerror or error}")
        except ValueError as error:
            unusable.append(f"{path} cannot be used: {error}")
        return []

    ports = (
        (Port.CLIENT, tls.ca, {agent_cert: "the agent's certificate", tls.cert: "the server certificate"}),
        (Port.PEER, tls.peer_ca, {tls.peer_cert: "the peer certificate"}),
    )
    found: list[CertificateInUse] = []
    for port, bundle, roles in ports:
        authorities = dict.fromkeys(read(bundle, is_bundle=True), bundle)
        needed: set[x509.Certificate] = set()
        for path, role in reversed(roles.items()):
            chain = read(path, is_bundle=False)[: 1 if self_issued else None]
            authorities = dict.fromkeys(chain[1:], path) | authorities
            for leaf in chain[:1]:
                begins = leaf.not_valid_before_utc
                ends = leaf.not_valid_after_utc
                warn_from = warning_begins(begins + backdated, ends)
                found.append(CertificateInUse(f"{role} in {path}", port, begins, warn_from, ends))
                needed.update(_issuers(leaf, list(authorities)))
        found += [_authority(each, path, port, is_needed=each in needed) for each, path in authorities.items()]

    return TlsFileContents(tuple(found), next(iter(unusable), ""))


def certificates_in(path: Path, *, is_bundle: bool) -> list[x509.Certificate]:
    """Return a PEM file's certificates. Raise OSError or ValueError. etcd refuses a bundle with any other block."""
    blocks = pem_blocks(path)
    if is_bundle and (other := next((kind for kind, _ in blocks if kind != b"CERTIFICATE"), None)):
        raise ValueError(f"it holds a block of the kind {other.decode()}, and etcd accepts only certificates")

    try:
        found = [x509.load_der_x509_certificate(base64.b64decode(b)) for kind, b in blocks if kind == b"CERTIFICATE"]
        for certificate in found:
            certificate.subject, certificate.issuer  # noqa: B018 - the library parses them on first use
    except (ValueError, TypeError, x509.InvalidVersion) as error:
        raise ValueError("it holds a damaged certificate") from error
    if not found:
        raise ValueError("it holds no certificate in PEM")

    return found


def is_only_for_servers(path: Path) -> bool:
    """Return whether the first certificate in the file names its uses, and a client's is not among them."""
    try:
        uses = certificates_in(path, is_bundle=False)[0].extensions.get_extension_for_class(x509.ExtendedKeyUsage)
    except (OSError, ValueError, x509.ExtensionNotFound, x509.DuplicateExtension):
        return False
    return {ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}.isdisjoint(uses.value)


def key_kind_in(path: Path) -> KeyKind | None:
    """Return the kind of key of the file's first certificate, or None if it cannot be read."""
    try:
        key = certificates_in(path, is_bundle=False)[0].public_key()
    except (OSError, ValueError, UnsupportedAlgorithm):
        return None
    return KeyKind.RSA if isinstance(key, RSAPublicKey) else KeyKind.ECDSA  # Ed25519 uses ECDSA's suites


def _authority(certificate: x509.Certificate, path: Path, port: Port, *, is_needed: bool) -> CertificateInUse:
    begins = certificate.not_valid_before_utc
    ends = certificate.not_valid_after_utc
    name = f"the CA {certificate.subject.rfc4514_string()} in {path}"
    warn_from = warning_begins(begins, ends, is_authority=True)
    return CertificateInUse(name, port, begins, warn_from, ends, is_authority=True, is_needed=is_needed)


def _issuers(certificate: x509.Certificate, candidates: Sequence[x509.Certificate]) -> Iterator[x509.Certificate]:
    """Yield the chain above a certificate. Of a CA and its renewal, the one that lasts longer counts."""
    issuers = [candidate for candidate in candidates if _has_signed(candidate, certificate)]
    if issuers:
        issuer = max(issuers, key=lambda each: each.not_valid_after_utc)
        yield issuer
        yield from _issuers(issuer, [candidate for candidate in candidates if candidate not in issuers])


def _has_signed(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True
