"""`etcd-asg-agent runbook [ENTRY]`: prints an entry of the runbook or another page of docs/, lists or searches them.

The pages are Markdown. They are parsed into markdown-it's tokens, and printed as plain text. The runbook is the page
docs/operate.md. Its *entries* are its sections, in groups by symptom. The command needs no settings and no network.

An *anchor* is the name behind the "#" of a link, such as `disk-full`. Each heading has one, and a section's text may
have more. The argument is first taken for a page or an anchor. If there is no such thing, it is searched for as text.

`files()` has the path of each installed page by its name without folders: "tls.md", and also "tls".
"""

from __future__ import annotations

import argparse
import re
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
from agent.cli.shared.help_layout import WIDEST
from agent.cli.shared.suggestions import did_you_mean
from agent.model.faults import Refused
from agent.telemetry.runbook_source import RUNBOOK, files, parse, short_link, words

if TYPE_CHECKING:
    from markdown_it.token import Token

MOST_MATCHES = 5  # a search prints excerpts of this many matches. It names the entries of all
TO_PRINT = "To print one: etcd-asg-agent runbook ENTRY"

PREFIXES = ("", "waiting-", "unknown-", "etcd")
"""Beginnings of an anchor that may be left out.

A metric's label says `quorum` for the entry `waiting-quorum`. With "etcd", `NoQuorum` finds the alert `EtcdNoQuorum`.
"""

FILLER = re.compile(r".|\d\d|am|an|as|at|be|by|do|if|in|is|it|me|my|of|on|or|so|to|we")
"""A word that a search ignores: one character, two digits, or a listed one. Others count, such as "no" and "S3"."""

UNBROKEN = "\0"
"""Stands for a space inside code while a paragraph is wrapped, so that a command can be copied."""

DESCRIPTION = """\
Print what an alert or a message means, and what to do. Without ENTRY, list the entries.

Give ENTRY as the log, `status`, the status page or an alert shows it: disk-full, EtcdNoQuorum,
docs/operate.md#disk-full, or a runbook_url. The manual's other pages work too: tls, docs/tasks/tls.md.

Any other text is searched for in the runbook: words such as NOSPACE or deleted, or a pasted error in quotes."""


@dataclass(frozen=True, slots=True)
class Section:
    """A heading with all that follows it, up to the next heading of the same or a higher level."""

    anchor: str
    title: str
    level: int
    tokens: list[Token]

    @property
    def inner_anchors(self) -> list[str]:
        """The further anchors within the section, such as `disk-full`."""
        children = (child for token in self.tokens for child in token.children or ())
        return [str(child.attrs["id"]) for child in children if child.type == "anchor"]

    @property
    def described_names(self) -> list[str]:
        """The names of the alerts, reasons and waits that the section describes.

        Such a name stands in backticks in the text, such as `EtcdNoQuorum`, and has an anchor in lower case.
        """
        anchors = {self.anchor, *self.inner_anchors}
        children = (child for token in self.tokens for child in token.children or ())
        code = (child.content for child in children if child.type == "code_inline")
        return list(dict.fromkeys(name for name in code if name.lower() in anchors))


@dataclass(frozen=True, slots=True)
class Passage:
    """What a search can find: an entry with its paragraphs, or a row of a table, whose first cell is its title."""

    entry: str  # the anchor of the entry that it belongs to
    title: str
    texts: list[str]  # the entry's paragraphs, or the row's other cells
    effect: str = ""  # an entry's first paragraph, which says what the trouble does to the cluster


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument("entry", nargs="*", default=[], metavar="ENTRY", help="a name, a link, a page, or text to find")
    parser.set_defaults(command=_runbook)
    console.add_recorded_json(parser)


def names() -> list[str]:
    """Return each anchor of the runbook's entries, and each page's name without `.md`."""
    sections = _sections(files()[RUNBOOK])[1:]  # the first section is the whole page
    anchors = (anchor for section in sections for anchor in (section.anchor, *section.inner_anchors))
    return [*dict.fromkeys(anchors), *_pages()]


