"""Reads and writes protobuf messages field by field, without generated classes.

The agent has no generated classes for some of etcd's messages. Others, such as the keys of a database, come in such
numbers that those classes would be too slow. A caller names each field by its number in etcd's `.proto` files.

The encoding is described at developers.google.com/protocol-buffers/docs/encoding.
"""

from collections.abc import Iterator

# The wire types, which are the lowest three bits of a field's tag. The other bits are the field's number.
VARINT = 0
FIXED64 = 1
BYTES = 2
FIXED32 = 5

SHIFTS = tuple(range(7, 64, 7))
"""A varint has 7 bits in each byte, the lowest first. These are the shifts of its bytes after the first."""


def varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the varint at offset `at` and the offset after it.

    A varint is an unsigned integer of 1 to 10 bytes. Each byte but the last has its top bit (0x80) set.
    Raise IndexError past the end of the data, and ValueError for more than 10 bytes.
    """
    number = data[at]
    if number < 0x80:
        return number, at + 1

    number &= 0x7F
    for shift in SHIFTS:
        at += 1
        byte = data[at]
        if byte < 0x80:
            return (number | byte << shift) & 0xFFFFFFFFFFFFFFFF, at + 1
        number |= (byte & 0x7F) << shift

    raise ValueError("a number longer than 64 bits")


def fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yield the number and value of each field, in order. Raise ValueError or IndexError for an invalid message."""
    at = 0
    while at < len(data):
        tag, at = varint(data, at)
        value: int | bytes
        # The cases are literals, because `case VARINT` would bind that name instead of comparing with it.
        match tag & 7:
            case 0:  # VARINT
                value, at = varint(data, at)
            case 1 | 5 as kind:  # FIXED64 or FIXED32
                size = 8 if kind == FIXED64 else 4
                value, at = int.from_bytes(data[at : at + size], "little"), at + size
            case 2:  # BYTES
                length, at = varint(data, at)
                value, at = data[at : at + length], at + length
            case kind:
                raise ValueError(f"a field has the unknown type {kind}")
        # A slice past the end is only cut short, so a truncated field has raised nothing so far.
        if at > len(data):
            raise ValueError("a field reaches beyond its message")
        yield tag >> 3, value


def int_fields(data: bytes) -> dict[int, int]:
    """Return the last value of each integer field. An absent field is omitted, and means 0."""
    return {field: value for field, value in fields(data) if isinstance(value, int)}


def bytes_fields(data: bytes) -> dict[int, bytes]:
    """Return the last value of each field of bytes, by its number. That includes strings and embedded messages."""
    return {field: value for field, value in fields(data) if isinstance(value, bytes)}


def encode_ints(*values: int) -> bytes:
    """Encode the values as integer fields 1, 2, 3 and so on. At most 15 are possible, because each tag has one byte."""
    return b"".join(bytes([field << 3]) + encode_varint(value) for field, value in enumerate(values, start=1))


def encode_bytes(field: int, value: bytes) -> bytes:
    """Encode a field of bytes, or an embedded message."""
    return encode_varint(field << 3 | BYTES) + encode_varint(len(value)) + value


def encode_varint(number: int) -> bytes:
    """Encode a number, which must not be negative, as `varint` reads it."""
    parts = bytearray()
    while number >= 0x80:
        parts.append(number & 0x7F | 0x80)
        number >>= 7
    parts.append(number)
    return bytes(parts)
