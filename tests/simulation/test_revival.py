"""Most instances of the production example are stopped or hang, and the agents start or reboot them."""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from itertools import product

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.decision.advice import Do
from agent.model.decision.reasons import Reason
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import alert_of
from tests.simulation.simulator.boots import Fate
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.production import as_in_production
from tests.simulation.simulator.second_faults import RARELY, Pause, SecondFault, give_all_agents
from tools.bench.modelled_group import AUTOSCALING, Fault, ModelledSim
from tools.bench.outages import served_from


def struck(count: int, fault: Fault, boot: Fate = Fate.CURES, grace: str = AUTOSCALING["hung_grace"]) -> ModelledSim:
    sim = ModelledSim(0, grace, life=())
    sim.strike(count, fault, boot)
    return sim


def assert_nothing_is_lost(sim: ModelledSim) -> None:
    sim.run_until(lambda: not any(each.exists for each in sim.victims) and sim.whole(), within=2400)
    assert len(sim.records) == 1
    assert sim.acknowledged() <= sim.kept()


def once_each(sim: ModelledSim) -> dict[str, int]:
    return {each.id: 1 for each in sim.victims}


@pytest.mark.parametrize("count", only([3, 2], 3))
@pytest.mark.parametrize(("fault", "minutes"), [(Fault.STOPPED, 6), (Fault.HUNG, 16)])
def test_the_same_generation_serves_again_without_an_operator(fault: Fault, minutes: int, count: int) -> None:
    sim = struck(count, fault)

    assert served_from(sim) < minutes

    assert sim.boots.calls == once_each(sim)
    assert not sim.boots.heartbeats
    assert_nothing_is_lost(sim)


def test_a_hung_majority_needs_no_grace() -> None:
    sim = struck(3, Fault.HUNG, grace="0s")
    assert served_from(sim) < 16
    assert "CallHuman" not in "\n".join(sim.story)


def test_without_the_grace_a_reboot_that_cures_nothing_ends_in_the_alert() -> None:
    sim = struck(2, Fault.HUNG, Fate.HANGS, grace="0s")
    sim.run_until(lambda: Reason.HUNG_INSTANCES in map(alert_of, sim.agents.values()), within=15 * 60)
    assert sim.boots.calls == once_each(sim)


def test_an_instance_that_stops_again_is_not_started_again_by_restarted_agents() -> None:
    sim = struck(3, Fault.STOPPED, Fate.FALLS_BACK)
    sim.run(240)
    assert sim.boots.calls == once_each(sim)
    for name in sorted(sim.agents):
        sim.kill_agent(name)

    sim.run_until(lambda: len(sim.records) == 2, within=600)

    assert sim.boots.calls == once_each(sim)
    assert not sim.boots.heartbeats


@pytest.mark.parametrize(
    "faults",
    [lambda: Faults(lost_replies=1.0), lambda: Faults(late=0.5)],
    ids=["every reply is lost", "writes arrive late"],
)
def test_agents_that_race_and_lose_replies_make_one_call_for_each_instance(faults: Callable[[], Faults]) -> None:
    sim = struck(3, Fault.STOPPED, Fate.FALLS_BACK)
    sim.weather, sim.interleave = faults, 0.5
    sim.run(480)
    assert sim.boots.calls == once_each(sim)


def test_a_denied_call_is_repeated() -> None:
    sim = struck(3, Fault.STOPPED, Fate.DENIED)
    sim.run(240)
    sim.boots.always(Fate.CURES)
    assert_nothing_is_lost(sim)
    assert not sim.boots.heartbeats


def test_a_start_just_before_the_hooks_end_gets_a_heartbeat() -> None:
    sim = struck(3, Fault.STOPPED, Fate.DENIED)
    sim.run(620)  # the hooks end at second 690, and a boot takes 60
    sim.boots.always(Fate.CURES)
    assert_nothing_is_lost(sim)
    assert sim.boots.heartbeats == once_each(sim)


# ---- a second fault

BY_DAY = ((Fault.STOPPED, SecondFault.S3_IS_SILENT), (Fault.STOPPED, SecondFault.SERVER_ERRORS))
BOTH = (*product([Fault.STOPPED], SecondFault), *product([Fault.HUNG], SecondFault.of_reboots()))


@pytest.mark.parametrize(("fault", "second"), only(BOTH, *BY_DAY))
def test_the_disks_outlast_a_fault_that_is_longer_than_their_hooks(fault: Fault, second: SecondFault) -> None:
    sim = ModelledSim(0, AUTOSCALING["hung_grace"], life=())
    second.begin(sim)
    sim.run(60)
    sim.struck_at = sim.elapsed
    sim.strike(3, fault)
    second.begin(sim)  # `strike` has set the boots' fate

    sim.run(800 if fault is Fault.STOPPED else 2400)
    second.end(sim)

    assert_nothing_is_lost(sim)


def test_rare_failed_reads_keep_no_instance_that_is_stuck_in_stopping() -> None:
    sim = struck(2, Fault.STOPPED)
    give_all_agents(sim, flaky=RARELY)
    for victim in sim.victims:
        victim.state = InstanceState.STOPPING

    sim.run_until(lambda: len(sim.records) == 2, within=13 * 60)

    assert not sim.boots.heartbeats


