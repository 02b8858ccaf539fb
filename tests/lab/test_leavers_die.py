"""Whoever leaves loses its agent at every step of it, to a kill or to an upgrade: it goes on, or its member serves."""

from __future__ import annotations

import time
from collections.abc import Callable

import pytest

from agent.lab.client import Instance, Lab
from tests.lab.conftest import MakeLab
from tests.lab.evidence import etcd_pids, log_size
from tests.lab.harness import Writer, voters, wait_until, wait_whole
from tests.lab.losing import acted, generations
from tests.lab.test_leaving import is_gone, let_go
from tests.lab.test_leaving_in_time import SHORTEST_HOOK_S, is_let_in, lab_with_hooks, the_leader, wait_gone
from tests.lab.test_rescuers_die import COMMITTED, OFTEN, UPLOADED, UPLOADING, Step, die_at, kill_agent

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(400)]


def upgrade_agent(lab: Lab, instance: Instance) -> None:
    """SIGTERM, which it follows whatever it is doing, and after a moment another agent; etcd runs on, if it ran."""
    pids = etcd_pids(instance.id)
    lab.stop_agent(instance.id)
    wait_until(lambda: lab.instance(instance.id).agent_pid is None, 10, "the agent to end")
    time.sleep(1)
    assert etcd_pids(instance.id) == pids
    lab.start_agent(instance.id)


# ---- a voter of several ---------------------------------------------------------------------------------------------


def who_is_at(lab: Lab, deed: str, since: dict[str, int], fault: str) -> Instance | None:
    """Who has done it; or who asks that the hook be completed, and meets this fault."""
    there = (each for each in lab.instances() if each.id in since)
    if deed != "CompleteHook":
        return next((each for each in there if acted(each, deed, since[each.id])), None)
    met = {each["caller"] for each in lab._call("GET", "/lab/faults") if each["id"] == fault and each["left"] < OFTEN}
    return next((each for each in there if each.id in met), None)


@pytest.mark.parametrize(
    ("deed", "end"),
    [
        ("MoveLeader", upgrade_agent),
        ("MoveLeader", kill_agent),
        ("PromoteMember", kill_agent),
        ("RemoveMember", kill_agent),
        ("CompleteHook", kill_agent),
    ],
)
def test_a_voter_whose_agent_ends_after_a_step_goes_on(
    make_lab: MakeLab, deed: str, end: Callable[[Lab, Instance], None]
) -> None:
    """Or the spare's, where that has just asked for the vote. The hook is about to be completed, and hears nothing."""
    lab = lab_with_hooks(make_lab, instances=4)
    leaves, since = the_leader(lab), {each.id: log_size(each) for each in lab.instances()}
    with Writer(lab) as writer:
        silence = {"service": "autoscaling", "operation": "CompleteLifecycleAction", "caller": leaves.id}
        with lab.injecting(**silence, hang=True, times=OFTEN) as fault:
            let_go(lab, leaves)
            ends = wait_until(lambda: who_is_at(lab, deed, since, fault), 60, deed, every_s=0.01)
            assert ends is not None
            end(lab, ends)
        wait_gone(lab, leaves)
        wait_until(lambda: is_let_in(lab, 4), 60, "three voters and a spare")
    writer.assert_nothing_lost()
    assert generations(lab) == [1]


def test_an_agent_that_stays_dead_while_it_leaves_leaves_a_member_that_serves(make_lab: MakeLab) -> None:
    """Until the hook's time is over: then the instance goes, as one that was terminated, and is replaced."""
    lab = lab_with_hooks(make_lab, SHORTEST_HOOK_S)
    leaves = next(each for each in lab.instances() if each.id != the_leader(lab).id)
    with Writer(lab) as writer:
        lab.stop_agent(leaves.id)
        let_go(lab, leaves)
        time.sleep(SHORTEST_HOOK_S / 2)
        assert leaves.id in (voters(lab) or ())
        assert lab.instance(leaves.id).etcd_pids == leaves.etcd_pids
        wait_gone(lab, leaves)
        wait_whole(lab, 3)
    writer.assert_nothing_lost()


# ---- the last one of a fleet that goes to zero ----------------------------------------------------------------------


def has_stopped_to_leave(last: Instance, logged: int) -> bool:
    return any(each["why"] == "leave" for each in acted(last, "StopEtcd", logged))


STOPPED = Step("etcd stopped for the last time", mark=has_stopped_to_leave)


def test_the_last_voter_whose_agent_ends_at_every_step_leaves_everything_in_the_bucket(make_lab: MakeLab) -> None:
    """One way to zero goes through all steps, so that each begins with what the deaths before it have left."""
    lab = lab_with_hooks(make_lab, instances=1)
    last = the_leader(lab)
    with Writer(lab) as writer:
        time.sleep(2)
        lab.scale(0)
        for step in (STOPPED, UPLOADING, UPLOADED, COMMITTED):
            die_at(lab, last, step, 1, kill_agent if step is not UPLOADED else upgrade_agent)
            assert not is_gone(lab, last), step.name
        wait_gone(lab, last)
    lab.scale(3)
    wait_whole(lab, 3)
    assert writer.acknowledged
    writer.assert_nothing_lost()
    assert generations(lab) == [1, 2]
