"""A recovery waits only for what is unknown. The times are virtual, and include the simulation's slow tasks."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.policy import DEFAULT_GRACE
from tests.simulation.scenes.scenarios import RECOVERY, Begin, backed_up, lose, recovers, replace_the_lost, seeds
from tests.simulation.simulator.sim import Sim

GRACE = DEFAULT_GRACE.total_seconds()

pytestmark = pytest.mark.parametrize("seed", seeds(6))


def seconds_to_the_proof(sim: Sim) -> float:
    def is_proven() -> bool:
        return any(each.memory.recovery.proven_loss for each in sim.agents.values())

    took = sim.run_until(is_proven, RECOVERY)
    recovers(sim)
    return took


@pytest.mark.parametrize("lost", [2, 3])
def test_new_agents_do_not_wait_for_members_that_were_terminated_long_ago(begin: Begin, seed: int, lost: int) -> None:
    sim = backed_up(begin, seed)
    lose(sim, *sim.random.sample(sim.live(), lost))
    for _ in range(lost):
        sim.launch(after=60)
    sim.run(60)
    assert seconds_to_the_proof(sim) < 5


def test_a_survivor_does_not_wait_for_the_grace_either(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    lose(sim, *sim.random.sample(sim.live(), 2))
    replace_the_lost(sim, within=0)
    assert seconds_to_the_proof(sim) < GRACE / 2


def test_a_group_that_launches_nothing_is_recovered_after_the_grace(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    lose(sim, *sim.random.sample(sim.live(), 2))
    assert sim.run_until(lambda: 2 in sim.records, RECOVERY) >= GRACE


def test_a_longer_grace_is_always_awaited(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed, tune=lambda policy: replace(policy, leaderless_grace=timedelta(minutes=2)))
    lose(sim, *sim.live())
    replace_the_lost(sim, within=0)
    assert seconds_to_the_proof(sim) >= 120


def test_the_snapshot_is_fetched_while_the_last_instance_boots(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    lose(sim, *sim.live())
    early = [sim.launch(), sim.launch()]
    sim.launch(after=60)
    sim.run(59)
    assert any(sim.machines[each].seeds for each in early)
    assert list(sim.records) == [1]
    recovers(sim)


def test_a_survivor_uploads_while_the_replacements_boot_and_only_then(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    survivor, *others = sim.live()
    sim.run(10)
    lose(sim, *others)
    sim.launch(after=120)
    sim.launch(after=120)
    sim.run(119)
    assert (list(sim.records), sim.machines[survivor].running) == ([1], True)
    prepared = set(sim.machines[survivor].seeds)
    recovers(sim)
    source = sim.records[2].seed
    assert source is not None
    assert ({source.sha256}, source.source) == (prepared, f"survivor {survivor}")
    assert not any(f"{survivor}'s FetchSeed" in line for line in sim.story)
