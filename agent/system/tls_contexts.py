"""Makes TLS contexts that accept the same files and certificates as etcd. Each function may raise OSError."""

import re
import ssl
from pathlib import Path

from agent.model.commands import command_line
from agent.model.limits import PEM_FILE
from agent.system import bounded_reads

ENCRYPTED_KEY = re.compile(rb"-----BEGIN ENCRYPTED PRIVATE KEY-----|Proc-Type: 4,ENCRYPTED")


def verifying(authorities: Path | str, *, server: bool = False) -> ssl.SSLContext:
    """Return a context that trusts only these CAs, given as a file or as PEM.

    The context is adjusted to match Go, and so etcd. Unlike OpenSSL, Go trusts an intermediate CA without its root, and
    never takes the common name for an address.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.hostname_checks_common_name = False
    if isinstance(authorities, Path):
        bounded_reads.checked(authorities, PEM_FILE)
        context.load_verify_locations(authorities)
    else:
        context.load_verify_locations(cadata=authorities)
    return context


def present(context: ssl.SSLContext, cert: Path, key: Path) -> None:
    """Load the certificate and the key with which this side identifies itself."""
    bounded_reads.checked(cert, PEM_FILE)
    require_no_passphrase(key)
    context.load_cert_chain(cert, key, password="")  # so that OpenSSL never prompts


def require_no_passphrase(key: Path) -> None:
    """Raise a clear OSError if the key is encrypted.

    OpenSSL would say only "PEM lib", and gRPC that the server is unavailable.
    """
    bounded_reads.checked(key, PEM_FILE)
    if ENCRYPTED_KEY.search(key.read_bytes()):
        fix = f"use the output of `{command_line('openssl', 'pkey', '-in', key)}` instead"
        raise OSError(f"the key has a passphrase, which neither etcd nor the agent can enter: {fix}")
