"""Splits docs/operate.md into its entries."""

from __future__ import annotations

import re

from tests.kit.checkout import ROOT

PAGE = ROOT / "docs" / "operate.md"
HEADING = re.compile(r"^### (\S+)\n", re.MULTILINE)


def entries(page: str) -> dict[str, str]:
    """Return the text under each third-level heading."""
    parts = HEADING.split(page)
    below = (re.split(r"^## ", text, maxsplit=1, flags=re.MULTILINE)[0] for text in parts[2::2])
    return dict(zip(parts[1::2], below, strict=True))
