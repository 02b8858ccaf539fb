"""`recover` gets a cluster its data back when the newest record is invalid, or is lost together with the quorum."""

from dataclasses import replace

import pytest

from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.source import Source
from agent.cli.recover.reading import read_recovery_report
from agent.cli.recover.records import recover_records
from agent.cli.recover.request import Operator, Request
from agent.loop.reads.snapshots import _unless_record_is_outdated
from agent.model.bucket.generation import Claim, GenerationRecord
from agent.model.decision.reasons import Reason
from agent.model.faults import Refused
from agent.model.known import Unknown
from agent.model.observation import OPERATOR, Observation
from agent.summary.intake.lost_writes import wholly_lost
from tests.kit.selection import only
from tests.simulation.scenes.handovers import PROOF, check_outcome, ready_for
from tests.simulation.scenes.scenarios import (
    Begin,
    alert_of,
    backed_up,
    in_generation_2,
    lose,
    recovers,
    replace_the_lost,
    seeds,
    snapshots,
)
from tests.simulation.simulator.kept import KeptMixedSim, KeptSim
from tests.simulation.simulator.operators import operators
from tests.simulation.simulator.operators.commands import type_command
from tests.simulation.simulator.operators.emptied_bucket import NOTICED, Rewriter
from tests.simulation.simulator.operators.recovery_machine import RecoveryMachine
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.unmanaged import MixedSim, Naming
from tests.simulation.simulator.walks.final_state import follows_status


def all_alert(sim: Sim, *reasons: Reason) -> None:
    def do() -> bool:
        return all(each in sim.agents and alert_of(sim.agents[each]) in reasons for each in sim.live())

    sim.run_until(do, NOTICED)


def with_all_volumes_moved(sim: KeptSim, prefix: str = "", instances: int | None = None) -> None:
    lose(sim, *sim.live())
    sim.empty_bucket(prefix)
    sim.provided.update(sim.machine_of)  # without a generation, an instance takes any free volume
    for _ in range(instances or sim.desired):
        sim.launch(after=sim.random.uniform(0, 30))
    all_alert(sim, Reason.BUCKET_BEHIND_DISK)
    sim.run(PROOF)


# ---- lost records


@pytest.mark.parametrize("prefix", only(["", "generations/"], ""))
@pytest.mark.parametrize("seed", seeds(4))
def test_intact_volumes_are_restored_by_the_command_and_never_without_it(seed: int, prefix: str) -> None:
    sim = in_generation_2(KeptSim, seed)
    with_all_volumes_moved(sim, prefix)
    assert not any(key.startswith("generations/") for key in sim.objects)
    assert Rewriter(sim).runs() == 0
    recovers(sim, 3)
    assert sim.acknowledged() <= sim.kept()


def test_a_volume_that_no_instance_has_is_awaited_until_it_is_excluded() -> None:
    sim = backed_up(KeptSim, 0)
    sim.desired = 2
    with_all_volumes_moved(sim)
    (away,) = (volume for volume, owner in sim.machine_of.items() if not owner.exists)
    with pytest.raises(Refused, match=f"{away} in z2 may have newer data"):
        Rewriter(sim).runs()
    Rewriter(sim).runs(without=[away])
    recovers(sim)
    assert sim.acknowledged() <= sim.kept()


def test_an_only_voter_goes_on_with_its_volume() -> None:
    sim = backed_up(KeptSim, 0, 1)
    with_all_volumes_moved(sim)
    Rewriter(sim).runs()
    sim.run_until(sim.whole, 120)
    assert len(sim.lineages) == 1


@pytest.mark.parametrize("prefix", only(["", "generations/000002"], "generations/000002"))
def test_a_plain_disk_without_a_quorum_is_the_source(begin: Begin, prefix: str) -> None:
    sim = in_generation_2(begin)
    sim.empty_bucket(prefix)
    lose(sim, *sim.live()[1:])
    replace_the_lost(sim)
    sim.run(200)
    Rewriter(sim).runs()
    recovers(sim, 3)  # `promises` compares it with the surviving log


def test_without_any_disk_the_log_archive_is_replayed(begin: Begin) -> None:
    sim = backed_up(begin, 0, archive_interval=1.0)
    sim.run(30)
    saved = sim.kept()
    sim.run(10)
    lose(sim, *sim.live())
    sim.empty_bucket("generations/")
    replace_the_lost(sim)
    all_alert(sim, Reason.RECORDS_MISSING)
    Rewriter(sim).runs()
    recovers(sim)
    assert saved <= sim.kept()


