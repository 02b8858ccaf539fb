"""Marks an etcd process with the CAs that it starts with.

etcd reads its CA files only at its start, so it must be restarted after they change. Its handshake shows only the CAs'
names, which a renewed or replaced CA often keeps. So the agent puts a digest of the files into etcd's environment. Any
later agent can compare that with the present files, to see whether a restart is due.
"""

import base64
import hashlib

from agent.host.etcd_launch import ServerTls
from agent.system import pem_blocks

VARIABLE = "AGENT_TRUSTED_AUTHORITIES"
"""The digest's name in etcd's environment. etcd warns of unknown names that begin with ETCD_."""


def digest_of(tls: ServerTls) -> str:
    """Return a digest of the CAs that etcd would load from both bundles, in any order or form. Raise OSError."""
    loaded = (pem_blocks.blocks_in(pem_blocks.read(path)) for path in (tls.ca, tls.peer_ca))
    bundles = ({base64.b64encode(block.der) for block in blocks} for blocks in loaded)
    return hashlib.sha256(b";".join(b",".join(sorted(bundle)) for bundle in bundles)).hexdigest()


def mark(tls: ServerTls | None) -> dict[str, str]:
    """Return the variable for an etcd that is about to start. If a bundle is unreadable, etcd itself says so."""
    try:
        return {} if tls is None else {VARIABLE: digest_of(tls)}
    except OSError:
        return {}
