"""A change of the cluster, as `status`, the status page and `history` list it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Any

from agent.model.documents import Document
from agent.model.limits import clipped

GENERATION = "generation"
"""The subject of a new generation."""
REPLAY = "log archive"
"""The subject of the replay in the recovery that created a generation."""
UNUSED_DATA = "unused data"
"""The subject of what that recovery passed over."""
IN_THE_RECORD = (GENERATION, REPLAY, UNUSED_DATA)
"""The subjects that a generation's record has too."""
HOLD = "hold"
SNAPSHOT = "snapshot"
"""The subjects on which a command records what the agents or the bucket show too."""
LAST_ERROR = "error"
REMOVAL = "removal"
REPLACEMENT = "replacement"
"""What follows an instance's ID in a subject."""

MOST_KEPT = 200
SUBJECT_LENGTH = 40
TEXT_LENGTH = 380
"""In characters. JSON needs up to 12 bytes for one, and `MOST_KEPT` changes must fit the limit of a stored document."""

CAUSES = {
    "first": "as the first cluster",
    "quorum-lost": "after the quorum was lost",
    "operator": "by `recover`",
    "adopted": "by `adopt`",
    "rewritten": "earlier, and `recover --records` wrote its record again",
    "moved": "to fence this site, because the cluster has moved",
}


class Setback(StrEnum):
    """The changes that are counted. The kind is part of the subject, which older agents store and pass on too."""

    EXIT = "exit"
    OUT_OF_MEMORY = "out-of-memory"
    LOST_LEADERSHIP = "lost-leadership"

    def of(self, instance: str, at: datetime, text: str) -> Change:
        return Change(at, f"{instance} {self}", text)


_SETBACKS = {each.value: each for each in Setback}


@dataclass(frozen=True, slots=True)
class Change:
    """One change that an agent saw or made."""

    at: datetime  # wall time
    subject: str  # what changed, such as `leader` or `i-0abc etcd`; it relates the records of several agents
    text: str

    @property
    def setback(self) -> Setback | None:
        return _SETBACKS.get(self.aspect)

    @property
    def instance(self) -> str:
        """The instance that had the setback, or that the aspect is of."""
        return self.subject.partition(" ")[0]

    @property
    def aspect(self) -> str:
        return self.subject.partition(" ")[2]

    @property
    def may_quote_etcd(self) -> bool:
        return self.setback is not None or self.aspect in (LAST_ERROR, REPLACEMENT, REMOVAL)

    def clipped(self) -> Change:
        return Change(self.at, clipped(self.subject, SUBJECT_LENGTH), clipped(self.text, TEXT_LENGTH))

    def to_document(self) -> dict[str, str]:
        return {"at": self.at.isoformat(), "subject": self.subject, "text": self.text}


def changes_in(document: Mapping[str, Any]) -> tuple[Change, ...]:
    """Return the changes in an agent's file or in its `/history`. Raise ValueError if they are invalid."""
    entries = Document(document).sequence("changes", Document.within)
    return tuple(Change(entry.time("at"), entry.text("subject"), entry.text("text")) for entry in entries)
