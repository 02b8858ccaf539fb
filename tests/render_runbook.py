"""Writes the agent's messages into docs/operate.md: `python -m tests.render_runbook`.

Replaces the first `text` block under each heading that names a `Reason` or a `Blocker`. tests/face/test_runbook.py
fails if a block differs from the source (`tests.sayings`), or if a heading is missing.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from agent.model.reasons import Blocker, Reason
from tests import sayings
from tests.sayings import PLACEHOLDER, Message

PAGE = Path(__file__).parent.parent / "docs" / "operate.md"
HEADING = re.compile(r"^### (\S+)\n", re.MULTILINE)
BLOCK = re.compile(r"^```text\n.*?^```$", re.MULTILINE | re.DOTALL)


@cache
def messages_by_entry() -> dict[str, list[Message]]:
    """Return the messages that belong under each heading."""
    found: dict[str, list[Message]] = {name: [] for name in (*Reason, *(f"waiting-{each}" for each in Blocker))}
    for alert in (*sayings.alerts(), *sayings.unsound_buckets(), *sayings.start_failures()):
        found[Reason[alert.about].value].append(alert)
    for wait in sayings.waits():
        found[f"waiting-{Blocker[wait.about].value}"].append(wait)
    return found


def block(messages: Iterable[Message]) -> str:
    """Return a `text` block with each distinct message, followed by the hints."""
    sentences = dict.fromkeys(each.because for each in messages if _has_words(each.because))
    hints = dict.fromkeys(each.hint for each in messages if _has_words(each.hint))
    return "\n".join(["```text", *sentences, *(f"hint: {each}" for each in hints), "```"])


def _has_words(text: str) -> bool:
    """Return whether the text has letters besides its placeholders."""
    return any(character.isalpha() for character in text.replace(PLACEHOLDER, ""))


def entries(page: str) -> dict[str, str]:
    """Return the text under each third-level heading."""
    parts = HEADING.split(page)
    below = (re.split(r"^## ", text, maxsplit=1, flags=re.MULTILINE)[0] for text in parts[2::2])
    return dict(zip(parts[1::2], below, strict=True))


def rendered(page: str) -> str:
    """Return the page with the current messages."""
    messages = messages_by_entry()
    parts = HEADING.split(page)
    for place in range(1, len(parts), 2):
        name = parts[place]
        parts[place] = f"### {name}\n"
        if messages.get(name):
            text = block(messages[name])
            parts[place + 1] = BLOCK.sub(lambda _: text, parts[place + 1], count=1)  # noqa: B023 - used at once
    return "".join(parts)


if __name__ == "__main__":
    PAGE.write_text(rendered(PAGE.read_text(encoding="utf-8")), encoding="utf-8")
