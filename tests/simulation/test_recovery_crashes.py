"""An agent may die at any step of a recovery. It or another agent continues from the stored state."""

from collections.abc import Iterator, Sequence
from functools import partial

import pytest

from agent.model.ids import InstanceId
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import (
    TIMES,
    Begin,
    Death,
    backed_up,
    every_seed,
    lose,
    recovers,
    replace_the_lost,
    seeds,
    source,
    the_agent_alone,
    the_instance,
    the_instance_and_its_disk,
    the_instance_is_terminated,
    whole,
    will_die,
    writes_on,
)
from tests.simulation.simulator.sim import Sim

EFFECTS = range(18)
"""The effects of a recovery: report, stop, task, report, record, fence, stop, quarantine, identity, claim, tasks, …"""
STEPS = range(10)
"""The task steps: six of the rescue, two of the download and three of the restore."""
MOMENTS = [
    (effect, moment)
    for effect in EFFECTS
    for moment in ("before", "after")
    if TIMES > 1 or moment == "after" or effect == 0
] + [(step, "task") for step in STEPS]
"""By default one moment in each gap, because after effect n is almost the same as before effect n + 1."""
WITHIN = 400


WITH_ITS_DISK: list[Death] = [the_agent_alone, the_instance]
AND_WITHOUT: list[Death] = [*WITH_ITS_DISK, the_instance_and_its_disk, the_instance_is_terminated]


def some(deaths: Sequence[Death], nth: int) -> Iterator[tuple[int, Death]]:
    """Pair each seed with the next kind of death. With more seeds, every kind meets every step."""
    return ((seed, deaths[seed % len(deaths)]) for seed in every_seed(1, first=nth))


def recovers_somehow(sim: Sim) -> None:
    """Run until a later generation is whole. Generation 2 may be lost, too."""
    sim.run_until(lambda: max(sim.records) > 1 and sim.whole(), within=WITHIN)


def two_of_three_lost(sim: Sim, *, restarted: bool) -> InstanceId:
    """Lose two of three, and return the survivor just before the loss is proven."""
    survivor, *lost = sim.random.sample(sim.live(), 3)
    lose(sim, *lost)
    if restarted:
        sim.reboot(survivor)
    replace_the_lost(sim, within=20)
    until_the_roll_call(sim, survivor)
    return survivor


def until_the_roll_call(sim: Sim, name: InstanceId) -> None:
    """Run until this agent has found it. Its next effect is the report that the proof still lacks."""
    sim.run_until(lambda: bool(sim.agents[name].memory.recovery.roll_call), within=WITHIN)
    assert sim.agents[name].memory.recovery.proven_loss is None


@pytest.mark.parametrize(("effect", "moment"), only(MOMENTS, *MOMENTS[::5]))
def test_the_only_survivor_dies_at_any_step_and_comes_back(begin: Begin, effect: int, moment: str) -> None:
    for seed, death in some(WITH_ITS_DISK, effect):
        sim = whole(begin, seed, interleave=0.1)
        survivor = two_of_three_lost(sim, restarted=seed % 3 == 0)
        held = writes_on(sim, survivor)
        will_die(sim.agents[survivor], moment, effect, death)
        recovers(sim, within=WITHIN)
        assert held <= sim.kept()


