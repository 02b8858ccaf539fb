"""Histories of days: with snapshots, slow uploads, disks that are put back, and instances that AWS forgets."""

from dataclasses import dataclass, field, replace
from datetime import timedelta

from agent.model.bucket.catalogue import best_snapshot, newest_served
from agent.model.bucket.generation import FIRST_GENERATION, RecordAges
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, Origin, SnapshotName
from tests.kit.examples.aged_cluster import DAY, HERE
from tests.kit.examples.cluster import Example, manifest
from tests.properties.histories import EPOCH, History
from tests.properties.raft import Kind, Log, Member, copied


@dataclass
class Stored:
    manifest: Manifest
    at: float  # when its upload ends, or it was marked as undone
    undone: bool = False


@dataclass
class OldHistory(History):
    stored: list[Stored] = field(default_factory=list)
    copy: tuple[Log, dict[str, Member]] | None = None  # of the committed log and of all disks, at one moment
    was_rolled_back: bool = False

    def whole(self) -> OldHistory:
        for _ in range(self.chance.choice((1, 2, 3))):
            self.some_elect()
            self.pass_time(5)
            self.chance.choice((self.doze, self.copy_disks, self.put_disks_back, self.wake))()
            self.refresh()
            self.live(3)
            self.pass_time(31)
            self.take_snapshot()
            self.pass_time(self.chance.choice((25, 600, DAY, DAY)))
            self.heal()
        super().whole()
        if (survivor := self.some(lambda each: each.raft is not None)) and self.chance.random() < 0.3:
            self.store(survivor, Origin.RESCUE, upload_seconds=0)
        return self

    def take_snapshot(self) -> None:
        """A leader has served if it commits a new entry. It then marks the snapshots that are ahead of it."""
        for leader in self.leaders:
            if self.say(leader, Kind.WRITE):
                self.sync(leader)
            member = leader.member
            if member.leading and member.applied == len(member.log) == len(self.committed):
                for each in self.stored:
                    if each.manifest.raft_index > member.applied and not each.undone:
                        each.at, each.undone = self.clock, True
                self.store(leader, Origin.SCHEDULE, upload_seconds=self.chance.choice((1, 1, 100, 700)))

    def store(self, machine, origin: Origin, upload_seconds: float) -> None:
        log = machine.member.log[: machine.member.applied]
        name = SnapshotName(FIRST_GENERATION, len(log), EPOCH.replace(second=len(self.stored)))
        facts = {"raft_term": log[-1].term if log else 0, "raft_index": len(log), "members": self.entries(log)}
        taken = manifest(name, origin=origin, instance=machine.name, **facts)
        self.stored.append(Stored(taken, self.clock + upload_seconds))
        self.tell(f"{machine.name} takes a snapshot ({origin}) at index {len(log)}")

    def copy_disks(self) -> None:
        self.copy = self.committed, {each.name: copied(each.member) for each in self.machines if each.member}

    def put_disks_back(self) -> None:
        if self.copy is None:
            return
        self.committed, disks = self.copy
        for machine in [each for each in self.machines if each.exists]:
            self.wipe(machine)
            if machine.name in disks:
                machine.member, machine.process = copied(disks[machine.name]), True
                machine.member.restart()
        self.was_rolled_back = True
        self.tell("all disks are put back")

    def example(self, *, clear: bool = False) -> Example:
        """Return the round of an agent that has asked EC2 for only a minute, and whose group remembers nothing."""
        example = super().example(clear=clear)
        observed = example.observed
        arrived = [each for each in self.stored if each.at <= self.clock]
        listed = tuple(
            ListedSnapshot(each.manifest.name, self.clock - each.at, 1, True, bad=each.undone, undone=each.undone)
            for each in arrived
        )
        manifests = {each.manifest.name: each.manifest for each in arrived}
        began = observed.now - timedelta(minutes=1)
        return example.seeing(
            me=replace(observed.me, location=HERE),
            location=HERE,
            fleet=replace(observed.fleet, ended_by_group=frozenset()),
            record_ages=RecordAges(self.clock, self.clock),
            snapshots=listed,
            manifest=manifests.get(best_snapshot(observed.head, listed)),
            served_manifest=newest_served(observed.head, listed, manifests.get),
        ).remembering(
            named_since={name: max(at, began) for name, at in example.memory.recovery.named_since.items()},
            ended_since={name: max(at, began) for name, at in example.memory.ec2.ended_since.items()},
        )
