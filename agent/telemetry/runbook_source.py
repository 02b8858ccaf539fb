"""Finds the files of docs/ wherever the agent is installed, and parses its pages with GitHub's anchors.

A wheel and the packages have a copy in `agent/docs`. A clone has only `docs/`.
"""

import re
from collections import Counter
from functools import cache
from itertools import pairwise
from pathlib import Path

# An agent loads the library only once a page is asked for.
lazy from markdown_it import MarkdownIt
lazy from markdown_it.rules_inline import StateInline
lazy from markdown_it.token import Token

RUNBOOK = "operate.md"
FIRST_PAGE = "on-call.md"
"""Where an operator begins in an incident. Every printed anchor is on the page `RUNBOOK`."""
FOLDERS = (Path(__file__).parents[1] / "docs", Path(__file__).parents[2] / "docs")
"""Where the manual may be: `agent/docs` in an installation, or else `docs/` in a clone."""
SUFFIXES = (".md", ".yaml", ".json")

ANCHOR = re.compile(r'<a (?:id|name)="([\w-]+)"></a>')
"""Keeps the anchor of a renamed heading. The only HTML that the parser accepts."""
COMMENT = re.compile(r"^<!--.*-->$", re.MULTILINE)
"""An HTML comment on a line of its own. `parse` removes it, because the parser would show it as text."""


@cache
def files() -> dict[str, Path]:
    """Return the installed text files by name, and each page also by its name without `.md`.

    A name has no folder, so that routes and printed links outlive a page's move into a folder.
    """
    # Only the first of `FOLDERS` that has the runbook is used. If none has it, the result is empty.
    roots = [root for root in FOLDERS if (root / RUNBOOK).is_file()]
    paths = [path for root in roots[:1] for depth in ("*", "*/*") for path in sorted(root.glob(depth))]
    texts = [path for path in paths if path.suffix in SUFFIXES]
    return {name: path for path in texts for name in (path.name, path.name.removesuffix(".md"))}


def short_link(link: str) -> str | None:
    """Return a relative link to an installed file without its folders, or None if it leads elsewhere."""
    place, mark, anchor = link.partition("#")
    name = place.rpartition("/")[2]
    return name + mark + anchor if name in files() and "://" not in place else None


def markdown() -> MarkdownIt:
    """Return a parser for GitHub's Markdown that treats HTML as text."""
    parser = MarkdownIt("commonmark", {"html": False}).enable(["table", "strikethrough"])
    parser.inline.ruler.push("anchor", _anchor)
    return parser


def parse(path: Path) -> list[Token]:
    """Return the tokens of a page. Each heading has an `id`. A file that is not Markdown becomes one code block."""
    text = path.read_text(encoding="utf-8")
    # Any other file gets its name as a heading. The tildes are Markdown's fence around a code block.
    text = COMMENT.sub("", text) if path.suffix == ".md" else f"# {path.name}\n~~~~~~\n{text.rstrip()}\n~~~~~~"
    tokens = markdown().parse(text)

    # GitHub's anchors: the heading in lower case with hyphens, and "-1", "-2" for its repetitions.
    # The token after a `heading_open` has the heading's text.
    seen: Counter[str] = Counter()
    for token, inline in pairwise(tokens):
        if token.type == "heading_open":
            slug = re.sub(r"[^\w -]", "", words(inline).lower()).replace(" ", "-")
            token.attrs["id"] = f"{slug}-{seen[slug]}" if seen[slug] else slug
            seen[slug] += 1
    return tokens


def words(inline: Token) -> str:
    """Return the text of an inline token without its markup."""
    return "".join(child.content for child in inline.children or ())


def _anchor(state: StateInline, silent: bool) -> bool:
    """Consume an `ANCHOR` at the parser's position, and return whether there was one.

    This is an inline rule of markdown-it. It adds a token of the type "anchor", unless the parser only skips ahead
    (`silent`).
    """
    anchor = ANCHOR.match(state.src, state.pos)
    if anchor:
        if not silent:
            state.push("anchor", "a", 0).attrs["id"] = anchor[1]
        state.pos = anchor.end()
    return bool(anchor)
