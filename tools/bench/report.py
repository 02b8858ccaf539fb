"""A benchmark's rows as a table for the terminal and a section of a page."""

import re
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.kit.checkout import ROOT

IN_THE_MANUAL = ("outages",)
"""These run in virtual time and without etcd, so their tables name no machine."""

RESULTS = ROOT / "dist/bench/results.md"
"""Has the other benchmarks' tables. They are not committed, because they go stale with the code that they measure."""

ONCE_ABOVE_S = 60.0
"""A recovery or a replay that takes longer has one round. Random waits, such as an election, are a small part of it."""


@dataclass(frozen=True)
class Table:
    """A title, what was done in a sentence or two, and rows under a heading each."""

    title: str
    how: str
    columns: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]

    def text(self) -> str:
        """For the terminal."""
        rows = [self.columns, *self.rows]
        widths = [max(len(row[column]) for row in rows) for column in range(len(self.columns))]
        lines = ["  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() for row in rows]
        return "\n".join([self.title, *lines])

    def markdown(self, where: str | None) -> str:
        """For the document. `where` is the machine, if the figures depend on it."""
        lines = [f"## {self.title}", "", f"{self.how} ({where})" if where else self.how, ""]
        heading, *rows = (f"| {' | '.join(row)} |" for row in (self.columns, *self.rows))
        return "\n".join([*lines, heading, "|---" * len(self.columns) + "|", *rows, ""])


def spread(values: Sequence[float], unit: str = "s", digits: int = 2) -> str:
    """`median [least-most] unit` of what was measured. A single value has no range."""
    if len(values) == 1:
        return f"{values[0]:.{digits}f} {unit}"
    median, least, most = statistics.median(values), min(values), max(values)
    return f"{median:.{digits}f} [{least:.{digits}f}-{most:.{digits}f}] {unit}"


def document_of(name: str) -> Path:
    """Return the page that has this benchmark's tables."""
    return ROOT / "docs/reference/benchmarks.md" if name in IN_THE_MANUAL else RESULTS


def write_section(document: Path, name: str, tables: Sequence[Table], where: str) -> None:
    """Replace this benchmark's section between its marks, or add it at the end."""
    begin, end = f"<!-- {name}: made by make bench -->", f"<!-- {name}: end -->"
    machine = None if name in IN_THE_MANUAL else where
    section = f"{begin}\n" + "\n".join(each.markdown(machine) for each in tables) + end
    text = document.read_text() if document.exists() else "# Benchmarks\n"
    found = re.compile(re.escape(begin) + ".*?" + re.escape(end), re.DOTALL)
    text = found.sub(lambda _: section, text) if found.search(text) else f"{text.rstrip()}\n\n{section}\n"
    document.parent.mkdir(parents=True, exist_ok=True)
    document.write_text(text)
