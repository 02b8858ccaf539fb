"""Fits `--help` to the terminal's width, and keeps its paragraphs and indented lists."""

from __future__ import annotations

import argparse
import re
import textwrap
from collections.abc import Iterator
from typing import Any

WIDEST = 120
LEAD = re.compile(r" +(?:\d\. |\S.*?  +)?|")
"""What stands before the text of a list's item: its indentation, and any number or term."""


class FittingFormatter(argparse.HelpFormatter):
    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return textwrap.indent(fitted(text, width - len(indent)), indent)

    def _format_usage(self, *args: Any, **options: Any) -> str:
        """argparse aligns the options behind the command's name, even where they do not fit."""
        usage = super()._format_usage(*args, **options)
        return usage if max(map(len, usage.split("\n"))) <= self._width else re.sub(r"\n +", "\n" + " " * 7, usage)

    def _split_lines(self, text: str, width: int) -> list[str]:
        return _wrapped("", " ".join(text.split()), width)


def fitted(text: str, width: int) -> str:
    """Return the text wrapped to this width. A term that leaves too little room gets a line of its own."""
    lines: list[str] = []
    for lead, rest in _items(text):
        if len(lead) > width // 2:
            lines += filter(None, [lead.rstrip(), *_wrapped(" " * 6, rest, width)])
        elif lead and rest.startswith("etcd-asg-agent "):
            lines.append(lead + rest)  # in one piece, so that it can be copied
        else:
            lines += _wrapped(lead, rest, width)
    return "\n".join(lines)


def _items(text: str) -> Iterator[tuple[str, str]]:
    """Yield the lead and the text of each item. A line continues the one above if it begins below that one's text."""
    lines = text.splitlines()
    while lines:
        line = lines.pop(0)
        lead = LEAD.findall(line)[0]
        while lines and line and not lead.isspace() and re.match(rf" {{{len(lead)}}}\S", lines[0]):
            line += " " + lines.pop(0).lstrip()
        yield lead, line[len(lead) :]


def _wrapped(lead: str, text: str, width: int) -> list[str]:
    """Options and paths are not broken at their hyphens."""
    wrapper = textwrap.TextWrapper(min(width, WIDEST), lead, " " * len(lead))
    wrapper.break_long_words = wrapper.break_on_hyphens = False
    return wrapper.wrap(text) or [""]
