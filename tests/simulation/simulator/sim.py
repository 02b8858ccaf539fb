"""The simulator: EC2, S3 and etcd as values in one process, with the real agent running on them.

- The agent's loop runs unmodified against fake clients (`fake_*`). `raft` models etcd.
- Time is virtual, all randomness comes from one seed, and iteration is sorted. A seed always gives the same run.
- Other agents may run whole rounds between two requests of an agent (`interleave`), and anything may happen between two
  steps of a task. So an agent may act on old facts.
- `promises` checks the guarantees after every event, and raises `Broken`. So does `archive_promises`.

Terms: a `Machine` is an instance with its disk and its etcd. A `Lineage` is one history of a cluster. The `story` is
the timeline of a run. The `weather` gives each new agent its faults. A cluster is `whole` when it is healthy and has
its full size. In test parameters `seed` is the random seed; in a record or a lineage it is the source snapshot.
"""

import random
import signal
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import lru_cache, partial
from heapq import heappop, heappush

from agent.model.aws.archived_objects import Archived
from agent.model.aws.dns import DnsNames, RecordSet, RecordType
from agent.model.aws.fleet import Group, InstanceState
from agent.model.aws.location import Location
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.bucket.generation import (
    FIRST_GENERATION,
    REWRITTEN,
    Cause,
    Exclusion,
    GenerationRecord,
    Report,
    SourceSnapshot,
)
from agent.model.bucket.snapshot import BAD, DATA, MANIFEST, Manifest, SnapshotName
from agent.model.decision.actions import Launch
from agent.model.decision.tasks import RestoreSource, TaskRunning
from agent.model.etcd.cluster import MOST_VOTERS, Alarm, Member, voter_target
from agent.model.etcd.members import LogEnd
from agent.model.etcd.versions import minor_of
from agent.model.faults import Refused
from agent.model.hold import Hold, released
from agent.model.host.certificates import Authorities
from agent.model.host.disk import StartFailure, StartFailureKind
from agent.model.ids import GenerationNumber, InstanceId, MemberId, Nonce, PeerUrl
from agent.model.policy import Policy
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.boots import Boots
from tests.simulation.simulator.fakes.fake_archive import StoredArchive
from tests.simulation.simulator.fakes.fake_auth import Auth
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.fakes.fake_tls import OPERATORS, Tls
from tests.simulation.simulator.health import Health
from tests.simulation.simulator.logs import DataDir, Entry, Lineage, acknowledged, cluster_id_of
from tests.simulation.simulator.machines import START, Broken, Crashing, Machine, TlsSetting, number
from tests.simulation.simulator.promises.archive_promises import ArchivePromises
from tests.simulation.simulator.promises.command_promises import CommandPromises
from tests.simulation.simulator.promises.maintenance_window import TrueWindow
from tests.simulation.simulator.promises.promises import Promises
from tests.simulation.simulator.raft import Raft

name_of = lru_cache(512)(SnapshotName.parse)
line_of = lru_cache(16)(minor_of)

UNWRITTEN = 0.3
"""The probability that a killed etcd has not written its last commit index to disk."""

FREED_BYTES = 50_000_000

HEALTH_CHECKS = timedelta(seconds=20)
"""The time that a load balancer needs to see that a target is not ready: two or three health checks."""

EC2_FORGETS_AFTER = timedelta(hours=1)
GROUP_FORGETS_AFTER = timedelta(weeks=6)
"""For so long EC2 describes a terminated instance, and its group's activities name it."""

DEEPEST = 3
"""The most agents that may be in the middle of a round at once."""


