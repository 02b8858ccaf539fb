"""Observing a healthy cluster during faults: its members, the agents' actions and their calls to AWS.

Actions are read from the member list and the logs, never inferred from timing.
"""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from typing import Any, Self

from lab.client import Instance, Lab
from lab.etcd import members
from lab.machines import sweep
from lab.spec import LabSpec
from tests.kit.background import in_background
from tests.kit.lab.evidence import events
from tests.kit.lab.harness import (
    agent_status,
    etcd_processes,
    member_list,
    metrics,
    running_lab,
    statuses,
    tracebacks,
    voters,
    wait_until,
    wait_whole,
)

SETTINGS: dict[str, dict[str, Any]] = {
    "timing": {
        "loop_interval": "500ms",
        "fleet_interval": "2s",
        "trouble_fleet_interval": "500ms",
        "patient_trouble_fleet_interval": "1s",
        "groups_interval": "10s",
        "head_interval": "10s",
        "join_timeout": "10s",
        "aws_read_timeout": "1s",
    }
}
"""The shortest polling intervals, so that the agents do poll while a test watches."""
CALM: dict[str, dict[str, Any]] = {
    "etcd": {"heartbeat_ms": 300, "election_ms": 3000},
    "timing": {**SETTINGS["timing"], "etcd_membership_timeout": "15s"},
}
"""For tests in which no write may fail: a busy computer must not look like a failed leader."""
PATIENT_S = 10.0
"""The timeout of a write in those tests."""


@contextmanager
def checked_lab(spec: LabSpec, folder: Path) -> Iterator[Lab]:
    """Like `running_lab`, and a traceback in the lab's own log fails the block too."""
    with running_lab(spec, folder) as lab:
        yield lab
        assert_no_traceback(folder)


def assert_no_traceback(folder: Path) -> None:
    logs = (folder / sweep.LOG, *(folder / sweep.MACHINES).glob("*/agent.log"))
    bad = tracebacks(logs)
    assert not bad, f"{len(bad)} tracebacks, the first: {bad[0]}"


# ---- what must not change -------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class ClusterState:
    """A cluster's members by ID, name and role, and the processes of each etcd."""

    members: frozenset[tuple[int, str, bool]]
    etcd_pids: dict[str, tuple[int, ...]]


def cluster_state(lab: Lab) -> ClusterState:
    """Return the cluster's present state. Fails if no member answers."""
    found = member_list(lab)
    assert found is not None, "no member answers"
    return ClusterState(
        frozenset((each.id, each.name, each.is_learner) for each in found),
        etcd_processes(lab),
    )


def wait_idle(lab: Lab, timeout_s: float = 30.0) -> None:
    """Wait until every agent is idle and has no unknown fact."""
    wait_until(lambda: all(is_idle(each) for each in lab.instances()), timeout_s, "idle agents")


def runs_a_task(instance: Instance) -> bool:
    """Return whether the agent's status shows a running task, or no round yet."""
    work = (agent_status(instance) or {}).get("observation", {}).get("work", {})
    return bool(work.get("state", "working") == "working")


def is_idle(instance: Instance) -> bool:
    said = agent_status(instance) or {}
    decision = said.get("decision") or {}
    unknown = [
        name for name, value in said.get("observation", {}).items() if isinstance(value, dict) and "unknown" in value
    ]
    return decision.get("action") == "Rest" and not unknown


def wait_settled(lab: Lab, size: int) -> ClusterState:
    """Wait for `size` voters with idle agents, and return the cluster's state."""
    wait_whole(lab, size)
    wait_idle(lab)
    return cluster_state(lab)


# ---- metrics, actions and calls -------------------------------------------------------------------------------------


def sample(lab: Lab, name: str, **labels: str) -> float:
    """Return the sum of a metric over the agents that answer, and over every series with these labels."""
    wanted = [f'{key}="{value}"' for key, value in labels.items()]
    found = [metrics(instance) or {} for instance in lab.instances()]
    return sum(
        value
        for samples in found
        for series, value in samples.items()
        if series.partition("{")[0] == f"etcd_asg_agent_{name}" and all(label in series for label in wanted)
    )


@dataclass(frozen=True)
class LoggedAction:
    """One completed action, from an agent's log."""

    at: datetime
    instance: str
    action: str
    member: str
    because: str


def actions_done(lab: Lab, since: datetime, *actions: str) -> list[LoggedAction]:
    """Return the completed actions of these kinds since a moment, in order."""
    found = [
        LoggedAction(
            datetime.fromisoformat(line["time"]), each.id, line["action"], line.get("member", ""), line["because"]
        )
        for each in lab.instances(all=True)
        for line in events(each)
        if line["message"] == "acted" and line["outcome"] == "done" and line["action"] in actions
    ]
    return sorted((action for action in found if action.at > since), key=lambda action: action.at)


def ec2_listings(lab: Lab, instance_id: str, since: datetime, until: datetime) -> int:
    """Return how often this instance's agent asked EC2 for its instances, with an answer, between two moments."""
    return sum(
        call["operation"] == "DescribeInstances"
        and call["caller"] == instance_id
        and call["status"] == 200
        and since <= datetime.fromisoformat(call["at"]) <= until
        for call in lab.calls()
    )


# ---- the member list over time --------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Seen:
    """The member list from a moment on."""

    at: datetime
    members: frozenset[tuple[int, str, bool]]

    @property
    def names(self) -> frozenset[str]:
        return frozenset(name for _, name, _ in self.members if name)

    @property
    def voters(self) -> frozenset[str]:
        return frozenset(name for _, name, is_learner in self.members if name and not is_learner)


@dataclass
class Watch:
    """Polls the member list during a `with` block and records every change."""

    lab: Lab
    seen: list[Seen] = field(default_factory=list)
    _stop: threading.Event = field(default_factory=threading.Event, repr=False)
    _thread: threading.Thread | None = field(default=None, repr=False)

    def __enter__(self) -> Self:
        self._thread = threading.Thread(target=self._run, name="watch", daemon=True)
        self._thread.start()
        wait_until(lambda: self.seen, 30, "a first member list")
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        assert self._thread is not None
        self._thread.join(10)

    def _run(self) -> None:
        addresses: tuple[str, ...] = ()
        looked = 0.0
        while not self._stop.wait(0.03):
            if time.monotonic() - looked > 1 or not addresses:
                addresses, looked = self.lab.addresses(), time.monotonic()
            for address in addresses:
                found = members.member_list(address, 0.5)
                if found is not None:
                    self._note(found)
                    break

    def _note(self, found: tuple[members.Member, ...]) -> None:
        now = frozenset((each.id, each.name, each.is_learner) for each in found)
        if not self.seen or self.seen[-1].members != now:
            self.seen.append(Seen(datetime.now(UTC), now))

    def removed_at(self, name: str) -> datetime:
        """Return when a member was first missing. Fails if it never was."""
        for before, after in pairwise(self.seen):
            if name in before.names and name not in after.names:
                return after.at
        raise AssertionError(f"{name} was never removed: {self.seen}")


@contextmanager
def answering_voters(lab: Lab) -> Iterator[list[int]]:
    """Count the listed voters that answer, repeatedly during the block."""
    counts: list[int] = []

    def count() -> None:
        voting = voters(lab)
        if voting is not None:
            counts.append(len(voting & set(statuses(lab))))

    with in_background(count, 0.05):
        yield counts
