"""The pages that the agent serves: every link leads somewhere, and no route leads out of docs/."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from agent.telemetry.runbook import _page, served_page
from tests.kit.checkout import ROOT
from tests.kit.manual.pages import MANUAL

DOCS = ROOT / "docs"
ROUTES = ["/runbook", *(f"/docs/{path.stem}" for path in MANUAL.values())]


def html(route: str) -> str:
    page = served_page(route)
    assert page, f"{route} is not served"
    return page


@pytest.mark.parametrize("route", ROUTES)
def test_every_link_leads_to_a_served_page_and_an_anchor_on_it(route: str) -> None:
    for link in set(re.findall(r'<a href="([/#][^"]*)"', html(route))) - {"/"}:
        target, _, anchor = link.partition("#")
        assert (f'id="{anchor}"' if anchor else "<main>") in html(target or route), link
    assert not re.findall(r'<a href="(?![/#]|https?://)|<script|<img|<link|&lt;a id|&lt;!--', html(route))


def test_the_runbook_begins_with_a_link_to_the_first_page() -> None:
    assert re.findall(r'href="(.*?)"', html("/runbook").partition("<main>")[2])[0] == "/docs/on-call"


def test_the_runbook_has_the_anchors_that_alerts_name() -> None:
    for anchor in ("etcdmembermissing", "disk-full", "waiting-quorum", "when-it-calls-a-human"):
        assert f'id="{anchor}"' in html("/runbook")
    assert html("/docs/operate.md") is html("/runbook"), "rendered once"
    assert "alert: EtcdNoQuorum" in html("/docs/alerts.yaml")


@pytest.mark.parametrize(
    "route",
    ["", "/", "/docs", "/docs/", "/runbook/", "/tls", "/docs/nothing", "/docs/../README.md", "/docs/../docs/tls.md",
     "/docs/..%2fREADME.md", f"/docs/{DOCS}/tls.md", "/docs/tls\0", "/docs/..", "/docs/" + "a" * 5000],
    ids=lambda route: repr(route[-20:]),
)  # fmt: skip
def test_no_other_route_is_served(route: str) -> None:
    assert served_page(route) is None


def test_markdown_is_rendered_as_on_github_but_html_is_text(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "# T\n## 2. `a_b`, then: c\n## Same\n## Same\n```sh\n# no heading\n```\n<script>alert(1)</script>\n\n"
        '<a id="old"></a>[in](operate.md#x) [out](../LICENSE) [js](javascript:alert(1)) ![a chart](chaos.svg)\n'
    )
    main = _page(page).partition("<main>")[2]
    assert re.findall(r'id="(.*?)"', main) == ["t", "2-a_b-then-c", "same", "same-1", "old"]
    assert '<a href="/runbook#x">in</a> out [js](javascript:alert(1)) [Picture: a chart]' in main
    assert "<script" not in main


def test_the_markdown_parser_is_not_loaded_before_a_page_is_asked_for() -> None:
    code = "import sys, agent.telemetry.runbook as r; r.served_page('/x'); sys.exit('markdown_it' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)