class Sim:
    """One fleet with its bucket. Tests inject faults through its methods, and call `run` to let time pass."""

    location: Location | None = Location("111111111111", "eu-west-1")  # None: the agents do not record one
    first_serial = 1
    unmanaged: Sequence[Machine] = ()  # the machines without an agent; only a `MixedSim` has any

    def __init__(
        self,
        seed: int,
        instances: int = 3,
        *,
        desired: int | None = None,
        groups: int = 1,
        interleave: float = 0.05,
        replace_unhealthy: bool = False,
        protect_voters: bool = False,
        names: DnsNames | None = None,
        image: str = "3.5.30",
        certified: bool = False,
        operators_files: bool = False,
        tls: TlsSetting | None = None,
        by_password: bool = False,
        hooks: bool = True,
        good_clocks: bool = True,
        target_groups: tuple[str, ...] = (),
        on_root: bool = False,
        launches_first: bool = False,
        has_status: bool = False,
        archive_interval: float = 0.0,
        without_archive: Collection[str] = (),
        tune: Callable[[Policy], Policy] = lambda policy: policy,
    ) -> None:
        self.random = random.Random(seed)
        self.interleave = interleave
        self.has_status = has_status  # agents keep a summary; see `Agent.summary`
        self.good_clocks = good_clocks
        self.replace_unhealthy = replace_unhealthy
        self.protect_voters = protect_voters
        self.on_root = on_root  # etcd's data is on the root volume
        self.archive_interval = archive_interval  # seconds; 0: the log archive is off
        self.without_archive = set(without_archive)  # instances whose settings turn the log archive off
        self.tune = tune  # changes the policy of each new agent
        self.image = image  # the etcd version of new instances
        self.names, self.zone = names, dict[tuple[str, RecordType], RecordSet]()
        self.certified = certified  # the mode `ca` with short-lived certificates, of which none may ever be refused
        template = tls or TlsSetting("ca" if certified else "files" if operators_files else "off")
        self.tls = Tls(self, template, 1 if operators_files else OPERATORS)
        self.auth = Auth(self, by_password=by_password)
        self.authorities: Authorities | None = None  # as stored in Parameter Store
        self.targets: dict[str, set[InstanceId]] = {each: set() for each in target_groups}
        self.seed = seed
        self.now = START
        self.window: TrueWindow | None = None  # for maintenance
        self.furthest_ahead = timedelta(0)  # of all clocks so far
        self.objects: dict[str, tuple[str, datetime]] = {}
        self.versions: dict[str, tuple[str, datetime]] = {}  # of snapshots that have expired, or were corrupted
        self.archived: dict[str, Archived] = {}  # objects that cannot be read until S3 restores them
        self.scratch_failure: Callable[[Machine], bytes | None] = lambda _: None  # the output of an etcd on a copy
        self.contents: dict[str, Entry] = {}  # the log in each snapshot, by digest
        self.alarmed: dict[str, frozenset[Alarm]] = {}
        self.records: dict[GenerationNumber, GenerationRecord] = {}  # as written, even if deleted from the bucket
        self.raft, self.promises = Raft(self), Promises(self)
        self.archive, self.archive_promises = StoredArchive(self), ArchivePromises(self)
        self.command_promises = CommandPromises(self)
        self.health = Health(self, launches_first, hooks=hooks)
        self.boots = Boots(self)
        self.lineages: dict[str, Lineage] = {}
        self.born: set[MemberId] = set()
        self.machines: dict[InstanceId, Machine] = {}
        self.forgotten: set[InstanceId] = set()  # by EC2, before their time
        self.untagged: set[InstanceId] = set()  # in no group of the fleet: EC2 describes them only by ID
        self.ended_by_group: set[InstanceId] = set()  # of those, the ones that a group's activities name
        self.group_forgets_after = GROUP_FORGETS_AFTER
        self.group_count = groups
        self.desired = instances if desired is None else desired
        self.honours_preconditions = True
        self.has_keyless_leases = False  # in every snapshot
        self.lifecycle_rules: list[dict[str, object]] | None = []  # they expire nothing; None: their read is denied
        self.held_since: datetime | None = None
        self.partitions = 0
        self.probes = 0  # entries that agents committed to see which members work
        self.longest_step = 3.0  # seconds per step of a task; stands for the database's size
        self.longest_turn_ms = 40  # rounds run in sequence, so hundreds of agents need shorter ones
        self.story: list[str] = []
        self.weather: Callable[[], Faults] = Faults  # returns the faults of each new agent
        self.planned = 0
        self.agenda: list[tuple[datetime, int, Callable[[], None]]] = []  # a heap of scheduled events
        self.after_round: Callable[[str], None] = lambda rule: None
        self.agents: dict[InstanceId, Agent] = {}
        self.in_turn: list[Agent] = []
        for _ in range(instances):
            self.launch()

    # ---- AWS events and faults

    def groups(self) -> tuple[Group, ...]:
        share, rest = divmod(self.desired, self.group_count)
        replaces = not self.health.is_suspended
        return tuple(Group(f"g{each}", share + (each < rest), replaces=replaces) for each in range(self.group_count))

    def launch(self, *, ip: str | None = None, after: float = 0.0) -> InstanceId:
        """Launch an instance whose agent starts `after` seconds later."""
        serial = len(self.machines) + self.first_serial
        name = InstanceId(f"i-{serial:04d}")
        zone, group = f"z{(serial - 1) % 3}", f"g{(serial - 1) % self.group_count}"
        self.machines[name] = Machine(name, ip or f"10.0.0.{serial}", zone, group, self.now, etcd=self.image)
        self.machines[name].on_root, self.machines[name].tls = self.on_root, self.tls.template
        self._new_agent(name, after)
        self.tell(f"{name} is launched at {self.machines[name].ip}")
        if not self.good_clocks:
            self.set_clock(name, self._off())
        return name

    def _off(self) -> float:
        """Draw a clock error: usually seconds, rarely up to an hour."""
        return self.random.uniform(-1, 1) * self.random.choices((3, 60, 3600), weights=(20, 2, 1))[0]

    def _new_agent(self, name: InstanceId, after: float = 0.0) -> None:
        if name in self.agents:
            self.agents[name].alive = False
        self.agents[name] = Agent(self, name, after)

    def terminate(self, name: InstanceId) -> None:
        machine = self.machines[name]
        machine.state = InstanceState.TERMINATED
        machine.terminated_at = machine.terminated_at or self.now
        machine.end_etcd()
        self._end_agent(name)
        for registered in self.targets.values():
            registered.discard(name)
        self.tell(f"{name} is terminated")

    def ec2_knows(self, name: InstanceId) -> bool:
        return name not in self.forgotten and self._terminated_for(name) < EC2_FORGETS_AFTER

    def activities_name(self, name: InstanceId) -> bool:
        """Return whether a group's activities show the termination. A group notices each before EC2 forgets it."""
        gone_for = self._terminated_for(name)
        was_noticed = gone_for >= EC2_FORGETS_AFTER and self.machines[name].group is not None
        return (was_noticed or name in self.ended_by_group) and gone_for < self.group_forgets_after

    def _terminated_for(self, name: InstanceId) -> timedelta:
        machine = self.machines.get(name)
        return timedelta(0) if machine is None or machine.terminated_at is None else self.now - machine.terminated_at

    def begin_to_terminate(self, name: InstanceId) -> None:
        """Put the instance into `Terminating:Wait`. Its agent and etcd still run."""
        machine = self.machines[name]
        machine.lifecycle, machine.told_at = "Terminating:Wait", machine.told_at or self.now
        self.tell(f"{name} is terminating")

    def terminate_with_hook(self, name: InstanceId, early: float = 0.0, other_hook: float = 0.0) -> None:
        """Begin termination with a lifecycle hook that waits for the agent.

        IMDS announces it `early` seconds before the hook waits. A third-party hook keeps the instance for `other_hook`
        seconds after the agent has completed its own.
        """
        machine = self.machines[name]
        machine.awaited, machine.other_hook = True, other_hook
        self.begin_to_terminate(name)
        if early:
            machine.lifecycle = "Terminating"
            self.after(early, lambda: setattr(machine, "lifecycle", "Terminating:Wait"))

    def time_out(self, name: InstanceId, seconds: float, end: Callable[[InstanceId], None] | None = None) -> None:
        """Terminate the instance once its hook has had no heartbeat for `seconds`."""
        machine = self.machines[name]
        machine.beaten_at = self.now

        def look() -> None:
            if machine.lifecycle != "Terminating:Wait" or not machine.exists:
                return
            left = seconds - (self.now - machine.beaten_at).total_seconds()
            self.after(left, look) if left > 0 else (end or self.terminate)(name)

        self.after(seconds, look)

    def interrupt(self, name: InstanceId, seconds: float) -> None:
        """Give a spot notice, and terminate the instance after `seconds`. Auto Scaling does not know of it."""
        machine, at = self.machines[name], self.now + timedelta(seconds=seconds)
        machine.notice, machine.told_at = SpotNotice(SpotAction.TERMINATE, at), machine.told_at or self.now
        self.tell(f"{name} will be reclaimed in {seconds:.0f} s")
        self.after(seconds, lambda: self.terminate(name) if self.machines[name].exists else None)

    def protect(self, name: InstanceId, protected: bool) -> None:
        """Set scale-in protection. Auto Scaling allows that only in `InService`."""
        if self.machines[name].lifecycle != "InService":
            raise Refused(f"The instance {name} is not in InService")
        self.machines[name].protected = protected
        self.tell(f"{name} is {'protected' if protected else 'not protected any more'}")

    def answers_health_checks(self, name: InstanceId) -> bool:
        """Return the load balancer's view of `/readyz`: agent and etcd run, and no termination is long announced."""
        machine, agent = self.machines[name], self.agents.get(name)
        going = machine.told_at is not None and self.now - machine.told_at >= HEALTH_CHECKS
        return machine.speaks and not machine.side and agent is not None and not going

    def set_unhealthy(self, name: InstanceId) -> None:
        """Let the group terminate the instance, with a hook, and launch another. AWS ignores one not in service."""
        machine = self.machines[name]
        if machine.terminating or machine.lifecycle not in ("InService", None):
            return
        self.promises.at_replacement(machine)
        machine.unhealthy = True
        if self.health.launches_first or not self.health.hooks:
            self.health.watch()
        else:
            self.terminate_with_hook(name)
            self.launch()

    def abandon_launch(self, name: InstanceId) -> None:
        machine = self.machines[name]
        if machine.lifecycle == "Pending:Wait":
            self.promises.at_replacement(machine)
            self.health.abandon(machine)

    def hang(self, name: InstanceId) -> None:
        """Let the instance hang until `wake`: its agent and etcd do nothing, while EC2 says `running`."""
        machine = self.machines[name]
        machine.hung_since = machine.hung_since or self.now
        self._end_agent(name)
        self.freeze_etcd(name)
        self.health.watch()
        self.tell(f"{name} hangs")

    def wake(self, name: InstanceId) -> None:
        machine = self.machines[name]
        if machine.hung_since is not None and machine.up:
            machine.hung_since = None
            self.thaw_etcd(name)
            self._new_agent(name)
            self.tell(f"{name} no longer hangs")

    def replace_root(self, name: InstanceId, target: Callable[[], str | None] | None = None) -> None:
        """Begin a root volume replacement. The terminating hook waits, and IMDS answers with `target`."""
        machine = self.machines[name]
        machine.target, machine.lifecycle = target, "ReplacingRootVolume"
        self.tell(f"the root volume of {name} is to be replaced")
        self.go_on_replacing(name)

    def go_on_replacing(self, name: InstanceId) -> None:
        """Schedule Auto Scaling's next step of a root volume replacement. The last one is the launching hook."""
        machine = self.machines[name]
        before = machine.lifecycle
        within = {"ReplacingRootVolume": 2, "ReplacingRootVolume:Proceed": 5, "RootVolumeReplaced": 5}.get(before or "")

        def step() -> None:
            if not machine.exists or machine.lifecycle != before:
                return  # the group has changed the state since
            if before == "ReplacingRootVolume:Proceed":
                self.reboot(name, wipe=machine.on_root, after=self.random.uniform(1, 10))
                machine.lifecycle = "RootVolumeReplaced"
                self.go_on_replacing(name)
            elif before == "ReplacingRootVolume":
                machine.lifecycle = "ReplacingRootVolume:Wait"
            else:
                machine.lifecycle = "Pending:Wait"
                self.health.await_launch(machine)  # or an instance that hangs now would stay for ever

        if within is not None:
            self.after(self.random.uniform(0, within), step)

    def complete_hook(self, name: InstanceId) -> None:
        machine = self.machines[name]
        if machine.lifecycle == "ReplacingRootVolume:Wait":
            self.promises.at_replacing_the_root(machine)
            machine.lifecycle = "ReplacingRootVolume:Proceed"
            self.go_on_replacing(name)
        if machine.lifecycle == "Warmed:Terminating:Wait":
            machine.lifecycle = "Warmed:Terminating:Proceed"
        if machine.lifecycle != "Terminating:Wait":
            return
        self.promises.at_completing_termination(machine)
        self.let_go(machine)

    def let_go(self, machine: Machine) -> None:
        """End an instance whose terminating hook an agent has completed."""
        if machine.may_go:
            return
        machine.may_go = True
        if not machine.other_hook:
            machine.lifecycle = "Terminating:Proceed"
        self.tell(f"{machine.id} has completed its hook")
        seconds = machine.other_hook + self.random.uniform(0, 5)
        self.after(seconds, lambda: self.terminate(machine.id) if machine.exists else None)

    def shut_down(self, name: InstanceId) -> None:
        """Put the instance into `shutting-down`. Its agent and etcd still run."""
        self.machines[name].state = InstanceState.SHUTTING_DOWN
        self.tell(f"{name} is shutting down")

    def stop(self, name: InstanceId) -> None:
        machine = self.machines[name]
        machine.state = InstanceState.STOPPED
        machine.target = lambda: None  # after the next start, IMDS answers 404 for the lifecycle state
        self._cut_off(machine)
        self._end_agent(name)
        self.tell(f"{name} is stopped")

    def _end_agent(self, name: InstanceId) -> None:
        agent = self.agents.pop(name, None)
        if agent is not None:
            agent.alive = False

    def reboot(self, name: InstanceId, *, ip: str | None = None, wipe: bool = False, after: float = 0.0) -> None:
        """Reboot an instance, or start a stopped one. `wipe` loses the identity file and the data."""
        machine = self.machines[name]
        machine.state, machine.boot, machine.hung_since = InstanceState.RUNNING, machine.boot + 1, None
        self._cut_off(machine)
        machine.ip = ip or machine.ip
        if wipe:
            machine.lose_disk()
        self._new_agent(name, after)
        self.tell(f"{name} is rebooted at {machine.ip}{' with an empty disk' if wipe else ''}")

    def delete_data(self, name: InstanceId, *, keep_directory: bool = True) -> None:
        """Delete etcd's data, which ends etcd. The agent keeps running, and keeps its files."""
        machine = self.machines[name]
        machine.end_etcd(2 if machine.running else machine.exit_code)
        machine.data, machine.prepared = None, machine.prepared and keep_directory
        self.tell(f"etcd's data{'' if keep_directory else ' directory'} on {name} is deleted")

    def delete_agents_files(self, name: InstanceId) -> None:
        """Delete all of the data root but etcd's data. etcd keeps running."""
        machine = self.machines[name]
        machine.lose_agents_files()
        self.tell(f"the agent's files on {name} are deleted")

    def kill_agent(self, name: InstanceId, after: float = 1.0) -> None:
        self._new_agent(name, after)
        self.tell(f"the agent of {name} is killed")

    def stop_agent(self, name: InstanceId) -> None:
        """Stop the agent like `systemctl stop`: etcd keeps running. `kill_agent` starts it again."""
        self._end_agent(name)
        self.tell(f"the agent of {name} is stopped")

    def kill_etcd(self, name: InstanceId) -> None:
        self._cut_off(self.machines[name], -9)
        self.tell(f"etcd on {name} is killed")

    def _cut_off(self, machine: Machine, exit_code: int | None = None) -> None:
        """End etcd abruptly. Its log is on disk, but its last commit index may not be."""
        data = machine.data
        if machine.running and data is not None and self.random.random() < UNWRITTEN:
            data.forget_a_commit(the_database_too=self.random.random() < 0.5)
        machine.end_etcd(exit_code)

    def damage(self, name: InstanceId, *, visibly: bool = True) -> None:
        """Kill etcd and make its data unusable. Unless `visibly`, only a walk of all pages finds the damage."""
        machine = self.machines[name]
        assert machine.data is not None
        machine.end_etcd(2)
        machine.data.damaged, machine.data.unfit = "a checksum differs" if visibly else "", True
        machine.data.bad_page = not visibly
        self.tell(f"the data of {name} is damaged{'' if visibly else ', invisibly'}")

    def fail_disk(self, name: InstanceId) -> None:
        """Make the disk refuse writes, which ends etcd. It moves with a volume, and lasts until `repair_disks`."""
        machine = self.machines[name]
        machine.start_failure = StartFailure(StartFailureKind.DISK, "the filesystem is read-only")
        self._cut_off(machine, 2)
        self.tell(f"the disk of {name} refuses writes")

    def repair_disks(self) -> None:
        for machine in self.machines.values():
            if machine.disk_fails:
                machine.start_failure = None
                self.tell(f"the disk of {machine.id} takes writes again")

    def keep_crashing(
        self, name: InstanceId, words: str = "panic: unknown entry", *, after: float = 2.0, serves: bool = False
    ) -> None:
        """Let etcd crash on what it receives, `after` each start: this member, and each that joins there until `cure`.

        It stores the entries first, so the leader takes it to be in sync. Only with `serves` does it answer meanwhile.
        """
        machine = self.machines[name]
        machine.crashing = Crashing(words, after, serves, set() if machine.data is None else {machine.data.member})
        self.tell(f"etcd on {name} crashes {after:g} s after each start")
        self._crash(machine, machine.starts)

    def cure(self, name: InstanceId) -> None:
        self.machines[name].crashing = None

    def plan_crash(self, machine: Machine) -> None:
        if machine.crashing is not None:
            self.after(machine.crashing.after, partial(self._crash, machine, machine.starts))

    def _crash(self, machine: Machine, start: int) -> None:
        if machine.crashing is not None and machine.crashes and machine.running and machine.starts == start:
            self._cut_off(machine, 2)
            machine.last_words = machine.crashing.words

    def purge_log(self, name: InstanceId, keep: int = 0) -> None:
        """Purge the member's raft log, except its last applied entry and `keep` entries before it."""
        data = self.machines[name].data
        if data is not None and data.earlier is not None:
            data.purged_before = max(data.purged_before, data.earlier.index - keep)
            self.tell(f"the log of {name} is purged before entry {data.purged_before}")

    def freeze_etcd(self, name: InstanceId) -> None:
        """Suspend etcd like SIGSTOP."""
        machine = self.machines[name]
        if machine.running:
            machine.frozen = True
            self.raft.lose_touch(machine)
            self.tell(f"etcd on {name} is suspended")

    def hang_disk(self, name: InstanceId, *, raft_log: bool = True, database: bool = False) -> None:
        """Let no sync of etcd return. One of the database blocks Status, and stops nothing of raft."""
        machine = self.machines[name]
        machine.hangs = raft_log
        if database and machine.running and machine.data.applied is not None:
            machine.blocked_at = machine.data.applied.index
        self.tell(f"the disk of {name} hangs")

    def slow_disk(self, name: InstanceId, sync_seconds: float = 0.3) -> None:
        self.machines[name].sync_seconds = sync_seconds
        self.tell(f"a sync on {name} takes {sync_seconds} s")

    def mend_disk(self, name: InstanceId) -> None:
        machine = self.machines[name]
        if machine.hangs or machine.blocked_at or machine.sync_seconds != Machine.sync_seconds:
            self.tell(f"the disk of {name} works again")
        if machine.killed:
            machine.end_etcd(-signal.SIGKILL)
        machine.hangs, machine.stuck, machine.blocked_at = False, False, None
        machine.sync_seconds = Machine.sync_seconds

    def thaw_etcd(self, name: InstanceId) -> None:
        if self.machines[name].frozen:
            self.machines[name].frozen = False
            self.tell(f"etcd on {name} resumes")

    def detach(self, name: InstanceId) -> None:
        """Detach the instance from its group. It keeps running, and is still found by its tags."""
        self.machines[name].group = self.machines[name].lifecycle = None
        self.tell(f"{name} is detached from its group")

    def isolate(self, *names: InstanceId) -> None:
        """Partition the network: these instances reach only each other and AWS."""
        self.partitions += 1
        for name in names:
            self._change_sides(self.machines[name], self.partitions)
        self.tell(f"{' and '.join(names)} {'are' if len(names) > 1 else 'is'} isolated")

    def heal(self, name: InstanceId) -> None:
        self._change_sides(self.machines[name], 0)
        self.tell(f"{name} is reconnected")

    def _change_sides(self, machine: Machine, side: int) -> None:
        machine.side, machine.steady_since = side, None

    def set_clock(self, name: InstanceId, seconds: float) -> None:
        """Step the instance's wall clock to `seconds` ahead of the true time."""
        self.machines[name].skew = timedelta(seconds=seconds)
        self.furthest_ahead = max(self.furthest_ahead, self.machines[name].skew)
        self.tell(f"the clock of {name} is {seconds:+.0f} s off")

    def hide(self, name: InstanceId) -> None:
        """Isolate the instance, and remove it from all of EC2's answers."""
        for agent in self.agents.values():
            agent.cloud.hidden.add(name)
        self.isolate(name)

    def move_volume(self, old: InstanceId, new: InstanceId) -> None:
        """Terminate `old` and attach its disk to `new`."""
        self.terminate(old)
        self.machines[new].take_disk_of(self.machines[old])
        self.tell(f"the volume of {old} is attached to {new}")

    def hand_over(self, machine: Machine) -> None:
        raise Broken(f"{machine.id} hands over a volume that is not kept")

    def at(self, url: str) -> Machine | None:
        host = url.split("/")[2].split(":", maxsplit=1)[0]
        return next((each for each in self.machines.values() if each.ip == host and each.up), None)

    def proclaim(self, initial_members: dict[InstanceId, PeerUrl]) -> GenerationRecord:
        """Write the next generation's record directly. Older lineages must not accept a write afterwards."""
        last = max((int(key[12:18]) for key in self.objects if key.startswith("generations/0")), default=0)
        generation = GenerationNumber(last + 1)
        record = GenerationRecord(
            generation,
            "prod",
            f"prod-{generation:06d}-cafe",
            InstanceId("i-operator"),
            self.now,
            "0",
            Nonce("cafe"),
            initial_members,
            Cause("operator", {}),
        )
        self.records[generation] = record
        self._supersede()
        self.objects[f"generations/{generation:06d}.json"] = (record.to_json(), self.now)
        return record

    def exclude(self, name: InstanceId) -> None:
        """Exclude the instance from the newest generation, as an operator would."""
        generation = max(self.records)
        word = Exclusion(name, "it burnt down", "a test", self.now, self._known_log_end(generation))
        self.objects[f"generations/{generation:06d}/excluded/{word.key}"] = (word.to_json(), self.now)
        self.promises.excluded_ids.add((generation, name))
        self.tell(f"{name} is excluded")

    def _known_log_end(self, generation: GenerationNumber) -> LogEnd:
        """Return the end of the longest log that reports and snapshots show to an operator."""
        reports = (
            Report.from_json(text)
            for key, (text, _) in self.objects.items()
            if key.startswith(f"assembly/{generation:06d}/")
        )
        snapshots = (
            Manifest.from_json(text)
            for key, (text, _) in self.objects.items()
            if key.startswith(f"snapshots/{generation:06d}/") and key.endswith(MANIFEST)
        )
        ends = [each.position.end for each in reports if each.position is not None]
        ends += [LogEnd(each.raft_term, each.raft_index) for each in snapshots]
        return max(ends, default=LogEnd(0, 0))

    def hold(self, hold: Hold | None = None) -> None:
        if hold is None:
            self.command_promises.at_unconditional_write()
        self.store_hold((hold or Hold("an operator", "a test", self.now)).to_json())

    def release(self) -> None:
        self.command_promises.at_unconditional_write()
        self.store_hold(released("an operator", "", self.now))

    def store_hold(self, text: str) -> None:
        is_held = Hold.from_json(text) is not None
        if self.held_since is not None and not is_held:
            self.boots.promises.released_at = self.now
        self.held_since = (self.held_since or self.now) if is_held else None
        self.objects["hold.json"] = (text, self.now)
        self.tell(f"the cluster is {'held' if is_held else 'released'}")

    def store(self, key: str, text: str) -> None:
        self.objects[key] = (text, self.now)

    def empty_bucket(self, prefix: str = "") -> None:
        """Delete every object below the prefix, as an operator would by mistake."""
        for key in [each for each in self.objects if each.startswith(prefix)]:
            del self.objects[key]
            self.promises.written_once.pop(key, None)
        self.boots.promises.at_emptying(prefix)
        self.tell(f"the bucket is emptied{f' below {prefix}' if prefix else ''}")

    def skip(self, seconds: float) -> None:
        """Advance the time without running any round."""
        self.now += timedelta(seconds=seconds)
        self.tell(f"{seconds:.0f} s go by")

    # ---- generations

    def generation_begins(self, record: GenerationRecord) -> None:
        """Check and register a record that an agent has just written."""
        if (record.filed_as or REWRITTEN in record.cause.evidence) and record.generation == max(self.records):
            self.records[record.generation] = replace(record, token=self.newest().token)  # the lineage is the same
            self.tell(f"the record of generation {record.generation} is written anew")
            return
        if record.generation in self.records:
            raise Broken(f"generation {record.generation} is written a second time")
        (self.command_promises if record.nonce in self.command_promises.orders else self.promises).at_creation(record)
        self.records[record.generation] = record
        self._supersede()
        self.tell(f"generation {record.generation} begins, from {record.seed.source if record.seed else 'nothing'}")

    def _supersede(self) -> None:
        newest = max(self.records)
        for lineage in self.lineages.values():
            if lineage.superseded_at is None and lineage.token != self.records[newest].token:
                lineage.superseded_at = lineage.writes

    def lineage_of(self, record: GenerationRecord) -> Lineage | None:
        return next((each for each in self.lineages.values() if each.token == record.token), None)

    def record_of(self, lineage: Lineage) -> GenerationRecord | None:
        return next((each for each in self.records.values() if each.token == lineage.token), None)

    # ---- snapshots

    def snapshot_names(self) -> list[SnapshotName]:
        """Return the names of all snapshots in the bucket, complete or not, oldest first."""
        keys = [key for key in self.objects if key.startswith("snapshots/")]
        stems = {key.removesuffix(end) for key in keys for end in (DATA, MANIFEST, BAD) if key.endswith(end)}
        return sorted(name for name in map(name_of, stems) if name is not None)

    def sound_snapshots(self) -> Iterator[tuple[SnapshotName, Entry]]:
        """Yield each snapshot that can really be restored and is not marked as bad, with its log."""
        return (each for each in self.intact_snapshots() if each[0].bad_key not in self.objects)

    def intact_snapshots(self) -> Iterator[tuple[SnapshotName, Entry]]:
        for name in self.snapshot_names():
            data, manifest = self.objects.get(name.data_key), self.objects.get(name.manifest_key)
            content = None if data is None else self.contents.get(data[0])
            whole = manifest is not None and data is not None and data[0] in manifest[0]
            if content is not None and whole:
                yield name, content

    def newest_manifest(self) -> Manifest:
        name, _ = max(self.sound_snapshots(), key=lambda each: each[0])
        return Manifest.from_json(self.objects[name.manifest_key][0])

    # ---- etcd

    def serving(self, lineage: Lineage) -> dict[MemberId, Machine]:
        """Return the members whose etcd runs, in the partition with a leader, or else in the first one."""
        sides = list(self.raft.groups(lineage))
        there = next(filter(self.raft.leader_in, sides), sides[0] if sides else [])
        running = [(each.data.member, each) for each in there if each.data]
        return {member: machine for member, machine in running if member in lineage.members}

    def leader(self, lineage: Lineage) -> MemberId | None:
        leader = self.raft.leader(lineage)
        return None if leader is None or leader.data is None else leader.data.member

    def start_etcd(self, machine: Machine, launch: Launch) -> None:
        if machine.running:
            raise Broken(f"{machine.id} starts etcd a second time")
        machine.starts, machine.last_words = machine.starts + 1, ""
        misses = self.raft.learners_miss_publication and machine.data is None and launch.state != "new"
        machine.republishes_at = self.now + timedelta(seconds=7) if misses else None
        if machine.data is None:
            if not machine.prepared:
                raise Broken(f"{machine.id} started etcd without a prepared directory")
            machine.write_to_disk()
            born = self._form(launch) if launch.state == "new" else self._join(machine, launch)
            if born is None:
                machine.exit_code = 1
                return
            machine.data = self._born(born)
            if machine.crashing is not None and launch.state != "new":
                machine.crashing.members.add(born.member)
        if machine.data.damaged or machine.data.unfit or machine.start_failure is not None:
            rolled_back = machine.data.unfit and not (machine.data.damaged or machine.data.bad_page)
            machine.exit_code = 2
            if machine.start_failure is not None:  # as on a full disk, where etcd blames its files
                machine.last_words = "failed to read WAL, cannot be repaired"
            elif rolled_back:
                machine.last_words = "tocommit(9) is out of range [lastIndex(5)]"
            return
        if not self._fits(machine, machine.data) or self._has_just_lost_certificates(machine):
            machine.exit_code = 1
            return
        self.promises.at_start(machine)
        machine.runs = machine.etcd
        self.tls.at_start(machine)
        machine.data.leads = False
        machine.data.noted = machine.data.applied = machine.data.committed
        machine.running, machine.answers = True, False
        machine.launched_as = launch.name
        machine.listens_at = tuple(url for url in (launch.peer_url, launch.known_at) if url)
        self.plan_crash(machine)

    def _has_just_lost_certificates(self, machine: Machine) -> bool:
        """Return whether they were deleted during the round that starts etcd. Its agent cannot know that."""
        agent = self.agents.get(machine.id)
        return machine.issued is None and agent is not None and agent.had_certificates

    def _fits(self, machine: Machine, data: DataDir) -> bool:
        """Return whether the installed etcd starts on the data: no downgrade, and at most one minor version up."""
        installed = minor_of(machine.etcd)
        assert installed is not None
        known = max(data.version, data.lineage.version if data.appended is None else (0, 0))
        if installed < known:
            self.tell(f"{machine.id} starts an etcd that is too old")
            return False
        if data.appended is None and data.lineage.downgrade_to is not None:
            self.tell(f"{machine.id} cannot join during a downgrade")
            return False
        if known != (0, 0) and installed > (known[0], known[1] + 1):
            raise Broken(f"{machine.id} skips a minor version of etcd")
        return True

    def _determine_versions(self) -> None:
        """Set the cluster version as etcd's leader does: the lowest of the members, once all of them run."""
        for lineage in self.lineages.values():
            if self._has_one_version(lineage):
                continue
            serving = self.serving(lineage)
            if set(serving) != set(lineage.members) or self.leader(lineage) is None:
                continue
            minors = [minor_of(each.runs) for each in serving.values()]
            lowest = min(each for each in minors if each is not None)
            lineage.version = lineage.downgrade_to or max(lineage.version, lowest)
            if set(minors) == {lineage.downgrade_to}:
                lineage.downgrade_to = None
            for each in serving.values():
                if each.data is not None:
                    each.data.version = lineage.version

    def _has_one_version(self, lineage: Lineage) -> bool:
        """Return whether the cluster, and each of its running members, has the version that they would agree on."""
        running = (each for each in self.machines.values() if each.running and each.data.lineage is lineage)
        return lineage.downgrade_to is None and all(
            line_of(each.runs) == each.data.version == lineage.version for each in running
        )

    def _born(self, data: DataDir) -> DataDir:
        if data.member in self.born:
            raise Broken(f"member {data.member} starts a second time on an empty disk")
        self.born.add(data.member)
        return data

    def _form(self, launch: Launch) -> DataDir:
        return self._initial_member(launch.token, launch.initial_cluster, launch.peer_url, None, None)

    def restored(self, task: RestoreSource) -> DataDir:
        """Return an initial member's data directory, restored from the source snapshot."""
        seed = task.seed
        how = f"{seed.sha256} bumped by {seed.bump_revision}, at index {task.raft_index}"
        return self._born(
            self._initial_member(task.token, task.initial_cluster, task.peer_url, how, seed, task.raft_index)
        )

    def _initial_member(
        self,
        token: str,
        initial_members: tuple[tuple[str, PeerUrl], ...],
        url: PeerUrl,
        seed: str | None,
        source: SourceSnapshot | None,
        index: int = 0,
    ) -> DataDir:
        key = f"{token} {sorted(initial_members)}"
        sha256, bump = (None, 0) if source is None else (source.sha256, source.bump_revision)
        if key not in self.lineages:
            ids = {name: MemberId(number(each, token)) for name, each in initial_members}
            named = sha256 is None  # a restored member has no name until it starts
            members = {ids[name]: Member(ids[name], name if named else "", (each,)) for name, each in initial_members}
            content = None if sha256 is None else self.contents[sha256]
            # One entry stands for all those that add the members of an empty cluster.
            if content is None:
                first = Entry(1, 1, members, 1, None)
            else:
                first = Entry(1, index or len(members), members, content.revision + bump, content)
            alarms = set() if sha256 is None else set(self.alarmed[sha256])
            self.lineages[key] = Lineage(
                cluster_id_of((each for _, each in initial_members), token), token, first, seed, alarms=alarms
            )
            self._supersede()
        lineage = self.lineages[key]
        self.promises.at_forming(lineage, seed)
        member = MemberId(number(url, token))
        if member in lineage.gone:
            raise Broken(f"initial member {member} starts after its removal")
        lineage.started.add(member)
        return DataDir(lineage, member, lineage.first, lineage.first, lineage.first)

    def _join(self, machine: Machine, launch: Launch) -> DataDir | None:
        if machine.peer_port_closed:
            machine.last_words = "discovery failed: cannot fetch cluster info from peer urls"
            return None
        urls = sorted(url for _, url in launch.initial_cluster)
        for lineage in self.lineages.values():
            known = sorted(url for each in lineage.members.values() for url in each.peer_urls)
            entry = next((m for m in lineage.members.values() if launch.peer_url in m.peer_urls), None)
            leader = self.raft.leader(lineage)
            if entry is not None and known == urls and leader is not None and leader.reaches(machine):
                return DataDir(lineage, entry.id)
        return None

    def is_fresh(self, machine: Machine) -> bool:
        """Return whether its etcd has run in its current partition for less than 20 s."""
        since = machine.steady_since
        return since is None or self.now - since < timedelta(seconds=20)

    def compacted(self, lineage: Lineage, revision: int) -> None:
        """Record a compaction, which leaves most of each database unused."""
        self.tell(f"the history before revision {revision} is dropped")
        lineage.compact_revision = max(lineage.compact_revision, revision)
        for machine in self.serving(lineage).values():
            machine.unused_bytes = max(machine.unused_bytes, FREED_BYTES)

    def change_a_value(self, name: InstanceId) -> int:
        """Change the newest value in this member's database, and return its revision. No revision changes."""
        data = self.machines[name].data
        data.wrong_values |= {data.applied.revision}
        self.tell(f"{name} has a wrong value at revision {data.applied.revision}")
        return data.applied.revision

    def swap_the_value(self, revision: int, times: int = 1) -> None:
        """Let clients compare and swap the value of this revision. The members with a wrong one skip those writes."""
        # Nothing runs in between: an agent would see a revision that a wrong member never has, and then a lower one.
        if (leader := self.raft.leader(self.current())) is None:
            return
        self.raft.append_alone(leader, times)
        self.raft.probe(leader)
        for machine in self.machines.values():
            if machine.data is not None and revision in machine.data.wrong_values:
                machine.data.revision_offset -= times
        self.tell(f"the value of revision {revision} is swapped")

    def set_window(self, window: TrueWindow) -> None:
        """Give every present and future agent this maintenance window, and a short `maintenance.after`."""
        self.window = window
        for agent in self.agents.values():
            agent.load_window()
        self.tell(f"the maintenance window is {window.setting}")

    def fragment(self, unused_bytes: int) -> None:
        """Set the unused space of every member's database."""
        for machine in self.machines.values():
            machine.unused_bytes = unused_bytes
        self.tell(f"databases have {unused_bytes / 1e6:.0f} MB unused")

    def raise_alarm(self, alarm: Alarm) -> None:
        """Raise an alarm. etcd refuses writes from now on."""
        self.current().alarms.add(alarm)

    # ---- the check after every event

    def check(self) -> None:
        for machine in self.machines.values():
            machine.steady_since = (machine.steady_since or self.now) if machine.speaks or machine.stuck else None
        self.tls.pass_time()
        self.raft.pass_time()
        self._determine_versions()
        self.promises.nothing_is_rewritten()
        if self.certified:
            self.promises.they_believe_each_other()

    # ---- queries for tests

    def newest(self) -> GenerationRecord:
        return self.records[max(self.records)]

    def kept(self) -> set[Entry]:
        """Return the acknowledged writes that the current cluster has."""
        return acknowledged(self.current().committed)

    def acknowledged(self) -> set[Entry]:
        """Return all writes that were ever acknowledged, except those that an operator's recovery gave up."""
        ever = {each for lineage in self.lineages.values() for each in acknowledged(lineage.committed)}
        return ever - self.command_promises.given_up()

    def writes(self) -> int:
        return sum(each.writes for each in self.lineages.values())

    def current(self) -> Lineage:
        alive = [each for each in self.lineages.values() if each.writes and each.superseded_at is None]
        assert len(alive) == 1, f"{len(alive)} lineages have accepted writes"
        return alive[0]

    def voters(self) -> list[str]:
        return sorted(each.name for each in self.current().voters)

    def learners(self) -> list[str]:
        return sorted(each.name for each in self.current().members.values() if each.is_learner)

    def live(self) -> list[InstanceId]:
        return sorted(name for name, each in self.machines.items() if each.state is InstanceState.RUNNING)

    def formed(self, generation: int = FIRST_GENERATION) -> bool:
        return f"generations/{generation:06d}/formed.json" in self.objects

    def whole(self) -> bool:
        """Return whether the cluster has its target of voters, every member serves, and their agents are settled.

        Surplus instances may be waiting to join: etcd allows one learner at a time, and that may be a standby learner.
        """
        alive = [each for each in self.lineages.values() if each.writes and each.superseded_at is None]
        if len(alive) != 1:
            return False
        serving = self.serving(alive[0])
        names = {each.name for each in alive[0].members.values()}
        most_members = MOST_VOTERS + 1  # with the standby learner: a ninth instance waits for good
        return (
            len(alive[0].voters) >= voter_target(self.desired)  # a voter that scale-in left over is kept
            and set(serving) == set(alive[0].members)
            and names == {each.id for each in serving.values()} <= {*self.live()}
            and len(names) >= min(self.desired, len(self.live()), most_members)
            and all(each.settled for each in self.agents.values() if each.name in names)
        )

    def leader_agent(self) -> Agent:
        leader = self.leader(self.current())
        assert leader is not None
        return self.agents[self.serving(self.current())[leader].id]

    # ---- running

    @property
    def elapsed(self) -> float:
        """Seconds of virtual time."""
        return (self.now - START).total_seconds()

    def tell(self, line: str) -> None:
        self.story.append(f"{self.elapsed:8.2f} {line}")

    def run(self, seconds: float, until: Callable[[], bool] = lambda: False) -> None:
        """Run rounds, task steps and scheduled events in the order of their times. Ties are broken at random."""
        end = self.now + timedelta(seconds=seconds)
        while not until():
            due = list(self._due())
            at, happen = min(due, key=lambda each: (each[0], self.random.random())) if due else (end, None)
            if happen is None or at > end:
                self.now = max(self.now, end)
                return
            self.now = max(self.now, at) + timedelta(milliseconds=self.random.randrange(1, self.longest_turn_ms))
            happen()

    def _due(self) -> Iterator[tuple[datetime, Callable[[], None]]]:
        """Yield what is due, and when. An agent in the middle of a round continues only when the nested run ends."""
        for agent in self.agents.values():
            if agent in self.in_turn:
                continue
            yield agent.wakes_at, agent.turn
            if isinstance(agent.task_runner.work, TaskRunning):
                yield agent.task_runner.due, agent.step
            if agent.ships_at is not None:
                yield agent.ships_at, agent.ship
        if self.health.due is not None:
            yield self.health.due, self.health.step
        if self.agenda:
            yield self.agenda[0][0], self._next_of_the_agenda

    def _next_of_the_agenda(self) -> None:
        _, _, happen = heappop(self.agenda)
        happen()
        self.check()

    def after(self, seconds: float, happen: Callable[[], None]) -> None:
        """Schedule an event. It may happen in the middle of a round."""
        self.planned += 1
        heappush(self.agenda, (self.now + timedelta(seconds=seconds), self.planned, happen))

    def keep_busy(self) -> None:
        """Let raft run three times a second, and not only after rounds. Clients then write in most seconds."""
        self.after(0.3, self.keep_busy)

    @property
    def can_go_on(self) -> bool:
        """Whether another round may nest inside those in progress."""
        return len(self.in_turn) < DEEPEST

    def go_on_without(self, agent: Agent, seconds: float) -> None:
        """Run everything else while this agent is in the middle of its round."""
        if self.can_go_on:
            self.run(seconds, until=lambda: not agent.alive)

    def run_until(self, holds: Callable[[], bool], within: float) -> float:
        """Run until `holds` is true, and return the seconds taken. Raise Broken after `within` seconds."""
        began = self.now
        self.run(within, until=holds)
        if not holds():
            raise Broken(f"it took longer than {within} s")
        return (self.now - began).total_seconds()

    def meanwhile(self) -> None:
        """Sometimes run another agent's whole round, or its shipper's step, between two requests of the current one."""
        if not self.in_turn or not self.can_go_on or self.random.random() >= self.interleave:
            return
        others = [each for each in self.agents.values() if each not in self.in_turn]
        due = [each.turn for each in others if each.wakes_at <= self.now]
        due += [each.ship for each in others if each.ships_at is not None and each.ships_at <= self.now]
        if due:
            self.random.choice(due)()