@pytest.mark.parametrize("reason", [Reason.RECORDS_MISSING, Reason.BUCKET_BEHIND_DISK])
def test_status_also_offers_a_fresh_start_that_works(reason: Reason) -> None:
    sim = backed_up(Sim, 0, has_status=True)
    old = sim.kept()
    sim.empty_bucket("generations/")
    lose(sim, *sim.live()[reason is Reason.BUCKET_BEHIND_DISK :])
    replace_the_lost(sim)
    all_alert(sim, reason, Reason.RECORDS_MISSING)
    sim.run(PROOF)
    assert alert_of(sim.agents[sim.live()[0]]) is reason
    (fresh,) = (each for each in sim.agents[sim.live()[0]].summary().advice if "fresh start" in each.only_if)
    assert type_command(sim, (*fresh.command, "--replace-living-cluster"), None) == 0
    recovers(sim)
    assert old
    assert not old & sim.kept()


def test_an_open_adoption_stays_open_and_gets_its_quorum_back() -> None:
    sim = KeptMixedSim(0, old=3)
    operator = ready_for(sim, "adopt --finish")
    with_all_volumes_moved(sim)
    Rewriter(sim).runs()
    operator.finishes("adopt --finish")
    check_outcome(sim)


@pytest.mark.parametrize("naming", [Naming.FOREIGN, Naming.INSTANCES])
def test_no_generation_begins_beside_old_members_that_are_named_like_instances(naming: Naming) -> None:
    sim = KeptMixedSim(0, old=5, naming=naming)
    ready_for(sim, "adopt --finish")
    with_all_volumes_moved(sim)
    Rewriter(sim).runs()
    assert Rewriter(sim).tools.bucket.handover().is_open
    for _ in range(8):  # until EC2 has not known them for an hour
        sim.skip(600)
        sim.run(60)
    assert len(sim.lineages) == 1


def test_an_emptied_bucket_is_noticed_while_the_leader_has_no_agent() -> None:
    sim = MixedSim(0, old=3)
    operator = ready_for(sim, "adopt --finish")
    sim.empty_bucket()
    all_alert(sim, Reason.BUCKET_BEHIND_DISK)
    Rewriter(sim).runs()
    operator.finishes("adopt --finish")
    check_outcome(sim)


@pytest.mark.parametrize("naming", only(list(Naming), Naming.INSTANCES))
def test_an_adoption_stays_open_if_the_fleet_has_only_a_learner(naming: Naming) -> None:
    sim = KeptMixedSim(0, old=5, naming=naming)
    sim.run(6)
    operators.Operator(sim).begin("adopt")
    sim.run_until(lambda: any(sim.machines[each].running for each in sim.live()), 60)
    assert sim.learners()
    sim.empty_bucket()
    sim.run(NOTICED)
    Rewriter(sim).runs()
    assert Rewriter(sim).tools.bucket.handover().is_open


def test_yes_alone_does_not_exclude_members_that_serve_out_of_reach() -> None:
    sim = backed_up(Sim, 0)
    hidden = sim.live()[:2]
    for name in hidden:
        sim.stop_agent(name)
    sim.isolate(*hidden)
    sim.empty_bucket()
    sim.run(NOTICED)
    request = Request(Operator("ops", None, yes=True), exclude=tuple(hidden))
    with pytest.raises(Refused, match="--replace-living-cluster"):
        recover_records(RecoveryMachine(Rewriter(sim)), request, {})
    assert not any(key.startswith("generations/") for key in sim.objects)


def test_a_generation_that_has_lost_its_record_and_its_disks_is_not_begun_again() -> None:
    sim = in_generation_2(lambda *args, **more: Sim(*args, archive_interval=1.0, has_status=True, **more))
    sim.run(30)
    saved = sim.kept()
    sim.run(10)
    lose(sim, *sim.live())
    sim.empty_bucket("generations/000002")
    replace_the_lost(sim)
    all_alert(sim, Reason.RECORDS_MISSING)
    Rewriter(sim).runs()
    follows_status(sim)  # the first snapshot may list a member without its name
    assert (sim.newest().generation, saved <= sim.kept()) == (3, True)


def test_a_disk_of_an_older_generation_does_not_hide_the_backups_of_the_newest() -> None:
    sim = backed_up(Sim, 0, archive_interval=1.0, has_status=True)
    old, lost, _ = sim.live()
    sim.stop(old)
    lose(sim, lost)
    sim.launch()
    sim.launch()
    sim.run(100)
    sim.exclude(old)
    sim.run_until(lambda: sim.formed(2) and bool(snapshots(sim, 2)), 400)
    sim.run(30)
    saved = sim.kept()
    sim.run(10)
    lose(sim, *(each for each in sim.live() if each != old))
    sim.empty_bucket("generations/")
    sim.reboot(old)
    replace_the_lost(sim)
    sim.run(200)
    Rewriter(sim).runs()
    follows_status(sim)  # the first snapshot may list a member without its name
    assert (sim.newest().generation, saved <= sim.kept()) == (3, True)


