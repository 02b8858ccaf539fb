"""Reads paginated AWS responses."""

from collections.abc import Iterator, Mapping
from typing import Any

from agent.aws.errors import ApiCall
from agent.aws.session import Aws
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason


def items(aws: Aws, request: ApiCall, list_name: str, **parameters: object) -> Iterator[Mapping[str, Any]]:
    """Make the request, and yield the items of the list `list_name` from every page of its answer."""
    token: str | None = None
    while True:
        page = aws.call(request, **parameters, **({"NextToken": token} if token else {}))
        yield from listed(page, request, list_name)
        token = page.get("NextToken") or None
        if token is None:
            return


def listed(page: Mapping[str, Any], request: ApiCall, list_name: str) -> list[Mapping[str, Any]]:
    """Return this list of one page, or raise `Unavailable` if the page lacks it. `Outer.Inner` names a nested list."""
    inner: object = page
    for name in list_name.split("."):
        inner = inner.get(name) if isinstance(inner, Mapping) else None
    if not isinstance(inner, list):
        raise Unavailable(UnknownReason.MALFORMED, f"the answer to {request} has no {list_name}: is this AWS?")
    return inner
