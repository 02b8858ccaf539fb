"""Turns the code's plain texts into Markdown for a page in docs/reference/."""

import posixpath
import re
import textwrap
from collections.abc import Iterable, Iterator, Sequence

from agent.settings.schema import DECLARED

_PARTS = re.compile(
    r"(?P<span>`[^`]+`)"
    r"|(?P<page>\bdocs/[\w/-]+\.md(?![\w#]))"
    rf"|(?<![\w./-])(?P<code>--[a-z][a-z0-9-]*|\$[A-Z_]+|(?:{'|'.join(map(re.escape, DECLARED))})\b(?:=\w+)?)"
    r"|(?P<markup>[\\*\[\]]|\b_|_\b)"
    r"|(?P<tag><)"
)


def inline(text: str) -> str:
    """Return one line, with options and settings as code, pages as links, and all other markup escaped."""
    return _PARTS.sub(_marked, " ".join(text.split()))


def _marked(part: re.Match[str]) -> str:
    text = part[0]
    if part.lastgroup == "page":
        return f"[{text}]({posixpath.relpath(text, 'docs/reference')})"
    return {"span": text, "code": f"`{text}`", "markup": f"\\{text}", "tag": "&lt;"}[str(part.lastgroup)]


def sentence(text: str) -> str:
    """Return a phrase as a sentence. A name or a value at its start keeps its case."""
    start = text[0] if re.match(r"etcd|\S+:", text) else text[0].upper()
    return f"{start}{text[1:].removesuffix('.')}."


def codes(names: Iterable[str]) -> str:
    return ", ".join(f"`{each}`" for each in names)


def bullets(items: Iterable[str]) -> str:
    return "\n".join(f"- {each}" for each in items)


def verbatim(text: str) -> str:
    return f"```text\n{text}\n```"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = (head, ["---"] * len(head), *rows)
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in lines)


def help_text(text: str) -> Iterator[str]:
    """Yield the blocks of a text that is laid out for a terminal: paragraphs, and indented lists."""
    for indented, paragraph in re.findall(r"((?:^ .*\n?)+)|((?:^\S.*\n?)+)", text, re.MULTILINE):
        if indented:
            yield _list(textwrap.dedent(indented).rstrip())
        else:
            is_caption = paragraph.rstrip().endswith(":")
            yield inline(paragraph[0].upper() + paragraph[1:] if is_caption else paragraph)


def _list(text: str) -> str:
    """Return numbered steps, or terms that may have an explanation after a gap. Shell syntax stays as it is."""
    if "$(" in text:
        return verbatim(text)
    items = re.split(r"\n(?=\S)", text)
    if text.startswith("1. "):
        return "\n".join(map(inline, items))
    terms = (re.split(r"\s{2,}", each, maxsplit=1) for each in items)
    return bullets(": ".join((f"`{term}`", *map(inline, rest))) for term, *rest in terms)
