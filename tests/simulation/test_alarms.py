"""The module's alarms stay quiet while the production cluster needs no operator, with AWS's own delays."""

import pytest

from agent.summary.alarm import urgency
from tests.kit.alarm_rules import raised_during
from tests.simulation.simulator.ageing import refresh
from tests.simulation.simulator.boots import Fate
from tools.bench.modelled_group import AUTOSCALING, Fault, ModelledSim

pytestmark = pytest.mark.tier("release")


def cluster():
    """Return a new cluster, and a list that gets the highest value of each further minute."""
    sim, minutes = ModelledSim(0, AUTOSCALING["hung_grace"], life=(), has_status=True), []

    def send():
        summaries = (agent.summary(watched=False) for agent in list(sim.agents.values()))
        minutes.append(max(map(urgency, filter(None, summaries)), default=None))
        sim.after(60, send)

    send()
    return sim, minutes


def test_a_refresh_raises_neither():
    sim, minutes = cluster()
    refresh(sim)
    sim.run(20 * 60)
    assert raised_during(minutes) == set()


@pytest.mark.parametrize("fault", Fault)
def test_one_lost_instance_raises_neither(fault):
    sim, minutes = cluster()
    sim.strike(1, fault, Fate.HANGS)
    sim.run(40 * 60)
    assert sim.whole()
    assert raised_during(minutes) == set()


@pytest.mark.timeout(1200)
def test_a_healthy_day_sends_only_zeros():
    sim, minutes = cluster()
    sim.run(24 * 3600)
    assert len(minutes) >= 24 * 60
    assert set(minutes) == {0}
