"""What an agent remembers of the members whose data differs from the majority's.

Each such member has a `Difference`, also called a finding. Its *witnesses* are the members that have contradicted it.

A member that joins copies the leader's data, so a wrong leader could gain a majority. Say that A differs from B and C,
then C is replaced by D, which copies A. A and D would now outvote B. So while a finding stands, members are compared
only with its witnesses. B still contradicts A, and D is found to differ too.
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
    """The finding that a member has another revision than the majority at the same raft index."""

    since: datetime
    offset: int
    """By how many revisions it is above the majority at least; negative: below. Each comparison gives only a lower
    bound, so the largest one is kept."""
    witnesses: frozenset[MemberId] = frozenset()


Differences = Mapping[MemberId, Difference]


def differences_after(before: Differences, membership: Membership, observed: Observation) -> Differences:
    """Return the findings after this round. Silence or load ends no finding, and neither does a member that joins.

    A finding ends when the member agrees with the witnesses, when it is removed, or when no witness votes any more.
    """
    # Keep the findings of the members that are still listed, as long as some witness still votes. Without such a
    # witness, no voter is known to have the data of the former majority, so nothing is left to compare with.
    listed = {member: finding for member, finding in before.items() if membership.find(member)}
    witnesses = _voting_witnesses(listed, membership)
    earlier_findings = listed if witnesses else {}

    # `comparison` has the members' revisions. It is read only while a member seems to differ, or is known to.
    if isinstance(observed.comparison, Unknown):
        return earlier_findings

    # A comparison judges each member by a majority of its `voters`. While a finding stands, only the witnesses count as
    # those. End the findings of the members that agree with them again.
    comparison = replace(observed.comparison, voters=witnesses) if earlier_findings else observed.comparison
    agreeing = comparison.agreeing()
    findings = {member: finding for member, finding in earlier_findings.items() if member not in agreeing}

    # Add the new findings, and the new witnesses of old ones.
    for member, offset in comparison.differing().items():
        earlier = findings.get(member, Difference(observed.now, offset))
        largest = max(earlier.offset, offset, key=abs)
        findings[member] = Difference(earlier.since, largest, earlier.witnesses | comparison.contradicting(member))

    return findings


def _voting_witnesses(findings: Differences, membership: Membership) -> frozenset[MemberId]:
    """Return the witnesses of all findings that are voters, and do not differ themselves."""
    witnesses = {witness for finding in findings.values() for witness in finding.witnesses}
    return frozenset(voter.id for voter in membership.voters if voter.id in witnesses and voter.id not in findings)
