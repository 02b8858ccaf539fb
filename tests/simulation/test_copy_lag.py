"""What the agents say of a copy whose objects arrive late, fail, or predate the replication."""

import math
from collections import Counter
from datetime import timedelta

import pytest

from agent.bucket.chunk_store import LAST_NUMBER, chunk_key
from agent.daemon.summary.copy_check import CopyCheck
from agent.daemon.summary.copy_schedule import CopySchedule
from agent.model.aws.replication import Arrival, SourceObject
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.telemetry.gauges import SUMMARY_GAUGES
from tests.simulation.scenes.archive_scenarios import archived, new_generation
from tests.simulation.scenes.scenarios import AN_HOUR, Begin, snapshots
from tests.simulation.simulator.fakes.fake_archive import SimChunks
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.status import keep_refreshing

(GAUGE,) = (each for each in SUMMARY_GAUGES if each.name == "copy_lag_seconds")


class SimReplication:
    """`agent.interfaces.Replication`. `arrival` takes a key and the time at which it was stored."""

    def __init__(self, sim: Sim) -> None:
        self.sim, self.asked, self.arrived = sim, Counter[str](), Counter[str]()
        self.has_rule, self.may_read_rule, self.is_down = True, True, False
        self.arrival = lambda _key, _at: Arrival.ARRIVED
        for agent in sim.agents.values():
            check = CopyCheck(self, agent.clients.bucket, SimChunks(sim), agent.policy.archive_interval)
            agent.status.copy = CopySchedule(check)
        sim.after(1, lambda: keep_refreshing(sim))

    def destinations(self) -> list[str]:
        self.asked["rule"] += 1
        if not self.may_read_rule:
            raise Refused("denied")
        return ["copy"] if self.has_rule else []

    def documents(self, head) -> list[str]:
        self.asked["documents"] += 1
        return [f"generations/{head.number:06d}.json"]

    def state(self, key: str) -> SourceObject | None:
        self.asked[key] += 1
        if self.is_down:
            raise Unavailable(UnknownReason.TIMEOUT, "no answer")
        is_chunk = key.startswith("log/")
        at = (
            self.sim.archive.of(int(key[4:10]))[LAST_NUMBER - int(key[11:23])].at
            if is_chunk
            else self.sim.objects[key][1]
        )
        arrival = self.arrival(key, at)
        self.arrived[key] += arrival is Arrival.ARRIVED
        return SourceObject(arrival, (self.sim.now - at).total_seconds())

    def gauge(self) -> dict[str, float] | None:
        """Return the gauge of the agent that hears last."""
        return GAUGE.value(self.sim.agents[max(self.sim.agents)].status.summariser.summary)

    def verdict(self) -> str:
        return self.sim.agents[max(self.sim.agents)].status.summariser.summary.verdict


@pytest.mark.tier("night")
def test_a_failed_chunk_counts_until_a_later_snapshot_has_arrived(begin: Begin) -> None:
    sim = archived(begin, 0, 3, has_status=True)
    copy, failed_at, before = SimReplication(sim), sim.now, snapshots(sim)[-1]
    stuck = chunk_key(1, max(sim.archive.of(1)) + 2)
    copy.arrival = lambda key, _: Arrival.FAILED if key == stuck else Arrival.ARRIVED
    sim.run(125)
    assert snapshots(sim)[-1] == before
    assert 30 <= copy.gauge()["failed"] <= (sim.now - failed_at).total_seconds()
    assert "failed to copy needed objects" in copy.verdict()
    assert stuck in sim.agents[max(sim.agents)].status.summariser.summary.problems[0].what
    sim.run_until(lambda: snapshots(sim)[-1] != before, within=300)
    sim.run(125)
    summary = sim.agents[max(sim.agents)].status.summariser.summary
    assert copy.gauge() == {"none": summary.backups.unsaved_seconds}, "the copy lacks only what the bucket lacks"
    assert max(copy.arrived.values()) == 1


