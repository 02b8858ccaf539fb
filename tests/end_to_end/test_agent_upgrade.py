"""Agents of the last release and of this checkout run one cluster together, and read each other's stored data."""

from pathlib import Path

import pytest

from lab.client import Instance
from lab.etcd import members
from tests.kit.lab import group, harness
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.mixed_fleet import Versions, runs_this_checkout
from tests.kit.lab.recovery import (
    QUICK,
    UNDER_LOAD,
    generations,
    terminate_together,
    wait_all_writes_saved,
    wait_formed,
    wait_recorded,
    wait_recovered,
    wait_snapshot,
)
from tests.kit.load import Writer
from tests.kit.releases import CHECKOUT, Release

CALM = {"etcd": {"heartbeat_ms": 300, "election_ms": 3000}, "timing": {"etcd_membership_timeout": "15s"}}

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


@pytest.fixture
def versions(release: Release, tmp_path: Path) -> Versions:
    return Versions(release, tmp_path)


@pytest.mark.tier("release")
def test_upgrade_and_downgrade_one_member_at_a_time_under_load(make_lab: MakeLab, versions: Versions) -> None:
    lab = make_lab(**versions.lab, settings=CALM)
    before = harness.wait_whole(lab, 3, 120)
    processes = harness.etcd_processes(lab)
    with Writer(lab, timeout_s=10.0) as writer:
        for code in (CHECKOUT, versions.released):
            for instance in lab.instances():
                versions.switch(lab, instance, code)
    assert (harness.wait_whole(lab, 3), harness.etcd_processes(lab)) == (before, processes)
    assert writer.failed == []
    assert not [each.id for each in lab.instances() if "other data than the majority" in each.log.read_text()]
    writer.assert_nothing_lost()
    assert harness.tracebacks(lab.folder.rglob("agent.log")) == []


def test_upgrade_and_downgrade_by_replacing_the_instances_under_load(make_lab: MakeLab, versions: Versions) -> None:
    lab = make_lab(**versions.lab, settings=CALM, launch_hook_s=600, terminate_hook_s=600)
    harness.wait_whole(lab, 3, 120)
    with Writer(lab, timeout_s=10.0) as writer:
        for code in (CHECKOUT, versions.released):
            versions.set_default(code)
            group.refresh(lab)
            assert {runs_this_checkout(each) for each in lab.instances()} == {code == CHECKOUT}
            writer.grows()
    writer.assert_nothing_lost()
    assert generations(lab) == [1]
    assert harness.tracebacks(lab.folder.rglob("agent.log")) == []


@pytest.mark.tier("release")
@pytest.mark.parametrize("released_members", [1, 2])
def test_a_total_loss_is_recovered_with_released_initial_members(
    make_lab: MakeLab, versions: Versions, released_members: int
) -> None:
    """The released agents and ours must restore at the same raft index."""
    lab = make_lab(**versions.lab, settings=UNDER_LOAD)
    harness.wait_whole(lab, 3, 120)
    instances = lab.instances()
    for each in instances[released_members:]:
        versions.switch(lab, each, CHECKOUT)
    with Writer(lab, timeout_s=10.0) as writer:
        writer.grows()
    wait_all_writes_saved(lab, 1)

    for each in instances:
        lab.wipe(each.id)
    wait_formed(lab, 2, 120)
    assert sorted(wait_recovered(lab, 2)["founders"]) == sorted(each.id for each in instances)

    assert sum(not runs_this_checkout(each) for each in instances) == released_members
    for each in instances:
        assert applied_index(each) > 10**15
        assert writer.missing(each.address) == []
    assert harness.tracebacks(lab.folder.rglob("agent.log")) == []


def applied_index(instance: Instance) -> int:
    return int(members.ask(instance.address, "/v3/maintenance/status", {}, 30)["raftAppliedIndex"])


@pytest.mark.parametrize("survivor_is_new", [True, False], ids=["new survivor", "old survivor"])
def test_a_mixed_fleet_replaces_a_member_and_recovers(
    make_lab: MakeLab, versions: Versions, survivor_is_new: bool
) -> None:
    lab = make_lab(**versions.lab, settings=QUICK)
    harness.wait_whole(lab, 3, 120)
    survivor = harness.the_leader(lab)
    if survivor_is_new:
        versions.switch(lab, survivor, CHECKOUT)
    else:
        versions.set_default(CHECKOUT)
    with Writer(lab, timeout_s=10.0) as writer:
        replaced = next(each for each in lab.instances() if each.id != survivor.id)
        terminate_together(lab, replaced)
        harness.wait_removed(lab, replaced)
        harness.wait_whole(lab, 3, 120)
    wait_snapshot(lab, 1)
    assert writer.acknowledged
    new = next(filter(runs_this_checkout, lab.instances()))

    def is_summarised() -> bool:
        summary = harness.summary_of(new)
        agents = sorted(each["agent"] for each in summary.get("members", ()))
        return agents == ["running"] * 3 and summary["health"] == "healthy"

    harness.wait_until(is_summarised, 120, "the new agent to show the released ones in a healthy cluster")
    terminate_together(lab, *(each for each in lab.instances() if each.id != survivor.id))
    assert survivor.id in wait_recovered(lab, 2)["founders"]
    for each in lab.instances():
        assert runs_this_checkout(each) == ((each.id == survivor.id) == survivor_is_new)
    writer.assert_nothing_lost()
    assert harness.tracebacks(lab.folder.rglob("agent.log")) == []


def test_each_agent_opens_the_bucket_and_the_disks_of_the_other(make_lab: MakeLab, versions: Versions) -> None:
    """One restores what the other has saved. The other then starts etcd on the restored disks."""
    lab = make_lab(**versions.lab, settings=UNDER_LOAD)
    harness.wait_whole(lab, 3, 120)
    wait_recorded(lab)
    writers = []
    for generation, saver, restorer in ((1, versions.released, CHECKOUT), (2, CHECKOUT, versions.released)):
        for instance in lab.instances():
            if runs_this_checkout(instance) != (saver == CHECKOUT):
                versions.switch(lab, instance, saver)
        with Writer(lab, timeout_s=10.0) as writer:
            writer.grows()
        writers.append(writer)
        wait_all_writes_saved(lab, generation)

        versions.set_default(restorer)
        terminate_together(lab, *lab.instances())
        wait_formed(lab, generation + 1, 180)
        before = harness.wait_whole(lab, 3, 120)
        assert {runs_this_checkout(each) for each in lab.instances()} == {restorer == CHECKOUT}

        for instance in lab.instances():
            harness.stop_agent(lab, instance)
            lab.kill_etcd(instance.id)
            versions.start(lab, instance, saver)
            assert {each.id for each in harness.wait_whole(lab, 3, 120)} == {each.id for each in before}
        for each in writers:
            each.assert_nothing_lost()
    assert generations(lab) == [1, 2, 3]
    assert harness.tracebacks(lab.folder.rglob("agent.log")) == []
