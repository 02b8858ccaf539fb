"""Splits docs/operate.md into its entries, and finds what each says about an alert, a reason or a wait."""

import re
from dataclasses import dataclass

from tests.kit.checkout import ROOT

PAGE = ROOT / "docs" / "operate.md"
NAME = re.compile(r"\*\*`([\w-]+)`\*\*")
"""An entry describes a name where it has that name in bold."""


@dataclass(frozen=True, slots=True)
class Description:
    name: str
    item: str
    """The list item that has the name, with the items below it, or else the entry's closing line of alerts."""
    entry: str
    """The whole entry, from the line after its heading."""
    group: str
    """The title of the entry's chapter."""

    @property
    def paragraphs(self) -> list[str]:
        return self.entry.strip().split("\n\n")

    @property
    def first_step(self) -> str:
        """The paragraph after the effect, with its block of commands if it has one."""
        _, step, following, *_ = self.paragraphs
        return step + following if following.startswith("```") else step


def descriptions() -> list[Description]:
    chapters = re.split(r"^## ", PAGE.read_text(encoding="utf-8"), flags=re.MULTILINE)
    return [
        Description(name, item, entry, group=re.split(r"[<\n]", chapter)[0])
        for chapter in chapters
        for entry in re.split(r"^### .*\n", chapter, flags=re.MULTILINE)
        for item in re.findall(r"^(?:- |\[?Alerts).*(?:\n  .*)*", entry, re.MULTILINE)
        for name in NAME.findall(item)
    ]


DESCRIBED = {each.name: each for each in descriptions()}
