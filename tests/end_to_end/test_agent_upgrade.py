"""Agents of each release and of this checkout run one cluster together, and read each other's stored data."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.kit.lab import harness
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
from tests.kit.releases import CHECKOUT, Release, each_release

CALM = {"etcd": {"heartbeat_ms": 300, "election_ms": 3000}, "timing": {"etcd_membership_timeout": "15s"}}

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), each_release()]


@pytest.fixture
def versions(release: Release, tmp_path: Path) -> Versions:
    return Versions(release, tmp_path)


@pytest.mark.tier("release")
def test_upgrade_and_downgrade_one_member_at_a_time_under_load(make_lab: MakeLab, versions: Versions) -> None:
    lab = make_lab(**versions.lab, settings=CALM)
    members = harness.wait_whole(lab, 3, 120)
    processes = harness.etcd_processes(lab)
    with Writer(lab, timeout_s=10.0) as writer:
        for code in (CHECKOUT, versions.released):
            for instance in lab.instances():
                versions.switch(lab, instance, code)
    assert (harness.wait_whole(lab, 3), harness.etcd_processes(lab)) == (members, processes)
    assert writer.failed == []
    assert not [each.id for each in lab.instances() if "other data than the majority" in each.log.read_text()]
    writer.assert_nothing_lost()
    assert harness.tracebacks(lab.folder.rglob("agent.log")) == []


@pytest.mark.parametrize("survivor_is_new", [True, False], ids=["new survivor", "old survivor"])
def test_a_mixed_fleet_replaces_a_member_and_recovers(
    make_lab: MakeLab, release: Release, versions: Versions, survivor_is_new: bool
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
    released = "running" if release.shares_its_view else "older"

    def is_summarised() -> bool:
        summary = harness.summary_of(new)
        agents = sorted(each["agent"] for each in summary.get("members", ()))
        return agents == [released, released, "running"] and summary["health"] == "healthy"

    harness.wait_until(is_summarised, 120, "the new agent to show the older ones in a healthy cluster")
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
        members = harness.wait_whole(lab, 3, 120)
        assert {runs_this_checkout(each) for each in lab.instances()} == {restorer == CHECKOUT}

        for instance in lab.instances():
            harness.stop_agent(lab, instance)
            lab.kill_etcd(instance.id)
            versions.start(lab, instance, saver)
            assert {each.id for each in harness.wait_whole(lab, 3, 120)} == {each.id for each in members}
        for each in writers:
            each.assert_nothing_lost()
    assert generations(lab) == [1, 2, 3]
    assert harness.tracebacks(lab.folder.rglob("agent.log")) == []
