"""Random histories of a fleet: raft (raft.py) on instances that are partitioned, killed, stopped, wiped and terminated.

A `History` drives the model and its cloud from a seed. `History.example()` returns what an agent would observe at that
moment. Each agent reports what its disk holds, if it sees no leader and reaches the bucket.

The model keeps the guarantees of AWS and of the agents that the proof of loss relies on:

- A terminated instance is gone with its disk.
- A wiped disk never returns under its old member ID, because the identity file is gone too.
- An initial member starts once.
- An instance joins only through a quorum.
- An excluded instance never comes back.
"""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any

from agent.model.aws.fleet import LIVE, Fleet, Group, Instance, InstanceState
from agent.model.bucket.generation import (
    FIRST_GENERATION,
    Cause,
    Exclusion,
    FiledReport,
    Formed,
    GenerationRecord,
    InitialSlot,
    LeaderView,
    Report,
    ReportedData,
)
from agent.model.etcd.members import LogEnd, LogPosition, MemberEntry
from agent.model.ids import ClusterId, InstanceId, MemberId, Nonce, PeerUrl
from agent.model.observation import Me, Observation
from agent.model.policy import Policy
from tests.kit.examples.cluster import Example
from tests.kit.examples.memories import memory_with
from tests.properties.raft import (
    Kind,
    Log,
    Member,
    campaign,
    can_ever_lead,
    ends_of,
    lists_of,
    propose,
    replicate,
)

POLICY = Policy(cluster="prod", plain_text_chosen=True)
EPOCH = datetime(2026, 1, 1, tzinfo=UTC)
CLUSTER = ClusterId(0xC1)
FORGOTTEN_AFTER = 3600  # seconds until EC2 no longer lists a terminated instance
MOST_MACHINES = 9
FOR_GOOD = LogEnd(10**9, 0)  # no log is longer, so an exclusion with this end stays in force
ASLEEP = 9  # the side of the partition for machines that are cut off for long


@dataclass(slots=True)
class Machine:
    """An instance, its disk, and its agent's last report."""

    name: InstanceId
    ip: str
    launched: float
    state: InstanceState = InstanceState.RUNNING
    lifecycle: str = "InService"
    ended: float = 0.0
    member: Member | None = None
    process: bool = False
    serves: bool = False  # it has seen a leader since its start; only then does it answer requests
    damaged: bool = False  # its member list cannot be read either
    slot: InitialSlot = InitialSlot.NONE
    entry: int | None = None  # the learner's ID that it has added, and not started with yet
    excluded: bool = False
    heard: float = 0.0  # when it last saw a leader
    sees: bool = False
    report: Report | None = None
    filed: float = 0.0
    side: int = 0  # of the partition
    asleep: bool = False  # cut off for long, while the cluster changes without it
    bucket: bool = True  # it reaches the bucket

    @property
    def url(self) -> PeerUrl:
        return PeerUrl(f"http://{self.ip}:2380")

    @property
    def up(self) -> bool:
        return self.state in (InstanceState.RUNNING, InstanceState.SHUTTING_DOWN) and not self.excluded

    @property
    def raft(self) -> Member | None:
        """Its member, if that is running."""
        return self.member if self.up and self.process and not self.damaged else None

    @property
    def exists(self) -> bool:
        return self.state is not InstanceState.TERMINATED and not self.excluded


