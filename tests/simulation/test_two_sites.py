"""What the agents of each site do and say after `recover --from-copy`."""

from dataclasses import replace

import pytest

from agent.cli.history import timeline
from agent.cli.status.screen import screen
from agent.model.aws.location import Location
from agent.model.bucket.generation import MOVED, Cause, GenerationRecord
from agent.model.bucket.sites import Move, OldSite, Settlement, nowhere
from agent.model.decision.reasons import Reason
from agent.model.ids import InstanceId, PeerUrl
from agent.summary.values import Health, Summary
from agent.telemetry.json_values import plain
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import Begin, alert_of, backed_up, decision_of, lose, recovers, replace_the_lost
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.status import keep_refreshing

NEW_SITE, COPY = "s3://acme-west/etcd/prod", "s3://acme-copy/etcd/prod"


def store(sim: Sim, record: GenerationRecord) -> None:
    sim.records[record.generation] = record
    sim.objects[f"generations/{record.generation:06d}.json"] = (record.to_json(), sim.now)


def fence(sim: Sim) -> None:
    sim.raft.idle = True  # a write after the record would break a promise that holds only within one site
    sim.run(2)
    record = sim.proclaim({InstanceId("i-0elsewhere"): PeerUrl("http://10.9.0.1:2380")})
    location = nowhere(Location("111111111111", "eu-west-1"))
    store(sim, replace(record, cause=Cause(MOVED, Move(NEW_SITE).to_evidence()), location=location))


def summaries(sim: Sim) -> list[Summary]:
    return [each.status.summariser.summary for each in sim.agents.values()]


@pytest.mark.parametrize("keeps", only([False, True], True))
def test_the_old_site_says_where_the_cluster_has_gone_and_scales_to_zero(begin: Begin, keeps: bool) -> None:
    sim = KeptSim(0, 3, has_status=True) if keeps else begin(0, has_status=True, archive_interval=1)
    sim.run_until(sim.whole, within=120)
    keep_refreshing(sim)
    sim.run(40)
    leader = sim.leader_agent()
    fence(sim)
    s = leader.summary()
    assert s.verdict == f"Degraded: the cluster has moved to {NEW_SITE}, but i-0001, i-0002 and i-0003 still serve."

    sim.run_until(lambda: {*map(alert_of, sim.agents.values())} == {Reason.FOREIGN_BUCKET}, within=60)
    before = dict(sim.objects)
    sim.launch()
    sim.run(400)
    assert sim.objects == before
    assert not any(each.running for each in sim.machines.values())
    assert not sim.promises.said_vanished
    for agent in sim.agents.values():
        s = agent.summary()
        assert (s.health, s.moved_to, len(s.problems)) == (Health.NO_QUORUM, NEW_SITE, 1)
        assert decision_of(agent).because == f"the cluster has moved to {NEW_SITE}"
        assert decision_of(agent).action.advice == s.advice
        shown = "\n".join(each.text for each in screen({"summary": plain(s)}))
        assert "scale this site's groups to zero" in shown
        assert not any(each in shown for each in ("recover", "storage.prefix", "at risk"))
    assert timeline.of_generation(sim.newest()).text.endswith(f"because the cluster has moved to {NEW_SITE}")

    sim.desired = 0
    for name in sim.live():
        sim.terminate_with_hook(name)
    sim.run_until(lambda: not any(each.exists for each in sim.machines.values()), within=60)


@pytest.mark.tier("night")
def test_an_instance_that_terminates_before_it_is_fenced_completes_its_hook() -> None:
    sim = KeptSim(1, 3)
    sim.run_until(sim.whole, within=120)
    sim.run(40)
    fence(sim)
    sim.desired = 0
    for name in sim.live():
        sim.terminate_with_hook(name)
    sim.run_until(lambda: not any(each.exists for each in sim.machines.values()), within=400)
    assert max(sim.records) == 2


@pytest.mark.tier("night")
def test_the_new_site_warns_through_a_recovery_until_the_old_one_is_fenced(begin: Begin) -> None:
    sim = backed_up(begin, 0, has_status=True)
    first = sim.newest()
    sim.promises.written_once.clear()
    store(sim, replace(first, cause=Cause("operator", {"old_site": OldSite(COPY, first.generation).to_document()})))
    for name in sim.live():
        sim.kill_agent(name)
    keep_refreshing(sim)
    sim.run(10)
    lose(sim, *sim.live()[:2])
    replace_the_lost(sim, within=5)
    recovers(sim)
    sim.run(60)
    assert {each.verdict for each in summaries(sim)} == {
        "Healthy, but the old site is NOT fenced, so both sites may serve."
    }
    sim.objects["generations/000001/old-site.json"] = (Settlement("fenced", "ann", sim.now).to_json(), sim.now)
    sim.run(60)
    assert not any("site" in problem.what for each in summaries(sim) for problem in each.problems)
