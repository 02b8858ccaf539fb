"""A change of the cluster, as `status`, the status page and `history` list it.

Several agents and commands may record the same change. They give it the same subject, so that it is shown only once.
A subject has one of three forms:

- a topic of the whole cluster, such as `leader` or `log archive`;
- the word `problem`, a space and the label of a kind of problem, such as `problem disk-low`;
- an instance ID, a space and an *aspect* of that instance, such as `i-0abc etcd` or `i-0abc exit`.

The text is only for the operator. What code needs to know of a change is in its other fields.
"""

from dataclasses import dataclass, replace
from datetime import datetime
from enum import StrEnum

from agent.model.documents import MAX_UINT64, Document
from agent.model.limits import clipped

# Subjects of the whole cluster
GENERATION = "generation"  # a generation was created
REPLAY = "log archive"  # a recovery replayed the log archive
UNUSED_DATA = "unused data"  # a recovery skipped a better source
LEADER = "leader"  # another member leads
HOLD = "hold"  # a hold was set or released
SETTINGS = "settings"  # the published settings have changed; as an aspect, an instance's file has
SNAPSHOT = "snapshot"  # a snapshot was taken
PROBLEM = "problem"  # with its label: a problem began or ended

IN_THE_RECORD = (GENERATION, REPLAY, UNUSED_DATA)
"""The subjects whose changes `history` reads from the generations' records. Agents do not upload these changes."""

# Aspects of an instance
ETCD = "etcd"  # its etcd was started or stopped, fell silent or answers again
QUORUM = "quorum"  # its agent lost or regained sight of a quorum
ABSENCE = "absence"  # it has booted, or its member is back after its agent's start
ROLE = "role"  # a member joined, left or moved. This subject has the member's ID in place of the instance's
ETCD_VERSION = "version"  # it runs another version of etcd
AGENT_VERSION = "agent version"
ALERT = "alert"  # its agent began or ceased to need an operator
REMOVAL = "removal"  # its agent removed its own failed member
REPLACEMENT = "replacement"  # an agent asked Auto Scaling to replace it
LAST_ERROR = "error"  # the last error of its etcd before such a removal or request

# The limits of a stored list of changes. Even at 12 bytes of JSON for a character, it must fit `limits.DOCUMENT`.
MOST_KEPT = 200  # the newest changes; older ones are dropped
SUBJECT_LENGTH = 40  # in characters
TEXT_LENGTH = 380  # in characters
EVENT_TEXT_LENGTH = 180  # for a change with an event, whose further fields need room too
VALUE_LENGTH = 60  # of each of those fields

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


class Event(StrEnum):
    """What a change says of its subject, if code needs to know that. The values are stored."""

    # With the member's name in `Change.value`
    LEADS = "leads"
    IS_LEARNER = "is-learner"
    IS_VOTER = "is-voter"
    TOOK_OVER = "took-over"  # it has moved with its kept volume, and `Change.former` is its earlier name
    LEFT = "left"

    SILENT = "silent"  # while a quorum answered
    ANSWERS = "answers"
    NO_QUORUM = "no-quorum"
    QUORUM = "quorum"
    QUORUM_ELSEWHERE = "quorum-elsewhere"  # it still sees none, but another agent does
    BOOTED = "booted"
    BACK = "back"  # its etcd was down at its agent's start, and has a leader again. A voter has `Change.absence`
    RUNS = "runs"  # `Change.value` is the new version
    ALERTS = "alerts"  # `Change.value` is the alert's entry in the runbook
    ALERT_ENDED = "alert-ended"


class Turn(StrEnum):
    """The events of a problem. The values are stored."""

    BEGAN = "began"
    RECURS = "recurs"  # it has begun again, and its further returns get no lines
    ENDED = "ended"


_TURNS = {turn.value: turn for turn in Turn}


@dataclass(frozen=True, slots=True)
class Absence:
    """A time in which a voter may have been down. It ends with the change that has it."""

    last_sign: datetime  # when it last served, as far as its disk says
    down_at: datetime  # when its agent, after its start, found etcd down
    last_term: int  # its raft term at `last_sign`
    next_term: int  # and when it had a leader again
    voters: int  # how many the cluster had

    def to_document(self) -> dict[str, object]:
        times = {"last_sign": self.last_sign.isoformat(), "down_at": self.down_at.isoformat()}
        # Another agent's view may have numbers of any size, which would make the whole stored list unreadable.
        numbers = {"last_term": self.last_term, "next_term": self.next_term, "voters": self.voters}
        return {**times, **{key: min(max(number, 0), MAX_UINT64) for key, number in numbers.items()}}

    @classmethod
    def from_document(cls, doc: Document) -> Absence:
        last_term, next_term, voters = map(doc.integer, ("last_term", "next_term", "voters"))
        return cls(doc.time("last_sign"), doc.time("down_at"), last_term, next_term, voters)


@dataclass(frozen=True, slots=True)
class Change:
    """One change that an agent saw or made, or that a command made."""

    at: datetime  # wall time
    subject: str  # what changed, such as `leader` or `i-0abc etcd`; all who record this change use the same subject
    text: str  # the words that the operator sees
    event: str = ""  # an `Event`, a `Turn`, or one of a later release; "": the subject says all that code needs
    value: str = ""  # the name that the event is about, if the subject lacks it
    former: str = ""  # the name that `value` has replaced
    served_at: datetime | None = None  # with `Event.NO_QUORUM`: when a quorum last answered an agent; None: unknown
    absence: Absence | None = None  # with `Event.BACK`

    @property
    def setback(self) -> Setback | None:
        """The kind of setback that this change records, or None if it is no setback."""
        return _SETBACKS.get(self.aspect)

    @property
    def turn(self) -> Turn | None:
        """What this change says of the problem whose label is its `aspect`, or None if it is about no problem."""
        return _TURNS.get(self.event) if self.instance == PROBLEM else None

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

    @property
    def names(self) -> set[str]:
        """The IDs of the instances that this change is about. The set may have other words too."""
        return {self.instance, self.value, self.former}

    def clipped(self) -> Change:
        """Return the change with its texts cut to the limits of a stored list."""
        subject = clipped(self.subject, SUBJECT_LENGTH)
        if not self.event:
            return Change(self.at, subject, clipped(self.text, TEXT_LENGTH))

        text = clipped(self.text, EVENT_TEXT_LENGTH)
        event, value, former = (clipped(field, VALUE_LENGTH) for field in (self.event, self.value, self.former))
        return replace(self, subject=subject, text=text, event=event, value=value, former=former)

    def to_document(self) -> dict[str, object]:
        served_at = "" if self.served_at is None else self.served_at.isoformat()
        optional = {"event": self.event, "value": self.value, "former": self.former, "served_at": served_at}
        given = {key: field for key, field in optional.items() if field}
        absence = {} if self.absence is None else {"absence": self.absence.to_document()}
        return {"at": self.at.isoformat(), "subject": self.subject, "text": self.text, **given, **absence}

    @classmethod
    def from_document(cls, doc: Document) -> Change:
        """Return the change in this JSON. Read stored changes with `arrivals.changes_in`, which decodes them first."""
        event, value, former = ("" if doc.lacks(key) else doc.text(key) for key in ("event", "value", "former"))
        served_at = None if doc.lacks("served_at") else doc.time("served_at")
        absence = None if doc.lacks("absence") else Absence.from_document(doc.within("absence"))
        return cls(doc.time("at"), doc.text("subject"), doc.text("text"), event, value, former, served_at, absence)
