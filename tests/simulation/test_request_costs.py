"""The number of AWS calls that a cluster makes when nothing happens."""

from datetime import timedelta

import pytest

from tests.kit.selection import only
from tests.simulation.scenes.scenarios import AN_HOUR, Begin, calls_during, set_faults, settled
from tests.simulation.simulator.sim import Sim


@pytest.mark.parametrize("instances", only([3, 4, 5], 4))
def test_a_steady_cluster_makes_few_aws_calls(begin: Begin, instances: int) -> None:
    """The budget per hour:

    - each agent: 46 calls, 8 for the hold and the handover, and 12 for its lifecycle state
    - the leader's agent: 12 to list the generations
    - each snapshot: 6
    - a standby learner: 6 to read the fleet
    """
    sim = settled(begin, 1, instances)
    sim.run(300)
    calls = calls_during(sim, AN_HOUR, "s3", "ec2")
    taken = sim.now - timedelta(hours=1)
    stored = sum(at > taken for key, (_, at) in sim.objects.items() if key.endswith(".db.zst"))
    assert 11 <= stored <= 12
    assert sum(calls) <= 66 * instances + 12 + 6 * stored + 6 * len(sim.learners()), calls


@pytest.mark.tier("night")
def test_failed_ec2_calls_are_not_repeated_in_every_round(begin: Begin) -> None:
    """Otherwise every member would call a throttled account in every round, and wait for it."""
    sim = settled(begin, 1)
    sim.run(300)
    set_faults(sim, down={"ec2"})
    assert max(calls_during(sim, AN_HOUR, "ec2")) <= 65


def asked_while_idle(sim: Sim) -> int:
    """Return the number of S3 calls in an hour without writes."""
    sim.run(60)
    return sum(calls_during(sim, AN_HOUR, "s3"))


@pytest.mark.tier("night")
def test_a_clock_that_is_set_back_causes_no_extra_s3_calls(begin: Begin) -> None:
    """The last snapshot task ended before the step of the clock."""
    sim = settled(begin, 1)
    sim.raft.idle = True
    sim.run(600)
    for name in sim.live():
        sim.set_clock(name, -6 * 3600)
    assert asked_while_idle(sim) < 200


@pytest.mark.tier("night")
def test_a_restore_test_that_cannot_run_causes_no_extra_s3_calls(begin: Begin) -> None:
    sim = settled(begin, 1)
    sim.raft.idle = True
    for machine in sim.machines.values():
        machine.cannot_test_restores = True
    sim.run(600)
    assert asked_while_idle(sim) < 200