def test_an_invalid_manifest_delays_no_boot() -> None:
    sim = ModelledSim(0, AUTOSCALING["hung_grace"], life=())
    sim.run_until(lambda: len(list(sim.sound_snapshots())) > 1, within=900)
    manifest = sim.newest_manifest().name.manifest_key
    sim.struck_at = sim.elapsed
    sim.strike(3, Fault.STOPPED)
    sim.store(manifest, "{")
    sim.promises.written_once.pop(manifest, None)

    sim.run_until(lambda: sim.boots.accepted == once_each(sim), within=5 * 60)

    assert not sim.boots.heartbeats


@pytest.mark.parametrize("fault", only(SecondFault.of_writes(), SecondFault.S3_FAILS_WRITES))
def test_status_advises_no_termination_while_no_recovery_could_write(fault: SecondFault) -> None:
    sim = ModelledSim(0, AUTOSCALING["hung_grace"], life=())
    sim.has_status = True
    sim.strike(3, Fault.STOPPED)
    fault.begin(sim)
    sim.run(300)

    summary = next(filter(None, (agent.summary() for agent in sim.agents.values())))
    assert Do.TERMINATE not in [step.do for problem in summary.problems for step in problem.advice]
    assert any("cannot write to the bucket" in problem.what for problem in summary.problems)


def test_a_start_is_repeated_if_its_agent_dies_after_the_claim() -> None:
    sim = struck(3, Fault.STOPPED)
    claims = f"assembly/revivals/000001/{sim.victims[0].id}.json"
    sim.run_until(lambda: claims in sim.objects, within=300)
    for name in sorted(sim.agents):
        sim.kill_agent(name)
    assert not sim.boots.calls

    assert_nothing_is_lost(sim)
    assert sim.boots.calls == once_each(sim)


@pytest.mark.parametrize(("fault", "invalid"), only([(Fault.STOPPED, 3), (Fault.HUNG, 1)], (Fault.STOPPED, 3)))
def test_an_invalid_revival_costs_no_disk(fault: Fault, invalid: int) -> None:
    sim = struck(3, fault)
    sim.run(140)  # half a minute before the first start
    assert not sim.boots.calls
    for victim in sim.victims[:invalid]:
        sim.store(f"assembly/revivals/000001/{victim.id}.json", "{")

    assert_nothing_is_lost(sim)
    assert sim.boots.calls == once_each(sim)


def test_voters_that_have_joined_after_the_last_snapshot_are_started() -> None:
    sim = ModelledSim(0, AUTOSCALING["hung_grace"], life=())
    sim.tune = lambda policy: replace(as_in_production(policy), snapshot_interval=timedelta(hours=6))
    for name in sim.live():
        sim.kill_agent(name)
    for name in sim.live():
        sim.terminate(name)
        sim.launch()
        sim.run_until(sim.whole, within=300)
    snapshots = (text for key, (text, _) in sim.objects.items() if key.startswith("snapshots/"))
    assert not any(name in text for text in snapshots for name in sim.live()[1:])

    sim.struck_at = sim.elapsed
    sim.strike(3, Fault.STOPPED)

    assert_nothing_is_lost(sim)


# ---- an operator


@pytest.mark.parametrize("intent", ["a hold", "a suspension", "an exclusion"])
def test_a_deliberate_stop_is_not_undone(intent: str) -> None:
    sim = struck(2, Fault.STOPPED)
    if intent == "a hold":
        sim.hold()
    elif intent == "a suspension":
        sim.health.is_suspended = True
    else:
        sim.exclude(sim.victims[0].id)

    sim.run(400)

    assert sim.victims[0].state is InstanceState.STOPPED
    assert sim.victims[0].id not in sim.boots.calls


@pytest.mark.parametrize("pause", only(list(Pause), Pause.HOLD))
def test_a_pause_keeps_the_disks_that_a_failure_has_kept(pause: Pause) -> None:
    sim = ModelledSim(0, AUTOSCALING["hung_grace"], life=())
    SecondFault.S3_DENIES_WRITES.begin(sim)
    sim.run(60)
    sim.struck_at = sim.elapsed
    sim.strike(3, Fault.STOPPED)
    sim.run(240)

    pause.begin(sim)
    sim.run(30)
    SecondFault.S3_DENIES_WRITES.end(sim)
    sim.run(700)
    assert not sim.boots.calls
    pause.end(sim)

    assert_nothing_is_lost(sim)


def test_an_instance_that_an_operator_has_just_started_is_not_rebooted() -> None:
    sim = struck(3, Fault.STOPPED)
    sim.run(125)
    for victim in sim.victims:
        sim.boots.power_on(victim)
    assert_nothing_is_lost(sim)
    assert not sim.boots.calls


def test_members_that_are_only_cut_off_are_not_rebooted() -> None:
    sim = ModelledSim(0, AUTOSCALING["hung_grace"], life=())
    sim.keep_busy()
    two = sim.live()[:2]
    sim.isolate(*two)
    for name in two:
        sim.machines[name].unhealthy = True
        sim.agents[name].faults.down |= {"ec2"}  # they do not learn of that, and so give no sign of life

    sim.run(240)

    assert not sim.boots.calls
