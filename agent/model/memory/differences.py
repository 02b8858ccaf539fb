"""What an agent remembers of the members whose data differs from the majority's."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from agent.model.etcd.cluster import Membership
from agent.model.ids import MemberId
from agent.model.known import Unknown
from agent.model.observation import Observation


@dataclass(frozen=True, slots=True)
class Difference:
    since: datetime
    offset: int  # the least number of revisions by which it is above the majority; negative: below


Differences = Mapping[MemberId, Difference]


def differences_after(before: Differences, membership: Membership, o: Observation) -> Differences:
    """Return the members that differ. Silence or load ends no finding: only agreement or the member's removal does."""
    listed = {member: each for member, each in before.items() if membership.find(member)}
    if isinstance(o.comparison, Unknown):
        return listed
    agreeing = o.comparison.agreeing()
    found = {member: each for member, each in listed.items() if member not in agreeing}
    for member, offset in o.comparison.differing().items():
        earlier = found.get(member, Difference(o.now, offset))
        found[member] = Difference(earlier.since, max(earlier.offset, offset, key=abs))
    return found
