"""Certificates that the agents issue: one authority, timely renewal, and rotation with one restart at a time."""

from datetime import timedelta

import pytest

from agent.decide.polling.services import TRUST_EVERY
from agent.model.decision.actions import Wait
from agent.model.decision.reasons import Blocker
from agent.model.host.certificates import Authorities
from tests.simulation.scenes.scenarios import Begin, a_follower, decision_of, seeds, set_faults, whole
from tests.simulation.scenes.tls_scenarios import all_trust, most_away, reloads
from tests.simulation.simulator.fakes.fake_certificates import LIFE
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(1)
BOTH, ISSUING, ALONE = Authorities((1, 2), 1), Authorities((1, 2), 2), Authorities((2,), 2)


def certified(begin: Begin, seed: int, instances: int = 3) -> Sim:
    return whole(begin, seed, instances, certified=True)


def all_show(sim: Sim, number: int) -> bool:
    issued = [each.issued for each in sim.machines.values() if each.running]
    return all(each is not None and each.authorities.issuer == number for each in issued)


@pytest.mark.parametrize("seed", SEEDS)
def test_one_authority_is_created_despite_faults(begin: Begin, seed: int) -> None:
    sim = begin(seed, 3, certified=True)
    for agent in sim.agents.values():
        agent.faults = Faults(flaky=0.2, lost_replies=0.2, storms=0.1, crash_after=sim.random.randrange(8))
    sim.run_until(sim.whole, within=600)
    assert sim.authorities == Authorities((1,), 1)


@pytest.mark.parametrize("seed", SEEDS)
def test_certificates_are_renewed_in_time_although_parameter_store_is_out_for_a_quarter_of_it(
    begin: Begin, seed: int
) -> None:
    sim = certified(begin, seed)
    for _ in range(2):
        set_faults(sim, down={"ssm"})
        sim.run(LIFE.total_seconds() / 4)
        set_faults(sim, down=set())
        sim.run(LIFE.total_seconds() / 2)
    assert reloads(sim) == []
    assert sim.whole()


@pytest.mark.parametrize("seed", SEEDS)
def test_a_rotation_takes_two_rounds_of_restarts_one_at_a_time_and_the_leader_last(begin: Begin, seed: int) -> None:
    sim = certified(begin, seed)
    leader = sim.leader_agent().name
    sim.authorities = BOTH
    assert most_away(sim, lambda: all_trust(sim, 1, 2) and sim.whole(), within=900) <= 1
    first = reloads(sim)
    assert len(first) == len(set(first)) == 3
    assert first[-1] == leader
    sim.authorities = ISSUING
    sim.run_until(lambda: all_show(sim, 2), within=900)
    assert reloads(sim) == first, "issuing needs no restart"
    sim.authorities = ALONE
    assert most_away(sim, lambda: all_trust(sim, 2) and sim.whole(), within=900) <= 1
    assert len(reloads(sim)) == 6
    sim.run(100)
    assert len(reloads(sim)) == 6, "and no more"


@pytest.mark.parametrize("seed", SEEDS)
def test_a_rotation_survives_agent_crashes(begin: Begin, seed: int) -> None:
    sim = certified(begin, seed)
    sim.authorities = BOTH
    for agent in sim.agents.values():
        agent.faults.crash_after = sim.random.randrange(4)
        agent.faults.flaky = 0.1
    assert most_away(sim, lambda: all_trust(sim, 1, 2) and sim.whole(), within=1800) <= 1


@pytest.mark.parametrize("seed", SEEDS)
def test_a_rotation_pauses_while_a_member_is_down_or_the_cluster_is_held(begin: Begin, seed: int) -> None:
    sim = certified(begin, seed)
    away = a_follower(sim)
    sim.freeze_etcd(away)
    sim.run(30)
    sim.authorities = BOTH
    sim.run(400)
    assert reloads(sim) == []
    sim.hold()
    sim.thaw_etcd(away)
    sim.run(200)
    assert reloads(sim) == []
    sim.release()
    assert most_away(sim, lambda: all_trust(sim, 1, 2) and sim.whole(), within=1800) <= 1


def test_a_follower_reads_the_groups_before_it_reloads(begin: Begin) -> None:
    sim = certified(begin, 1)
    leader = sim.leader_agent()
    followers = [each for each in sim.agents.values() if each is not leader]
    sim.authorities = BOTH
    sim.run_until(lambda: any(each.memory.etcd.must_reload for each in followers), within=900)
    sim.machines[leader.name].target = lambda: "InService"
    sim.machines[leader.name].lifecycle = "Terminating:Proceed"
    sim.run(400)
    assert reloads(sim) == []
    sim.machines[leader.name].lifecycle = "InService"
    set_faults(sim, down={"ec2"})
    sim.run_until(lambda: all_trust(sim, 1, 2), within=900)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_replacement_during_a_rotation_trusts_both_authorities(begin: Begin, seed: int) -> None:
    sim = certified(begin, seed)
    sim.authorities = BOTH
    sim.run(sim.random.uniform(0, 400))
    sim.terminate(sim.random.choice(sim.live()))
    sim.launch(after=3)
    sim.run_until(lambda: all_trust(sim, 1, 2) and sim.whole(), within=1800)


@pytest.mark.parametrize("seed", SEEDS)
def test_without_parameter_store_a_restart_goes_well_and_a_newcomer_waits(begin: Begin, seed: int) -> None:
    sim = certified(begin, seed)
    sim.weather = lambda: Faults(down={"ssm"})
    rebooted = sim.random.choice(sim.live())
    sim.reboot(rebooted)
    sim.run_until(sim.whole, within=120)
    gone = sim.random.choice(sim.live())
    sim.terminate(gone)
    new = sim.launch(after=3)
    sim.run(120)
    assert decision_of(sim.agents[new]).action == Wait(Blocker.CERTIFICATES)
    sim.agents[new].faults.down.clear()
    sim.run_until(sim.whole, within=240)


@pytest.mark.parametrize("seed", SEEDS)
def test_unreadable_certificates_do_not_stop_the_agent(begin: Begin, seed: int) -> None:
    sim = certified(begin, seed)
    one = sim.random.choice(list(sim.agents.values()))
    one.faults.refuse.add("certificates")
    sim.run(2 * TRUST_EVERY.total_seconds())
    assert sim.whole()
    one.faults.refuse.clear()
    sim.authorities = BOTH
    sim.run_until(lambda: all_trust(sim, 1, 2) and sim.whole(), within=900)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_lost_authority_is_not_made_anew_by_agents(begin: Begin, seed: int) -> None:
    sim = certified(begin, seed)
    sim.authorities = None
    sim.reboot(sim.random.choice(sim.live()), wipe=True)
    sim.run((LIFE + timedelta(minutes=-5)).total_seconds() / 2)
    assert sim.authorities is None
    assert any(each.rule == "issue-certificates" for each in sim.agents.values()), "an agent alerts"
