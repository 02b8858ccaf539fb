"""A second walk, in which members get wrong data while other faults go on. No agent may remove another member.

`Promises.at_removal` judges that, by the true data. This walk follows the first one's final checks, and destroys no
quorum: a recovery from wrong data breaks promises that the design does not make. It has random numbers of its own, so a
seed keeps the first walk that it has without it.
"""

from __future__ import annotations

import random
from dataclasses import replace

from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.walks.walk import WITHIN, Step, Walk, draw

STEPS = 5

WRONG_DATA = {"differ": 10, "spread_to_a_voter": 2, "spread_to_a_new_member": 2}
OTHER_FAULTS = {
    "set_clock": 4,
    "restart_all_agents": 2,
    "kill_agent": 1,
    "pause_agent": 2,
    "kill_etcd": 1,
    "reboot": 1,
    "isolate": 1,
    "go_idle": 2,
    "hold": 1,
    "bad_weather": 1,
}

LEAVES_WITHIN = 90
"""Seconds for a finding, for the time that it must stand, and for the removal."""


def members_differ(first: Walk) -> None:
    """Take the second walk in the whole cluster that the first one has left."""
    sim, chance = first.sim, random.Random(f"differences {first.sim.seed}")
    if len(sim.voters()) < 3:
        sim.desired = max(3, sim.desired)
        first.fill()
        sim.run_until(sim.whole, WITHIN)

    # Simulated followers lag whenever clients write, so a pause lets most agents see that all voters agree.
    sim.raft.idle = True
    sim.run(20)
    sim.raft.idle = False

    steps = [*draw(chance, 1, WRONG_DATA), *draw(chance, STEPS - 1, WRONG_DATA | OTHER_FAULTS)]
    steps.insert(chance.randint(0, 1), Step("set_clock", chance.getrandbits(32), 0))
    walk = DifferenceFaults(sim, tuple(replace(each, pause=each.pause % 100) for each in steps))
    walk.met = first.met
    walk.play()
    walk.mend_all()
    sim.run(LEAVES_WITHIN)

    # Agents that have forgotten their findings now see only who is in the majority.
    if walk.with_wrong_data():
        walk.restart_all_agents()
        sim.run(LEAVES_WITHIN)
    if sim.promises.left_differing:
        walk.met.add("a member that differs leaves")
    if 2 * len(walk.with_wrong_data()) > len(sim.voters()):
        walk.met.add("wrong data has the majority, and all agents restart")
    elif not walk.with_wrong_data():
        sim.run_until(sim.whole, WITHIN)


class DifferenceFaults(Walk):
    faults = 0  # how often it has made a member wrong

    def with_wrong_data(self) -> list[Machine]:
        return [each for each in self.machines() if each.data is not None and each.data.revision_offset]

    def _voters(self) -> list[Machine]:
        """Return the machines of the voters that serve, the leader first. It is empty without a leader."""
        leader = self.sim.raft.leader(self.sim.current())
        voters = self.sim.voters()
        followers = [each for each in self.machines() if each.id in voters and each.speaks and each is not leader]
        return [] if leader is None else [leader, *self.random.sample(followers, len(followers))]

    def _make_wrong(self, machine: Machine) -> None:
        """Let it apply writes twice. Each fault has its own power of two, so no two give the same data."""
        machine.data.revision_offset += 2**self.faults
        self.faults += 1
        self.sim.promises.made_wrong.add(machine.data.member)
        self.met.add("a member differs")
        self.sim.tell(f"{machine.id} has wrong data: {machine.data.revision_offset:+} revisions")

    def differ(self) -> None:
        """Give one voter wrong data, in a crash of its etcd or while it runs."""
        if voters := self._voters():
            machine = self.random.choice(voters)
            if self.random.random() < 0.5:
                self.sim.kill_etcd(machine.id)
            self._make_wrong(machine)

    def spread_to_a_voter(self) -> None:
        """Give the leader wrong data while a follower is cut off for so long that it needs the leader's database."""
        voters = self._voters()
        if len(voters) < 3:
            return
        leader, behind = voters[:2]
        self.sim.isolate(behind.id)

        def returns() -> None:
            if leader in self._voters()[:1]:
                self._make_wrong(leader)
                self.sim.purge_log(leader.id)
            self.sim.heal(behind.id)

        # Most absences are so short that they may fall between two looks of a follower's agent.
        seconds = self.random.uniform(1, self.random.choice((5, 15, 60)))
        self.sim.after(seconds, returns)
        self._last_for(seconds + LEAVES_WITHIN)

    def spread_to_a_new_member(self) -> None:
        """Give the leader wrong data while a follower rejoins, so that the new member copies it."""
        voters = self._voters()
        if len(voters) < 3 or not self.sim.whole():
            return
        self._make_wrong(voters[0])
        self.sim.raft.remove_by_hand(self.sim.current(), voters[1].data.member)
        self._last_for(LEAVES_WITHIN)

    def restart_all_agents(self) -> None:
        for machine in self.machines():
            if machine.up:
                self.sim.kill_agent(machine.id)
