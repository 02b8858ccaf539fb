"""A change of the cluster, as `status`, the status page and `history` list it.

Several agents and commands may record the same change. They give it the same subject, so that it is shown only once.
A subject has one of three forms:

- a topic of the whole cluster, such as `leader` or `log archive`;
- the word `problem`, a space and the label of a kind of problem, such as `problem disk-low`;
- an instance ID, a space and an *aspect* of that instance, such as `i-0abc etcd` or `i-0abc exit`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Any

from agent.model.documents import Document
from agent.model.limits import clipped

# Subjects of the whole cluster
GENERATION = "generation"  # a generation was created
REPLAY = "log archive"  # a recovery replayed the log archive
UNUSED_DATA = "unused data"  # a recovery skipped a better source
HOLD = "hold"  # a hold was set or released
SNAPSHOT = "snapshot"  # a snapshot was taken
PROBLEM = "problem"  # with its label: a problem that degrades the cluster began or ended

IN_THE_RECORD = (GENERATION, REPLAY, UNUSED_DATA)
"""The subjects whose changes `history` reads from the generations' records. Agents do not upload these changes."""

# Aspects of an instance
ALERT = "alert"  # its agent began or ceased to need an operator
REMOVAL = "removal"  # its agent removed its own failed member
REPLACEMENT = "replacement"  # an agent asked Auto Scaling to replace it
LAST_ERROR = "error"  # the last error of its etcd before such a removal or request

# The limits of a stored list of changes. Even at 12 bytes of JSON for a character, it must fit `limits.DOCUMENT`.
MOST_KEPT = 200  # the newest changes; older ones are dropped
SUBJECT_LENGTH = 40  # in characters
TEXT_LENGTH = 380  # in characters

CAUSES = {
    # The keys are the values of `Cause.kind`.
    "first": "as the first cluster",
    "quorum-lost": "after the quorum was lost",
    "operator": "by `recover`",
    "adopted": "by `adopt`",
    "rewritten": "earlier, and `recover --records` wrote its record again",
    "moved": "to fence this site, because the cluster has moved",
}
"""For each kind of cause that a record can name, the words that follow "generation 7 was created"."""


class Setback(StrEnum):
    """The kinds of trouble that `status` counts, in order to report one that recurs.

    The kind is stored as the aspect of the subject, as in `i-0abc exit`.
    """

    EXIT = "exit"  # etcd has exited
    OUT_OF_MEMORY = "out-of-memory"  # etcd has exited for lack of memory
    LOST_LEADERSHIP = "lost-leadership"

    def of(self, instance: str, at: datetime, text: str) -> Change:
        """Return the change that records this setback on an instance."""
        return Change(at, f"{instance} {self}", text)


_SETBACKS = {setback.value: setback for setback in Setback}


class Turn(StrEnum):
    """What a change says of a problem. Its text begins with these words and a colon, so they must not change."""

    BEGAN = "problem began"
    RECURS = "problem keeps returning"  # it has begun again, and its further returns get no lines
    ENDED = "problem ended"


_TURNS = {turn.value: turn for turn in Turn}


@dataclass(frozen=True, slots=True)
class Change:
    """One change that an agent saw or made, or that a command made."""

    at: datetime  # wall time
    subject: str  # what changed, such as `leader` or `i-0abc etcd`; all who record this change use the same subject
    text: str  # the words that the operator sees

    @property
    def setback(self) -> Setback | None:
        """The kind of setback that this change records, or None if it is no setback."""
        return _SETBACKS.get(self.aspect)

    @property
    def turn(self) -> Turn | None:
        """What this change says of the problem whose label is its `aspect`, or None if it is about no problem."""
        return _TURNS.get(self.text.partition(":")[0]) if self.instance == PROBLEM else None

    @property
    def instance(self) -> str:
        """The instance ID in a subject such as `i-0abc etcd`. For a topic of the cluster, it is only the first word."""
        return self.subject.partition(" ")[0]

    @property
    def aspect(self) -> str:
        """The aspect in a subject such as `i-0abc etcd`: all after the first word. "" for a subject of one word."""
        return self.subject.partition(" ")[2]

    @property
    def may_quote_etcd(self) -> bool:
        """Whether the text may quote etcd's log, and so a client's data. The bucket's copy omits such data."""
        return self.setback is not None or self.aspect in (LAST_ERROR, REPLACEMENT, REMOVAL)

    def clipped(self) -> Change:
        """Return the change with its subject and text cut to the limits of a stored list."""
        return Change(self.at, clipped(self.subject, SUBJECT_LENGTH), clipped(self.text, TEXT_LENGTH))

    def to_document(self) -> dict[str, str]:
        return {"at": self.at.isoformat(), "subject": self.subject, "text": self.text}


def changes_in(document: Mapping[str, Any]) -> tuple[Change, ...]:
    """Return the changes in a stored list, or in an agent's `/history`. Raise ValueError if they are invalid."""
    entries = Document(document).sequence("changes", Document.within)
    return tuple(Change(entry.time("at"), entry.text("subject"), entry.text("text")) for entry in entries)
