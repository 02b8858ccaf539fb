"""The bucket loses its records beside a living cluster: members restart, and `recover --records` writes them anew."""

import json
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest

from agent.bucket.client import record_key
from agent.cli.recover.records import read_plan
from agent.cli.recover.request import Operator, Request
from agent.model.bucket.handover import Phase
from agent.model.decision.reasons import Reason
from agent.model.faults import Refused
from tests.kit.selection import only
from tests.simulation.scenes.handovers import PROOF, check_outcome, ready_for
from tests.simulation.scenes.scenarios import (
    Begin,
    a_follower,
    alert_of,
    backed_up,
    decision_of,
    in_generation_2,
    lose,
    members,
    recovers,
    replace_the_lost,
    seeds,
    snapshots,
)
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.machines import Crash
from tests.simulation.simulator.operators.emptied_bucket import NOTICED, Rewriter
from tests.simulation.simulator.operators.recovery_machine import RecoveryMachine
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.unmanaged import MixedSim, Naming


def is_alerted(sim: Sim) -> bool:
    return any(alert_of(each) is Reason.BUCKET_BEHIND_DISK for each in sim.agents.values())


def emptied(sim: Sim, prefix: str = "") -> Sim:
    sim.empty_bucket(prefix)
    sim.run_until(lambda: is_alerted(sim), NOTICED)
    sim.run(10)
    return sim


def all_serve(sim: Sim) -> bool:
    return sim.leader(sim.current()) is not None and set(sim.serving(sim.current())) == set(sim.current().members)


def with_a_replaced_member(begin: Begin) -> tuple[Sim, str]:
    """One member of generation 1 was stopped and excluded, and has not seen generation 2."""
    sim = backed_up(begin, 0)
    old, *others = sim.live()
    sim.stop(old)
    lose(sim, *others)
    replace_the_lost(sim)
    sim.run(120)
    sim.exclude(old)
    recovers(sim)
    return sim, old


# ---- restarts


