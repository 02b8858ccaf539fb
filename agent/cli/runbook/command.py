"""`etcd-asg-agent runbook [ENTRY]`: prints an entry of the runbook or another page of docs/, lists or searches them.

The runbook is the page docs/operate.md. Its *entries* are its sections, in groups by symptom. The argument is first
taken for a page or an anchor. If there is no such thing, it is searched for as text. The command needs no settings and
no network.

`files()` has the path of each installed page by its name without folders: "tls.md", and also "tls".
"""

import argparse
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote

from agent.cli.runbook.plain_text import plain_lines, wrapped
from agent.cli.runbook.search import search
from agent.cli.runbook.sections import find_section, sections_of, slug
from agent.cli.shared import console
from agent.cli.shared.exit_codes import EXIT_USAGE
from agent.cli.shared.suggestions import did_you_mean
from agent.model.faults import Refused
from agent.telemetry.runbook_source import FIRST_PAGE, RUNBOOK, files

WIDEST = 120  # no text is wrapped to more columns, however wide the terminal is
MOST_MATCHES = 5  # a search prints excerpts of this many matches. It names the entries of all
TO_PRINT = "To print one: etcd-asg-agent runbook ENTRY"
TO_BEGIN = f"In an incident, begin with: etcd-asg-agent runbook {FIRST_PAGE.removesuffix('.md')}"

DESCRIPTION = """\
Print what an alert or a message means, and what to do. Without ENTRY, list the
entries. In an incident, begin with `runbook on-call`.

Give ENTRY as the log, `status`, the status page or an alert shows it:
disk-full, EtcdNoQuorum, docs/operate.md#disk-full, or a runbook_url. The
manual's other pages work too: tls, docs/tasks/tls.md.

Any other text is searched for in the runbook and the task pages: words such as
NOSPACE, s3 denied or AMI, or a pasted error in quotes."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument("entry", nargs="*", default=[], metavar="ENTRY", help="a name, a link, a page, or text to find")
    parser.set_defaults(command=_runbook)
    console.add_recorded_json(parser)


def names() -> list[str]:
    """Return each anchor of the runbook's entries, and each page's name without `.md`."""
    sections = sections_of(files()[RUNBOOK])[1:]  # the first section is the whole page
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
    elif section := find_section(page, anchor):
        text = "\n".join(plain_lines(section.tokens, page, width)).strip() + "\n"
    elif not is_link and (matches := search(given)):
        page = files()[RUNBOOK]
        entries = list(dict.fromkeys(match.entry for match in matches))
        console.record(entries=entries)
        ending = [*wrapped(f"Found in: {'  '.join(entries)}", "", "  ", width), TO_PRINT, ""]
        text = "\n\n".join([*(match.excerpt(width) for match in matches[:MOST_MATCHES]), "\n".join(ending)])
    else:
        known = names() if page.name == RUNBOOK else [other.anchor for other in sections_of(page)]
        problem = f"{page.name} has no entry '{anchor}'.{did_you_mean(slug(anchor), known)}"
        console.note(f"etcd-asg-agent: {problem} `etcd-asg-agent runbook` lists the entries.")
        return EXIT_USAGE

    console.record(page=page.name, text=text)
    console.data(text)
    return 0


def _page_and_anchor(given: str) -> tuple[Path, str]:
    """Return the page and the anchor that a name, a path or a URL means. The anchor is "" for a whole page."""
    place, hash_mark, anchor = given.partition("#")
    name = place.rstrip("/").rpartition("/")[2] or place  # an empty name would mean the whole runbook

    # A title, or a pasted message. A message may end in a folder such as /tls, which must not be taken for that page.
    if " " in given and not hash_mark and "." not in name:
        return files()[RUNBOOK], given

    if name in files():  # "tls", "docs/operate.md#disk-full"
        return files()[name], anchor
    if hash_mark or name == "runbook":  # "#disk-full", or a URL that ends in /runbook
        return files()[RUNBOOK], anchor
    return files()[RUNBOOK], name  # "disk-full"


def _pages() -> list[str]:
    """Return the name of each installed file once, without `.md`."""
    return sorted({path.name.removesuffix(".md") for path in files().values()})


def _listing(width: int) -> Iterator[str]:
    """Yield each group of symptoms, and below it each entry with the names that lead to it."""
    for position, section in enumerate(sections_of(files()[RUNBOOK])[1:]):
        if section.level > 2:  # an entry. The headings of level 2 are the groups
            entry = f"{section.title}: {'  '.join(section.described_names or [section.anchor])}"
            yield from wrapped(entry, "  ", "      ", width)
            continue
        if position > 0:
            yield ""
        yield f"{section.title} ({section.anchor})"
    yield from ("", "Pages of the manual", *wrapped("  ".join(_pages()), "  ", "  ", width), "", TO_PRINT)
    yield TO_BEGIN  # last, because the list is longer than a screen
