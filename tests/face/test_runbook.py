"""docs/operate.md has an entry for every alert, wait, unknown fact, warning and command error."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from agent.model.known import UnknownReason
from agent.model.reasons import Blocker, Reason
from tests import sayings
from tests.render_runbook import PAGE, entries, messages_by_entry, rendered

ROOT = Path(__file__).resolve().parents[2]
TEXT = PAGE.read_text(encoding="utf-8")
ENTRIES = entries(TEXT)


def test_generated_blocks_are_current() -> None:
    assert rendered(TEXT) == TEXT, "run `python -m tests.render_runbook`"


@pytest.mark.parametrize("reason", list(Reason), ids=str)
def test_every_operator_alert_has_a_complete_entry(reason: Reason) -> None:
    entry = ENTRIES[reason.value]
    for part in ("**Means**", "**Look**", "**Do**", "**Never**"):
        assert part in entry, part
    assert messages_by_entry()[reason.value], "no rule raises this alert"


@pytest.mark.parametrize("message", [*sayings.alerts(), *sayings.unsound_buckets()], ids=lambda message: message.about)
def test_searching_for_a_message_finds_its_entry(message: sayings.Message) -> None:
    """Searches for the message's longest constant part."""
    assert message.about in Reason.__members__, "each `AlertOperator` must name its reason literally"
    entry = ENTRIES[Reason[message.about].value]
    for text in (message.hint, message.because):
        assert max(text.split(sayings.PLACEHOLDER), key=len).strip() in entry


@pytest.mark.parametrize("blocker", list(Blocker), ids=str)
def test_every_wait_has_an_entry(blocker: Blocker) -> None:
    entry = ENTRIES[f"waiting-{blocker}"]
    has_messages = bool(messages_by_entry()[f"waiting-{blocker}"])
    assert "```text" in entry or not has_messages, "add an empty `text` block for the renderer to fill"
    if has_messages or blocker is Blocker.SAFETY_CHECK:
        for part in ("**Means**", "**Lasts**", "**Do**"):
            assert part in entry, part


@pytest.mark.parametrize("why", [each for each in UnknownReason if each is not UnknownReason.NOT_ASKED], ids=str)
def test_every_unknown_reason_has_an_entry(why: UnknownReason) -> None:
    assert "**Do**" in ENTRIES[f"unknown-{why}"]


def test_every_logged_warning_and_error_is_explained() -> None:
    table = TEXT.partition("## Warnings and errors in the log")[2]
    explained = set(re.findall(r"^\| `([^`]+)`", table, re.MULTILINE))
    missing = sayings.log_messages() - explained
    assert not missing


def test_every_command_error_is_explained() -> None:
    """Searches for each message's longest constant part."""
    table = TEXT.partition("## Command errors")[2]
    pieces = {max(each.split(sayings.PLACEHOLDER), key=len).strip(" (:") for each in sayings.command_errors()}
    assert len(pieces) > 15
    assert not {piece for piece in pieces if piece.partition(" `")[0] not in table}


def test_no_entry_is_obsolete() -> None:
    known = (
        {each.value for each in Reason}
        | {f"waiting-{each}" for each in Blocker}
        | {f"unknown-{each}" for each in UnknownReason}
    )
    lower = {each for each in ENTRIES if each == each.lower()}
    assert lower <= known, lower - known


@pytest.mark.parametrize("page", sorted((ROOT / "docs").glob("*.md")), ids=lambda page: page.name)
def test_links_within_the_docs_resolve(page: Path) -> None:
    for target, anchor in re.findall(r"\]\((?!https?:)([^)#\s]*)(?:#([^)\s]+))?\)", page.read_text(encoding="utf-8")):
        file = (page.parent / target) if target else page
        assert file.exists(), target
        if anchor:
            assert anchor in anchors_of(file), f"{target}#{anchor}"


def test_links_from_programs_resolve() -> None:
    """Skips anchors that end in an interpolated value."""
    folders = ("agent", "packer", "systemd", "terraform-example", "tests/aws_check")
    files = [
        each for folder in folders for each in (ROOT / folder).rglob("*") if each.suffix in (".py", ".tf", ".toml")
    ]
    texts = [each.read_text(encoding="utf-8") for each in files]
    named = {found for text in texts for found in re.findall(r"(docs/[\w-]+\.md)#([\w-]+\w)(?![\w{-])", text)}
    assert ("docs/operate.md", "etcdquorumendangered") in named
    assert {f"{page}#{anchor}" for page, anchor in named if anchor not in anchors_of(ROOT / page)} == set()


def anchors_of(page: Path) -> set[str]:
    """Return the page's explicit anchors, and those that GitHub derives from its headings."""
    text = page.read_text(encoding="utf-8")
    headings = re.findall(r"^#+ (.*)$", text, re.MULTILINE)
    derived = {re.sub(r"[^\w\- ]", "", heading.lower()).strip().replace(" ", "-") for heading in headings}
    return derived | set(re.findall(r'<a id="([^"]+)">', text))
