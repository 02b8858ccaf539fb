"""Real etcd heals while one agent is in trouble, and is not harmed by a copy of a member's disk or of its settings."""

from __future__ import annotations

import json
import shutil

import pytest

from agent.lab.client import Instance, Lab
from tests.lab.conftest import MakeLab
from tests.lab.evidence import etcd_pids, events, member_id, quarantined
from tests.lab.harness import member_list, read_imds, voters, wait_until, wait_whole
from tests.lab.losing import PACE, QUICK, TIMING_UNDER_LOAD, generations, roles

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

IDENTITY = "dynamic/instance-identity/document"


@pytest.fixture
def lab(make_lab: MakeLab) -> Lab:
    return make_lab(pace=PACE, settings={**QUICK, "timing": TIMING_UNDER_LOAD, "etcd": {}})


def alerts(instance: Instance) -> set[str]:
    return {each["reason"] for each in events(instance) if each.get("action") == "CallHuman"}


@pytest.mark.parametrize(
    "without", ["agent", *(pytest.param(each, marks=pytest.mark.long) for each in ("ec2", "autoscaling", "s3"))]
)
def test_a_terminated_member_is_replaced_without_the_leaders_agent(lab: Lab, without: str) -> None:
    three = roles(lab)
    if without == "agent":
        lab.stop_agent(three.leader.id)
    else:
        lab.fault(service=without, caller=three.leader.id, status=503, code="Unavailable")
        lab.kill_agent(three.leader.id)  # it has no earlier answer to go by
    lab.terminate(three.one.id)
    wait_until(lambda: three.one.id not in (voters(lab) or {three.one.id}), 120, "the dead member's removal")
    wait_whole(lab, 3, 120)


def a_stopped_spare(lab: Lab) -> Instance:
    """A fourth instance, powered off, whose disk is empty."""
    names = {each.name for each in wait_whole(lab, 3)}
    lab.aws("autoscaling").suspend_processes(AutoScalingGroupName="lab", ScalingProcesses=["ReplaceUnhealthy"])
    lab.scale(4)
    lab.wait_agents(4)
    spare = next(each for each in lab.instances() if each.id not in names)
    lab.stop(spare.id)
    wait_until(lambda: lab.instance(spare.id).state == "stopped", 30, "the instance to stop")
    shutil.rmtree(spare.disk)
    spare.disk.mkdir()
    return spare


@pytest.mark.long
def test_a_clone_of_a_living_member_joins_as_a_new_one(lab: Lab) -> None:
    original = roles(lab).one
    clone = a_stopped_spare(lab)
    its_id, its_etcd = wait_until(lambda: member_id(original), 30, "a member ID"), etcd_pids(original.id)
    shutil.copytree(original.disk / "data", clone.disk / "data")
    shutil.copy(original.disk / "identity.json", clone.disk)
    lab.start_again(clone.id)
    wait_until(lambda: quarantined(clone), 60, "the copy in quarantine")
    wait_until(lambda: any(each.name == clone.id for each in member_list(lab) or ()), 120, "the clone to join")
    assert [each.name for each in member_list(lab) or () if each.id == its_id] == [original.id]
    assert etcd_pids(original.id) == its_etcd


@pytest.mark.long
def test_an_instance_of_another_account_starts_nothing_and_both_sides_alert(lab: Lab) -> None:
    foreign = a_stopped_spare(lab)
    serving = [each for each in lab.instances() if each.id != foreign.id]
    document = json.loads(read_imds(serving[0], IDENTITY)[1])
    document |= {"accountId": "222222222222", "instanceId": foreign.id, "privateIp": foreign.address}
    lab.imds(foreign.id, IDENTITY, json.dumps(document))
    lab.start_again(foreign.id)
    wait_until(lambda: "foreign-bucket" in alerts(foreign), 60, "the foreign agent's alert")
    wait_until(lambda: any("shared-bucket" in alerts(each) for each in serving), 180, "the cluster's alert")
    assert (etcd_pids(foreign.id), generations(lab)) == ((), [1])
