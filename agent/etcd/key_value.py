"""One version of a key, as etcd stores it in its database and sends it to clients (mvccpb.KeyValue)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from agent.etcd.protobuf_fields import fields


@dataclass(frozen=True, slots=True)
class KeyValue:
    key: bytes
    value: bytes = b""
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0  # the number of writes since the key was created
    lease: int = 0  # its ID; 0: it has none

    @classmethod
    def decode(cls, message: bytes) -> KeyValue:
        """Raise ValueError or IndexError for an invalid message."""
        field: Any = dict(fields(message)).get
        lease = int.from_bytes(field(6, 0).to_bytes(8), signed=True)
        return cls(field(1, b""), field(5, b""), field(2, 0), field(3, 0), field(4, 0), lease)


def lease_text(lease: int) -> str:
    """Return a lease's ID as etcdctl prints it."""
    return f"{lease:016x}"
