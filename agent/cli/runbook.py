"""`etcd-asg-agent runbook [ENTRY]`: prints an entry of the runbook or another page of docs/, or lists them.

It needs no settings and no network.
"""

from __future__ import annotations

import argparse
import shutil
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import unquote

from agent.cli.shared import console
from agent.cli.shared.exit_codes import EXIT_USAGE
from agent.cli.shared.suggestions import did_you_mean
from agent.model.faults import Refused
from agent.telemetry.runbook_source import RUNBOOK, files, parse, short_link, words

if TYPE_CHECKING:
    from markdown_it.token import Token

WIDEST = 120
PREFIXES = ("", "waiting-", "unknown-", "etcd")
"""May be left out: a metric's label says `quorum` for the entry `waiting-quorum`."""
UNBROKEN = "\0"
"""Stands for a space inside code while a paragraph is wrapped, so that a command can be copied."""

DESCRIPTION = """\
Print what an alert or a message means, and what to do. Without ENTRY, list the entries.

Give ENTRY as the log, `status`, the status page or an alert shows it: disk-full, EtcdNoQuorum,
docs/operate.md#disk-full, or a runbook_url. The manual's other pages work too: tls, docs/tasks/tls.md."""


@dataclass(frozen=True, slots=True)
class Section:
    """A heading with all that follows it, up to the next heading of the same or a higher level."""

    anchor: str
    title: str
    level: int
    tokens: list[Token]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("entry", nargs="?", default="", metavar="ENTRY", help="an entry's name or link, or a page")
    parser.set_defaults(command=_runbook)
    console.add_recorded_json(parser)


def names() -> list[str]:
    """Return the shortest name of each entry and each page."""
    return [*(each.anchor for each in _sections(files()[RUNBOOK])[1:]), *_pages()]


def _runbook(args: argparse.Namespace) -> int:
    """Print the list, a page or one entry. An unknown entry is a usage error."""
    if RUNBOOK not in files():
        raise Refused("the runbook is missing from this installation: install the agent again")
    width = max(40, min(shutil.get_terminal_size().columns, WIDEST))
    given = unquote(args.entry).strip().removeprefix("runbook=").strip("\"'`<>(),.")
    if not given:
        console.record(entries=names())
        console.rows(_listing(width))
        return 0
    page, anchor = _page_and_anchor(given)
    if page.suffix != ".md":
        text = page.read_text(encoding="utf-8")  # unchanged, so that it can be redirected to a file
    elif section := _find(page, anchor) if anchor else _sections(page)[0]:
        text = "\n".join(_lines(section.tokens, page, width)).strip() + "\n"
    else:
        known = names() if page.name == RUNBOOK else [each.anchor for each in _sections(page)]
        problem = f"{page.name} has no entry '{anchor}'.{did_you_mean(_slug(anchor), known)}"
        console.note(f"etcd-asg-agent: {problem} `etcd-asg-agent runbook` lists the entries.")
        return EXIT_USAGE
    console.record(page=page.name, text=text)
    console.data(text)
    return 0


# ---- finding an entry -----------------------------------------------------------------------------------------------


def _page_and_anchor(given: str) -> tuple[Path, str]:
    """Split a name, path or URL. A name that is not a page is an entry of the runbook. No anchor: the whole page."""
    place, mark, anchor = given.partition("#")
    name = place.rpartition("/")[2]
    if name in files():
        return files()[name], anchor
    return files()[RUNBOOK], anchor if mark or name == "runbook" else name


@cache
def _sections(page: Path) -> list[Section]:
    tokens = parse(page)
    levels = {at: int(token.tag[1]) for at, token in enumerate(tokens) if token.type == "heading_open"}
    found = []
    for start, level in levels.items():
        end = next((at for at in levels if at > start and levels[at] <= level), None)
        found.append(Section(str(tokens[start].attrs["id"]), words(tokens[start + 1]), level, tokens[start:end]))
    return found


def _find(page: Path, name: str) -> Section | None:
    """Return the section with that anchor. An anchor within the text leads to the smallest section around it."""
    sections = _sections(page)
    by_anchor = {
        str(child.attrs["id"]): section
        for section in sections
        for token in section.tokens
        for child in token.children or ()
        if child.type == "anchor"
    } | {section.anchor: section for section in sections}
    return next(filter(None, (by_anchor.get(prefix + _slug(name)) for prefix in PREFIXES)), None)


def _slug(name: str) -> str:
    return name.lower().replace(" ", "-").replace("_", "-")


def _pages() -> list[str]:
    return sorted({path.name.removesuffix(".md") for path in files().values()})


# ---- text for a terminal --------------------------------------------------------------------------------------------


def _listing(width: int) -> Iterator[str]:
    groups: dict[str, list[str]] = {}
    for section in _sections(files()[RUNBOOK])[1:]:
        name = section.anchor if " " in section.title else section.title
        if section.level == 2:
            groups[f"{section.title} ({section.anchor})"] = []
        else:
            groups[next(reversed(groups))].append(name)
    for title, entries in (*groups.items(), ("Pages of the manual", _pages())):
        yield title
        yield from _wrapped("  ".join(entries), "  ", "  ", width)
        yield ""
    yield "To print one: etcd-asg-agent runbook ENTRY"


def _lines(tokens: list[Token], page: Path, width: int) -> Iterator[str]:
    """Yield the blocks, wrapped."""
    indent, bullet = "", ""
    rows: list[list[str]] = []
    for token, following in pairwise([*tokens, tokens[-1]]):
        text = _inline(following, page)
        if token.level == 0 and token.nesting >= 0:
            yield ""
        match token.type:
            case "heading_open":
                yield from (words(following), "=-"[token.tag > "h2"] * min(width, len(words(following))))
            case "list_item_open":
                indent = indent + "   "
                bullet = f"{token.info}{token.markup}".ljust(2) + " "
            case "list_item_close":
                indent = indent[:-3]
            case "paragraph_open":
                yield from _wrapped(text, indent[:-3] + bullet if bullet else indent, indent, width)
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
    yield from _wrapped(f"({' | '.join(headers)})" if any(headers) else "", "", "", width)
    for first, *others in body:
        yield from _wrapped(first, "", "", width)
        for header, cell in zip(headers[1:], others, strict=True):
            labelled = f"{header}: {cell}" if header and cell and len(others) > 1 else cell
            yield from _wrapped(labelled, "    ", "    ", width)


def _inline(inline: Token, page: Path) -> str:
    """Return the text of a paragraph or cell. A link is followed by the name under which this command prints it."""
    text, link, start = "", "", 0
    for token in inline.children or ():
        if token.type == "code_inline":
            text += f"`{token.content.replace(' ', UNBROKEN)}`"
        elif token.type == "link_open":
            link = str(token.attrs["href"])
            start = len(text)
        elif token.type == "link_close":
            link = page.name + link if link.startswith("#") else short_link(link) or link
            link = link.removeprefix(f"{RUNBOOK}#")
            if link.partition("#")[0] == text[start:]:
                text = text[:start] + link
            elif link != _slug(text[start:]):
                text += f" [{link}]"
        else:
            text += " " if token.type.endswith("break") else token.content
    return text


def _wrapped(text: str, first: str, others: str, width: int) -> list[str]:
    lines = textwrap.wrap(
        text, width, initial_indent=first, subsequent_indent=others, break_long_words=False, break_on_hyphens=False
    )
    return [line.replace(UNBROKEN, " ") for line in lines]
