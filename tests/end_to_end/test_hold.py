"""On hold, joins, removals, terminations, upkeep and recovery wait for the release. No acknowledged write is lost."""

import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import pytest

from lab.client import Instance, Lab
from tests.kit.lab import recovery
from tests.kit.lab.cluster_bucket import delete_and_compact, fill
from tests.kit.lab.evidence import events
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.group import is_gone, terminate_in_group, wait_in_service
from tests.kit.lab.harness import a_follower, decision_of, member_list, statuses, stays, the_leader, voters, wait_until
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(420)]

WAITS_S = 5.0
"""Ten rounds. It counts from when an agent shows the action as held back."""

HELD_BACK = re.compile(r"held back: ([^,]+), because (.*)")
LEAVES, RECOVERS = "terminating", "most complete|snapshot to restore|log archive reaches|create a generation"
SETTINGS = {**recovery.UNDER_LOAD, "maintenance": {"after": "2s", "defragment_size": "8MiB"}}
GOES_ON = frozenset({"FileReport", "HeartbeatHook", "WriteFormed", "ExpireSnapshots"})


@dataclass
class Held:
    """A fleet, and when its last hold began."""

    lab: Lab
    since: datetime | None = None

    @contextmanager
    def held(self, what: str, action: str) -> Iterator[None]:
        """Hold the cluster during the block. Assert that `action` is held back and nothing is done, then release."""
        self._order("on", "--why", what)
        self.since = datetime.now(UTC)
        began = time.monotonic()
        yield
        shown = wait_until(lambda: _with(action, self.waiting()), 60, f"`{action}` to be held back")
        stays(lambda: not self.done(), WAITS_S, f"nothing to be done about {what}")
        took, records = time.monotonic() - began, recovery.generations(self.lab)
        self._order("off")
        recovery.report(f"{what}: held for {took:.1f} s, waiting: {sorted(shown.values())}; generations {records}")

    def _order(self, *words: str) -> None:
        """Run `hold` on an instance that has an agent."""
        host = wait_until(lambda: next((each for each in self.lab.instances() if each.agent_pid), None), 10, "an agent")
        said = recovery.on_machine(self.lab, host, "hold", *words)
        assert said.returncode == 0, said.stderr

    def waiting(self) -> dict[str, str]:
        """Return the actions that are held back, with their reasons."""
        return {found[1]: found[2] for each in self.lab.instances() if (found := HELD_BACK.search(_because(each)))}

    def done(self) -> list[str]:
        """Return the actions since the hold began, except those that a hold allows."""
        assert self.since is not None
        return [
            f"{each.id} {line['action']}: {line['because']}"
            for each in self.lab.instances(all=True)
            for line in events(each)
            if line["message"] == "acted" and datetime.fromisoformat(line["time"]) > self.since and not _goes_on(line)
        ]


def _with(action: str, waiting: dict[str, str]) -> dict[str, str]:
    return waiting if any(re.search(action, f"{what}: {why}") for what, why in waiting.items()) else {}


def _because(instance: Instance) -> str:
    decision = decision_of(instance)
    return str(decision.get("because", "")) if decision.get("rule") == "hold" else ""


def _goes_on(line: Mapping[str, Any]) -> bool:
    """Return whether a hold allows this action: reports, heartbeats and scheduled snapshots."""
    is_snapshot = line["action"] == "BeginTask" and line["task"].get("origin") == "schedule"
    return line["action"] in GOES_ON or is_snapshot


def until(predicate: Callable[[], object], what: str) -> None:
    began = time.monotonic()
    wait_until(predicate, 120, what)
    recovery.report(f"released: {what} after {time.monotonic() - began:.1f} s")


def sizes_mb(lab: Lab) -> list[float]:
    """Return the sizes of the voters' databases. A learner is not defragmented."""
    voting, said = voters(lab) or set(), statuses(lab)
    return [status.size_bytes / 1e6 for name, status in said.items() if name in voting]


def living_voters(lab: Lab) -> set[str]:
    """Leave out terminated voters: a lost generation lists them as long as its last etcd runs."""
    return (voters(lab) or set()) & {each.id for each in lab.instances()}


def learners(lab: Lab) -> set[str]:
    return {each.name for each in member_list(lab) or () if each.is_learner and each.started}


