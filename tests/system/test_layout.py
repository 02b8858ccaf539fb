"""The table that `members` and `snapshot list` print."""

import pytest

from agent.system.layout import columns_that_fit, table, wrapped


def test_columns_are_aligned_after_escaping() -> None:
    rows = [("name", "term", "note"), ("a\nbcd", None, ""), ("e", 12345, "last")]
    assert list(table(rows)) == [
        "name    term   note",
        r"a\nbcd  -",
        "e       12345  last",
    ]


@pytest.mark.parametrize(
    ("line", "width", "indent", "pieces"),
    [
        ("", 10, 0, [""]),
        ("just  fits", 10, 0, ["just  fits"]),
        ("one two three", 10, 0, ["one two", "three"]),
        ("  one two three", 10, 0, ["  one two", "  three"]),
        ("  label  one two", 13, 9, ["  label  one", "         two"]),
        ("see i-0123456789 and s3://a/b-c", 8, 0, ["see", "i-0123456789", "and", "s3://a/b-c"]),
        ("Run (`aws ec2 stop`), then wait.", 12, 0, ["Run", "(`aws ec2 stop`),", "then wait."]),
        ("a lone ` is a word", 9, 0, ["a lone `", "is a word"]),
        ("a\nb and c", 8, 0, [r"a\nb and", "c"]),
        ("  label  one two", 4, 9, ["  label  one", "         two"]),
    ],
)
def test_a_line_wraps_between_words_and_never_within_a_command(line, width, indent, pieces):
    assert wrapped(line, width, indent) == pieces


@pytest.mark.parametrize(
    ("width", "tables"),
    [(None, [[0, 1, 2]]), (13, [[0, 1, 2]]), (12, [[0, 1], [0, 2]]), (1, [[0, 1], [0, 2]])],
)
def test_columns_that_do_not_fit_go_into_a_further_table(width, tables):
    assert columns_that_fit([("name", "a", "b"), ("x", "one", "hi")], width) == tables
