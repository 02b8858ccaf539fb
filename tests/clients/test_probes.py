"""The figures and the table of `make clients`."""

import pytest

from tests.clients.probes import longest_pause_s, table


@pytest.mark.parametrize(
    ("times", "expected"),
    [([], 10), ([5, 25], 10), ([11, 12, 18, 19], 6), ([17, 18], 7), ([11, 12], 8), ([9, 14, 12, 17], 3)],
)
def test_the_longest_pause_counts_both_ends_and_nothing_outside(times: list[float], expected: float) -> None:
    assert longest_pause_s(times, 10, 20) == expected


def test_the_table_is_markdown() -> None:
    assert table({"hang": {"a": 0.4, "b": 12.6}}) == "| event | a | b |\n|---|--:|--:|\n| hang | 0 | 13 |"
