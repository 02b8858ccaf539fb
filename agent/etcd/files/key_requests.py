"""Reads from a raft entry which keys it may write or delete (etcdserverpb.InternalRaftRequest).

`give-back` uses this to search the log archive for writes to some keys. The log has requests, and not their results. A
transaction yields the requests of both its branches, so only a replay shows what took effect. But a `KeyRequest` says
what its transaction demanded of the key. By that, `give-back` can skip a put whose condition must have failed.

A search sees every entry of the archive, so the messages are decoded by hand. A *tag* is the byte that begins a field.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from agent.etcd.files.records import entry_header
from agent.etcd.protobuf_fields import bytes_fields, fields, int_fields, varint

# The tags of the fields 4 to 7 of InternalRaftRequest. One of them begins each such request.
PUT, DELETE, TRANSACTION, COMPACTION = b"\x22", b"\x2a", b"\x32", b"\x3a"

# The fields of TxnRequest. Field 3 is the branch for a failed condition.
COMPARISON, SUCCESS = 1, 2

# The fields of RequestOp, one operation of a branch, with the tag that stands for each here. Field 1 is a read.
NESTED = {2: PUT, 3: DELETE, 4: TRANSACTION}

MAY_DELETE = re.compile(rb"[\x12\x1a][\x80-\xff]{0,4}[\x00-\x7f]\x1a[\x80-\xff]{0,4}[\x00-\x7f]\x0a")
"""Matches the start of each deletion in a transaction: a branch's tag and length, the deletion's, and its key's tag.

A value may have the same bytes, which costs only the time to parse that transaction.
"""

# The operators of a Compare, and some of its fields. Those from VERSION on are the operands of the targets 0 to 4.
EQUAL = 0
GREATER = 1
VERSION, MOD_REVISION, VALUE, RANGE_END = 4, 6, 7, 64
NEGATIVE = 1 << 63  # a negative int64 is encoded as a number from here on


class KeyRequest(NamedTuple):
    """A put, or the deletion of a key or of a range of keys."""

    key: bytes
    value: bytes | None = None  # None: a deletion
    end: bytes = b""  # the first key after a deleted range; empty: only `key`; a zero byte: all keys from `key` on
    is_leased: bool = False  # the put names a lease, or keeps the key's present one

    # The *condition*: the comparisons of the transactions around the request. Only a conditional request has
    # `needs_key`, and only one with `needs_key` has `expects`.
    needs_key: bool = False  # the request runs only if the key exists
    is_conditional: bool = False  # it is in a transaction that has comparisons, so it may not have run
    expects: int = 0  # it runs only if the key was last written at this revision; 0: no such demand is known

    def covers(self, key: bytes) -> bool:
        """Return whether this is the request's key, or lies in its deleted range."""
        return key == self.key or (bool(self.end) and key > self.key and (self.end == b"\0" or key < self.end))


def is_compaction(entry: bytes) -> bool:
    return _request_tag(entry)[0] == COMPACTION


def key_requests(entry: bytes, words: Sequence[bytes]) -> list[KeyRequest]:
    """Return the puts and deletions that this encoded raft entry requests.

    For speed, a put or a transaction is parsed only if its bytes contain one of `words`, such as a wanted prefix. A
    deletion is always parsed, also in a transaction, because a wider range need not contain the word. `[b""]` selects
    every entry.
    """
    tag, at = _request_tag(entry)
    has_word = tag in (PUT, TRANSACTION) and any(word in entry for word in words)
    if not (has_word or tag == DELETE or (tag == TRANSACTION and MAY_DELETE.search(entry))):
        return []
    length, begin = varint(entry, at + 1)
    return list(_puts_and_deletions(tag, entry[begin : begin + length], None))  # None: no condition so far


