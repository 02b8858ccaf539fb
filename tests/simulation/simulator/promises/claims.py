"""Checks two things that `status` says against the true world. They read only the values of a summary.

1. "The cluster tolerates the loss of N voters": a new client can write, also with any N voters gone.
2. "The writes of the last X s would be lost": all disks go, and the real agents' recovery has every older write.

A false claim is allowed only if it is true once the faults in `unseen` are undone, or within `_margins`.
Each use of an allowance is noted.
"""

import random
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from itertools import combinations
from math import inf

from agent.model.bucket.generation import GenerationRecord
from agent.model.faults import Unavailable
from agent.model.host.certificates import Authorities
from agent.model.ids import InstanceId
from agent.model.policy import Policy
from agent.summary.values import Health, Summary
from tests.simulation.scenes.scenarios import restore_archived
from tests.simulation.simulator import copies
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_bucket import ledger
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.logs import Entry, Lineage, history, voters_in
from tests.simulation.simulator.machines import Broken, Machine
from tests.simulation.simulator.promises import unseen
from tests.simulation.simulator.promises.unseen import Unseen
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.unmanaged import MixedSim

PAUSES = (5, 20, 60)
"""Upper limits of the seconds between two looks."""

RECOVERIES = 3
"""The most looks of a walk whose figure is checked by a recovery: one at random, and those that seem wrong."""

RECOVERS_WITHIN = 60
"""Seconds until one new instance has written the next generation's record."""


def watch(sim: Sim, met: set[str]) -> Claims:
    """Check a random agent's status at random moments, until the agenda is cleared."""
    claims = Claims(sim, met)
    claims.keep_looking(random.Random(f"claims {sim.random.getstate()[1][:4]}"))
    return claims


class Claims:
    def __init__(self, sim: Sim, met: set[str]) -> None:
        self.sim, self.met = sim, met
        self.recoveries = 0
        self._excused_at: dict[Hashable, datetime] = {}  # when each fault first excused an agent process

    def keep_looking(self, chance: random.Random) -> None:
        def look() -> None:
            if names := sorted(name for name, each in self.sim.agents.items() if each.status is not None):
                self.look(chance.choice(names), recovers=not self.recoveries and chance.random() < 0.1)
            self.keep_looking(chance)

        self.sim.after(chance.choice(PAUSES) * chance.random(), look)

    def look(self, name: InstanceId, *, recovers: bool = True) -> Summary | None:
        """Check and return this instance's status. Without `recovers`, only a figure that seems wrong is checked."""
        agent = self.sim.agents.get(name)
        if agent is None:
            return None
        with _in_no_time(agent):
            summary = agent.summary()
        if summary is not None:
            self.judge(summary, recovers=recovers)
        return summary

    def judge(self, summary: Summary, *, recovers: bool = True) -> None:
        """Raise Broken if the summary, which was made just now, is not true."""
        agent = self.sim.agents[InstanceId(summary.instance)]
        lineage = _shown(self.sim, summary)
        if _says_served(summary):
            self.met.add("checked: clients are served")
            self._check(
                summary,
                partial(_why_not_served, self.sim, summary, lineage),
                unseen.in_service(agent, summary, lineage),
            )
        if summary.backups.unsaved_seconds is not None:
            self._check_loss(agent, summary, lineage, recovers=recovers)

    def _check_loss(self, agent: Agent, summary: Summary, shown: Lineage | None, *, recovers: bool) -> None:
        sim, seconds = self.sim, summary.backups.unsaved_seconds
        since, log = sim.now - timedelta(seconds=seconds), _log_of(sim, summary, shown)
        seems_wrong = not _seems_saved(sim, _last_write(log, since - max(_margins(agent, summary).values())))
        if _last_write(log, since) is None or not (recovers or (seems_wrong and self.recoveries < RECOVERIES)):
            return
        self.recoveries += 1
        self.met.add("checked: what would be lost" + " without a quorum" * (summary.no_quorum_since is not None))

        def why_not(undone: list[Unseen]) -> str:
            missing, story = copies.of_everything(sim, partial(_oldest_lost_write, sim, log, undone))
            if missing is None or missing > since:
                return ""
            if kind := next((k for k, margin in _margins(agent, summary).items() if missing > since - margin), None):
                self.met.add(f"allowed: {kind}")
                return ""
            age = (sim.now - missing).total_seconds()
            return "\n".join((f"{seconds} s would be lost, and a recovery lacks a write of {age:.1f} s ago", *story))

        self._check(summary, why_not, unseen.in_backups(agent, summary))

    def _check(self, summary: Summary, why_not: Callable[[list[Unseen]], str], faults: Iterator[Unseen]) -> None:
        """Allow a false claim for faults that are still unseen, and look again when they no longer may be."""
        if not (why := why_not([])):
            return
        now, agent = self.sim.now, self.sim.agents[InstanceId(summary.instance)]
        since = {each: self._excused_at.get((agent.status, each), now) for each in faults}
        allowed = [each for each, at in since.items() if (now - at).total_seconds() < each.within]
        whole = [each for each in allowed if each.undo is None]
        if not whole and (not allowed or (why := why_not(allowed))):
            self.sim.tell(f"status on {summary.instance}: {summary.verdict}\n{summary.voters}\n{summary.backups}")
            raise Broken(f"status says that {why}")
        for each in whole or allowed:
            self.met.add(f"allowed: {each.kind}")
            if each.within < inf and (agent.status, each) not in self._excused_at:
                self._excused_at[agent.status, each] = now
                self.sim.after(each.within, partial(self.look, InstanceId(summary.instance), recovers=False))


