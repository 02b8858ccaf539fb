"""What the operator of `following` can do to the world outside the product, and what it knows of that world."""

import random
from collections.abc import Sequence

from agent.model.aws.fleet import InstanceState
from agent.model.bucket.snapshot import DATA, MANIFEST
from agent.model.decision.advice import Step
from agent.model.etcd.cluster import STOP_ALARM
from agent.model.host.certificates import Authorities
from agent.model.ids import MemberId
from agent.summary.values import Summary
from tests.simulation.scenes.scenarios import lose, restore_archived
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.logs import Lineage
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.unmanaged import MixedSim
from tests.simulation.simulator.walks.walk import HOOK_TIMEOUT, Walk

BEYOND_REPAIR = 0.3
"""The probability that an operator gives an instance up, where the advice allows that."""


class Repairs:
    def __init__(self, walk: Walk, beyond_repair: float = BEYOND_REPAIR) -> None:
        self.walk, self.sim, self.beyond_repair = walk, walk.sim, beyond_repair

    def hidden(self) -> bool:
        """Return whether a fault lasts that neither EC2, the bucket nor an agent's port shows."""
        has_alarm = any(_is_full(each) for each in self.sim.lineages.values() if each.superseded_at is None)
        seems_to_boot = any(each.data is None and self._lacks_its_process(each) for each in self._machines())
        on_a_machine = any(_is_faulty(each) or _is_unfit(each) for each in self._machines())
        on_its_way = any(each.hangs or each.disk_fails or _is_unfit(each) for each in self._moving_disks())
        return has_alarm or seems_to_boot or on_a_machine or on_its_way

    def only_seems_to_boot(self, summary: Summary) -> bool:
        """Return whether an instance is said to boot although its agent was stopped, or its start may still fail."""
        booting = {row.instance for row in summary.members if row.booting_until is not None}
        said_to_boot = (each for each in self._machines() if each.id in booting)
        return any(each.state is not InstanceState.RUNNING or self._lacks_its_process(each) for each in said_to_boot)

    def lasting(self) -> bool:
        """Return whether any fault lasts that an operator has to end."""
        has_alarm = any(map(_is_full, self.sim.lineages.values()))
        down = (each.state is InstanceState.STOPPED or self._lacks_its_process(each) for each in self._machines())
        return has_alarm or self.sim.held_since is not None or any(down) or any(map(_is_faulty, self._machines()))

    def _machines(self) -> list[Machine]:
        return [each for each in self.sim.machines.values() if each.exists]

    def _moving_disks(self) -> list[Machine]:
        """Return the terminated machines whose kept volumes will take their faults to the next instance."""
        owners = self.sim.machine_of.values() if isinstance(self.sim, KeptSim) else ()
        return [each for each in owners if not each.exists and not self.sim.is_retired(each.volume)]

    def _lacks_its_process(self, machine: Machine) -> bool:
        if machine in self.sim.unmanaged:
            return machine.data is not None and not machine.running and machine.exit_code != 0
        is_attaching = isinstance(self.sim, KeptSim) and machine.id in self.sim.attaching | self.sim.handed_over
        return machine.up and machine.id not in self.sim.agents and not is_attaching

    def holds(self, step: Step, has_tried_the_others: bool) -> bool:
        """Return whether the step's condition is true. One that is not listed here never is."""
        sim, condition = self.sim, step.only_if
        if condition.endswith(("beyond repair", "that is impossible")):
            given_up = (self._is_given_up(name) for name in step.instances)
            return bool(step.instances) and all(given_up)
        if condition.startswith("the unmanaged members are stopped for good"):
            return isinstance(sim, MixedSim) and not any(each.exists for each in sim.unmanaged)
        if condition == "that brings no leader":
            may_elect = sim.promises.could_elect(sim.newest(), where_they_are=True)
            return has_tried_the_others and (not may_elect or any(map(_is_unfit, self._machines())))
        if condition == "you find any":
            return self.newest_data_directory() is not None
        if condition == "you find none":
            return not any(sim.sound_snapshots()) and all(each.data is None for each in self._machines())
        if condition == "no better data is left":
            return True  # a walk restores no old versions
        if condition == "the cluster has never had one":
            return sim.authorities is None
        return condition.endswith(("no longer runs", "no longer needed", "cannot be repaired"))

    def newest_data_directory(self) -> str | None:
        """Return the path of a copy of the longest raft log on any disk."""
        disks = (each for each in self._machines() if each.data and each.data.appended and not each.data.damaged)
        newest = max(disks, key=lambda each: each.data.appended.position, default=None)
        return newest and f"/mnt/{newest.id}"

    def _is_given_up(self, name: str) -> bool:
        """Only an instance with a fault is, and only if a backup exists."""
        machine, newest = self.sim.machines.get(name), max(self.sim.records, default=0)
        if machine in self.sim.unmanaged:
            return not machine.exists
        if machine is None or not any(each.generation == newest for each, _ in self.sim.sound_snapshots()):
            return False
        has_a_fault = _is_faulty(machine) or machine.state is InstanceState.STOPPED
        return has_a_fault and random.Random(f"{name} {machine.launched_at}").random() < self.beyond_repair

    def terminate(self, machine: Machine, *, by_group: bool) -> None:
        if by_group and self.sim.health.hooks:
            self.sim.terminate_with_hook(machine.id)
            self.sim.time_out(machine.id, HOOK_TIMEOUT, self.sim.health.end)
        else:
            self.sim.health.end(machine.id)  # the walk notes whether the quorum needed its disk
            self.sim.ended_by_group.add(machine.id)
        self.walk.fill()

    def launch(self, zone: str | None) -> bool:
        assert isinstance(self.sim, KeptSim)
        zones, self.sim.zones = self.sim.zones, [zone]
        self.sim.launch(after=30)
        self.sim.zones = zones
        return True

    def repair(self, entry: str | None, machines: Sequence[Machine], step: Step) -> bool:
        """Repair the subject of the runbook's entry, on these instances only. Return whether anything was broken."""
        sim, before, what = self.sim, len(self.sim.story), step.what
        if entry == "database-full":
            for lineage in filter(_is_full, sim.lineages.values()):
                lineage.alarms &= {STOP_ALARM}
                sim.tell("the operator makes room in the database")
        elif entry == "archived-snapshot":
            restore_archived(sim)
            sim.tell("S3 restores the archived objects")
        elif entry == "unnamed-data":
            for each in machines:
                sim.reboot(each.id, wipe=True)  # its data is moved away
        elif entry == "no-authority" and sim.authorities is None:
            sim.authorities = Authorities((1,), 1)
            sim.tell("the operator creates the certificate authority")
        elif what.startswith("restore the snapshot from the bucket's versions"):
            self._restore_source()
        elif what.startswith("raise the group's desired capacity by one"):
            sim.desired += 1
            sim.launch()
        elif what == "stop every member without an agent for good":
            lose(sim, *(each.id for each in sim.unmanaged if each.exists))
        elif "flags that `release` prints" in what:
            flags = tuple((each.name, each.peer_urls[0]) for each in sim.current().members.values())
            for each in machines:
                self.walk.mend(each)
                sim.start_unmanaged(each, flags)
        elif step.by_hand[1:4] == ("etcdctl", "member", "remove"):
            self._remove(MemberId(int(step.by_hand[-1], 16)))
        else:
            for each in (each for each in machines if each.exists):
                self.walk.mend(each)
                self._connect(each)
                if "that the agent runs" in what and self._lacks_its_process(each):
                    sim.kill_agent(each.id)  # which starts it
        return len(sim.story) > before

    def _restore_source(self) -> None:
        """Bring back a snapshot that an operator has named. The agents must not choose one that needs this."""
        sim, record = self.sim, self.sim.newest()
        keys = (record.seed.manifest, record.seed.manifest.removesuffix(MANIFEST) + DATA)
        if record.nonce in sim.command_promises.orders and sim.versions.keys() & keys:
            sim.objects |= {key: sim.versions.pop(key) for key in keys if key in sim.versions}
            sim.tell("the operator restores the source snapshot")

    def _connect(self, machine: Machine) -> None:
        """End a partition that keeps this machine from a leader, or without one from any etcd, on either side."""
        leaders = [each for each in map(self.sim.raft.leader, self.sim.lineages.values()) if each is not None]
        wanted = leaders or [each for each in self._machines() if each.running]
        for side in sorted({each.side for each in wanted} - {machine.side}):
            for each in (each for each in self._machines() if each.side == side):
                self.sim.heal(each.id)

    def _remove(self, member: MemberId) -> None:
        lineage = self.sim.current()
        if member in lineage.members and self.sim.leader(lineage) is not None:
            self.sim.raft.remove_by_hand(lineage, member)
            self.sim.tell(f"the operator removes member {member}")

    def provide_status(self) -> None:
        """End all faults."""
        self.walk.mend_all()


def _is_full(lineage: Lineage) -> bool:
    return bool(lineage.alarms - {STOP_ALARM})


def _is_faulty(machine: Machine) -> bool:
    of_disk = machine.hangs or machine.blocked_at is not None or machine.start_failure is not None
    of_disk = of_disk or (machine.lacks_its_identity and machine.lost_identity is not None)
    return of_disk or bool(
        machine.side or machine.frozen or machine.hung_since or machine.crashing or machine.wrong_password
    )


def _is_unfit(machine: Machine) -> bool:
    return machine.data is not None and machine.data.unfit
