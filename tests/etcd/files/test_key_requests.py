"""The puts and deletions that are read from a raft entry."""

import pytest

from agent.etcd.files.key_requests import KeyRequest, key_requests


def varint(number: int) -> bytes:
    number %= 1 << 64
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def field(number: int, value: bytes | int) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def transaction(*parts: bytes) -> bytes:
    """Return the raft entry of a TxnRequest with these fields."""
    return field(1, 0) + field(2, 1) + field(3, 9) + field(4, field(6, b"".join(parts)))


@pytest.mark.parametrize("end", [b"0", b"0" * 300], ids=["short", "long"])
@pytest.mark.parametrize("branch", [2, 3], ids=["success", "failure"])
def test_a_transactions_deletion_of_a_wider_range_is_found(branch: int, end: bytes) -> None:
    entry = transaction(field(branch, field(3, field(1, b"/") + field(2, end))))
    assert key_requests(entry, [b"/shop/"]) == [KeyRequest(b"/", end=end)]


def test_a_transaction_that_only_puts_other_keys_is_skipped() -> None:
    assert key_requests(transaction(field(2, field(2, field(1, b"/other") + field(2, b"v")))), [b"/shop/"]) == []


@pytest.mark.parametrize(("above", "needs_key"), [(-1, False), (0, True), (3, True)])
def test_a_missing_keys_version_is_above_a_negative_number(above: int, needs_key: bool) -> None:
    comparison = field(1, field(1, 1) + field(3, b"k") + field(4, above))
    (request,) = key_requests(transaction(comparison, field(2, field(2, field(1, b"k") + field(2, b"v")))), [b"k"])
    assert request.needs_key is needs_key