@contextmanager
def _in_no_time(agent: Agent) -> Iterator[None]:
    """Let nothing happen between this agent's requests, so that its summary is of one moment. They may fail."""
    sim, faults, interleave = agent.sim, agent.faults, agent.sim.interleave
    agent.faults, sim.interleave = replace(faults, slow=0.0, pause_after=None), 0.0
    try:
        yield
    finally:
        agent.faults, sim.interleave = faults, interleave


def _shown(sim: Sim, summary: Summary) -> Lineage | None:
    """Return the cluster whose members answer in the summary."""
    working = {each.member for each in summary.members if each.works}
    disks = (each.data for each in sim.machines.values() if each.running and each.data is not None)
    return next((each.lineage for each in disks if str(each.member) in working), None)


# ---- clients are served


REFUSALS = ("EtcdClientTlsFails", "EtcdNewClientsFail")


def _says_served(summary: Summary) -> bool:
    if summary.stands_aside or summary.voters is None:
        return False
    has_quorum = summary.health is Health.DEGRADED and summary.no_quorum_since is None
    refuses = any(each.alarms for each in summary.members) or any(each.entry in REFUSALS for each in summary.problems)
    return summary.health is Health.HEALTHY or (has_quorum and not refuses and not summary.replaced)


def _why_not_served(sim: Sim, summary: Summary, lineage: Lineage | None, undone: list[Unseen]) -> str:
    if lineage is None:
        return "clients are served, and none of its members runs"
    voters = sorted(voters_in(lineage.committed))
    for gone in dict.fromkeys(((), *combinations(voters, summary.voters.may_fail))):
        with copies.of_raft(sim):
            for each in undone:
                each.undo()
            sim.raft.idle = True
            if _takes_a_write(sim, lineage):
                there = [each for each in sim.raft.running(lineage) if each.data.member in gone]
                for each in there:
                    each.end_etcd()
                if _takes_a_write(sim, lineage):
                    continue
                names = " and ".join(each.id for each in there)
                return f"{summary.voters.may_fail} voters may fail, and no new client can write without {names}"
            return "clients are served, and no new client can write"
    return ""


def _takes_a_write(sim: Sim, lineage: Lineage) -> bool:
    """Return whether a client that tries every member can commit an entry. It retries while hung leaders drop out."""
    if lineage.alarms or lineage.superseded_at is not None:
        return False
    for _ in lineage.members:
        sim.raft.pass_time()
        for each in sim.raft.running(lineage):
            if _accepts_clients(sim, each) and (leader := sim.raft.leader_of(each)) is not None:
                with suppress(Unavailable):
                    sim.raft.probe(leader)
                    if each.speaks:
                        return True
    return False


def _accepts_clients(sim: Sim, machine: Machine) -> bool:
    files = sim.tls.files_of(machine)
    shakes_hands = (
        files is None or machine.tls.uses("off") or (files.client_until > sim.now and files.issuer in machine.trusts)
    )
    serves = machine.speaks and machine.answers and not machine.blocked and machine.blocked_at is None
    return shakes_hands and serves and machine.data.member in voters_in(machine.data.applied)


# ---- what would be lost


def _margins(agent: Agent, summary: Summary) -> dict[str, timedelta]:
    """Return by how much a figure may be too low, for each cause and those before it. 0 is exact."""
    views, clocks = timedelta(seconds=unseen.A_ROUND), agent.sim.furthest_ahead - agent.machine.skew
    margins = {"the figure is as old as the last rounds": views, "a time is from a clock that is ahead": views + clocks}
    if summary.no_quorum_since is not None:
        margins["the last chunk was shipped late"] = views + clocks + _delay_of_last_chunk(agent.sim, summary)
    return {kind: margin * bool(summary.backups.unsaved_seconds) for kind, margin in margins.items()}


