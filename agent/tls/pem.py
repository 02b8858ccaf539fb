"""Reads the certificates in a PEM file as text. It does not import `cryptography`, which costs much memory."""

from __future__ import annotations

from pathlib import Path

from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.system import durable_files, pem_blocks


def read_pem(path: Path) -> str:
    """Return the certificates in a PEM file, without anything else that it holds.

    Raise Refused if there is none, or if etcd would skip one: a bundle made from the rest would lack a CA.
    """
    with durable_files.refusing(f"reading {path}"):
        content = pem_blocks.read(path)
    try:
        return "".join(block.pem for block in pem_blocks.certificates_in(content))
    except ValueError as error:
        raise Refused(f"{path} cannot be used: {error}", UnknownReason.OURS) from error
