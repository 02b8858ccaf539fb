"""Reads the certificates in a PEM file as text. It does not import `cryptography`, which costs much memory."""

from pathlib import Path

from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.system import durable_files, pem_blocks


def read_pem(path: Path) -> str:
    """Return the certificates in a PEM file, in the usual form and without anything else. Raise Refused if it has none.

    etcd reads at most this copy, so the file may have a form that etcd would misread. Refusing it would stop an
    operator's commands and, during a change of the TLS mode, keep etcd from starting.
    """
    with durable_files.refusing(f"reading {path}"):
        certificates = pem_blocks.certificates_anywhere_in(pem_blocks.read(path))
    if not certificates:
        raise Refused(f"{path} holds no certificate in PEM", UnknownReason.OURS)
    return "".join(block.pem for block in certificates)
