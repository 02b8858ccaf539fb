"""The input of one summary: what this agent knows, and what the members and the other agents have just answered."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from agent.model.aws.lifecycle import RETAINED
from agent.model.aws.prerequisites import Prerequisites
from agent.model.bucket.notice import LAPSES_AFTER, Notice
from agent.model.bucket.sites import OldSite, Settlement
from agent.model.change import Change
from agent.model.etcd.cluster import MemberStatus
from agent.model.ids import ClientUrl
from agent.model.known import NOT_ASKED, Unknown
from agent.model.policy import Policy
from agent.summary.intake.rounds import KnownMember, Roster
from agent.summary.values import ClientCertificates, Vanished
from agent.summary.views import AgentAnswer, AgentView, Facts, Machine, Recovery, TlsView

RECENT = timedelta(seconds=30)
"""An agent's older view says nothing about the members now: that agent may hang on a member's disk."""

MAX_ROWS = 12
"""The most instances that the summary shows and asks. The largest cluster has seven voters and one learner."""


@dataclass(frozen=True, slots=True)
class Target:
    """An instance, or an unmanaged member, that gets a row in the summary."""

    instance: str
    address: str | None  # of its agent; None: unknown, or it has none
    member: KnownMember | None
    machine: Machine | None


@dataclass(frozen=True, slots=True)
class Evidence:
    now: datetime
    policy: Policy
    instance: str  # this one
    roster: Roster
    facts: Facts
    statuses: Mapping[ClientUrl, MemberStatus | Unknown]
    agents: Mapping[str, AgentAnswer]  # by instance, including this one
    archive_statements: tuple[str, ...] = ()  # the IAM statements that the log archive needs
    own_tls: TlsView | None = None  # known even if the agent does not answer, as with an expired `http.tls`
    vanished: Vanished | None = None
    vanished_unknown: bool = True
    old_site: OldSite | None = None  # in the newest record
    settlement: Settlement | Unknown | None = NOT_ASKED  # of `old_site`; None: it is not fenced
    excluded: frozenset[str] = frozenset()  # from the generation of the last round; read only for an operator
    fenced: frozenset[tuple[int, str]] = frozenset()  # what `excluded_instances.fenced` returned for the last summary
    setbacks: tuple[Change, ...] = ()  # oldest first
    answered_at: tuple[tuple[str, datetime], ...] = ()  # each member's last answer to this agent
    s3_time: datetime | None = None  # at `now`
    client_certificates: ClientCertificates | None = None
    own_notice: Notice | None = None  # by this process's own rounds
    prerequisites: Prerequisites = field(default_factory=Prerequisites)

    @property
    def machines(self) -> tuple[Machine, ...]:
        """The instances of the last listing. None are known before the first."""
        return self.facts.machines.listed if self.facts.machines else ()

    def machine(self, instance: str | None) -> Machine | None:
        return next((machine for machine in self.machines if machine.instance == instance), None)

    def may_be_retained(self, instance: str) -> bool:
        """Return whether its group has retained it, or may do so. No wait for its termination is then sure to end."""
        machine = self.machine(instance)
        return machine is not None and (machine.retained_at_timeout or machine.lifecycle == RETAINED)

    @property
    def notices(self) -> tuple[Notice, ...]:
        """The notices that were in force at a recent read. A command's own round counts only in place of one."""
        fact = self.facts.notices
        posted = fact.listed if fact is not None and self.now - fact.read_at <= LAPSES_AFTER else ()
        own = self.own_notice
        if own is None or own.fault or any(notice.instance == own.instance for notice in posted):
            return posted  # a file that the command's user cannot read may work for the agent
        return (*posted, own)

    @property
    def tls(self) -> dict[str, TlsView]:
        """The state of TLS on each instance that tells it, by instance ID."""
        found = {self.instance: self.own_tls} | {each.instance: each.tls for each in self.views}
        return {name: view for name in sorted(found) if (view := found[name]) is not None}

    @property
    def views(self) -> list[AgentView]:
        """The views of the agents whose loop makes progress, by instance ID."""
        found = (self.agents[agent].view for agent in sorted(self.agents))
        return [view for view in found if view is not None and not view.stuck]

    @property
    def proofs(self) -> list[Recovery]:
        """The state of each agent's proof that the newest generation is lost, this one's first.

        That of an outdated view has no steps: they may give up data that has returned since.
        """
        newest = 0 if self.facts.generation is None else self.facts.generation.number
        found = (
            each.recovery if self._is_recent(each) else replace(each.recovery, advice=(), way_out=())
            for each in sorted(self.views, key=lambda each: each.instance != self.instance)
            if each.recovery is not None
        )
        return [recovery for recovery in found if not 0 < recovery.generation < newest]

    @property
    def recent_views(self) -> list[AgentView]:
        return [view for view in self.views if self._is_recent(view)]

    def _is_recent(self, view: AgentView) -> bool:
        return self.now - view.at <= RECENT


def targets(roster: Roster, facts: Facts, also: str | None = None) -> list[Target]:
    """Return the members, then the other instances whose agents should run, and in any case the instance `also`."""
    machines = {each.instance: each for each in facts.machines.listed} if facts.machines else {}
    by_address = {each.address: each for each in machines.values() if each.expected}
    found = []
    for member in roster.members:
        if member.is_unmanaged:
            found.append(Target(member.instance or member.address, None, member, None))
            continue
        machine = machines.get(member.instance) if member.instance else by_address.get(member.address)
        name = machine.instance if machine else member.instance or member.address
        address = machine.address if machine and machine.expected else None  # the member list may have an old one
        found.append(Target(name, address or member.address, member, machine))

    found.sort(key=lambda each: each.instance)
    taken = {target.instance for target in found}
    others = (machines[name] for name in sorted(machines.keys() - taken))
    found = [*found, *(Target(m.instance, m.address, None, m) for m in others if m.expected)][:MAX_ROWS]
    if also is None or any(target.instance == also for target in found):
        return found

    return [*found, Target(also, None, None, machines.get(also))]
