"""Examples in which B and C are stopped or hang, as the replacement D sees them. A survives."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from agent.model.aws.fleet import InstanceState, TerminatingHook
from agent.model.bucket.revival import Boot, BootAnswer, Revival
from agent.model.decision.actions import Action, BootInstance, ClaimRevival, Decision, Outcome, Result
from agent.model.ids import InstanceId, Nonce
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory import remember_result
from agent.model.memory.failing_calls import LASTS_AFTER
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, Example, instance
from tests.kit.examples.hung_instances import listing, two_hang


def two_hung() -> Example:
    return two_hang().seeing(revivals=(), handover=None)


def two_stopped() -> Example:
    example = two_hung()
    for name in (B, C):
        example = listing(example, name, state=InstanceState.STOPPED, lifecycle="Terminating:Wait")
    return example


def revival(name: InstanceId, boot: Boot = Boot.START, **changes: Any) -> Revival:
    """Return a call that A's agent made 20 s ago, and that EC2 accepted."""
    accepted = Revival(name, boot, A, Nonce("earlier"), BootAnswer.ACCEPTED, age_seconds=20, version='"1"')
    return replace(accepted, **changes)


def after(example: Example, action: Action, outcome: Outcome = Outcome.DONE, trouble: Unknown | None = None) -> Example:
    memory = remember_result(example.memory, Decision(action, "a test"), Result(outcome, trouble=trouble), NOW)
    return replace(example, memory=memory)


def claimed(example: Example, age_seconds: float = 1) -> Example:
    """Return the example after its agent has written the claim that is due."""
    action = example.action_as(ClaimRevival)
    return after(example, action).seeing(revivals=(replace(action.claim, age_seconds=age_seconds, version='"2"'),))


def called(example: Example, outcome: Outcome = Outcome.DONE, trouble: Unknown | None = None) -> Example:
    """Return the example after its agent has also made the call."""
    example = claimed(example)
    return after(example, example.action_as(BootInstance), outcome, trouble)


def started_late(seconds_left: float = 100) -> Example:
    """This agent has started B, whose hook soon times out. A's agent has started C."""
    hook = TerminatingHook("terminating", 600, NOW + timedelta(seconds=seconds_left))
    example = two_stopped().seeing(revivals=(revival(B, by=D), revival(C)))
    for name in (B, C):
        example = listing(example, name, state=InstanceState.RUNNING, hook=hook)
    return example


def unanswered_start(name: InstanceId, age_seconds: float = 60) -> Revival:
    """Return a start that has got no answer, of an instance whose launch time is still the same."""
    launched_at = instance(name).launched_at
    return revival(name, answer=BootAnswer.NONE, launched_at=launched_at, age_seconds=age_seconds)


def invalid(name: InstanceId, age_seconds: float) -> Revival:
    return replace(Revival.invalid(name), age_seconds=age_seconds, version='"1"')


def in_hooks(example: Example, timeout_seconds: int = 600) -> Example:
    """Return the example with B and C in terminating hooks that began 100 s ago."""
    hook = TerminatingHook("terminating", timeout_seconds, NOW + timedelta(seconds=timeout_seconds - 100))
    for name in (B, C):
        example = listing(example, name, lifecycle="Terminating:Wait", hook=hook)
    return example


def later(example: Example, seconds: float) -> Example:
    now = example.observed.now + timedelta(seconds=seconds)
    return example.seeing(now=now).remembering(heartbeat_at=now)  # that of its own hook


def for_a_while(example: Example) -> Example:
    """Return the example after this round, as if its failures had begun long enough ago to count."""
    example = example.after_round()
    failing = example.memory.revivals.failing
    assert failing.calls
    return example.remembering(failing=replace(failing, since=NOW - LASTS_AFTER))


def without_the_bucket(example: Example) -> Example:
    """Return the example after rounds that have read nothing from S3."""
    unread = dict.fromkeys(("reports", "revivals", "exclusions", "volumes", "hold", "handover"), NOT_ASKED)
    return for_a_while(example.seeing(head=TIMEOUT, **unread))


def after_reading(example: Example, **facts: Any) -> Example:
    """Return the example after a round that has read these facts, and then rounds without the bucket."""
    return without_the_bucket(example.seeing(**facts).after_round())


def with_group(example: Example, **changes: Any) -> Example:
    fleet = example.observed.fleet
    return example.seeing(fleet=replace(fleet, groups=(replace(fleet.groups[0], **changes),)))
