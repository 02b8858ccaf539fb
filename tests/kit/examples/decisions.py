"""Reads what an example decides: its alert, its task, its record, and what blocks it."""

from agent.decide.recovery.loss import NotProven, judge_loss
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import AlertOperator, BeginTask, CreateGeneration, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import Task
from tests.kit.examples.advice import brief
from tests.kit.examples.cluster import Example


def orders(example: Example) -> list[str]:
    return brief(example.action_as(AlertOperator).advice)


def alert_reason(example: Example) -> Reason | None:
    action = example.action
    return action.reason if isinstance(action, AlertOperator) else None


def assert_waits(example: Example, blocker: Blocker, *words: str) -> None:
    decision = example.checked
    assert decision.action == Wait(blocker), decision
    assert all(word in decision.because for word in words), decision.because


def task_of(example: Example) -> Task:
    return example.action_as(BeginTask).task


def next_of(example: Example) -> GenerationRecord:
    return example.action_as(CreateGeneration).record


def loss_blockers(example: Example) -> set[str]:
    verdict = judge_loss(*example.values)
    return {each.who for each in verdict.blockers} if isinstance(verdict, NotProven) else set()
