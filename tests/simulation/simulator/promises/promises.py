"""The guarantees, checked against the true state of every disk and log. Each violation raises `Broken`.

1. Never two clusters. Once a generation's record is written, no older lineage accepts a write. At most one lineage that
   is not superseded ever accepts one. `command_promises` says where an operator may order otherwise. Of several agents
   that write a record, only the one whose record is stored reports success.
2. No more loss than the disks force. Every elected leader has all acknowledged writes (checked in `raft`). A new
   generation begins from the best state that was left (`best_state`). It starts empty only if the previous one
   accepted no write.
3. No guesses. When a record is written, the remaining disks and the initial members that may still start cannot elect a
   leader of the previous generation, under any member list that one of them has applied.
4. One source snapshot. All initial members of a generation restore the same bytes in the same way.
5. No deletions. Records, claims and `formed.json` never change. A snapshot expires only after a newer sound one exists,
   and never while it is the source of the newest generation.
6. A running etcd is left alone. It is stopped, or its data is quarantined, only if a newer generation or a quorum has
   replaced it, or if its instance terminates, no election needs it and the bucket has all its writes. It is stopped for
   a rescue only if its generation is really lost. A new learner may restart once. A member runs on one instance.
7. A hold stops changes. No round that began during a hold takes a forbidden action, unless the agent could not read the
   hold. An agent that has read the hold obeys it until it reads the release.
8. A round has one effect, so an agent never requests two membership changes at once.
9. No action ends a working quorum (`working_quorum`).
10. No wait for a fact that is never read (`unread_facts`).
11. No defragmentation begins outside the maintenance window, unless its member is short of room (`maintenance_window`).
12. A voter that serves, and whose instance stays, is removed only by its own agent, and only if it has wrong data.
13. An agent boots an instance at most once in an outage, and never against an operator or a quorum (`boot_promises`).
"""

from collections.abc import Collection, Sequence
from datetime import datetime, timedelta

from agent.model.aws.dns import RecordSet, RecordType
from agent.model.aws.fleet import SHUTTING_DOWN_OR_TERMINATED
from agent.model.aws.lifecycle import LifecyclePhase, phase_of
from agent.model.bucket.generation import Claim, GenerationRecord
from agent.model.bucket.snapshot import MANIFEST, SnapshotName
from agent.model.decision.actions import CreateGeneration, FileReport, Outcome
from agent.model.decision.names import external_name
from agent.model.etcd.cluster import Member
from agent.model.hold import Hold
from agent.model.host.disk import Data, Stage
from agent.model.ids import GenerationNumber, InstanceId, MemberId
from agent.model.known import NOT_ASKED, Unknown
from agent.model.round import Round
from tests.properties.oracle import is_forbidden_while_held
from tests.simulation.simulator import rollbacks
from tests.simulation.simulator.logs import DataDir, Entry, Lineage, Members, acknowledged
from tests.simulation.simulator.machines import Broken, Machine, number
from tests.simulation.simulator.promises import best_state
lazy from tests.simulation.simulator.agents import Agent
lazy from tests.simulation.simulator.sim import Sim


