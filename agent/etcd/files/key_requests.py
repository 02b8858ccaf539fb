"""Reads from a raft entry which keys it may write or delete (etcdserverpb.InternalRaftRequest).

The log has requests, and not their results. A transaction yields the requests of both its branches, so only a replay
shows what took effect.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from agent.etcd.files.records import entry_header
from agent.etcd.protobuf_fields import bytes_fields, fields, int_fields, varint

PUT, DELETE, TRANSACTION, COMPACTION = b"\x22", b"\x2a", b"\x32", b"\x3a"  # the first tag of a request
COMPARISON, SUCCESS = 1, 2  # fields of TxnRequest
NESTED = {2: PUT, 3: DELETE, 4: TRANSACTION}  # fields of RequestOp
EQUAL = 0
GREATER = 1
MOD_REVISION, VALUE, RANGE_END = 6, 7, 64  # fields of Compare; 4 and 5 are the version and the revision of creation


class KeyRequest(NamedTuple):
    """A put, or the deletion of a range."""

    key: bytes
    value: bytes | None = None  # None: a deletion
    end: bytes = b""  # of a deleted range; empty: only the key; a zero byte: all keys from it on
    is_leased: bool = False
    needs_key: bool = False  # its condition fails if the key does not exist
    is_conditional: bool = False
    expects: int = 0  # the revision at which its condition requires the key to be last written; 0: any

    def covers(self, key: bytes) -> bool:
        return key == self.key or (bool(self.end) and key > self.key and (self.end == b"\0" or key < self.end))


def is_compaction(entry: bytes) -> bool:
    return _request(entry)[0] == COMPACTION


def key_requests(entry: bytes, words: Sequence[bytes]) -> list[KeyRequest]:
    """Return the entry's requests. For speed, it is skipped unless it has one of the words or is a plain deletion."""
    tag, at = _request(entry)
    if tag != DELETE and not (tag in (PUT, TRANSACTION) and any(word in entry for word in words)):
        return []
    length, begin = varint(entry, at + 1)
    return list(_requests(tag, entry[begin : begin + length], None))


def _request(entry: bytes) -> tuple[bytes, int]:
    """Return the first tag of the entry's request, and its offset. The tag is empty if there is no request."""
    entry_type, _, _, at = entry_header(entry)
    begin = len(entry) if entry_type or at == len(entry) else varint(entry, at + 1)[1]
    return entry[begin : begin + 1], begin


def _requests(tag: bytes, message: bytes, needed: Mapping[bytes, int] | None) -> Iterator[KeyRequest]:
    """`needed` are the keys that the conditions around this request require to exist. None: it has no condition."""
    if tag == TRANSACTION:
        parts = [(number, part) for number, part in fields(message) if isinstance(part, bytes)]
        comparisons = [part for number, part in parts if number == COMPARISON]
        otherwise = (needed or {}) if comparisons else needed
        compared = {**(needed or {}), **dict(filter(None, map(_needed_by, comparisons)))} if comparisons else needed
        for number, part in (each for each in parts if each[0] != COMPARISON):
            for kind, request in (each for each in bytes_fields(part).items() if each[0] in NESTED):
                yield from _requests(NESTED[kind], request, compared if number == SUCCESS else otherwise)
        return

    texts = bytes_fields(message)
    key = texts.get(1, b"")
    second = texts.get(2, b"")
    is_conditional = needed is not None
    needs_key = key in (needed or {})
    expects = (needed or {}).get(key, 0)
    if tag == DELETE:
        yield KeyRequest(key, None, second, False, needs_key, is_conditional, 0 if second else expects)
    elif not (numbers := int_fields(message)).get(5):  # `ignore_value` changes only the lease
        yield KeyRequest(key, second, b"", bool(numbers.get(3) or numbers.get(6)), needs_key, is_conditional, expects)


def _needed_by(comparison: bytes) -> tuple[bytes, int] | None:
    """Return the compared key and its required revision or 0, if the comparison is false for a missing one."""
    numbers = int_fields(comparison)
    texts = bytes_fields(comparison)
    result = numbers.get(1, EQUAL)
    operand = any(numbers.get(each) for each in (4, 5, 6))
    fails = VALUE in texts or result == GREATER or (result == EQUAL and operand)
    expects = numbers.get(MOD_REVISION, 0) if result == EQUAL else 0
    return (texts.get(3, b""), expects) if fails and RANGE_END not in texts else None
