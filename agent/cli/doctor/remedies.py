"""Turns a failed call to AWS into the fix for its likely cause. Every check that calls AWS uses this. Pure."""

from agent.model.commands import advised
from agent.model.known import Unknown, UnknownReason

NO_ANSWER = frozenset({UnknownReason.TIMEOUT, UnknownReason.UNREACHABLE})
"""The reasons that a missing route gives. Dropped packets time out, and a name without DNS is unreachable."""

_ENDPOINTS = {"cloudwatch": "monitoring", "elbv2": "elasticloadbalancing"}
"""The VPC endpoints whose name is not botocore's name of the service."""


def remedy_for(failed: Unknown, *services: str, if_denied: str = "") -> str:
    """Return the fix for a call that has failed.

    `services` are botocore's names of the services that were called, if the caller knows them. `if_denied` is the fix
    for a permission that the instance role lacks. By default, that is to add its statement.
    """
    if failed.why in NO_ANSWER:
        return _route_to(services)

    if_denied = if_denied or f"add the statement to the instance role: {advised('iam-policy')} prints all of them"
    match failed.why:
        case UnknownReason.DENIED if failed.denial and not failed.denial.role_can_help:
            return "change the policy that the finding names, or meet its condition (docs/how-it-works/security.md)"
        case UnknownReason.DENIED if failed.denial and failed.denial.may_be_a_deny:
            return f"rule out a Deny first, which no Allow overrides. Then {if_denied}"
        case UnknownReason.DENIED:
            return if_denied
        case UnknownReason.THROTTLED:
            return "the account makes more requests than AWS allows: run doctor again in a minute"
        case UnknownReason.OURS:
            return "correct what the finding names; otherwise check the instance profile, AWS_REGION and the clock"
        case UnknownReason.MALFORMED:
            return "check that no proxy or AWS_ENDPOINT_URL* answers in place of AWS, and any object that is named"
        case _:
            return "AWS has failed: run doctor again, and if that lasts, see the AWS Health Dashboard"


def _route_to(services: tuple[str, ...]) -> str:
    """Return how to give the subnets a route to these services."""
    # Route 53 is global, and may have no VPC endpoint.
    endpoints = [f"`{_ENDPOINTS.get(service, service)}`" for service in services if service != "route53"]

    fix = "give the subnets a route to AWS: a NAT gateway"
    if not services:
        fix += ", or the service's VPC endpoint"
    elif endpoints:
        fix += f", or the VPC endpoint{'s' if len(endpoints) > 1 else ''} {', '.join(endpoints)}"
    return f"{fix} (docs/reference/network.md)"
