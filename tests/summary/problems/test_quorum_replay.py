"""A long replay is shown on every instance, and the wait for it is overdue only if it does not get on."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.decision.tasks import FetchBase, ReplayArchive, RestoreTest, TaskEnded, TaskRunning
from agent.model.memory.tasks import TaskMemory
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, D, E
from tests.kit.examples.log_archive import header
from tests.summary.scene import Scene

REPLAY = ReplayArchive(header(), ex.snapshot_name())
HALF_AN_HOUR = 1800


def moving(seconds, task=REPLAY, began=0):
    return TaskRunning(task, NOW + timedelta(seconds=began), 20480, 1000 * seconds, 2_000_000, seconds)


def beginning_every(seconds):
    return lambda second: moving(second % seconds, began=second - second % seconds)


def after_half_an_hour(work_at, tasks=None, seen_by=ex.a_lost_three):
    """Return the summary on E, whose agent only waits. `work_at` gives the task of D at each second."""
    scene = Scene(first_rounds=False)
    scene.answers = {A: ex.status(A, leader=None)}
    for second in range(0, HALF_AN_HOUR + 1, 60):
        replaying = seen_by(D).seeing(work=work_at(second))
        scene.plays(replace(replaying, memory=replace(replaying.memory, tasks=tasks or TaskMemory())))
        scene.plays(seen_by(E))
        summary = scene.summary(E, watched=False)
        scene.passes(60)
    return summary


def ending(trouble, at=HALF_AN_HOUR):
    ended = TaskEnded(REPLAY, NOW, NOW + timedelta(seconds=at), trouble)
    return lambda second: ended if second >= at else moving(second)


def test_a_moving_replay_is_shown_and_awaited():
    summary = after_half_an_hour(moving)
    assert (
        summary.problems[0].detail
        == "i-d is replaying the log archive, 20 KiB and 1,800,000 of 2,000,000 entries so far"
    )
    assert [step.do for step in summary.advice] == ["wait"]


def test_the_record_after_a_long_replay_is_awaited_too():
    assert [step.do for step in after_half_an_hour(ending(None)).advice] == ["wait"]


def test_a_replay_that_begins_again_is_awaited():
    def work_at(second):
        return ending(ex.TIMEOUT, at=720)(second) if second <= 720 else moving(second - 720, began=720)

    summary = after_half_an_hour(work_at, TaskMemory(failures=1, awaits_retry=True))
    assert [step.do for step in summary.advice] == ["wait"]


def test_a_replay_that_keeps_failing_is_no_progress():
    assert "the wait is overdue" in after_half_an_hour(moving, TaskMemory(failures=2)).verdict


def test_a_replay_before_the_proof_is_awaited():
    def unproven(name):
        return ex.all_terminated(name).seeing(reports=ex.fresh())

    summary = after_half_an_hour(moving, seen_by=unproven)
    assert "recovering from the loss" not in summary.verdict
    assert "overdue" not in summary.verdict
    assert summary.advice[0].do == "wait"


@pytest.mark.parametrize(
    "work_at",
    [
        lambda second: moving(min(second, HALF_AN_HOUR - 660)),
        beginning_every(300),
        lambda second: moving(second, RestoreTest(ex.snapshot_name())),
        lambda second: TaskEnded(FetchBase(ex.manifest()), NOW, NOW + timedelta(seconds=second)),
        ending(ex.TIMEOUT, at=HALF_AN_HOUR - 660),
    ],
    ids=[
        "it stands still",
        "it keeps beginning again",
        "only a restore test moves",
        "only a base was fetched",
        "it has failed",
    ],
)
def test_otherwise_the_wait_is_overdue(work_at):
    summary = after_half_an_hour(work_at)
    assert "the wait is overdue" in summary.verdict
    assert "wait" not in [step.do for step in summary.advice]
