"""Every runbook link that the last release or this checkout prints leads to its subject, wherever the page is shown.

An anchor is at its subject if its entry describes that name in bold, or has the title that the anchor stands for.
"""

import ast
import re
import shutil

import pytest
from markdown_it import MarkdownIt

from agent.cli.main import main
from agent.telemetry.runbook import served_page
from tests.kit.checkout import ROOT
from tests.kit.manual.runbook_page import PAGE
from tests.kit.manual.site import build
from tests.kit.releases import LAST_RELEASE

pytestmark = pytest.mark.tier("push")  # they need git and its history, and build the site

RENAMED = {
    "when-it-calls-a-human": "An alert with many causes",
    "when-it-cannot-tell": "An agent cannot read AWS, etcd or its disk",
    "the-authority-has-expired": "The CA expires or is gone",
    "replace-the-ca": "The CA expires or is gone",
    "the-ca-has-expired": "The CA expires or is gone",
    "start-an-instance-anew": "Rejoin as a new member",
    "gain-time": "No quorum",
}
"""The title of the entry for each anchor that is neither a name of the program nor a title."""

PRINTING = ("agent", "docs", "deploy", "packer", "systemd", "terraform-example")
PREFIXES = {"Reason": "", "Blocker": "waiting-", "UnknownReason": "unknown-"}
"""The enums whose values become links."""


# ---- the links ------------------------------------------------------------------------------------------------------


def links_of(checkout):
    """Return the anchors that its code and rules spell, or compose from the name of a reason, problem or alert."""
    files = [path for folder in PRINTING for path in (checkout / folder).rglob("*") if path.is_file()]
    texts = [path.read_text(errors="replace") for path in files if path.suffix not in (".md", ".pyc")]
    spelled = re.findall(r"(?:operate\.md|/runbook)#([a-z-]*[a-z])(?![\w{-])", "\n".join(texts))
    composed = [link for text in texts for link in links_of_enums(text)]
    # That page is generated from the table of problems, and links each one's entry.
    problems = re.findall(r"operate\.md#([\w-]+)", (checkout / "docs/reference/problems.md").read_text())
    alerts = re.findall(r"- alert: (\w+)", (checkout / "docs/alerts.yaml").read_text().lower())

    assert "etcdnoquorum" in spelled
    assert {"disk-full", "waiting-quorum", "unknown-denied"} <= set(composed)
    assert "instance-too-small" in problems
    assert "etcddisklow" in alerts
    return {*spelled, *composed, *problems, *alerts} - {"unknown-not-asked"}


def links_of_enums(source):
    if not re.search(rf"^class ({'|'.join(PREFIXES)})\(", source, re.MULTILINE):
        return []
    enums = [node for node in ast.parse(source).body if isinstance(node, ast.ClassDef) and node.name in PREFIXES]
    return [PREFIXES[enum.name] + each.value.value for enum in enums for each in enum.body if type(each) is ast.Assign]


@pytest.fixture(scope="module", params=[LAST_RELEASE, None], ids=lambda each: each.name if each else "this checkout")
def links(request, tmp_path_factory):
    if request.param is None:
        return links_of(ROOT)
    folder = tmp_path_factory.mktemp("released")
    request.param.check_out(folder, *PRINTING)
    return links_of(folder)


# ---- where they lead ------------------------------------------------------------------------------------------------


def title_of(entry):
    heading = re.match(r"<h\d.*?</h\d>", entry, re.DOTALL)[0]
    return re.sub(r"<[^>]*>|&para;", "", heading).replace("&#x27;", "'")


def slug(title):
    return re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")


def as_on_github(markdown):
    """Return the HTML of a parser that passes tags through, with the anchors that GitHub derives from headings."""
    html = MarkdownIt("commonmark").enable("table").render(markdown)
    return re.sub(r"<(h\d)>(.*</\1>)", lambda found: f'<{found[1]} id="{slug(title_of(found[0]))}">{found[2]}', html)


def entries_by_anchor(html):
    """Return the entry that a browser shows for each anchor. Of two equal anchors, that is the first."""
    entries = re.split(r"(?=<h\d)", html)[1:]
    return {anchor: entry for entry in reversed(entries) for anchor in re.findall(r' id="([^"]+)"', entry)}


def is_subject(anchor, entry):
    described = re.findall(r"<strong><code>([\w-]+)</code></strong>", entry.lower())
    title = title_of(entry)
    return anchor in described or anchor == slug(title) or RENAMED.get(anchor) == title


def astray(links, html):
    """Return the links that lead nowhere, or to another subject."""
    entries = entries_by_anchor(html)
    return {anchor for anchor in links if anchor not in entries or not is_subject(anchor, entries[anchor])}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    shutil.copytree(ROOT / "docs", folder / "docs")
    built = build(folder)
    assert built.returncode == 0, built.stdout
    return (folder / "dist/site/operate.html").read_text()


def test_on_github(links):
    assert astray(links, as_on_github(PAGE.read_text())) == set()


def test_on_the_site(links, site):
    assert astray(links, site) == set()


def test_on_the_agents_port(links):
    assert astray(links, served_page("/runbook")) == set()


def test_the_command_prints_the_entry_that_the_port_shows(links, capsys):
    entries = entries_by_anchor(served_page("/runbook"))
    for anchor in links:
        assert main(["runbook", f"docs/operate.md#{anchor}"]) == 0, anchor
        assert capsys.readouterr().out.partition("\n")[0] == title_of(entries[anchor])


@pytest.mark.parametrize("anchor", ["disk-full", "etcdnoquorum", "the-authority-has-expired"])
def test_an_anchor_that_has_vanished_or_moved_is_noticed(anchor):
    tag = f'<a id="{anchor}"></a>'
    vanished = PAGE.read_text().replace(tag, "")
    moved = vanished.replace("### etcd is slow", f"### etcd is slow{tag}")
    assert tag in moved
    assert astray({anchor}, as_on_github(vanished)) == {anchor}
    assert astray({anchor}, as_on_github(moved)) == {anchor}
