"""IAM policy evaluation as pure functions: do these statements allow this request?

Supports Action, NotAction, Resource, Principal (only `*`), policy variables, and the condition operators below with
`IfExists`, `ForAllValues` and `ForAnyValue`. No NotResource, permissions boundaries, session or service control
policies. Written from IAM's "Policy evaluation logic", "Condition operators" and "Multivalued context keys"; never
compared with AWS.

An unsupported element raises an exception, because a test that skips a condition proves nothing.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

Statement = Mapping[str, Any]
Operator = Callable[[str, str], bool]
VARIABLE = re.compile(r"\$\{([^}]+)\}")


@dataclass(frozen=True, slots=True)
class Request:
    """A request to authorize. The keys of `context` are lower-case. A key that the request lacks is absent."""

    action: str
    resource: str
    context: Mapping[str, Sequence[str]] = field(default_factory=dict)


def allowed(request: Request, statements: Iterable[Statement]) -> bool:
    """Return whether a statement allows the request and none denies it."""
    effects = {str(statement["Effect"]) for statement in statements if applies(statement, request)}
    return effects == {"Allow"}


def denied(request: Request, statements: Iterable[Statement]) -> bool:
    """Return whether a statement denies the request. Within its own account, a bucket policy need not allow it."""
    return any(statement["Effect"] == "Deny" and applies(statement, request) for statement in statements)


def applies(statement: Statement, request: Request) -> bool:
    """Return whether a statement's action, resource and conditions match the request."""
    assert "NotResource" not in statement
    assert statement.get("Principal", "*") in ("*", {"AWS": "*"}), "only the principal * is supported"
    named = any(_like(request.action.lower(), each.lower()) for each in _as_list(statement.get("Action", ())))
    if "NotAction" in statement:
        named = not any(_like(request.action.lower(), each.lower()) for each in _as_list(statement["NotAction"]))
    about = named and any(_like(request.resource, each) for each in _resolved(statement["Resource"], request.context))
    return about and _all_conditions_hold(statement.get("Condition", {}), request.context)


def _all_conditions_hold(conditions: Mapping[str, Mapping[str, Any]], context: Mapping[str, Sequence[str]]) -> bool:
    return all(
        _condition_holds(operator, context.get(key.lower()), _resolved(wanted, context))
        for operator, wants in conditions.items()
        for key, wanted in wants.items()
    )


def _resolved(values: Any, context: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the values with their variables filled in. One whose variable the request lacks matches nothing."""
    texts = [str(each) for each in _as_list(values)]
    complete = [each for each in texts if all(name.lower() in context for name in VARIABLE.findall(each))]
    return [VARIABLE.sub(lambda found: context[found[1].lower()][0], each) for each in complete]


def _condition_holds(operator: str, found: Sequence[str] | None, wanted: Sequence[str]) -> bool:
    if operator == "Null":
        return (found is None) == (wanted[0].lower() == "true")
    quantifier, _, name = operator.rpartition(":")
    if_exists, name = name.endswith("IfExists"), name.removesuffix("IfExists")
    negated = NEGATED.get(name)
    if found is None:
        return if_exists or negated is not None or quantifier == "ForAllValues"
    test = OPERATORS[negated or name]
    hits = [any(test(value, each) for each in wanted) != (negated is not None) for value in found]
    return all(hits) if quantifier == "ForAllValues" else any(hits)


def _like(value: str, pattern: str) -> bool:
    """Match IAM's wildcards: `*` is any number of characters, including slashes and colons, and `?` is one."""
    return re.fullmatch(re.escape(pattern).replace(r"\*", ".*").replace(r"\?", "."), value, re.DOTALL) is not None


OPERATORS: Mapping[str, Operator] = {
    "StringEquals": lambda value, wanted: value == wanted,
    "StringLike": _like,
    "ArnLike": _like,
    "ArnEquals": _like,
    "Bool": lambda value, wanted: value.lower() == wanted.lower(),
}
NEGATED = {
    "StringNotEquals": "StringEquals",
    "StringNotLike": "StringLike",
    "ArnNotLike": "ArnLike",
    "ArnNotEquals": "ArnEquals",
}


def _as_list(value: Any) -> Sequence[str]:
    return [value] if isinstance(value, str) else list(value)
