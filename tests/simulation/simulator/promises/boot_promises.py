"""The promises about an agent's start or reboot of another instance.

- Once EC2 has accepted a call for an instance, no agent makes another in that outage, unless the bucket lost the claim.
- The instance's group has given it up. It is not excluded, and its data is of no generation that was replaced earlier.
- No member is rebooted that serves in a quorum which the agent could have known of.
- An agent that meets no fault sends no heartbeat for an excluded instance, or, without a hold, after a denied or
  useless boot.

`Promises.at_hold` covers the hold. A fault or an operator may strike after a round has begun, so a state counts only
if it has lasted for `SETTLED`.
"""

from datetime import UTC, datetime, timedelta

from agent.model.ids import InstanceId
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.machines import Broken, Machine
lazy from tests.simulation.simulator.agents import Agent
lazy from tests.simulation.simulator.sim import Sim

SETTLED = timedelta(seconds=30)
LONGEST_BOOT = timedelta(minutes=7)


class BootPromises:
    def __init__(self, sim: Sim) -> None:
        self.sim = sim
        self.accepted_at: dict[tuple[int, InstanceId], datetime] = {}  # by generation
        self.denied_since: dict[InstanceId, datetime] = {}  # until a call is not denied
        self.released_at = datetime.min.replace(tzinfo=UTC)  # the end of the last hold

    def at_call(self, machine: Machine, by: Agent, verb: str) -> None:
        if self.sim.now - by.round_began > SETTLED:
            return  # the agent was suspended, and anything may have changed since its decision
        doing = f"{by.name} {verb} {machine.id}"
        if not machine.unhealthy and not machine.ending:
            raise Broken(f"{doing}, which its group has not given up")

        if self._is_excluded(machine, before=by.round_began):
            raise Broken(f"{doing}, which is excluded")

        data = machine.data
        generation = max(self.sim.records)
        record = self.sim.newest()
        _, recorded_at = self.sim.objects.get(f"generations/{generation:06d}.json", ("", self.sim.now))
        is_replaced = data is not None and data.lineage.superseded_at is not None and machine.id not in record.founders
        if is_replaced and recorded_at < by.round_began:
            raise Broken(f"{doing}, whose generation was replaced")

        leader = None if data is None else self.sim.raft.leader(data.lineage)
        if leader is not None and machine.speaks and leader.reaches(machine) and machine.reaches(by.machine):
            side = [each for each in (*self.sim.serving(data.lineage).values(), by.machine) if each.running]
            if not by.faults.blind and not by.faults.down and not any(map(self.sim.is_fresh, side)):
                raise Broken(f"{doing}, which serves")

    def _is_excluded(self, machine: Machine, before: datetime) -> bool:
        stored = [at for key, (_, at) in self.sim.objects.items() if f"/excluded/{machine.id}-" in key]
        is_named = (max(self.sim.records, default=0), machine.id) in self.sim.promises.excluded_ids
        return is_named and any(at < before for at in stored)

    def at_accepting(self, machine: Machine, by: Agent) -> None:
        generation = by.memory.bucket.head.generation
        last = self.accepted_at.get((generation, machine.id))
        if last is not None and not self._has_served_long_after(last):
            raise Broken(f"{by.name} boots {machine.id} a second time in one outage")
        self.accepted_at[generation, machine.id] = self.sim.now

    def _has_served_long_after(self, moment: datetime) -> bool:
        stored = (at for key, (_, at) in self.sim.objects.items() if key.startswith("snapshots/"))
        return any(at - moment > timedelta(minutes=59) for at in stored)

    def at_emptying(self, prefix: str) -> None:
        if "assembly/revivals/".startswith(prefix):
            self.accepted_at.clear()

    def at_heartbeat(self, machine: Machine, by: Agent) -> None:
        if by.faults != Faults() or by.memory.revivals.failing.lasts:
            return  # it may not know better
        doing = f"{by.name} keeps the hook of {machine.id} waiting"
        if self._is_excluded(machine, before=self.sim.now - SETTLED):
            raise Broken(f"{doing}, which is excluded")

        if self.sim.held_since is not None or self.sim.now - self.released_at < SETTLED:
            return  # its operator may boot the instance
        generation = max(self.sim.records, default=0)
        booted_at = self.accepted_at.get((generation, machine.id), self.sim.now)
        if self.sim.now - booted_at > LONGEST_BOOT and not self._has_served_long_after(booted_at):
            raise Broken(f"{doing}, whose boot has cured nothing")
        if self.sim.now - self.denied_since.get(machine.id, self.sim.now) > SETTLED:
            raise Broken(f"{doing}, whose boot is denied")
