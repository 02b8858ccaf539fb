"""The simulated AWS forgets as the real one does, and an aged cluster has what months leave behind."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import Fleet
from agent.model.bucket.generation import Report
from tests.simulation.scenes.scenarios import Begin, is_gone, whole
from tests.simulation.simulator.ageing import age, refresh
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.machines import TlsSetting
from tests.simulation.simulator.sim import Sim


def _asked_for_all(sim: Sim) -> Fleet:
    return sim.agents[sim.live()[0]].cloud.fleet(frozenset(sim.machines), read_groups_again=True)


@pytest.mark.parametrize(
    ("later", "is_listed", "is_in_activities"),
    [
        (timedelta(minutes=59), True, False),
        (timedelta(minutes=61), False, True),
        (timedelta(days=41), False, True),
        (timedelta(days=43), False, False),
    ],
)
def test_aws_forgets_a_terminated_instance(later: timedelta, is_listed: bool, is_in_activities: bool) -> None:
    sim = Sim(0)
    gone = sim.live()[0]
    sim.terminate(gone)
    sim.skip(later.total_seconds())
    fleet = _asked_for_all(sim)
    assert (fleet.find(gone) is not None) == is_listed
    assert (gone in fleet.ended_by_group) == is_in_activities


@pytest.mark.parametrize("reports_expire", [False, True])
def test_an_aged_cluster_names_instances_that_aws_has_forgotten(begin: Begin, reports_expire: bool) -> None:
    sim = begin(0, tls=TlsSetting("ca"), archive_interval=1)
    age(sim, reports_expire=reports_expire)
    fleet = _asked_for_all(sim)
    without_a_trace = fleet.unheard_of - fleet.ended_by_group
    reports = [Report.from_json(text) for key, (text, _) in sim.objects.items() if key.startswith("assembly/000001/")]
    reported = {member.name for report in reports for member in report.members}

    assert without_a_trace >= {*sim.records[1].founders, *reported}
    assert bool(reported) != reports_expire
    assert sorted(member.name for member in sim.newest_manifest().members) == sim.live()
    assert sim.acknowledged() <= sim.kept()


@pytest.mark.parametrize(("launches_first", "retired"), [(True, 3), (False, 0)])
def test_only_a_refresh_that_launches_first_leaves_retired_volumes(launches_first: bool, retired: int) -> None:
    sim = whole(KeptSim, 0, launches_first=launches_first)
    sim.run(20)
    refresh(sim)
    assert sum(map(sim.is_retired, sim.machine_of)) == retired


def test_a_long_drain_is_no_wait_for_an_unread_fact(begin: Begin) -> None:
    sim = whole(begin, 0, tune=lambda policy: replace(policy, drain=timedelta(seconds=180)))
    leaving = sim.live()[0]
    sim.terminate_with_hook(leaving)
    sim.launch()
    assert sim.run_until(lambda: is_gone(sim, leaving), within=240) > 180
