"""The bucket's settings change around a cluster, and stop only what they endanger."""

import pytest

from agent.model.bucket.log_archive import ShippingState
from agent.model.decision.reasons import Reason
from tests.simulation.scenes.archive_scenarios import archived
from tests.simulation.scenes.scenarios import Begin, alert_of, backed_up, lose, members, recovers, replace_the_lost
from tests.simulation.simulator.sim import Sim

WHOLE_BUCKET = {"ID": "tidy-up", "Status": "Enabled", "Filter": {}}
RULES = {
    "old versions": [WHOLE_BUCKET | {"NoncurrentVersionExpiration": {"NoncurrentDays": 365}}],
    "current objects": [WHOLE_BUCKET | {"Expiration": {"Days": 365}}],
    "denied": None,
}


def all_return_from_a_reboot(sim: Sim) -> None:
    before = members(sim)
    for name in sim.live():
        sim.reboot(name)
    sim.run_until(lambda: len(sim.serving(sim.current())) == 3, within=30)
    assert members(sim) == before


@pytest.mark.parametrize("rules", RULES)
def test_lifecycle_rules_stop_no_restart_join_or_recovery(begin: Begin, rules: str) -> None:
    sim = backed_up(begin, 0)
    sim.lifecycle_rules = RULES[rules]
    all_return_from_a_reboot(sim)

    lose(sim, sim.live()[0])
    replace_the_lost(sim)
    sim.run_until(sim.whole, within=300)

    lose(sim, *sim.live())
    replace_the_lost(sim)
    recovers(sim)


@pytest.mark.parametrize("rules", ["current objects", "denied"])
def test_a_rule_that_expires_records_stops_the_first_cluster_until_it_is_gone(begin: Begin, rules: str) -> None:
    sim = begin(0, 3)
    sim.lifecycle_rules = RULES[rules]
    sim.run(120)
    assert not sim.lineages
    sim.run_until(lambda: Reason.UNSOUND_BUCKET in map(alert_of, sim.agents.values()), within=30)
    sim.lifecycle_rules = RULES["old versions"]
    sim.run_until(sim.whole, within=180)


@pytest.mark.parametrize("rules", ["current objects", "denied"])
def test_a_lost_cluster_does_not_begin_empty_if_all_but_its_record_has_expired(begin: Begin, rules: str) -> None:
    sim = backed_up(begin, 0)
    sim.lifecycle_rules = RULES[rules]
    lose(sim, *sim.live())
    for prefix in ("generations/000001/", "snapshots/", "log/", "assembly/"):
        sim.empty_bucket(prefix)
    replace_the_lost(sim)
    sim.run_until(lambda: Reason.NOTHING_TO_RESTORE in map(alert_of, sim.agents.values()), within=600)
    assert "generations/000002.json" not in sim.objects


def test_members_restart_beside_a_bucket_that_ignores_conditional_writes(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    sim.honours_preconditions = False
    all_return_from_a_reboot(sim)
    sim.run(30)
    assert set(map(alert_of, sim.agents.values())) == {Reason.UNSOUND_BUCKET}


def test_no_chunk_goes_to_a_bucket_that_ignores_conditional_writes(begin: Begin) -> None:
    sim = archived(begin, 0, has_status=True)
    sim.honours_preconditions = False
    all_return_from_a_reboot(sim)
    chunks = len(sim.archive.of(1))
    sim.run(40)
    assert len(sim.archive.of(1)) == chunks

    backups = sim.leader_agent().summary().backups
    assert backups.log_archive.state is ShippingState.FAILING
    assert "If-None-Match" in backups.log_archive.why
    assert backups.protected is False
    assert backups.unsaved_seconds >= 40

    sim.honours_preconditions = True
    sim.run_until(lambda: len(sim.archive.of(1)) > chunks, within=90)