def test_every_change_waits_for_the_release(make_lab: MakeLab) -> None:
    lab = make_lab(settings=SETTINGS, pace=recovery.PACE, launch_hook_s=120, terminate_hook_s=120)
    wait_in_service(lab, 3)
    fleet = Held(lab)
    with Writer(lab) as writer:
        terminating = a_follower(lab)
        with fleet.held("leaving", LEAVES):
            terminate_in_group(lab, terminating)
        until(lambda: is_gone(lab, terminating), "the instance is terminated")
        wait_in_service(lab, 3)

        with fleet.held("joining", "join as a learner|identity file"):
            lab.scale(4)
        until(lambda: len(learners(lab)) == 1, "the fourth is a standby learner")
        until(lambda: all(each.lifecycle == "InService" for each in lab.instances()), "all are in service")

        lost, (learner,) = a_follower(lab), learners(lab)
        with fleet.held("removing", "remove a member: .* EC2 says"):
            recovery.terminate_together(lab, lost)
            wait_until(lambda: len(lab.instances()) == 4, 30, "another instance in its place")
        until(
            lambda: learner in (voters(lab) or set()) and lost.id not in (voters(lab) or set()),
            "the standby learner votes",
        )
        until(lambda: len(learners(lab)) == 1, "the replacement is a standby learner")
        until(lambda: all(each.lifecycle == "InService" for each in lab.instances()), "all are in service")

        leading = the_leader(lab)
        fill(leading.address, 24)
        with fleet.held("defragmenting", "fragmented"):
            delete_and_compact(leading.address, "bulk/")
            stays(lambda: min(sizes_mb(lab)) > 24, 1, "every database to be as large as it was")
        until(lambda: max(sizes_mb(lab)) < 12, "the voters' databases are small")

        recovery.wait_snapshot(lab, 1)
        leading = the_leader(lab)
        with fleet.held("recovering", RECOVERS):
            recovery.terminate_together(lab, *(each for each in lab.instances() if each != leading))
            wait_until(lambda: len(lab.instances()) == 4, 30, "others in their places")
        assert recovery.generations(lab) == [1]
        until(lambda: recovery.generations(lab) == [1, 2], "a next generation")
        recovery.wait_formed(lab, 2)
        until(lambda: len(living_voters(lab)) == 3 and len(learners(lab)) == 1, "three voters and a standby learner")
    writer.assert_nothing_lost()
    recovery.report(f"{len(writer.acknowledged)} acknowledged writes, none lost; {len(writer.failed)} failed")


# ---- longer than a hook waits ---------------------------------------------------------------------------------------

OUTLIVES_S = 35.0
"""Auto Scaling's shortest heartbeat timeout is 30 s, so only heartbeats keep an instance this long."""


@pytest.fixture
def short(make_lab: MakeLab) -> Held:
    """Three voters with the shortest terminating hook."""
    lab = make_lab(settings=SETTINGS, pace=recovery.PACE, launch_hook_s=120, terminate_hook_s=30)
    wait_in_service(lab, 3)
    return Held(lab)


def outlive_their_hooks(lab: Lab, *terminating: Instance) -> None:
    ids = {each.id for each in terminating}
    stays(lambda: ids <= {each.id for each in lab.instances()}, OUTLIVES_S, "the instances keep running")
    assert {each.lifecycle for each in lab.instances() if each.id in ids} == {"Terminating:Wait"}


def test_three_terminating_instances_outlive_their_hook_timeout_on_hold(short: Held) -> None:
    """One of their agents is killed meanwhile."""
    lab, first = short.lab, short.lab.instances()
    with Writer(lab) as writer:
        with short.held("three that leave", LEAVES):
            for each in first:
                terminate_in_group(lab, each)
            wait_until(lambda: _with(LEAVES, short.waiting()), 20, "the agents to hold back")
            lab.kill_agent(first[0].id)
            outlive_their_hooks(lab, *first)
            assert voters(lab) == {each.id for each in first}
        until(lambda: all(is_gone(lab, each) for each in first), "all three are terminated")
        wait_in_service(lab, 3)
    writer.assert_nothing_lost()
    assert recovery.generations(lab) == [1]
    recovery.report(f"longest time without a write: {writer.longest_gap_s():.2f} s, failed: {len(writer.failed)}")


def test_a_terminating_survivor_is_kept_on_hold_and_rescued_after_the_release(short: Held) -> None:
    """The writes end before the loss, so all of them are on the survivor's disk."""
    lab, found = short.lab, recovery.roles(short.lab)
    with Writer(lab) as writer:
        time.sleep(2)
    time.sleep(0.5)
    with short.held("a survivor that leaves", RECOVERS):
        recovery.terminate_together(lab, found.leader, found.other)
        terminate_in_group(lab, found.one)
        outlive_their_hooks(lab, found.one)
        assert lab.instance(found.one.id).etcd_pids == found.one.etcd_pids
    assert recovery.acted(found.one, "HeartbeatHook")
    until(lambda: is_gone(lab, found.one), "the survivor is terminated")
    recovery.wait_recovered(lab, 2)
    writer.assert_nothing_lost()
