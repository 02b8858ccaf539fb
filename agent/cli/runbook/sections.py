"""Divides a page of the manual into sections, and finds one by its anchor.

An *anchor* is the name behind the "#" of a link, such as `disk-full`. Each heading has one, and a section's text may
have more.
"""

from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from agent.telemetry.runbook_source import parse, words

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from markdown_it.token import Token


PREFIXES = ("", "waiting-", "unknown-", "etcd")
"""Beginnings of an anchor that may be left out.

A metric's label says `quorum` for the entry `waiting-quorum`. With "etcd", `NoQuorum` finds the alert `EtcdNoQuorum`.
"""


@dataclass(frozen=True, slots=True)
class Section:
    """A heading with all that follows it, up to the next heading of the same or a higher level."""

    anchor: str
    title: str
    level: int
    tokens: list[Token]

    @property
    def inner_anchors(self) -> list[str]:
        """The further anchors within the section, such as `disk-full`."""
        children = (child for token in self.tokens for child in token.children or ())
        return [str(child.attrs["id"]) for child in children if child.type == "anchor"]

    @property
    def described_names(self) -> list[str]:
        """The names of the alerts, reasons and waits that the section describes.

        Such a name stands in backticks in the text, such as `EtcdNoQuorum`, and has an anchor in lower case.
        """
        anchors = {self.anchor, *self.inner_anchors}
        children = (child for token in self.tokens for child in token.children or ())
        code = (child.content for child in children if child.type == "code_inline")
        return list(dict.fromkeys(name for name in code if name.lower() in anchors))


@cache
def sections_of(page: Path) -> list[Section]:
    """Return a section for each heading of the page, in order. The first, under the title, is the whole page."""
    tokens = parse(page)
    # The level of each heading, by its position among the tokens. The tag "h2" has level 2.
    levels = {at: int(token.tag[1]) for at, token in enumerate(tokens) if token.type == "heading_open"}
    sections = []
    for start, level in levels.items():
        end = next((at for at in levels if at > start and levels[at] <= level), None)
        sections.append(Section(str(tokens[start].attrs["id"]), words(tokens[start + 1]), level, tokens[start:end]))
    return sections


def find_section(page: Path, name: str) -> Section | None:
    """Return the section with that anchor, or None. The empty name means the whole page.

    An anchor within a section's text leads to the smallest section around it.
    """
    sections = sections_of(page)
    if not name:
        return sections[0]
    # An inner section comes after the one that contains it, and so replaces it here.
    by_anchor = {anchor: section for section in sections for anchor in section.inner_anchors}
    by_anchor |= {section.anchor: section for section in sections}
    # Try the name as it is, and then with each beginning that may have been left out.
    return next(filter(None, (by_anchor.get(prefix + slug(name)) for prefix in PREFIXES)), None)


def slug(name: str) -> str:
    """Return the name as an anchor spells it: "Disk full" becomes "disk-full"."""
    return name.lower().replace(" ", "-").replace("_", "-")
