"""What AWS answers in pages."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from agent.aws.errors import Asked
from agent.aws.session import Aws
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason


def items(aws: Aws, asked: Asked, answer: str, **parameters: object) -> Iterator[Mapping[str, Any]]:
    """Everything that is listed below `answer`, in every page."""
    token: str | None = None
    while True:
        page = aws.call(asked, **parameters, **({"NextToken": token} if token else {}))
        yield from listed(page, asked, answer)
        token = page.get("NextToken") or None
        if token is None:
            return


def listed(page: Mapping[str, Any], asked: Asked, answer: str) -> list[Mapping[str, Any]]:
    """The list that each page must have, or it is no answer from AWS. `Outer.Inner` names one within another."""
    found: object = page
    for name in answer.split("."):
        found = found.get(name) if isinstance(found, Mapping) else None
    if not isinstance(found, list):
        raise Unavailable(UnknownReason.MALFORMED, f"the answer to {asked} has no {answer}: is this AWS?")
    return found
