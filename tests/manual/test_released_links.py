"""The routes and paths of the manual that the last release offered still lead to their pages."""

import re

import pytest

from agent.telemetry.runbook import _page, served_page
from tests.kit.checkout import ROOT
from tests.kit.manual.pages import MANUAL
from tests.kit.releases import LAST_RELEASE

pytestmark = pytest.mark.tier("push")  # they need git and its history

PRINTING = ("agent", "deploy", "docs", "packer", "systemd", "terraform-example")
NOT_SERVED = {"CHANGELOG.md"}
"""Of its site's pages, the changelog never had a route."""


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    LAST_RELEASE.check_out(folder, *PRINTING)
    return folder


@pytest.fixture(scope="module")
def printed(released):
    """The text of its code, alerts, Terraform modules and deploy commands."""
    files = [each for each in released.rglob("*") if each.is_file() and each.suffix != ".md"]
    return "\n".join(each.read_text(errors="replace") for each in files)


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


def test_every_printed_anchor_is_on_its_page(printed):
    links = set(re.findall(r"docs/(?:[\w-]+/)?([\w-]+\.md)#([\w-]*\w)(?![\w{-])", printed))
    assert links
    assert [(page, anchor) for page, anchor in links if f'id="{anchor}"' not in served_page(f"/docs/{page}")] == []


def test_a_page_is_served_with_and_without_its_folder():
    assert served_page("/docs/tasks/tls.md") is served_page("/docs/tls") is _page(ROOT / "docs/tasks/tls.md")
    assert served_page("/docs/reference/tls.md") is None


def test_no_page_hides_another_of_the_same_name():
    assert set((ROOT / "docs").rglob("*.md")) == set(MANUAL.values())
