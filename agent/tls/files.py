"""Reads the dates of all certificates in this instance's TLS files, and finds the CAs that they depend on.

The agent uses the result to warn before a certificate expires, and to explain a handshake that fails.
"""

from collections.abc import Iterator, Sequence
from datetime import timedelta
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.x509.oid import ExtendedKeyUsageOID

from agent.host.etcd_launch import ServerTls
from agent.model.etcd.risky_flags import KeyKind
from agent.model.host.certificates import BACKDATE
from agent.model.host.tls import CertificateInUse, Port, TlsFileContents, warning_begins
from agent.system import pem_blocks


def read_files(tls: ServerTls, agent_cert: Path, *, self_issued: bool) -> TlsFileContents:
    """Return the dates of each certificate that etcd and the agent use, and of each CA in their files.

    A file that cannot be used raises no exception. The result names the first such file's fault instead.
    `self_issued` says that the agent has issued the certificates from the cluster's own CA.
    """
    # The agent backdates its certificates. That time is no part of the lifetime from which a warning is computed.
    backdated = BACKDATE if self_issued else timedelta(0)
    unusable: list[str] = []
    misread: list[str] = []

    def read(path: Path, *, is_bundle: bool) -> list[x509.Certificate]:
        """Return the file's certificates. Note a fault, so that one bad file does not hide the others."""
        try:
            if why := pem_blocks.why_misread(pem_blocks.read(path)):
                misread.append(f"{path} cannot be used: {why}")
            return certificates_in(path, is_bundle=is_bundle)
        except OSError as error:
            unusable.append(f"{path} cannot be read: {error.strerror or error}")
        except ValueError as error:
            unusable.append(f"{path} cannot be used: {error}")
        return []

    # Each port has a bundle of CAs, and its `roles`: each certificate's file, with a name for messages. The agent may
    # use the server's file. The dict then has only one entry, and the later name wins: "the server certificate".
    ports = (
        (Port.CLIENT, tls.ca, {agent_cert: "the agent's certificate", tls.cert: "the server certificate"}),
        (Port.PEER, tls.peer_ca, {tls.peer_cert: "the peer certificate"}),
    )
    in_use: list[CertificateInUse] = []
    for port, bundle, roles in ports:
        authorities = dict.fromkeys(read(bundle, is_bundle=True), bundle)  # each CA, with the file that it is in
        needed: set[x509.Certificate] = set()  # the CAs that this port's certificates depend on
        for path, role in reversed(roles.items()):  # the server's first
            if chain := read(path, is_bundle=False):
                # A file may have further CAs after its certificate. In an operator's file they count like those of the
                # bundle. In a file that the agent has issued, they are the chain to the CAs before a rotation. Only
                # clients with an old bundle use that chain. Its expiry is no fault of this instance, so it is left out.
                leaf, *intermediates = chain
                if not self_issued:
                    authorities = dict.fromkeys(intermediates, path) | authorities  # a known CA keeps its file

                begins = leaf.not_valid_before_utc
                ends = leaf.not_valid_after_utc
                warn_from = warning_begins(begins + backdated, ends)
                in_use.append(CertificateInUse(f"{role} in {path}", port, begins, warn_from, ends))
                needed.update(_issuers(leaf, list(authorities)))

        in_use += [_authority(ca, path, port, is_needed=ca in needed) for ca, path in authorities.items()]

    return TlsFileContents(tuple(in_use), next(iter(unusable), ""), next(iter(misread), ""))


def certificates_in(path: Path, *, is_bundle: bool) -> list[x509.Certificate]:
    """Return the certificates that etcd finds in a PEM file. Raise OSError, or ValueError for none or a damaged one.

    With `is_bundle`, any other kind of block is an error too, because etcd refuses such a bundle.
    """
    blocks = pem_blocks.certificates_in(pem_blocks.read(path), is_bundle=is_bundle)
    try:
        certificates = [x509.load_der_x509_certificate(block.der) for block in blocks]
        for certificate in certificates:
            # The library parses the names on first use. Use them now, so that damage shows here.
            certificate.subject, certificate.issuer  # noqa: B018
    except (ValueError, TypeError, x509.InvalidVersion) as error:
        raise ValueError("it holds a damaged certificate") from error

    return certificates


def is_only_for_servers(path: Path) -> bool:
    """Return whether the file's first certificate lists its allowed uses, and client authentication is not among them.

    This only adds a cause to the message about a rejected certificate. So a file that cannot be read gives False.
    """
    try:
        uses = certificates_in(path, is_bundle=False)[0].extensions.get_extension_for_class(x509.ExtendedKeyUsage)
    except OSError, ValueError, x509.ExtensionNotFound, x509.DuplicateExtension:
        return False
    return {ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}.isdisjoint(uses.value)


def key_kind_in(path: Path) -> KeyKind | None:
    """Return the kind of key of the file's first certificate, or None if it cannot be read.

    The kind decides which cipher suites etcd can use with that certificate.
    """
    try:
        key = certificates_in(path, is_bundle=False)[0].public_key()
    except OSError, ValueError, UnsupportedAlgorithm:
        return None
    return KeyKind.RSA if isinstance(key, RSAPublicKey) else KeyKind.ECDSA  # Ed25519 uses ECDSA's suites


def _authority(certificate: x509.Certificate, path: Path, port: Port, *, is_needed: bool) -> CertificateInUse:
    """Return the dates of one CA.

    `is_needed` says that one of this instance's certificates on that port depends on the CA. If a CA is merely trusted,
    its expiry does not explain why a handshake with this instance's certificates fails.
    """
    begins = certificate.not_valid_before_utc
    ends = certificate.not_valid_after_utc
    name = f"the CA {certificate.subject.rfc4514_string()} in {path}"
    warn_from = warning_begins(begins, ends, is_authority=True)
    return CertificateInUse(name, port, begins, warn_from, ends, is_authority=True, is_needed=is_needed)


def _issuers(certificate: x509.Certificate, candidates: Sequence[x509.Certificate]) -> Iterator[x509.Certificate]:
    """Yield the CA among `candidates` that has signed the certificate, then the CA that has signed that CA, and so on.

    If a CA was renewed with the same key, both of its certificates fit. The one that expires later is yielded.
    """
    issuers = [candidate for candidate in candidates if _has_signed(candidate, certificate)]
    if issuers:
        issuer = max(issuers, key=lambda candidate: candidate.not_valid_after_utc)
        yield issuer
        # A root has signed itself, so the search ends only if those that were found are left out.
        yield from _issuers(issuer, [candidate for candidate in candidates if candidate not in issuers])


def _has_signed(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True
