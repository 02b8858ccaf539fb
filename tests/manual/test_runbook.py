"""docs/operate.md describes every alert, wait, unknown fact and warning."""

import re
from pathlib import Path

import pytest

from agent.model.decision.reasons import Blocker, Reason
from agent.model.known import UnknownReason
from agent.summary.problem_kinds import Kind
from agent.telemetry.runbook_source import ANCHOR, FIRST_PAGE
from tests.kit.checkout import ROOT
from tests.kit.manual import messages
from tests.kit.manual.runbook_page import DESCRIBED, PAGE, descriptions

TEXT = PAGE.read_text(encoding="utf-8")
STEP = re.compile(r"\*\*Do\*\*|^ *- If |^1\. |\| do \|", re.MULTILINE)
"""A step without or with a condition, a numbered one, or a table of steps."""


@pytest.mark.parametrize("reason", list(Reason), ids=str)
def test_every_operator_alert_says_what_not_to_do(reason: Reason) -> None:
    assert "**Never**" in DESCRIBED[reason.value].entry


@pytest.mark.parametrize("blocker", list(Blocker), ids=str)
def test_every_wait_says_how_long_it_lasts(blocker: Blocker) -> None:
    described = DESCRIBED[f"waiting-{blocker}"]
    assert "**Lasts**" in described.item
    assert STEP.search(described.entry)


@pytest.mark.parametrize("why", [each for each in UnknownReason if each is not UnknownReason.NOT_ASKED], ids=str)
def test_every_unknown_reason_has_a_step(why: UnknownReason) -> None:
    assert "**Do**" in DESCRIBED[f"unknown-{why}"].item


def test_an_entry_has_one_sentence_on_the_effect_then_the_first_step_and_a_check() -> None:
    """A search with `runbook` shows only the first two paragraphs."""
    for name, described in DESCRIBED.items():
        effect, step, *rest = described.paragraphs
        assert not re.search(r"\.\s", effect), name
        assert step.startswith("**First step**: "), name
        assert any(each.startswith("**It has worked** when ") for each in rest), name


def test_no_first_step_is_to_pick_a_cause_from_a_list() -> None:
    """The link names the cause already. A cause with a step of its own gets an entry of its own."""
    assert [each.name for each in DESCRIBED.values() if "one of these causes" in each.first_step] == []


def test_the_first_page_is_short_and_each_trouble_has_a_first_step_and_a_check() -> None:
    text = PAGE.with_name(FIRST_PAGE).read_text(encoding="utf-8")
    assert len(text.split()) <= 2000
    assert text.count("\n### ") == text.count("\n**First step**: ") == text.count("\n**It has worked** when ") == 10


def test_each_name_is_described_once() -> None:
    assert sorted(each.name for each in descriptions()) == sorted(DESCRIBED)


def test_every_logged_warning_and_error_is_explained() -> None:
    table = TEXT.partition("## Warnings and errors in the log")[2]
    first_cells = re.findall(r"^\| (.+?) \|", table, re.MULTILINE)
    explained = set(re.findall(r"`([^`]+)`", " ".join(first_cells)))
    missing = messages.log_messages() - explained
    assert not missing


def test_no_message_shows_a_format_field() -> None:
    assert messages.FORMAT_FIELD.findall(TEXT) == []


def test_no_entry_is_obsolete() -> None:
    known = (
        {each.value for each in Reason}
        | {f"waiting-{each}" for each in Blocker}
        | {f"unknown-{each}" for each in UnknownReason}
        | {each.entry for each in Kind}
    )
    lower = {each for each in DESCRIBED if each == each.lower()}
    assert lower <= known, lower - known


@pytest.mark.parametrize("page", sorted((ROOT / "docs").rglob("*.md")), ids=lambda page: page.name)
def test_links_within_the_docs_resolve(page: Path) -> None:
    for target, anchor in re.findall(r"\]\((?!https?:)([^)#\s]*)(?:#([^)\s]+))?\)", page.read_text(encoding="utf-8")):
        file = (page.parent / target) if target else page
        assert file.exists(), target
        if anchor:
            assert anchor in anchors_of(file), f"{target}#{anchor}"


def test_links_from_programs_resolve() -> None:
    """Skips anchors that end in an interpolated value."""
    folders = ("agent", "lab", "packer", "systemd", "terraform-example", "tools/aws_check")
    files = [
        each for folder in folders for each in (ROOT / folder).rglob("*") if each.suffix in (".py", ".tf", ".toml")
    ]
    texts = [each.read_text(encoding="utf-8") for each in files]
    named = {found for text in texts for found in re.findall(r"(docs/[\w/-]+\.md)#([\w-]+\w)(?![\w{-])", text)}
    assert ("docs/operate.md", "etcdquorumendangered") in named
    assert {f"{page}#{anchor}" for page, anchor in named if anchor not in anchors_of(ROOT / page)} == set()


def anchors_of(page: Path) -> set[str]:
    """Return the page's explicit anchors, and those that GitHub derives from its headings."""
    text = page.read_text(encoding="utf-8")
    headings = re.findall(r"^#+ (.*)$", ANCHOR.sub("", text), re.MULTILINE)
    derived = {re.sub(r"[^\w\- ]", "", heading.lower()).strip().replace(" ", "-") for heading in headings}
    return derived | set(re.findall(r'<a id="([^"]+)">', text))
