"""No failure of a service, and no wrong answer from one, changes a healthy cluster."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.model.aws.fleet import Fleet
from agent.model.ids import MemberId
from agent.summary.intake.failing_services import failing_services_in
from tests.kit.selection import crossed, only
from tests.simulation.scenes.scenarios import Begin, a_follower, backed_up, lose, recovers, replace_the_lost, set_faults
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.sim import Sim

A_WHILE = 600


def healthy(begin: Begin, seed: int, instances: int = 3) -> Sim:
    sim = begin(seed, instances)
    sim.run_until(sim.whole, within=60)
    sim.run(sim.random.uniform(0, 60))
    return sim


def state_of(sim: Sim) -> tuple[object, ...]:
    """Return what must not change: the member list, the etcd processes and the generations' documents."""
    members = sorted(sim.current().members.items())
    processes = [(each.id, each.running, each.starts, each.stops, len(each.quarantine)) for each in machines(sim)]
    return (*members, *processes, sorted(key for key in sim.objects if key.startswith("generations/")))


def machines(sim: Sim) -> list[Machine]:
    return [each for _, each in sorted(sim.machines.items())]


def down(agent: Agent, service: str) -> None:
    agent.faults.down = {service}


def refusing(agent: Agent, service: str) -> None:
    agent.faults.refuse = {service}


def garbled(agent: Agent, service: str) -> None:
    agent.faults.garbled = {service}


@pytest.mark.parametrize(
    ("service", "fails"), crossed(["s3", "ec2", "imds", "etcd", "host"], [down, refusing, garbled])
)
@pytest.mark.parametrize("all_agents", only([True, False], True), ids=["everywhere", "beside the leader"])
def test_a_failing_service_changes_nothing(
    begin: Begin, service: str, fails: Callable[[Agent, str], None], all_agents: bool
) -> None:
    sim = healthy(begin, len(service))
    before, written = state_of(sim), sim.writes()
    for agent in sim.agents.values() if all_agents else [sim.leader_agent()]:
        fails(agent, service)
    sim.run(A_WHILE)
    assert state_of(sim) == before
    assert sim.writes() > written
    for agent in sim.agents.values():
        agent.faults = sim.weather()
    sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("rate", only([0.1, 0.5, 0.9], 0.5))
def test_flaky_services_change_nothing(begin: Begin, rate: float) -> None:
    sim = healthy(begin, 7)
    before, written = state_of(sim), sim.writes()
    for agent in sim.agents.values():
        agent.faults = Faults(flaky=rate, storms=rate, lost_replies=rate)
    sim.run(A_WHILE)
    assert state_of(sim) == before
    assert sim.writes() > written


@pytest.mark.parametrize(("service", "fails"), crossed(["s3", "ec2", "imds"], [down, refusing, garbled]))
def test_an_agent_that_starts_during_an_outage_adopts_its_etcd(
    begin: Begin, service: str, fails: Callable[[Agent, str], None]
) -> None:
    sim = healthy(begin, len(service))
    before = state_of(sim)
    for name in sim.live():
        sim.kill_agent(name)
        fails(sim.agents[name], service)
    sim.run(600)
    assert state_of(sim) == before


def nothing_listed(fleet: Fleet) -> Fleet:
    return Fleet((), ())


def all_denied(fleet: Fleet) -> Fleet:
    return Fleet((), fleet.groups, frozenset(each.id for each in fleet.instances))


def no_groups(fleet: Fleet) -> Fleet:
    return replace(fleet, groups=())


def one_instance_only(fleet: Fleet) -> Fleet:
    return replace(fleet, instances=fleet.instances[:1])


def a_capacity_of_zero(fleet: Fleet) -> Fleet:
    return replace(fleet, groups=tuple(replace(each, desired_capacity=0) for each in fleet.groups))


def stale(fleet: Fleet) -> Fleet:
    return fleet


@pytest.mark.parametrize(
    "answer", [nothing_listed, all_denied, no_groups, one_instance_only, a_capacity_of_zero, stale]
)
@pytest.mark.parametrize("older_than_an_hour", only([False, True], True))
def test_a_wrong_answer_of_ec2_changes_nothing(
    begin: Begin, answer: Callable[[Fleet], Fleet], older_than_an_hour: bool
) -> None:
    sim = healthy(begin, 3, instances=5)
    if older_than_an_hour:
        sim.skip(4000)
    before = state_of(sim)
    true = sim.leader_agent().cloud.fleet(read_groups_again=True)
    for agent in sim.agents.values():
        agent.cloud.frozen = answer(true)
    sim.run(300)
    assert state_of(sim) == before


def test_while_s3_is_down_no_replacement_joins_and_its_agent_says_so(begin: Begin) -> None:
    sim = healthy(begin, 0)
    sim.weather = lambda: Faults(down={"s3"})
    set_faults(sim, down={"s3"})
    sim.terminate(a_follower(sim))
    new = sim.agents[sim.launch()]
    sim.run(A_WHILE)
    assert len(sim.voters()) == 2
    for agent in sim.agents.values():
        assert [each.service for each in failing_services_in(agent.last.observation, agent.memory)] == ["the bucket"]
    set_faults(sim, down=set())
    sim.run(60)
    assert new.name in sim.voters()
    assert not any(failing_services_in(each.last.observation, each.memory) for each in sim.agents.values())


@pytest.mark.parametrize("seed", only(range(3), 0))
def test_an_instance_that_ec2_refuses_starts_as_an_initial_member(begin: Begin, seed: int) -> None:
    """Its clock is ten minutes ahead, which S3 accepts."""
    sim = begin(seed, 3)
    late = sim.live()[seed]
    sim.set_clock(late, 600)
    sim.agents[late].faults.refuse.add("ec2")
    sim.run_until(sim.whole, within=30)
    assert late in sim.voters()


def test_an_instance_that_ec2_refuses_restores_as_an_initial_member(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    lose(sim, *sim.live())
    late, *_ = replace_the_lost(sim, within=0)
    sim.agents[late].faults.refuse.add("ec2")
    recovers(sim)
    assert late in sim.voters()


@pytest.mark.parametrize("harm", ["record", "formed"])
def test_a_deleted_marker_stops_no_etcd(begin: Begin, harm: str) -> None:
    """A lifecycle rule or an operator deletes documents. The cluster keeps running, and no data is quarantined."""
    sim = healthy(begin, 5)
    for key in [key for key in sim.objects if harm == "record" or key.endswith("formed.json")]:
        del sim.objects[key]
    sim.promises.written_once.clear()
    before = [(each.id, each.running, each.starts, len(each.quarantine)) for each in sim.machines.values()]
    for name in sim.live():
        sim.kill_agent(name)
    sim.run(A_WHILE)
    assert [(each.id, each.running, each.starts, len(each.quarantine)) for each in sim.machines.values()] == before
    assert len(sim.lineages) == 1
    if harm == "record":
        assert {agent.rule for agent in sim.agents.values()} <= {"bucket-behind-disk", "file-report"}


@pytest.mark.parametrize("seed", only(range(5), 0))
def test_an_isolated_member_is_neither_removed_nor_restarted(begin: Begin, seed: int) -> None:
    sim = healthy(begin, seed)
    ids: list[MemberId] = sorted(sim.current().members)
    away = sim.live()[seed % 3]
    sim.isolate(away)
    sim.run(600)
    assert sorted(sim.current().members) == ids
    assert sim.machines[away].running, "an etcd without a leader is never restarted"
    assert sim.machines[away].starts == 1
