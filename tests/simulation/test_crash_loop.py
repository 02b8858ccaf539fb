"""An etcd that cannot run: the agent replaces the member or the instance, or alerts the operator."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.model.decision.actions import AlertOperator, EndDowngrade
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.host.disk import Identity, StartFailure, StartFailureKind
from agent.model.ids import GenerationNumber
from tests.kit.selection import crash_points, only
from tests.simulation.scenes.scenarios import AN_HOUR, Begin, lose, seeds, whole

SEEDS = seeds(2)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("visibly", [True, False])
def test_damaged_data_is_replaced_by_a_new_member_and_nothing_is_lost(begin: Begin, seed: int, visibly: bool) -> None:
    sim = whole(begin, seed, interleave=0.1)
    (name,) = sim.random.sample(sim.live(), 1)
    before, written = {each.id for each in sim.current().voters}, sim.acknowledged()
    sim.damage(name, visibly=visibly)
    sim.run_until(lambda: bool(sim.machines[name].quarantine) and sim.whole(), within=120 if visibly else 400)
    assert sim.voters() == sim.live()
    assert len({each.id for each in sim.current().voters} & before) == 2
    assert sim.kept() >= written
    (kept,) = sim.machines[name].quarantine
    assert kept is not None, "moved, and not deleted"
    assert sim.agents[name].memory.attempts.last(EndDowngrade) is None, "the old member's exits are no failed join"


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("effects", "moment"), crash_points(range(5)))
def test_a_repair_survives_an_agent_crash_at_any_step(begin: Begin, seed: int, moment: str, effects: int) -> None:
    sim = whole(begin, seed)
    (name,) = sim.random.sample(sim.live(), 1)
    sim.damage(name)
    setattr(sim.agents[name].faults, f"crash_{moment}", effects)
    sim.run_until(lambda: bool(sim.machines[name].quarantine) and sim.whole(), within=240)
    assert len(sim.lineages) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_damaged_data_is_kept_while_another_member_is_down(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    damaged, away = sim.random.sample(sim.live(), 2)
    sim.stop(away)
    sim.damage(damaged)
    sim.run(200)
    assert not sim.machines[damaged].quarantine, "there is no quorum without it"
    sim.reboot(away)
    sim.run_until(lambda: bool(sim.machines[damaged].quarantine) and sim.whole(), within=120)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    "kind", only([StartFailureKind.FULL, StartFailureKind.PORT, StartFailureKind.BINARY], StartFailureKind.FULL)
)
def test_what_any_etcd_would_meet_there_changes_no_membership(begin: Begin, seed: int, kind: StartFailureKind) -> None:
    sim = whole(begin, seed)
    (name,) = sim.random.sample(sim.live(), 1)
    before = dict(sim.current().members)
    sim.machines[name].start_failure = StartFailure(kind, "it is")
    sim.kill_etcd(name)
    called: list[bool] = []
    for _ in range(100):
        sim.run(5)
        last = sim.agents[name].last
        called.append(last is not None and isinstance(last.decision.action, AlertOperator))
    assert any(called)
    assert set(sim.current().members) == set(before)
    sim.machines[name].start_failure = None
    sim.run_until(sim.whole, within=60)
    assert set(sim.current().members) == set(before), "the same member after the repair"


@pytest.mark.parametrize("seed", SEEDS)
def test_an_instance_with_a_failed_disk_is_replaced_if_configured(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, replace_unhealthy=True)
    (name,) = sim.random.sample(sim.live(), 1)
    written = sim.acknowledged()
    sim.machines[name].start_failure = StartFailure(StartFailureKind.DISK, "the filesystem is read-only")
    sim.kill_etcd(name)
    sim.run_until(lambda: not sim.machines[name].exists and sim.whole(), within=300)
    assert name not in sim.voters()
    assert sim.kept() >= written


@pytest.mark.parametrize("seed", SEEDS)
def test_a_second_damage_within_an_hour_is_not_repaired_at_once(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    (name,) = sim.random.sample(sim.live(), 1)
    for _ in range(2):
        sim.damage(name)
        sim.run_until(lambda: bool(sim.machines[name].quarantine), within=120)
        if len(sim.machines[name].quarantine) == 1 and sim.machines[name].data is None:
            sim.run_until(sim.whole, within=120)
    sim.run(600)
    assert len(sim.machines[name].quarantine) == 1
    sim.run(AN_HOUR)
    sim.run_until(sim.whole, within=300)


SIGNED_BY: dict[str, Callable[[Identity], Identity | None]] = {
    "unsigned-data": lambda identity: None,
    "foreign-cluster": lambda identity: replace(identity, cluster="staging"),
    "bucket-behind-disk": lambda identity: replace(identity, generation=GenerationNumber(9)),
}


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("rule", SIGNED_BY)
def test_data_of_uncertain_origin_is_neither_started_nor_moved(begin: Begin, seed: int, rule: str) -> None:
    """Its identity file is missing, names another cluster, or names a generation that the bucket lacks."""
    sim = whole(begin, seed)
    (name,) = sim.random.sample(sim.live(), 1)
    machine = sim.machines[name]
    identity = machine.identity
    assert identity is not None
    sim.reboot(name)
    machine.identity = SIGNED_BY[rule](identity)
    sim.run(300)
    assert sim.agents[name].rule == rule
    assert not machine.running
    assert not machine.quarantine
    machine.identity = identity
    sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_corrupt_alarm_stops_removals(begin: Begin, seed: int) -> None:
    """The terminated member may have had the good copy, so an operator must look first."""
    sim = whole(begin, seed)
    before = set(sim.current().members)
    sim.raise_alarm(Alarm(min(before), AlarmKind.CORRUPT))
    lose(sim, sim.live()[seed % 3])
    sim.run(300)
    assert set(sim.current().members) == before
    sim.current().alarms.clear()
    sim.launch()
    sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_corrupt_alarm_stops_the_repair_of_a_member_that_cannot_start(begin: Begin, seed: int) -> None:
    """Its copy may be the good one. Its agent learns of the alarm from the other members."""
    sim = whole(begin, seed)
    before = set(sim.current().members)
    sim.raise_alarm(Alarm(min(before), AlarmKind.CORRUPT))
    name = sim.live()[seed % 3]
    sim.damage(name, visibly=False)
    sim.run(400)
    assert set(sim.current().members) == before
    assert sim.machines[name].quarantine == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_disk_that_fails_is_kept_while_the_others_may_need_it(begin: Begin, seed: int) -> None:
    """Its group would terminate the instance with the disk."""
    sim = whole(begin, seed, replace_unhealthy=True)
    failing, away = sim.random.sample(sim.live(), 2)
    sim.stop(away)
    sim.machines[failing].start_failure = StartFailure(StartFailureKind.DISK, "the filesystem is read-only")
    sim.kill_etcd(failing)
    sim.run(300)
    assert not sim.machines[failing].terminating
    sim.reboot(away)
    sim.run_until(lambda: not sim.machines[failing].exists and sim.whole(), within=300)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("after", [2, 40])
def test_a_voter_that_crashes_on_sound_data_keeps_it_and_alerts_with_etcds_words(
    begin: Begin, seed: int, after: int
) -> None:
    sim = whole(begin, seed, replace_unhealthy=True)
    (name,) = sim.random.sample(sim.live(), 1)
    before = set(sim.current().members)
    sim.keep_crashing(name, "panic: unknown entry", after=after)
    sim.run(300)
    sim.run_until(lambda: sim.agents[name].rule == "name-crash", within=60 + 8 * after)
    assert "panic: unknown entry" in sim.agents[name].last.decision.because
    sim.cure(name)
    sim.run_until(sim.whole, within=60)
    assert set(sim.current().members) == before
    assert not sim.machines[name].quarantine


@pytest.mark.parametrize("seed", SEEDS)
def test_a_crashing_learner_is_removed_and_leaves_the_slot_to_another_instance(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    sim.terminate(sim.live()[seed % 3])
    sick = sim.launch()
    sim.keep_crashing(sick, "panic: unknown entry")
    sim.run_until(lambda: sim.agents[sick].rule == "name-failed-join", within=90)
    assert "panic: unknown entry" in sim.agents[sick].last.decision.because
    assert not sim.learners()
    sound = sim.launch()
    sim.run_until(lambda: sound in sim.voters(), within=60)
    sim.run(600)
    assert len(sim.machines[sick].quarantine) == 3, "tries after 2 and 4 minutes"
