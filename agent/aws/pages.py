"""Reads paginated AWS responses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from agent.aws.errors import ApiCall
from agent.aws.session import Aws
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason


def items(aws: Aws, request: ApiCall, answer: str, **parameters: object) -> Iterator[Mapping[str, Any]]:
    """Yield the items of the list named `answer` from every page."""
    token: str | None = None
    while True:
        page = aws.call(request, **parameters, **({"NextToken": token} if token else {}))
        yield from listed(page, request, answer)
        token = page.get("NextToken") or None
        if token is None:
            return


def listed(page: Mapping[str, Any], request: ApiCall, answer: str) -> list[Mapping[str, Any]]:
    """Return the list named `answer`, or raise `Unavailable` if the page lacks it. `Outer.Inner` is a nested list."""
    inner: object = page
    for name in answer.split("."):
        inner = inner.get(name) if isinstance(inner, Mapping) else None
    if not isinstance(inner, list):
        raise Unavailable(UnknownReason.MALFORMED, f"the answer to {request} has no {answer}: is this AWS?")
    return inner