def _runbook(args: argparse.Namespace) -> int:
    """Print the list, a page, one entry or the matches of a search. To find nothing is a usage error."""
    if RUNBOOK not in files():
        raise Refused("the runbook is missing from this installation: install the agent again")

    width = max(40, min(shutil.get_terminal_size().columns, WIDEST))

    # The argument may be pasted from a URL, a log line or a sentence. Remove what those put around a name.
    given = unquote(" ".join(args.entry)).strip().removeprefix("runbook=").strip("\"'`<>(),.")
    if not given:
        console.record(entries=names())  # `record` only adds fields to the result of `--json`
        console.rows(_listing(width))
        return 0

    # Take the first that applies: a file that is not Markdown, a section or page, a search, or else an error.
    page, anchor = _page_and_anchor(given)
    is_link = re.fullmatch(r"\S*(#\S*|\.md)", given)  # a wrong link is an error, and no text to search for
    if page.suffix != ".md":
        text = page.read_text(encoding="utf-8")  # such as alerts.yaml; unchanged, so that it can be saved as a file
    elif section := _find(page, anchor):
        text = "\n".join(_lines(section.tokens, page, width)).strip() + "\n"
    elif not is_link and (matches := _search(given, width)):
        page = files()[RUNBOOK]
        entries = list(dict.fromkeys(name for name, _ in matches))
        console.record(entries=entries)
        ending = [*_wrapped(f"Found in: {'  '.join(entries)}", "", "  ", width), TO_PRINT, ""]
        text = "\n\n".join([*(excerpt for _, excerpt in matches[:MOST_MATCHES]), "\n".join(ending)])
    else:
        known = names() if page.name == RUNBOOK else [other.anchor for other in _sections(page)]
        problem = f"{page.name} has no entry '{anchor}'.{did_you_mean(_slug(anchor), known)}"
        console.note(f"etcd-asg-agent: {problem} `etcd-asg-agent runbook` lists the entries.")
        return EXIT_USAGE

    console.record(page=page.name, text=text)
    console.data(text)
    return 0


# ---- finding an entry -----------------------------------------------------------------------------------------------


def _page_and_anchor(given: str) -> tuple[Path, str]:
    """Return the page and the anchor that a name, a path or a URL means. The anchor is "" for a whole page."""
    place, hash_mark, anchor = given.partition("#")
    name = place.rpartition("/")[2]

    # A title, or a pasted message. A message may end in a folder such as /tls, which must not be taken for that page.
    if " " in given and not hash_mark and "." not in name:
        return files()[RUNBOOK], given

    if name in files():  # "tls", "docs/operate.md#disk-full"
        return files()[name], anchor
    if hash_mark or name == "runbook":  # "#disk-full", or a URL that ends in /runbook
        return files()[RUNBOOK], anchor
    return files()[RUNBOOK], name  # "disk-full"


@cache
def _sections(page: Path) -> list[Section]:
    """Return a section for each heading of the page, in order. The first, under the title, is the whole page."""
    tokens = parse(page)
    # The level of each heading, by its position among the tokens. The tag "h2" has level 2.
    levels = {at: int(token.tag[1]) for at, token in enumerate(tokens) if token.type == "heading_open"}
    sections = []
    for start, level in levels.items():
        end = next((at for at in levels if at > start and levels[at] <= level), None)
        sections.append(Section(str(tokens[start].attrs["id"]), words(tokens[start + 1]), level, tokens[start:end]))
    return sections


def _find(page: Path, name: str) -> Section | None:
    """Return the section with that anchor, or None. The empty name means the whole page.

    An anchor within a section's text leads to the smallest section around it.
    """
    sections = _sections(page)
    if not name:
        return sections[0]
    # An inner section comes after the one that contains it, and so replaces it here.
    by_anchor = {anchor: section for section in sections for anchor in section.inner_anchors}
    by_anchor |= {section.anchor: section for section in sections}
    # Try the name as it is, and then with each beginning that may have been left out.
    return next(filter(None, (by_anchor.get(prefix + _slug(name)) for prefix in PREFIXES)), None)


def _slug(name: str) -> str:
    """Return the name as an anchor spells it: "Disk full" becomes "disk-full"."""
    return name.lower().replace(" ", "-").replace("_", "-")


def _pages() -> list[str]:
    """Return the name of each installed file once, without `.md`."""
    return sorted({path.name.removesuffix(".md") for path in files().values()})


# ---- searching ------------------------------------------------------------------------------------------------------
def _search(given: str, width: int) -> list[tuple[str, str]]:
    """Return the entry's name and an excerpt for each match, the best first."""
    asked = _stems(given)
    rated = [(_relevance(passage, asked), passage) for passage in _passages(files()[RUNBOOK])]
    # The tuples compare from the left, so a stronger sign outweighs all weaker ones.
    rated.sort(key=lambda pair: pair[0], reverse=True)
    return [(passage.entry, _excerpt(passage, width)) for relevance, passage in rated if any(relevance)]


