"""The table that `members` and `snapshot list` print."""

from agent.system.layout import table


def test_columns_are_aligned_after_escaping() -> None:
    rows = [("name", "term", "note"), ("a\nbcd", None, ""), ("e", 12345, "last")]
    assert list(table(rows)) == [
        "name    term   note",
        r"a\nbcd  -",
        "e       12345  last",
    ]
