"""The simulator with kept volumes: a disk stays with its terminated machine until a new one in that zone takes it.

`volumes attach` is modelled by its result; `test_volume_attachment.py` runs its real steps.
The guarantees of `promises` hold,
and the disks of terminated instances count as surviving. In addition:

- etcd runs only on a volume that the ledger has in use by that instance, and never on a copy.
- A voter on a kept volume is removed by another agent only after the volume is retired.
"""

from collections.abc import Sequence
from copy import copy
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from agent.cli.volumes.plan.attachment import UNHEALTHY_HOOK_WAIT, Topic
from agent.model.aws.ebs import Attachment, EbsVolume, Owner, VolumeSize, VolumeState
from agent.model.aws.fleet import SHUTTING_DOWN_OR_TERMINATED, InstanceState
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.kept_volumes import SMALLEST_TO_MOVE, VolumeEntry, entry_of
from agent.model.etcd.cluster import Member
from agent.model.ids import InstanceId, MemberId, VolumeId
from tests.simulation.simulator.fakes.fake_bucket import ledger
from tests.simulation.simulator.fakes.fake_services import Fake
from tests.simulation.simulator.fakes.fake_tls import SimAgents
from tests.simulation.simulator.logs import DataDir, Lineage
from tests.simulation.simulator.machines import START, Broken, Machine
from tests.simulation.simulator.promises.promises import Promises
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.unmanaged import MixedPromises, MixedSim

VOLUME_WAIT = 600
"""Seconds: the default of `timing.volume_wait`."""


