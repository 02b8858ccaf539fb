"""The workshop: one task at a time on a thread of its own, and what is known of it while it runs and after."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable

import pytest

from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.model.snapshot import SnapshotName
from agent.model.work import NoTask, RestoreTest, TakeSnapshot, Task, TaskEnded, TaskRunning
from agent.system.clock import SystemClock
from agent.tasks.runner import TaskFunction, ThreadTaskRunner
from tests.contracts.etcd_cluster import wait_until

TASK = TakeSnapshot(GenerationNumber(1))
DRILL = RestoreTest(SnapshotName(GenerationNumber(1), 7, SystemClock().now().replace(microsecond=0)))


def ended(task_runner: ThreadTaskRunner) -> TaskEnded:
    wait_until(lambda: isinstance(task_runner.state(), TaskEnded), 10, "the task did not end")
    state = task_runner.state()
    assert isinstance(state, TaskEnded)
    return state


def task_runner(errand: TaskFunction) -> ThreadTaskRunner:
    return ThreadTaskRunner(errand, SystemClock())


def test_a_task_is_known_while_it_runs_and_no_other_begins_meanwhile() -> None:
    go_on = threading.Event()

    def errand(_: Task, on_bytes: Callable[[int], None]) -> None:
        on_bytes(4096)
        assert go_on.wait(10)

    shop = task_runner(errand)
    assert shop.state() == NoTask()
    shop.begin(TASK)
    wait_until(lambda: getattr(shop.state(), "bytes_done", 0) == 4096, 10, "it did not tell how far it is")
    assert isinstance(shop.state(), TaskRunning)
    with pytest.raises(Refused, match="TakeSnapshot is under way"):
        shop.begin(DRILL)
    go_on.set()
    assert (ended(shop).task, ended(shop).trouble) == (TASK, None)
    shop.begin(DRILL)
    assert ended(shop).trouble is None


@pytest.mark.parametrize(
    ("error", "why", "final"),
    [
        (Unavailable(UnknownReason.TIMEOUT, "slow"), UnknownReason.TIMEOUT, False),
        (Refused("its digest differs", UnknownReason.MALFORMED), UnknownReason.MALFORMED, True),
        (Refused("the disk is full", UnknownReason.OURS), UnknownReason.OURS, False),
        (ZeroDivisionError("a bug"), UnknownReason.MALFORMED, False),
    ],
    ids=["may pass", "is final", "is our own fault", "is a bug"],
)
def test_whatever_ends_a_task_is_told_and_the_next_can_begin(error: Exception, why: UnknownReason, final: bool) -> None:
    def errand(_: Task, __: object) -> None:
        raise error

    shop = task_runner(errand)
    shop.begin(TASK)
    state = ended(shop)
    assert state.trouble is not None
    assert (state.trouble.why, state.final) == (why, final)
    assert str(error) in state.trouble.detail
    shop.begin(TASK)


def test_a_drill_is_in_nobodys_way_and_goes_on_beside_whatever_begins() -> None:
    """A last save must not wait for it. There is never a second drill beside it."""
    drilled, go_on = list[Task](), threading.Event()

    def errand(task: Task, on_bytes: Callable[[int], None]) -> None:
        if isinstance(task, RestoreTest):
            drilled.append(task)
            assert go_on.wait(10)
            on_bytes(4096)

    shop = task_runner(errand)
    shop.begin(DRILL)
    with pytest.raises(Refused, match="Drill is under way"):
        shop.begin(DRILL)
    shop.begin(TASK)
    assert ended(shop).task == TASK
    shop.begin(DRILL)
    state = shop.state()
    assert isinstance(state, TaskRunning)
    go_on.set()
    assert ended(shop).task == DRILL
    assert drilled == [DRILL]
    shop.begin(DRILL)
    assert ended(shop).trouble is None
    assert len(drilled) == 2


def test_a_drill_that_failed_beside_another_task_is_told_of_before_the_next() -> None:
    """Each fetches the whole database: after one that failed the next is hours away, if anybody hears of it."""
    drilled, fail, go_on = list[Task](), threading.Event(), threading.Event()

    def errand(task: Task, _: object) -> None:
        if isinstance(task, RestoreTest):
            drilled.append(task)
            assert fail.wait(10)
            raise Unavailable(UnknownReason.TIMEOUT, "etcd did not serve")
        assert go_on.wait(10)

    shop = task_runner(errand)
    shop.begin(DRILL)
    shop.begin(TASK)
    fail.set()
    wait_until(lambda: "drill" not in {each.name for each in threading.enumerate()}, 10, "the drill did not end")
    go_on.set()
    assert ended(shop).task == TASK
    shop.begin(DRILL)
    assert ended(shop).trouble is not None
    assert drilled == [DRILL]


def test_a_drill_is_in_no_hurry_and_neither_is_what_it_starts() -> None:
    seen: dict[type, int] = {}

    def errand(task: Task, _: object) -> None:
        seen[type(task)] = os.getpriority(os.PRIO_PROCESS, threading.get_native_id())

    shop = task_runner(errand)
    before = os.getpriority(os.PRIO_PROCESS, 0)
    for task in (DRILL, TASK):
        shop.begin(task)
        ended(shop)
        wait_until(lambda task=task: type(task) in seen, 10, "it did not run")  # type: ignore[misc]
    assert seen == {RestoreTest: 19, TakeSnapshot: before}
