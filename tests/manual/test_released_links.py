"""The routes, paths and anchors that the last release or this checkout prints lead to their subject.

test_runbook_links.py checks the subjects of the runbook's anchors.
"""

import re

import pytest

from agent.telemetry.runbook import _page, served_page
from agent.telemetry.runbook_source import RUNBOOK
from tests.kit.checkout import ROOT
from tests.kit.manual.pages import MANUAL
from tests.kit.releases import LAST_RELEASE

pytestmark = pytest.mark.tier("push")  # they need git and its history

PRINTING = ("agent", "deploy", "docs", "packer", "systemd", "terraform-example")
NOT_SERVED = {"CHANGELOG.md"}
"""Of its site's pages, the changelog never had a route."""
RENAMED = {("production.md", "check-it-on-your-account"): "6-go-through-the-checklist"}
"""The present heading of each printed anchor that is not a heading's own."""


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    LAST_RELEASE.check_out(folder, *PRINTING)
    return folder


@pytest.fixture(scope="module", params=["the last release", "this checkout"])
def printed(request, released):
    """The text of its code, alerts, Terraform modules and deploy commands."""
    root = ROOT if request.param == "this checkout" else released
    files = [each for folder in PRINTING for each in (root / folder).rglob("*") if each.is_file()]
    return "\n".join(each.read_text(errors="replace") for each in files if each.suffix not in (".md", ".pyc"))


def test_every_page_and_file_for_users_is_served(released):
    pages = re.findall(r"- (?:.*: )?(\S+\.md)$", (released / "docs/site.yml").read_text(), re.MULTILINE)
    assert "tasks/tls.md" in pages
    for path in {*pages, "alerts.yaml", "alertmanager.yaml", "dashboard.json"} - NOT_SERVED:
        name = path.rpartition("/")[2]
        for route in (path, name, name.removesuffix(".md")):
            assert "<h1" in served_page(f"/docs/{route}"), route


def test_every_printed_path_is_a_page(printed):
    paths = set(re.findall(r"docs/[\w/-]+\.md", printed))
    assert "docs/tasks/tls.md" in paths
    assert [each for each in paths if not (ROOT / each).is_file()] == []


def heading_over(page, anchor):
    """Return the anchor of the heading in whose section this anchor stands, or None if the page lacks it."""
    sections = re.split(r"(?=<h\d)", served_page(f"/docs/{page}"))[1:]
    return next((re.match(r'<h\d id="([^"]+)"', each)[1] for each in sections if f'id="{anchor}"' in each), None)


def test_every_printed_anchor_is_at_its_subject(printed):
    links = set(re.findall(r"docs/(?:[\w-]+/)?([\w-]+\.md)#([\w-]*\w)(?![\w{-])", printed))
    assert ("tls.md", "change-the-mode") in links
    assert [link for link in links if heading_over(*link) is None] == []

    elsewhere = {(page, anchor): heading_over(page, anchor) for page, anchor in links if page != RUNBOOK}
    assert elsewhere == {(page, anchor): RENAMED.get((page, anchor), anchor) for page, anchor in elsewhere}


def test_a_page_is_served_with_and_without_its_folder():
    assert served_page("/docs/tasks/tls.md") is served_page("/docs/tls") is _page(ROOT / "docs/tasks/tls.md")
    assert served_page("/docs/reference/tls.md") is None


def test_no_page_hides_another_of_the_same_name():
    assert set((ROOT / "docs").rglob("*.md")) == set(MANUAL.values())
