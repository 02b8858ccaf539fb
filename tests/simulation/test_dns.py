"""The DNS records follow the voters, and are never emptied."""

import pytest

from tests.simulation.scenes.dns_scenarios import NAMES, published, serving
from tests.simulation.scenes.scenarios import Begin, calls_during, lose, seeds, set_faults, whole

SEEDS = seeds(2)


@pytest.mark.parametrize("seed", SEEDS)
def test_names_follow_the_voters(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, names=NAMES)
    sim.run_until(lambda: published(sim) == serving(sim), within=60)
    for _ in range(3):
        sim.terminate(sim.random.choice(sim.live()))
        sim.run_until(lambda: published(sim) == serving(sim), within=90)
        sim.launch(after=3)
        sim.run_until(lambda: sim.whole() and published(sim) == serving(sim), within=240)


@pytest.mark.parametrize("seed", SEEDS)
def test_old_records_stay_until_a_recovery_has_new_ones(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, names=NAMES)
    sim.run_until(lambda: published(sim) == serving(sim), within=60)
    before = published(sim)
    lose(sim, *sim.live()[:2])
    sim.run(20)
    assert published(sim) == before
    for _ in range(2):
        sim.launch(after=3)
    sim.run_until(lambda: sim.whole() and published(sim) == serving(sim), within=400)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_failing_route53_harms_nothing_and_is_called_rarely(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, names=NAMES)
    set_faults(sim, refuse={"route53"})
    assert sum(calls_during(sim, 600, "route53")) < 60
    assert sim.whole()


@pytest.mark.parametrize("seed", SEEDS)
def test_a_restarted_agent_does_not_publish_a_silent_member_again(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, names=NAMES)
    sim.run_until(lambda: published(sim) == serving(sim), within=60)
    leading = sim.leader_agent().name
    silent = sim.random.choice([each for each in sim.live() if each != leading])
    address = sim.machines[silent].ip
    sim.freeze_etcd(silent)
    sim.run_until(lambda: address not in published(sim), within=60)
    sim.kill_agent(leading)
    for _ in range(30):
        sim.run(1)
        assert address not in published(sim)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_stopped_voter_leaves_the_records_until_it_returns(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, names=NAMES)
    (away,) = sim.random.sample(sim.live(), 1)
    sim.stop(away)
    sim.run_until(lambda: published(sim) == serving(sim), within=90)
    assert away in sim.voters()
    sim.reboot(away)
    sim.run_until(lambda: sim.whole() and published(sim) == serving(sim), within=120)


@pytest.mark.parametrize("stopped", [True, False], ids=["stopped", "without-route53"])
def test_followers_correct_the_records_without_the_leaders_agent(begin: Begin, stopped: bool) -> None:
    sim = whole(begin, 1, names=NAMES)
    sim.run_until(lambda: published(sim) == serving(sim), within=60)
    leader = sim.leader_agent()
    leader.faults.down.add("route53")
    if stopped:
        sim.stop_agent(leader.name)
    sim.terminate(max({*sim.live()} - {leader.name}))
    sim.run_until(lambda: published(sim) == serving(sim), within=90)
    sim.launch(after=3)
    sim.run_until(lambda: len(sim.voters()) == 3 and published(sim) == serving(sim), within=90)
    sim.run(30)
    for agent in sim.agents.values():
        agent.calls.clear()
    sim.run(310)
    assert not any(each.calls["route53"] for each in sim.agents.values() if each is not leader)