def _request_tag(entry: bytes) -> tuple[bytes, int]:
    """Return the first tag of the entry's request, and its offset. The tag is empty if there is no request."""
    # An entry whose type is not 0 changes the members, and one that ends after its header is empty. Neither has a
    # request. Otherwise the request begins after the tag and the length of the entry's Data field.
    entry_type, _, _, at = entry_header(entry)
    begin = len(entry) if entry_type or at == len(entry) else varint(entry, at + 1)[1]
    return entry[begin : begin + 1], begin


def _puts_and_deletions(tag: bytes, message: bytes, conditions: Mapping[bytes, int] | None) -> Iterator[KeyRequest]:
    """Yield the puts and deletions in a request of the kind `tag`, including those of nested transactions.

    `conditions` says what the transactions around the request demand before it runs:

    - None: the request is unconditional.
    - {}: it is conditional, but no key is known to be required.
    - {b"a": 7, b"b": 0}: both keys must exist, and `a` must have been last written at revision 7. 0 allows any.
    """
    if tag == TRANSACTION:
        parts = [(number, part) for number, part in fields(message) if isinstance(part, bytes)]
        comparisons = [part for number, part in parts if number == COMPARISON]

        # A transaction without comparisons adds no condition. With comparisons both branches are conditional, so None
        # becomes {}. In the success branch all comparisons held, so each key that one of them needs must exist. In the
        # failure branch any one of them may have failed, which says nothing about a key.
        on_failure = (conditions or {}) if comparisons else conditions
        on_success = (
            {**(conditions or {}), **dict(filter(None, map(_needed_by, comparisons)))} if comparisons else conditions
        )

        # Each other part is a RequestOp, and its field number names the branch. The one field inside it is the request.
        for number, part in (field for field in parts if field[0] != COMPARISON):
            for kind, request in (field for field in bytes_fields(part).items() if field[0] in NESTED):
                yield from _puts_and_deletions(NESTED[kind], request, on_success if number == SUCCESS else on_failure)
        return

    # In both PutRequest and DeleteRangeRequest, field 1 is the key. Field 2 is the value, or the end of the range.
    strings = bytes_fields(message)
    key = strings.get(1, b"")
    value_or_end = strings.get(2, b"")
    is_conditional = conditions is not None
    needs_key = key in (conditions or {})
    expects = (conditions or {}).get(key, 0)

    if tag == DELETE:
        # The revision of a range's first key says nothing about the other keys, so a range expects none.
        yield KeyRequest(key, None, value_or_end, False, needs_key, is_conditional, 0 if value_or_end else expects)
    elif not (numbers := int_fields(message)).get(5):  # a put with `ignore_value` (5) changes only the lease
        # The put is leased if it has `lease` (3) or `ignore_lease` (6).
        yield KeyRequest(
            key, value_or_end, b"", bool(numbers.get(3) or numbers.get(6)), needs_key, is_conditional, expects
        )


def _needed_by(comparison: bytes) -> tuple[bytes, int] | None:
    """Return the key that must exist for this comparison to hold, and the revision that it requires, or 0 for any.

    Return None if the comparison may hold for a missing key, or is of a whole range.
    """
    # The fields of Compare: 1 is the operator, 2 the target, and 3 the key. etcd reads only the target's operand: field
    # 4 (the version), 5 (the revision of creation), 6 (the revision of the last write), 7 (the value) or 8 (the lease).
    numbers = int_fields(comparison)
    strings = bytes_fields(comparison)
    operator = numbers.get(1, EQUAL)
    compared = VERSION + numbers.get(2, 0)
    operand = numbers.get(compared, 0)

    # For a missing key all those numbers are 0. So "equal to" fails for any other number, and "greater than" for any
    # that is not negative. Any comparison of the value fails too.
    fails_for_zero = (operator == GREATER and operand < NEGATIVE) or (operator == EQUAL and operand != 0)
    fails_without_key = compared == VALUE or fails_for_zero
    expects = operand if compared == MOD_REVISION and operator == EQUAL else 0
    return (strings.get(3, b""), expects) if fails_without_key and RANGE_END not in strings else None
