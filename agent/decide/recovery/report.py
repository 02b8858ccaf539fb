"""All that an operator has to know before replacing a cluster by hand, and whether that cluster lives. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum

from agent.decide.recovery.loss import Lost, NotProven, judge_loss, written_off
from agent.model.cluster import Membership, MemberStatus
from agent.model.expected import Expected, after_a_listing, after_reports, unlisted
from agent.model.fleet import Fleet
from agent.model.generation import Exclusion, FiledReport, GenerationRecord, Holding, LeaderView, Report, fresh_reports
from agent.model.ids import InstanceId, PeerUrl
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.snapshot import Listed


@dataclass(frozen=True, slots=True)
class RecoveryReport:
    """What there is, all of it read just now: whoever could not read a part of it has stopped before this."""

    o: Observation  # head, fleet, reports, formed, exclusions, snapshots and membership of it are those below
    memory: Memory
    policy: Policy
    head: GenerationRecord | None
    fleet: Fleet
    filed: tuple[FiledReport, ...]
    listed: tuple[Listed, ...]
    exclusions: tuple[Exclusion, ...]
    peer_urls: Mapping[InstanceId, PeerUrl]  # by address, of everybody who is up
    answers: Mapping[InstanceId, MemberStatus] = field(default_factory=dict)  # the etcds that answered
    listening: frozenset[InstanceId] = frozenset()  # on whose client port anybody listens; asked where there is no head

    @property
    def fresh(self) -> tuple[Report, ...]:
        return fresh_reports(self.filed, self.policy.report_max_age)

    @property
    def holders(self) -> tuple[Report, ...]:
        return tuple(each for each in self.fresh if each.data is not Holding.NONE)

    @property
    def written_off(self) -> frozenset[InstanceId]:
        return written_off(self.exclusions, self.o)

    @property
    def verdict(self) -> Lost | NotProven:
        return judge_loss(self.o, replace(self.memory, expected=self._expected), self.policy)

    @property
    def unlisted(self) -> list[InstanceId]:
        """The instances that a group or a report tells of, and EC2 does not."""
        return unlisted(self._expected, self.fleet)

    @property
    def _expected(self) -> Expected:
        return after_a_listing(after_reports({}, self.filed, self.o.now), self.fleet, self.o.now)

    def writing_off(self, more: tuple[Exclusion, ...]) -> RecoveryReport:
        """The same, once these are in the bucket."""
        new = tuple(each for each in more if each.instance not in self.written_off)
        every = self.exclusions + new
        return replace(self, exclusions=every, o=replace(self.o, exclusions=every))


# ---- does it live? --------------------------------------------------------------------------------------------------


class Life(StrEnum):
    """Whether the newest generation serves."""

    NONE = "none"  # there is no generation, and nobody has data
    SERVES = "serves"  # a quorum answered, or somebody sees a leader
    UNTOLD = "untold"  # it may, where nobody here can see it
    LEADERLESS = "leaderless"  # everybody who is up was heard, and sees no leader
    LOST = "lost"  # proven: it can never have a leader again


def life_of(case: RecoveryReport) -> tuple[Life, str]:
    """And why, in a line."""
    if isinstance(case.o.membership, Membership):
        return Life.SERVES, f"a quorum answers at {case.o.membership.via}"
    seers = {name for name, status in case.answers.items() if status.sees_a_leader}
    seers |= {each.instance for each in case.fresh if each.sight is LeaderView.LEADER}
    if seers:
        return Life.SERVES, f"a leader is seen by {', '.join(sorted(seers))}"
    if case.head is None:
        return _without_a_record(case)
    if case.o.is_foreign:
        return Life.UNTOLD, f"it belongs to {case.o.location}, and may serve there"
    if isinstance(case.verdict, Lost):
        return Life.LOST, "it is proven that it can never have a leader again"
    if "location" in case.o.ignorance():
        return Life.UNTOLD, f"its account and region are {case.o.location}: it may serve in others than ours"
    quiet = silent(case) - case.written_off
    if quiet:
        names = ", ".join(sorted(quiet))
        return Life.UNTOLD, f"not heard, and possibly running: {names}; they may serve where nobody here can see it"
    return Life.LEADERLESS, "everybody who is up was heard, and nobody sees a leader"


def _without_a_record(case: RecoveryReport) -> tuple[Life, str]:
    holders = sorted({each.report.instance for each in case.filed if each.report.data is not Holding.NONE})
    if holders:
        names = ", ".join(holders)
        return Life.UNTOLD, f"there is no record of any generation, and there is data: a cluster may serve ({names})"
    running = ", ".join(sorted(case.listening | set(case.answers)))
    if running:
        return Life.UNTOLD, f"there is no record of any generation, and an etcd runs: a cluster may serve ({running})"
    return Life.NONE, "there is no generation, and nobody is known to hold data"


def silent(case: RecoveryReport) -> set[InstanceId]:
    """The instances that may be up, and neither reported lately that it sees no leader nor has an etcd that says so."""
    told = {each.instance for each in case.fresh if each.sight in (LeaderView.LEADERLESS, LeaderView.LONG_LEADERLESS)}
    return {*(each.id for each in case.fleet.up), *case.unlisted} - told - set(case.answers)


def unheard(case: RecoveryReport) -> tuple[InstanceId, ...]:
    """Every instance that can come back and has not reported lately."""
    told = {each.instance for each in case.fresh}
    return tuple(sorted({*(each.id for each in case.fleet.live), *case.unlisted} - told))