class KeptSim(Sim):
    """A fleet whose new instances have kept volumes while `keeps` is set, and are launched into `zones`."""

    def __init__(self, seed: int, instances: int = 3, *, keeps: bool = True, **choices: Any) -> None:
        self.keeps, self.zones = keeps, ["z0", "z1", "z2"]
        self.counts_unhealthy = False  # when a group balances its zones; AWS does not document it
        self.ties: list[str] = []  # the zones that the next launches prefer among the emptiest
        self.machine_of: dict[VolumeId, Machine] = {}  # the machine that has each volume's data, or had it last
        self.provided: set[VolumeId] = set()  # made by an operator from an EBS snapshot
        self.stuck: set[VolumeId] = set()  # cannot be detached
        self.attaching: set[InstanceId] = set()
        self.waiting_since: dict[tuple[InstanceId, int, Topic], datetime] = {}  # the timers of each boot's `attach`
        self.handed_over: set[InstanceId] = set()
        self.has_handover_unit = True
        self.created = 0
        super().__init__(seed, instances, **choices)
        self.promises = KeptPromises(self)

    def _new_agent(self, name: InstanceId, after: float = 0.0) -> None:
        machine = self.machines[name]
        if name not in self.agents and machine.boot == 1 and machine.launched_at == self.now and not machine.volume:
            machine.zone = self._emptiest_zone(machine)
            self.attaching |= {name} if self.keeps else set()
        if name in self.attaching:
            self.after(after, lambda: self._attach(machine))
        elif name not in self.handed_over:
            super()._new_agent(name, after)
            self.agents[name].clients = replace(self.agents[name].clients, agents=SimAgents(self, name))
            volumes = SimVolumes(self.agents[name])
            self.agents[name].clients = replace(self.agents[name].clients, volume_tags=volumes)

    def _emptiest_zone(self, new: Machine) -> str:
        staying = [each for each in self.machines.values() if each is not new and each.group and not each.ending]
        taken = [each.zone for each in staying if self.counts_unhealthy or not each.unhealthy]
        preferred = self.ties.pop(0) if self.ties else None
        return min(self.zones, key=lambda zone: (taken.count(zone), zone != preferred))

    def _attach(self, machine: Machine) -> None:
        if machine.id not in self.attaching or not machine.up:
            return
        if machine.terminating:
            self.complete_hook(machine.id)
            return
        wanted = [each for each in sorted(self.machine_of) if self._is_wanted(each, machine.zone)]
        free = sorted(filter(self.is_free, wanted), key=self._is_outdated)
        if not free and self._waits_for_one_of(wanted, machine):
            self.after(3, lambda: self._attach(machine))
            return
        if free:
            machine.take_disk_of(self.machine_of[free[0]])
            machine.quarantine = list(self.machine_of[free[0]].quarantine)
            self.machine_of[free[0]].volume = None
        machine.volume = free[0] if free else self._new_id()
        self.machine_of[machine.volume] = machine
        self.attaching.remove(machine.id)
        self.tell(f"{machine.id} in {machine.zone} {'takes' if free else 'creates'} {machine.volume}")
        self._new_agent(machine.id, self.random.uniform(0, 3))

    def _new_id(self) -> VolumeId:
        self.created += 1
        return VolumeId(f"vol-{self.created:08d}")

    def _is_wanted(self, volume: VolumeId, zone: str) -> bool:
        entry = self.entry(volume)
        return self.machine_of[volume].zone == zone and (
            volume in self.provided if entry is None else not entry.retired
        )

    def _is_outdated(self, volume: VolumeId) -> bool:
        """`volumes attach` takes a volume of the newest generation first."""
        entry = self.entry(volume)
        return entry is None or entry.generation < max(self.records, default=0)

    def is_free(self, volume: VolumeId) -> bool:
        owner = self.machine_of[volume]
        return volume not in self.stuck and (not owner.exists or owner.id in self.handed_over)

    def _waits_for_one_of(self, volumes: Sequence[VolumeId], newcomer: Machine) -> bool:
        """Return whether a volume is still awaited. A hook and the release that follows it have a timer each."""
        owners = [self.machine_of[each] for each in volumes]
        in_their_hooks = list(filter(self._releases_after_its_hook, owners))
        limit = timedelta(seconds=VOLUME_WAIT)
        ending = [owner for owner in owners if owner.state in SHUTTING_DOWN_OR_TERMINATED]
        if self._newcomers_ahead(newcomer) >= len({owner.id for owner in (*ending, *in_their_hooks)}):
            return False  # those take all that comes
        if ending:
            topic = Topic.VOLUME
        else:
            topic = Topic.HOOK
            limit += UNHEALTHY_HOOK_WAIT * any(owner.unhealthy for owner in in_their_hooks)
        since = self.waiting_since.setdefault((newcomer.id, newcomer.boot, topic), self.now)
        return self.now - since < limit

    def _newcomers_ahead(self, newcomer: Machine) -> int:
        waiting = (self.machines[name] for name in self.attaching)
        queue = (each for each in waiting if each.up and not each.terminating and each.zone == newcomer.zone)
        return sum((each.launched_at, each.id) > (newcomer.launched_at, newcomer.id) for each in queue)

    def _releases_after_its_hook(self, owner: Machine) -> bool:
        is_terminating = (owner.lifecycle or "").startswith("Terminating")
        return is_terminating and (owner.state is InstanceState.STOPPED or self.desired >= SMALLEST_TO_MOVE)

    def hand_over(self, machine: Machine) -> None:
        def detach() -> None:
            if machine.up:
                machine.end_etcd()
                self._end_agent(machine.id)
                self.handed_over.add(machine.id)
                self.tell(f"{machine.volume} is detached from {machine.id}")
                self.complete_hook(machine.id)

        if self.has_handover_unit:
            self.after(self.random.uniform(0, 3), detach)

    def entry(self, volume: VolumeId | None) -> VolumeEntry | None:
        return entry_of(ledger(self, self.objects), volume)

    def is_retired(self, volume: VolumeId | None) -> bool:
        entry = self.entry(volume)
        return entry is not None and bool(entry.retired)

    def volume_of(self, name: InstanceId) -> VolumeId:
        volume = self.machines[name].volume
        assert volume is not None
        return volume

    def destroy(self, volume: VolumeId) -> None:
        """Terminate the volume's instance, and delete the volume."""
        owner = self.machine_of.pop(volume)
        self.terminate(owner.id)
        owner.lose_disk()
        owner.volume = None

    def ebs_snapshot(self, name: InstanceId) -> Machine:
        """Return the instance's disk as it is now."""
        machine = self.machines[name]
        data = copy(machine.data)
        if data is not None:
            data.leads = False
        files = {"quarantine": list(machine.quarantine), "noted": dict(machine.noted), "seeds": set(), "restored": {}}
        return replace(machine, data=data, state=InstanceState.TERMINATED, running=False, **files)

    def restore(self, snapshot: Machine) -> VolumeId:
        """Create a free volume with the cluster's tags from an EBS snapshot."""
        snapshot.volume = self._new_id()
        self.machine_of[snapshot.volume] = snapshot
        self.provided.add(snapshot.volume)
        return snapshot.volume


class SimVolumes(Fake):
    """One agent's view of the kept volumes in EC2."""

    name = "ec2"
    sim: KeptSim

    def known(self, volumes: Sequence[VolumeId]) -> tuple[EbsVolume, ...]:
        self.read()
        return tuple(self._described(each) for each in volumes if each in self.sim.machine_of)

    def _described(self, volume: VolumeId) -> EbsVolume:
        owner = self.sim.machine_of[volume]
        attached = () if self.sim.is_free(volume) else (Attachment(owner.id, "/dev/sdf"),)
        state = VolumeState.IN_USE if attached else VolumeState.AVAILABLE
        return EbsVolume(volume, owner.zone, state, VolumeSize("gp3", 20), START, Owner("prod", "acme").tags, attached)

    def show_retired(self, volume: VolumeId, retired: bool) -> None:
        """No tags are modelled."""