@pytest.mark.parametrize(("effect", "moment"), only(MOMENTS, *MOMENTS[2::5]))
def test_a_survivor_that_dies_for_good_leaves_another_or_a_snapshot(begin: Begin, effect: int, moment: str) -> None:
    """Five voters with two survivors, or three with one and a snapshot in the bucket."""
    for seed, death in some(AND_WITHOUT, effect):
        size = 5 if seed % 3 else 3
        sim = backed_up(begin, seed, size, interleave=0.1)
        lose(sim, *sim.random.sample(sim.live(), size - size // 2))
        best = max(sim.live(), key=lambda name: sim.machines[name].data.position)  # type: ignore[union-attr]
        replace_the_lost(sim, within=20)
        if moment != "task":
            until_the_roll_call(sim, best)
        will_die(sim.agents[best], moment, effect, death)
        recovers_somehow(sim)


@pytest.mark.parametrize("step", only(range(6), 1, 3))
def test_a_restorer_dies_in_the_middle_of_a_task(begin: Begin, step: int) -> None:
    """Only a snapshot is left. An agent dies while it downloads or restores it, and the others continue."""
    for seed, death in some(AND_WITHOUT, step):
        sim = backed_up(begin, seed, interleave=0.1)
        lose(sim, *sim.live())
        new = sim.random.choice(replace_the_lost(sim, within=20))
        will_die(sim.agents[new], "task", step, death)
        recovers_somehow(sim)


@pytest.mark.parametrize("seed", seeds(2))
def test_recovery_survives_repeated_kills_and_reboots(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    survivor, *lost = sim.random.sample(sim.live(), 3)
    lose(sim, *lost)
    held = writes_on(sim, survivor)
    replace_the_lost(sim)
    for _ in range(30):
        sim.run(sim.random.uniform(5, 45))
        verb = sim.random.choice((sim.kill_agent, sim.reboot))
        verb(sim.random.choice(sim.live()))
    recovers(sim, within=WITHIN)
    assert held <= sim.kept()


@pytest.mark.parametrize("seed", seeds(2))
def test_recovery_survives_failed_tasks_and_lost_replies(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, interleave=0.2)
    survivor, *lost = sim.random.sample(sim.live(), 3)
    lose(sim, *lost)
    replace_the_lost(sim)
    for agent in sim.agents.values():
        agent.faults.tasks_fail, agent.faults.lost_replies, agent.faults.storms = 0.1, 0.2, 0.3
    recovers(sim, within=900)
    assert source(sim) == f"survivor {survivor}"


@pytest.mark.parametrize("seed", seeds(2))
def test_a_log_that_cannot_be_rescued_gives_way_to_the_next_best(begin: Begin, seed: int) -> None:
    """The best of two survivors, or the only one and a snapshot."""
    size = 5 if seed % 2 else 3
    sim = backed_up(begin, seed, size)
    lose(sim, *sim.random.sample(sim.live(), size - size // 2))
    for name in sim.live():
        sim.reboot(name)  # so that its log is all that it can be rescued from
    best = max(sim.live(), key=lambda name: (*sim.machines[name].data.position, name))  # type: ignore[union-attr]
    sim.machines[best].cannot_be_rescued = True
    replace_the_lost(sim)
    recovers(sim, within=WITHIN)
    assert source(sim) != f"survivor {best}"


# ---- a second loss


@pytest.mark.parametrize("seed", seeds(2))
def test_generation_2_is_lost_before_it_formed(begin: Begin, seed: int) -> None:
    """Generation 3 starts from the same source snapshot, or from an initial member of 2 that had started."""
    sim = whole(begin, seed)
    survivor, *lost = sim.random.sample(sim.live(), 3)
    lose(sim, *lost)
    held = writes_on(sim, survivor)
    replace_the_lost(sim, within=20)
    sim.run_until(lambda: 2 in sim.records, within=200)
    sim.run(sim.random.uniform(0, 8))
    if sim.formed(2):
        return
    initial_members = [InstanceId(name) for name in sim.newest().founders]
    lose(sim, *(initial_members if seed % 2 else sim.random.sample(initial_members, 2)))
    replace_the_lost(sim, within=20)
    sim.run_until(lambda: 3 in sim.records and sim.whole(), within=WITHIN)
    assert held <= sim.kept()


@pytest.mark.tier("night")
@pytest.mark.parametrize("seed", seeds(2))
def test_one_loss_after_another(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    for generation in (2, 3, 4):
        survivor, *lost = sim.random.sample(sim.live(), 3)
        lose(sim, *lost)
        held = writes_on(sim, survivor)
        replace_the_lost(sim)
        recovers(sim, generation)
        assert held <= sim.kept()
        sim.run(sim.random.uniform(5, 60))


# ---- initial members that never formed


@pytest.mark.parametrize("seed", seeds(2))
@pytest.mark.parametrize("harm", ["moved", "terminated", "wiped"])
def test_a_cluster_forms_after_its_initial_members_are_lost(begin: Begin, seed: int, harm: str) -> None:
    """They give up their places in the record, and generation 2 starts empty."""
    sim = begin(seed, 3)
    sim.run_until(lambda: 1 in sim.records, within=60)
    for name in sim.random.sample(sim.live(), 2 + seed % 2):
        if harm == "moved":
            sim.reboot(name, ip=f"10.9.0.{len(sim.story)}", after=sim.random.uniform(0, 20))
        elif harm == "wiped":
            sim.reboot(name, wipe=True, after=sim.random.uniform(0, 20))
        else:
            sim.terminate(name)
    replace_the_lost(sim)
    sim.run_until(sim.whole, within=WITHIN)
    assert len(sim.voters()) == 3


@pytest.mark.parametrize("seed", seeds(2))
@pytest.mark.parametrize("effect", [3, 4])
def test_initial_members_that_moved_right_after_their_claim_withdraw_it(begin: Begin, seed: int, effect: int) -> None:
    """They have claimed but not started, and the claim is useless at the new address."""
    sim = begin(seed, 3)
    for count, name in enumerate(sim.random.sample(sim.live(), 2)):
        will_die(sim.agents[name], "before", effect, partial(_moves, ip=f"10.9.0.{count + 1}"))
    sim.run_until(sim.whole, within=WITHIN)
    assert len(sim.voters()) == 3


def _moves(sim: Sim, name: InstanceId, ip: str) -> None:
    sim.reboot(name, ip=ip)
