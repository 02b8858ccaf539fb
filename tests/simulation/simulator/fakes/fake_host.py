"""The fake host (disk and etcd process) and the fake task runner."""

import signal
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta

from agent.archive.expiry import expired_chunks
from agent.decide.recovery.source_choice import same_log
from agent.host.etcd_exit import exit_error
from agent.model.bucket import rollback
from agent.model.bucket.log_archive import ChunkHeader, UnreadEnd
from agent.model.bucket.snapshot import Manifest, Origin, Rescued, RestoreTestRecord, RestoreTestResult, SnapshotName
from agent.model.decision import tasks
from agent.model.decision.actions import Launch
from agent.model.decision.names import external_name
from agent.model.documents import dump
from agent.model.etcd import versions
from agent.model.etcd.members import Damaged, DataInspection, LogPosition, MemberEntry
from agent.model.etcd.v2_data import V2Data
from agent.model.faults import CallError, Refused, Unavailable, Unusable
from agent.model.host.disk import (
    BROKEN_SUFFIX,
    Disk,
    EtcdProcess,
    EtcdRunning,
    EtcdStopped,
    Identity,
    StartFailure,
    StartFailureKind,
)
from agent.model.host.quarantine import QuarantinedCopy
from agent.model.ids import ClientUrl, GenerationNumber, MemberId, Nonce
from agent.model.known import UnknownReason
from agent.tasks.comparison import compare_with, refuse_if_it_differs
from tests.simulation.simulator import rollbacks
from tests.simulation.simulator.fakes.fake_archive import SimChunks, replayer
from tests.simulation.simulator.fakes.fake_bucket import S3Session, SimObjects, bucket_on, listing
from tests.simulation.simulator.fakes.fake_etcd import SteadyEtcd, entry_of
from tests.simulation.simulator.fakes.fake_services import Fake
from tests.simulation.simulator.logs import DataDir, Entry, voters_in
from tests.simulation.simulator.machines import Broken, number
from tests.simulation.simulator.promises import quarantine_promises
from tests.simulation.simulator.promises.maintenance_window import at_defragmentation
from tests.simulation.simulator.promises.promises import holding
lazy from tests.simulation.simulator.agents import Agent


