"""`Unknown`: the result of a failed read, with the reason. Unknown does not mean absent.

A failed read is always an `Unknown`, never an empty list, None or False. Fields that may be unknown have the type
`T | Unknown`, so the type checker makes every reader handle that case.
"""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import NoReturn


class UnknownReason(StrEnum):
    """Why a fact is unknown. The values are a metric label, so they are fixed."""

    NOT_ASKED = "not-asked"  # it was not read in this round
    TIMEOUT = "timeout"  # the deadline passed without an answer
    UNREACHABLE = "unreachable"  # connection refused or reset, no route, or no DNS name
    THROTTLED = "throttled"  # the service limited the request rate
    FAILED = "failed"  # the service answered with a failure (5xx, no leader)
    DENIED = "denied"  # the agent lacks the permission
    OURS = "ours"  # this agent's certificate, credentials or configuration is at fault
    UNAUTHENTICATED = "stranger"  # etcd requires a login, but has no leader, without which it checks no password
    MALFORMED = "malformed"  # the answer could not be parsed, or is invalid


@dataclass(frozen=True, slots=True)
class Denial:
    """What AWS's denial of a call says about the instance role."""

    role_can_help: bool  # False: an explicit Deny, or a policy other than the role's, has denied it
    sid: str = ""  # the statement of `etcd-asg-agent iam-policy` that the role lacks, if there is exactly one
    may_be_a_deny: bool = False  # AWS has given no reason, so `role_can_help` is only a guess


@dataclass(frozen=True, slots=True)
class Unknown:
    """A fact that could not be read."""

    why: UnknownReason
    detail: str = ""  # one line for the operator
    denial: Denial | None = field(default=None, kw_only=True)  # set if AWS denied the call

    def __bool__(self) -> NoReturn:
        message = "an Unknown is neither true nor false: use isinstance(value, Unknown)"
        raise TypeError(message)

    def __str__(self) -> str:
        return f"unknown ({self.cause})"

    @property
    def cause(self) -> str:
        """Why the read failed, in words for an operator."""
        return cause_in_words(self.why, self.detail)


_CAUSES: dict[str, str] = {
    UnknownReason.NOT_ASKED: "not read in this round",
    UnknownReason.TIMEOUT: "timed out",
    UnknownReason.UNREACHABLE: "no connection",
    UnknownReason.THROTTLED: "throttled",
    UnknownReason.FAILED: "the request failed",
    UnknownReason.DENIED: "access denied",
    UnknownReason.OURS: "a fault on this instance",
    UnknownReason.UNAUTHENTICATED: "etcd checks no password without a leader",
    UnknownReason.MALFORMED: "an invalid answer",
}


def cause_in_words(why: str, detail: str) -> str:
    """Return why a read failed, for an operator. `why` is an `UnknownReason`, or its value as `/status` has it."""
    words = _CAUSES.get(why, why)

    # For these reasons the detail may name only the call, and not what went wrong.
    if detail and why in (UnknownReason.TIMEOUT, UnknownReason.THROTTLED, UnknownReason.DENIED):
        return f"{words}: {detail}"
    return detail or words


NOT_ASKED = Unknown(UnknownReason.NOT_ASKED)


def known_or[T](fact: T | Unknown, default: T) -> T:
    """Return the fact, or `default` if it is unknown."""
    return default if isinstance(fact, Unknown) else fact
