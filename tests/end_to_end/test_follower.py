"""The script that follows status takes only the advised steps, and fails when the advice is untrue."""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock, call

import pytest

from agent.model.decision.advice import Do, Step, repair, start, terminate
from agent.telemetry.json_values import plain
from tests.kit.lab.follower import Follower

NOW = datetime(2030, 1, 1, tzinfo=UTC)
BACK = (start("i-a"), terminate("i-a", only_if="it is beyond repair"))


def saying(*advice: Sequence[Step]) -> Mock:
    """Return means whose status gives this advice, one every 10 s, and then says that the cluster is healthy."""
    times = (plain(NOW + timedelta(seconds=10 * n)) for n in range(len(advice) + 1))
    same = {"instance": "i-b", "verdict": "", "todo": "", "problems": [{"entry": "disk-full"}]}
    summaries = (
        {**same, "at": at, "ec2_read_at": at, "health": "degraded" if steps else "healthy", "advice": plain(steps)}
        for at, steps in zip(times, (*advice, ()), strict=True)
    )
    return Mock(status=({"summary": each} for each in summaries).__next__)


def wait(until_s: int | None) -> tuple[Step]:
    return (Step(Do.WAIT, "recover", who="the agents", until=until_s and NOW + timedelta(seconds=until_s)),)


@pytest.mark.parametrize(
    ("facts", "taken"),
    [
        ({}, call.start(["i-a"])),
        ({"beyond repair": ["i-c"]}, call.start(["i-a"])),
        ({"beyond repair": ["i-a"]}, call.terminate(["i-a"])),
    ],
)
def test_a_step_is_taken_once_and_a_condition_needs_a_fact(facts, taken) -> None:
    means = saying(*[BACK] * 5, wait(60), wait(60))
    Follower(means, facts=facts).follow()
    assert means.method_calls == [taken]


@pytest.mark.parametrize(
    ("advice", "error"),
    [
        ([wait(15)] * 3, "has not ended"),
        ([wait(15), wait(25), wait(35)], "has not ended"),
        ([wait(None)], "has no end"),
        ([BACK] * 20, "does not help"),
        ([[repair("free space")]] * 2, "nothing to repair for disk-full"),
    ],
)
def test_untrue_advice_fails(advice, error) -> None:
    with pytest.raises(AssertionError, match=error):
        Follower(saying(*advice)).follow()