class KeptPromises(Promises):
    sim: KeptSim

    def disks(self, record: GenerationRecord) -> list[Machine]:
        lineage = self.sim.lineage_of(record)
        waiting = [
            each
            for volume, each in sorted(self.sim.machine_of.items())
            if not each.exists and each.data is not None and each.data.lineage is lineage and not _is_copy(each)
            if (record.generation, InstanceId(volume)) not in self.excluded_ids and not self.sim.is_retired(volume)
            if each.owner_of_data is not None and each.owner_of_data.stage != "fenced"
        ]
        return super().disks(record) + waiting

    def could_elect(self, record: GenerationRecord, *, where_they_are: bool = False) -> list[Machine | MemberId]:
        """Leave out parked data. `at_write` notices if it starts after all."""
        return self.sim.raft.could_elect(
            [each for each in self.disks(record) if not self.is_parked(each)],
            self._unstarted(record),
            lambda each: bool(each.data and each.data.damaged),
            where_they_are=where_they_are,
        )

    def is_parked(self, machine: Machine) -> bool:
        if machine.volume is None or machine.running:
            return False
        assert machine.owner_of_data is not None
        assert machine.data is not None
        is_gone = not machine.exists or machine.id in self.sim.handed_over
        has_moved = is_gone or machine.owner_of_data.instance != machine.id
        voters = {each.id for each in machine.data.members.values() if not each.is_learner}
        return _is_copy(machine) or (has_moved and voters != {machine.data.member})

    def at_start(self, machine: Machine) -> None:
        super().at_start(machine)
        entry = self.sim.entry(machine.volume)
        if _is_copy(machine):
            raise Broken(f"{machine.id} starts a copy")
        if machine.volume is not None and (entry is None or entry.retired or entry.instance != machine.id):
            raise Broken(f"{machine.id} starts on {machine.volume}, whose last entry is {entry}")

    def at_stop(self, machine: Machine) -> None:
        if machine.volume is None or not (machine.terminating or self._has_only_imds(machine)):
            super().at_stop(machine)

    def at_replacement(self, machine: Machine) -> None:
        if machine.data is not None or machine.running:
            super().at_replacement(machine)

    def at_completing_termination(self, machine: Machine) -> None:
        if machine.volume is None or machine.running:
            super().at_completing_termination(machine)

    def may_be_set_aside(self, machine: Machine, doing: str) -> None:
        identity = machine.identity
        is_unnamed = identity is not None and identity.member_id is None and identity.instance != machine.id
        if not (self.sim.is_retired(machine.volume) or _is_copy(machine) or is_unnamed):
            super().may_be_set_aside(machine, doing)

    def _ends_in_the_bucket(self, machine: Machine, data: DataDir) -> bool:
        """Parked members cannot bring the generation back, even with this one."""
        record = self.sim.record_of(data.lineage)
        if record is None or machine.running or not machine.terminating or self._unsaved(data):
            return super()._ends_in_the_bucket(machine, data)
        may_start = [each for each in (*self.disks(record), machine) if not self.is_parked(each)]
        return super()._ends_in_the_bucket(machine, data) or not self.sim.raft.could_elect(
            may_start, {}, lambda _: False
        )

    def at_removal(self, by: Machine, lineage: Lineage, entry: Member, *, blind: bool, late: bool) -> None:
        super().at_removal(by, lineage, entry, blind=blind, late=late)
        for volume, owner in self.sim.machine_of.items():
            is_kept = owner.identity is not None and owner.identity.member_id == entry.id and not _is_copy(owner)
            by_another = by.volume is not None and by is not owner and not late
            if is_kept and by_another and owner.data and not entry.is_learner and not self.sim.is_retired(volume):
                raise Broken(f"{by.id} removes voter {entry}, whose data is on {volume}")


class KeptMixedSim(MixedSim, KeptSim):
    """A fleet with kept volumes, beside machines without an agent."""

    def __init__(self, seed: int, instances: int = 3, **choices: Any) -> None:
        super().__init__(seed, instances, **choices)
        self.promises = KeptMixedPromises(self)


class KeptMixedPromises(MixedPromises, KeptPromises):
    sim: KeptMixedSim


def _is_copy(machine: Machine) -> bool:
    return machine.owner_of_data is not None and machine.owner_of_data.volume not in (None, machine.volume)


def nothing_is_lost(sim: KeptSim) -> bool:
    return bool(sim.acknowledged()) and sim.acknowledged() <= sim.kept()
