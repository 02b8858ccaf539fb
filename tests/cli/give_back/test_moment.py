"""The moment before a namespace's last deletion began."""

import pytest

from agent.cli.give_back.moment import BeforeDeletion, Encrypted, NeverActive, StillActive, moment_in
from agent.etcd.key_value import KeyValue
from tests.kit.examples.shop import ACTIVE, DELETED_AT, NAMESPACE, SECRET, TERMINATING

ONCE = [(5, ACTIVE), (8, ACTIVE), (20, TERMINATING), (28, TERMINATING), (30, None)]
TWICE = [*ONCE, (40, ACTIVE), (50, TERMINATING), (60, None)]


@pytest.mark.parametrize(
    ("versions", "first", "last", "expected"),
    [
        (ONCE, 0, 99, BeforeDeletion(19, 1, True, DELETED_AT)),
        (ONCE, 19, 25, BeforeDeletion(19, 1, False, DELETED_AT)),
        (ONCE, 20, 99, NeverActive()),
        (ONCE[2:], 0, 99, NeverActive()),
        (ONCE, 0, 15, StillActive(15, 1, True)),
        (ONCE, 16, 15, NeverActive()),
        (ONCE, 0, 4, NeverActive()),
        (TWICE, 0, 99, BeforeDeletion(49, 1, True, DELETED_AT)),
        (TWICE, 0, 39, BeforeDeletion(19, 1, True, DELETED_AT)),
        ([(5, ACTIVE), (9, None)], 0, 99, BeforeDeletion(8, 1, True, None)),
        ([(5, ACTIVE), (7, SECRET)], 0, 99, Encrypted((7,), exists=True)),
        ([(5, SECRET), (7, SECRET), (9, None)], 0, 99, Encrypted((5, 7), exists=False)),
        ([(2, SECRET), *ONCE], 0, 99, BeforeDeletion(19, 1, True, DELETED_AT)),
    ],
)
def test_the_moment_before_the_last_deletion(versions: list, first: int, last: int, expected: object) -> None:
    pairs = [(at, value and KeyValue(NAMESPACE, value, 1)) for at, value in versions]
    assert moment_in(pairs, first, last) == expected


@pytest.mark.parametrize(("first", "has_creation"), [(39, True), (40, False)])
def test_the_revision_before_the_creation_outlasts_a_compaction(first: int, has_creation: bool) -> None:
    versions = [(45, KeyValue(NAMESPACE, ACTIVE, 40)), (50, None)]
    assert moment_in(versions, first, 99) == BeforeDeletion(49, 40, has_creation, None)
