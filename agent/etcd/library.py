"""The module from which all others get python-etcd3, gRPC and the messages of `wire.proto`.

gRPC's log is off unless the operator enables it, which must be settled before the first import. It writes up to four
lines to stderr per failed handshake, and the agent receives the same text as an error.

Import it with `lazy`. It takes a quarter of the agent's start time, and an initial member has no etcd to call until it
has started one.
"""

import os
from pathlib import Path

from agent.etcd import wire_pb2 as wire
from agent.etcd.etcd3_messages import import_etcd3

os.environ.setdefault("GRPC_VERBOSITY", "NONE")
import_etcd3()

import etcd3  # noqa: E402
import grpc  # noqa: E402
from etcd3 import etcdrpc  # noqa: E402

__all__ = ["Etcd3Client", "etcdrpc", "grpc", "wire"]


class Etcd3Client(etcd3.Etcd3Client):  # type: ignore[misc]  # python-etcd3 has no types
    """python-etcd3's client, which raises OSError for an empty CA file. gRPC would then trust its default CAs."""

    def _get_secure_creds(self, ca_cert: str, cert_key: str | None, cert_cert: str | None) -> grpc.ChannelCredentials:
        # Check the very bytes that gRPC gets: a file is also empty for a moment while it is rewritten in place.
        authorities = Path(ca_cert).read_bytes()
        if not authorities:
            raise OSError(f"{ca_cert} is empty: put the certificate of etcd's CA into it")

        key, cert = (None if path is None else Path(path).read_bytes() for path in (cert_key, cert_cert))
        return grpc.ssl_channel_credentials(authorities, key, cert)
