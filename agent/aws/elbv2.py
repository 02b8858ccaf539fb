"""The Elastic Load Balancing client: registers this instance in the configured target groups and deregisters it.

Only target groups of type `instance` are supported. An instance ID is never reused, but an IP address that stays
registered may pass to another machine. Targets are registered without a port, so the group's port applies and an
operator can deregister a target without knowing it.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from agent.aws.errors import ApiCall
from agent.aws.session import Aws
from agent.model.aws.targets import TargetGroup
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason


class Elbv2:
    """Implements `agent.interfaces.TargetGroups` on AWS, for the instance `me` and the target groups in `arns`."""

    def __init__(self, aws: Aws, me: InstanceId, arns: Sequence[str]) -> None:
        assert arns, "at least one target group is required"
        self._aws = aws
        self._me = me
        self._arns = tuple(arns)

    def groups(self) -> tuple[TargetGroup, ...]:
        return tuple(map(self._group, self._arns))

    def register(self, arn: str) -> None:
        self._change("RegisterTargets", arn)

    def deregister(self, arn: str) -> None:
        self._change("DeregisterTargets", arn)

    def _change(self, operation: str, arn: str) -> None:
        with _with_hint(arn):
            request = _request(operation, arn, resource=arn)
            self._aws.call(request, TargetGroupArn=arn, Targets=[{"Id": self._me}])

    def _group(self, arn: str) -> TargetGroup:
        request = _request("DescribeTargetHealth", arn)
        with _with_hint(arn):
            targets = self._aws.call(request, TargetGroupArn=arn).get("TargetHealthDescriptions")
        if not isinstance(targets, list):
            message = f"the answer to {request} has no TargetHealthDescriptions: is this AWS?"
            raise Unavailable(UnknownReason.MALFORMED, message)

        registered = [target for target in targets if _is_registered(target)]
        healthy = [target for target in registered if _health(target).get("State") == "healthy"]
        return TargetGroup(arn, frozenset(map(_target, registered)), frozenset(map(_target, healthy)))


def _request(operation: str, arn: str, resource: str = "*") -> ApiCall:
    """Describe a request for error messages, which name the target group by the last part of its ARN.

    `resource` is what an IAM statement must allow. It defaults to `*`, because IAM cannot restrict Describe calls.
    """
    return ApiCall("elbv2", operation, arn.rpartition(":")[2], resource)


def _target(described: Mapping[str, Any]) -> InstanceId:
    return InstanceId(str(described["Target"]["Id"]))


def _health(described: Mapping[str, Any]) -> Mapping[str, Any]:
    health: Mapping[str, Any] = described.get("TargetHealth") or {}
    return health


def _is_registered(described: Mapping[str, Any]) -> bool:
    """Return whether the target is registered. A draining target is still listed, but is being deregistered."""
    health = _health(described)
    return health.get("State") != "draining" and health.get("Reason") != "Target.NotRegistered"


@contextmanager
def _with_hint(arn: str) -> Iterator[None]:
    """Add a hint to the error for a target group that does not exist or does not accept instances."""
    try:
        yield
    except Refused as refusal:
        # OURS means that AWS has rejected the request itself, which points to the setting. Any other refusal is a
        # denial by IAM, whose message already has its own advice.
        if refusal.unknown.why is not UnknownReason.OURS:
            raise
        hint = f"check load_balancer.target_groups: {arn} must be a target group of instances in this VPC"
        raise Refused(f"{refusal}; {hint}", UnknownReason.OURS) from refusal
