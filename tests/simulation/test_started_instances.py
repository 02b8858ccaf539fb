"""Stopped instances of the production example are started again. IMDS then has no lifecycle state for them."""

from tests.simulation.scenes.scenarios import Begin, a_follower, whole
from tests.simulation.simulator.boots import Fate
from tools.bench.modelled_group import AUTOSCALING, Fault, ModelledSim


def test_members_that_are_started_in_their_terminating_hooks_hand_the_cluster_over() -> None:
    sim = ModelledSim(0, AUTOSCALING["hung_grace"])
    sim.strike(3, Fault.STOPPED, Fate.DENIED)  # an operator starts them
    sim.run(180)
    assert {victim.lifecycle for victim in sim.victims} == {"Terminating:Wait"}
    for victim in sim.victims:
        sim.reboot(victim.id, after=60)

    sim.run_until(lambda: all(victim.lifecycle != "Terminating:Wait" for victim in sim.victims), within=900)

    assert sim.serving_voters(), "the hooks have timed out, and the quorum has ended with the instances"
    assert len(sim.records) == 1


def test_a_follower_that_was_once_stopped_notices_its_termination_within_seconds(begin: Begin) -> None:
    sim = whole(begin, 0)
    follower = sim.machines[a_follower(sim)]
    sim.stop(follower.id)
    sim.reboot(follower.id)
    sim.run(60)
    assert sim.whole()

    sim.terminate_with_hook(follower.id)

    sim.run_until(lambda: follower.may_go, within=45)
