"""Lays out the text that commands print. Values are escaped, so that text from outside cannot forge a line."""

import re
from collections.abc import Iterable, Iterator, Sequence

from agent.system.terminal import one_line

_GAP = "  "  # between two columns
_LABEL_WIDTH = 18

BESIDE_A_LABEL = _LABEL_WIDTH + len(_GAP)
"""The column in which the text of `labelled` begins."""

_WORD = re.compile(r"( *)((?:`[^`]*`|[^ ])+)")
"""Matches the spaces before a word, and that word. A command in backticks counts as a part of one word."""


def labelled(label: str, lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines indented, with the label in front of the first. The label is aligned to the right."""
    for number, line in enumerate(lines):
        yield one_line(f"{'' if number else label:>{_LABEL_WIDTH}}{_GAP}{line}")


def table(rows: Iterable[Iterable[object]]) -> Iterator[str]:
    """Yield the rows with their columns aligned to the left. None is shown as `-`."""
    cells = [["-" if value is None else one_line(str(value)) for value in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    for row in cells:
        yield _GAP.join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()


def columns_that_fit(rows: Sequence[Sequence[str]], width: int | None) -> list[list[int]]:
    """Divide a table's columns among as few tables as fit into `width`. Return each table's column numbers.

    Each table begins with column 0, which names the row. Without a width, there is one table.
    """
    name_width, *other_widths = (max(map(len, column)) for column in zip(*rows, strict=True))
    tables = [[0]]
    used = name_width
    for number, column_width in enumerate(other_widths, start=1):
        needed = len(_GAP) + column_width
        has_only_names = len(tables[-1]) == 1
        if width is not None and used + needed > width and not has_only_names:
            tables.append([0])
            used = name_width
        tables[-1].append(number)
        used += needed
    return tables


def wrapped(line: str, width: int, indent: int = 0) -> list[str]:
    """Break a line between its words, so that the pieces fit into `width`.

    The further pieces begin below the line's first word, or in the column `indent` if that is further right. A word is
    never broken, and neither is a command in backticks, so that both can be copied. Such a piece may be too long.
    """
    line = one_line(line)  # first, because an escape sequence is longer than its character
    margin = max(indent, len(line) - len(line.lstrip(" ")))

    # What is left of the margin, such as a label, stays with the first word. The first line is one word at least.
    pieces = [line[:margin]]
    for number, (spaces, word) in enumerate(_WORD.findall(line[margin:])):
        if number == 0 or len(pieces[-1] + spaces + word) <= width:
            pieces[-1] += spaces + word
        else:
            pieces.append(" " * margin + word)
    return pieces
