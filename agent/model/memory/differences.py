"""What an agent remembers of the members whose data differs from the majority's.

A member that joins copies the leader's data, so a wrong leader could gain a majority. While a finding stands, members
are therefore compared only with its witnesses: the members that have contradicted the one that differs.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime

from agent.model.etcd.cluster import Membership
from agent.model.ids import MemberId
from agent.model.known import Unknown
from agent.model.observation import Observation


@dataclass(frozen=True, slots=True)
class Difference:
    since: datetime
    offset: int  # the least number of revisions by which it is above the majority; negative: below
    witnesses: frozenset[MemberId] = frozenset()


Differences = Mapping[MemberId, Difference]


def differences_after(before: Differences, membership: Membership, observed: Observation) -> Differences:
    """Return the members that differ. Silence or load ends no finding, and neither does a member that joins.

    It ends when the member agrees with the witnesses, when it is removed, or when no witness votes any more.
    """
    listed = {member: each for member, each in before.items() if membership.find(member)}
    witnesses = _voting_witnesses(listed, membership)
    standing = listed if witnesses else {}  # without a witness, the cluster has no other data left
    if isinstance(observed.comparison, Unknown):
        return standing

    comparison = replace(observed.comparison, voters=witnesses) if standing else observed.comparison
    agreeing = comparison.agreeing()
    found = {member: each for member, each in standing.items() if member not in agreeing}
    for member, offset in comparison.differing().items():
        earlier = found.get(member, Difference(observed.now, offset))
        largest = max(earlier.offset, offset, key=abs)
        found[member] = Difference(earlier.since, largest, earlier.witnesses | comparison.contradicting(member))

    return found


def _voting_witnesses(findings: Differences, membership: Membership) -> frozenset[MemberId]:
    witnesses = {witness for finding in findings.values() for witness in finding.witnesses}
    return frozenset(voter.id for voter in membership.voters if voter.id in witnesses and voter.id not in findings)