class SimHost(Fake):
    name = "host"

    def disk(self) -> Disk:
        self.read()
        machine = self.machine
        data = holding(machine.data, machine.prepared)
        seeds, restored = frozenset(machine.seeds), frozenset(machine.restored)
        broken_at, noted = tuple(machine.broken_at), len(machine.noted)
        disk = Disk(machine.identity, data, seeds, restored, broken_at, machine.on_root, machine.volume, noted)
        disk = replace(disk, sources_with_leases=seeds) if self.sim.has_keyless_leases else disk
        differing = [each.quarantined_as for each in machine.quarantine if each and each.has_differed]
        return replace(disk, differing_copies=tuple(differing)) if differing else disk

    def etcd_version(self) -> str:
        return self.machine.etcd

    def last_run(self) -> str | None:
        return self.machine.runs or None

    def v2_requests(self) -> int:
        return 0  # the simulated log has none

    def v2_data(self) -> V2Data:
        return V2Data()

    def inspect_pages(self) -> Damaged | None:
        self.read()
        data = self.machine.data
        return Damaged("database: a page is not of the tree") if data is not None and data.bad_page else None

    def data_version(self) -> str | None:
        self.read()
        data = self.machine.data
        if data is None or data.version == (0, 0):
            return None
        return f"{data.version[0]}.{data.version[1]}.0"

    def stamp(self, identity: Identity, prepare: bool) -> None:
        def effect() -> None:
            self.machine.write_to_disk()
            if prepare and self.machine.data is not None:
                raise Refused("there is a member's data, and the directory cannot be reused")
            self.machine.prepared = self.machine.prepared or prepare
            self.machine.identity = identity

        self.write(effect)

    def quarantine(self, why: str, may_expire: bool = False) -> None:
        def effect() -> None:
            self.machine.write_to_disk()
            if self.machine.running:
                raise Broken(f"{self.agent.name} moves data away under a running etcd")
            self.sim.promises.may_be_set_aside(self.machine, "moves away")
            self.machine.quarantine.append(self.machine.data)
            if self.machine.data is not None:
                self.machine.data.quarantined_as = why
            if may_expire:
                self._note(why)
            if why.endswith(BROKEN_SUFFIX):
                self.machine.broken_at.append(self.agent.clients.clock.wall())
            self.machine.identity, self.machine.data, self.machine.prepared = None, None, False

        self.write(effect)

    def _note(self, why: str) -> None:
        identity, data = self.machine.identity, self.machine.data
        if identity is None or identity.volume is None or data is None:
            return
        if isinstance(found := self._inspect(), DataInspection):
            name = f"{self.agent.clients.clock.wall():%Y%m%dT%H%M%S.%fZ}-{why}"
            facts = (identity.volume, identity.generation, found.cluster_id, found.position, found.revision)
            self.machine.noted[QuarantinedCopy(name, *facts)] = data

    def quarantined_copies(self) -> tuple[QuarantinedCopy, ...]:
        self.read()
        return tuple(sorted(self.machine.noted, key=lambda each: each.name))

    def expire_copies(self, names: Sequence[str]) -> None:
        def effect() -> None:
            self.machine.write_to_disk()
            doomed = [each for each in self.machine.noted if each.name in names]
            if len(doomed) < len(names):
                raise Refused("a copy has changed, so nothing was deleted")
            for data in map(self.machine.noted.pop, doomed):
                quarantine_promises.at_deletion(self.sim, self.machine, data)
                self.machine.quarantine.remove(data)

        self.write(effect)

    def inspect_data(self) -> DataInspection | Damaged:
        self.read()
        return self._inspect()

    def _inspect(self) -> DataInspection | Damaged:
        data = self.machine.data
        if data is None and not self.machine.prepared:
            raise Unavailable(UnknownReason.FAILED, "there is no data directory")
        if data is None or data.damaged:
            return Damaged("log: there is none" if data is None else data.damaged)
        known, noted = data.known, data.earlier if self.machine.running else data.committed
        position = LogPosition(*data.position, 0 if known is None else known.index, ends=data.ends())
        revision = max((each.revision for each in (data.applied, data.stored) if each is not None), default=0)
        after_a_restart = () if voters_in(noted) == voters_in(known) else _entries(noted)
        return DataInspection(
            data.lineage.cluster_id, data.member, _entries(known), position, revision, after_a_restart
        )

    def start_failure(self) -> StartFailure | None:
        self.read()
        found = self.machine.start_failure
        return None if found and self.machine.running and found.kind is not StartFailureKind.FLAGS else found

    def restart_failure(self) -> StartFailure | None:
        self.read()
        return self.machine.start_failure

    def can_bump_revisions(self) -> bool:
        self.read()
        return versions.can_bump_revisions(self.machine.etcd)

    def put_in_place(self, nonce: Nonce) -> None:
        def effect() -> None:
            self.machine.write_to_disk()
            task = self.machine.restored.get(nonce)
            if task is None or self.machine.data is not None or not self.machine.prepared:
                raise Refused("nothing was restored for this identity, or there is data already")
            self.machine.data = self.sim.restored(task)
            self.machine.seeds, self.machine.restored = set(), {}

        self.write(effect)

    def process(self) -> EtcdProcess:
        self.read()
        machine = self.machine
        if machine.running:
            return EtcdRunning(machine.starts, machine.listens_at)
        return EtcdStopped(machine.exit_code, machine.last_words)

    def start(self, launch: Launch) -> None:
        self.write(lambda: self.sim.start_etcd(self.machine, launch))

    def stop(self) -> None:
        def effect() -> None:
            self.sim.promises.at_stop(self.machine)
            if self.machine.stuck:
                self.machine.killed = True
                raise Unavailable(UnknownReason.TIMEOUT, "etcd did not end, not even after SIGKILL")
            self.machine.end_etcd(-signal.SIGTERM)
            self.machine.stops += 1

        self.write(effect)

    def request_handover(self) -> None:
        self.write(lambda: self.sim.hand_over(self.machine))


def _entries(entry: Entry | None) -> tuple[MemberEntry, ...]:
    return () if entry is None else tuple(entry_of(each) for _, each in sorted(entry.members.items()))


Steps = Generator[float, None, Manifest | None]
"""A task. It yields the seconds until its next step; anything may happen in between."""


def _weather_at(agent: Agent, service: str) -> None:
    """Fail a request of a task."""
    faults = agent.faults
    if service in faults.down | faults.refuse | faults.garbled:
        raise Unavailable(UnknownReason.TIMEOUT, f"{service} does not answer")
    if faults.flaky and agent.sim.random.random() < faults.flaky:
        raise Unavailable(UnknownReason.FAILED, f"{service}: internal error")