def _delay_of_last_chunk(sim: Sim, summary: Summary) -> timedelta:
    """Return how long its last write had waited. A chunk tells only when it was shipped."""
    stored = sim.archive.of(summary.generation or 0)
    if not stored:
        return timedelta(0)
    last = stored[max(stored)]
    write = _last_write(sim.archive.decode(last.chunk.entries[-1]), last.at)
    return timedelta(0) if write is None else last.at - write.acknowledged_at


def _log_of(sim: Sim, summary: Summary, shown: Lineage | None) -> Entry | None:
    """Return the log that the figure is about: of the members that serve, or else of the generation that is named."""
    if shown is not None and summary.no_quorum_since is None:
        return shown.committed
    record = sim.records.get(summary.generation)
    lineage = record and sim.lineage_of(record)
    return lineage.committed if lineage else record and _source_of(sim, record)


def _source_of(sim: Sim, record: GenerationRecord) -> Entry | None:
    return None if record.seed is None else sim.contents[record.seed.sha256]


def _last_write(log: Entry | None, before: datetime) -> Entry | None:
    return next((each for each in history(log) if each.acknowledged and each.acknowledged_at <= before), None)


def _seems_saved(sim: Sim, write: Entry | None) -> bool:
    """Return a cheap guess whether the bucket has this write. It only chooses the looks that are worth a recovery."""
    if write is None:
        return True
    generation = max(sim.records, default=0)
    saved = [content for name, content in sim.sound_snapshots() if name.generation == generation and not content.undone]
    last = max(saved, key=lambda each: each.index, default=None) or (sim.records and _source_of(sim, sim.newest()))
    for _, each in sorted(sim.archive.of(generation).items()) if saved else ():
        if each.harm is None and each.chunk.header.first_index - 1 <= last.index < each.chunk.header.end.index:
            last = sim.archive.decode(each.chunk.entries[-1])
    return bool(last) and (last.revision >= write.revision and not last.undone)


def _oldest_lost_write(sim: Sim, log: Entry | None, undone: list[Unseen]) -> datetime | None:
    """Destroy all disks, let a new instance recover, and return when the first write was made that it lacks."""
    for each in undone:
        each.undo()
    lost = max(sim.records, default=0)
    _lose_all_disks(sim)
    sim.launch()
    sim.run(RECOVERS_WITHIN / 3, until=lambda: max(sim.records, default=0) > lost)
    if max(sim.records, default=0) == lost > 0:
        _exclude_what_is_gone(sim)
        sim.run(RECOVERS_WITHIN, until=lambda: max(sim.records) > lost)
    kept = set(history(_source_of(sim, sim.newest()))) if max(sim.records, default=0) > lost else set()
    return min((each.acknowledged_at for each in history(log) if each.acknowledged and each not in kept), default=None)


def _lose_all_disks(sim: Sim) -> None:
    """End all instances and volumes, and every fault that only delays a recovery."""
    sim.agenda, sim.after_round, sim.weather, sim.has_status = [], lambda _: None, Faults, False
    sim.good_clocks, sim.desired, sim.without_archive, sim.scratch_failure = True, 1, set(), lambda _: None
    sim.longest_step, sim.archive.stage_bytes, sim.tune = 0.1, 10**9, partial(_in_a_hurry, sim.tune)
    sim.archive.is_read_only = sim.archive.is_unreadable = False
    sim.group_forgets_after = timedelta.max
    restore_archived(sim)
    sim.release()
    if sim.tls.template.uses("ca"):
        sim.authorities = sim.authorities or Authorities((1,), 1)  # `tls init`
    if isinstance(sim, MixedSim):
        sim.operators, sim.hold_tag, sim.before_effect = [], None, lambda by, service: None
    if isinstance(sim, KeptSim):
        sim.keeps, sim.machine_of = False, {}
    for machine in sim.machines.values():
        if machine.exists:
            sim.terminate(machine.id)
        machine.lose_disk()
        sim.ended_by_group.add(machine.id)


def _in_a_hurry(tune: Callable[[Policy], Policy], policy: Policy) -> Policy:
    """Return a policy that recovers in few rounds."""
    second = timedelta(seconds=1)
    return replace(tune(policy), busy_interval=second, report_interval=2 * second, leaderless_grace=2 * second)


def _exclude_what_is_gone(sim: Sim) -> None:
    """Tell the agents what they cannot see: that the kept volumes and all members are gone."""
    lineage = sim.lineage_of(sim.newest())
    names: set[str] = {each.volume for each in ledger(sim, sim.objects)}
    for member in () if lineage is None else lineage.members.values():
        names |= {member.name or str(member.id), str(member.id)}
    names.update(() if lineage is None else map(str, lineage.gone))  # a snapshot may still list them
    for name in sorted(names):
        sim.exclude(InstanceId(name))
    if sim.unmanaged:
        sim.exclude_unmanaged()
    sim.promises.written_once.clear()  # an operator may have excluded one already