@pytest.mark.tier("night")
def test_a_paused_replication_lags_and_an_idle_cluster_then_asks_nothing(begin: Begin) -> None:
    sim = archived(begin, 0, 3, has_status=True)
    copy, paused_at = SimReplication(sim), sim.now
    copy.arrival = lambda _, at: Arrival.PENDING if at > paused_at else Arrival.ARRIVED
    sim.run(100)
    sim.raft.idle = True
    sim.run(1000)
    assert 1100 - 125 <= copy.gauge()["none"] <= 1100 + 2
    assert copy.verdict().startswith("Healthy, but the copy lags by")
    copy.is_down = True
    sim.run(125)
    assert math.isnan(copy.gauge()["none"])
    copy.is_down, copy.arrival = False, lambda _key, _at: Arrival.ARRIVED
    sim.run(125)
    copy.asked.clear()
    sim.run(AN_HOUR)
    assert copy.gauge() == {"none": 0}
    assert copy.asked == {"rule": 1, "documents": 1}


@pytest.mark.tier("night")
@pytest.mark.parametrize("may_read_rule", [True, False])
def test_objects_from_before_the_replication_are_named(begin: Begin, may_read_rule: bool) -> None:
    sim = archived(begin, 0, 3, has_status=True)
    sim.raft.idle = True
    sim.run(400)
    copy = SimReplication(sim)
    copy.has_rule, copy.may_read_rule, copy.arrival = False, may_read_rule, lambda _key, _at: Arrival.SKIPPED
    sim.run(AN_HOUR - 100)
    assert (copy.gauge(), copy.asked.total()) == (None, 1 if may_read_rule else 2)
    began = sim.now + timedelta(seconds=1)
    copy.has_rule, copy.arrival = True, lambda _, at: Arrival.SKIPPED if at < began else Arrival.ARRIVED
    sim.run(300)
    assert copy.gauge() == ({"older": math.inf} if may_read_rule else None)
    sim.raft.idle = False
    sim.run(60)
    sim.raft.idle = True
    sim.run(AN_HOUR)
    assert copy.gauge() == {"older": 0}
    assert "predate the replication" in copy.verdict()
    copy.arrival = lambda _key, _at: Arrival.ARRIVED
    sim.run(125)
    assert (copy.gauge(), copy.verdict()) == ({"none": 0}, "Healthy: 3 of 3 voters answer.")


@pytest.mark.tier("night")
def test_another_agent_takes_over_from_one_that_cannot_read_the_bucket(begin: Begin) -> None:
    sim = archived(begin, 0, 3, has_status=True)
    copy = SimReplication(sim)
    sim.run(65)
    sim.agents[min(sim.agents)].faults.down = {"s3"}
    sim.run(200)
    for _ in range(5):
        assert sim.agents[max(sim.agents)].status.summariser.summary.backups.copy.lag_seconds is not None
        sim.run(30)
    assert "none" in copy.gauge()


@pytest.mark.parametrize("generation", [1, 2])
def test_the_chunks_of_a_generation_without_a_snapshot_count_once_its_start_has_arrived(
    begin: Begin, generation: int
) -> None:
    sim = new_generation(begin, 0, generation, 1, has_status=True)
    copy, agent = SimReplication(sim), sim.leader_agent()

    def lag_without(late: str) -> int | None:
        copy.arrival = lambda key, _: Arrival.PENDING if key == late else Arrival.ARRIVED
        check = CopyCheck(copy, agent.clients.bucket, SimChunks(sim), agent.policy.archive_interval)
        return check.measure(sim.newest(), sim.now).lag_seconds

    assert lag_without("") == 0
    assert 1 <= lag_without(chunk_key(generation, max(sim.archive.of(generation)))) <= 3
    for needed in (f"generations/{generation:06d}.json", chunk_key(generation, 1)):
        assert lag_without(needed) is None if generation == 1 else lag_without(needed) >= 20
