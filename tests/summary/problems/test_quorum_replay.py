"""A long replay is shown on every instance, and the wait for it is overdue only if it does not get on."""

from datetime import timedelta

import pytest

from agent.model.decision.tasks import ReplayArchive, RestoreTest, TaskEnded, TaskRunning
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, D, E
from tests.kit.examples.log_archive import header
from tests.summary.scene import Scene

REPLAY = ReplayArchive(header(), ex.snapshot_name())
HALF_AN_HOUR = 1800


def moving(seconds, task=REPLAY):
    return TaskRunning(task, NOW, 20480, 1000 * seconds, 2_000_000, seconds)


def after_half_an_hour(work_at):
    """Return the summary on E, whose agent only waits. `work_at` gives the task of D at each second."""
    scene = Scene(first_rounds=False)
    scene.answers = {A: ex.status(A, leader=None)}
    for second in range(0, HALF_AN_HOUR + 1, 60):
        scene.plays(ex.a_lost_three(D).seeing(work=work_at(second)))
        scene.plays(ex.a_lost_three(E))
        summary = scene.summary(E, watched=False)
        scene.passes(60)
    return summary


def ending(trouble):
    ended = TaskEnded(REPLAY, NOW, NOW + timedelta(seconds=HALF_AN_HOUR), trouble)
    return lambda second: ended if second == HALF_AN_HOUR else moving(second)


def test_a_moving_replay_is_shown_and_awaited():
    summary = after_half_an_hour(moving)
    assert (
        summary.problems[0].detail
        == "i-d is replaying the log archive, 20 KiB and 1,800,000 of 2,000,000 entries so far"
    )
    assert [step.do for step in summary.advice] == ["wait"]


def test_the_record_after_a_long_replay_is_awaited_too():
    assert [step.do for step in after_half_an_hour(ending(None)).advice] == ["wait"]


@pytest.mark.parametrize(
    "work_at",
    [
        lambda second: moving(min(second, HALF_AN_HOUR - 660)),
        lambda second: moving(second % 300),
        lambda second: moving(second, RestoreTest(ex.snapshot_name())),
        ending(ex.TIMEOUT),
    ],
    ids=["it stands still", "it keeps beginning again", "only a restore test moves", "it has failed"],
)
def test_otherwise_the_wait_is_overdue(work_at):
    summary = after_half_an_hour(work_at)
    assert "the wait is overdue" in summary.verdict
    assert "wait" not in [step.do for step in summary.advice]
