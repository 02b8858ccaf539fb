"""Defragmentation and a full database, with clients that use all endpoints."""

import itertools
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import pytest

from lab.client import Lab
from lab.etcd import members
from tests.kit.background import in_background
from tests.kit.lab.cluster_bucket import ClusterBucket, delete_and_compact, fill
from tests.kit.lab.evidence import events
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import statuses, the_leader, wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK, on_machine, report, wait_snapshot

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

TRY_S = 0.5
"""A client's timeout for one endpoint."""


@dataclass
class Clients:
    """One client for each endpoint. It tries that one first, and the next after TRY_S.

    Unlike a `Writer`, it retries and reads back: what counts is whether a request fails at every endpoint.
    """

    addresses: tuple[str, ...]
    took_s: list[float] = field(default_factory=list)
    retried: int = 0
    failed: list[str] = field(default_factory=list)
    acknowledged: dict[str, str] = field(default_factory=dict)

    def step(self, first: int, numbers: Iterator[int]) -> None:
        number = next(numbers)
        key, value = f"client/{first}/{number % 100}", str(number)
        began = time.monotonic()
        if self._ask(first, lambda address: members.put(address, key, value, TRY_S)):
            self.acknowledged[key] = value
        else:
            self.failed.append(f"put {key}")
        if self._ask(first, lambda address: members.get(address, key, TRY_S)) is None:
            self.failed.append(f"get {key}")
        self.took_s.append(time.monotonic() - began)

    def _ask(self, first: int, attempt: Any) -> Any:
        for number in range(2 * len(self.addresses)):
            answer = attempt(self.addresses[(first + number) % len(self.addresses)])
            if answer is not None:
                return answer
            self.retried += 1
        return None


@contextmanager
def clients(lab: Lab) -> Iterator[Clients]:
    working = Clients(lab.addresses())
    with ExitStack() as stack:
        for first in range(len(working.addresses)):
            stack.enter_context(in_background(partial(working.step, first, itertools.count()), 0.02))
        yield working


def largest_mb(lab: Lab) -> float:
    return max((each.size_bytes for each in statuses(lab).values()), default=0) / 1e6


def order(lab: Lab, *words: str) -> None:
    said = on_machine(lab, lab.instances()[0], *words)
    assert said.returncode == 0, said.stderr


def blocked_s(lab: Lab) -> list[float]:
    """Return how long each defragmentation blocked its member."""
    lines = [line for each in lab.instances() for line in events(each)]
    return [round(line["seconds"], 1) for line in lines if line.get("task") == "Defragment" and "seconds" in line]


def test_500_mb_are_defragmented_on_three_members_and_no_request_fails(make_lab: MakeLab) -> None:
    """A fifth is deleted, so each member rewrites 400 MB and is blocked meanwhile."""
    seldom = {"interval": "1h", "drill_interval": "0s"}  # half a gigabyte takes moto longer than an interval
    often = {"after": "5s", "defragment_percent": 10}
    lab = make_lab(settings={**QUICK, "snapshots": seldom, "maintenance": often}, pace=PACE)
    wait_whole(lab, 3)
    leading = the_leader(lab)
    order(lab, "hold", "on", "--why", "it is filled")  # a database that grows is fragmented now and then
    fill(leading.address, 500)
    term = {each.raft_term for each in statuses(lab).values()}
    assert largest_mb(lab) > 500
    delete_and_compact(leading.address, "bulk/00")  # before the clients start: a compaction blocks all members at once
    for address in lab.addresses():
        assert members.put(address, "after", "the compaction", 60) is not None
    before = largest_mb(lab)
    with clients(lab) as working:
        order(lab, "hold", "off")
        wait_until(lambda: len(statuses(lab)) == 3 and largest_mb(lab) < 450, 150, "three smaller databases", 1.0)
        time.sleep(2)
    assert min(each.size_bytes for each in statuses(lab).values()) > 400e6, "the data in use is kept"
    slow = sorted(working.took_s)
    report(
        f"{len(slow)} rounds of put and get; longest {slow[-1]:.2f} s, 99 % below {slow[len(slow) * 99 // 100]:.3f} s; "
        f"{working.retried} tries of {TRY_S} s went on to the next endpoint; failed: {len(working.failed)}; "
        f"{before:.0f} MB became {largest_mb(lab):.0f}; members blocked for {blocked_s(lab)} s; "
        f"terms {term} and { ({each.raft_term for each in statuses(lab).values()}) }"
    )
    assert working.failed == []
    for key, value in working.acknowledged.items():
        assert members.get(leading.address, key) == value
    assert ClusterBucket(lab).head() == 1


@pytest.mark.tier("release")
def test_a_full_database_gets_room_if_nospace_is_set(make_lab: MakeLab) -> None:
    settings = {
        **QUICK,
        "etcd": {**QUICK["etcd"], "quota_backend_bytes": 16 << 20},
        "maintenance": {"after": "2s", "nospace": True},
        "snapshots": {"interval": "30m", "drill_interval": "0s"},
    }
    lab = make_lab(settings=settings, pace=PACE)
    wait_whole(lab, 3)
    wait_snapshot(lab, 1)
    address, value = lab.addresses()[0], "x" * 1_000_000
    wait_until(lambda: members.put(address, "same", value, 10) is None, 60, "the database to be full", 0.0)
    wait_until(lambda: members.put(address, "same", "small", 10) is not None, 120, "room", 0.5)
    assert largest_mb(lab) < 16
