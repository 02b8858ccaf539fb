"""What is known of the fleet while EC2 lists no instances: a zone is impaired, and it still answers for IDs elsewhere.

Such an answer is an `Unknown` to everything that reads a fleet. It says nothing about an instance that it does not
describe: neither that there is none, nor that it has ended.
"""

from __future__ import annotations

from dataclasses import dataclass

from agent.model.faults import Unavailable
from agent.model.fleet import Described, Fleet
from agent.model.known import Unknown, UnknownReason

NOTHING = Described((), ())


@dataclass(frozen=True, slots=True)
class Unlisted(Unknown):
    """In place of a Fleet: why there is no listing, and the instances that EC2 described by ID."""

    described: Described = NOTHING


class NoListing(Unavailable):
    """EC2 did not list the fleet, and described some of it."""

    def __init__(self, why: UnknownReason, detail: str, described: Described) -> None:
        super().__init__(why, detail)
        self.unknown: Unlisted = Unlisted(why, detail, described)


def described(fleet: Fleet | Unknown) -> Described | None:
    """The instances that EC2 described just now, be it all of them or some."""
    if isinstance(fleet, Unlisted):
        return fleet.described
    return None if isinstance(fleet, Unknown) else fleet
