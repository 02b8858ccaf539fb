"""A cluster that is months old recovers as fast as its control, whose group never forgets a termination."""

from datetime import timedelta

import pytest

from agent.model.decision.advice import Do
from tests.simulation.simulator.ageing import USUAL_LIFE, WITHIN, leave, pass_days, refresh
from tests.simulation.simulator.boots import Fate
from tests.simulation.simulator.sim import Sim
from tools.bench.modelled_group import AUTOSCALING, Fault, ModelledSim


def old_cluster(life=USUAL_LIFE, *, forgets=True):
    """The bucket is the user's own, and keeps reports for ever."""
    sim = ModelledSim(0, AUTOSCALING["hung_grace"], life, reports_expire=False)
    if not forgets:
        sim.group_forgets_after = timedelta.max
    return sim


def minutes_until_a_write(sim):
    writes = sim.writes()
    return sim.run_until(lambda: sim.writes() > writes, 3600) / 60


def outage(sim, count, fault):
    sim.strike(count, fault, Fate.HANGS)  # no reboot spares the recovery
    return minutes_until_a_write(sim)


@pytest.mark.tier("release")
@pytest.mark.parametrize(("count", "fault"), [(3, Fault.TERMINATED), (2, Fault.TERMINATED), (3, Fault.HUNG)])
def test_former_members_do_not_delay_a_recovery(count, fault):
    sim = old_cluster()
    assert outage(sim, count, fault) <= outage(old_cluster(forgets=False), count, fault) + 1
    assert sim.newest().cause.evidence["former"]["members"]


def cut_one_off_as_a_learner_is_added(sim):
    follower = next(name for name in sim.live() if name != sim.leader_agent().name)
    sim.launch()
    sim.run_until(lambda: any(not each.name for each in sim.machines[follower].data.members.values()), WITHIN)
    sim.isolate(follower)
    sim.run(30)
    sim.heal(follower)
    sim.run(30)
    leave(sim, follower)


@pytest.mark.tier("push")
def test_an_old_report_of_an_unnamed_learner_needs_no_operator():
    sim = old_cluster(((cut_one_off_as_a_learner_is_added, 14), (refresh, 4)))
    assert outage(sim, 2, Fault.TERMINATED) <= outage(old_cluster(life=()), 2, Fault.TERMINATED) + 1
    assert any(not name.startswith("i-") for name in sim.newest().cause.evidence["former"]["members"])


def back_from_zero(sim):
    sim.desired = 0
    leave(sim, *sim.live())
    pass_days(sim, 44, reports_expire=False)
    sim.desired = 3
    sim.has_status = True
    for _ in range(3):
        sim.launch()
    return sim


def test_after_six_weeks_at_size_zero_status_says_when_the_five_minutes_end():
    sim = back_from_zero(old_cluster())
    acknowledged = sim.acknowledged()
    for _ in range(12):
        sim.run(5)
        problem = sim.agents[sim.live()[0]].summary().problems[0]
        assert problem.advice[0].do is Do.WAIT, problem
    assert "the recovery waits until" in problem.what
    assert 1 + minutes_until_a_write(sim) <= minutes_until_a_write(back_from_zero(old_cluster(forgets=False))) + 6
    assert acknowledged <= sim.kept()


def test_after_a_day_at_size_zero_status_awaits_only_the_instance_that_boots():
    sim = Sim(0, has_status=True)
    sim.run_until(lambda: sim.whole() and any(sim.sound_snapshots()), WITHIN)
    for name in sim.live():
        sim.terminate(name)
    pass_days(sim, 1)
    first, *_ = [sim.launch(after=seconds) for seconds in (0, 0, 60)]
    for _ in range(10):
        sim.run(5)
        assert [step.do for step in sim.agents[first].summary().problems[0].advice] == [Do.WAIT]
