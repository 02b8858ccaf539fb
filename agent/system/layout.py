"""Lays out the text that commands print. Values are escaped, so that text from outside cannot forge a line."""

from collections.abc import Iterable, Iterator

from agent.system.terminal import one_line


def labelled(label: str, lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines indented, with the label in front of the first. It is aligned to the right in 18 columns."""
    for number, line in enumerate(lines):
        yield one_line(f"{'' if number else label:>18}  {line}")


def table(rows: Iterable[Iterable[object]]) -> Iterator[str]:
    """Yield the rows with their columns aligned to the left. None is shown as `-`."""
    cells = [["-" if value is None else one_line(str(value)) for value in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    for row in cells:
        yield "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
