"""The hold, with which an operator pauses the agents, and its two forms: `hold.json` and a tag.

A command writes `hold.json` to the bucket, and the agents read the tag from AWS. Either form alone is a hold. Input
that is not understood counts as a hold too: a malformed document, or any tag value that is not in `OFF_VALUES`.
"""

from dataclasses import dataclass
from datetime import datetime

from agent.model.documents import Document, dump
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown
from agent.model.limits import clipped
from agent.model.units import timestamp

HOLD_TAG = "etcd-asg-agent:hold"
"""On an Auto Scaling group this tag holds the cluster; on an instance, only that instance. Its value is the reason."""

OFF_VALUES = frozenset({"off", "false", "no"})
"""Tag values that set no hold."""

UNTIL_ADOPTED = "adopt"
"""The tag value for a new group that is to `adopt` another cluster.

It keeps the group from forming a cluster of its own meanwhile. It has no effect once there is a generation.
"""

STOPS = "stops_generation"
"""The key of `Hold.stops_generation` in `hold.json`."""


@dataclass(frozen=True, slots=True)
class Hold:
    """An active hold."""

    who: str  # the operator, or the tag that sets it
    why: str
    since: datetime | None = None  # None: set by a tag, or by an invalid `hold.json`
    stops_generation: GenerationNumber | None = None
    """The generation whose writes `recover` stops with this hold. None for an ordinary hold.

    The followers' agents then stop their etcd, which ends the quorum. The leader keeps running, so that its agent can
    ship the last entries to the log archive.
    """

    @property
    def awaits_adoption(self) -> bool:
        """Whether this hold comes from a tag with the value `UNTIL_ADOPTED`."""
        # A `hold.json` may give "adopt" as its reason too. It has a time, and so does not lapse.
        return self.since is None and self.why.strip().lower() == UNTIL_ADOPTED

    def to_json(self) -> str:
        return _document(self, held=True)

    @staticmethod
    def from_json(text: str) -> Hold | None:
        """Return the hold, or None if it was released. An invalid document counts as a hold until it is fixed."""
        try:
            document = Document(text)
            stops = None if document.lacks(STOPS) else GenerationNumber(document.integer(STOPS, least=1))
            hold = Hold(clipped(document.text("who")), clipped(document.text("why")), document.time("when"), stops)
            return hold if document.flag("held") else None
        except ValueError as error:
            return Hold("an unknown operator", f"hold.json is malformed ({error})")

    def __str__(self) -> str:
        since = "" if self.since is None else f" since {timestamp(self.since)}"
        return f"held by {self.who}{since}: {self.why or 'no reason given'}"


def in_force(*holds: Hold | Unknown | None, has_generation: bool) -> list[Hold]:
    """Return the holds that are in force, in the given order.

    Every reader of tags must use this, because the tag value `adopt` lapses with the first generation. A hold that
    could not be read is left out. So an empty list does not prove that there is no hold: a caller that needs that proof
    must test for Unknown itself.
    """
    return [hold for hold in holds if isinstance(hold, Hold) and not (has_generation and hold.awaits_adoption)]


def stopped_by(hold: Hold | Unknown | None) -> GenerationNumber | None:
    """Return the generation that this hold stops, if it is known to stop one."""
    return hold.stops_generation if isinstance(hold, Hold) else None


def released(who: str, why: str, when: datetime) -> str:
    """Return the content of `hold.json` for a released hold. It records which operator released it."""
    return _document(Hold(who, why, when), held=False)


def from_tag(value: str | None, of: str) -> Hold | None:
    """Return the hold that a tag value sets, or None if the tag is missing or off. `of` names the tagged resource."""
    if value is None or value.strip().lower() in OFF_VALUES:
        return None
    return Hold(f"the tag {HOLD_TAG} of {of}", value)


def _document(hold: Hold, *, held: bool) -> str:
    """Return the content of `hold.json`. A release keeps the document, and sets `held` to false."""
    assert hold.since is not None, "only a hold from a tag has no time"
    stops = {} if hold.stops_generation is None else {STOPS: hold.stops_generation}
    return dump(held=held, who=clipped(hold.who), when=hold.since.isoformat(), why=clipped(hold.why), **stops)
