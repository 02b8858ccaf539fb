"""An initial member dies between any two steps of forming. It resumes or joins, and never starts twice as new.

At each step one instance loses its agent, one its power and one its disk. The agent is unmodified: S3 blocks it at the
step, or it is killed as soon as the step is visible on its machine.
"""

import os
import random
import signal
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from lab.client import Lab
from lab.spec import LabSpec
from tests.kit.lab import evidence
from tests.kit.lab.formation import MANUAL_START, reset, start_all, wait_for_machines, wait_formed
from tests.kit.lab.harness import member_list, print_logs, running_lab, wait_until
from tests.kit.selection import only

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

OFTEN = 1_000_000


@pytest.fixture(scope="module")
def shared_machines(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    spec = LabSpec(etcd=etcd_binary, pace=MANUAL_START)
    with running_lab(spec, tmp_path_factory.mktemp("forming") / "lab") as lab:
        wait_for_machines(lab)
        yield lab


@pytest.fixture
def machines(shared_machines: Lab, request: pytest.FixtureRequest) -> Iterator[Lab]:
    """Three machines that the module's tests share. Their logs are printed after each test."""
    yield shared_machines
    shared_machines.clear_faults()
    print_logs(shared_machines.folder)


# ---- the steps ------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Step:
    """A step of forming: an S3 call that blocks, or a mark on the machine."""

    operation: str = ""
    key: Callable[[str], str] = str
    applied: bool = False
    """S3 applies the call, and only the reply is missing."""
    mark: Callable[[Lab, str], bool] | None = None


def has_a_log(lab: Lab, initial: str) -> bool:
    return (lab.folder / "machines" / initial / "disk" / "data" / "member" / "wal").exists()


def has_an_etcd(_lab: Lab, initial: str) -> bool:
    return bool(evidence.etcd_pids(initial))


STEPS: Mapping[str, Step] = {
    "about to write the record": Step("PutObject", lambda _: evidence.RECORD),
    "record written, answer lost": Step("PutObject", lambda _: evidence.RECORD, applied=True),
    "about to stamp": Step("GetObject", evidence.claim_of),
    "stamped, about to claim": Step("PutObject", evidence.claim_of),
    "claimed, answer lost": Step("PutObject", evidence.claim_of, applied=True),
    "etcd was born": Step(mark=has_an_etcd),
    "etcd has a log": Step(mark=has_a_log),
    "member, about to write formed.json": Step("PutObject", lambda _: evidence.FORMED),
    "formed.json written, answer lost": Step("PutObject", lambda _: evidence.FORMED, applied=True),
}


@contextmanager
def kept_waiting(lab: Lab, step: Step, initial_members: list[str], prefix: str) -> Iterator[Callable[[str], bool]]:
    """Block the initial members at a step. Yields a function that says whether one has reached it."""
    if step.mark is not None:
        mark = step.mark
        yield lambda initial: mark(lab, initial)
        return
    for each in initial_members:
        waiting = {"operation": step.operation, "match": step.key(each), "caller": each}
        lab.fault(service="s3", hang=True, after=step.applied, times=OFTEN, **waiting)

    def reached(initial: str) -> bool:
        if step.applied:  # only one write wins, and the other agents read it
            return step.key(initial) in evidence.objects(lab, "generations/", prefix)
        return any(fault["caller"] == initial and fault["left"] < OFTEN for fault in lab._call("GET", "/lab/faults"))

    yield reached
    lab.clear_faults()


def kill_agents_at(lab: Lab, reached: Callable[[str], bool], initial_members: list[str]) -> None:
    """Start the agents, and kill each as soon as it reaches the step."""
    start_all(lab)
    left = dict.fromkeys(initial_members, 0)
    deadline = time.monotonic() + 60
    while left:
        assert time.monotonic() < deadline, f"{left} never came to this step"
        for initial, pid in list(left.items()):
            if not pid:
                left[initial] = lab.instance(initial).agent_pid or 0
            elif reached(initial):
                os.kill(pid, signal.SIGKILL)
                del left[initial]


# ---- tests ----------------------------------------------------------------------------------------------------------


@pytest.mark.tier("release")
@pytest.mark.parametrize("name", only(STEPS, "claimed, answer lost"))
def test_initial_members_that_die_at_a_step_still_form_one_cluster(machines: Lab, name: str) -> None:
    prefix = reset(machines)
    initial_members = wait_for_machines(machines)
    random.Random(name).shuffle(initial_members)
    without_agent, without_power, without_disk = initial_members
    with kept_waiting(machines, STEPS[name], initial_members, prefix) as reached:
        kill_agents_at(machines, reached, initial_members)
        claimed = {
            key: claim for key, claim in evidence.objects(machines, "generations/", prefix).items() if "/claims/" in key
        }
    born = evidence.etcd_pids(without_agent)
    logged = evidence.log_size(machines.instance(without_disk))
    machines.change(pace={"boot_s": 0.1})
    machines.reboot(without_power)
    machines.wipe(without_disk)

    held = wait_formed(machines, prefix)
    formed_with = {name: int(member, 16) for member, name in held[evidence.FORMED]["voters"].items()}
    assert set(formed_with) == set(initial_members)
    for survivor in (without_agent, without_power):
        assert evidence.member_id(machines.instance(survivor)) == formed_with[survivor], f"{survivor} did not resume"
    if born:
        assert evidence.etcd_pids(without_agent) == born, "the etcd of a killed agent was started again"
    assert claimed.items() <= held.items(), "a claim was written twice"
    if evidence.claim_of(without_disk) in claimed:
        assert evidence.starts_as_new(machines.instance(without_disk), logged) == [], (
            "it started again without its disk"
        )
        assert evidence.member_id(machines.instance(without_disk)) != formed_with[without_disk]
        listed = member_list(machines)
        assert listed is not None
        assert formed_with[without_disk] not in {member.id for member in listed}
    else:
        assert evidence.member_id(machines.instance(without_disk)) == formed_with[without_disk]
    assert_signed_as_claimed(machines, held)


def assert_signed_as_claimed(lab: Lab, held: Mapping[str, evidence.Document]) -> None:
    """Assert that each running initial member has the nonce of its claim."""
    for instance in lab.instances():
        stamped = evidence.identity(instance)
        assert stamped is not None
        if stamped["member_id"] in held[evidence.FORMED]["voters"]:
            assert stamped["nonce"] == held[evidence.claim_of(instance.id)]["nonce"]


@pytest.mark.parametrize("slow_claims", [1, 3])
def test_a_claim_that_lands_after_its_disk_was_lost_starts_no_member_twice(machines: Lab, slow_claims: int) -> None:
    """The lost disk's claim is in flight when the new disk's is sent. In the second case both are slow.

    The first to land counts, and etcd starts as new only on the disk with its nonce.
    """
    prefix = reset(machines)
    initial, *_ = wait_for_machines(machines)
    slow = {"operation": "PutObject", "match": evidence.claim_of(initial), "caller": initial, "times": slow_claims}
    machines.fault(service="s3", delay_s=8.0, **slow)
    start_all(machines)
    wait_until(lambda: _under_way(machines, slow_claims), 30, "the claim under way", every_s=0.01)
    lost = evidence.identity(machines.instance(initial))
    assert lost is not None
    machines.change(pace={"boot_s": 0.0})
    machines.wipe(initial)
    logged = evidence.log_size(machines.instance(initial))

    held = wait_formed(machines, prefix)
    assert_signed_as_claimed(machines, held)
    landed_late = held[evidence.claim_of(initial)]["nonce"] == lost["nonce"]
    assert landed_late or slow_claims == 1
    assert bool(evidence.starts_as_new(machines.instance(initial), logged)) is not landed_late


def _under_way(lab: Lab, slow_claims: int) -> bool:
    """Return whether one of the slow claims has been sent, and has not been answered."""
    left = sum(fault["left"] for fault in lab._call("GET", "/lab/faults"))
    return bool(left < slow_claims)
