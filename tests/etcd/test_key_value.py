"""A `KeyValue` is decoded as protobuf encodes it, and the shortcut for etcd's usual fields accepts nothing more."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.etcd.key_value import KeyValue
from agent.etcd.library import etcdrpc
from agent.etcd.protobuf_fields import encode_bytes, encode_varint, varint

NUMBERS = st.integers(0, 2**63 - 1)
VALUES = st.binary() | st.binary(min_size=128, max_size=130)
PAIRS = st.builds(KeyValue, VALUES, VALUES, NUMBERS, NUMBERS, NUMBERS, st.integers(-(2**63), 2**63 - 1))
UNKNOWN_FIELD = b"\x78\x00"


def encoded(pair: KeyValue) -> bytes:
    return etcdrpc.kv_pb2.KeyValue(**pair._asdict()).SerializeToString()


def outcome(message: bytes) -> KeyValue | None:
    try:
        return KeyValue.decode(message)
    except ValueError, IndexError:
        return None


@given(PAIRS)
def test_what_protobuf_encodes_is_decoded(pair: KeyValue) -> None:
    assert KeyValue.decode(encoded(pair)) == pair


@pytest.mark.parametrize("lease", [0, -7])
def test_a_damaged_message_is_read_as_without_the_shortcut(lease: int) -> None:
    sound = encoded(KeyValue(b"key", b"value", 300, 70_000, 2, lease))
    flipped = (
        sound[:at] + bytes([byte ^ 1 << bit]) + sound[at + 1 :] for at, byte in enumerate(sound) for bit in range(8)
    )
    for message in (*flipped, *(sound[:end] for end in range(len(sound))), sound + b"\x30", sound + b"\x20\x09"):
        assert outcome(message) == outcome(UNKNOWN_FIELD + message), message


@pytest.mark.parametrize("field", [b"\x28\x01", encode_bytes(2, b"1"), encode_bytes(6, b"1")])
def test_a_field_of_the_wrong_type_is_refused(field: bytes) -> None:
    with pytest.raises(ValueError, match="wrong type"):
        KeyValue.decode(encode_bytes(1, b"key") + field)


def test_a_number_has_at_most_ten_bytes() -> None:
    for number in (edge - less for edge in (1 << bits for bits in range(64)) for less in (0, 1)):
        assert varint(b"\xff" + encode_varint(number) + b"\xff", 1) == (number, 1 + len(encode_varint(number)))
    assert varint(b"\xff" * 9 + b"\x7f", 0) == (2**64 - 1, 10)
    with pytest.raises(ValueError, match="longer than 64 bits"):
        varint(b"\x80" * 10 + b"\x00", 0)