class Promises:
    def __init__(self, sim: Sim) -> None:
        self.sim = sim
        self.written_once: dict[str, str] = {}
        self.excluded_ids: set[tuple[GenerationNumber, InstanceId]] = set()  # an operator's exclusions count as true
        self.no_other_faults = True  # False in walks: a voter may fail during a root volume replacement
        self.said_vanished: set[str] = set()  # the backups that any status has named
        self.left_differing: set[MemberId] = set()  # the members with wrong data that their agents have removed
        self.hashed: list[tuple[InstanceId, MemberId, int, datetime | None]] = []  # by, of, revision, its agreement

    # ---- (1) and (5): after every round

    def at_write(self, lineage: Lineage) -> None:
        if self.sim.command_promises.may_write(lineage):
            return
        if lineage.superseded_at is not None:
            raise Broken(f"lineage {lineage.cluster_id} writes although a newer generation exists")
        others = [each for each in self.sim.lineages.values() if each.writes and each.superseded_at is None]
        if any(each is not lineage for each in others):
            raise Broken("two lineages accepted writes")

    def nothing_is_rewritten(self) -> None:
        for key, text in self.written_once.items():
            if key not in self.sim.objects or self.sim.objects[key][0] != text:
                raise Broken(f"{key} was changed or deleted")
        kept = {key: text for key, (text, _) in self.sim.objects.items() if key.startswith("generations/")}
        self.written_once.update(kept)

    def only_the_wrong_differ(self, agent: Agent) -> None:
        """Check the findings. Only wrong data on most voters may outvote a right member, and never with a proof."""
        cluster = agent.memory.cluster
        if not cluster.differing:
            return
        right = self._with_right_data()
        wrong_witnesses = {each for finding in cluster.differing.values() for each in finding.witnesses} - right
        is_outvoted = 2 * len(wrong_witnesses) > len(cluster.membership.voters)
        for member, finding in cluster.differing.items():
            if member in right and (finding.is_proven or not is_outvoted):
                raise Broken(f"{agent.name} says that member {member} differs, and it has the cluster's data")

    def _with_right_data(self) -> set[MemberId]:
        disks = (data for each in self.sim.machines.values() for data in (each.data, *each.quarantine) if data)
        return {each.member for each in disks if not each.is_wrong}

    def at_hash(self, agent: Agent, member: MemberId, revision: int) -> None:
        """Check that an agent pauses a member only while one differs, and once for an agreement."""
        scan = (agent.name, member, revision, agent.memory.cluster.agreement.made_at)
        if scan in self.hashed or not agent.memory.cluster.differing:
            raise Broken(f"{agent.name} hashes member {member} without need")
        self.hashed.append(scan)

    def at_effect(self, agent: Agent, service: str) -> None:
        """Check that a round has only one effect.

        A membership change without a reply may still be in flight when a later round requests the next. That is safe:
        etcd's strict reconfiguration check uses the member list at the time of arrival, and so does `at_removal`.
        """
        if agent.effects:
            raise Broken(f"{agent.name} has a second effect in one round")
        agent.effects += 1

    def at_result(self, agent: Agent, played: Round) -> None:
        """Check that an agent is right that it has written a record, and that its report ranks no right log last."""
        action = played.decision.action
        if isinstance(action, FileReport) and (named := self._with_right_data().intersection(action.report.differing)):
            raise Broken(f"{agent.name} has a recovery rank the log of {min(named)} last, which has the cluster's data")
        if not isinstance(action, CreateGeneration) or played.result.outcome is not Outcome.DONE:
            return
        stored = self.sim.records.get(action.record.generation)
        if stored is None or stored.nonce != action.record.nonce:
            raise Broken(f"{agent.name} takes its record of generation {action.record.generation} for written")

    # ---- (7): the operator's hold

    def at_hold(self, agent: Agent, played: Round, began: datetime) -> None:
        """Check the round against the hold. If the agent could not read the hold, its last answer counts."""
        observed, action = played.observation, played.decision.action
        if not is_forbidden_while_held(action, observed.disk):
            return
        if isinstance(observed.hold, Hold) or isinstance(played.memory.bucket.hold, Hold):
            raise Broken(f"{agent.name} was told of the hold, and does {external_name(action)}")
        since = self.sim.held_since
        if since is not None and since < began and not isinstance(observed.hold, Unknown):
            raise Broken(f"{agent.name} does {external_name(action)} while the cluster is held")
        if observed.hold == NOT_ASKED:
            raise Broken(f"{agent.name} does {external_name(action)} without reading the hold")

    # ---- (2) and (3): when a generation is written

    def at_creation(self, record: GenerationRecord) -> None:
        before = max(
            (each for each in self.sim.records.values() if each.generation < record.generation),
            key=lambda each: each.generation,
            default=None,
        )
        if before is None:
            return
        self.is_lost(before, f"generation {record.generation} is written")
        lineage = self.sim.lineage_of(before)
        if record.seed is None:
            if lineage is not None and lineage.writes:
                raise Broken(f"generation {record.generation} starts empty after {lineage.writes} writes")
            if lineage is not None and 2 * len(lineage.started) > len(before.founders):
                raise Broken(
                    f"generation {record.generation} starts empty, and a quorum of {before.generation} has run"
                )
            if before.seed is not None:
                raise Broken(f"generation {record.generation} starts empty, and {before.generation} was restored")
            return
        seed = self.sim.contents.get(record.seed.sha256)
        if seed is None:
            raise Broken(f"generation {record.generation} starts from an unknown snapshot")
        served = max((each.committed.revision for each in self.sim.lineages.values()), default=0)
        if record.seed.bump_revision and seed.revision + record.seed.bump_revision <= served:
            raise Broken(f"generation {record.generation} repeats revisions: {served} was served")
        if seed.undone and lineage is not None:
            rollbacks.at_restoring(self.sim, lineage, seed)
        best_state.at_creation(self.sim, record, before, seed)

    def is_lost(self, record: GenerationRecord, doing: str) -> None:
        electable = self.could_elect(record)
        if electable:
            who = ", ".join(each.id if isinstance(each, Machine) else f"initial member {each}" for each in electable)
            raise Broken(f"{doing}, and {who} could still lead generation {record.generation}")

    def could_elect(self, record: GenerationRecord, *, where_they_are: bool = False) -> list[Machine | MemberId]:
        """Return the members that could be elected if all disks ran; with `where_they_are`, at today's addresses."""
        return self.sim.raft.could_elect(
            self.disks(record),
            self._unstarted(record),
            lambda each: bool(each.data and each.data.damaged),
            where_they_are=where_they_are,
        )

    def waits_rightly(self, awaited: str) -> None:
        """Check that an agent is right to wait for an operator's decision about this instance or member.

        The wait is right for an instance if a member list still has a quorum of disks, even damaged or outdated ones.
        It is right for a member that was never seen to start if no existing instance has its data.
        """
        record = self.sim.newest()
        disks = self.disks(record)
        if InstanceId(awaited) in self.sim.machines:
            electable = self.sim.raft.could_elect(disks, {}, lambda each: False, whatever_is_longer=True)
            if not electable:
                raise Broken(f"agents wait for {awaited}, and each member list has no quorum left")
        elif any(each.data and str(each.data.member) == awaited for each in disks):
            raise Broken(f"agents wait for {awaited}, whose data is here")

    def disks(self, record: GenerationRecord) -> list[Machine]:
        """Return the existing instances with this generation's data, except excluded or fenced and stopped ones."""
        lineage = self.sim.lineage_of(record)
        found = [each for _, each in sorted(self.sim.machines.items()) if each.exists and each.data is not None]
        mine = [each for each in found if each.data is not None and each.data.lineage is lineage]
        mine = [each for each in mine if (record.generation, each.id) not in self.excluded_ids]
        return [each for each in mine if each.running or not _is_fenced(each)]

    def _unstarted(self, record: GenerationRecord) -> dict[MemberId, Members]:
        """Return the initial members that have not started and still may."""
        ids = {name: MemberId(number(url, record.token)) for name, url in record.founders.items()}
        start = {ids[name]: Member(ids[name], name, (url,)) for name, url in record.founders.items()}
        return {ids[name]: start for name in record.founders if self._is_open(self.sim.machines.get(name), record)}

    def _is_open(self, machine: Machine | None, record: GenerationRecord) -> bool:
        if machine is None or not machine.exists or (record.generation, machine.id) in self.excluded_ids:
            return False
        text = self.sim.objects.get(f"generations/{record.generation:06d}/claims/{machine.id}.json")
        if text is None:
            return True
        if machine.identity is None or machine.data is not None or not machine.prepared:
            return False
        usable = machine.identity.stage is Stage.STARTING and machine.identity.instance == machine.id
        return usable and machine.identity.nonce == Claim.from_json(text[0]).nonce

    # ---- (4): one source snapshot

    def at_forming(self, lineage: Lineage, seed: str | None) -> None:
        if lineage.seed != seed:
            raise Broken(f"initial members of lineage {lineage.cluster_id} start from {lineage.seed} and from {seed}")

    # ---- (5): snapshots

    def at_expiry(self, names: Sequence[SnapshotName]) -> None:
        left = [name for name, _ in self.sim.sound_snapshots() if name not in names]
        # No listing shows that a snapshot's data has rotted. Retention must go by it until it is marked as bad.
        seem_sound = [name for name in self.sim.snapshot_names() if name not in names and self._seems_sound(name)]
        seeds = {each.seed.manifest.removesuffix(MANIFEST) for each in self.sim.records.values() if each.seed}
        for name in names:
            if not any(name < each for each in left):
                raise Broken(f"{name} is deleted, and no newer sound snapshot stays")
            if not any(name < each and name.generation == each.generation for each in seem_sound) and self._is_sound(
                name
            ):
                raise Broken(f"{name} is deleted, the newest of its generation")
            if str(name) in seeds and self._is_the_newest_source(name):
                raise Broken(f"{name} is deleted, which is the newest generation's source")

    def _is_sound(self, name: SnapshotName) -> bool:
        return any(each == name for each, _ in self.sim.sound_snapshots())

    def _seems_sound(self, name: SnapshotName) -> bool:
        stored = self.sim.objects
        return name.data_key in stored and name.manifest_key in stored and name.bad_key not in stored

    def _is_the_newest_source(self, name: SnapshotName) -> bool:
        head = max(self.sim.records.values(), key=lambda each: each.generation)
        return head.seed is not None and head.seed.manifest == name.manifest_key

    # ---- (6): a running etcd

    def at_start(self, machine: Machine) -> None:
        """Check that the member runs on one instance only, and has certificates if the cluster requires them."""
        assert machine.data is not None
        if machine.tls.uses("ca") and machine.issued is None:
            raise Broken(f"{machine.id} starts etcd without certificates")
        for other in self.sim.raft.running(machine.data.lineage):
            if other is not machine and other.data is not None and other.data.member == machine.data.member:
                raise Broken(f"member {other.data.member} starts on {machine.id}, and runs on {other.id}")

    def at_stop(self, machine: Machine) -> None:
        """Allow a stop only for fenced data, a terminating single voter, a restart, or a lost generation."""
        if machine.data is None or _is_fenced(machine):
            self.may_be_set_aside(machine, "stops")
            return
        if machine.terminating and {each.id for each in machine.data.lineage.voters} == {machine.data.member}:
            return
        if self.sim.command_promises.may_stop(self.sim.agents[machine.id]):
            return
        if self.sim.command_promises.may_restart(machine):
            return  # `working_quorum` checks the rest
        entry = machine.data.lineage.members.get(machine.data.member)
        if machine.republishes_at is not None and (entry is None or entry.is_learner):
            return  # the first process of a new learner that has missed its publication
        if self.sim.tls.is_reload(machine):
            return  # a restart in place; `they_believe_each_other` and the tests check the rest
        record = self.sim.record_of(machine.data.lineage)
        if record is None:
            raise Broken(f"{machine.id} stops an etcd of no generation")
        self.is_lost(record, f"{machine.id} stops its etcd")

    def at_authority(self, by: Machine) -> None:
        """Check that a certificate authority is created only for a new cluster, or as the first of a change of mode."""
        if (self.sim.records and not by.tls.also) or any(each.issued for each in self.sim.machines.values()):
            raise Broken("a certificate authority is made beside a cluster that has had one")

    def they_believe_each_other(self) -> None:
        """Check that every running etcd has a valid certificate whose authority all the others trust."""
        running = [each for each in self.sim.machines.values() if each.running and each.issued is not None]
        for each in running:
            assert each.issued is not None
            if each.issued.expires_at <= self.sim.now + each.skew:
                raise Broken(f"{each.id} has an expired certificate")
            for other in running:
                if each.issued.authorities.issuer not in other.trusts:
                    raise Broken(f"{other.id} does not trust {each.id}")

    def may_be_set_aside(self, machine: Machine, doing: str) -> None:
        """Check that the data is fenced, and that a newer generation, a quorum or a snapshot has replaced it."""
        if not _is_fenced(machine):
            raise Broken(f"{machine.id} {doing} what is not fenced")
        data = machine.data
        if data is None or data.lineage.superseded_at is not None:
            return
        others = (each.data for each in self.sim.machines.values() if each is not machine and each.exists)
        if any(each is not None and each.member == data.member for each in others):
            return  # a copy of that member's disk
        entry = data.lineage.members.get(data.member)
        if entry is not None and not entry.is_learner and not self._ends_in_the_bucket(machine, data):
            raise Broken(f"{machine.id} {doing} voter {entry} of a lineage that lives")

    def _ends_in_the_bucket(self, machine: Machine, data: DataDir) -> bool:
        """Return whether this is a terminating, fully saved member that is the only voter or has lost its quorum."""
        record = self.sim.record_of(data.lineage)
        if machine.running or record is None or not _goes(machine) or self._unsaved(data):
            return False
        others = [each for each in self.disks(record) if each is not machine]
        damaged = [each for each in (*others, machine) if each.data and each.data.damaged]
        alone = {each.id for each in data.lineage.voters} == {data.member}
        return alone or not self.sim.raft.could_elect([*others, machine], {}, lambda each: each in damaged)

    def _unsaved(self, data: DataDir) -> set[Entry]:
        """Return the acknowledged writes that are in no sound snapshot."""
        saved = {each for _, content in self.sim.sound_snapshots() for each in acknowledged(content)}
        return acknowledged(data.appended) - saved

    def at_change(self, by: Agent, lineage: Lineage, members: Members, *, late: bool) -> None:
        """Check a new member list before it is proposed. Among agents alone, etcd's own checks are enough."""

    def at_removal(self, by: Machine, lineage: Lineage, entry: Member, *, blind: bool, late: bool) -> None:
        """Forbid removing a voter whose data can return, or a healthy learner that the agent can see.

        A removal that arrives late was right when it was requested. A member whose volume has returned since rejoins.
        """
        with_data = [
            each
            for each in self.sim.machines.values()
            if each.data is not None and each.data.member == entry.id and each.state not in SHUTTING_DOWN_OR_TERMINATED
        ]
        if late and any(self.sim.is_fresh(each) for each in with_data):
            return
        if by in with_data and entry.name in (by.id, "") and (by.terminating or self._has_only_imds(by)):
            return  # a terminating member removes itself
        if any(each.data and each.data.unfit and each.id == entry.name and each is by for each in with_data):
            return  # etcd cannot run on its data
        if by in with_data and entry.name == by.id and by.data.is_wrong:
            self.left_differing.add(entry.id)
            return
        serving = [each for each in with_data if each.speaks and each.reaches(by) and not each.locked_out]
        if entry.is_learner:  # a learner that moved without updating its peer URL gets no entries
            serving = [each for each in serving if set(each.listens_at) & set(entry.peer_urls)]
            serving = [each for each in serving if not self.sim.tls.shuts_out(each, by)]  # nobody can promote it
        if serving and not (entry.is_learner and (blind or self.sim.is_fresh(serving[0]))):
            raise Broken(f"{by.id} removes {entry}, which serves on {serving[0].id}")
        if any(each.id == entry.name for each in with_data) and not entry.is_learner:
            raise Broken(f"{by.id} removes voter {entry}, whose data can come back on {with_data[0].id}")

    def _has_only_imds(self, machine: Machine) -> bool:
        """Return whether IMDS says `Terminated` and the agent does not yet know of the root volume replacement."""
        agent = self.sim.agents.get(machine.id)
        if agent is None or machine.target is None or machine.target() != "Terminated":
            return False
        return phase_of(agent.memory.lifecycle.state) is not LifecyclePhase.REPLACING

    def at_replacement(self, machine: Machine) -> None:
        """Check that an instance marked unhealthy runs no working etcd, and that the others serve without it."""
        if machine.running and not machine.stuck and machine.blocked_at is None:
            raise Broken(f"{machine.id} asks to be replaced, and its etcd runs")
        lineage = None if machine.data is None else machine.data.lineage
        if machine.disk_fails and (lineage is None or lineage.superseded_at is not None):
            return
        if lineage is None or self.sim.leader(lineage) is None:
            raise Broken(f"{machine.id} asks to be replaced, and the others may need its disk")

    def at_publishing(self, records: Collection[RecordSet]) -> None:
        """Check that no DNS record is empty, and that each A record has a voter's address."""
        voters = " ".join(url for each in self._voters() for url in each.client_urls)
        for record in records:
            if not record.values:
                raise Broken(f"{record.name} is emptied")
            if record.type is RecordType.A and not any(f"//{each}:" in voters for each in record.values):
                raise Broken(f"{record.name} has no voter's address: {record.values}")

    def at_registering(self, machine: Machine) -> None:
        """Check that only a voter becomes a target."""
        if machine.id not in {each.name for each in self._voters()}:
            raise Broken(f"{machine.id} becomes a target, and is no voter")

    def _voters(self) -> list[Member]:
        """Return the current voters, even if their generation has accepted no write yet."""
        alive = [each for each in self.sim.lineages.values() if each.superseded_at is None]
        return [voter for lineage in alive for voter in lineage.voters]

    def at_deregistering(self, machine: Machine, group: str) -> None:
        """Check that only a non-voter or a terminating voter deregisters, and never the last target."""
        goes = _goes(machine) or self._has_only_imds(machine)
        if machine.id in {each.name for each in self._voters()} and not goes:
            raise Broken(f"{machine.id} deregisters, but stays a voter")

        # The request cannot be made conditional. So an agent whose process was stopped after its decision is not to
        # blame for the targets whose instances have ended meanwhile.
        was_stopped = self.sim.now - self.sim.agents[machine.id].round_began > timedelta(minutes=1)
        if not self.sim.targets[group] - {machine.id} and not was_stopped:
            raise Broken(f"{machine.id} was the last target of {group}")

    def at_completing_launch(self, machine: Machine) -> None:
        """Check a completed launching hook. An instance that enters the warm pool will be stopped."""
        if machine.terminating:
            self.at_completing_termination(machine)

    def at_replacing_the_root(self, machine: Machine) -> None:
        """Check that a voter reboots only as a follower while all other voters serve, and that no data is lost."""
        if machine.on_root:
            self.at_completing_termination(machine)
        data = machine.data
        if data is None or data.member not in {each.id for each in data.lineage.voters} or not self.no_other_faults:
            return
        others = {each.id for each in data.lineage.voters} - {data.member}
        if others - set(self.sim.serving(data.lineage)):
            raise Broken(f"{machine.id} reboots, and another voter is away")
        if others and self.sim.leader(data.lineage) == data.member:
            raise Broken(f"{machine.id} reboots, and leads")

    def at_completing_termination(self, machine: Machine) -> None:
        """Check that the disk is no longer needed: its member is fenced or removed, or the bucket has its writes."""
        data = machine.data
        if data is None or _is_fenced(machine) or data.lineage.superseded_at is not None or machine.cannot_be_rescued:
            return
        if data.member not in data.lineage.members:
            return
        if self._unsaved(data):
            raise Broken(f"{machine.id} completes its hook with unsaved writes")
        record = self.sim.record_of(data.lineage)
        if record is not None and machine.running:
            self.is_lost(record, f"{machine.id} completes its hook while it serves")


def _goes(machine: Machine) -> bool:
    """Return whether its group terminates it or AWS reclaims it."""
    return machine.terminating or (machine.notice is not None and machine.notice.is_termination)


def _is_fenced(machine: Machine) -> bool:
    return machine.identity is not None and machine.identity.stage is Stage.FENCED


def holding(data: DataDir | None, prepared: bool) -> Data:
    return Data.PRESENT if data is not None else Data.EMPTY if prepared else Data.ABSENT
