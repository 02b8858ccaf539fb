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


def put_if(comparison: bytes) -> KeyRequest:
    """Return the put of a key that has this condition on the same key."""
    put = field(2, field(2, field(1, b"k") + field(2, b"v")))
    (request,) = key_requests(transaction(field(1, comparison + field(3, b"k")), put), [b"k"])
    return request


@pytest.mark.parametrize(
    ("target", "operand"), [(0, 4), (1, 5), (2, 6), (4, 8)], ids=["version", "create", "mod", "lease"]
)
@pytest.mark.parametrize(("above", "needs_key"), [(-1, False), (0, True), (3, True)])
def test_a_missing_keys_numbers_are_above_a_negative_one(
    target: int, operand: int, above: int, needs_key: bool
) -> None:
    assert put_if(field(1, 1) + field(2, target) + field(operand, above)).needs_key is needs_key


def test_only_the_operand_of_the_comparisons_target_counts() -> None:
    assert put_if(field(2, 2) + field(6, 7)).expects == 7
    # Without a target, etcd compares the version with 0, which holds for a missing key.
    assert put_if(field(6, 7)) == KeyRequest(b"k", b"v", is_conditional=True)
    assert not put_if(field(7, b"old")).needs_key
