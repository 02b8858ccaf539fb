"""The task runner: one task at a time on its own thread, and its state during and after the task."""

import os
import threading
import time
from collections.abc import Callable

import pytest

from agent.model.bucket.snapshot import SnapshotName
from agent.model.decision.tasks import NoTask, RestoreTest, TakeSnapshot, Task, TaskEnded, TaskRunning
from agent.model.faults import Refused, Unavailable, Unusable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.system.clock import SystemClock
from agent.tasks.runner import TaskFunction, ThreadTaskRunner
from tests.kit.etcd.cluster import wait_until

TASK = TakeSnapshot(GenerationNumber(1))
RESTORE_TEST = RestoreTest(SnapshotName(GenerationNumber(1), 7, SystemClock().now().replace(microsecond=0)))


def ended(task_runner: ThreadTaskRunner) -> TaskEnded:
    wait_until(lambda: isinstance(task_runner.state(), TaskEnded), "the task did not end")
    state = task_runner.state()
    assert isinstance(state, TaskEnded)
    return state


def task_runner(function: TaskFunction) -> ThreadTaskRunner:
    return ThreadTaskRunner(function, SystemClock())


def test_a_running_task_reports_progress_and_blocks_others() -> None:
    go_on = threading.Event()

    def function(_: Task, on_bytes: Callable[[int], None], _watch: object) -> None:
        on_bytes(4096)
        assert go_on.wait(10)

    runner = task_runner(function)
    assert runner.state() == NoTask()
    runner.begin(TASK)
    wait_until(lambda: getattr(runner.state(), "bytes_done", 0) == 4096, "no progress reported")
    assert isinstance(runner.state(), TaskRunning)
    with pytest.raises(Refused, match="still taking a snapshot"):
        runner.begin(RESTORE_TEST)
    go_on.set()
    assert (ended(runner).task, ended(runner).trouble) == (TASK, None)
    runner.begin(RESTORE_TEST)
    assert ended(runner).trouble is None


def test_a_replay_reports_its_entries_and_for_how_long_it_has_moved() -> None:
    seen = []

    def function(_, on_bytes, watch):
        for known in (50, 70):  # the second is on an older snapshot
            with watch(known) as on_entries:
                seen.append(runner.state())
                on_entries(30)
        time.sleep(0.02)
        on_bytes(4096)
        seen.append(runner.state())

    runner = task_runner(function)
    runner.begin(TASK)
    assert ended(runner).trouble is None
    counts = [(state.bytes_done, state.entries_done, state.entries_known) for state in seen]
    assert counts == [(0, 0, 50), (0, 0, 70), (4096, 30, 70)]
    assert seen[-1].moving_seconds >= 0.01


@pytest.mark.parametrize(
    ("error", "why", "final"),
    [
        (Unavailable(UnknownReason.TIMEOUT, "slow"), UnknownReason.TIMEOUT, False),
        (Unusable("its digest differs"), UnknownReason.MALFORMED, True),
        (Refused("another manifest has this name", UnknownReason.MALFORMED), UnknownReason.MALFORMED, False),
        (Refused("etcd exited (2)", UnknownReason.FAILED), UnknownReason.FAILED, False),
        (Refused("the disk is full", UnknownReason.OURS), UnknownReason.OURS, False),
        (ZeroDivisionError("a bug"), UnknownReason.MALFORMED, False),
    ],
    ids=["transient", "proof", "a lost race", "unexplained", "local fault", "bug"],
)
def test_any_error_is_reported_and_the_next_task_can_begin(error: Exception, why: UnknownReason, final: bool) -> None:
    def function(_: Task, __: object, _watch: object) -> None:
        raise error

    runner = task_runner(function)
    runner.begin(TASK)
    state = ended(runner)
    assert state.trouble is not None
    assert (state.trouble.why, state.final) == (why, final)
    assert str(error) in state.trouble.detail
    runner.begin(TASK)


def test_a_restore_test_blocks_no_other_task() -> None:
    """A last snapshot must not wait for it. A second restore test never runs beside it."""
    tested, go_on = list[Task](), threading.Event()

    def function(task: Task, on_bytes: Callable[[int], None], _watch: object) -> None:
        if isinstance(task, RestoreTest):
            tested.append(task)
            assert go_on.wait(10)
            on_bytes(4096)

    runner = task_runner(function)
    runner.begin(RESTORE_TEST)
    with pytest.raises(Refused, match="still testing a restore"):
        runner.begin(RESTORE_TEST)
    runner.begin(TASK)
    assert ended(runner).task == TASK
    runner.begin(RESTORE_TEST)
    state = runner.state()
    assert isinstance(state, TaskRunning)
    go_on.set()
    assert ended(runner).task == RESTORE_TEST
    assert tested == [RESTORE_TEST]
    runner.begin(RESTORE_TEST)
    assert ended(runner).trouble is None
    assert len(tested) == 2


def test_a_restore_test_that_failed_beside_another_task_is_reported_before_the_next() -> None:
    """Each one fetches the whole database, so the agent must see the failure and back off."""
    tested, fail, go_on = list[Task](), threading.Event(), threading.Event()

    def function(task: Task, _: object, _watch: object) -> None:
        if isinstance(task, RestoreTest):
            tested.append(task)
            assert fail.wait(10)
            raise Unavailable(UnknownReason.TIMEOUT, "etcd did not serve")
        assert go_on.wait(10)

    runner = task_runner(function)
    runner.begin(RESTORE_TEST)
    runner.begin(TASK)
    fail.set()
    wait_until(lambda: "drill" not in {each.name for each in threading.enumerate()}, "the restore test did not end")
    go_on.set()
    assert ended(runner).task == TASK
    runner.begin(RESTORE_TEST)
    assert ended(runner).trouble is not None
    assert tested == [RESTORE_TEST]


def test_only_a_restore_test_runs_at_background_priority() -> None:
    seen: dict[type, int] = {}

    def function(task: Task, _: object, _watch: object) -> None:
        seen[type(task)] = os.getpriority(os.PRIO_PROCESS, threading.get_native_id())

    runner = task_runner(function)
    before = os.getpriority(os.PRIO_PROCESS, 0)
    for task in (RESTORE_TEST, TASK):
        runner.begin(task)
        ended(runner)
    assert seen == {RestoreTest: 19, TakeSnapshot: before}
