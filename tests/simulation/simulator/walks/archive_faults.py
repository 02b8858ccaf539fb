"""The part of a walk that concerns the log archive."""

from datetime import timedelta

from agent.model.bucket.log_archive import AtRevision, AtTime, Point
from agent.model.faults import Refused
from tests.simulation.scenes.scenarios import HOST_FAULTS, a_replayer, archive, archive_chunks, restore_archived
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_archive import HARMS
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.walks.walk import Walk

ARCHIVE_FAULTS = {
    "crash_in_archive": 4,
    "purge_logs": 3,
    "harm_chunks": 3,
    "deny_shipping": 1,
    "lose_all": 2,
    "lose_all_in_trouble": 3,
    "fail_scratch_etcds": 2,
    "put_back_together": 1,
    "replay_to_a_point": 2,
}


class ArchiveFaults(Walk):
    adds = ARCHIVE_FAULTS

    def end(self) -> None:
        self.sim.archive.is_read_only, self.sim.scratch_failure = False, lambda _: None
        restore_archived(self.sim)
        super().end()

    def _agents(self) -> list[Agent]:
        return [each for each in self._one_or_all() if each.name in self.sim.agents]  # not an operator

    def crash_in_archive(self) -> None:
        """Crash one agent or all, at one of the next calls of a shipper, a replay or an expiry."""
        for agent in self._agents():
            self._crash(agent, "die_in_archive", self.random.randrange(20))

    def purge_logs(self) -> None:
        """Purge one raft log or all. An entry that no agent has shipped yet may be lost to the archive."""
        for agent in self._agents():
            self.sim.purge_log(agent.name, self.random.choice((0, 0, 5, 50)))

    def harm_chunks(self) -> None:
        """Damage or delete up to twenty chunks in a row: the newest ones, or any."""
        generation, harm = max(self.sim.records, default=0), self.random.choice(HARMS)
        numbers = sorted(self.sim.archive.of(generation), reverse=True)
        first = self.random.choice((0, self.random.randint(0, len(numbers))))
        for number in numbers[first : first + self.random.choice((1, 1, 3, 10, 20))]:
            self.met.add("a chunk is harmed")
            self.sim.archive.harm(generation, number, harm)

    def deny_shipping(self) -> None:
        self.sim.archive.is_read_only = True
        self.sim.tell("writes to the log archive are denied")
        self.for_a_while(lambda: setattr(self.sim.archive, "is_read_only", False))

    def lose_all_in_trouble(self) -> None:
        """Lose all instances while something keeps the log archive from being replayed whole, or for a while."""
        self.random.choice((self.harm_chunks, self.fail_scratch_etcds, self._archive_objects))()
        self.lose_all()

    def fail_scratch_etcds(self) -> None:
        """Let etcd fail on every copy for a while, on all instances or on every other one."""
        output, every = self.random.choice(HOST_FAULTS), self.random.choice((1, 2))
        self.sim.scratch_failure = lambda machine: None if int(machine.id[-1], 16) % every else output
        self.sim.tell("scratch etcds fail")
        self.for_a_while(lambda: setattr(self.sim, "scratch_failure", lambda _: None))

    def _archive_objects(self) -> None:
        """Move some snapshots and chunks to an archive storage class, until an operator has them restored."""
        share = self.random.choice((0.3, 1))
        stored = self.sim.archive.of(max(self.sim.records, default=0)).values()
        chunks = [each for each in stored if self.random.random() < share] if self.random.random() < 0.5 else []
        archive(self.sim, *(each.data_key for each in self.sim.snapshot_names() if self.random.random() < share))
        archive_chunks(chunks)
        self.sim.tell("S3 archives objects")
        self.for_a_while(lambda: restore_archived(self.sim))

    def replay_to_a_point(self) -> None:
        """Replay to a recent time or revision, as an operator's command does. It changes nothing."""
        revision = max((each.committed.revision for each in self.sim.lineages.values()), default=0)
        time = self.sim.now - timedelta(seconds=self.random.uniform(0, 200))
        points: list[Point] = [AtTime(time), AtRevision(revision - self.random.randrange(100))]
        point = self.random.choice(points)
        try:
            replay = a_replayer(self.sim).to_point(point)
        except Refused:
            return
        self.met.add("a replay to a point in time")
        self.sim.archive_promises.at_replay(replay)
        if isinstance(point, AtRevision) and not replay.stopped and replay.database.revision != point.revision:
            raise Broken(f"a replay to revision {point.revision} reaches {replay.database.revision}")
