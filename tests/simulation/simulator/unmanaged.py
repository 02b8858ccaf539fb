"""The simulator with unmanaged members: etcds on machines that have no agent and are in no group.

The guarantees of `promises` hold, and the disks of unmanaged members count. In addition:

- No advice starts an agent on an unmanaged machine.
- No agent removes an unmanaged member, and no agent forms a cluster beside it.
- No change of the member list leaves fewer live voters than a quorum, or more than seven voters.
- No generation is written while an unmanaged member is neither removed nor excluded, even if it is a learner.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import datetime, timedelta
from enum import StrEnum
from functools import lru_cache
from typing import Any

from agent.bucket.client import HANDOVER
from agent.model.aws.fleet import Group
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.handover import Handover, Phase
from agent.model.decision.actions import Launch
from agent.model.etcd.cluster import Member, quorum_of
from agent.model.hold import from_tag
from agent.model.ids import InstanceId, MemberId, PeerUrl
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_services import LATEST
from tests.simulation.simulator.logs import Lineage, Members
from tests.simulation.simulator.machines import START, Broken, Crash, Machine, TlsSetting
from tests.simulation.simulator.promises.promises import Promises
from tests.simulation.simulator.sim import Sim

MOST_VOTERS = 7

entry_of = lru_cache(512)(Handover.from_json)


class Naming(StrEnum):
    """The prefix of the unmanaged members' names, and so what EC2 says about them."""

    STATIC = "etcd-"  # nothing
    FOREIGN = "i-0aaa"  # that there is no such instance: it is in another account
    INSTANCES = "i-0bbb"  # its true state, if it is asked by ID


def peer_url_of(machine: Machine) -> PeerUrl:
    return machine.peer_url


class MixedSim(Sim):
    """A fleet beside machines without an agent. With `old`, these run a cluster, and the fleet starts on hold."""

    def __init__(
        self,
        seed: int,
        instances: int = 3,
        *,
        old: int = 0,
        naming: Naming = Naming.STATIC,
        strict: bool = True,
        **choices: Any,
    ) -> None:
        self.naming, self.hold_tag = naming, "adopt" if old else None
        self.strict = strict  # False: unmanaged members lack etcd's own quorum checks, which can hide a mistake
        self.operators: list[Agent] = []
        self.before_effect: Callable[[Agent, str], None] = lambda by, service: None
        self.unmanaged: list[Machine] = []
        self.live_at: dict[MemberId, datetime] = {}  # when each member was last connected to a leader
        super().__init__(seed, instances, **choices)
        self.promises = MixedPromises(self)
        if old:
            self._found_old_cluster(old)

    def add_unmanaged(self) -> Machine:
        """Add a machine whose etcd has not started."""
        serial = len(self.unmanaged) + 1
        name = InstanceId(f"{self.naming}{serial}")
        machine = Machine(name, f"10.0.200.{serial}", f"z{serial % 3}", None, START - timedelta(days=1), lifecycle=None)
        machine.etcd, machine.prepared = self.image, True
        machine.tls = TlsSetting() if self.tls.template.uses("ca") else self.tls.template  # only agents issue
        machine.checks_changes, machine.cannot_be_rescued = self.strict, True
        self.machines[name] = machine
        self.unmanaged.append(machine)
        (self.untagged if self.naming is Naming.INSTANCES else self.forgotten).add(name)
        return machine

    def _found_old_cluster(self, size: int) -> None:
        initial_members = tuple((each.id, peer_url_of(each)) for each in [self.add_unmanaged() for _ in range(size)])
        for name, url in initial_members:
            self.start_etcd(self.machines[name], Launch(name, url, "new", "old", initial_members))
        self.run_until(lambda: self.writes() > 0, within=120)

    def groups(self) -> tuple[Group, ...]:
        return tuple(replace(each, hold=from_tag(self.hold_tag, each.name)) for each in super().groups())

    def start_unmanaged(self, machine: Machine, initial_cluster: tuple[tuple[str, PeerUrl], ...] = ()) -> None:
        """Start its etcd as systemd would, unless it runs, was terminated, or has learnt of its removal."""
        if machine.up and not machine.running and machine.exit_code != 0:
            self.start_etcd(machine, Launch(machine.id, peer_url_of(machine), "existing", "old", initial_cluster))
            self.tell(f"etcd on {machine.id} {'starts' if machine.running else 'fails to start'}")

    def kill_agent(self, name: InstanceId, after: float = 1.0) -> None:
        if self.machines[name] in self.unmanaged:
            raise Broken(f"an agent is started on the unmanaged {name}, which has none")
        super().kill_agent(name, after)

    def is_unmanaged(self, member: Member) -> bool:
        return any(peer_url_of(each) in member.peer_urls for each in self.unmanaged)

    def listed(self, *, unmanaged: bool) -> list[Member]:
        """Return the members of one kind in the committed list."""
        return [each for each in self.current().members.values() if self.is_unmanaged(each) == unmanaged]

    def exclude_unmanaged(self) -> None:
        """`recover --exclude unmanaged`."""
        self.exclude(InstanceId("unmanaged"))
        self.promises.excluded_ids.update((max(self.records), each.id) for each in self.unmanaged)

    @property
    def phases(self) -> list[Phase]:
        """The phases of the bucket's entries, oldest first."""
        return [entry_of(self.objects[key][0]).phase for key in sorted(self.objects) if key.startswith(HANDOVER)]

    @property
    def phase(self) -> Phase | None:
        return next(reversed(self.phases), None)

    def live(self) -> list[InstanceId]:
        return [each for each in super().live() if self.machines[each] not in self.unmanaged]

    def generation_begins(self, record: GenerationRecord) -> None:
        if record.is_adopted:
            self.current().token = record.token
        super().generation_begins(record)

    def _supersede(self) -> None:
        if self.records:
            super()._supersede()

    def _due(self) -> Iterator[tuple[datetime, Callable[[], None]]]:
        yield from super()._due()
        yield from ((each.wakes_at, each.turn) for each in self.operators if each not in self.in_turn)

    def check(self) -> None:
        super().check()
        for lineage in self.lineages.values():
            if self.leader(lineage) is not None:
                self.live_at.update(dict.fromkeys(self.serving(lineage), self.now))


