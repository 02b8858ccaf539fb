"""Defragmentation runs on one member at a time, on the leader last, and only in a healthy cluster."""

from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from agent.model.decision.actions import AlertOperator
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.ids import InstanceId
from tests.simulation.scenes.scenarios import Begin, a_follower, alert_of, backed_up, decision_of, seeds
from tests.simulation.simulator.promises.maintenance_window import LOW_DISK, NEAR_THE_QUOTA, TrueWindow
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(2)
UNUSED = 500_000_000


def kept(begin: Begin, seed: int, instances: int = 3, *, nospace: bool = False) -> Sim:
    sim = backed_up(begin, seed, instances)
    for agent in sim.agents.values():
        agent.policy = replace(agent.policy, maintenance_after=timedelta(seconds=30), nospace=nospace)
    return sim


def defragmented(sim: Sim) -> list[InstanceId]:
    """Return the defragmented instances, in order."""
    lines = [line.split() for line in sim.story if "is being defragmented" in line]
    return [InstanceId(next(word for word in words if word.startswith("i-"))) for words in lines]


def blocked(sim: Sim) -> int:
    return sum(each.blocked for each in sim.machines.values())


@pytest.mark.parametrize("seed", SEEDS)
def test_one_member_at_a_time_and_the_leader_last(begin: Begin, seed: int) -> None:
    sim = kept(begin, seed)
    leader = sim.leader_agent().name
    sim.fragment(UNUSED)
    at_once = [0]

    def done() -> bool:
        at_once.append(blocked(sim))
        return not any(each.unused_bytes for each in sim.machines.values())

    sim.run_until(done, within=300)
    assert max(at_once) <= 1
    found = defragmented(sim)
    assert len(found) == len(set(found)) == 3
    assert found[-1] == leader
    sim.run(120)
    assert defragmented(sim) == found, "once is enough"


@pytest.mark.parametrize("seed", SEEDS)
def test_a_standby_is_left_as_it_is(begin: Begin, seed: int) -> None:
    sim = kept(begin, seed, instances=4)
    (standby,) = sim.learners()
    sim.fragment(UNUSED)
    sim.run(300)
    assert len(defragmented(sim)) == 3
    assert standby not in defragmented(sim)
    assert not any("rpc not supported for learner" in line for line in sim.story)


@pytest.mark.parametrize("seed", SEEDS)
def test_defragmentation_waits_while_a_member_is_down_or_the_cluster_is_held(begin: Begin, seed: int) -> None:
    sim = kept(begin, seed)
    away = a_follower(sim)
    sim.freeze_etcd(away)
    sim.fragment(UNUSED)
    sim.run(120)
    assert not defragmented(sim)
    sim.hold()
    sim.thaw_etcd(away)
    sim.run(300)
    assert not defragmented(sim)
    sim.release()
    sim.run_until(lambda: len(defragmented(sim)) == 3, within=300)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_full_database_alerts_or_is_compacted_if_configured(begin: Begin, seed: int) -> None:
    sim = kept(begin, seed)
    alarm = Alarm(next(iter(sim.current().members)), AlarmKind.NOSPACE)
    sim.raise_alarm(alarm)
    sim.run(60)
    assert isinstance(decision_of(sim.leader_agent()).action, AlertOperator)
    assert alarm in sim.current().alarms
    for agent in sim.agents.values():
        agent.policy = replace(agent.policy, nospace=True)
    sim.run_until(lambda: not sim.current().alarms, within=300)
    assert len(defragmented(sim)) == 3
    assert any("history before revision" in line for line in sim.story)


def with_window(begin: Begin, opens_in: float) -> Sim:
    """Return a fragmented cluster whose clocks are `opens_in` seconds before a window across the week's end."""
    sim = backed_up(begin, 0, has_status=True)
    opens = datetime.fromisoformat("2026-01-04 23:59Z")  # a Sunday
    sim.set_window(TrueWindow(opens, opens + timedelta(minutes=30), days=7))
    for name in sim.machines:
        sim.set_clock(name, (opens - sim.now).total_seconds() - opens_in)
    sim.fragment(UNUSED)
    return sim


def test_defragmentation_waits_for_the_window_and_status_says_so(begin: Begin) -> None:
    sim = with_window(begin, opens_in=90)
    sim.run(80)
    assert not defragmented(sim)
    assert sim.agents[a_follower(sim)].summary().defragmentation.due_at == sim.window.opens

    sim.run_until(lambda: len(defragmented(sim)) == 3, within=120)
    sim.run(30)
    assert sim.agents[a_follower(sim)].summary().defragmentation is None


def test_no_further_turn_begins_once_the_window_has_closed(begin: Begin) -> None:
    sim = with_window(begin, opens_in=0)
    sim.run_until(lambda: blocked(sim) == 1, within=120)
    leader = sim.leader_agent()
    sim.set_clock(leader.name, leader.machine.skew.total_seconds() + 1800)
    sim.run(90)
    assert len(defragmented(sim)) == 1, "the followers' clocks are still in the window, but only the leader's counts"
    assert len(leader.summary().defragmentation.instances) == 2


@pytest.mark.parametrize("shortage", [{"free_bytes": LOW_DISK}, {"unused_bytes": NEAR_THE_QUOTA}], ids=str)
def test_only_the_follower_that_is_short_of_room_does_not_wait(begin: Begin, shortage: dict[str, int]) -> None:
    sim = with_window(begin, opens_in=3600)
    sim.run(30)
    short = a_follower(sim)
    for name, value in shortage.items():
        setattr(sim.machines[short], name, value)
    sim.run(90)
    assert defragmented(sim) == [short]


def test_a_full_database_does_not_wait_for_the_next_scheduled_snapshot(begin: Begin) -> None:
    changes = {"nospace": True, "snapshot_interval": timedelta(minutes=30), "maintenance_after": timedelta(seconds=30)}
    sim = backed_up(begin, 0, has_status=True, tune=lambda policy: replace(policy, **changes))
    for _ in range(2):
        sim.run(60)
        leader = sim.leader_agent()
        sim.raise_alarm(Alarm(next(iter(sim.current().members)), AlarmKind.NOSPACE))
        revision, advice = leader.machine.data.applied.revision, leader.summary().advice
        sim.run_until(lambda: alert_of(sim.leader_agent()) or not sim.current().alarms, within=90)
        assert not sim.current().alarms
        assert leader.memory.attempts.compacted_revision >= revision
        assert advice[0].do == "wait"
