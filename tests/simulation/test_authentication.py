"""etcd's authentication: what a login needs, and what the agents do without one."""

import pytest

from agent.model.decision.reasons import Reason
from tests.simulation.scenes.scenarios import RECOVERY, Begin, alert_of, backed_up, lose, members, replace_the_lost
from tests.simulation.simulator.machines import TlsSetting


@pytest.mark.parametrize(("by_password", "task"), [(True, "RescueLog"), (False, "TakeSnapshot")])
def test_without_a_quorum_only_a_certificate_gets_a_snapshot_from_etcd(
    begin: Begin, by_password: bool, task: str
) -> None:
    sim = backed_up(begin, 0, tls=TlsSetting("files"), by_password=by_password)
    sim.auth.is_on = sim.raft.idle = True  # the survivor has applied its whole log
    survivor, *others = sim.live()
    sim.run(10)
    lose(sim, *others)
    sim.kill_agent(survivor)
    replace_the_lost(sim)
    since = len(sim.story)
    sim.run_until(lambda: len(sim.records) == 2, within=RECOVERY)
    done = (line for line in sim.story[since:] if f"{survivor}'s" in line and line.endswith("is done"))
    assert task in next(line for line in done if "PrepareRescue" not in line)


def test_a_wrong_password_is_reported_and_removes_no_member(begin: Begin) -> None:
    sim = backed_up(begin, 0, by_password=True)
    before, name = members(sim), sim.live()[0]
    sim.auth.is_on = sim.machines[name].wrong_password = True
    sim.run(300)
    assert alert_of(sim.agents[name]) is Reason.LOCKED_OUT
    sim.machines[name].wrong_password = False
    sim.run_until(sim.whole, within=30)
    assert members(sim) == before


def test_a_wrong_password_is_reported_when_only_the_local_member_has_restarted(begin: Begin) -> None:
    sim = backed_up(begin, 0, by_password=True)
    sim.auth.is_on, name = True, sim.live()[0]
    sim.run(10)
    sim.machines[name].wrong_password = True
    sim.run(20)
    sim.kill_etcd(name)
    sim.run_until(lambda: alert_of(sim.agents[name]) is Reason.LOCKED_OUT, within=60)
    sim.machines[name].wrong_password = False
    sim.run_until(lambda: alert_of(sim.agents[name]) is None and sim.whole(), within=60)
