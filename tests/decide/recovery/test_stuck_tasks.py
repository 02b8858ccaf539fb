"""A rescue or fetch that lacks disk space or a permission alerts the operator, and is retried."""

import pytest

from agent.model.decision.actions import AlertOperator, BeginTask, Wait
from agent.model.decision.reasons import Reason
from agent.model.decision.tasks import TaskEnded
from agent.model.host.disk import EtcdStopped
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples.cluster import LONG_AGO, NOW, Example, a_lost_three, all_terminated


@pytest.mark.parametrize("why", [UnknownReason.OURS, UnknownReason.DENIED])
@pytest.mark.parametrize("example", [a_lost_three().seeing(process=EtcdStopped(0)), all_terminated()])
def test_it_alerts_at_once(example: Example, why: UnknownReason) -> None:
    begin, trouble = example.action, Unknown(why, "the cause")
    assert isinstance(begin, BeginTask)
    failed = example.seeing(work=TaskEnded(begin.task, NOW, NOW, trouble))
    assert failed.action_as(AlertOperator).reason is Reason.RECOVERY_STUCK
    assert failed.decided.because.endswith("the cause")
    assert example.seeing(work=TaskEnded(begin.task, LONG_AGO, LONG_AGO, trouble)).action == begin
    assert isinstance(example.seeing(work=TaskEnded(begin.task, NOW, NOW, Unknown(UnknownReason.TIMEOUT))).action, Wait)
