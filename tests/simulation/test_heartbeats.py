"""A failed heartbeat blocks no other action, and a voter that a hook keeps waits for its replacement."""

from functools import partial

import pytest

from agent.model.aws.fleet import Transition
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.known import UnknownReason
from tests.kit.selection import only
from tests.simulation.scenes import scenarios
from tests.simulation.simulator.fakes.fake_services import SimCloud
from tests.simulation.simulator.sim import Sim

SEEDS = scenarios.seeds(2)


NOT_ALLOWED = Refused("not authorized to perform: autoscaling:RecordLifecycleActionHeartbeat")
NO_REPLY = Unavailable(UnknownReason.TIMEOUT, "autoscaling does not answer")


def fail_to_heartbeat(sim: Sim, fault: CallError = NOT_ALLOWED) -> None:
    def fail(_: object) -> None:
        raise fault

    for agent in sim.agents.values():
        agent.cloud.heartbeat_hook = fail  # type: ignore[assignment]


@pytest.mark.parametrize("fault", [NOT_ALLOWED, NO_REPLY], ids=["refused", "no-reply"])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_terminating_voter_leaves_although_heartbeats_fail(
    begin: scenarios.Begin, seed: int, fault: CallError
) -> None:
    """For some minutes the others have no quorum without it."""
    sim = scenarios.whole(begin, seed)
    fail_to_heartbeat(sim, fault)
    name = scenarios.a_follower(sim)
    other = next(each for each in sim.live() if each not in (name, scenarios.the_leader(sim)))
    sim.freeze_etcd(other)
    sim.terminate_with_hook(name)
    sim.run(400)
    sim.thaw_etcd(other)
    sim.run_until(lambda: name not in sim.voters(), within=120)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_launching_instance_joins_although_heartbeats_fail(begin: scenarios.Begin, seed: int) -> None:
    """For some minutes no quorum answers."""
    sim = scenarios.whole(begin, seed)
    stopped = sim.live()[:2]
    for each in stopped:
        sim.freeze_etcd(each)
    newcomers = [sim.launch() for _ in range(2)]
    for each in newcomers:
        sim.machines[each].lifecycle = "Pending:Wait"
    fail_to_heartbeat(sim)
    sim.run(400)
    scenarios.lose(sim, *stopped)
    scenarios.recovers(sim)
    sim.run_until(lambda: len(sim.voters()) == 3, within=300)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_last_log_is_rescued_although_heartbeats_fail(begin: scenarios.Begin, seed: int) -> None:
    """The surviving member is terminating. The others are silent for some minutes before they are terminated."""
    sim = scenarios.whole(begin, seed)
    *silent, survivor = sim.live()
    for each in silent:
        sim.freeze_etcd(each)
    fail_to_heartbeat(sim)
    sim.terminate_with_hook(survivor)
    for _ in range(3):
        sim.launch()
    sim.run(400)
    scenarios.lose(sim, *silent)
    scenarios.recovers(sim, within=600)


@pytest.mark.parametrize("trouble", ["a load balancer drains first", "ec2 does not answer for 20 s"])
@pytest.mark.parametrize("seed", SEEDS)
def test_the_second_of_two_waits_for_a_replacement(begin: scenarios.Begin, seed: int, trouble: str) -> None:
    """With a load balancer `Terminating:Wait` begins when the connections are drained (300 s by default)."""
    sim = scenarios.whole(begin, seed)
    going = sim.live()[:2]
    for name in going:
        sim.terminate_with_hook(name, early=60 if trouble.startswith("a load") else 0)
        if trouble.startswith("ec2"):
            sim.agents[name].faults.down = {"ec2"}
            sim.after(20, partial(setattr, sim.agents[name].faults, "down", set()))
        sim.launch(after=90)
    assert scenarios.fewest_voters(sim, lambda: all(scenarios.is_gone(sim, each) for each in going), within=400) >= 2
    sim.run_until(sim.whole, within=120)


def no_launching_hook(cloud: SimCloud, transition: Transition) -> None:
    if transition is Transition.LAUNCHING:
        raise Refused("the group has no launching hook that waits for the agent")
    SimCloud.heartbeat_hook(cloud, transition)


@pytest.mark.tier("night")
@pytest.mark.parametrize("pending", only([True, False], True))
@pytest.mark.parametrize("seed", SEEDS)
def test_a_missing_launching_hook_does_not_affect_the_terminating_one(
    begin: scenarios.Begin, seed: int, pending: bool
) -> None:
    """Each instance may still be `Pending` when its agent starts. Much later, EC2 is down for 20 s."""
    sim = begin(seed, 3)
    for name in sim.live():
        cloud = sim.agents[name].cloud
        cloud.heartbeat_hook = partial(no_launching_hook, cloud)  # type: ignore[method-assign]
        if pending:
            sim.machines[name].lifecycle = "Pending"
            sim.after(25, partial(setattr, sim.machines[name], "lifecycle", "InService"))
    sim.run_until(sim.whole, within=120)
    sim.run(3600)
    going = sim.live()[:2]
    for name in going:
        sim.terminate_with_hook(name)
        sim.agents[name].faults.down = {"ec2"}
        sim.after(20, partial(setattr, sim.agents[name].faults, "down", set()))
        sim.launch(after=90)
    assert scenarios.fewest_voters(sim, lambda: all(scenarios.is_gone(sim, each) for each in going), within=400) >= 2


@pytest.mark.parametrize("silent", [20, 60])
@pytest.mark.parametrize("seed", SEEDS)
def test_an_aws_timeout_is_not_taken_for_a_refused_heartbeat(begin: scenarios.Begin, seed: int, silent: int) -> None:
    """The hook of terraform-example lasts for 600 s without a heartbeat."""
    sim = scenarios.whole(begin, seed)
    going = sim.live()[:2]
    for name in going:
        sim.terminate_with_hook(name)
        sim.time_out(name, 600)
        sim.launch(after=120)
    sim.run(20)
    for name in going:
        if name in sim.agents:
            sim.agents[name].faults.down = {"ec2"}
            sim.after(silent, partial(setattr, sim.agents[name].faults, "down", set()))
    assert scenarios.fewest_voters(sim, lambda: all(scenarios.is_gone(sim, each) for each in going), within=400) >= 2
