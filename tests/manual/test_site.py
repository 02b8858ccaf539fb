"""The site of `make docs` has every page, shows it as GitHub and the agent do, and can be searched."""

import re
import shutil
from collections import Counter
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from agent.telemetry.runbook import served_page
from tests.kit.aws.moto_server import running
from tests.kit.checkout import ROOT
from tests.kit.manual.pages import MANUAL
from tests.kit.manual.site import build

pytestmark = pytest.mark.tier("push")

PAGES = [path.relative_to(ROOT / "docs") for path in MANUAL.values()]


def structure(html):
    """Count the anchors and elements. The site's Markdown differs from GitHub's: a list needs a blank line before it,
    a nested block needs four spaces, and `<NAME>` is a tag."""
    tags = re.findall(r"<(?!span\b|div\b|a\b|p\b|img\b)([\w-]+)", html)
    escaped = re.findall(r"\\\||\\&lt;|\\&gt;", html)
    return Counter([*tags, *escaped, *re.findall(r' id="(?!__)([^"]+)"', html)])


def test_the_site_has_every_page_with_the_same_anchors_and_elements(tmp_path):
    shutil.copytree(ROOT / "docs", tmp_path / "docs")
    built = build(tmp_path, (ROOT / "CHANGELOG.md").read_text())
    assert built.returncode == 0, built.stdout
    assert 'href="CHANGELOG.html">changelog<' in (tmp_path / "dist/site/index.html").read_text()
    differences = {}
    for page in PAGES:
        html = (tmp_path / "dist/site" / page).with_suffix(".html").read_text()
        site = structure(re.search(r"<article.*?>(.*)</article>", html, re.DOTALL)[1])
        served = structure(served_page(f"/docs/{page.name}").partition("<main>")[2])
        if site != served:
            differences[page.name] = {"lacks": served - site, "adds": site - served}
    assert not differences


def test_the_navigation_and_the_index_have_the_users_pages_and_no_other():
    in_navigation = re.findall(r"- (?:.*: )?(\S+\.md)$", (ROOT / "docs/site.yml").read_text(), re.MULTILINE)
    in_index = {"index.md", *re.findall(r"\]\(([^)#]+\.md)", MANUAL["index.md"].read_text())}
    for_users = set(map(str, PAGES))
    assert sorted(in_navigation) == sorted({*for_users, "CHANGELOG.md"})
    assert in_index == {*for_users, "../CHANGELOG.md"}


def test_the_contributors_guide_leads_to_each_of_their_pages():
    linked = re.findall(r"\]\(([^)#]+)", (ROOT / "CONTRIBUTING.md").read_text())
    assert not set(ROOT.glob("contributing/*.md")) - {ROOT / each for each in linked}


def test_a_broken_link_or_anchor_fails_the_build(tmp_path):
    (tmp_path / "docs").mkdir()
    shutil.copy(ROOT / "docs/site.yml", tmp_path / "docs")
    (tmp_path / "docs/index.md").write_text("# Home\n\n[a](nothing.md)\n\n[b](index.md#nowhere)\n")
    built = build(tmp_path)
    assert built.returncode != 0
    assert "page does not exist" in built.stdout
    assert "anchor does not exist" in built.stdout


