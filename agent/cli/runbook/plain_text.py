"""Turns markdown-it's tokens into plain text for a terminal."""

import textwrap
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

lazy from markdown_it.token import Token

from agent.cli.runbook.sections import slug
from agent.telemetry.runbook_source import RUNBOOK, short_link, words

UNBROKEN = "\0"
"""Stands for a space inside code while a paragraph is wrapped, so that a command can be copied."""


def plain_lines(tokens: list[Token], page: Path, width: int) -> Iterator[str]:
    """Yield the tokens as lines of plain text: headings, paragraphs, lists, code and tables."""
    indent = ""  # three spaces for each open list item
    bullet = ""  # of a list item whose first paragraph is still to come
    rows: list[list[str]] = []  # of the open table

    # The text of a block is in the token after its opening. The last token is repeated, so that it gets a turn too.
    for token, following in pairwise([*tokens, tokens[-1]]):
        text = inline_text(following, page)
        if token.level == 0 and token.nesting >= 0:  # a block begins that is inside no other
            yield ""
        match token.type:
            case "heading_open":
                underline = "=" if token.tag in ("h1", "h2") else "-"
                yield from (words(following), underline * min(width, len(words(following))))
            case "list_item_open":
                indent = indent + "   "
                bullet = f"{token.info}{token.markup}".ljust(2) + " "  # "1. " or "-  "
            case "list_item_close":
                indent = indent[:-3]
            case "paragraph_open":
                first_indent = indent[:-3] + bullet if bullet else indent  # a bullet takes the place of three spaces
                yield from wrapped(text, first_indent, indent, width)
                bullet = ""
            case "fence" | "code_block":
                yield textwrap.indent(token.content.rstrip(), indent + "    ")
            case "tr_open":
                rows.append([])
            case "th_open" | "td_open":
                rows[-1].append(text)
            case "table_close":
                yield from _table(rows, width)
                rows = []
            case _:
                pass


def _table(rows: list[list[str]], width: int) -> Iterator[str]:
    """Yield each row with its further cells below its first, because the cells are too long to stand side by side."""
    headers, *body = rows
    yield from wrapped(f"({' | '.join(headers)})" if any(headers) else "", "", "", width)
    for first, *others in body:
        yield from wrapped(first, "", "", width)
        for header, cell in zip(headers[1:], others, strict=True):
            labelled = f"{header}: {cell}" if header and cell and len(others) > 1 else cell
            yield from wrapped(labelled, "    ", "    ", width)


def inline_text(inline: Token, page: Path) -> str:
    """Return the text of a paragraph or cell. A link is followed by the name under which this command prints it."""
    text = ""
    link = ""
    start = 0  # where the open link's text begins in `text`
    for token in inline.children or ():
        if token.type == "code_inline":
            text += f"`{token.content.replace(' ', UNBROKEN)}`"
        elif token.type == "link_open":
            link = str(token.attrs["href"])
            start = len(text)
        elif token.type == "link_close":
            if link.startswith("#"):  # within this page
                link = page.name + link
            else:
                link = short_link(link) or link
            link = link.removeprefix(f"{RUNBOOK}#")  # an entry of the runbook needs no page

            # Do not say the same twice. A text that is the page's name gives way to the link. A text that is the
            # entry's name needs no link.
            if link.partition("#")[0] == text[start:]:
                text = text[:start] + link
            elif link != slug(text[start:]):
                text += f" [{link}]"
        else:
            text += " " if token.type.endswith("break") else token.content

    return text


def wrapped(text: str, first: str, others: str, width: int) -> list[str]:
    """Return the wrapped lines. `first` is the indentation of the first line, and `others` that of the rest."""
    lines = textwrap.wrap(
        text, width, initial_indent=first, subsequent_indent=others, break_long_words=False, break_on_hyphens=False
    )
    return [line.replace(UNBROKEN, " ") for line in lines]
