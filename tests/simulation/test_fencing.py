"""How soon the members of a replaced generation stop, and what the operator is told until then."""

from dataclasses import replace

import pytest

from agent.bucket.client import record_key
from agent.loop.facts import Reads
from agent.loop.planning import plan
from agent.loop.rounds import with_due
from agent.model.ids import InstanceId
from agent.summary.values import Health
from tests.simulation.scenes.scenarios import a_follower
from tests.simulation.simulator.operators.commands import run_command
from tests.simulation.simulator.sim import Sim


def serving() -> Sim:
    sim = Sim(1, has_status=True)
    sim.run_until(sim.whole, within=300)
    sim.run(30)
    return sim


def recover(sim: Sim, *options: str) -> str:
    """Return the last line of the command."""
    ended = run_command(sim, ("etcd-asg-agent", "recover", *options, "--replace-living-cluster"), sim.live()[0])
    assert ended.code == 0, ended.text
    return ended.text.splitlines()[-1]


def a_dark_zone(*, together: bool = False) -> tuple[Sim, list[InstanceId]]:
    sim = serving()
    dark = sim.live()[1:]
    for names in [dark] if together else [[each] for each in dark]:
        sim.isolate(*names)
    for each in dark:
        sim.agents[each].faults.down = {"s3", "ec2"}
    sim.run(60)
    return sim, dark


def excluding(names: list[InstanceId]) -> list[str]:
    return [f"--exclude={each}" for each in names]


def advice(sim: Sim) -> str:
    """Return all that status advises on the first instance."""
    return " ".join(each.todo for each in sim.agents[sim.live()[0]].summary().problems)


def run_the_first_generation(sim: Sim) -> bool:
    return any(each.running and each.identity.generation == 1 for each in sim.machines.values())


@pytest.mark.parametrize("source", [(), ("--from", "latest")], ids=["by the agents", "from a snapshot"])
def test_the_operator_is_told_to_end_excluded_instances_until_they_have_rejoined(source: tuple[str, ...]) -> None:
    sim, dark = a_dark_zone()
    end_them = f"top or terminate {' and '.join(dark)}"
    assert end_them in recover(sim, *source, *excluding(dark))
    sim.run(5)
    for _ in range(30):
        assert "Bring back" not in advice(sim)
        sim.run(1)
    s = sim.agents[sim.live()[0]].summary()
    assert (s.health, end_them in s.todo, "later writes" in s.todo) == (Health.DEGRADED, True, True)

    for each in dark:
        sim.agents[each].faults.down = set()
    sim.run(10)
    for each in dark:
        sim.heal(each)
    sim.run_until(sim.whole, within=300)
    sim.hang(dark[0])
    sim.kill_agent(sim.live()[0])
    sim.run(30)
    assert advice(sim).startswith(f"Bring back {dark[0]}"), "it is a member like any other"


@pytest.mark.parametrize("together", [False, True])
def test_a_dark_zone_is_fenced_as_soon_as_it_reaches_the_bucket(together: bool) -> None:
    sim, dark = a_dark_zone(together=together)
    recover(sim, "--from", "latest", *excluding(dark))
    sim.run(120)
    assert all(sim.machines[each].running for each in dark), "an unreadable bucket stops no member"
    for each in dark:
        sim.agents[each].faults.down = set()
    sim.run_until(lambda: not run_the_first_generation(sim), within=2)


def test_a_restore_over_a_living_cluster_begins_within_seconds() -> None:
    sim = serving()
    recover(sim, "--from", "latest")
    sim.run_until(lambda: not run_the_first_generation(sim), within=5)


def test_an_excluded_instance_that_blocks_the_next_recovery_is_named_again() -> None:
    sim, dark = a_dark_zone()
    recover(sim, *excluding(dark))
    sim.run(60)
    sim.reboot(sim.live()[0], wipe=True)
    sim.run(60)
    assert advice(sim).startswith(f"Run `recover --exclude` again for {' and '.join(dark)}")


def test_a_follower_that_is_told_of_a_record_finds_it_beyond_skipped_numbers() -> None:
    sim = serving()
    sim.interleave, agent = 0, sim.agents[a_follower(sim)]
    later = replace(sim.newest(), generation=5)
    sim.objects[record_key(5)] = (later.to_json(), sim.now)
    told = with_due(agent.memory, [Reads.HEAD])
    assert plan(agent.clients, agent.last.observation.me, told, agent.policy).observation.head == later
