"""Killing or stopping agents fails no write and restarts no etcd."""

import os
import random
import signal
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import pytest

from lab.client import Instance, Lab
from lab.spec import LabError, Pace
from tests.kit.lab.evidence import actions, etcd_pids, events, log_size
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import agent_status, member_list, stays, wait_until, wait_whole
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

QUICK = Pace(pending_s=0.1, boot_s=0.2, agent_restart_s=0.1)
CALM = {"etcd": {"heartbeat_ms": 300, "election_ms": 3000}, "timing": {"etcd_membership_timeout": "15s"}}
"""A busy computer must not look like a failed leader, so that only an agent can cause a failed write."""


@contextmanager
def killing(pick: Callable[[], Sequence[Instance]], chance: random.Random, pause_s: float) -> Iterator[list[str]]:
    """Send SIGKILL to random agents at random times. Yields the IDs of their instances."""
    killed: list[str] = []
    over = threading.Event()

    def kill() -> None:
        while not over.wait(chance.uniform(0, pause_s)):
            try:
                running = [each for each in pick() if each.agent_pid]
            except LabError:
                continue
            for victim in chance.sample(running, chance.randint(1, len(running))) if running else ():
                assert victim.agent_pid is not None
                try:
                    os.kill(victim.agent_pid, signal.SIGKILL)
                except ProcessLookupError:
                    continue
                killed.append(victim.id)

    thread = threading.Thread(target=kill, daemon=True)
    thread.start()
    try:
        yield killed
    finally:
        over.set()
        thread.join(30)


def servers(lab: Lab) -> dict[str, tuple[int, ...]]:
    return {each.id: etcd_pids(each.id) for each in lab.instances()}


def wait_adopted(lab: Lab) -> None:
    """Wait until every agent reports the etcd process that serves on its instance."""
    wait_until(lambda: all(_adopts(each) for each in lab.instances()), 60, "agents that have adopted their etcds")


def _adopts(instance: Instance) -> bool:
    said = agent_status(instance)
    process = ((said or {}).get("observation") or {}).get("process") or {}
    return (process.get("pid"),) == etcd_pids(instance.id)


def test_killing_agents_repeatedly_fails_no_write_and_restarts_no_etcd(make_lab: MakeLab) -> None:
    lab = make_lab(pace=QUICK, settings=CALM)
    members = wait_whole(lab, 3)
    wait_adopted(lab)
    before = servers(lab)
    logged = {each.id: log_size(each) for each in lab.instances()}
    with Writer(lab, timeout_s=10.0) as writer:
        with killing(lab.instances, random.Random(9), pause_s=3.0) as killed:
            wait_until(lambda: len(killed) >= 12 and len(set(killed)) == 3, 60, "a dozen killed agents")
        wait_adopted(lab)
    assert servers(lab) == before, "an etcd ended, or was started again"
    assert writer.failed == []
    writer.assert_nothing_lost()
    assert member_list(lab) == members
    done = {each["action"] for i in lab.instances() for each in actions(i, logged[i.id])}
    left = done - {"BeginTask"}  # a restarted agent begins the first snapshot again
    assert left <= {"StampIdentity", "WriteFormed"}, "only the last steps of forming were left to do"


def test_the_cluster_serves_while_all_agents_are_stopped(make_lab: MakeLab) -> None:
    lab = make_lab(pace=QUICK, settings=CALM)
    members = wait_whole(lab, 3)
    wait_adopted(lab)
    wait_until(  # another thread logs this, and could do so after the agent's last line
        lambda: any(line["message"] == "settings published" for each in lab.instances() for line in events(each)),
        60,
        "the published settings",
    )
    before = servers(lab)
    with Writer(lab, timeout_s=10.0) as writer:
        for each in lab.instances():
            lab.stop_agent(each.id)
        wait_until(lambda: not any(each.agent_pid for each in lab.instances()), 30, "no agent")
        without_agents = len(writer.acknowledged)
        stays(lambda: servers(lab) == before and member_list(lab) == members, 3, "the same cluster, without agents")
        wait_until(lambda: len(writer.acknowledged) > without_agents + 20, 30, "writes without agents")
        for each in lab.instances():
            assert (each.agent_exit, events(each)[-1]["message"]) == (0, "agent stopped; etcd is left as it is")
            lab.start_agent(each.id)
        wait_adopted(lab)
    assert servers(lab) == before
    assert writer.failed == []
    writer.assert_nothing_lost()
    assert member_list(lab) == members