@dataclass
class History:
    chance: random.Random
    clock: float = 0.0
    machines: list[Machine] = field(default_factory=list)
    initial_members: tuple[Machine, ...] = ()
    formed: Formed | None = None
    homes: dict[int, Machine] = field(default_factory=dict)  # the machine that has or had each member
    excluded_ids: set[int] = field(default_factory=set)  # members that an operator excluded by ID
    committed: Log = ()  # the longest log that was ever known to be committed
    story: list[str] = field(default_factory=list)

    @classmethod
    def begin(cls, chance: random.Random) -> History:
        history = cls(chance)
        count = chance.choice((1, 2, 3, 3, 3, 3, 4, 5))
        history.initial_members = tuple(history.launch() for _ in range(count))
        for number, machine in enumerate(history.initial_members, 1):
            machine.slot = InitialSlot.OPEN
            history.homes[number] = machine
        for machine in history.initial_members:
            if chance.random() < 0.9:
                history.start_initial_member(machine)
        for _ in range(chance.choice((0, 1, 1, 2))):
            history.launch()
        return history

    # ---- the cloud

    def tell(self, what: str) -> None:
        self.story.append(f"{self.clock:6.0f} {what}")

    def launch(self) -> Machine:
        number = len(self.machines)
        free = [each.ip for each in self.machines if each.state is InstanceState.TERMINATED]
        ip = self.chance.choice(free) if free and self.chance.random() < 0.3 else f"10.0.0.{number + 1}"
        machine = Machine(InstanceId(f"i-{number:02d}"), ip, self.clock, heard=self.clock)
        self.machines.append(machine)
        self.tell(f"{machine.name} is launched at {ip}")
        return machine

    def some(self, wanted: Callable[[Machine], bool]) -> Machine | None:
        found = [each for each in self.machines if wanted(each)]
        return self.chance.choice(found) if found else None

    def kill(self, machine: Machine) -> None:
        if machine.member is not None and machine.process:
            machine.member.restart(forgetful=self.chance.random() < 0.7)
        machine.process = machine.serves = False
        self.tell(f"{machine.name}: its etcd is killed")

    def end(self, machine: Machine) -> None:
        self.kill(machine)
        machine.state, machine.ended, machine.member = InstanceState.TERMINATED, self.clock, None
        self.tell(f"{machine.name} is terminated")

    def wipe(self, machine: Machine) -> None:
        self.kill(machine)
        machine.member, machine.damaged, machine.entry = None, False, None
        self.tell(f"{machine.name} loses its disk")

    def partition(self) -> None:
        sides = self.chance.choice((1, 1, 1, 2, 2, 3))
        for machine in self.machines:
            machine.side = ASLEEP if machine.asleep else self.chance.randrange(sides)
            machine.bucket = self.chance.random() < 0.9
        self.tell("sides: " + " ".join(f"{each.name}={each.side}" for each in self.machines if each.exists))

    def heal(self) -> None:
        for machine in self.machines:
            machine.side, machine.bucket = ASLEEP if machine.asleep else 0, True

    # ---- raft's steps

    def start_initial_member(self, machine: Machine) -> None:
        """Start an initial member, at most once."""
        if machine.slot is InitialSlot.OPEN and machine.up:
            number = self.initial_members.index(machine) + 1
            machine.member = Member.initial(number, range(1, len(self.initial_members) + 1))
            machine.slot, machine.process, machine.serves = InitialSlot.SPENT, True, True
            self.tell(f"{machine.name} starts as initial member {number}")

    def beside(self, machine: Machine) -> list[Machine]:
        return [each for each in self.machines if each is not machine and each.raft and each.side == machine.side]

    @property
    def leaders(self) -> list[Machine]:
        return [each for each in self.machines if each.raft is not None and each.raft.leading]

    def elect(self, machine: Machine) -> None:
        member = machine.raft
        if member is None:
            return
        heard = [each.raft for each in self.beside(machine) if each.raft and self.chance.random() < 0.9]
        if campaign(member, heard):
            machine.heard, machine.serves = self.clock, True
            self.tell(f"{machine.name} leads term {member.term}")

    def send(self, leader: Machine, follower: Machine, upto: int | None = None) -> None:
        """Deliver one message and its answer. The follower may not apply the entries yet."""
        lead, member = leader.raft, follower.raft
        if lead is None or member is None or not lead.leading:
            return
        if member.id in lead.lists.voters | lead.lists.learners and replicate(lead, member, upto):
            follower.heard, follower.serves = self.clock, True
            self.note(lead)
            if self.chance.random() < 0.8:
                member.apply(None if self.chance.random() < 0.8 else self.chance.randint(0, len(member.log)))
            if self.chance.random() < 0.5:
                self.rest(member)
        if lead.leading and self.chance.random() < 0.9:
            lead.apply()

    def rest(self, member: Member) -> None:
        """Write its database to disk. The commit index may reach the disk only with the next entry."""
        member.apply()
        member.saved_applied = member.applied
        if self.chance.random() < 0.5:
            member.save()

    def note(self, member: Member) -> None:
        if member.commit > len(self.committed):
            assert member.log[: len(self.committed)] == self.committed, "two histories have been committed"
            self.committed = member.log[: member.commit]

    def sync(self, leader: Machine, share: float = 0.85) -> None:
        for _ in range(2):
            for follower in self.beside(leader):
                if self.chance.random() < share:
                    self.send(leader, follower)
            if leader.raft is not None and leader.raft.leading:
                leader.raft.apply()
                self.note(leader.raft)

    def say(self, leader: Machine, kind: Kind, member: int = 0) -> bool:
        lead = leader.raft
        if lead is None or not lead.leading or not propose(lead, kind, member):
            return False
        self.note(lead)
        self.tell(f"{leader.name}: {kind.value} {member or ''}")
        return True

    # ---- membership changes, as agents make them

    def add(self, leader: Machine) -> Machine | None:
        newcomer = self.some(lambda each: each.up and each.member is None and each.entry is None and not each.excluded)
        lead = leader.raft
        if newcomer is None or lead is None or newcomer.side != leader.side or lead.lists.learners:
            return None
        number = len(self.homes) + 1
        if not self.say(leader, Kind.ADD_LEARNER, number):
            return None
        self.homes[number] = newcomer
        newcomer.entry, newcomer.slot = (
            number,
            InitialSlot.NONE if newcomer.slot is InitialSlot.NONE else InitialSlot.SPENT,
        )
        return newcomer

    def start_joined(self, leader: Machine, newcomer: Machine) -> None:
        lead, entry = leader.raft, newcomer.entry
        if lead is None or entry is None or not newcomer.up or newcomer.side != leader.side:
            return
        if entry in lead.lists.learners and lead.leading:
            newcomer.member, newcomer.process, newcomer.entry = Member(entry), True, None
            self.tell(f"{newcomer.name} starts as learner {entry}")

    def promote(self, leader: Machine) -> None:
        lead = leader.raft
        if lead is None:
            return
        for learner in sorted(lead.lists.learners):
            if lead.match.get(learner, 0) >= 0.9 * len(lead.log):
                if self.chance.random() < 0.8:
                    self.say(leader, Kind.PUBLISH, learner)
                self.say(leader, Kind.PROMOTE, learner)

    def remove(self, leader: Machine) -> None:
        lead = leader.raft
        if lead is None or len(lead.lists.voters) < 2:
            return
        listed = sorted(lead.lists.voters | lead.lists.learners)
        homes = {each: self.homes[each] for each in listed}
        gone = [each for each, home in homes.items() if not home.exists or not home.raft or home.raft.id != each]
        self.say(leader, Kind.REMOVE, self.chance.choice(gone if gone and self.chance.random() < 0.8 else listed))

    def roll(self, leader: Machine) -> None:
        """Replace a member with a new instance. Some members may miss the changes."""
        if self.chance.random() < 0.5:
            self.remove(leader)
            self.sync(leader)
        newcomer = self.add(leader)
        self.sync(leader)
        if newcomer is not None:
            self.start_joined(leader, newcomer)
            self.sync(leader)
            if self.chance.random() < 0.15:
                self.doze()
            self.promote(leader)
            self.sync(leader)
        if self.chance.random() < 0.5:
            self.remove(leader)
            self.sync(leader)

    def refresh(self) -> None:
        """Run an instance refresh: replace members one by one, and terminate most of the removed ones."""
        for _ in range(self.chance.choice((2, 3, 4, 6))):
            if not self.leaders:
                self.some_elect()
            if self.leaders:
                if len([each for each in self.machines if each.exists]) < MOST_MACHINES:
                    self.launch()
                self.roll(self.chance.choice(self.leaders))
            self.retire()

    def retire(self) -> None:
        lists = lists_of(self.committed)
        members = lists.voters | lists.learners
        for machine in self.machines:
            out = machine.exists and machine.member is not None and machine.member.id not in members
            if out and not machine.asleep and self.chance.random() < 0.6:
                self.end(machine)

    # ---- time

    def pass_time(self, seconds: float) -> None:
        """Advance the clock with only heartbeats and applying. Agents file their reports at the end."""
        for machine in self.machines:
            machine.sees = False
        for leader in sorted(self.leaders, key=lambda each: -(each.raft.term if each.raft else 0)):
            self.beat(leader)
        self.clock += seconds
        for machine in self.machines:
            if machine.sees:
                machine.heard = self.clock
            if machine.raft is not None:
                self.rest(machine.raft)
        for machine in self.machines:
            if machine.up and machine.bucket and not machine.sees and self.chance.random() < 0.93:
                machine.report, machine.filed = self.report(machine), self.clock

    def beat(self, leader: Machine) -> None:
        """Send heartbeats. A leader that no quorum answers steps down."""
        lead = leader.raft
        if lead is None or not lead.leading:
            return
        audience = self.beside(leader)
        answering = {lead.id} | {each.raft.id for each in audience if each.raft and each.raft.term <= lead.term}
        if len(answering & lead.lists.voters) < lead.lists.quorum:
            lead.stand_down()
            return
        leader.sees = True
        for follower in audience:
            member = follower.raft
            if member and member.id in lead.lists.voters | lead.lists.learners:
                self.send(leader, follower, min(len(lead.log), lead.match.get(member.id, 0)))
                follower.sees = True
        if self.formed is None and lead.commit >= len(self.initial_members) + 1:
            names = {MemberId(number): self.homes[number].name for number in sorted(lead.lists.voters)}
            self.formed = Formed(CLUSTER, names)
        for machine in self.machines:
            if machine.up and machine.member is None and machine.side == leader.side:
                machine.sees = True

    def report(self, machine: Machine) -> Report:
        """Return the report that this machine's agent files."""
        long = self.clock - machine.heard >= POLICY.leaderless_grace.total_seconds()
        sight = LeaderView.LONG_LEADERLESS if long else LeaderView.LEADERLESS
        member = machine.member
        if member is None:
            entry = None if machine.entry is None else MemberId(machine.entry)
            return Report(
                machine.name, machine.url, "boot", ReportedData.NONE, member_id=entry, seat=machine.slot, sight=sight
            )
        return Report(
            machine.name,
            machine.url,
            "boot",
            ReportedData.DAMAGED if machine.damaged else ReportedData.INTACT,
            generation=FIRST_GENERATION,
            cluster_id=CLUSTER,
            member_id=MemberId(member.id),
            sight=sight,
            running=machine.serves,
            **({} if machine.damaged else self.running(member) if machine.serves else self.inspect_files(member)),
        )

    def inspect_files(self, member: Member) -> dict[str, Any]:
        """Return what its files show: its member list, and the list that raft would restart with."""
        known = max(member.saved_commit, member.saved_applied)
        kept = len(member.log)
        listed, noted = self.entries(member.log[:known]), self.entries(member.log[: member.saved_commit])
        return {
            "position": LogPosition(member.log[kept - 1].term if kept else 0, kept, known, ends=ends_of(member.log)),
            "members": listed,
            "restart_members": noted if voters_of(noted) != voters_of(listed) else (),
        }

    def running(self, member: Member) -> dict[str, Any]:
        """Return what a running etcd says of itself, completed from its files."""
        read, listed = self.inspect_files(member), self.entries(member.log[: member.applied])
        position, on_disk = read["position"], read["restart_members"] or read["members"]
        committed, pending = max(member.commit, position.committed_index), member.applied < member.commit
        return {
            "position": replace(position, committed_index=committed, pending_changes=pending),
            "members": listed,
            "restart_members": on_disk if voters_of(on_disk) != voters_of(listed) else (),
        }

    def entries(self, log: Log) -> tuple[MemberEntry, ...]:
        lists = lists_of(log)
        return tuple(
            MemberEntry(
                MemberId(number),
                self.homes[number].name if number in lists.named else "",
                (self.homes[number].url,),
                number in lists.learners,
            )
            for number in sorted(lists.voters | lists.learners)
        )

    # ---- one history

    def step(self) -> None:
        leader = self.chance.choice(self.leaders) if self.leaders else None
        if leader is None or self.chance.random() < 0.12:
            self.some_elect()
        elif self.chance.random() < 0.75:
            step = self.chance.choices(LEADER_STEPS, LEADER_WEIGHTS)[0]
            step(self, leader)
        if self.chance.random() < 0.45:
            self.chance.choices(FAULTS, FAULT_WEIGHTS)[0](self)
        if self.chance.random() < 0.25:
            self.pass_time(self.chance.choice((1, 4, 12, 19, 25, 31)))

    def some_elect(self) -> None:
        machine = self.some(lambda each: each.raft is not None and each.raft.may_campaign)
        if machine is not None and self.chance.random() < 0.8:
            self.elect(machine)

    def send_some(self, leader: Machine) -> None:
        followers = self.beside(leader)
        if followers and leader.raft is not None:
            upto = self.chance.choice((None, self.chance.randint(0, len(leader.raft.log))))
            self.send(leader, self.chance.choice(followers), upto)

    def write(self, leader: Machine) -> None:
        self.say(leader, Kind.WRITE)

    def kill_one(self) -> None:
        machine = self.some(lambda each: each.process and each.up)
        if machine is not None:
            self.kill(machine)

    def start_one(self) -> None:
        machine = self.some(lambda each: each.up and each.member is not None and not each.process and not each.damaged)
        if machine is not None:
            machine.process = True
            self.tell(f"{machine.name}: its etcd starts")

    def stop_one(self) -> None:
        machine = self.some(lambda each: each.state is InstanceState.RUNNING)
        if machine is not None:
            self.kill(machine)
            machine.state = InstanceState.STOPPED
            self.tell(f"{machine.name} is stopped")

    def unstop_one(self) -> None:
        machine = self.some(lambda each: each.state is InstanceState.STOPPED)
        if machine is not None:
            machine.state, machine.lifecycle = InstanceState.RUNNING, "InService"
            self.tell(f"{machine.name} is started again")

    def wipe_one(self) -> None:
        machine = self.some(lambda each: each.exists and each.member is not None)
        if machine is not None:
            self.wipe(machine)

    def damage_one(self) -> None:
        machine = self.some(lambda each: each.up and each.member is not None)
        if machine is not None:
            self.kill(machine)
            machine.damaged = True
            self.tell(f"{machine.name}: its data is damaged")

    def shut_one_down(self) -> None:
        machine = self.some(lambda each: each.state in LIVE)
        if machine is not None:
            machine.state = InstanceState.SHUTTING_DOWN
            self.tell(f"{machine.name} is shutting down")

    def end_one(self) -> None:
        machine = self.some(lambda each: each.exists)
        if machine is not None:
            self.end(machine)

    def exclude_one(self) -> None:
        machine = self.some(lambda each: each.state is InstanceState.STOPPED)
        if machine is not None:
            self.kill(machine)
            machine.excluded = True
            self.tell(f"{machine.name} is excluded by an operator")

    def exclude_a_ghost(self) -> None:
        """Exclude by ID a member that joined and whose instance is gone. It may never have had a name."""
        joined = [each for each in self.homes if each > len(self.initial_members)]
        ghosts = [each for each in joined if not self.homes[each].exists]
        if ghosts:
            self.excluded_ids.add(self.chance.choice(ghosts))

    def launch_one(self) -> None:
        if len([each for each in self.machines if each.exists]) < MOST_MACHINES:
            self.launch()

    def found_one(self) -> None:
        machine = self.some(lambda each: each.slot is InitialSlot.OPEN)
        if machine is not None:
            self.start_initial_member(machine)

    def live(self, steps: int) -> None:
        for _ in range(steps):
            self.step()

    def doze(self) -> None:
        """Cut a member off for long, so that its member list becomes stale."""
        machine = self.some(lambda each: each.raft is not None)
        if machine is not None:
            machine.asleep, machine.side = True, ASLEEP
            self.tell(f"{machine.name} is cut off for long")

    def wake(self) -> None:
        for machine in self.machines:
            machine.asleep = False

    def whole(self) -> History:
        """Run a whole history: normal operation, perhaps with members cut off and replaced; a disaster; a pause."""
        self.live(self.chance.randrange(2, 15))
        if self.chance.random() < 0.6:
            for _ in range(self.chance.choice((1, 1, 2, 3))):
                self.doze()
            if self.chance.random() < 0.6:
                self.refresh()
            self.live(self.chance.randrange(2, 20))
        if self.chance.random() < 0.2:
            self.rush()
            return self
        self.disaster()
        self.quiet()
        return self

    def rush(self) -> None:
        """Let all agents report no leader. Then elect one, and change the cluster before they report again."""
        for machine in self.machines:
            machine.side = machine.side if machine.asleep else ASLEEP + 1 + self.machines.index(machine)
        self.pass_time(31)
        self.wake()
        self.heal()
        self.some_elect()
        self.refresh()
        self.disaster()
        self.wake()
        self.pass_time(self.chance.choice((1, 9, 18)))

    def disaster(self) -> None:
        """Terminate, wipe or shut down a random share of the machines."""
        if self.chance.random() < 0.3:
            self.power_cut()
        mildness = self.chance.choice((0.6, 1, 1.5, 3))
        for machine in [each for each in self.machines if each.exists]:
            fate = self.chance.random() * mildness
            if fate < 0.4:
                self.end(machine)
            elif fate < 0.55 and machine.member is not None:
                self.wipe(machine)
            elif fate < 0.68:
                machine.state = InstanceState.SHUTTING_DOWN
                self.tell(f"{machine.name} is shutting down")
            elif machine.state is InstanceState.STOPPED and fate < 0.9:
                machine.state, machine.lifecycle = InstanceState.RUNNING, "InService"
        if self.chance.random() < 0.6:
            self.launch()

    def power_cut(self) -> None:
        """Kill every etcd right after a membership change, when the disks may not have recorded its commit."""
        if not self.leaders:
            self.some_elect()
        if self.leaders:
            leader = self.chance.choice(self.leaders)
            self.sync(leader)
            self.chance.choice((self.roll, self.promote, self.remove))(leader)
            self.sync(leader)
        for machine in [each for each in self.machines if each.process]:
            if machine.raft is not None and self.chance.random() < 0.7:
                machine.raft.apply()
                machine.raft.saved_applied = machine.raft.applied
            self.kill(machine)
            machine.process = machine.up and not machine.damaged and self.chance.random() < 0.7

    def quiet(self) -> None:
        """Heal most partitions and let time pass, without an election."""
        if self.chance.random() < 0.9:
            self.wake()
            self.heal()
        mute = self.some(lambda each: each.exists)
        if mute is not None and self.chance.random() < 0.2:
            mute.bucket = False
        self.pass_time(31)
        self.pass_time(self.chance.choice((5, 5, 5, 15, 4000)))
        if self.chance.random() < 0.8:
            self.pass_time(5)

    # ---- what is true, and what an agent observes of it

    @property
    def with_data(self) -> list[Member]:
        """All members with usable data, including the initial members that may still start."""
        found = [each.member for each in self.machines if each.exists and each.member and not each.damaged]
        unstarted = [each for each in self.initial_members if each.exists and each.slot is InitialSlot.OPEN]
        numbers = range(1, len(self.initial_members) + 1)
        return found + [Member.initial(self.initial_members.index(each) + 1, numbers) for each in unstarted]

    @property
    def repaired(self) -> list[Member]:
        """Members with damaged data, which an operator may yet repair."""
        return [each.member for each in self.machines if each.exists and each.member and each.damaged]

    @property
    def can_come_back(self) -> Member | None:
        return can_ever_lead(self.with_data, also_voting=self.repaired, forgetful=True)

    @property
    def exclusions(self) -> list[InstanceId]:
        ghosts = [InstanceId(str(MemberId(each))) for each in sorted(self.excluded_ids)]
        return [each.name for each in self.machines if each.excluded] + ghosts

    def unreported(self) -> list[Machine]:
        """Return the machines with data that no report names, and that have no fresh report."""
        named, limit = self.named(), POLICY.report_max_age.total_seconds()
        return [
            each
            for each in self.machines
            if each.exists
            and (each.member is not None or each.slot is InitialSlot.OPEN)
            and each.name not in named
            and not (each.report and each.report.member_id and self.clock - each.filed <= limit)
        ]

    def named(self) -> frozenset[str]:
        told = [each.report for each in self.machines if each.report is not None]
        return frozenset(entry.name for report in told for entry in report.members)

    def example(self, *, clear: bool = False) -> Example:
        """Return an agent's round with fresh reads. With `clear`, EC2 lists every instance and was watched for long."""
        hidden = [] if clear else self.hidden()
        me = self.some(lambda each: each.up and each.report is not None and each.filed == self.clock)
        me = me or self.machines[0]
        forgotten = [each for each in self.machines if each.ended and self.clock - each.ended > FORGOTTEN_AFTER]
        listed = [each for each in self.machines if each not in forgotten and each not in hidden]
        unheard = [*forgotten, *(each for each in hidden if self.clock - each.launched < FORGOTTEN_AFTER)]
        now = EPOCH + timedelta(days=1, seconds=self.clock)
        patience = FORGOTTEN_AFTER * 3 if clear else self.chance.choice((0, 100, FORGOTTEN_AFTER * 3))
        named_since = {
            each.name: now - timedelta(seconds=min(patience, self.clock - each.launched)) for each in self.machines
        }
        ended_since = {
            each.name: now - timedelta(seconds=max(0, self.clock - each.ended - self.chance.choice((0, 2, 10))))
            for each in self.machines
            if each.state is InstanceState.TERMINATED
        }
        ended_since |= {each.name: now - timedelta(hours=1) for each in unheard if each.name not in ended_since}
        ended = frozenset(
            each.name for each in self.machines if each.state is InstanceState.TERMINATED and self.chance.random() < 0.3
        )
        observed = Observation(
            now=now,
            nonce=Nonce("n"),
            me=Me(me.name, me.ip, me.url, "boot"),
            fleet=Fleet(
                tuple(self.instance(each) for each in listed),
                (Group("group", 3, takes_back=True),),
                frozenset(each.name for each in unheard),
                ended,
            ),
            head=GenerationRecord(
                FIRST_GENERATION,
                "prod",
                "prod-000001-abcd",
                self.initial_members[0].name,
                EPOCH + timedelta(days=1),
                "0",
                Nonce("o"),
                {each.name: each.url for each in self.initial_members},
                Cause("first", {}),
            ),
            formed=self.formed,
            reports=self.filed(),
            location=None,
            snapshots=(),
            log_archive=None,
            volumes=(),
            exclusions=tuple(Exclusion(each, "", "", now, FOR_GOOD) for each in self.exclusions),
        )
        memory = memory_with(named_since=named_since, ended_since=ended_since)
        return Example(observed, memory, POLICY)

    def filed(self) -> tuple[FiledReport, ...]:
        return tuple(
            FiledReport(each.report, self.clock - each.filed) for each in self.machines if each.report is not None
        )

    def hidden(self) -> Sequence[Machine]:
        """Return the live machines that this listing omits. Omitting an unreported one would defeat the proof."""
        unreported = self.unreported()
        machine = self.some(lambda each: each.state is not InstanceState.TERMINATED and each not in unreported)
        return [machine] if machine is not None and self.chance.random() < 0.15 else []

    def instance(self, machine: Machine) -> Instance:
        ip = None if machine.state is InstanceState.TERMINATED else machine.ip
        launched = EPOCH + timedelta(days=1, seconds=machine.launched)
        return Instance(machine.name, machine.state, launched, ip, "zone", "group", machine.lifecycle)


def voters_of(members: Sequence[MemberEntry]) -> set[MemberId]:
    return {each.id for each in members if not each.is_learner}


LEADER_STEPS: Sequence[Callable[[History, Machine], object]] = (
    History.send_some,
    History.sync,
    History.write,
    History.add,
    History.promote,
    History.remove,
    History.roll,
)
LEADER_WEIGHTS = (3, 4, 3, 1, 2, 1, 5)
FAULTS: Sequence[Callable[[History], object]] = (
    History.partition,
    History.heal,
    History.kill_one,
    History.start_one,
    History.stop_one,
    History.unstop_one,
    History.wipe_one,
    History.damage_one,
    History.shut_one_down,
    History.end_one,
    History.exclude_one,
    History.exclude_a_ghost,
    History.launch_one,
    History.found_one,
)
FAULT_WEIGHTS = (5, 3, 2, 4, 1, 2, 0.7, 0.3, 0.5, 1, 0.2, 0.3, 3, 2)
