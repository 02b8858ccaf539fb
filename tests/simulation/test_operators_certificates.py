"""An operator's own certificates: they expire while connections live on, and their authorities change."""

import pytest

from agent.decide.clients.readiness import why_not_ready
from agent.model.decision.actions import Wait
from agent.model.decision.reasons import Blocker
from agent.model.host.tls import Port
from tests.simulation.scenes.dns_scenarios import NAMES, published, serving
from tests.simulation.scenes.scenarios import Begin, a_follower, decision_of, seeds, the_leader, whole
from tests.simulation.scenes.tls_scenarios import all_trust, most_away, reloads
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.sim import Sim

pytestmark = pytest.mark.parametrize("seed", seeds(3))


def with_files(begin: Begin, seed: int, instances: int = 3) -> Sim:
    return whole(begin, seed, instances, operators_files=True)


def is_ready(agent: Agent) -> bool:
    return agent.last is not None and why_not_ready(agent.last.observation, agent.memory, agent.policy) is None


def assert_writes_go_on(sim: Sim, seconds: float) -> None:
    lineage = sim.current()
    sim.run(seconds, until=lambda: sim.leader(lineage) is None)
    assert sim.leader(lineage) is not None
    assert list(sim.records) == [1]


def test_expired_certificates_end_readiness_but_not_the_quorum(begin: Begin, seed: int) -> None:
    sim = with_files(begin, seed)
    sim.tls.expire()
    sim.run_until(lambda: not any(map(is_ready, sim.agents.values())), within=10)
    for agent in sim.agents.values():
        agent.connections.clear()
    assert_writes_go_on(sim, 300)
    for agent in sim.agents.values():
        sim.run_until(lambda agent=agent: decision_of(agent).action == Wait(Blocker.CERTIFICATES), within=30)
    sim.tls.renew()
    sim.run_until(lambda: sim.whole() and all(map(is_ready, sim.agents.values())), within=30)
    assert [each.stops for each in sim.machines.values()] == [0, 0, 0]


def test_a_member_that_restarts_with_an_expired_certificate_keeps_its_data(begin: Begin, seed: int) -> None:
    sim = with_files(begin, seed)
    sim.tls.expire()
    rebooted = a_follower(sim)
    sim.reboot(rebooted)
    assert_writes_go_on(sim, 600)
    assert sim.machines[rebooted].locked_out
    sim.tls.renew()
    sim.run_until(sim.whole, within=60)
    assert not sim.machines[rebooted].quarantine


@pytest.mark.parametrize("everywhere", [False, True])
def test_an_agent_with_an_expired_certificate_removes_no_standby(begin: Begin, seed: int, everywhere: bool) -> None:
    sim = with_files(begin, seed, 4)
    (standby,) = sim.learners()
    sim.tls.expire(*([] if everywhere else [the_leader(sim)]), ports=[Port.CLIENT])
    sim.kill_etcd(standby)
    sim.run(300)
    assert (sim.learners(), sim.current().gone) == ([standby], set())


def test_a_standby_with_an_expired_certificate_makes_way_for_a_replacement(begin: Begin, seed: int) -> None:
    sim = with_files(begin, seed, 4)
    (standby,) = sim.learners()
    sim.tls.expire(standby, ports=[Port.CLIENT])
    sim.kill_etcd(standby)
    sim.terminate(next(each for each in sim.voters() if each != the_leader(sim)))
    replacement = sim.launch()
    sim.run_until(lambda: replacement in sim.voters(), within=180)  # one `join_timeout`, and not two


@pytest.mark.tier("night")
def test_two_instances_with_expired_certificates_make_way_for_a_replacement(begin: Begin, seed: int) -> None:
    sim = with_files(begin, seed, 4)
    (standby,) = sim.learners()
    second = sim.launch()
    sim.run(10)
    sim.tls.expire(standby, second, ports=[Port.CLIENT])
    sim.kill_etcd(standby)
    sim.run_until(lambda: sim.learners() == [second], within=180)
    sim.terminate(next(each for each in sim.voters() if each != the_leader(sim)))
    replacement = sim.launch()
    sim.run_until(lambda: replacement in sim.voters(), within=180)


def test_an_agent_with_an_expired_certificate_drops_no_voter_from_dns(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, operators_files=True, names=NAMES)
    sim.run_until(lambda: published(sim) == serving(sim), within=60)
    sim.tls.expire(the_leader(sim), ports=[Port.CLIENT])
    sim.kill_etcd(a_follower(sim))
    sim.run(90)
    assert published(sim) == serving(sim)


@pytest.mark.parametrize("instances", [1, 3, 4])
def test_a_changed_bundle_restarts_each_member_once_and_the_leader_last(
    begin: Begin, seed: int, instances: int
) -> None:
    sim = with_files(begin, seed, instances)
    leader = sim.leader_agent().name
    sim.tls.trust({1, 2})
    assert most_away(sim, lambda: all_trust(sim, 1, 2) and sim.whole(), within=300) <= 1
    assert reloads(sim)[-1] == leader
    sim.tls.renew(issuer=2)
    sim.run(60)
    assert len(reloads(sim)) == instances
    sim.tls.trust({2})
    assert most_away(sim, lambda: all_trust(sim, 2) and sim.whole(), within=300) <= 1
    sim.run(60)
    assert len(reloads(sim)) == 2 * instances


@pytest.mark.parametrize("instances", [1, 3])
def test_a_changed_bundle_starts_no_other_version(begin: Begin, seed: int, instances: int) -> None:
    sim = with_files(begin, seed, instances)
    for machine in sim.machines.values():
        machine.etcd = "3.7.0"
    sim.tls.trust({1, 2})
    assert_writes_go_on(sim, 200)
    assert reloads(sim) == []
    for machine in sim.machines.values():
        machine.etcd = machine.runs
    sim.run_until(lambda: all_trust(sim, 1, 2) and sim.whole(), within=300)


def test_bundles_may_arrive_at_any_time(begin: Begin, seed: int) -> None:
    sim = with_files(begin, seed, 5)
    for name in sim.live():
        sim.after(sim.random.uniform(0, 30), lambda name=name: sim.tls.trust({1, 2}, name))
    assert most_away(sim, lambda: all_trust(sim, 1, 2) and sim.whole(), within=600) <= 1


@pytest.mark.parametrize("fault", ["all expired", "another's expired", "the old authority dropped", "all at once"])
def test_no_restart_while_the_quorum_lives_on_old_connections(begin: Begin, seed: int, fault: str) -> None:
    sim = with_files(begin, seed)
    sim.tls.trust({2} if fault == "the old authority dropped" else {1, 2})
    if fault == "all at once":
        sim.tls.renew(issuer=2)
    elif "expired" in fault:
        sim.tls.expire(*([sim.leader_agent().name] if fault == "another's expired" else []), ports=[Port.PEER])
    assert_writes_go_on(sim, 200)
    assert reloads(sim) == []
    sim.tls.trust({1, 2})
    sim.tls.renew(issuer=1)
    sim.run_until(lambda: all_trust(sim, 1, 2) and sim.whole(), within=300)


def test_the_last_member_restarts_although_the_new_certificates_came_too_early(begin: Begin, seed: int) -> None:
    sim = with_files(begin, seed)
    sim.tls.trust({1, 2})
    sim.run_until(lambda: len(reloads(sim)) == 2 and all(each.answers for each in sim.machines.values()), within=300)
    sim.tls.renew(issuer=2)
    sim.run_until(lambda: all_trust(sim, 1, 2) and sim.whole(), within=120)