def _relevance(passage: Passage, asked: str) -> tuple[int, bool, int, int]:
    """Return four signs that the passage is meant, the strongest first. If all are zero, it is no match.

    `asked` is the result of `_stems` for the operator's text.

    1. The length of the passage's title, or of a message that it quotes, if the asked text contains that phrase.
    2. Whether the passage is an entry whose first paragraph contains the asked phrase.
    3. How often its title has all the asked words.
    4. How often its whole text has them.
    """
    text = " ".join((passage.title, *passage.texts))

    # Every second part between backticks is code. In a quoted message, "…" stands for a part that varies.
    quotes = [passage.title, *(part for code in text.split("`")[1::2] for part in code.split("…"))]
    quoted = max((len(quote) for quote in map(_stems, quotes) if _is_phrase(quote) and quote in asked), default=0)
    is_symptom = _is_phrase(asked) and asked in _stems(passage.effect)
    return quoted, is_symptom, _occurrences(asked, passage.title), _occurrences(asked, text)


def _is_phrase(stems: str) -> bool:
    return len(stems.split()) > 1


def _occurrences(asked: str, text: str) -> int:
    """Return how often the text has the rarest of the asked words, apart from `FILLER`. So 0 if it lacks one."""
    stems = _stems(text).split()
    return min((stems.count(word) for word in asked.split() if not FILLER.fullmatch(word)), default=0)


def _excerpt(passage: Passage, width: int) -> str:
    """Return the passage's title and its first two texts. For an entry, those are its effect and its first step."""
    title = passage.title if _slug(passage.title) == passage.entry else f"{passage.entry}: {passage.title}"
    texts = (line for text in passage.texts[:2] for line in _wrapped(text, "    ", "    ", width))
    return "\n".join((*_wrapped(title, "", "  ", width), *texts))


def _passages(page: Path) -> Iterator[Passage]:
    """Yield each entry of the page, and each row of its tables."""
    for section in _sections(page):
        paragraphs: list[str] = []
        cells: list[str] = []
        for token, following in pairwise(section.tokens[1:]):  # the text of a block is in the token after its opening
            if token.type == "heading_open":
                break  # the rest belongs to inner sections, which get their own turn
            if token.type == "paragraph_open":
                paragraphs.append(_inline(following, page))
            elif token.type == "td_open":
                cells.append(_inline(following, page))
            elif token.type == "tr_close" and cells:
                yield Passage(section.anchor, cells[0], cells[1:])
                cells = []
        yield Passage(section.anchor, section.title, paragraphs, effect=next(iter(paragraphs), ""))


def _stems(text: str) -> str:
    """Return the words in lower case and without their endings: "EtcdNoQuorum deleted" is " etcd no quorum delet ".

    Each word has a space on both sides, so that `in` finds a phrase only at the borders of words.
    """
    split_names = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", text)
    plain_words = re.findall(r"[a-z0-9]+", split_names.lower())
    stems = (re.sub(r"(?<=...)(e|ed|ing|ion)?s?$", "", word) for word in plain_words)  # three letters always remain
    return f" {' '.join(stems)} "


# ---- text for a terminal --------------------------------------------------------------------------------------------


def _listing(width: int) -> Iterator[str]:
    """Yield each group of symptoms, and below it each entry with the names that lead to it."""
    for position, section in enumerate(_sections(files()[RUNBOOK])[1:]):
        if section.level > 2:  # an entry. The headings of level 2 are the groups
            entry = f"{section.title}: {'  '.join(section.described_names or [section.anchor])}"
            yield from _wrapped(entry, "  ", "      ", width)
            continue
        if position > 0:
            yield ""
        yield f"{section.title} ({section.anchor})"
    yield from ("", "Pages of the manual", *_wrapped("  ".join(_pages()), "  ", "  ", width), "", TO_PRINT)


def _lines(tokens: list[Token], page: Path, width: int) -> Iterator[str]:
    """Yield the tokens as lines of plain text: headings, paragraphs, lists, code and tables."""
    indent = ""  # three spaces for each open list item
    bullet = ""  # of a list item whose first paragraph is still to come
    rows: list[list[str]] = []  # of the open table

    # The text of a block is in the token after its opening. The last token is repeated, so that it gets a turn too.
    for token, following in pairwise([*tokens, tokens[-1]]):
        text = _inline(following, page)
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
                yield from _wrapped(text, first_indent, indent, width)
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
            elif link != _slug(text[start:]):
                text += f" [{link}]"
        else:
            text += " " if token.type.endswith("break") else token.content

    return text


def _wrapped(text: str, first: str, others: str, width: int) -> list[str]:
    """Return the wrapped lines. `first` is the indentation of the first line, and `others` that of the rest."""
    lines = textwrap.wrap(
        text, width, initial_indent=first, subsequent_indent=others, break_long_words=False, break_on_hyphens=False
    )
    return [line.replace(UNBROKEN, " ") for line in lines]
