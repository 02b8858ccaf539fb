"""The new site of a planned move: it takes writes from its first moment, and alerts only if the move is abandoned."""

import pytest

from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import STOP_ALARM
from tests.simulation.scenes.restore_scenes import clusters, from_copy, hold, kill, planned, with_writes
from tests.simulation.scenes.scenarios import alert_of
from tests.simulation.simulator.operators.sites import Effect, Process, Site

pytestmark = pytest.mark.tier("push")


def alerts_during(site: Site, run, seconds: int) -> set[Reason]:
    found = set()
    for _ in range(seconds):
        run(1)
        found |= {alert_of(each) for each in site.agents.values()}
    return found - {None}


def test_the_new_site_never_has_the_alarm_that_stopped_the_old_one() -> None:
    scene = planned()
    new = scene.sites.new
    assert scene.recover("ann").code == 0
    new.run_until(lambda: new.lineages, within=60)
    assert [each.alarms for each in clusters(scene.sites)] == [{STOP_ALARM}, set()]


@pytest.mark.parametrize("begin", [planned, from_copy])
def test_no_agent_alerts_between_the_import_and_the_record(begin) -> None:
    def slowly(process: Process, effect: Effect) -> object:
        alerts.update(alerts_during(process.sites.new, process.sites.run, 15))
        return effect()

    alerts = set()
    record = with_writes(begin)[1].index("new/generations/000002.json")
    assert begin().recover("ann", {record: slowly}).code == 0
    assert not alerts


def test_an_abandoned_move_forms_no_cluster_and_alerts() -> None:
    scene = planned()
    new = scene.sites.new
    scene.recover("ann", {with_writes(planned)[1].index("etcd"): kill})
    assert hold(scene.sites, "off").code == 0
    new.waits = False
    new.run_until(lambda: {*map(alert_of, new.agents.values())} == {Reason.RECORDS_MISSING}, within=11 * 60)
    assert not new.records
