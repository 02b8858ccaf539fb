"""An AWS session whose calls a function answers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from agent.aws.errors import ApiCall
from agent.aws.session import Aws
from agent.model.limits import DOCUMENT, Limit

Answer = Callable[[ApiCall, Mapping[str, Any]], Mapping[str, Any]]


class FakeAws(Aws):
    """Answers every call with a function, and records the call."""

    def __init__(self, answer: Answer) -> None:
        super().__init__("eu-west-1")
        self.answer = answer
        self.calls: list[tuple[str, Mapping[str, Any]]] = []

    def call(self, request: ApiCall, limit: Limit = DOCUMENT, /, **parameters: Any) -> Mapping[str, Any]:
        self.calls.append((request.operation, parameters))
        return self.answer(request, parameters)


def failing(error: Exception) -> FakeAws:
    def answer(request: ApiCall, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
        raise error

    return FakeAws(answer)
