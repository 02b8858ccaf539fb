"""What an agent remembers of the members whose data differs from the majority's.

Each such member has a `Difference`, also called a finding. Its *witnesses* are the members that have contradicted it.

A member that joins copies the leader's data, so a wrong leader could gain a majority. Say that A differs from B and C,
then C is replaced by D, which copies A. A and D would now outvote B. So while a finding stands, members are compared
only with its witnesses. B still contradicts A, and D is found to differ too.

A finding does not show which side has changed: an agent that starts later would see A and D outvote B. So each agent
also remembers an `Agreement`, the voters that it has seen with the same data. A member leaves only if those contradict
it (docs/how-it-works/design.md, section 7.1).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.comparison import Comparison
from agent.model.host.disk import Disk
from agent.model.ids import MemberId
from agent.model.known import Unknown
from agent.model.observation import Observation

LONGEST_UNWATCHED = timedelta(seconds=30)
"""The longest time between two rounds with a member list that an `Agreement` survives."""


@dataclass(frozen=True, slots=True)
class Agreement:
    """The voters that had the same revision when all did, without those that may since have got another's database."""

    members: frozenset[MemberId] = frozenset()
    watched_at: datetime | None = field(default=None, compare=False)  # the last round that had a member list

    def after(self, membership: Membership, observed: Observation) -> Agreement:
        """Return the agreement after a round in which a quorum has confirmed this member list."""
        # Only a proven equality counts. Under load, readings that do not contradict each other can hide a difference.
        if isinstance(observed.comparison, Comparison) and observed.comparison.is_unanimous():
            return Agreement(observed.comparison.voters, observed.now)

        # A voter that falls behind may get the leader's database, and keeps its member ID. It would then only repeat
        # the leader's word. That can happen to any voter while this agent does not watch, or while the voter is silent.
        if self.watched_at is None or observed.now - self.watched_at > LONGEST_UNWATCHED:
            return Agreement(frozenset(), observed.now)
        behind = {member for member, answer in observed.answers.of.items() if not _keeps_up(answer)}

        # The local member is the one to be judged, and no witness. Its etcd may be down, as in the crash that harms it.
        identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
        own = None if identity is None else identity.member_id
        listed = (member for member in self.members if membership.find(member))
        return Agreement(frozenset(member for member in listed if member == own or member not in behind), observed.now)


def _keeps_up(answer: MemberStatus | Unknown) -> bool:
    """Return whether the member has applied what was committed seconds ago. In an election, it may name no leader."""
    return isinstance(answer, MemberStatus) and answer.applied_index >= answer.due_index


@dataclass(frozen=True, slots=True)
class Difference:
    """The finding that a member has another revision than the majority at the same raft index."""

    since: datetime
    offset: int
    """By how many revisions it is above the majority at least; negative: below. Each comparison gives only a lower
    bound, so the largest one is kept."""
    witnesses: frozenset[MemberId] = frozenset()
    agreed_earlier: frozenset[MemberId] = frozenset()
    """The witnesses that were in an `Agreement` with this member until they contradicted it."""


Differences = Mapping[MemberId, Difference]


def differences_after(
    before: Differences, agreement: Agreement, membership: Membership, observed: Observation
) -> Differences:
    """Return the findings after this round. Silence or load ends no finding, and neither does a member that joins.

    A finding ends when the member agrees with the witnesses, when it is removed, or when no witness votes any more.
    `agreement` is the one after this round.
    """
    # Keep the findings of the members that are still listed, as long as some witness still votes. Without such a
    # witness, no voter is known to have the data of the former majority, so nothing is left to compare with.
    listed = {member: finding for member, finding in before.items() if membership.find(member)}
    witnesses = _voting_witnesses(listed, membership)
    earlier_findings = listed if witnesses else {}

    # `comparison` has the members' revisions. Most rounds do not read it.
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

        # Only the witnesses of earlier rounds count here. This agent may have been frozen in the middle of this round,
        # which the agreement learns in the next one.
        agreed = earlier.witnesses & agreement.members if member in agreement.members else frozenset()
        findings[member] = Difference(
            since=earlier.since,
            offset=largest,
            witnesses=earlier.witnesses | comparison.contradicting(member),
            agreed_earlier=earlier.agreed_earlier | agreed,
        )

    return findings


def _voting_witnesses(findings: Differences, membership: Membership) -> frozenset[MemberId]:
    """Return the witnesses of all findings that are voters, and do not differ themselves."""
    witnesses = {witness for finding in findings.values() for witness in finding.witnesses}
    return frozenset(voter.id for voter in membership.voters if voter.id in witnesses and voter.id not in findings)
