"""Fits `--help` to the terminal's width, and keeps its paragraphs and indented lists.

argparse's own formatters either join a whole description into one paragraph, or do not wrap it at all.
"""

from __future__ import annotations

import argparse
import re
import textwrap
from collections.abc import Iterator
from typing import Any

WIDEST = 120
"""No text is wrapped to more columns than this, however wide the terminal is."""

LEAD = re.compile(r" +(?:\d\. |\S.*?  +)?|")
"""Matches a line's lead: all that stands before its text. Wrapped lines are indented by the length of the lead.

| line                    | lead           | kind                                       |
|-------------------------|----------------|--------------------------------------------|
| "  1. Stop etcd"        | "  1. "        | a numbered item                            |
| "  viewer    Runs plan" | "  viewer    " | a term, which ends with two or more spaces |
| "  etcd-asg-agent hold" | "  "           | an indented line                           |
| "Prints the policy"     | ""             | a paragraph: the empty last alternative    |
"""


class FittingFormatter(argparse.HelpFormatter):
    """Overrides argparse's private hooks for the layout of a description, the usage, and an option's help."""

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return textwrap.indent(fitted(text, width - len(indent)), indent)

    def _format_usage(self, *args: Any, **options: Any) -> str:
        usage = super()._format_usage(*args, **options)
        if max(map(len, usage.split("\n"))) <= self._width:
            return usage

        # argparse aligns the options behind the command's name, even where they do not fit. Move them to the left.
        return re.sub(r"\n +", "\n" + " " * len("usage: "), usage)

    def _split_lines(self, text: str, width: int) -> list[str]:
        return _wrapped("", " ".join(text.split()), width)


def fitted(text: str, width: int) -> str:
    """Return the text wrapped to this width, with each paragraph and list item wrapped separately."""
    lines: list[str] = []
    for lead, rest in _items(text):
        if len(lead) > width // 2:
            # The term leaves too little room beside it. It gets a line of its own, and its text is indented below.
            lines += filter(None, [lead.rstrip(), *_wrapped(" " * 6, rest, width)])
        elif lead and rest.startswith("etcd-asg-agent "):
            lines.append(lead + rest)  # in one piece, so that it can be copied
        else:
            lines += _wrapped(lead, rest, width)
    return "\n".join(lines)


def _items(text: str) -> Iterator[tuple[str, str]]:
    """Yield the lead and the text of each paragraph or list item, with its continuation lines joined to the text."""
    lines = text.splitlines()
    while lines:
        line = lines.pop(0)
        lead = LEAD.findall(line)[0]  # there is always a match at the line's start, because `LEAD` may match nothing

        # A line continues the item if it begins in the column of the item's text. A line that is only indented, such
        # as an example command, is never continued: the next line in that column is another example.
        while lines and line and not lead.isspace() and re.match(rf" {{{len(lead)}}}\S", lines[0]):
            line += " " + lines.pop(0).lstrip()
        yield lead, line[len(lead) :]


def _wrapped(lead: str, text: str, width: int) -> list[str]:
    """Return the wrapped lines, the first of them behind `lead`. Options and paths are not broken at their hyphens."""
    wrapper = textwrap.TextWrapper(min(width, WIDEST), lead, " " * len(lead))
    wrapper.break_long_words = wrapper.break_on_hyphens = False
    return wrapper.wrap(text) or [""]
