"""The moment before a namespace's last deletion began."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.cli.give_back.moment import Moment, Unreadable, moment_in
from agent.etcd.key_value import KeyValue
from tests.kit.examples.shop import ACTIVE, DELETED_AT, NAMESPACE, SECRET, TERMINATING

ONCE = [(5, ACTIVE), (8, ACTIVE), (20, TERMINATING), (28, TERMINATING), (30, None)]
TWICE = [*ONCE, (40, ACTIVE), (50, TERMINATING), (60, None)]


@pytest.mark.parametrize(
    ("versions", "first", "last", "expected"),
    [
        (ONCE, 0, 99, Moment(19, True, DELETED_AT)),
        (ONCE, 19, 25, Moment(19, True, DELETED_AT)),
        (ONCE, 20, 99, None),
        (ONCE[2:], 0, 99, None),
        (ONCE, 0, 15, Moment(15, False)),
        (ONCE, 16, 15, None),
        (ONCE, 0, 4, None),
        (TWICE, 0, 99, Moment(49, True, DELETED_AT)),
        (TWICE, 0, 39, Moment(19, True, DELETED_AT)),
        ([(5, ACTIVE), (9, None)], 0, 99, Moment(8, True)),
        ([(5, ACTIVE), (7, SECRET)], 0, 99, Unreadable((7,), exists=True)),
        ([(5, SECRET), (7, SECRET), (9, None)], 0, 99, Unreadable((5, 7), exists=False)),
        ([(2, SECRET), *ONCE], 0, 99, Moment(19, True, DELETED_AT)),
    ],
)
def test_the_moment_before_the_last_deletion(versions: list, first: int, last: int, expected: object) -> None:
    pairs = [(at, value and KeyValue(NAMESPACE, value, 1)) for at, value in versions]
    found = moment_in(pairs, first, last)
    assert (replace(found, has_before=False) if isinstance(found, Moment) else found) == expected


@pytest.mark.parametrize(("first", "has_before"), [(39, True), (40, False)])
def test_the_revision_before_the_creation_outlasts_a_compaction(first: int, has_before: bool) -> None:
    versions = [(45, KeyValue(NAMESPACE, ACTIVE, 40)), (50, None)]
    assert moment_in(versions, first, 99) == Moment(49, True, None, 39, has_before)