@pytest.mark.parametrize("seed", seeds(3))
def test_members_that_reboot_beside_an_emptied_bucket_restart_and_alert(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    sim.empty_bucket()
    for name in sim.live():
        sim.reboot(name)
        sim.run_until(lambda: all_serve(sim), 20)
    sim.run(60)
    for agent in sim.agents.values():
        sim.run_until(lambda: alert_of(agent) is Reason.BUCKET_BEHIND_DISK, 10)  # noqa: B023
    assert not any(key.startswith("generations/") for key in sim.objects)


@pytest.mark.parametrize("size", only([3, 1], 3))
@pytest.mark.parametrize("down", only(["", "ec2"], "ec2"))
def test_a_fleet_that_reboots_beside_an_emptied_bucket_serves_again(begin: Begin, size: int, down: str) -> None:
    sim = backed_up(begin, 0, size)
    sim.empty_bucket()
    for name in sim.live():
        sim.reboot(name)
        sim.agents[name].faults.down.add(down)
    sim.run_until(lambda: all_serve(sim), NOTICED if down else 60)


@pytest.mark.parametrize("lacks", ["the fleet's addresses", "a route"])
def test_a_replaced_only_voter_awaits_its_successors_report(begin: Begin, lacks: str) -> None:
    sim = backed_up(begin, 0, 1)
    (old,) = sim.live()
    sim.stop(old)
    sim.launch()
    sim.run(120)
    sim.exclude(old)
    sim.run_until(lambda: sim.formed(2), 400)
    sim.run(30)
    sim.empty_bucket()
    sim.reboot(old)
    if lacks == "a route":
        sim.isolate(old)
    else:
        sim.agents[old].faults.down.add("ec2")
    sim.run(2 * NOTICED)
    assert not sim.machines[old].running


def test_a_member_stays_down_beside_an_older_record_while_another_instance_is_silent(begin: Begin) -> None:
    """That instance may serve a cluster that formed as generation 1 after the bucket was emptied."""
    sim = in_generation_2(begin)
    sim.run(60)  # the reports of the recovery grow stale
    rebooted, *others = sim.live()
    sim.empty_bucket("generations/000002")
    sim.empty_bucket("snapshots/")
    for name in others:
        sim.stop_agent(name)
    sim.isolate(rebooted)
    sim.reboot(rebooted)
    sim.run(2 * NOTICED)
    assert not sim.machines[rebooted].running
    sim.heal(rebooted)
    sim.run_until(lambda: all_serve(sim), 60)


@pytest.mark.parametrize("new_one", ["is about to start", "is stopped", "is out of reach"])
def test_an_only_voter_stays_down_beside_a_cluster_that_formed_in_the_emptied_bucket(
    begin: Begin, new_one: str
) -> None:
    sim = backed_up(begin, 0, 1)
    lose(sim, *sim.live())
    (old,) = replace_the_lost(sim)
    recovers(sim)
    sim.stop(old)
    sim.empty_bucket()
    sim.records.clear()
    sim.promises.at_creation = lambda record: None  # nothing shows the stopped instance's data
    new = sim.launch()
    sim.run_until(lambda: bool(sim.records), 900)
    if new_one != "is about to start":
        sim.run(120)
        sim.stop(new) if new_one == "is stopped" else sim.isolate(new)
    sim.reboot(old)
    sim.run(NOTICED, until=lambda: sim.machines[old].running)
    assert not sim.machines[old].running


def test_a_member_restarts_beside_a_hung_one_if_only_the_newest_record_is_deleted(begin: Begin) -> None:
    sim = in_generation_2(begin)
    hung, rebooted, _ = sim.live()
    sim.empty_bucket("generations/000002")
    sim.stop_agent(hung)
    sim.kill_etcd(hung)
    sim.reboot(rebooted)
    sim.run_until(lambda: sim.machines[rebooted].running and sim.leader(sim.current()) is not None, NOTICED)


def test_a_replaced_disk_that_returns_keeps_no_member_down(begin: Begin) -> None:
    sim, old = with_a_replaced_member(begin)
    sim.empty_bucket()
    sim.reboot(old)
    sim.run(100)
    for name in sim.voters():
        sim.reboot(name)
        sim.run_until(lambda: all_serve(sim), 60)
    assert not sim.machines[old].running


def test_two_members_restart_together_if_only_the_newest_record_is_deleted(begin: Begin) -> None:
    sim = in_generation_2(begin)
    sim.empty_bucket("generations/000002")
    for name in sim.live()[:2]:
        sim.reboot(name)
    sim.run_until(lambda: all_serve(sim), 90)


def test_an_initial_member_that_was_silent_gets_a_claim_too(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    silent = a_follower(sim)
    sim.empty_bucket("generations/000001/claims")
    sim.stop(silent)
    sim.run(10)
    Rewriter(sim).runs()
    sim.reboot(silent, wipe=True)
    sim.run(10)
    sim.run_until(sim.whole, 120)


def test_a_replaced_member_stays_down_beside_an_emptied_bucket(begin: Begin) -> None:
    sim, old = with_a_replaced_member(begin)
    sim.empty_bucket()
    starts = sim.machines[old].starts
    sim.reboot(old)
    sim.run(NOTICED)
    assert "etcd stays down: cluster" in decision_of(sim.agents[old]).because or sim.agents[old].rule == "file-report"
    sim.isolate(old)  # now only the report of the leader's agent shows the successor
    sim.run(60)
    sim.agents[old].faults.down.add("s3")
    sim.run(60)
    assert sim.machines[old].starts == starts

    sim.agents[old].faults.down.clear()
    sim.heal(old)
    assert Rewriter(sim).runs() == 0
    sim.run_until(lambda: bool(sim.machines[old].quarantine) and old in members(sim), 120)


def test_a_member_restarts_beside_its_quorum_if_only_the_newest_record_is_deleted(begin: Begin) -> None:
    sim = in_generation_2(begin)
    sim.empty_bucket("generations/000002")
    sim.reboot(a_follower(sim))
    sim.run_until(lambda: all_serve(sim) and is_alerted(sim), 30)
    Rewriter(sim).runs()
    sim.run_until(sim.whole, 60)


def test_an_older_record_is_not_proven_lost_while_disks_have_a_later_generation(begin: Begin) -> None:
    sim = in_generation_2(begin)
    sim.empty_bucket("generations/000002")
    for name in sim.live():
        sim.reboot(name)
    sim.launch()
    sim.run(600)
    assert "generations/000002.json" not in sim.objects


# ---- recover --records


@pytest.mark.parametrize("prefix", only(["", "generations/"], ""))
@pytest.mark.parametrize("seed", seeds(3))
def test_with_its_records_written_anew_a_cluster_repairs_and_recovers(begin: Begin, seed: int, prefix: str) -> None:
    sim = emptied(backed_up(begin, seed, archive_interval=1.0), prefix)
    lose(sim, a_follower(sim))
    replace_the_lost(sim)
    sim.run(120)
    lineage, starts = sim.current(), {each: sim.machines[each].starts for each in sim.live() if each in members(sim)}
    assert Rewriter(sim).runs() == 0
    sim.run_until(sim.whole, 120)
    assert sim.current() is lineage
    assert starts == {each: sim.machines[each].starts for each in starts}
    sim.run(60)
    saved = sim.kept()
    sim.run(10)
    lose(sim, *sim.live())
    replace_the_lost(sim)
    recovers(sim)
    assert saved <= sim.kept()


def test_a_later_generation_keeps_its_number(begin: Begin) -> None:
    sim = emptied(in_generation_2(begin))
    Rewriter(sim).runs()
    sim.run_until(lambda: sim.whole() and bool(snapshots(sim, 2)), 400)
    assert "generations/000002.json" in sim.objects
    assert "generations/000001.json" not in sim.objects


def test_a_voter_of_the_new_record_that_loses_its_disk_joins_as_a_new_member(begin: Begin) -> None:
    sim = emptied(backed_up(begin, 0))
    Rewriter(sim).runs()
    name = a_follower(sim)
    before = members(sim)[name]
    sim.reboot(name, wipe=True)
    sim.run_until(lambda: sim.whole() and members(sim)[name] != before, 120)
    assert len(sim.lineages) == 1


def test_an_interrupted_command_can_be_repeated() -> None:
    sim = emptied(backed_up(KeptSim, 0))
    for moment in count():
        operator = Rewriter(sim)
        operator.faults.die_in_archive = moment
        try:
            operator.runs()
        except Crash:
            sim.run(6)
            assert len(sim.lineages) == 1
        else:
            break
    sim.run_until(sim.whole, 60)
    assert {sim.entry(sim.volume_of(each)).instance for each in sim.live()} == {*sim.live()}


def test_with_its_ledgers_written_anew_a_cluster_loses_no_write_with_all_instances() -> None:
    sim = emptied(backed_up(KeptSim, 0))
    gone = a_follower(sim)
    volume, member = sim.volume_of(gone), members(sim)[gone]
    sim.provided.add(volume)  # without a generation, an instance takes any free volume
    lose(sim, gone)
    (new,) = replace_the_lost(sim)
    sim.run(90)
    assert not sim.machines[new].running
    Rewriter(sim).runs()
    sim.run_until(sim.whole, 60)
    assert members(sim)[new] == member
    written = sim.kept()
    lose(sim, *sim.live())
    replace_the_lost(sim, within=200)
    recovers(sim)
    assert written <= sim.kept()


@pytest.mark.parametrize("naming", only(list(Naming), Naming.FOREIGN))
@pytest.mark.parametrize("command", only(["adopt --finish", "adopt --back"], "adopt --finish"))
def test_an_open_handover_stays_open_and_can_be_ended(naming: Naming, command: str) -> None:
    sim = MixedSim(0, old=3, naming=naming)
    operator = ready_for(sim, command)
    sim.empty_bucket()
    sim.kill_agent(sim.live()[0])
    sim.run_until(lambda: is_alerted(sim), NOTICED)
    Rewriter(sim).runs()
    sim.run(PROOF)
    assert sim.phase is Phase.SHARED
    assert len(sim.listed(unmanaged=True)) == 3
    assert sim.records[1].is_adopted
    operator.finishes(command)
    check_outcome(sim)


def test_nothing_is_written_in_a_dry_run_or_without_confirmation(
    begin: Begin, capsys: pytest.CaptureFixture[str]
) -> None:
    sim = emptied(backed_up(begin, 0))
    assert Rewriter(sim).runs(None, as_json=True) == 0
    said = json.loads(capsys.readouterr().out)
    assert (said["generation"], said["cluster_id"], said["written"]) == (1, str(sim.current().cluster_id), False)
    assert Rewriter(sim).runs(lambda: False) == 1
    assert "it was not confirmed" in capsys.readouterr().out
    with pytest.raises(Refused, match="things changed meanwhile"):
        Rewriter(sim).runs(lambda: sim.stop(a_follower(sim)) is None)
    assert not any(key.startswith("generations/") for key in sim.objects)


def test_a_bucket_that_lacks_nothing_stays_as_it_is() -> None:
    sim = backed_up(KeptSim, 0)
    before = {key for key in sim.objects if key.startswith("generations/")}
    assert Rewriter(sim).runs() == 0
    assert {key for key in sim.objects if key.startswith("generations/")} == before


@pytest.mark.parametrize("keeps", [True, False])
def test_only_a_fleet_without_kept_volumes_does_without_their_listing(begin: Begin, keeps: bool) -> None:
    def denied() -> None:
        raise Refused("ec2:DescribeVolumes was denied")

    sim = emptied(backed_up(KeptSim if keeps else begin, 0))
    clients = Rewriter(sim).tools
    clients.ebs = SimpleNamespace(listed=denied)
    here, request = RecoveryMachine(Rewriter(sim), clients=clients), Request(Operator("an operator", None))
    if keeps:
        with pytest.raises(Refused, match="DescribeVolumes"):
            read_plan(here, request)
    else:
        assert read_plan(here, request).volumes == ()


def test_a_record_that_the_ledger_reveals_does_not_inherit_the_old_ones_documents() -> None:
    """With the old `formed.json`, the other cluster's record would pass for that of this data."""
    sim = backed_up(KeptSim, 0)
    follower = sim.agents[a_follower(sim)]
    leader = sim.leader_agent().name
    other = replace(follower.memory.bucket.head, nonce="0" * 32)
    sim.empty_bucket()
    sim.store(record_key(1), other.to_json())
    for name in set(sim.agents) - {follower.name}:
        sim.stop_agent(name)

    lose(sim, *set(sim.live()) - {follower.name, leader})  # before a removal, an agent reads the ledger
    sim.run_until(lambda: follower.memory.bucket.head.nonce == other.nonce, 600)

    assert follower.memory.bucket.formed is None
