"""Which snapshots are opened to find the newest that has a namespace."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.cli.give_back.hints import MOST_BYTES, MOST_SNAPSHOTS, newest_with


def opened(count: int, having: range, size_bytes: int) -> tuple[int | None, list[int]]:
    ages: list[int] = []
    return newest_with(count, lambda age: ages.append(age) or age in having, size_bytes), ages


@given(st.integers(1, 2000), st.data())
def test_an_old_namespace_is_found_in_few_large_snapshots(count: int, data: st.DataObject) -> None:
    newest = data.draw(st.integers(1, count))
    found, ages = opened(count, range(newest, count + 1), MOST_BYTES)
    assert found == newest
    assert len(set(ages)) == len(ages) <= 2 * count.bit_length() + 2


@pytest.mark.parametrize("age", [1, 3, 77, MOST_SNAPSHOTS - 1])
def test_one_of_many_small_snapshots_is_enough(age: int) -> None:
    assert opened(MOST_SNAPSHOTS, range(age, age + 1), 1000)[0] == age


def test_a_wrong_name_opens_a_limited_number() -> None:
    found, ages = opened(2000, range(0), 1000)
    assert (found, len(ages)) == (None, MOST_SNAPSHOTS)
    assert opened(100, range(0), MOST_BYTES) == (None, [1, 2, 4, 8, 16, 32, 64, 100])