def test_a_record_that_is_written_between_two_reads_of_a_round_is_not_called_lost() -> None:
    sim = in_generation_2(Sim)
    sim.run_until(lambda: bool(snapshots(sim, 2)), 60)
    clients = Rewriter(sim).clients
    first = GenerationRecord.from_json(sim.objects["generations/000001.json"][0])
    observed = Observation(sim.now, "cafe", OPERATOR, head=first, snapshots=clients.bucket.snapshots())
    assert isinstance(_unless_record_is_outdated(clients, observed).snapshots, Unknown)
    sim.empty_bucket("generations/000002")
    assert _unless_record_is_outdated(clients, observed) == observed


# ---- invalid records


def garble(sim: Sim, number: int, text: str = "{rotten") -> str:
    key = f"generations/{number:06d}.json"
    sim.objects[key] = (text, sim.now)
    sim.promises.written_once[key] = text  # so it must stay as it is
    return key


def invalid_texts(sim: Sim) -> dict[str, str]:
    newest = sim.newest()
    return {
        "empty": "",
        "truncated": newest.to_json()[:80],
        "another number": replace(newest, generation=40).to_json(),
        "another cluster": replace(newest, cluster="staging").to_json(),
    }


@pytest.mark.parametrize("kind", only(["empty", "truncated", "another number", "another cluster"], "truncated"))
@pytest.mark.parametrize("number", [1, 2, 9], ids=["its own", "the next", "a later one"])
def test_members_that_cannot_start_go_on_and_a_later_loss_is_recovered(begin: Begin, number: int, kind: str) -> None:
    sim = backed_up(begin, 0)
    garble(sim, number, invalid_texts(sim)[kind])
    for name in sim.live():
        sim.reboot(name)
    all_alert(sim, Reason.MALFORMED_RECORD)
    assert Rewriter(sim).runs() == 0
    sim.run_until(sim.whole, 60)
    assert len(sim.lineages) == 1
    lose(sim, *sim.live()[1:])
    replace_the_lost(sim)
    recovers(sim, number + 2)
    assert not wholly_lost(sim.newest())


def test_a_serving_cluster_is_not_interrupted_and_repairs_itself_again(begin: Begin) -> None:
    sim = in_generation_2(begin)
    garble(sim, 3)
    lost, *staying = sim.live()
    starts = [sim.machines[each].starts for each in staying]
    lose(sim, lost)
    (new,) = replace_the_lost(sim)
    sim.run_until(lambda: alert_of(sim.agents[new]) is Reason.MALFORMED_RECORD, 120)
    Rewriter(sim).runs()
    sim.run_until(sim.whole, 120)
    sim.run(NOTICED)
    assert [alert_of(each) for each in sim.agents.values()] == [None] * 3
    assert [sim.machines[each].starts for each in staying] == starts


def test_a_generation_that_ran_is_not_skipped_for_the_one_before(begin: Begin) -> None:
    sim = in_generation_2(begin)
    lineage = sim.current()
    garble(sim, 2)
    for name in sim.live():
        sim.reboot(name)
    all_alert(sim, Reason.MALFORMED_RECORD)
    Rewriter(sim).runs()
    sim.run_until(sim.whole, 60)
    assert sim.current() is lineage


def test_an_initial_member_that_claims_meanwhile_stops_the_command(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    garble(sim, 2)
    name = sim.live()[-1]

    def claims() -> bool:
        sim.objects[f"generations/000002/claims/{name}.json"] = (Claim(name, "newer").to_json(), sim.now)
        return True

    with pytest.raises(Refused, match="generation 2 may have started"):
        Rewriter(sim).runs(claims)
    assert "generations/000003.json" not in sim.objects


INVALID = {
    "formed": ["generations/000001/formed.json"],
    "formed and its record": ["generations/000001/formed.json", "generations/000001.json"],
    "an exclusion": ["generations/000001/excluded/i-0999.json"],
    "a report": ["assembly/000001/i-0999.json"],
}


@pytest.mark.parametrize("kind", INVALID)
def test_a_named_source_supersedes_a_generation_with_an_invalid_document(kind: str) -> None:
    sim = backed_up(Sim, 0)
    for key in INVALID[kind]:
        sim.objects[key] = ("{rotten", sim.now)
        sim.promises.written_once[key] = "{rotten"
    operator = Rewriter(sim)
    clients = operator.tools
    facts = read_recovery_report(clients)
    with pytest.raises(Refused, match=f"{INVALID[kind][0]}.*--from"):
        operator.runs()
    source = Source.of_snapshot(clients.bucket.manifest(facts.listed[-1].name))
    plan = plan_recovery(facts, source, (), None)
    assert (plan.generation, len(plan.initial_members), bool(plan.risk)) == (2, 3, True)
    assert any(INVALID[kind][0] in each for each in plan.warnings)
