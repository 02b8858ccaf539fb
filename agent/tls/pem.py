"""Reads the certificates in a PEM file as text. It does not import `cryptography`, which costs much memory."""

from __future__ import annotations

import re
from pathlib import Path

from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.model.limits import PEM_FILE
from agent.system import bounded_reads, durable_files

PEM_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----([A-Za-z0-9+/=\s]+)-----END CERTIFICATE-----")


def read_pem(path: Path) -> str:
    """Return the certificates in a PEM file, without anything else that it holds. Raise Refused if there is none."""
    with durable_files.refusing(f"reading {path}"):
        bounded_reads.checked(path, PEM_FILE)
        certificates = [match[0] for match in PEM_CERTIFICATE.finditer(path.read_text("ascii", errors="replace"))]
    if not certificates:
        raise Refused(f"{path} holds no certificate in PEM", UnknownReason.OURS)
    return "".join(f"{certificate}\n" for certificate in certificates)