class _Transfers(S3Session):
    """The requests of an upload. They are no effect of a round, and nothing else happens within a task's step."""

    def read(self) -> None:
        self.agent.s3.transfer(1)
        _weather_at(self.agent, "s3")

    def write(self, effect: Callable[[], None], *, is_counted: bool = True) -> None:
        self.agent.s3.transfer(4)  # at most: begin, two parts, complete
        _weather_at(self.agent, "s3")
        if "s3" in self.agent.faults.read_only:
            raise Refused("s3 denies writes")
        if "s3" in self.agent.faults.fails_writes:
            raise Unavailable(UnknownReason.FAILED, "s3: service unavailable")
        effect()
        if self.agent.faults.lost_replies and self.sim.random.random() < self.agent.faults.lost_replies:
            raise Unavailable(UnknownReason.TIMEOUT, "s3: no answer")


class SimTaskRunner(Fake):
    """Runs tasks in virtual time. A task dies with its agent, and the effects of its finished steps remain."""

    name = "tasks"

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self.work: tasks.TaskState = tasks.NoTask()
        self.steps: Steps | None = None
        self.prepared: Manifest | None = None  # of a rescue whose data is stored
        self.due = self.sim.now

    def state(self) -> tasks.TaskState:
        return self.work

    def begin(self, task: tasks.Task) -> None:
        def effect() -> None:
            working = self.work if isinstance(task, tasks.RestoreTest) else tasks.blocking_task(self.work)
            if isinstance(working, tasks.TaskRunning):
                raise Refused("another task is under way")
            if isinstance(task, tasks.Defragment):
                at_defragmentation(self.agent, task.endpoint)
            self.work, self.steps = tasks.TaskRunning(task, self._now()), self._steps(task)
            self.due = self.sim.now + timedelta(seconds=self._pause())

        self.write(effect)

    def step(self) -> None:
        """Run the next step of the current task."""
        assert isinstance(self.work, tasks.TaskRunning)
        assert self.steps is not None
        task, since = self.work.task, self.work.since
        try:
            self._inject_fault(task)
            self.due = self.sim.now + timedelta(seconds=next(self.steps))
        except StopIteration as done:
            self._end(tasks.TaskEnded(task, since, self._now(), manifest=done.value))
        except (Unavailable, Refused) as trouble:
            self._end(tasks.TaskEnded(task, since, self._now(), trouble.unknown, final=isinstance(trouble, Unusable)))

    def _end(self, ended: tasks.TaskEnded) -> None:
        self.work, self.steps = ended, None
        what = f"fails: {ended.trouble}" if ended.trouble is not None else "is done"
        self.sim.tell(f"{self.agent.name}'s {external_name(ended.task)} {what}")

    def _inject_fault(self, task: tasks.Task) -> None:
        faults = self.agent.faults
        faults.count_down("die_at_step")
        can_fail = not isinstance(task, tasks.FetchBase)
        if can_fail and faults.tasks_fail and self.sim.random.random() < faults.tasks_fail:
            raise Unavailable(UnknownReason.TIMEOUT, "the task was interrupted")

    def _now(self) -> datetime:
        return self.agent.clients.clock.now()

    def _pause(self) -> float:
        return self.sim.random.uniform(0.1, self.sim.longest_step)

    # ---- a task's requests to the bucket

    def _get(self, key: str) -> str | None:
        self.agent.s3.transfer(2)  # its size, then one range
        _weather_at(self.agent, "s3")
        if key in self.sim.archived:
            raise Unavailable(UnknownReason.OURS, f"{key}: InvalidObjectState")
        found = self.sim.objects.get(key)
        return None if found is None else found[0]

    def _put(self, key: str, text: str) -> None:
        SimObjects(_Transfers(self.agent)).upload(key, text)

    # ---- what the tasks do

    def _steps(self, task: tasks.Task) -> Steps:
        match task:
            case tasks.TakeSnapshot() | tasks.RescueLog():
                return self._save(task)
            case tasks.PrepareRescue():
                return self._prepare(task)
            case tasks.ReplayArchive(end=end):
                return self._replay(end)
            case tasks.FetchSource(manifest=manifest):
                return self._fetch(manifest)
            case tasks.FetchBase(manifest=manifest):
                return self._fetch_base(manifest)
            case tasks.DropLeases():
                return self._drop_leases(task)
            case tasks.RestoreSource():
                return self._restore(task)
            case tasks.RestoreTest(name=name):
                return self._restore_test(name)
            case tasks.Defragment(member=member, endpoint=endpoint):
                return self._defragment(member, endpoint)

    def _prepare(self, task: tasks.PrepareRescue) -> Steps:
        """Do what `PreparedRescue.prepare` does."""
        data = self.machine.data
        if not task.is_applied:
            self.machine.write_to_disk()
            self._run_etcd()
        if data is None or data.damaged or data.appended is None or self.machine.cannot_be_rescued:
            raise Unavailable(UnknownReason.FAILED, "the data cannot be copied")
        content = data.applied if task.is_applied and data.applied else data.appended
        manifest = self._manifest(data, content, task.generation, Origin.RESCUE, task.rescued)
        yield from self._store_data(manifest)
        self.prepared = self._kept(manifest)
        return None

    def _save(self, task: tasks.TakeSnapshot | tasks.RescueLog) -> Steps:
        """Do what `Tasks._save` does."""
        if isinstance(task, tasks.RescueLog):
            self._stopped()  # the log must be final, also if its snapshot is prepared
        if task.rescued is not None:
            ready, self.prepared = self.prepared, None
            if ready and ready.rescued and same_log(ready.rescued, task.rescued) and self._get(ready.name.data_key):
                ready = replace(ready, rescued=task.rescued)
                self._put(ready.name.manifest_key, ready.to_json())
                return ready
        return (yield from self._rescue(task) if isinstance(task, tasks.RescueLog) else self._take(task))

    def _take(self, task: tasks.TakeSnapshot) -> Steps:
        """Snapshot what the running etcd has applied. It needs no leader, but must have seen one since its start."""
        machine = self.machine
        data = machine.data
        if not machine.running or not machine.answers or data is None or data.applied is None:
            raise Unavailable(UnknownReason.TIMEOUT, "the local etcd does not answer")
        if data.member not in voters_in(data.applied):
            raise Refused("etcdserver: rpc not supported for learner")
        self.sim.auth.log_in(
            self.agent, machine, self.agent.policy.client_url(machine.ip), UnknownReason.UNAUTHENTICATED
        )
        listed = listing(self.sim) if task.rescued is None else ()
        content = (
            self.sim.raft.read_linearizably(machine)
            if rollback.above_revision(listed, task.generation, 0)
            else data.applied
        )
        undone = self._ask_the_majority(content, listed, task.generation) if task.rescued is None else []
        manifest = yield from self._store(self._manifest(data, content, task.generation, task.origin, task.rescued))
        for name in undone:
            rollbacks.at_marking(self.sim, name, data.lineage)
            for key in (name.undone_key, name.bad_key):
                if key not in self.sim.objects:
                    self._put(key, dump(snapshot=str(name), why="undone"))
        if task.rescued is None and undone == rollback.above_revision(listed, task.generation, content.revision):
            data.lineage.saved.add(content)
        if task.rescued is None and self.agent.shipper is not None:
            yield self._pause()
            with suppress(CallError):  # the next snapshot retries
                self.expire_chunks(task.generation)
        return manifest if task.rescued is None else self._kept(manifest)

    def _ask_the_majority(self, content: Entry, listed, generation: GenerationNumber) -> list[SnapshotName]:
        """Do what `SnapshotTasks._ask_the_majority` does, for a member that has caught up with `content`."""
        etcd, endpoint = SteadyEtcd(self.agent), self.agent.policy.client_url(self.machine.ip)
        revision = content.revision + self.machine.data.revision_offset
        own = replace(etcd.status(endpoint), committed_index=content.index, revision=revision)
        comparison = compare_with(etcd, list(content.members.values()), endpoint, own)
        refuse_if_it_differs(comparison, own)
        return rollback.undone_by(comparison, own, listed, generation)

    def expire_chunks(self, generation: GenerationNumber) -> None:
        """Do what `ArchiveTasks.expire` does."""
        policy, promises = self.agent.policy, self.sim.archive_promises
        session = S3Session(self.agent, for_archive=True)
        bucket, store = bucket_on(session), SimChunks(self.sim, session)
        listed = bucket.snapshots()
        before = promises.needs(policy, generation)
        for each in expired_chunks(store, listed, bucket.manifest, generation, policy):
            gone = {(int(each.generation), number) for number in each.numbers}
            promises.at_expiry(gone, before, promises.needs(policy, generation))
            store.delete(each.generation, each.numbers)
        promises.after_expiry(before, promises.needs(policy, generation))

    def _replay(self, end: ChunkHeader | UnreadEnd) -> Steps:
        """Do what `ArchiveTasks.replay_to_end` does."""
        session = S3Session(self.agent, for_archive=True)
        bucket, store, version = bucket_on(session), SimChunks(self.sim, session), self.machine.etcd
        replay = replayer(self.sim, store, bucket, version, session.read, self._run_etcd).to_end(end)
        if replay is None:
            return None
        if replay.header is None:
            raise Unusable(f"a replay on {replay.base.in_words} adds nothing: {replay.stopped}")
        self.sim.archive_promises.at_replay(replay)
        yield self._pause()
        base, content = replay.base, replay.database.content
        name = SnapshotName(end.generation, content.revision, self.agent.clients.clock.wall().replace(microsecond=0))
        manifest = replace(
            base,
            name=name,
            origin=Origin.RESCUE,
            instance=self.agent.name,
            sha256=f"{number(name, self.agent.name, base.sha256, content.position):064x}",
            member_id=None,
            raft_term=replay.header.end.term,
            raft_index=replay.index,
            replayed=replay.facts,
            start=None,
        )
        if base.start is not None:  # the simulated members have other IDs than etcd would give them
            token = self.sim.records[end.generation].token
            members = (replace(each, id=MemberId(number(each.peer_urls[0], token))) for each in base.members)
            manifest = replace(manifest, members=tuple(members))
        self.sim.contents[manifest.sha256] = content
        self.sim.alarmed[manifest.sha256] = self.sim.alarmed.get(base.sha256, frozenset())
        self.machine.seeds = set()
        return self._kept((yield from self._store(manifest)))

    def _rescue(self, task: tasks.RescueLog) -> Steps:
        """Snapshot a copy of the whole log, including entries that are not known to be committed."""
        data = self._stopped()
        yield self._pause()
        if self.machine.data is None and all(each is not data for each in self.machine.quarantine):
            raise Unavailable(UnknownReason.FAILED, "the data is gone")  # by a fault: the agent would have moved it
        assert self._stopped() is data
        self.machine.write_to_disk()
        self._run_etcd()
        if data.damaged or data.appended is None or self.machine.cannot_be_rescued:
            self.machine.cannot_be_rescued = True
            raise Unusable("database: a page is not of the tree")
        content = data.appended
        yield self._pause()
        manifest = self._manifest(data, content, task.generation, Origin.RESCUE, task.rescued)
        return self._kept((yield from self._store(manifest)))

    def _kept(self, manifest: Manifest) -> Manifest:
        """Do what `DataRoot.keep_as_source` does."""
        self.machine.seeds.add(manifest.sha256)
        return manifest

    def _run_etcd(self) -> None:
        """Fail as a scratch etcd does on an instance with a fault of its own."""
        output = self.sim.scratch_failure(self.machine)
        if output is not None:
            raise exit_error("etcd exited", 2, output)

    def _stopped(self) -> DataDir:
        if self.machine.running or self.machine.data is None:
            raise Broken(f"{self.agent.name} copies the data of an etcd that runs, or nothing")
        return self.machine.data

    def _manifest(
        self, data: DataDir, content: Entry, generation: int, origin: Origin, rescued: Rescued | None
    ) -> Manifest:
        taken_at = self.agent.clients.clock.wall().replace(microsecond=0)
        name = SnapshotName(generation, content.revision + data.revision_offset, taken_at)  # type: ignore[arg-type]
        sha256 = f"{number(name, self.agent.name, data.lineage.cluster_id, content.position):064x}"
        self.sim.contents[sha256] = content
        self.sim.alarmed[sha256] = frozenset(data.lineage.alarms)
        writer = self.machine.runs if self.machine.running else self.machine.etcd
        cluster_version = None if data.version == (0, 0) else versions.dotted(data.version)
        return Manifest(
            name=name,
            cluster="prod",
            origin=origin,
            instance=self.agent.name,
            agent="0",
            etcd_version=versions.version_needed(writer, cluster_version),
            size_bytes=1,
            sha256=sha256,
            stored_bytes=1,
            cluster_id=data.lineage.cluster_id,
            member_id=data.member,
            raft_term=content.term,
            raft_index=content.index,
            members=tuple(entry_of(each) for _, each in sorted(content.members.items())),
            rescued=rescued,
        )

    def _store(self, manifest: Manifest) -> Steps:
        yield from self._store_data(manifest)
        yield self._pause()
        self._put(manifest.name.manifest_key, manifest.to_json())
        return manifest

    def _store_data(self, manifest: Manifest) -> Generator[float]:
        name, sha256 = manifest.name, manifest.sha256
        yield self._pause()
        self._put(name.data_key, sha256)
        yield self._pause()
        if self._get(name.data_key) != sha256:
            raise Unavailable(UnknownReason.FAILED, "what the bucket holds is not what was sent")

    def _fetch(self, manifest: Manifest) -> Steps:
        found = self._get(manifest.name.data_key)
        yield self._pause()
        if found is None:
            raise Unusable("its data is gone")
        if found != manifest.sha256:
            raise Unusable(f"its digest is {found}")
        self.machine.write_to_disk()
        self.machine.seeds = {found}
        return manifest

    def _fetch_base(self, manifest: Manifest) -> Steps:
        """Do what `Tasks._fetch_base` does. No rule sees its file, so only its requests and its time are simulated."""
        with suppress(CallError):
            self._get(manifest.name.data_key)
            yield self._pause()
        return None

    def _drop_leases(self, task: tasks.DropLeases) -> Steps:
        """Do what `store_without_keyless_leases` does. A simulated entry has no lease, so only the digest changes."""
        original = task.manifest
        name = replace(original.name, taken_at=original.name.taken_at - timedelta(seconds=1))
        sha256 = f"{number('without leases', original.sha256):064x}"
        self.sim.contents[sha256] = self.sim.contents[original.sha256]
        self.sim.alarmed[sha256] = self.sim.alarmed.get(original.sha256, frozenset())
        copy = replace(original, name=name, origin=Origin.RESCUE, sha256=sha256, replayed=task.as_replay)
        with suppress(CallError):
            return self._kept((yield from self._store(copy)))
        return None

    def _restore(self, task: tasks.RestoreSource) -> Steps:
        yield self._pause()
        if task.seed.sha256 not in self.machine.seeds:
            raise Unavailable(UnknownReason.FAILED, "the seed is not here")
        self.machine.seeds = self.machine.seeds - {task.seed.sha256}  # its file becomes the restored database
        yield self._pause()
        self.machine.write_to_disk()
        self.machine.restored[task.nonce] = task
        return None

    def _defragment(self, member: MemberId, endpoint: ClientUrl) -> Steps:
        """Block the member's client port for a while. Its heartbeats continue, so a leader stays leader."""
        _weather_at(self.agent, "etcd")
        machine = self.sim.at(endpoint)
        if machine is None or machine.data is None or machine.data.member != member or not machine.speaks:
            raise Unavailable(UnknownReason.UNREACHABLE, f"{endpoint} does not answer")
        if machine.data.lineage.members[member].is_learner:
            raise Unavailable(UnknownReason.DENIED, "etcdserver: rpc not supported for learner")
        seconds, machine.blocked = self._pause(), True
        self.sim.tell(f"{machine.id} is being defragmented")
        self.sim.after(seconds, machine.end_defragmenting)  # whether or not this task lives to see it
        yield seconds
        return None

    def _restore_test(self, name: SnapshotName) -> Steps:
        if self.machine.cannot_test_restores:
            yield self._pause()
            raise Unavailable(UnknownReason.OURS, "there is no etcdutl")
        text, data = self._get(name.manifest_key), self._get(name.data_key)
        if text is None:
            raise Unavailable(UnknownReason.FAILED, f"{name} has no manifest any more")
        yield self._pause()
        manifest = Manifest.from_json(text)
        result = RestoreTestResult.PASSED if data == manifest.sha256 else RestoreTestResult.FAILED
        compared_keys = result is RestoreTestResult.PASSED and self._has_reference(manifest)
        record = RestoreTestRecord(name, self.agent.name, result, "", 1.0, compared_keys=compared_keys)
        self.agent.s3.call()
        _weather_at(self.agent, "s3")
        self.sim.objects[record.key] = (record.to_json(), self.sim.now)
        return manifest

    def _has_reference(self, manifest: Manifest) -> bool:
        """Return whether `copy_reference` would find a member. Simulated snapshots have no keys that could differ."""
        own = self.machine.data
        if own is None or own.applied is None or own.lineage.cluster_id != manifest.cluster_id:
            return False
        voters = set(voters_in(own.applied))
        wanted = voters - {manifest.member_id} or voters
        machines = (each for each in self.sim.machines.values() if each.running and each.reaches(self.machine))
        has_member = any(each.answers and each.data is not None and each.data.member in wanted for each in machines)
        return has_member and manifest.is_of_a_running_member
