"""Members are replaced with their instances, and removed only on evidence from EC2.

Removals are read from the member list, and compared with the log of AWS calls and the agents' logs.
"""

import stat
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from lab.client import Instance, Lab
from lab.etcd import members
from lab.spec import LabSpec
from tests.kit.lab import observation
from tests.kit.lab.harness import (
    a_follower,
    leader,
    member_list,
    stays,
    the_leader,
    voters,
    wait_removed,
    wait_until,
    wait_whole,
)
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

WAIT_S = 20.0
"""How long a member must stay listed. EC2 is asked many times meanwhile."""
JOIN_TIMEOUT_S = 10.0
LONG_AGO = datetime.min.replace(tzinfo=UTC)

MakeFleet = Callable[..., Lab]


@pytest.fixture
def make_fleet(tmp_path: Path, etcd_binary: str) -> Iterator[MakeFleet]:
    """Three settled voters in a lab of the test's own. The keywords are those of `LabSpec`."""
    with ExitStack() as stack:

        def make(**wanted: Any) -> Lab:
            spec = LabSpec(etcd=etcd_binary, settings=observation.SETTINGS, **wanted)
            lab = stack.enter_context(observation.checked_lab(spec, tmp_path / "lab"))
            observation.wait_settled(lab, 3)
            return lab

        yield make


