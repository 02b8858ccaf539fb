"""Renders the runbook and the other pages of docs/ as HTML, for the routes `/runbook` and `/docs/NAME`.

So an operator can read the manual of the installed release at the agent's own port. `runbook_source` finds the files,
and parses them into markdown-it's tokens. This module adapts the links in those tokens to the routes, and renders them.

A page needs no script, image or style sheet. A route only selects one of the installed files; it never becomes a path.
"""

from collections.abc import Iterator, Sequence
from functools import cache
from html import escape
from itertools import pairwise
from pathlib import Path

lazy from markdown_it.token import Token

from agent.telemetry.runbook_source import RUNBOOK, files, markdown, parse, short_link, words

_STYLE = """
:root { color-scheme: light dark; --text: #1f2328; --page: #fff; --box: #f3f5f7; --line: #d0d7de; --link: #0757ba;
  --mark: #fff3c4 }
@media (prefers-color-scheme: dark) { :root { --text: #e2e8ef; --page: #11151b; --box: #1d232c; --line: #39414c;
  --link: #79b8ff; --mark: #453a12 } }
body { font: 1rem/1.55 system-ui, sans-serif; max-width: 54rem; margin: 0 auto; padding: 1rem 1rem 4rem;
  color: var(--text); background: var(--page); overflow-wrap: break-word }
a { color: var(--link) }
nav a { display: inline-block; padding: .3rem 1rem .3rem 0 }
summary { cursor: pointer; padding: .3rem 0 }
h1, h2, h3 { line-height: 1.25; scroll-margin-top: 1rem }
span[id] { scroll-margin-top: 3rem }
h2 { margin-top: 2.5rem; padding-bottom: .3rem; border-bottom: 1px solid var(--line) }
h3 { margin-top: 2rem }
:target:not(span), :is(h2, h3):has(> :target) { background: var(--mark); box-shadow: 0 0 0 .3rem var(--mark) }
ul, ol { padding-left: 1.4rem }
li { margin: .3rem 0 }
code { font: .875em/1.5 ui-monospace, monospace; background: var(--box); padding: .1em .3em; border-radius: 4px }
strong code { font-weight: bold }
pre { background: var(--box); padding: .75rem; border-radius: 6px; white-space: pre-wrap }
pre code { padding: 0 }
blockquote { margin: 1rem 0; padding-left: 1rem; border-left: 4px solid var(--line) }
table { display: block; overflow-x: auto; border-collapse: collapse; margin: 1rem 0 }
th, td { text-align: left; vertical-align: top; padding: .35rem .6rem; border: 1px solid var(--line) }
th { background: var(--box) }
"""


def served_page(route: str) -> str | None:
    """Return the HTML for `/runbook` or `/docs/NAME`, or None if there is no such page.

    NAME may omit `.md`, and may begin with the page's folder.
    """
    # `files` is keyed by the name alone. So `/docs/status` and `/docs/tasks/status.md` give the same page, but a
    # route with any other folder gives none.
    folder, _, name = ("/docs/" + RUNBOOK if route == "/runbook" else route).rpartition("/")
    path = files().get(name)
    return _page(path) if path and folder in ("/docs", f"/docs/{path.parent.name}") else None


@cache
def _page(path: Path) -> str:
    """Return a Markdown file as a complete HTML page, with navigation and a table of contents."""
    tokens = parse(path)
    # The token after a `heading_open` has the heading's text. The first heading is the page's title, and the others
    # make up the table of contents.
    headings = [(token, words(inline)) for token, inline in pairwise(tokens) if token.type == "heading_open"]

    # The links and images of a paragraph, a heading or a cell are among its token's `children`.
    for token in tokens:
        token.children = list(_servable(token.children or ()))
        if token.type == "table_open":
            token.attrs["tabindex"] = 0  # a wide table scrolls, also by keyboard

    parser = markdown()
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f"<title>{escape(headings[0][1] if headings else path.name)} · etcd-asg-agent</title>"
        f'<style>{_STYLE}</style></head><body><nav><a href="/">Cluster status</a> <a href="/runbook">Runbook</a> '
        f'<a href="/docs/index">All pages</a>{_contents(headings[1:])}</nav>'
        f"<main>{parser.renderer.render(tokens, parser.options, {})}</main></body></html>\n"
    )


def _contents(headings: list[tuple[Token, str]]) -> str:
    """Return the table of contents for these headings, or "" if there are none. Each `h2` begins a line."""
    links = "".join(
        f'<br><a href="#{token.attrs["id"]}"><b>{escape(text)}</b></a><br>'
        if token.tag == "h2"
        else f'<a href="#{token.attrs["id"]}">{escape(text)}</a> '
        for token, text in headings
    )
    return f"<details><summary>On this page</summary>{links}</details>" if links else ""


def _servable(inline: Sequence[Token]) -> Iterator[Token]:
    """Yield the tokens with links that lead to routes. Images and links to other files become text."""
    # A link is three or more tokens: `link_open`, its text, and `link_close`. If no route serves the link, its opening
    # and closing tokens are dropped, so that only the text stays.
    target = None  # the address of the link that was opened last; None if no route serves it
    for token in inline:
        if token.type == "link_open" and (target := _target(str(token.attrs["href"]))):
            token.attrs["href"] = target
        if token.type == "image":
            yield token.copy(type="text", content=f"[Picture: {words(token)}]")
        elif token.type == "anchor":
            # `runbook_source` makes this token for `<a id="…"></a>`, which keeps links to a renamed heading working.
            # It becomes an empty `span` with that ID: `nesting` 1 is the opening tag, and -1 the closing one.
            yield from (token.copy(tag="span", nesting=1), token.copy(tag="span", nesting=-1, attrs={}))
        elif target or token.type not in ("link_open", "link_close"):
            yield token


def _target(link: str) -> str | None:
    """Return the address that a page's link gets here, or None if no route serves it."""
    if link.startswith(("#", "https://", "http://")):
        return link
    # `short_link` drops the link's folders. It gives None, and so an empty `name`, unless the file is installed.
    name, mark, anchor = (short_link(link) or "").partition("#")
    route = "/runbook" if name == RUNBOOK else f"/docs/{name.removesuffix('.md')}"
    return route + mark + anchor if name else None
