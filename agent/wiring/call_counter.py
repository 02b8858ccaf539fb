"""Counts the calls to AWS and etcd, for the metrics."""

from typing import Protocol

from agent.aws.session import OnCall


class CallCounter(Protocol):
    """A receiver of the result and duration of every call to AWS and etcd."""

    def aws_call(self, service: str, operation: str, result: str, seconds: float) -> None: ...

    def etcd_call(self, method: str, result: str, seconds: float) -> None: ...


class NullCounter:
    """A `CallCounter` that discards everything, for commands that run once."""

    def aws_call(self, service: str, operation: str, result: str, seconds: float) -> None:
        pass

    def etcd_call(self, method: str, result: str, seconds: float) -> None:
        pass


def count_refusals_separately(on_call: OnCall) -> OnCall:
    """Wrap `on_call` so that it counts refused calls under the result "could-not-look".

    A call is refused if AWS denies it ("denied"), or if this agent's own credentials or settings are at fault ("ours").
    Both results raise the alert EtcdAgentDenied. That must not happen for a role that only lacks optional
    statements, such as SeeHazards.
    """

    def count(service: str, operation: str, result: str, seconds: float) -> None:
        on_call(service, operation, "could-not-look" if result in ("denied", "ours") else result, seconds)

    return count
