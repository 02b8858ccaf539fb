"""Marks an etcd process with the CAs that it starts with.

etcd reads its CA files only at its start, so it must be restarted after they change. Its handshake shows only the CAs'
names, which a renewed or replaced CA often keeps. So the agent puts a digest of the files into etcd's environment. Any
later agent can compare that with the present files, to see whether a restart is due.
"""

from __future__ import annotations

import hashlib
import re
from pathlib import Path

from agent.host.etcd_launch import ServerTls
from agent.model.limits import PEM_FILE
from agent.system import bounded_reads

VARIABLE = "AGENT_TRUSTED_AUTHORITIES"
"""The digest's name in etcd's environment. etcd warns of unknown names that begin with ETCD_."""

PEM_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----([A-Za-z0-9+/=\s]+)-----END \1-----")


def pem_blocks(path: Path) -> list[tuple[bytes, bytes]]:
    """Return the kind and the Base64 text of each block in a PEM file. Raise OSError."""
    bounded_reads.checked(path, PEM_FILE)
    return PEM_BLOCK.findall(path.read_bytes())


def digest_of(tls: ServerTls) -> str:
    """Return a digest of both bundles that ignores order, repetitions, comments and line ends. Raise OSError."""
    bundles = ({b"".join(body.split()) for _, body in pem_blocks(path)} for path in (tls.ca, tls.peer_ca))
    return hashlib.sha256(b";".join(b",".join(sorted(bundle)) for bundle in bundles)).hexdigest()


def mark(tls: ServerTls | None) -> dict[str, str]:
    """Return the variable for an etcd that is about to start. If a bundle is unreadable, etcd itself says so."""
    try:
        return {} if tls is None else {VARIABLE: digest_of(tls)}
    except OSError:
        return {}
