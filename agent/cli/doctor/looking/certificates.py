"""Tests the TLS files: each pair performs a mutual TLS handshake with itself, in memory.

etcd's peers do the same: one certificate serves both sides, and must be valid for this instance's address.
Nothing is sent over the network, and no key leaves this process.
"""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from agent.cli.doctor.judging.certificates import Handshake, Pair
from agent.cli.doctor.looking.installation import entry
from agent.cli.doctor.looking.known import known
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.model.limits import PEM_FILE
from agent.system import bounded_reads

MAX_STEPS = 20
"""More steps than any handshake needs."""


Files = tuple[Path | None, Path | None, Path | None]
"""A certificate, its key, and the certificate authority that verifies the other side."""


def pairs(files: Mapping[str, Files], address: str) -> tuple[Pair, ...]:
    """Test each pair for which all three files are configured."""
    found = []
    for settings, (cert, key, authority) in files.items():
        if cert is not None and key is not None and authority is not None:
            result = known(partial(try_handshake, cert, key, authority, address))
            found.append(Pair(settings, result, known(partial(entry, key))))
    return tuple(found)


def try_handshake(cert: Path, key: Path, authority: Path, address: str) -> Handshake:
    """Run the pair's handshake with itself. Raise Refused if the files cannot be loaded together."""
    server, client = _context(ssl.PROTOCOL_TLS_SERVER), _context(ssl.PROTOCOL_TLS_CLIENT)
    client.hostname_checks_common_name = False  # Go ignores the common name
    server.verify_mode = ssl.CERT_REQUIRED
    for context in (server, client):
        _load(context, cert, key, authority)
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server_end = server.wrap_bio(to_server, to_client, server_side=True)
    client_end = client.wrap_bio(to_client, to_server, server_hostname=address)
    try:
        _run_handshake(client_end, server_end)
    except ssl.SSLCertVerificationError as error:
        return Handshake(error.verify_message)
    except ssl.SSLError as error:
        return Handshake(error.reason or str(error))
    return _from_certificate(client_end.getpeercert() or {})


def _context(protocol: int) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    return context


def _load(context: ssl.SSLContext, cert: Path, key: Path, authority: Path) -> None:
    for path in (cert, key, authority):
        bounded_reads.checked(path, PEM_FILE)
    try:
        context.load_cert_chain(cert, key, password=lambda: b"")  # etcd does not support encrypted keys either
        context.load_verify_locations(authority)
    except ssl.SSLError as error:
        why = error.reason or str(error)
        raise Refused(f"{cert}, {key} and {authority} cannot be loaded together: {why}", UnknownReason.OURS) from error


def _run_handshake(client_end: ssl.SSLObject, server_end: ssl.SSLObject) -> None:
    waiting = {client_end, server_end}
    for _ in range(MAX_STEPS):
        for side in tuple(waiting):
            try:
                side.do_handshake()
                waiting.discard(side)
            except ssl.SSLWantReadError:
                continue
        if not waiting:
            return
    raise ssl.SSLError("the handshake did not finish")


def _from_certificate(certificate: dict[str, Any]) -> Handshake:
    def moment(name: str) -> datetime:
        return datetime.fromtimestamp(ssl.cert_time_to_seconds(certificate[name]), UTC)

    names = tuple(f"{value}" for _, value in certificate.get("subjectAltName", ()))
    return Handshake("", moment("notBefore"), moment("notAfter"), names)
