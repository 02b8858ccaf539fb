"""Partial answers from EC2. While a zone is impaired, EC2 lists nothing but still describes IDs in other zones.

Code that needs a Fleet sees such an answer as an `Unknown`. It proves nothing about an instance that it omits: neither
that the instance does not exist, nor that it is terminated.
"""

from dataclasses import dataclass

from agent.model.aws.fleet import Fleet, FleetDescription
from agent.model.faults import Unavailable
from agent.model.known import Unknown, UnknownReason

NOTHING = FleetDescription((), ())


@dataclass(frozen=True, slots=True)
class Unlisted(Unknown):
    """An unknown Fleet, together with the instances that EC2 described by ID."""

    described: FleetDescription = NOTHING


class NoListing(Unavailable):
    """EC2 did not list the fleet, but described some of its instances."""

    def __init__(self, why: UnknownReason, detail: str, described: FleetDescription) -> None:
        super().__init__(why, detail)
        self.unknown: Unlisted = Unlisted(why, detail, described)


def described(fleet: Fleet | Unknown) -> FleetDescription | None:
    """Return the instances that EC2 described in this answer, complete or partial. None if there was no answer."""
    if isinstance(fleet, Unlisted):
        return fleet.described
    return None if isinstance(fleet, Unknown) else fleet
