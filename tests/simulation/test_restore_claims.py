"""A recovered generation forms as soon as a quorum of its initial members can start, whatever the third one does."""

from dataclasses import replace

import pytest

from agent.model.decision.tasks import RestoreSource, TaskRunning
from tests.simulation.scenes.scenarios import (
    Begin,
    backed_up,
    lose,
    recovers,
    replace_the_lost,
    seeds,
    source,
    the_instance_is_terminated,
)
from tests.simulation.simulator.fakes.fake_host import SimHost
from tests.simulation.simulator.sim import Sim


def with_second_record(begin: Begin, seed: int) -> tuple[Sim, list[str]]:
    sim = backed_up(begin, seed)
    lose(sim, *sim.live())
    replace_the_lost(sim, within=20)
    sim.run_until(lambda: 2 in sim.records, within=1500)
    return sim, sorted(sim.records[2].founders)


@pytest.mark.parametrize("seed", seeds(2))
def test_a_late_member_keeps_the_claim_that_the_quorum_needs(begin: Begin, seed: int) -> None:
    sim, (_, late, stopped) = with_second_record(begin, seed)
    sim.reboot(late, after=200)
    sim.stop(stopped)
    sim.run_until(lambda: sim.formed(2), within=300)


@pytest.mark.parametrize("seed", seeds(1))
@pytest.mark.parametrize("key", ["generations/000002/claims/{}.json", "assembly/000002/i-0099.json"])
def test_an_invalid_document_of_another_instance_holds_no_quorum_back(begin: Begin, seed: int, key: str) -> None:
    sim, founders = with_second_record(begin, seed)
    sim.objects[key.format(founders[-1])] = ("{}", sim.now)
    sim.run_until(lambda: sim.formed(2), within=60)


@pytest.mark.parametrize("seed", seeds(2))
def test_a_lone_member_lets_the_next_generation_begin_once_the_others_are_excluded(begin: Begin, seed: int) -> None:
    sim, (lone, *others) = with_second_record(begin, seed)
    for name in others:
        sim.stop(name)
    sim.run(200)
    assert f"recovery waits for {others[0]}" in sim.agents[lone].last.decision.because
    for name in others:
        sim.exclude(name)
    sim.run_until(lambda: 3 in sim.records, within=400)


@pytest.mark.parametrize("seed", seeds(2))
def test_a_lone_member_starts_and_its_log_is_the_next_source_if_its_partners_are_terminated(
    begin: Begin, seed: int
) -> None:
    sim, (lone, *others) = with_second_record(begin, seed)
    for name in others:
        assert f"generations/000002/claims/{name}.json" not in sim.objects
        the_instance_is_terminated(sim, name)
    recovers(sim, 3)
    assert not sim.formed(2)
    assert source(sim) == f"survivor {lone}"
    assert sim.records[3].seed.revision == sim.records[2].known_revision


@pytest.mark.parametrize("seed", seeds(2))
def test_a_lone_member_forms_the_generation_with_its_late_partners(begin: Begin, seed: int) -> None:
    sim, (lone, *others) = with_second_record(begin, seed)
    for name in others:
        sim.kill_agent(name, after=200)
    sim.run_until(lambda: sim.machines[lone].data is not None, within=150)
    recovers(sim, 2)


def test_only_its_own_agent_commits_the_entry_that_an_initial_member_awaits(begin: Begin) -> None:
    """The others serve meanwhile, and any write would end the wait too."""
    sim, (*_, member) = with_second_record(begin, 0)
    machine = sim.machines[member]
    machine.publishes_after = 10**18
    sim.run_until(lambda: sim.formed(2) and machine.data is not None, within=300)
    sim.run(30)

    sim.kill_agent(member, after=60)
    sim.raft.idle = True
    last = sim.current().committed
    machine.publishes_after = last.index
    sim.run(50)
    assert sim.current().committed is last
    assert not machine.answers

    sim.run_until(lambda: machine.answers, within=50)
    recovers(sim, 2)


@pytest.mark.parametrize("seed", seeds(1))
def test_an_invalid_report_of_its_own_holds_no_member_back(begin: Begin, seed: int) -> None:
    sim, founders = with_second_record(begin, seed)
    sim.kill_agent(founders[0], after=0)
    sim.objects[f"assembly/000002/{founders[0]}.json"] = ("{}", sim.now)
    sim.run_until(sim.whole, within=900)


class SlowHost(SimHost):
    """A restore ends right after the disk was read."""

    def disk(self):
        found, runner = super().disk(), self.agent.task_runner
        while isinstance(runner.work, TaskRunning) and isinstance(runner.work.task, RestoreSource):
            runner.step()
        return found


def test_a_restore_that_ends_during_a_rounds_reads_is_not_begun_again(begin: Begin) -> None:
    sim, founders = with_second_record(begin, 0)
    for agent in map(sim.agents.get, founders):
        agent.clients = replace(agent.clients, host=SlowHost(agent))
    recovers(sim)
    restores = [line for line in sim.story if "RestoreSeed is done" in line]
    assert len(restores) == len(founders), restores
