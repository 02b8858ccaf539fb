"""The module from which all others get python-etcd3, gRPC and the messages of `wire.proto`.

gRPC's log is off unless the operator enables it, which must be settled before the first import. It writes up to four
lines to stderr per failed handshake, and the agent receives the same text as an error.

Import it with `lazy`. It takes a quarter of the agent's start time, and an initial member has no etcd to call until it
has started one.
"""

import os

from agent.etcd import wire_pb2 as wire
from agent.etcd.etcd3_messages import import_etcd3

os.environ.setdefault("GRPC_VERBOSITY", "NONE")
import_etcd3()

import grpc  # noqa: E402
from etcd3 import Etcd3Client, etcdrpc  # noqa: E402

__all__ = ["Etcd3Client", "etcdrpc", "grpc", "wire"]