class MixedPromises(Promises):
    sim: MixedSim

    def at_effect(self, agent: Agent, service: str) -> None:
        super().at_effect(agent, service)
        self.sim.before_effect(agent, service)
        if not agent.alive:
            raise Crash

    def at_change(self, by: Agent, lineage: Lineage, members: Members, *, late: bool) -> None:
        """Check the new member list. A member that failed after the change was decided counts as live."""
        voters = {each.id for each in members.values() if not each.is_learner}
        if voters == {each.id for each in lineage.voters}:
            return
        if len(voters) > MOST_VOTERS:
            raise Broken(f"{by.name} makes {len(voters)} voters")
        since = min(by.round_began, self.sim.now - timedelta(seconds=LATEST * late)) - timedelta(seconds=1)
        live = {each for each in voters if self.sim.live_at.get(each, START) >= since}
        live |= voters & set(self.sim.serving(lineage))
        if len(live) < quorum_of(len(voters)):
            raise Broken(f"{by.name} leaves {len(live)} live voters of {len(voters)}")

    def at_removal(self, by: Machine, lineage: Lineage, entry: Member, *, blind: bool, late: bool) -> None:
        if by.id not in self.sim.machines:
            return  # an operator's command
        was_added_too_late = not entry.started and self.sim.phase is not Phase.SHARED
        if self.sim.is_unmanaged(entry) and not was_added_too_late:
            raise Broken(f"{by.id} removes the unmanaged member {entry}")
        if entry.is_learner and entry.name == by.id and Phase.HANDING_OVER in self.sim.phases:
            return  # a learner withdraws
        super().at_removal(by, lineage, entry, blind=blind, late=late)

    def at_creation(self, record: GenerationRecord) -> None:
        if record.is_adopted:
            return
        excluded = {name for _, name in self.excluded_ids}
        lists = (each.members for each in self.sim.lineages.values() if each.superseded_at is None)
        urls = {url for members in lists for each in members.values() for url in each.peer_urls}
        for machine in self.sim.unmanaged:
            if peer_url_of(machine) in urls and machine.id not in excluded:
                raise Broken(f"generation {record.generation} is written beside the unmanaged {machine.id}")
        super().at_creation(record)
