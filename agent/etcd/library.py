"""The only module that imports python-etcd3, gRPC and the messages of `wire.proto`.

Two process-wide settings must be made before the first import:

- protobuf loads python-etcd3's messages (generated in 2020) only with its pure-Python backend, and warns 81 times.
- gRPC's log is off unless the operator enables it. It writes up to four lines to stderr per failed handshake, and the
  agent receives the same text as an error.
"""

from __future__ import annotations

import os
import warnings

os.environ["PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION"] = "python"
os.environ.setdefault("GRPC_VERBOSITY", "NONE")

with warnings.catch_warnings():
    warnings.simplefilter("ignore", DeprecationWarning)
    import grpc
    from etcd3 import Etcd3Client, etcdrpc

    from agent.etcd import wire_pb2 as wire

__all__ = ["Etcd3Client", "etcdrpc", "grpc", "wire"]
