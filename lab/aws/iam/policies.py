"""IAM policy evaluation as pure functions: do these statements allow this request?

Supports Action, NotAction, Resource, Principal, policy variables, and the condition operators below with `IfExists`,
`ForAllValues` and `ForAnyValue`. No NotResource, NotPrincipal, permissions boundaries, session or service control
policies. Written from IAM's "Policy evaluation logic", "Condition operators" and "Multivalued context keys"; never
compared with AWS.

An unsupported element raises NotImplementedError, because a test that skips a condition proves nothing.
"""

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from lab.spec import ACCOUNT

Statement = Mapping[str, Any]
Operator = Callable[[str, str], bool]
VARIABLE = re.compile(r"\$\{([^}]+)\}")
PRINCIPAL = "aws:principalarn"
"""The condition key with the ARN of the caller's role or user."""


@dataclass(frozen=True, slots=True)
class Request:
    """A request to authorize. The keys of `context` are lower-case. A key that the request lacks is absent."""

    action: str
    resource: str
    context: Mapping[str, Sequence[str]] = frozendict()


def statements_of(document: str | bytes) -> list[Statement]:
    found = json.loads(document)["Statement"]
    return [found] if isinstance(found, dict) else list(found)


def role_arn(role: str) -> str:
    return f"arn:aws:iam::{ACCOUNT}:role/{role}"


def allowed(request: Request, statements: Iterable[Statement]) -> bool:
    """Return whether a statement allows the request and none denies it."""
    effects = {str(statement["Effect"]) for statement in statements if applies(statement, request)}
    return effects == {"Allow"}


def denied(request: Request, statements: Iterable[Statement]) -> bool:
    """Return whether a statement denies the request. Within its own account, a bucket policy need not allow it."""
    return any(statement["Effect"] == "Deny" and applies(statement, request) for statement in statements)


def applies(statement: Statement, request: Request) -> bool:
    """Return whether a statement's principal, action, resource and conditions match the request."""
    if unsupported := statement.keys() & {"NotResource", "NotPrincipal"}:
        raise NotImplementedError(f"a policy with {min(unsupported)}")
    if not _names_the_caller(statement.get("Principal", "*"), request):
        return False

    named = any(_like(request.action.lower(), each.lower()) for each in _as_list(statement.get("Action", ())))
    if "NotAction" in statement:
        named = not any(_like(request.action.lower(), each.lower()) for each in _as_list(statement["NotAction"]))
    about = named and any(_like(request.resource, each) for each in _resolved(statement["Resource"], request.context))
    return about and _all_conditions_hold(statement.get("Condition", {}), request.context)


def _names_the_caller(principal: str | Mapping[str, Any], request: Request) -> bool:
    """Return whether a statement's Principal is the caller, its account or `*`. No caller is a service of AWS."""
    named = _as_list(principal if isinstance(principal, str) else principal.get("AWS", ()))
    names_of_the_caller = {"*", ACCOUNT, f"arn:aws:iam::{ACCOUNT}:root", *request.context.get(PRINCIPAL, ())}
    return not names_of_the_caller.isdisjoint(named)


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
    test = OPERATORS.get(negated or name)
    if test is None:
        raise NotImplementedError(f"a policy with the condition operator {name}")

    if found is None:
        return if_exists or negated is not None or quantifier == "ForAllValues"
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
