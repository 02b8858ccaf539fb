"""Scaling to zero with lifecycle hooks: every instance terminates, and the next fleet has every write."""

import pytest

from agent.model.decision.tasks import TaskRunning
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import Begin, recovers, replace_the_lost, seeds, snapshots, whole

ANOTHER_HOOK = 300
"""Seconds for which a third-party hook keeps an instance after the agent has completed its own."""

WITHIN = 300
"""Seconds: each voter's wait for a standby learner, the leaderless grace, reports, and a rescue."""


@pytest.mark.parametrize("seed", seeds(4))
@pytest.mark.parametrize("size", only([2, 3, 5], 3))
def test_all_instances_terminate_and_no_write_is_lost(begin: Begin, seed: int, size: int) -> None:
    """That includes a member that never learns of its removal by the last voter."""
    sim = whole(begin, seed, size, interleave=0.2)
    acknowledged = sim.acknowledged()
    sim.desired = 0
    for name in sim.live():
        sim.terminate_with_hook(name)
    sim.run_until(lambda: not any(each.exists for each in sim.machines.values()), within=WITHIN)
    sim.desired = 3
    replace_the_lost(sim)
    recovers(sim)
    assert acknowledged <= sim.kept()


@pytest.mark.parametrize("seed", seeds(4))
def test_a_removed_member_completes_its_hook_without_a_quorum(begin: Begin, seed: int) -> None:
    """The last voter may stop within the second that a removed member's etcd takes to end."""
    sim = whole(begin, seed)
    acknowledged, last = sim.acknowledged(), sim.leader_agent().name
    followers, sim.desired = [each for each in sim.live() if each != last], 0
    for name in followers:
        sim.terminate_with_hook(name)
        sim.run_until(lambda name=name: name not in sim.voters(), within=WITHIN)  # type: ignore[misc]
        sim.isolate(name)
    sim.run_until(lambda: not any(sim.machines[each].exists for each in followers), within=WITHIN)
    sim.terminate_with_hook(last)
    sim.run_until(lambda: not sim.machines[last].exists, within=WITHIN)
    sim.desired = 3
    replace_the_lost(sim)
    recovers(sim)
    assert acknowledged <= sim.kept()


@pytest.mark.parametrize("meanwhile", only(["held", "restarted", "without-s3"], "restarted"))
@pytest.mark.parametrize("seed", seeds(4))
def test_a_member_never_serves_after_completing_its_hook(begin: Begin, seed: int, meanwhile: str) -> None:
    """Later writes would not be saved: the next fleet starts from the snapshot without waiting."""
    sim = whole(begin, seed, 1)
    name = sim.live()[0]
    sim.desired = 0
    sim.terminate_with_hook(name, other_hook=ANOTHER_HOOK)
    sim.run_until(lambda: sim.machines[name].may_go, within=WITHIN)
    if meanwhile == "held":
        sim.hold()
        sim.run(150)
        sim.release()
    sim.desired = 3
    for _ in range(3):
        sim.launch(after=sim.random.uniform(0, 30))
    if meanwhile == "restarted":
        sim.kill_agent(name)
    if meanwhile == "without-s3":
        sim.agents[name].faults.down = {"s3"}
        sim.after(60, sim.agents[name].faults.down.clear)
    recovers(sim)
    assert sim.machines[name].exists
    sim.run_until(lambda: not sim.machines[name].exists, within=ANOTHER_HOOK)
    assert sim.acknowledged() <= sim.kept()


@pytest.mark.parametrize("seed", seeds(4))
def test_a_hold_in_the_middle_of_the_last_save_keeps_the_cluster(begin: Begin, seed: int) -> None:
    """The agent reads the hold again before it fences its data."""
    sim = whole(begin, seed, 1)
    sim.run(40)
    name, sim.desired = sim.live()[0], 0
    sim.terminate_with_hook(name)
    sim.run_until(lambda: isinstance(sim.agents[name].task_runner.work, TaskRunning), within=WITHIN)
    sim.hold()
    sim.run(60)
    assert sim.machines[name].running
    before = sim.writes()
    sim.run(60)
    assert sim.writes() > before


@pytest.mark.parametrize("seed", seeds(4))
def test_an_idle_fleet_whose_clocks_were_ahead_goes_to_zero_as_soon(begin: Begin, seed: int) -> None:
    """The last snapshot has the revision of the scheduled one and an earlier name. It is still the source."""
    sim = begin(seed, 3)
    for name in sim.live():
        sim.set_clock(name, 3600)
    sim.run_until(sim.whole, within=120)
    sim.raft.idle = True
    sim.run(400)
    scheduled = snapshots(sim)
    for name in sim.live():
        sim.set_clock(name, 0)
    sim.desired = 0
    for name in sim.live():
        sim.terminate_with_hook(name)
    sim.run_until(lambda: not any(each.exists for each in sim.machines.values()), within=WITHIN)
    (last,) = set(snapshots(sim)) - set(scheduled)
    sim.raft.idle, sim.desired = False, 3
    replace_the_lost(sim)
    recovers(sim)
    begun_with = sim.newest().seed
    assert begun_with is not None
    assert begun_with.manifest == last.manifest_key
