"""Searches the runbook and the task pages for an operator's words, or for a pasted message.

A passage matches if it has every asked word or a synonym, or if the asked text contains its title or a message that it
quotes. An operator who searches is often in an incident, so the runbook comes first among equal matches.
"""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from agent.cli.runbook.plain_text import inline_text, wrapped
from agent.cli.runbook.sections import Section, sections_of, slug
from agent.cli.runbook.synonyms import SYNONYMS
from agent.telemetry.runbook_source import FIRST_PAGE, RUNBOOK, files

TASK_FOLDERS = ("tasks", "get-started")
MOST_FROM_TASKS = 3  # a common word is on most of those pages, which must not crowd the runbook's entries out

FILLER = re.compile(
    r".|\d\d|am|an|as|at|be|by|do|if|in|is|it|me|my|of|on|or|so|to|we|and|are|can|for|how|our|the|what|why"
)
"""A word that a search ignores: one character, two digits, or a listed one. Others count, such as "no" and "S3"."""


@dataclass(frozen=True, slots=True)
class Passage:
    """What a search can find: a section with its paragraphs, or a row of the runbook's tables."""

    entry: str  # the name under which the command prints its section
    title: str  # a section's heading, or a row's first cell
    texts: list[str]  # the section's paragraphs, or the row's other cells
    effect: str = ""  # a runbook entry's first paragraph, which says what the trouble does to the cluster
    is_in_runbook: bool = True

    def excerpt(self, width: int) -> str:
        """Return the title and the first two texts. For a runbook entry, those are its effect and its first step."""
        title = self.title if slug(self.title) == self.entry else f"{self.entry}: {self.title}"
        texts = (line for text in self.texts[:2] for line in wrapped(text, "    ", "    ", width))
        return "\n".join((*wrapped(title, "", "  ", width), *texts))


class Relevance(NamedTuple):
    """The signs that a passage is meant. Tuples compare from the left, so a sign outweighs all that follow it."""

    quoted: int  # the length of its title, or of a message that it quotes, if the asked text contains that phrase
    is_symptom: bool  # it is a runbook entry whose first paragraph contains the asked phrase
    is_in_title: bool  # its title has all the asked words
    is_in_runbook: bool
    title_share: float  # how much of a task's heading the asked words are, so "image" finds "The image" first
    occurrences: int  # how often its title and text have all the asked words

    @property
    def is_match(self) -> bool:
        return bool(self.quoted or self.is_symptom or self.occurrences)


def search(given: str) -> list[Passage]:
    """Return the matches, the best first: all of the runbook's, and the best of the task pages'."""
    asked = _stems(given)
    in_task_folders = {page for page in files().values() if page.parent.name in TASK_FOLDERS}
    task_pages = [files()[FIRST_PAGE], *sorted(in_task_folders)]
    passages = [*_runbook_passages(files()[RUNBOOK]), *(each for page in task_pages for each in _task_passages(page))]

    rated = [(_relevance(passage, asked), passage) for passage in passages]
    rated.sort(key=lambda pair: pair[0], reverse=True)
    matches = [passage for relevance, passage in rated if relevance.is_match]

    best_tasks = [passage for passage in matches if not passage.is_in_runbook][:MOST_FROM_TASKS]
    return [passage for passage in matches if passage.is_in_runbook or passage in best_tasks]


# ---- the passages ---------------------------------------------------------------------------------------------------


def _runbook_passages(page: Path) -> Iterator[Passage]:
    """Yield each entry, and each row of its tables, because a row has a message or a trouble of its own."""
    for section in sections_of(page):
        paragraphs, rows = _own_text(section, page)
        for first, *others in rows:
            yield Passage(section.anchor, first, others)
        yield Passage(section.anchor, section.title, paragraphs, effect=next(iter(paragraphs), ""))


def _task_passages(page: Path) -> Iterator[Passage]:
    """Yield each section, with its tables as part of its text."""
    for section in sections_of(page):
        paragraphs, rows = _own_text(section, page)
        entry = page.name if section.level == 1 else f"{page.name}#{section.anchor}"
        yield Passage(entry, section.title, [*paragraphs, *map(" ".join, rows)], is_in_runbook=False)


def _own_text(section: Section, page: Path) -> tuple[list[str], list[list[str]]]:
    """Return the paragraphs and the tables' rows before the section's first inner heading."""
    paragraphs: list[str] = []
    rows: list[list[str]] = []
    for token, following in pairwise(section.tokens[1:]):  # the text of a block is in the token after its opening
        if token.type == "heading_open":
            break
        if token.type == "paragraph_open":
            paragraphs.append(inline_text(following, page))
        elif token.type == "tr_open":
            rows.append([])
        elif token.type == "td_open":
            rows[-1].append(inline_text(following, page))
    return paragraphs, [cells for cells in rows if cells]  # a table's header has no `td`


# ---- their relevance ------------------------------------------------------------------------------------------------


def _relevance(passage: Passage, asked: str) -> Relevance:
    """Rate the passage. `asked` is the result of `_stems` for the operator's text."""
    text = " ".join((passage.title, *passage.texts))

    # Every second part between backticks is code. In a quoted message, "…" stands for a part that varies.
    # The code of a task page is mostly commands and settings, which say little about its subject.
    code = text.split("`")[1::2] if passage.is_in_runbook else []
    quotes = [passage.title, *(part for span in code for part in span.split("…"))]
    contained = [quote for quote in map(_stems, quotes) if _is_phrase(quote) and quote in asked]

    is_in_title = _occurrences(asked, passage.title) > 0
    is_in_tasks_heading = is_in_title and not passage.is_in_runbook  # the title of a row is no summary of its subject

    return Relevance(
        quoted=max(map(len, contained), default=0),
        is_symptom=_is_phrase(asked) and asked in _stems(passage.effect),
        is_in_title=is_in_title,
        is_in_runbook=passage.is_in_runbook,
        title_share=_share(asked, passage.title) if is_in_tasks_heading else 0,
        occurrences=_occurrences(asked, text),
    )


def _share(asked: str, title: str) -> float:
    return len(_without_fillers(asked)) / len(_without_fillers(_stems(title)))


def _is_phrase(stems: str) -> bool:
    """Return whether these are several words. "the image" is not: any sentence may contain it."""
    return len(_without_fillers(stems)) > 1


def _without_fillers(stems: str) -> list[str]:
    return [word for word in stems.split() if not FILLER.fullmatch(word)]


def _occurrences(asked: str, text: str) -> int:
    """Return how often the text has the rarest of the asked words, with its synonyms. So 0 if it lacks one."""
    counts = Counter(_stems(text).split())
    return min((sum(counts[each] for each in _meanings(word)) for word in _without_fillers(asked)), default=0)


@cache
def _meanings(stem: str) -> set[str]:
    """Return the stem, and those of its synonyms."""
    synonyms = (ours for word, ours in SYNONYMS.items() if _stems(word).split() == [stem])
    return {stem, *_stems(" ".join(synonyms)).split()}


def _stems(text: str) -> str:
    """Return the words in lower case and without their endings: "EtcdNoQuorum deleted" is " etcd no quorum delet ".

    Each word has a space on both sides, so that `in` finds a phrase only at the borders of words.
    """
    split_names = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", text)
    plain_words = re.findall(r"[a-z0-9]+", split_names.lower())
    stems = (re.sub(r"(?<=...)(e|ed|ing|ion)?s?$", "", word) for word in plain_words)  # three letters always remain
    return f" {' '.join(stems)} "