@pytest.fixture(scope="module")
def one_three(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """Three instances for a module. A slow learner gets 60 s."""
    settings = {**observation.SETTINGS, "timing": {**observation.SETTINGS["timing"], "join_timeout": "60s"}}
    spec = LabSpec(etcd=etcd_binary, settings=settings)
    with observation.checked_lab(spec, tmp_path_factory.mktemp("three") / "lab") as lab:
        wait_whole(lab, 3)
        yield lab


@pytest.fixture
def three(one_three: Lab) -> Lab:
    """The module's three voters, with idle agents."""
    observation.wait_settled(one_three, 3)
    return one_three


# ---- terminated instances -------------------------------------------------------------------------------------------


def only[T](found: list[T]) -> T:
    assert len(found) == 1, found
    return found[0]


@pytest.mark.tier("push")
def test_a_silent_member_is_removed_only_when_ec2_says_terminated(three: Lab) -> None:
    """EC2's listing is stale for a while, and still shows the instance as running."""
    lab = three
    dead = a_follower(lab)
    with observation.Watch(lab) as watch, Writer(lab) as writer:
        with lab.injecting(service="ec2", operation="DescribeInstances", stale=True):
            terminated_at = datetime.now(UTC)
            lab.terminate(dead.id)
            stays(lambda: dead.id in (voters(lab) or {dead.id}), 8, "the member stays while EC2 says that it runs")
            assert not observation.actions_done(lab, terminated_at, "RemoveMember")
            cleared_at = datetime.now(UTC)
        wait_whole(lab, 3)
    assert watch.removed_at(dead.id) >= cleared_at
    removal = only(observation.actions_done(lab, cleared_at, "RemoveMember"))
    assert observation.ec2_listings(lab, removal.instance, cleared_at, removal.at) >= 1
    writer.assert_nothing_lost()


# ---- unreachable instances ------------------------------------------------------------------------------------------


@pytest.mark.root
def test_an_unreachable_leader_is_not_removed_and_comes_back(three: Lab) -> None:
    if three.status()["cannot_isolate"]:
        pytest.skip(three.status()["cannot_isolate"])
    before = observation.cluster_state(three)
    away = the_leader(three)
    with Writer(three) as writer:
        three.isolate(away.id)
        wait_until(lambda: (found := leader(three)) is not None and found.id != away.id, 20, "another leader")
        stays_a_member(three, away)
        three.heal(away.id)
        observation.wait_settled(three, 3)
    assert observation.cluster_state(three) == before, "no restart of etcd, no other members"
    writer.assert_nothing_lost()


def stays_a_member(lab: Lab, away: Instance) -> None:
    """Assert that the member stays listed for WAIT_S, although EC2 is asked repeatedly."""
    since, began = lab.last_call(), datetime.now(UTC)
    others = [each.address for each in lab.instances() if each.id != away.id]

    def is_listed() -> bool:
        found = next((found for address in others if (found := members.member_list(address))), None)
        return found is None or away.id in {member.name for member in found}

    stays(is_listed, WAIT_S, f"{away.id} is a member")
    asked = [call for call in lab.calls(since) if call["operation"] == "DescribeInstances"]
    assert len(asked) >= WAIT_S / 4, f"EC2 was asked only {len(asked)} times"
    assert not observation.actions_done(lab, began, "RemoveMember", "AddLearner")


# ---- several groups -------------------------------------------------------------------------------------------------


def test_three_groups_in_three_zones_form_one_cluster_and_replace_within_a_zone(make_fleet: MakeFleet) -> None:
    lab = make_fleet(asgs=3)
    assert {each.group for each in lab.instances()} == {"lab-a", "lab-b", "lab-c"}
    dead = the_leader(lab)
    with Writer(lab) as writer:
        lab.terminate(dead.id)
        wait_removed(lab, dead)
        wait_whole(lab, 3)
    assert {each.group for each in lab.instances()} == {"lab-a", "lab-b", "lab-c"}
    writer.assert_nothing_lost()


# ---- stalled learners and impaired zones ----------------------------------------------------------------------------


def broken_etcd(folder: Path, real: str, instead: str) -> str:
    """Return an etcd that prints the real version and otherwise runs `instead`."""
    folder.mkdir()
    script = folder / "etcd"
    script.write_text(f'#!/bin/sh\n[ "$1" = --version ] && exec {real} --version\n{instead}\n')
    script.chmod(script.stat().st_mode | stat.S_IXUSR | stat.S_IXGRP | stat.S_IXOTH)
    return str(script)


def next_instance_runs(lab: Lab, etcd: str, desired: int) -> Instance:
    """Add one instance that runs this etcd. Later instances run the usual one."""
    before = {each.id for each in lab.instances()}
    lab.change(settings={**observation.SETTINGS, "etcd": {"binary": etcd}})
    lab.scale(desired)

    def booted() -> list[Instance]:
        return [each for each in lab.instances() if each.id not in before and each.agent_starts]

    found = only(wait_until(booted, 30, "the next instance to boot"))
    lab.change(settings=observation.SETTINGS)
    return found


def wait_for_its_entry(lab: Lab) -> None:
    wait_until(lambda: any(member.is_learner for member in member_list(lab) or ()), 30, "a learner's entry")


def test_a_learner_whose_etcd_never_starts_blocks_the_next_no_longer_than_join_timeout(
    make_fleet: MakeFleet, tmp_path: Path, etcd_binary: str
) -> None:
    lab = make_fleet()
    bad = next_instance_runs(lab, broken_etcd(tmp_path / "bad", etcd_binary, "exit 1"), 4)
    wait_for_its_entry(lab)
    the_next_one_joins(lab, besides=bad)


def the_next_one_joins(lab: Lab, besides: Instance) -> None:
    """Assert that another instance is a voter soon after `join_timeout`, and that no voter was lost."""
    initial_members = voters(lab)
    assert initial_members is not None
    entered = only(observation.actions_done(lab, LONG_AGO, "AddLearner")).at
    lab.scale(5)

    def has_joined() -> set[str]:
        return (voters(lab) or set()) - initial_members - {besides.id}

    wait_until(has_joined, JOIN_TIMEOUT_S + 30, "the next instance to join")
    assert initial_members <= (voters(lab) or set())
    removal = observation.actions_done(lab, entered, "RemoveMember")[0]
    assert "no progress" in removal.because
    assert removal.at - entered >= timedelta(seconds=JOIN_TIMEOUT_S) - timedelta(seconds=1), (
        "it was removed before join_timeout"
    )


def test_a_dead_follower_is_replaced_while_another_members_zone_is_impaired(lab: Lab) -> None:
    wait_whole(lab, 3)
    leads = the_leader(lab)
    dead, cut_off = (each for each in lab.instances() if each.id != leads.id)
    with lab.refusing(f"impaired-zone={cut_off.zone[-1]}"):
        lab.terminate(dead.id)
        wait_removed(lab, dead, 120)
        wait_until(lambda: len(voters(lab) or ()) == 3, 120, "three voters again")
        assert {leads.id, cut_off.id} < (voters(lab) or set())
