"""Lays out the text that commands print. Values are escaped, so that text from outside cannot forge a line."""

from collections.abc import Iterable, Iterator

from agent.system.terminal import one_line


def labelled(label: str, lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines indented, with the label in front of the first."""
    for number, line in enumerate(lines):
        yield one_line(f"{'' if number else label:>18}  {line}")
