"""Instances with kept volumes end during a handover. The cluster serves again, with every write."""

import pytest

from agent.model.bucket.handover import Phase
from agent.model.decision.reasons import Reason
from tests.kit.selection import only
from tests.simulation.scenes.handovers import PROOF, check_outcome, ready_for
from tests.simulation.scenes.scenarios import alert_of, lose, recovers, replace_the_lost, seeds
from tests.simulation.simulator.kept import VOLUME_WAIT, KeptMixedSim
from tests.simulation.simulator.operators.commands import run_command
from tests.simulation.simulator.unmanaged import Naming


def serves(sim: KeptMixedSim) -> bool:
    return sim.leader(sim.current()) is not None


@pytest.mark.parametrize("command", only(["adopt --finish", "adopt --back", "release --finish"], "adopt --finish"))
@pytest.mark.parametrize("seed", seeds(3))
def test_six_intact_disks_get_their_quorum_back(seed: int, command: str) -> None:
    sim = KeptMixedSim(seed, old=3 * command.startswith("adopt"), naming=list(Naming)[seed % 3])
    operator = ready_for(sim, command)
    before = set(sim.current().members)
    lose(sim, *sim.live())
    replace_the_lost(sim)
    sim.run_until(lambda: serves(sim) and set(sim.serving(sim.current())) == before, 120)
    sim.run(30)
    operator.finishes(command)
    check_outcome(sim)


def test_a_frozen_etcd_is_named_beside_an_old_member_that_cannot_answer_without_a_quorum() -> None:
    sim = KeptMixedSim(0, old=3, has_status=True)
    ready_for(sim, "adopt --finish")
    frozen, *others = sim.live()
    sim.freeze_etcd(frozen)
    lose(sim, *others, sim.unmanaged[0].id)
    sim.run(PROOF)
    named = [each.instances for each in sim.agents[frozen].summary().advice if not each.only_if]
    assert (sim.unmanaged[0].id,) in named
    assert (frozen,) in named


@pytest.mark.tier("push")
def test_status_asks_for_an_instance_if_the_only_voter_of_the_group_has_left_its_volume_in_another_zone() -> None:
    sim = KeptMixedSim(0, instances=1, old=0, has_status=True)
    ready_for(sim, "release --finish")
    (only_one,) = sim.live()
    zone = sim.machines[only_one].zone
    sim.zones.remove(zone)
    lose(sim, only_one)
    replace_the_lost(sim, within=0)
    sim.run(60)
    (step,) = sim.agents[sim.live()[0]].summary().advice
    assert (step.do, step.zone) == ("launch", zone)


def test_moved_members_that_have_started_are_recovered_once_the_old_ones_are_excluded() -> None:
    sim = KeptMixedSim(0, old=3)
    ready_for(sim, "adopt --finish")
    lose(sim, *sim.live(), *(each.id for each in sim.unmanaged))
    replace_the_lost(sim)
    sim.run_until(lambda: all(sim.machines[each].running for each in sim.live()), 120)
    sim.run(PROOF)
    sim.exclude_unmanaged()
    recovers(sim)
    assert sim.acknowledged() <= sim.kept()


@pytest.mark.parametrize("old", only([1, 2], 1))
def test_beside_fewer_old_members_the_alert_names_a_way_that_loses_nothing(old: int) -> None:
    sim = KeptMixedSim(0, old=old)
    ready_for(sim, "adopt --finish")
    lose(sim, *sim.live())
    replace_the_lost(sim)
    sim.run_until(lambda: any(alert_of(each) is Reason.RECOVERY_STUCK for each in sim.agents.values()), 120)
    sim.run(PROOF)
    for each in sim.unmanaged:
        sim.kill_etcd(each.id)
    sim.exclude_unmanaged()
    recovers(sim)
    assert sim.acknowledged() <= sim.kept()


@pytest.mark.parametrize("ahead", ["old members", "moved volumes", "log archive"])
def test_after_a_loss_of_disks_the_printed_commands_lead_to_the_side_that_has_more(ahead: str) -> None:
    sim = KeptMixedSim(0, old=2, has_status=True, archive_interval=1 * (ahead == "log archive"))
    ready_for(sim, "adopt --finish")
    wiped, *moved = sim.live()
    behind = moved if ahead == "old members" else [each.id for each in sim.unmanaged]
    sim.isolate(*behind)
    sim.run(20)
    sim.raft.idle = True
    sim.run(10)
    written = set(sim.acknowledged())
    sim.reboot(wiped, wipe=True)
    for each in moved:
        sim.reboot(each, wipe=True) if ahead == "log archive" else lose(sim, each)
    for each in behind:
        sim.heal(each)
    sim.raft.idle = False
    replace_the_lost(sim)
    sim.run(PROOF)

    advised = next(each.command for each in sim.agents[wiped].summary().advice if each.command)
    printed = run_command(sim, advised, wiped).text.split("`")[-2].split()
    for each in sim.unmanaged:
        sim.kill_etcd(each.id)
    assert run_command(sim, (*printed, "--replace-living-cluster"), wiped).code == 0
    recovers(sim)
    assert written <= sim.kept()


def test_an_instance_that_may_not_join_names_the_volume_that_a_recovery_lacks() -> None:
    sim = KeptMixedSim(0, 1)
    operator = ready_for(sim, "release --finish")
    operator.begin("release --finish")
    sim.run_until(lambda: sim.phase is Phase.HANDING_OVER, 60)
    operator.begin()
    sim.zones.remove(sim.machines[sim.live()[0]].zone)
    lose(sim, *sim.live(), *(each.id for each in sim.unmanaged))
    new = sim.launch()
    sim.run(VOLUME_WAIT + PROOF)
    assert alert_of(sim.agents[new]) is Reason.VOLUME_MISSING
