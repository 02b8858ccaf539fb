"""One version of a key, as etcd stores it in its database and sends it to clients (mvccpb.KeyValue)."""

import re
from typing import Any, NamedTuple

from agent.etcd.protobuf_fields import fields, varint

# A KeyValue has these fields, in this order. etcd omits an empty one.
#   number   1     2                3             4        5      6
#   field    key   create revision  mod revision  version  value  lease
# Each field begins with a tag: its number times 8, plus 2 for bytes or 0 for an integer.
USUAL_TAGS = (0x0A, 0x10, 0x18, 0x20, 0x2A)  # of the fields 1 to 5
LEASE_TAG = 0x30

NUMBER = rb"[\x80-\xff]{0,9}[\x00-\x7f]"  # a varint
BETWEEN_KEY_AND_VALUE = re.compile(rb"\x10%b\x18%b\x20%b\x2a[\x80-\xff]?[\x00-\x7f]" % (NUMBER, NUMBER, NUMBER))
"""The fields 2 to 4, and the tag and length of a value below 16 KiB."""


class KeyValue(NamedTuple):
    key: bytes
    value: bytes = b""
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0  # the number of writes since the key was created
    lease: int = 0  # its ID; 0: it has none

    @staticmethod
    def decode(message: bytes) -> KeyValue:
        """Decode a protobuf message. Raise ValueError or IndexError if it is invalid."""
        # Try the fast decoder for the usual message first. Whether any other message is valid, the general one decides.
        try:
            return _decode_usual(message)
        except ValueError, IndexError:
            return _decode_any(message)


def check_key_value(message: bytes) -> None:
    """Raise what `KeyValue.decode` raises. For a short key with a value and no lease, it takes a third of the time."""
    has_short_key = len(message) > 2 and message[0] == 0x0A and message[1] < 0x80  # its length is a single byte
    if has_short_key and (between := BETWEEN_KEY_AND_VALUE.match(message, 2 + message[1])):
        # The match ends with the value's length. If that has one byte, its tag precedes it, which is below 0x80.
        value_at = between.end()
        first, last = message[value_at - 2], message[value_at - 1]
        if value_at + (last if first < 0x80 else last << 7 | first & 0x7F) == len(message):
            return
    KeyValue.decode(message)


def _decode_any(message: bytes) -> KeyValue:
    """Decode a message with any of the fields, such as that of a deletion or of an empty value."""
    by_number = dict(fields(message))
    if 0 in by_number:  # zeros would otherwise pass as fields, and etcd exits at them
        raise ValueError("a field has the number 0")

    field: Any = by_number.get  # takes a field's number and its default
    pair = KeyValue(field(1, b""), field(5, b""), field(2, 0), field(3, 0), field(4, 0), field(6, 0))
    if tuple(map(type, pair)) != (bytes, bytes, int, int, int, int):
        raise ValueError("a field has the wrong type")
    return pair._replace(lease=_signed(pair.lease))


def _decode_usual(message: bytes) -> KeyValue:
    """Decode a key with a value, twice as fast as `fields` does. Raise ValueError or IndexError for all else."""
    # Assume that the usual fields follow each other, each after a tag of one byte. The tags are checked at the end.
    length, key_at = varint(message, 1)
    create_at = key_at + length
    create_revision, mod_at = varint(message, create_at + 1)
    mod_revision, version_at = varint(message, mod_at + 1)
    version, at = varint(message, version_at + 1)
    tags = (message[0], message[create_at], message[mod_at], message[version_at], message[at])

    # `at` is the offset of the value's tag, and then that of the value itself.
    length, at = varint(message, at + 1)
    end = at + length
    value = message[at:end]

    lease = 0
    if end < len(message) and message[end] == LEASE_TAG:
        lease, end = varint(message, end + 1)
        lease = _signed(lease)

    if tags != USUAL_TAGS or end != len(message):
        raise ValueError("other fields than usual")

    return KeyValue(message[key_at:create_at], value, create_revision, mod_revision, version, lease)


def _signed(number: int) -> int:
    """Read 64 bits as a signed number, which a lease's ID is."""
    return int.from_bytes(number.to_bytes(8), signed=True)


def lease_text(lease: int) -> str:
    """Return a lease's ID as etcdctl prints it."""
    return f"{lease:016x}"
