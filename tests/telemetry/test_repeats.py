"""What repeats is logged once, and what is new is never hidden by it."""

import logging
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.decision import actions
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import TakeSnapshot, TaskEnded
from agent.model.ids import MemberId
from agent.model.known import Unknown, UnknownReason
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from tests.kit.examples.memories import memory_with
from tests.kit.examples.rounds import HEALTHY, NOW, POLICY, THROTTLED, round_of

REST, TIMEOUT, DENIED = actions.NoAction(), Unknown(UnknownReason.TIMEOUT), Unknown(UnknownReason.DENIED)


@dataclass
class Rounds:
    """Rounds 10 s apart, beside an etcd that was started with the first."""

    caplog: pytest.LogCaptureFixture
    now: datetime = NOW
    reporter: Reporter = field(default_factory=lambda: Reporter(POLICY, Metrics(version="0", rules=[], blockers=[])))

    def __call__(
        self,
        action: actions.Action = REST,
        outcome: actions.Outcome = actions.Outcome.DONE,
        times: int = 1,
        **seen: Any,
    ) -> list[str]:
        """The messages that these rounds log."""
        self.caplog.clear()
        for _ in range(times):
            played = replace(
                round_of(replace(HEALTHY, now=self.now, **seen)), memory=memory_with(etcd_running_since=NOW)
            )
            self.reporter.report_round(
                replace(played, decision=actions.Decision(action, "because", "rule"), result=actions.Result(outcome))
            )
            self.now += timedelta(seconds=10)
        return self.caplog.messages


@pytest.fixture
def rounds(caplog: pytest.LogCaptureFixture) -> Rounds:
    caplog.set_level(logging.INFO, "agent")
    made = Rounds(caplog)
    assert made() == ["all is well"]
    return made


def test_an_outage_is_one_line_for_each_service_and_a_denial_one_for_each_fact(rounds: Rounds) -> None:
    assert rounds(head=THROTTLED, snapshots=THROTTLED) == ["cannot tell"]
    assert rounds(head=TIMEOUT, reports=TIMEOUT) == []
    for other in ({"fleet": TIMEOUT}, {"last_drill": DENIED}, {"snapshots": DENIED}):
        assert rounds(REST, actions.Outcome.DONE, 2, head=TIMEOUT, **other) == ["cannot tell"]


def test_a_service_that_half_fails_is_four_lines(rounds: Rounds) -> None:
    said = [line for _ in range(20) for line in rounds(head=THROTTLED) + rounds(times=2)]
    assert said == ["cannot tell", "can tell again", "cannot tell"]
    assert rounds(times=15) == ["can tell again"]
    assert rounds(head=THROTTLED) + rounds() == ["cannot tell", "can tell again"]


def test_a_fact_that_is_never_read_again_does_not_hide_the_next_outage(rounds: Rounds) -> None:
    rounds(reports=TIMEOUT)
    rounds.now += timedelta(hours=1)
    assert rounds(head=TIMEOUT) == ["cannot tell"]


def test_the_steps_of_a_start_are_logged_only_if_they_last(rounds: Rounds) -> None:
    assert rounds(actions.Wait(Blocker.STARTUP), times=2, local=TIMEOUT) == []
    assert rounds(actions.Wait(Blocker.STARTUP), times=9, local=TIMEOUT) == ["cannot tell", "waiting"]
    assert rounds(actions.PromoteMember(MemberId(1)), actions.Outcome.REFUSED, times=2) == []
    assert rounds(actions.PromoteMember(MemberId(1)), actions.Outcome.REFUSED, times=9) == ["acted"]
    assert rounds() == ["all is well"]


@pytest.mark.parametrize(
    "action", [actions.Wait(Blocker.QUORUM), actions.AlertOperator("look", Reason.MALFORMED_RECORD)]
)
def test_a_state_that_flaps_is_not_called_well_until_it_has_stopped(rounds: Rounds, action: actions.Action) -> None:
    begins, well, again = (line for _ in range(20) for line in rounds(action) + rounds())
    assert (well, again) == ("all is well", begins)
    assert rounds(times=100) == [well]
    assert rounds(action) + rounds() == [begins, well]


def test_retries_are_one_line_and_each_distinct_effect_is_logged(rounds: Rounds) -> None:
    for member in map(MemberId, range(1, 6)):
        assert rounds(actions.RemoveMember(member), actions.Outcome.MAYBE, times=5) == ["acted"]
        assert rounds(actions.RemoveMember(member)) + rounds() == ["acted"]
    assert rounds(actions.HeartbeatHook(), times=20) == ["acted"]
    assert rounds(actions.StopEtcd(actions.StopReason.FENCED), times=20) == ["acted"] * 3


def test_a_task_that_keeps_failing_is_logged_once_and_again_when_it_succeeds(rounds: Rounds) -> None:
    task = TakeSnapshot(FIRST_GENERATION)
    troubles = (THROTTLED, TIMEOUT, THROTTLED, DENIED, None, None)
    said = [rounds(actions.BeginTask(task)) + rounds(work=TaskEnded(task, NOW, rounds.now, each)) for each in troubles]
    assert said == [["acted", "task ended"], [], [], ["task ended"], ["task ended"], ["acted", "task ended"]]