SEARCHED = {
    "index.md": {"Questions": "How do I do this, and what is the way?"},
    "operate.md": {
        "Out of memory": "Choose a larger instance.",
        "Undo": "Restore what was deleted.",
        "Quota": "Space is exceeded in the database.",
        "Messages": "etcd says `database space exceeded`.",
        "Locks": "Pass `--keep-locks`.",
        "EtcdClockDrifts": "Check chrony.",
        "Hung instances": "Reboot them.",
        "Copied settings": "- **`shared-bucket`**: another group has these settings.",
        "A shared bucket": "Each cluster in a shared bucket needs a prefix.",
        "Placement": "Use three zones.",
        "Certificates": "They last a year.",
        "The leader changes": "A slow disk can cause an election.",
        "The proper way": "This is the easiest procedure.",
        "Growth": "Add a member.",
        "Kubernetes": "Add a node port to the Service.",
        **{f"Role {number}": "A member votes." for number in range(9)},
        "Size": "To scale, set the desired capacity of the group to an odd number.",
        "Auto Scaling": "An Auto Scaling group launches instances.",
        "Turn it on": "Turn the option on for the cluster, or turn it off.",
        "Shut the cluster down": "Its data stays in the bucket.",
        "Other managers": "A customer of kOps has a managed etcd.",
        "Migration": "Migrate an existing cluster.",
        "Standbys": "A standby takes over the backups of an existing cluster.",
        "Encryption": "Pass your own KMS key.",
        "Different data": "Different members give different answers.",
        "One site": "A cluster stays within its region.",
        "Replacements": "The group replaces a lost server.",
        "Endpoints": "Connect through the load balancer.",
        "Timers": "The interval of a poll is what it has to be, and that is so for all of them. It is no backup.",
        "Schedule": "Set the backup interval in minutes.",
        "Logins": "### Mistakes\n\nA typo is rejected.",
        "Flags": "### Errors\n\nA typo is rejected at every start.",
    },
}
BEST_HITS = {
    "how do I reduce the memory usage?": "Out of memory",  # stop words, and words that no page has
    "deleting": "Undo",
    'Error: {"error":"etcdserver: mvcc: database space exceeded"} <nil>': "Messages",
    "--keep-locks": "Locks",
    "clock drift": "EtcdClockDrifts",
    "EtcdClockDrifts": "EtcdClockDrifts",
    "shared-bucket": "Copied settings",  # the entry that describes a name
    "two AZs": "Placement",
    "frozen": "Hung instances",  # the second of its synonyms
    "certifica": "Certificates",
    "certifcates": "Certificates",
    "election": "The leader changes",
    "what is the proper way to reboot?": "Hung instances",  # the words of asking do not count
    "procedure": "The proper way",  # unless the query has no others
    "add a node": "Growth",  # a rare word weighs no more than its common synonym
    "shrink": "Size",  # "Auto Scaling" is not about scaling
    "ASG": "Auto Scaling",
    "ELB": "Endpoints",
    "recreated": "Replacements",
    "turn off the test cluster for the weekend": "Shut the cluster down",  # a phrase, whose words mean something else
    "turning my cluster off": "Shut the cluster down",
    "turn off the option": "Turn it on",  # only a cluster is shut down
    "take over an existing etcd cluster": "Migration",
    "who takes over the backups?": "Standbys",
    "customer-managed key": "Encryption",
    "different regions": "One site",
    "backup interval": "Schedule",  # words that stand together
    "typo rejected in flags": "Errors",  # the heading over a subsection counts
}


@contextmanager
def search_of(folder, browser):
    """Build the site of the folder's `docs/`. Yield a function that types a query, and returns the results."""
    built = build(folder)
    assert built.returncode == 0, built.stdout

    files = partial(SimpleHTTPRequestHandler, directory=folder / "dist")  # under a path, as on GitHub Pages
    with running(ThreadingHTTPServer(("127.0.0.1", 0), files)) as port, browser.new_page() as page:
        page.set_default_timeout(120_000)
        page.goto(f"http://127.0.0.1:{port}/site/")
        box, results = page.locator("dialog input"), page.get_by_role("option")
        box.wait_for(state="attached")
        page.locator(".md-search").click()

        def search(query):
            box.fill("")
            results.first.wait_for(state="detached")
            box.fill(query)
            results.first.wait_for()
            return results

        yield search


@pytest.mark.tier("release")
def test_the_search_ranks_the_answer_first_for_a_query_in_the_askers_words(tmp_path, browser):
    shutil.copytree(ROOT / "docs", tmp_path / "docs", ignore=shutil.ignore_patterns("*.md"))
    for name, sections in SEARCHED.items():
        text = "".join(f"\n## {title}\n\n{body}\n" for title, body in sections.items())
        (tmp_path / "docs" / name).write_text(f"# Page\n{text}")
    with search_of(tmp_path, browser) as search:
        for query, title in BEST_HITS.items():
            best = search(query).first
            assert best.locator("h2").text_content() == title, query
            assert best.locator("mark").count(), query


AMONG_THE_FIRST_THREE = {
    "s3 denied": "S3 or another service has denied a call",
    "AMI": "The image",
    "patch the OS": "Patch the OS",
    "change instance type": "Change the instance type",
    "upgrade etcd": "Upgrade etcd",
    "delete the cluster": "4. Destroy the cluster",
    "connect from a Go program": "Connect a program",
}


@pytest.mark.tier("release")
def test_the_search_finds_common_tasks_in_the_real_manual(tmp_path, browser):
    shutil.copytree(ROOT / "docs", tmp_path / "docs")
    with search_of(tmp_path, browser) as search:
        found = {query: search(query).locator("h2").all_text_contents()[:3] for query in AMONG_THE_FIRST_THREE}
    assert {query: titles for query, titles in found.items() if AMONG_THE_FIRST_THREE[query] not in titles} == {}
